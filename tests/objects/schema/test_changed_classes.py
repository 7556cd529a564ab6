"""An edit that would change what is stored is carried out rightly, or refused. Nothing happens silently."""

import cProfile
import sys
from collections import Counter, OrderedDict, deque
from collections.abc import Mapping, Set
from dataclasses import dataclass
from enum import IntEnum

import pydantic
import pytest

import quorate
from quorate.core.ports import Context
from quorate.objects.values import codec
from quorate.objects.values.forms import FORMS
from quorate.objects.values.scopes import Scope
from quorate.objects.wire.calls import stands_for
from support.objects.changed_classes import head
from support.objects.migrations import HEAD
from support.samples import crossed


@pytest.fixture
def bank(bank_of):
    return bank_of("n: int = 0")


SLOT = "@dataclass(frozen=True)\nclass Key:\n    a: int\n    {}: int = 0\n"
KEYS = {
    "a renamed field": (SLOT.format("b"), SLOT.format("c"), "Key(1, 1), Key(1, 2)"),
    "an alias": ("Key = Enum('Key', dict(A=1, B=2))\n", "Key = Enum('Key', dict(A=1, B=1))\n", "Key.A, Key.B"),
}
HOLDERS = {
    "dict[Key, int] = {}": "dict.fromkeys(keys, 1)",
    "dict[tuple[Key, int], int] = {}": "{(key, 0): 1 for key in keys}",
    "defaultdict[Key, int] = defaultdict(int)": "defaultdict(int, dict.fromkeys(keys, 1))",
    "Counter[Key] = Counter()": "Counter(keys)",
    "OrderedDict[Key, int] = OrderedDict()": "OrderedDict.fromkeys(keys, 1)",
    "set[Key] = set()": "set(keys)",
    "frozenset[Key] = frozenset()": "frozenset(keys)",
    "dict = {}": "dict.fromkeys(keys, 1)",
    "object = None": "quorate.Map(dict.fromkeys(keys, 1))",
}


def test_every_kind_of_value_with_keys_says_where_they_are():
    assert [cls for cls, form in FORMS.items() if issubclass(cls, Mapping | Set) and form.keys is None] == []


@pytest.mark.parametrize("holder", HOLDERS)
@pytest.mark.parametrize("change", KEYS)
def test_keys_that_would_become_one_are_kept(bank, change, holder):
    before, after, keys = KEYS[change]
    body = f"n: int = 0\nx: {holder}"
    bank.switch(body, head(before))
    bank["a"].do(f"keys = {keys}; self.x = {HOLDERS[holder]}")
    bank.switch(body, head(after))
    if "Key" in holder:
        with pytest.raises(TypeError, match="give the class a method `def upgrade"):
            bank["a"].do("self.n += 1")
    else:
        bank["a"].do("self.n += 1")
    bank.switch(body, head(before))
    assert bank["a"].show(f"len(self.x), self.x == (lambda keys: {HOLDERS[holder]})(({keys}))") == "(2, True)"


def test_a_migration_tells_such_keys_apart(bank):
    body = "x: dict[Key, int] = {}"
    bank.switch(body, head(SLOT.format("b")))
    bank["a"].do("self.x = {Key(1, 1): 10, Key(1, 2): 20}")
    body += "\ndef upgrade(self, old): self.x = {Key(key['a'], key['b']): n for key, n in old['x'].items()}"
    bank.switch(body, head(SLOT.format("c")))
    assert bank["a"].show("self.x") == "{Key(a=1, c=1): 10, Key(a=1, c=2): 20}"


