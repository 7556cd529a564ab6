"""A value of the class itself is never changed, even if it cannot be stored or compared."""

import sys

import pytest

import quorate
from quorate.services.loading import load_service
from quorate.testing import LocalCluster, TimerFailed
from support.objects.migrations import HEAD
from support.objects.replica import Replica

HELPERS = """
import collections, functools, itertools, logging, random, re, sys, types, typing
class Ids:
    def __init__(self, last): self.last = last
    @functools.cached_property
    def following(self): return [self.last]
class Slotted:
    __slots__ = ("last", "first")
    def __init__(self, last): self.last = last
"""
CHANGED = {
    "itertools.count(1)": "next(self.x)",
    "itertools.cycle('ab')": "next(self.x)",
    "(n for n in range(9))": "next(self.x)",
    "random.Random(1)": "self.x.random()",
    "types.SimpleNamespace(last=0)": "self.x.last += 1",
    "{'a': 1, 'b': 2}": "self.x['a'] = self.x.pop('a')",
    "Ids(0)": "self.x.last += 1",
    "Ids([])": "self.x.last.append(1)",
    "Ids(Ids(0))": "self.x.last.last = 1",
    "Slotted(0)": "self.x.last += 1",
    "Slotted([])": "self.x.first = 1",
    "(1, [])": "self.x[1].append(1)",
    "{1, 2}": "self.x.add(3)",
    "bytearray(2)": "self.x[0] = 1",
    "collections.OrderedDict(a=1, b=2)": "self.x.move_to_end('a')",
    "collections.deque([1, 2])": "self.x.rotate()",
    "collections.UserDict()": "self.x['a'] = 1",
    "collections.ChainMap({}, {'a': 0})": "self.x['a'] += 1",
    "quorate.Map()": "self.x['a'] = 1",
    "quorate.Log([[]])": "self.x[0].append(1)",
    "Ids(itertools.count())": "next(self.x.last)",
}
CONSTANT = [
    "Ids([1])",
    "Ids(re.compile('a'))",
    "Ids(object())",
    "logging.getLogger()",
    "sys.stderr",
    "random.Random(1)",
    "random.SystemRandom()",
    "quorate.Map(a=[1])",
    "Slotted({1})",
]


def bank_with(bank_of, value):
    bank = bank_of("n: int = 0")
    bank.switch(f"n: int = 0\nx: typing.ClassVar = {value}", HELPERS + HEAD)
    return bank


@pytest.mark.parametrize("value", CHANGED)
def test_a_change_is_refused_each_time(bank_of, value):
    bank = bank_with(bank_of, value)
    for _ in range(2):
        with pytest.raises(TypeError, match=r"Account\.x is no field"):
            bank["a"].do(f"self.n += 1; {CHANGED[value]}")
    bank.switch("n: int = 0")
    assert bank["a"].show("self.n") == "0"


@pytest.mark.parametrize("value", CONSTANT)
def test_one_that_stays_as_it_is_may_be_used(bank_of, value):
    bank = bank_with(bank_of, value)
    bank["a"].do("self.n += self.x is not None; repr(self.x), getattr(self.x, 'following', None)")
    assert bank["a"].show("self.n") == "1"


THROUGH_THE_CLASS = [
    ("int = 0", "Account.x += 1"),
    ("int = 0", "type(self).x += 1"),
    ("int = 0", "self.__class__.x = 5"),
    ("int = 0", "self._next()"),
    ("int = 0", "del Account.x"),
    ("int = 0", "setattr(Account, 'x', 1)"),
    ("list[int] = []", "Account.x.append(1)"),
    ("list[int] = []", "type(self).x += [1]"),
    ("dict[str, list[int]] = {'a': []}", "held = Account.x['a']; held.append(1)"),
]


@pytest.mark.parametrize("is_inherited", [False, True])
@pytest.mark.parametrize(("field", "change"), THROUGH_THE_CLASS)
def test_a_field_cannot_be_changed_through_its_class(bank_of, field, change, is_inherited):
    if is_inherited and change.startswith("del"):
        change = "del Base.x"
    methods = f"def change(self): {change}"
    methods += "\n@classmethod\ndef _next(cls): cls.x += 1" if "_next" in change else ""
    head = HEAD.replace(
        "@quorate.replicated\nclass Account:", f"class Base:\n    x: {field}\n@quorate.replicated\nclass Account(Base):"
    )
    bank = bank_of(f"x: {field}\ndef change(self): pass")
    bank.switch(*((methods, head) if is_inherited else (f"x: {field}\n{methods}",)))
    for name in "ab":
        with pytest.raises(TypeError, match=r"Account\.x is only the default.*`self\.x`"):
            bank[name].change()
    assert bank["c"].show("self.x, Account.x") == repr((eval(field.split(" = ")[1]),) * 2)  # noqa: S307