@pytest.mark.parametrize(
    ("definitions", "more", "use"),
    [
        ("def scaled(n): return {} * n", "", "scaled(old['n'])"),
        ("def scaled(n): return factor() * n\ndef factor(): return {}", "", "scaled(old['n'])"),
        ("FACTOR = {}", "", "FACTOR * old['n']"),
        ("class Money:\n    @classmethod\n    def scaled(cls, n): return {} * n", "", "Money.scaled(old['n'])"),
        ("", "def _scaled(self, n): return {} * n", "self._scaled(old['n'])"),
        ("", "FACTOR = {}", "self.FACTOR * old['n']"),
        ("from typing import ClassVar", "FACTOR: ClassVar[int] = {}", "Account.FACTOR * old['n']"),
        ("import factors", "", "factors.FACTOR * old['n']"),
        ("from factors import FACTOR", "", "FACTOR * old['n']"),
    ],
)
def test_a_migration_whose_helper_has_changed_has_to_say_what_it_is(bank, definitions, more, use):
    def switch(factor, label="", fields=""):
        bank.path.with_name("factors.py").write_text(f"FACTOR = {factor}\nUNUSED = {len(fields)}\n")
        body = f"n: int = 0\n{fields}\n{more.format(factor)}\n{label}\ndef upgrade(self, old): self.n = {use}"
        bank.switch(body, head(definitions.format(factor)))

    bank["a"].do("self.n = 5")
    switch(100)
    switch(100, fields="other: int = 0\ndef unrelated(self): pass")
    with pytest.raises(ValueError, match=r"uses has changed.*@quorate\.migration"):
        switch(10)
    switch(10, "@quorate.migration('mills')")
    assert bank["a"].show("self.n") == "5000"


MAKERS = """
def scaling(factor):
    def upgrade(self, old): self.n = factor * old["n"]
    return upgrade
def scaled(factor):
    return lambda function: functools.wraps(function)(scaling(factor))
"""


@pytest.mark.parametrize(
    "made",
    [
        "upgrade = scaling({})",
        "@scaled({})\ndef upgrade(self, old): ...",
        "upgrade = lambda self, old: setattr(self, 'n', int({}.0 * old['n']))",
        "async def upgrade(self, old): self.n = int({}.0 * old['n'])",
    ],
)
def test_a_migration_that_is_made_with_another_constant_is_not_taken_for_the_same(bank, made):
    bank["a"].do("self.n = 5")
    bank.switch("n: int = 0\n" + made.format(100), head(MAKERS))
    assert bank["a"].show("self.n") == "500"
    bank.switch("n: int = 0\ndef unrelated(self): pass\n" + made.format(100), head(MAKERS))
    with pytest.raises(ValueError, match=r"has changed.*@quorate\.migration"):
        bank.switch("n: int = 0\n" + made.format(10), head(MAKERS))


@pytest.mark.parametrize(("before", "after"), [("float", "Decimal"), ("int", "str"), ("int | None", "int")])
def test_the_keys_of_a_map_keep_the_types_of_their_fields(bank, before, after):
    body, key = "m: quorate.Map[Key, int] = quorate.Map()", "@dataclass(frozen=True)\nclass Key:\n    a: {}\n"
    bank.switch(body, head(key.format(before)))
    bank["a"].do("self.m[Key(1)] = 1")
    with pytest.raises(ValueError, match="would not be found"):
        bank.switch(body, head(key.format(after)))
    bank.switch(body, head(key.format(f"{before} | bytes")))
    assert bank["a"].show("self.m[Key(1)]") == "1"


def test_a_migration_does_not_turn_a_subclass_into_its_base(bank):
    classes = head("@dataclass\nclass Pay:\n    n: int\n@dataclass\nclass Card(Pay):\n    card: str\n")
    body = "v: list[Pay] = []\n@quorate.migration('cents')\ndef upgrade(self, old): self.v = [{} for one in old['v']]"
    bank.switch("v: list[Pay] = []", classes)
    bank["a"].do("self.v = [Card(2, 'visa')]")
    bank.switch(body.format("{**one, 'n': 100 * one['n']}"), classes)
    with pytest.raises(TypeError, match="Expected `Pay`"):
        bank["a"].show("self.v")
    bank.switch(body.format("Card(100 * one['n'], one['card'])"), classes)
    assert bank["a"].show("self.v") == "[Card(n=200, card='visa')]"


@pytest.mark.parametrize(
    "change", ["Account.next_id += 1", "type(self).next_id = 5", "count()", "[Ids.count() for _ in 'a']"]
)
def test_a_number_of_the_class_that_is_no_field_is_not_changed(bank, change):
    helpers = {
        "count()": "def count(): Account.next_id += 1",
        "[Ids.count() for _ in 'a']": "class Ids:\n    @staticmethod\n    def count(): Account.next_id += 1",
    }
    bank.switch(f"n: int = 0\nnext_id = 0\ndef order(self): {change}", head(helpers.get(change, "")))
    with pytest.raises(TypeError, match="next_id is no field"):
        bank["a"].do("self.order()")
    assert bank["a"].show("self.next_id") == "0"


@dataclass(frozen=True)
class Pending:
    by: object


@dataclass(frozen=True)
class Shipped:
    by: object


@pytest.mark.parametrize(
    "hold", [lambda x: x, Pending, lambda x: {x}, lambda x: deque([x]), lambda x: OrderedDict(a=x), lambda x: [x]]
)
def test_a_value_of_another_class_is_not_the_expected_one(hold):
    assert stands_for(hold(Shipped("x")), hold(Shipped("x")))
    assert not stands_for(hold(Shipped("x")), hold(Pending("x")))


@pytest.mark.parametrize("holder", ["self.d[1]", "self.m[1]"])
def test_a_timer_gets_no_copy_of_a_stored_value_in_silence(bank, holder):
    bank.switch("d: dict = {}\nm: quorate.Map[int, Entry] = quorate.Map()\ndef ring(self, entry: Entry): pass")
    with pytest.raises(TypeError, match="in the arguments of a timer, where it would become two"):
        bank["a"].do(f"entry = {holder} = Entry('held'); quorate.call_later(1, self.ring, entry)")
    bank["a"].do(
        "entry = Entry('held'); [quorate.call_later(1, self.ring, entry), quorate.call_later(2, self.ring, entry)]"
    )


@pytest.mark.parametrize(
    "use",
    [
        "round(self.n * 100)",
        "100 * self.n",
        "int(self.n)",
        "int(self.n == 0)",
        "1 if self.n else 0",
        "int(self.n is None)",
    ],
)
def test_a_migration_does_not_read_a_default_for_a_value_that_no_longer_fits(bank, use):
    body = "n: int = 0\n@quorate.migration('cents')\ndef upgrade(self, old): self.n = {}"
    bank.switch("n: float = 0")
    bank["a"].do("self.n = 5.5")
    bank.switch(body.format(use))
    with pytest.raises(TypeError, match=r'read `old\["n"\]`'):
        bank["a"].show("self.n")
    bank.switch(body.format("round(old['n'] * 100)"))
    assert bank["a"].show("self.n") == "550"


def test_a_plain_container_becomes_one_like_the_default(bank):
    bank.switch("d: dict[str, int] = {}\nq: list[int] = []")
    bank["a"].do("self.d, self.q = {'a': 1}, [1, 2, 3]")
    bank["long"].do("self.q = [1, 2, 3, 4]")
    bank.switch("d: defaultdict[str, int] = defaultdict(int)\nq: deque[int] = deque(maxlen=3)")
    bank["a"].do("self.d['b'] += 1; self.q.append(4)")
    assert bank["a"].show("dict(self.d), self.q") == "({'a': 1, 'b': 1}, deque([2, 3, 4], maxlen=3))"
    with pytest.raises(TypeError, match=r"at most 3 items.*upgrade"):
        bank["long"].show("self.q")


def test_a_timer_waits_for_a_class_that_can_read_an_undeclared_record(bank):
    body = "n: int = 0\nx: dict = {}\ndef ring(self): self.n += self.x['a'].a"
    bank.switch(body, head(SLOT.format("b")))
    bank["a"].do("self.x['a'] = Key(7); quorate.call_later(1, self.ring)")
    for definitions in (SLOT.format("z: int\n    b"), SLOT.format("b")):
        bank.switch(body, head(definitions))
        bank.time += 600_000_000
        bank.service.tick(Context(b"", bank.time, b"", 1))
    assert bank["a"].show("self.n") == "7"


def test_a_container_that_was_made_with_its_type_arguments_travels(bank):
    bank.switch("x: Counter[str] = Counter[str]()")
    bank["a"].do("self.x = Counter[str]('aab')")
    assert bank["a"].show("self.x") == "Counter({'a': 2, 'b': 1})"