MEMBERS = "def fee(self): return 1\ndef __len__(self): return 1\nRATE = 1"


@pytest.mark.parametrize(
    "change",
    [
        "Account.fee = lambda self: 2",
        "del Account.fee",
        "Account.__len__ = lambda self: 2",
        "Account.RATE = True",
        "type.__setattr__(Account, 'RATE', 2)",
        "Account.RATE = 2; raise KeyError",
    ],
)
def test_no_member_of_the_class_can_be_replaced(bank_of, change):
    bank = bank_of(MEMBERS)
    for _ in range(2):
        with pytest.raises(TypeError, match=r"Account\.\w+.* would not be stored"):
            bank["a"].do(change)
        assert bank["a"].show("self.fee(), len(self), self.RATE") == "(1, 1, 1)"


DECORATOR = """
def logged(function):
    def wrapper(*arguments): return function(*arguments)
    return wrapper
"""
WITH_A_DEFAULT = {
    "def _fresh(self, items=[]): return items": "self._fresh()",
    "def fresh(self, items: list = []): return items": "self.fresh()",
    "def _fresh(self, *, items={0: []}): return items[0]": "self._fresh()",
    "@staticmethod\ndef _fresh(items=[]): return items": "self._fresh()",
    "@classmethod\ndef _fresh(cls, items=[]): return items": "self._fresh()",
    "@property\ndef _fresh(self, items=[]): return items": "self._fresh",
    "@logged\ndef _fresh(self, items=[]): return items": "self._fresh()",
    "_fresh = {'a': lambda items=[]: items}": "self._fresh['a']()",
}


@pytest.mark.parametrize("method", WITH_A_DEFAULT)
def test_the_default_of_an_argument_cannot_be_changed(bank_of, method):
    bank = bank_of("")
    bank.switch(f"items: list = []\n{method}", DECORATOR + HEAD)
    bank["a"].do(f"self.items = {WITH_A_DEFAULT[method]}")
    bank["a"].do("self.items.append(1)")  # it is the stored copy by now
    for _ in range(2):
        with pytest.raises(TypeError, match=r"default argument of Account\._?fresh.*None"):
            bank["a"].do(f"{WITH_A_DEFAULT[method]}.append(2)")
    assert bank["a"].show(f"self.items, {WITH_A_DEFAULT[method]}") == "([1], [])"


@pytest.mark.parametrize(
    ("helper", "call"),
    [
        ("def fresh(items=[]): return items", "fresh()"),
        ("class Maker:\n    def fresh(self, items=[]): return items", "Maker().fresh()"),
    ],
)
def test_the_default_of_a_helper_cannot_be_stored_and_changed(bank_of, helper, call):
    bank = bank_of("")
    bank.switch("items: list = []", helper + HEAD)
    with pytest.raises(TypeError, match=r"default argument of .*fresh.*None"):
        bank["a"].do(f"self.items = {call}; self.items.append(1)")
    assert bank["a"].show(f"self.items, {call}") == "([], [])"


def test_a_change_that_the_call_undoes_is_none(bank_of):
    bank = bank_of("RATES = [1000.5]\nRATE = 1000.5")
    bank["a"].do("self.RATES[0] += 1; self.RATES[0] -= 1; Account.RATE += 1; Account.RATE -= 1")
    bank["a"].do("import copy; copy.deepcopy(self)")  # it notes `__slotnames__` in the class
    assert bank["a"].show("self.RATES, self.RATE") == "([1000.5], 1000.5)"


def test_a_timer_cannot_change_the_class():
    @quorate.replicated
    class Shop:
        ORDERS = 0

        def orders(self) -> int:
            return Shop.ORDERS

        def later(self) -> None:
            quorate.call_later(1, self._count)

        def _count(self) -> None:
            Shop.ORDERS += 1

    with LocalCluster(Shop) as cluster:
        shop = cluster.open(Shop, "a")
        shop.later()
        with pytest.raises(TimerFailed, match="ORDERS is no field"):
            cluster.advance(2)
        assert shop.orders() == 0