def test_the_error_of_a_pydantic_model_arrives_as_it_was_raised(quorate_cluster):

    class Item(pydantic.BaseModel):
        name: str
        count: int = pydantic.Field(gt=0)
        sizes: set[int] = pydantic.Field(default_factory=set)

        @pydantic.field_validator("name")
        @classmethod
        def _is_known(cls, name):
            if name != "tea":
                raise ValueError("there is only tea")
            return name

    @quorate.replicated
    class Shop:
        def add(self, fields: dict) -> None:
            Item(**fields)

    def raised(shop, **fields):
        with pytest.raises(pydantic.ValidationError) as error:
            shop.add(fields)
        return error.value

    shop = quorate_cluster.open(Shop, "shop")
    errors = [
        raised(one, name="coffee", count=0).errors(include_input=False, include_context=False) for one in (shop, Shop())
    ]
    assert errors[0] == errors[1][::-1]  # replicas order them by their places
    unordered = raised(shop, name="tea", count=1, sizes=set("cab")).errors()
    assert [(one["loc"], one["type"]) for one in unordered] == [(("sizes", "*"), "invalid")]


STATE = "from enum import auto\nclass State(Enum):\n{}    OPEN = auto()\n    PAID = auto()\n"
KEPT = {
    "a field": ("x: int = 2", "y: State = State.OPEN\ndef upgrade(self, old): self.y = State(old['x'])", "self.y"),
    "entries": (
        "x: quorate.Log[int] = quorate.Log([2])",
        "x: quorate.Log[State] = quorate.Log()\n@staticmethod\ndef upgrade_x(old): return State(old)",
        "self.x[0]",
    ),
}


@pytest.mark.parametrize("target", KEPT)
def test_a_kept_migration_runs_with_the_classes_that_it_came_with(bank, target):
    before, after, value = KEPT[target]
    bank.switch(before)
    for name in ("used", "asleep"):
        bank[name].do("pass")
    bank.switch(after, head(STATE.format("")))
    bank["used"].do(value)
    bank.switch(after, head(STATE.format("    DRAFT = auto()\n")))
    assert [bank[name].show(f"{value}.name") for name in ("used", "asleep")] == ["'PAID'"] * 2


@pytest.mark.parametrize("target", KEPT)
@pytest.mark.parametrize("is_rolled_back", [False, True])
def test_a_migration_is_corrected_through_a_class_that_it_uses(bank, target, is_rolled_back):
    before, after, value = KEPT[target]
    bank.switch(before)
    bank["a"].do("pass")
    if is_rolled_back:
        bank.switch(after, head(STATE.format("    DRAFT = auto()\n")))
        bank.switch(before)
    else:
        bank.switch(after, head("class State(Enum):\n    OPEN = 1\n"))
        with pytest.raises(ValueError, match="2 is not a valid State"):
            bank["a"].show(value)
    bank.switch(after, head(STATE.format("")))
    assert bank["a"].show(f"{value}.name") == "'PAID'"


RENUMBERED = {
    "a field": ("x: State = State.PAID", "def upgrade(self, old): self.x = State(old['x'])", "self.x"),
    "Any": ("x: list = [State.PAID]", "def upgrade(self, old): self.x = [State(old['x'][0])]", "self.x[0]"),
    "entries": (
        "x: quorate.Log[State] = quorate.Log([State.PAID])",
        "@staticmethod\ndef upgrade_x(old): return State(old)",
        "self.x[0]",
    ),
}
TWO_STATES, THREE_STATES = head(STATE.format("")), head(STATE.format("    DRAFT = auto()\n"))


@pytest.mark.parametrize("is_migrated_first", [False, True])
@pytest.mark.parametrize("place", RENUMBERED)
def test_an_enum_is_renumbered_before_or_after_a_migration_but_not_with_it(bank, place, is_migrated_first):
    field, migration, value = RENUMBERED[place]
    bank.switch(field, TWO_STATES)
    bank["a"].do("pass")
    with pytest.raises(ValueError, match=r"`State\.OPEN` has another value"):
        bank.switch(f"{field}\n{migration}", THREE_STATES)
    bank.switch(*((f"{field}\n{migration}", TWO_STATES) if is_migrated_first else (field, THREE_STATES)))
    bank.switch(f"{field}\n{migration}", THREE_STATES)
    bank.restart()
    assert bank["a"].show(f"{value}.name") == "'PAID'"


def test_a_corrected_migration_does_not_get_an_enum_that_was_renumbered_since(bank):
    body = "x: State = State.PAID\n@quorate.migration('m')\ndef upgrade(self, old): self.x = State(old['x'] + {})"
    bank.switch("x: State = State.PAID", TWO_STATES)
    bank.switch(body.format(9), TWO_STATES)
    bank.switch(body.format(9), THREE_STATES)
    with pytest.raises(ValueError, match="has another value"):
        bank.switch(body.format(0), THREE_STATES)
    bank.switch(body.format(0), TWO_STATES)


def test_a_migration_copies_the_keys_of_a_renumbered_enum(bank):
    bank.switch("x: quorate.Map[State, int] = quorate.Map()", TWO_STATES)
    bank["a"].do("self.x[State.PAID] = 5")
    body = "y: quorate.Map[State, int] = quorate.Map()\ndef upgrade(self, old): self.y.update(old['x'].items())"
    bank.switch(body, THREE_STATES)
    assert bank["a"].show("self.y[State.PAID]") == "5"


def test_a_migration_of_format_6_still_gets_the_former_values(bank):
    bank.state_format, body = 6, "x: int = 0\ndef upgrade(self, old): self.x = int(old['x'])"
    bank.switch("x: State = State.PAID", TWO_STATES)
    bank["a"].do("pass")
    bank.switch(body, THREE_STATES)
    bank.state_format = 7
    for comment in ("", "  # the next version"):
        bank.switch(body + comment, THREE_STATES)
    assert bank["a"].show("self.x") == "2"


def test_a_field_that_a_kept_migration_dropped_does_not_come_back(bank):
    upgrade = "cents: int = 0\ndef upgrade(self, old): self.cents = 100 * old['n']"
    for name in ("used", "asleep"):
        bank[name].do("self.n = 7")
    bank.switch(upgrade)
    bank["used"].do("pass")
    bank.switch("n: int = 0\n" + upgrade)
    assert [bank[name].show("self.cents, self.n") for name in ("used", "asleep")] == ["(700, 0)"] * 2


PAY = "class Pay{}:\n    cents: int = {}\n"
CONSTRUCTORS = {
    "a mistyped key": ("@dataclass\n" + PAY.format("", 0), "cent"),
    "__post_init__": ("@dataclass\n" + PAY.format("", 0) + "    def __post_init__(self): self.cents += 1\n", "cents"),
    "__init__": (
        "@dataclass\n" + PAY.format("", 0) + "    def __init__(self, cents=0): self.cents = -cents\n",
        "cents",
    ),
    "pydantic": ("import pydantic\n" + PAY.format("(pydantic.BaseModel)", "pydantic.Field(0, alias='c')"), "cents"),
    "attrs": ("import attrs\n@attrs.define\n" + PAY.format("", "attrs.field(default=0, converter=abs)"), "cents"),
    "msgspec": ("import msgspec\n" + PAY.format("(msgspec.Struct)", 0) + "    def __post_init__(self): ...\n", "cents"),
}
DICTIONARIES = {
    "in a field": ("list[int] = [5]", "list[Pay] = []\ndef upgrade(self, old): self.x = [{}]"),
    "in an entry": (
        "quorate.Log[int] = quorate.Log([5])",
        "quorate.Log[Pay] = quorate.Log()\n@staticmethod\ndef upgrade_x(old): return {}",
    ),
    "stored in a field": ("list[dict] = [{}]", "list[Pay] = []"),
    "stored in an entry": ("quorate.Log[dict] = quorate.Log([{}])", "quorate.Log[Pay] = quorate.Log()"),
}


def make_a_record_of(bank, place, record, key):
    before, after = (f"x: {one.format({key: 5})}" for one in DICTIONARIES[place])
    bank.switch(before)
    bank["a"].do("pass")
    bank.switch(after, head(record))
    return bank["a"].show("self.x[0]")


@crossed(constructor=CONSTRUCTORS, place=DICTIONARIES)
def test_a_dictionary_does_not_get_past_a_constructor(bank, place, constructor):
    with pytest.raises(TypeError, match=r"call the constructor, `Pay\(...\)`"):
        make_a_record_of(bank, place, *CONSTRUCTORS[constructor])