@pytest.mark.parametrize(
    "field", ["Map[str, int] = Counter()", "Map[str, list] = defaultdict(list)", "Log[int] = deque(maxlen=2)"]
)
def test_a_container_is_not_taken_for_a_default_with_ways_of_its_own(bank_of, field):
    with pytest.raises(TypeError, match=r"Account\.x would not behave like a"):
        bank_of(f"x: quorate.{field}")["a"].do("pass")


@pytest.mark.parametrize("field", ["n: int = 0", "n: list[int] = []"])
def test_an_attribute_that_is_no_field_cannot_be_slipped_in(bank_of, field):
    with pytest.raises(AttributeError, match="Account has no field 'nick'"):
        bank_of(field)["a"].do("self.__dict__.update(nick=1)")


SHOP = """
import quorate
SHARED = {{}}
@quorate.replicated
class Shop:
    RULES = SHARED
    LAST = 0
    total: int = 0
    def look(self) -> int:
        return len(Shop.RULES) + hasattr(Shop, "last") + Shop.LAST
    def change(self) -> None:
        {0}
@quorate.replicated
class Other:
    def change(self) -> None:
        {0}
"""


@pytest.mark.parametrize("caller", ["Shop", "Other"])
@pytest.mark.parametrize(
    "change",
    [
        "import rules",
        "import shared_rules",
        "import rule_ids; rule_ids.count(Shop)",
        "from plugins import rules",
        "Shop.RULES[1] = 1",
        "Shop.last = getattr(Shop, 'last', 0)",
    ],
)
def test_a_refusal_does_not_depend_on_what_the_process_has_done_before(tmp_path, monkeypatch, caller, change):
    """Or a replica that has restarted would answer otherwise than the others."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    (tmp_path / "plugins").mkdir()
    (tmp_path / "plugins" / "__init__.py").touch()
    for folder in (tmp_path, tmp_path / "plugins"):
        (folder / "rules.py").write_text("from rule_shop import Shop\nShop.RULES['tax'] = 20")
    (tmp_path / "shared_rules.py").write_text("import rule_shop\nrule_shop.SHARED['tax'] = 20")
    (tmp_path / "rule_ids.py").write_text("def count(cls): cls.LAST += 1")
    (tmp_path / "rule_shop.py").write_text("import plugins" + SHOP.format(change))
    replica = Replica()
    try:
        vars(replica).update(service=load_service("rule_shop"))
        shop = sys.modules["rule_shop"]
        for _ in range(2):
            with pytest.raises(TypeError, match=r"Shop\.\w+ is no field"):
                replica.open(getattr(shop, caller), "a").change()
            assert replica.open(shop.Shop, "a").look() == 0
    finally:
        for name in ("rule_shop", "rule_ids", "shared_rules", "rules", "plugins", "plugins.rules"):
            sys.modules.pop(name, None)


def test_a_default_may_be_set_below_the_class(bank_of):
    bank = bank_of("fee: int = 0")
    bank.switch(
        "fee: int = 0",
        HEAD.replace("@quorate.replicated", "@lambda cls: setattr(cls, 'fee', 4) or cls\n@quorate.replicated"),
    )
    assert bank["a"].show("self.fee") == "4"


def test_opening_an_object_makes_no_subclass_that_the_program_hears_of():
    class Money:
        def __init_subclass__(cls, code):
            cls.code = code

    @quorate.replicated
    class Euros(Money, code="EUR"):
        amount: int = 0

    assert type(Replica(Euros).open(Euros, "a")).code == "EUR"


def test_a_test_may_patch_a_constant_of_the_class(monkeypatch):
    @quorate.replicated
    class Till:
        FEES = {"card": 1}  # noqa: RUF012 - a constant

        def fee(self, *, changes: bool = False) -> int:
            self.FEES["card"] += changes
            return self.FEES["card"]

    with LocalCluster(Till) as cluster:
        till = cluster.open(Till, "a")
        assert till.fee() == 1
        with monkeypatch.context() as patched:
            patched.setitem(Till.FEES, "card", 2)
            assert till.fee() == 2
        assert till.fee() == 1
        with pytest.raises(TypeError, match="is no field"):
            till.fee(changes=True)


def test_a_class_may_hold_an_object_of_itself():
    @quorate.replicated
    class Money:
        cents: int = 0

        def is_zero(self) -> bool:
            return self.cents == Money.ZERO.cents

    Money.ZERO = Money()
    assert Replica(Money).open(Money, "a").is_zero()