@pytest.mark.parametrize("place", DICTIONARIES)
def test_a_dictionary_of_its_fields_becomes_a_plain_record(bank, place):
    assert make_a_record_of(bank, place, CONSTRUCTORS["a mistyped key"][0], "cents") == "Pay(cents=5)"


def with_items_in(bank, **modules):
    """Switch to a version with a class `Item` in each of these modules, under the keyword's name."""
    for name, module in modules.items():
        source = f"from dataclasses import dataclass\n@dataclass\nclass Item:\n    n: int\n    of = {name!r}\n"
        (bank.path.parent / f"{module}.py").write_text(source)
    imports = "".join(f"from {module} import Item as {name}\n" for name, module in modules.items())
    bank.switch("typed: list[Bill] = []\nuntyped: list = []", head(imports))


@pytest.mark.parametrize("between", [{"Bill": "finance"}, {"Bill": "billing", "Sale": "sales"}])
def test_a_class_is_followed_to_another_module_although_it_has_a_namesake(bank, between):
    with_items_in(bank, Bill="billing")
    bank["a"].do("self.typed, self.untyped = [Bill(1)], [Bill(2)]")
    with_items_in(bank, **between)
    with_items_in(bank, Bill="finance", Sale="sales")
    bank.restart()
    assert bank["a"].show("[(one.of, one.n) for one in self.typed + self.untyped]") == "[('Bill', 1), ('Bill', 2)]"


@pytest.mark.parametrize("declared", ["list[{}]", "quorate.Log[{}]", "list"])
@pytest.mark.parametrize("names", [["Item", None], ["Item", "Refund"], ["Sale", "Refund"]], ids=str)
def test_values_do_not_become_those_of_a_namesake_when_their_class_goes(bank, declared, names):
    def switch(*names):
        classes = {module: name for module, name in zip(("sales", "refunds"), names, strict=True) if name}
        for module, name in classes.items():
            source = f"from dataclasses import dataclass\n@dataclass\nclass {name}:\n    n: int\n    of = {module!r}\n"
            (bank.path.parent / f"{module}.py").write_text(source)
        hint = declared.format(" | ".join(f"{module}.{name}" for module, name in classes.items()))
        bank.switch(f"x: {hint} = []", head(f"import {', '.join(classes)}\n"))

    switch("Item", "Item")
    bank["a"].do("self.x = [sales.Item(100), refunds.Item(30)]")
    switch(*names)
    bank.restart()
    if names[1] and declared != "list":
        assert bank["a"].show("[one.of for one in self.x]") == "['sales', 'refunds']"
        return
    with pytest.raises(TypeError):
        bank["a"].do("self.x = list(self.x)")
    switch("Item", "Item")
    assert bank["a"].show("[one.of for one in self.x]") == "['sales', 'refunds']"


def test_a_class_does_not_move_to_where_its_namesake_was(bank):
    with_items_in(bank, Bill="billing", Sale="sales")
    with_items_in(bank, Bill="billing")
    with pytest.raises(ValueError, match="another class Item was in sales"):
        with_items_in(bank, Bill="sales")


def test_a_dict_refuses_the_key_of_a_member_whose_name_and_value_have_changed(bank):
    state = "from enum import StrEnum, auto\nclass State(StrEnum):\n    {}\n"
    bank.switch("pass", head(state.format("PAID = auto()")))
    bank["a"].do("quorate.open_object(quorate.Dict, 'd').set(State.PAID, 5)")
    bank.switch("pass", head(state.format("SETTLED = auto(); PAID = SETTLED")))
    bank["a"].do("pass")
    with pytest.raises(TypeError, match="State had other fields or members"):
        bank.open(quorate.Dict, "d").get(sys.modules[bank.path.stem].State.PAID)


def test_a_dict_refuses_flags_whose_names_and_values_have_changed(bank):
    rights = "from enum import Flag\nclass Right(Flag):\n    {}\n"
    bank.switch("pass", head(rights.format("R = 1; W = 2")))
    bank["a"].do("quorate.open_object(quorate.Dict, 'd').set(Right.R | Right.W, 5)")
    bank.switch("pass", head(rights.format("READ = R = 2; WRITE = W = 4")))
    with pytest.raises(TypeError, match="Right had other fields or members"):
        bank["a"].do("quorate.open_object(quorate.Dict, 'd').get(Right.R | Right.W)")


def holder_of(cls):
    return lambda one: cls([one])


def test_counters_are_equal_without_their_zeros():
    assert stands_for(Counter(tea=0, jam=2), Counter(jam=2))


@pytest.mark.parametrize(
    "hold",
    [
        lambda one: one,
        lambda one: [{"a": one}],
        lambda one: {one: 1},
        *map(holder_of, (set, frozenset, tuple, deque, Counter, type("Own", (list,), {}))),
    ],
)
def test_a_renumbered_member_is_not_the_expected_one(hold):
    before, after = IntEnum("State", "NEW PAID"), IntEnum("State", "DRAFT NEW PAID")
    stored, same, other = (codec.read(codec.write(hold(one)), Scope()) for one in (before.PAID, before.PAID, after.NEW))
    assert stands_for(stored, same)
    assert not stands_for(stored, other)


def test_a_client_does_not_get_an_item_as_the_namesake_of_its_lost_class(bank):
    with_items_in(bank, Bill="billing", Sale="sales")
    bank["a"].do("quorate.open_object(quorate.Dict, 'd').entries.update(bill=Bill(1), sale=Sale(2))")
    earlier = bank.open(quorate.Dict[str, sys.modules["sales"].Item], "d")
    with pytest.raises(TypeError, match="open the object with the types that it holds"):
        earlier["bill"]
    with_items_in(bank, Bill="billing")
    bank["a"].do("pass")
    assert earlier["sale"].of == "Sale"
    sys.modules.pop("sales", None)
    items = bank.open(quorate.Dict[str, sys.modules["billing"].Item], "d")
    assert items["bill"].n == 1
    with pytest.raises(TypeError, match=r"got a `Item \(of another module\)`"):
        items["sale"]
    assert items.delete("sale")


@pytest.mark.parametrize(("sale", "remedy"), [("sales", "one at a time"), ("billing", "another name")])
def test_a_move_is_refused_where_stored_values_could_get_the_wrong_class(bank, sale, remedy):
    with_items_in(bank, Bill="billing")
    if sale == "billing":
        with_items_in(bank, Bill="finance")
    with pytest.raises(ValueError, match=remedy):
        with_items_in(bank, Bill="finance", Sale=sale)


def test_an_earlier_version_migrates_entries_at_a_few_times_the_cost(bank):
    def calls_to_read_all():
        bank["a"].show("self.x[0]")
        profile = cProfile.Profile()
        assert profile.runcall(bank["a"].show, "sum(self.x)") == "49500"
        return sum(entry.callcount for entry in profile.getstats())

    bank.switch(body := "x: quorate.Log[int] = quorate.Log()\n")
    bank["a"].do("self.x.extend(range(100))")
    bank.switch(body + "@staticmethod\ndef upgrade_x(old): return 10 * old")
    in_its_own_version = calls_to_read_all()
    bank.switch(body + "y: int = 0")
    assert calls_to_read_all() < 5 * in_its_own_version


@pytest.mark.parametrize("cls", ["Flag", "IntFlag"])
@pytest.mark.parametrize(
    ("members", "fits"),
    [("R=1, W=2, X=4, ALL=7", False), ("R=1, W=2, ALL=1", False), ("X=1, R=2, W=4, ALL=6", True)],
)
def test_a_named_combination_keeps_its_flags(bank_of, cls, members, fits):
    def head(members):
        return HEAD.replace("Colour =", f"import enum\nRight = enum.{cls}('Right', dict({members}))\nColour =")

    bank, body = bank_of("x: int = 0"), "rights: list[Right] = []\n"
    bank.switch(body, head("R=1, W=2, ALL=3"))
    bank["a"].do("self.rights.append(Right.R | Right.W)")
    bank.switch(body, head(members))
    shown = "[one.name for one in self.rights[0]]"
    if not fits:
        with pytest.raises(TypeError, match="Right"):
            bank["a"].show(shown)
        bank.switch(body + "def upgrade(self, old): self.rights = [Right(one) for one in old['rights']]", head(members))
        assert bank["a"].show("type(self.rights[0].value)") == "<class 'int'>"
    assert bank["a"].show(shown) == "['R', 'W']"
