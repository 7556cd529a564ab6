"""Upgrades keep data: each migration runs once for each object and entry, whatever happens in between."""

import shutil
import sys
from decimal import Decimal
from itertools import product
from uuid import UUID

import msgspec
import pytest

import quorate
from quorate.core.ports import Context
from quorate.errors import NotReady
from quorate.objects.code.archive import folder_of
from quorate.objects.code.versions import stage
from quorate.objects.rows import GARBAGE
from quorate.objects.values.hints import type_of
from quorate.objects.wire.calls import Call, decode_answer, encode
from support.objects.migrations import EUROS, HEAD, with_libraries

CENTS = 'cents: int = 0\nowner: str = ""\ndef upgrade(self, old): self.cents = 100 * old["euros"]'
AMOUNT = (
    'amount: Decimal = Decimal(0)\nowner: str = ""\ndef upgrade(self, old): self.amount = Decimal(old["cents"]) / 100'
)


@pytest.fixture
def bank(bank_of):
    bank = bank_of(EUROS)
    for name in "abc":
        bank[name].do("self.euros, self.owner = 5, 'alice'")
    return bank


def test_a_migration_runs_once_and_other_fields_stay(bank):
    body = EUROS + "\nentries: list[Entry] = []\ndef upgrade(self, old): self.euros *= 100"
    bank.switch(body)
    bank["a"].do("self.euros += 1; self.entries.append(Entry('x'))")
    for later in (
        body + "  # a comment",
        body + "\nfrozen: bool = False",
        EUROS + "\nentries: list[Entry] = []\nx: int = 0",
    ):
        bank.restart()
        bank.switch(later)
        assert bank["a"].show("self.euros, self.owner, self.entries") == "(501, 'alice', [Entry(text='x')])"
    assert bank["b"].show("self.euros") == "500", "it slept until the migration was gone from the file"
    assert bank["new"].show("self.euros") == "0"


@pytest.mark.parametrize(
    "edited", ["c: int = old['euros']; self.euros = 100 * c", "x = old['euros']; self.euros = 100 * x"]
)
def test_annotations_and_the_names_of_variables_make_no_new_migration(bank, edited):
    bank.switch(EUROS + "\ndef upgrade(self, old): c = old['euros']; self.euros = 100 * c")
    bank.switch(EUROS + f"\nmore: int = 0\ndef upgrade(self, old): {edited}")
    assert bank["a"].show("self.euros") == "500"


@pytest.mark.parametrize("constant", ["text: typing.ClassVar[str] = 'new'", "text = 'new'"])
def test_a_field_of_a_record_does_not_become_a_constant_that_stored_values_would_hide(bank, constant):
    with pytest.raises(ValueError, match=r"`Entry\.text` was a field"):
        bank.switch(EUROS, "import typing" + HEAD.replace("text: str\n", constant + "\n"))


def test_a_field_that_does_not_fit_is_not_filled_without_a_look_at_what_it_had(bank_of):
    bank = bank_of("m: dict[str, int | None] = {}")
    bank["a"].do("self.m = {'a': 1, 'b': None}")
    migration = "m: dict[str, int] = {}\n@quorate.migration('m')\ndef upgrade(self, old): self.m['c'] = 3"
    bank.switch(migration)
    with pytest.raises(TypeError, match="`upgrade` has to set"):
        bank["a"].show("self.m")
    bank.switch(migration + "; self.m['a'] = old.get('m')['a']")
    assert bank["a"].show("self.m") == "{'c': 3, 'a': 1}"


@pytest.mark.parametrize("made", ["old | {}", "{**old}", "old.copy()"])
def test_an_entry_does_not_lose_its_subclass(bank_of, made):
    head = HEAD.replace("@quorate.replicated", "class Note(Entry): ...\n@quorate.replicated")
    bank, field = bank_of("pass"), "x: quorate.Log[Entry] = quorate.Log()"
    bank.switch(field, head)
    bank["a"].do("self.x.extend([Entry('a'), Note('b')])")
    bank.switch(f"{field}\n@staticmethod\ndef upgrade_x(old): return {made}", head)
    assert bank["a"].show("self.x[0]") == "Entry(text='a')"
    with pytest.raises(TypeError, match="would make a Entry of a Note"):
        bank["a"].show("self.x[1]")


def test_an_object_goes_through_all_migrations_that_it_has_missed(bank):
    bank.switch(CENTS)
    bank["a"].do("self.cents += 1")
    bank["new"].do("self.cents = 7")
    bank.switch(AMOUNT)
    bank.restart()
    assert [Decimal(bank[name].show("float(self.amount)")) for name in ("a", "b", "new")] == [
        *map(Decimal, ("5.01", "5", "0.07"))
    ]


def test_a_read_that_migrates_is_ordered_once(bank):
    bank.switch(CENTS.replace('100 * old["euros"]', "quorate.random().randrange(10**9)"))
    bank["new"].do("pass")
    bank.asked.clear()
    assert bank["a"].show("self.cents") == bank["a"].show("self.cents")
    assert bank.asked == ["ordered", "read"]


def test_a_migration_that_raises_loses_nothing_and_can_be_corrected(bank):
    bank["b"].do("self.euros = 0")
    bank.switch(CENTS.replace("100 *", "2500 //"))
    assert bank["a"].show("self.cents") == "500"
    with pytest.raises(ZeroDivisionError):
        bank["b"].show("self.cents")
    with pytest.raises(ValueError, match="has changed, and the fields have not") as refusal:
        bank.switch(CENTS)
    label = str(refusal.value).split("`")[1]
    bank.switch(CENTS.replace("def upgrade", f"{label}\ndef upgrade"))
    assert [bank[name].show("self.cents") for name in "abc"] == ["500", "0", "500"]


def test_a_named_migration_runs_although_the_fields_stay(bank):
    for name in ("double", "double", "again"):
        bank.switch(f'{EUROS}\n@quorate.migration("{name}")\ndef upgrade(self, old): self.euros *= 2  # {bank.number}')
        bank["a"].do("pass")
    assert [bank[name].show("self.euros") for name in "ab"] == ["20", "20"]


def test_going_back_to_the_version_before_a_migration(bank):
    bank.switch(CENTS)
    bank["a"].do("self.cents += 1")
    bank.switch(EUROS)
    bank["b"].do("self.euros += 1")
    bank["new"].do("self.euros = 2")
    with pytest.raises(TypeError, match="migrated by a later version of Account"):
        bank["a"].show("self.euros")
    bank.switch(CENTS)
    assert [bank[name].show("self.cents") for name in ("a", "b", "c", "new")] == ["501", "600", "500", "200"]


def test_a_field_that_was_renamed_without_a_migration_is_not_lost(bank):
    bank.switch('cents: int = 0\nowner: str = ""')
    bank["a"].do("self.owner = 'bob'")
    bank.switch(CENTS)
    assert bank["a"].show("self.cents, self.owner") == "(500, 'bob')"


def test_a_field_of_another_type_that_the_migration_forgets_is_not_reset(bank):
    bank.switch("euros: int = 0\nowner: Entry | None = None\ndef upgrade(self, old): self.euros += 1")
    with pytest.raises(TypeError, match=r"`upgrade` has to set Account\.owner"):
        bank["a"].show("self.euros")
    bank.switch(EUROS)
    assert bank["a"].show("self.euros, self.owner") == "(5, 'alice')"


@pytest.mark.parametrize(
    ("before", "value", "after", "expected"),
    [
        ("int = 0", "5", "Decimal = Decimal(0)", "Decimal('5')"),
        ("list[int] = []", "[1, 1]", "set[int] = set()", "{1}"),
        ("set[str] = set()", "set('cab')", "list[str] = []", "['a', 'b', 'c']"),
        ("dict[str, int] = {}", "{'a': 1}", "quorate.Map[str, int] = quorate.Map()", "{'a': 1}"),
        ("list[dict] = []", "[{'text': 'x'}]", "list[Entry] = field(default_factory=list)", "[Entry(text='x')]"),
        ("set[Colour] = set()", "set(Colour)", "list[Colour] = []", "[<Colour.RED: 'red'>, <Colour.BLUE: 'blue'>]"),
        ("set[str] = set()", "set('cab')", "quorate.Log[str] = quorate.Log()", "['a', 'b', 'c']"),
        ("deque[int] = deque()", "deque([1], 2)", "deque[Decimal] = deque()", "deque([Decimal('1')], maxlen=2)"),
        ("dict[str, int] = {}", "{'a': 5}", "Counter[str] = Counter()", "Counter({'a': 5})"),
        ("dict[int, int] = {}", "Counter({1: 2})", "dict[int, Decimal] = {}", "Counter({1: Decimal('2')})"),
        ("int = 100", "100", "int = 5000", "100"),
        ("float = 0", "0", "float = 0\nfrozen: bool = False", "0"),
    ],
)
def test_a_field_keeps_its_value_when_its_declaration_changes(bank_of, before, value, after, expected):
    bank = bank_of(f"x: {before}")
    bank["a"].do(f"self.x = {value}")
    bank.switch(f"x: {after}")
    assert bank["a"].show("self.x") == expected
    bank["a"].do("pass")
    assert bank["a"].show("self.x") == expected


def test_dataclasses_may_gain_fields_and_change_their_names(bank_of):
    body = "x: list[Entry] = []\nm: quorate.Map[int, Entry] = quorate.Map()"
    bank = bank_of(body)
    bank["a"].do("self.x.append(Entry('x')); self.m[1] = Entry('m')")
    bank.switch(
        body.replace("Entry", "Line"), HEAD.replace("Entry:\n    text: str", "Line:\n    text: str\n    n: int = 7")
    )
    assert bank["a"].show("self.x, self.m") == "([Line(text='x', n=7)], {1: Line(text='m', n=7)})"


@pytest.mark.parametrize(("declared", "empty"), [("Map[int, {}]", "Map()"), ("Log[{}]", "Log()")])
def test_entries_are_migrated_once_each(bank_of, declared, empty):
    def body(cls, migration=""):
        method = f"\n@staticmethod\ndef upgrade_x(old): return {migration}" if migration else ""
        return f"x: quorate.{declared.format(cls)} = quorate.{empty}{method}"

    bank = bank_of(body("int"))
    bank["a"].do("self.x = dict(enumerate([1, 2, 3]))" if "Map" in declared else "self.x = [1, 2, 3]")
    bank.switch(body("list[int]"))
    with pytest.raises(TypeError, match=r"static method `def upgrade_x\(old\)`"):
        bank["a"].show("self.x[0]")
    bank.switch(body("list[int]", "[old * 10]"))
    bank["a"].do("self.x[0].append(0); self.x[1] = [7]")
    bank.switch(body("Entry", "Entry(str(old))"))
    bank.restart()
    for _ in range(2):
        assert bank["a"].show("self.x[0].text, self.x[1].text, self.x[2].text") == "('[10, 0]', '[7]', '[30]')"
        bank["a"].do("self.x[2]")


def test_a_container_may_be_renamed_and_get_other_keys(bank_of):
    bank = bank_of("m: quorate.Map[int, Entry] = quorate.Map()")
    bank["a"].do("self.m[12345] = Entry('x')")
    with pytest.raises(ValueError, match="give the field a new name"):
        bank.switch("m: quorate.Log[Entry] = quorate.Log()")
    copy = "self.n = {str(key): value for key, value in old['m'].items()}"
    bank.switch(f"n: quorate.Map[str, Entry] = quorate.Map()\ndef upgrade(self, old): {copy}")
    assert bank["a"].show("self.n") == "{'12345': Entry(text='x')}"
    bank.service.tick(Context(b"", bank.time, b"", 1))
    assert not [key for key in bank.service.table if key.endswith(encode(12345))]


def test_a_replica_that_lacks_the_version_of_a_migration_gives_no_result(bank, tmp_path):
    bank.switch(CENTS)
    kept = folder_of(bank.path) / f"{stage(bank.path)}.py"
    bank.switch(AMOUNT)
    shutil.move(kept, tmp_path / "away")
    bank.restart()
    catching = "try: quorate.open_object(Account, 'a')\nexcept Exception: pass"
    with pytest.raises(NotReady, match=f"version {kept.stem} of .* is not here"):
        bank["new"].do(catching)
    shutil.move(tmp_path / "away", kept)
    assert bank["a"].show("int(self.amount)") == "5"


def test_arguments_keep_their_meaning_for_clients_of_an_earlier_version(bank_of):
    bank = bank_of("def pay(self, amount: int, fee: int = 0) -> str: return f'{amount} {fee}'")
    earlier = bank["a"]
    bank.switch("def pay(self, amount: int, tip: int = 0, fee: int = 0) -> str: return f'{amount} {tip} {fee}'")
    assert [earlier.pay(5, fee=2), earlier.pay(5, 2)] == ["5 0 2", "5 0 2"]
    by_position = bank.ask(encode([Call("Account", "a", "pay", msgspec.Raw(encode([5, 2])))]), False)
    assert msgspec.msgpack.decode(decode_answer(by_position).values[0]) == "5 0 2"
    for _ in range(2):
        bank.switch(f"def pay(self, fee: int, amount: int) -> str: return f'{{amount}} {{fee}}'  # {_}")
        assert earlier.pay(5, 2) == "5 2"
        by_position = bank.ask(encode([Call("Account", "a", "pay", msgspec.Raw(encode([5, 2])))]), False)
        assert b"in another order" in by_position
    bank.switch("def pay(self, cents: int) -> None: ...")
    with pytest.raises(TypeError, match="Unexpected keyword argument 'amount'"):
        earlier.pay(5)


@pytest.mark.parametrize("decorator", ["", "@quorate.replicated\n"])
def test_a_class_does_not_begin_to_inherit_an_old_migration(bank, decorator):
    base = f"{decorator}class Base:\n    euros: int = 0\n    def upgrade(self, old): self.euros *= 100\n"
    head = HEAD.replace("@quorate.replicated\nclass Account:", base + "@quorate.replicated\nclass Account(Base):")
    own = "\ndef upgrade(self, old): super().upgrade(old); self.owner = 'bob'"
    bank.switch(EUROS + own, head)
    with pytest.raises(Exception, match=r"Account would begin to inherit the earlier migration Base\.upgrade"):
        bank.switch(EUROS + "\nnote: str = ''", head)
    bank.switch(EUROS + "\nnote: str = ''\ndef upgrade(self, old): pass", head)
    assert bank["a"].show("self.euros") == "500"


def test_a_migration_that_a_class_keeps_does_not_hide_a_new_one_of_its_base(bank):
    def head(base):
        classes = f"class Base:\n    {base}\n@quorate.replicated\nclass Account(Base):"
        return HEAD.replace("@quorate.replicated\nclass Account:", classes)

    kept, new = EUROS + "\ndef upgrade(self, old): self.owner = 'bob'", "def upgrade(self, old): self.euros *= 100"
    bank.switch(kept, head("pass"))
    with pytest.raises(Exception, match=r"hides the new migration Base\.upgrade"):
        bank.switch(kept, head(new))
    bank.switch(EUROS + "\n@quorate.migration('cents')\ndef upgrade(self, old): super().upgrade(old)", head(new))
    assert bank["a"].show("self.euros, self.owner") == "(500, 'bob')"


@pytest.mark.parametrize("call", ["{}(old['euros'] * 100)", "Classes.{}(old['euros'] * 100)"])
def test_a_renamed_class_does_not_make_a_migration_new(bank, call):
    def switch(name, label=""):
        head = (
            f"import dataclasses\n@dataclasses.dataclass\nclass {name}:\n    n: int\nclass Classes: {name} = {name}\n"
        )
        upgrade = f"def upgrade(self, old): self.last = {call.format(name)}; self.euros = self.last.n"
        bank.switch(f"{EUROS}\nlast: {name} | None = None\n{label}\n{upgrade}", head + HEAD)

    switch("Pay")
    with pytest.raises(Exception, match="has changed only in names") as refused:
        switch("Payment")
    switch("Payment", str(refused.value).split("`")[1])
    assert bank["a"].show("self.euros") == "500"


def below(*bases):
    """The head of a module whose class has bases with these bodies."""
    classes = "".join(f"class Base{number}:\n    {body}\n" for number, body in enumerate(bases))
    names = ", ".join(f"Base{number}" for number in range(len(bases)))
    return HEAD.replace("@quorate.replicated\nclass Account:", f"{classes}@quorate.replicated\nclass Account({names}):")


TIMES_100 = "def upgrade(self, old): self.euros *= 100"
WITH_SUPER = EUROS + "\nnote: str = ''\ndef upgrade(self, old): super().upgrade(old); self.owner = 'bob'"


def test_a_class_and_its_base_go_back_and_forward_together(bank):
    for _ in range(2):
        bank.switch(WITH_SUPER, below(TIMES_100))
        assert bank["a"].show("self.euros, self.owner") == "(500, 'bob')"
        bank.switch(EUROS)


def test_the_migration_of_one_mixin_does_not_hide_that_of_another(bank):
    with pytest.raises(Exception, match=r"Base0\.upgrade hides the new migration Base1\.upgrade"):
        bank.switch(EUROS, below("def upgrade(self, old): self.owner = 'bob'", TIMES_100))
    bank.switch(EUROS, below("def upgrade(self, old): super().upgrade(old); self.owner = 'bob'", TIMES_100))
    assert bank["a"].show("self.euros, self.owner") == "(500, 'bob')"


def test_a_new_migration_does_not_repeat_that_of_a_base(bank):
    bank.switch(EUROS, below(TIMES_100))
    with pytest.raises(Exception, match=r"would run the earlier migration Base0\.upgrade again"):
        bank.switch(WITH_SUPER, below(TIMES_100))


@pytest.mark.parametrize("member", ["factor = {}", "@property\ndef factor(self): return {}"])
def test_what_a_class_gives_to_an_inherited_migration_is_part_of_it(bank, member):
    head = below("def upgrade(self, old): self.euros *= self.factor")
    bank.switch(f"{EUROS}\n{member.format(100)}", head)
    with pytest.raises(Exception, match=r"code that Account\.upgrade uses has changed"):
        bank.switch(f"{EUROS}\n{member.format(10)}", head)


STAYS = {
    "@dataclasses.dataclass\nclass Stay:": "def __post_init__(self): {}",
    "@attrs.define\nclass Stay:": "def __attrs_post_init__(self): {}",
    "class Stay(pydantic.BaseModel):": "@pydantic.model_validator(mode='after')\n    def _(self): {}; return self",
}


@pytest.mark.parametrize("stay", STAYS)
def test_an_earlier_client_cannot_leave_out_a_field_that_the_constructor_computes(bank_of, stay):
    bank = bank_of(book := "def book(self, stay) -> int: return stay.price")

    def stay_of(source):
        exec(source, names := {"__name__": bank.path.stem})  # noqa: S102
        return names["Stay"](nights=3)

    head = with_libraries(f"import dataclasses\n{stay}\n    nights: int\n")
    checking, computing = (
        f"{head}    price: int = 0\n    {STAYS[stay].format(code)}"
        for code in ("assert self.nights > 0", "self.price = 80 * self.nights")
    )
    bank.switch(book, checking + HEAD)
    assert bank["a"].book(stay_of(head)) == 0
    bank.switch(book, computing + HEAD)
    with pytest.raises(TypeError, match=r"would change its `price`.*client"):
        bank["a"].book(stay_of(head))
    assert bank["a"].book(stay_of(computing)) == 240


def test_a_timer_calls_the_version_that_is_in_force_when_it_is_due(bank):
    bank["a"].do("quorate.call_later(1, self.do, 'self.cents += 1')")
    bank.switch(CENTS)
    bank.restart()
    bank.service.tick(Context(b"", bank.service.next_deadline(), b"", 1))
    assert bank["a"].show("self.cents") == "501"


@pytest.mark.parametrize(
    "imports",
    [
        "from billing import Order as Bill\nfrom shipping import Order",
        "from billing import Order\nimport shipping",
        "from billing import *\nfrom shipping import *",
    ],
)
def test_a_class_keeps_its_objects_when_a_namesake_is_added(bank_of, tmp_path, imports):
    order = "import quorate\n@quorate.replicated\nclass Order:\n    n: int = 0\n    def add(self) -> str:\n"
    for name in ("billing", "shipping"):
        (tmp_path / f"{name}.py").write_text(f"{order}        self.n += 1\n        return f'{name} {{self.n}}'\n")
    bank = bank_of("pass")
    bank.switch("pass", "from billing import Order as Bill\n" + HEAD)
    bank["a"].do("pass")
    assert bank.open(sys.modules["billing"].Order, "x").add() == "billing 1"
    bank.switch("pass", f"{imports}\n{HEAD}")
    for count in (1, 2):
        bank["a"].do("pass")
        orders = [bank.open(sys.modules[name].Order, "x") for name in ("billing", "shipping")]
        assert [order.add() for order in orders] == [f"billing {count + 1}", f"shipping {count}"]
        bank.restart()


@pytest.mark.parametrize(("kept", "removed"), [("billing", "shipping"), ("shipping", "billing")])
def test_the_calls_of_a_removed_class_do_not_go_to_its_namesake(bank_of, tmp_path, kept, removed):
    order = "import quorate\n@quorate.replicated\nclass Order:\n    n: int = 0\n    def add(self) -> int:\n"
    for name in (kept, removed):
        (tmp_path / f"{name}.py").write_text(f"{order}        self.n += 1\n        return self.n\n")
    bank = bank_of("pass")
    bank.switch("pass", f"from billing import Order\nimport shipping\n{HEAD}")
    bank["a"].do("pass")
    stays, goes = (bank.open(sys.modules[name].Order, "x") for name in (kept, removed))
    assert (stays.add(), goes.add()) == (1, 1)
    bank.switch("pass", f"from {kept} import Order\n{HEAD}")
    assert stays.add() == 2
    with pytest.raises(LookupError, match="no longer have this class Order"):
        goes.add()


@pytest.mark.parametrize("first", ["billing", "shipping"])
@pytest.mark.parametrize("steps", [["finance shipping"], ["billing", "finance"], ["finance shipping", "billing"]])
def test_a_class_keeps_its_objects_when_it_moves_beside_or_after_its_namesake(bank_of, tmp_path, first, steps):
    def switch(*modules):
        for name in modules:
            body = "n: int = 0\n    def add(self, n: int) -> int: self.n += n; return self.n"
            (tmp_path / f"{name}.py").write_text(f"import quorate\n@quorate.replicated\nclass Order:\n    {body}\n")
        bank.switch("pass", f"import {', '.join(modules)}\nfrom {modules[0]} import Order\n{HEAD}")
        bank["a"].do("pass")
        return {name: bank.open(sys.modules[name].Order, "x") for name in modules}

    bank = bank_of("pass")
    for name, order in switch(first, *{"billing", "shipping"} - {first}).items():
        order.add(700 if name == "billing" else 5)
    with pytest.raises(ValueError, match="one at a time"):
        switch("finance")
    for step in steps:
        orders = switch(*step.split())
        assert [order.add(0) for order in orders.values()] == [700, 5][: len(orders)]
    with pytest.raises(ValueError, match="none to where another one was"):
        switch(*(["shipping"] if len(orders) == 1 else ["finance", "billing"]))


def test_a_restore_from_before_the_first_checkpoint_executes_as_the_replicas_did(bank_of):
    bank = bank_of("x: float = 0")
    bank.service.adopt(stage(bank.path))
    bank["a"].do("self.x = 1")
    assert bank["a"].show("self.x") == "1"


def test_the_containers_that_a_migration_drops_are_swept_in_the_order_of_their_fields(bank_of):
    """Not in that of a set of their names, which differs from replica to replica."""
    names = [f"log_{number}" for number in range(8)]
    bank = bank_of("\n".join(f"{name}: quorate.Log[int] = quorate.Log()" for name in names))
    bank["a"].do("; ".join(f"self.{name}.extend(range(101 + {number}))" for number, name in enumerate(names)))
    bank.switch("def upgrade(self, old): pass")
    bank["a"].do("pass")
    discarded = [msgspec.msgpack.decode(bank.service.table.get(GARBAGE + encode(one + 1))) for one in range(8)]
    assert [end for _, _, end in discarded] == list(range(101, 109))


CLASSES = "Step = Enum('Step', '{}')\n@dataclass(frozen=True)\nclass Key: a: int{}\n"
MAP = "quorate.Map[str, {}] = quorate.Map()"
WHOLE, ENTRIES = "def upgrade(self, old): self.y = repr({})", "@staticmethod\ndef upgrade_x(old): return {}"


@pytest.mark.parametrize(
    ("first", "value", "second", "migration"),
    [
        ("str = ''", "'12'", "Decimal = Decimal(0)", WHOLE.format("old['x'] * 100")),
        ("list[int] = []", "[1, 1]", "set[int] = set()", WHOLE.format("len(old['x'])")),
        ("dict[str, int] = {}", "{'k': 1}", MAP.format("int"), ENTRIES.format("old * 100")),
        (MAP.format("str"), "{'k': '12'}", MAP.format("Decimal"), ENTRIES.format("old * 100")),
    ],
)
def test_an_object_that_slept_through_a_conversion_is_migrated_as_one_that_was_used(
    bank_of, first, value, second, migration
):
    bank = bank_of(f"x: {first}")
    for name in ("used", "asleep"):
        bank[name].do(f"self.x = {value}")
    bank.switch(f"x: {second}")
    bank["used"].do("self.x = self.x.copy() if hasattr(self.x, 'items') else self.x")
    bank.switch(f"x: {second}\ny: str = ''\n{migration}")
    assert bank["asleep"].show("self.x, self.y") == bank["used"].show("self.x, self.y")


@pytest.mark.parametrize("more", ["", "\nunit: str = 'cents'"])
def test_a_migration_that_was_rolled_back_does_not_run_later(bank, more):
    times_100 = f"{EUROS}{more}\ndef upgrade(self, old): self.euros *= 100"
    bank.switch(times_100)
    bank["a"].do("pass")
    bank.switch(EUROS)
    bank["new"].do("self.euros = 7")
    bank.switch("euros: int = 0\nowners: list[str] = []\ndef upgrade(self, old): self.owners = [old['owner']]")
    assert [bank[name].show("self.euros") for name in ("a", "b", "new")] == ["500", "5", "7"]
    with pytest.raises(ValueError, match="was rolled back"):
        bank.switch(times_100)


def test_keys_may_gain_types_and_not_change_theirs(bank_of):
    bank = bank_of("x: quorate.Map[str, int] = quorate.Map()")
    with pytest.raises(ValueError, match="its keys are of another type"):
        bank.switch("x: quorate.Map[int, int] = quorate.Map()")
    bank.switch("x: quorate.Map[int | str, int] = quorate.Map()")


@pytest.mark.parametrize("method", ["def _other(self, colour: str): ...", "def _ring(self, color: str): ..."])
def test_an_upgrade_keeps_the_methods_that_timers_wait_for(bank_of, method):
    bank = bank_of("x: str = ''\ndef _ring(self, colour: str): ...")
    bank["a"].do("quorate.call_later(1, self._ring, 'red')")
    with pytest.raises(ValueError, match=r"1 timers wait for Account\._ring\(colour\)"):
        bank.switch(method)
    bank.switch("x: str = ''\ndef _ring(self, colour: Colour): self.x = colour.name")
    bank.service.tick(Context(b"", bank.service.next_deadline(), b"", 1))
    assert bank["a"].show("self.x") == "'RED'"
    bank.switch(method)


@pytest.mark.parametrize(
    ("before", "after"),
    [("", "\n    id: UUID = field(default_factory=uuid4)"), ("\n    paid: int = 30", "")],
    ids=["a default that replicas would differ in", "a field that would be lost"],
)
def test_a_record_is_refused_where_it_cannot_be_kept(bank_of, before, after):
    def head(more):
        return HEAD.replace("@dataclass", "@dataclass(slots=True)").replace("text: str", "text: str" + more)

    body = "x: list[Entry] = []\ndef add(self, entry: Entry): self.x.append(entry)"
    bank = bank_of("pass")
    bank.switch(body, head(before))
    bank["a"].do("self.add(Entry('x'))")
    earlier, entry = bank["b"], sys.modules[bank.path.stem].Entry("y")
    bank.switch(body, head(after))
    for call in (lambda: earlier.add(entry), lambda: bank["a"].do("pass")):
        with pytest.raises(TypeError, match="unknown or different here"):
            call()
    bank.switch(body, head(before))
    assert bank["a"].show("self.x[0].text") == "'x'"


def test_a_default_that_differs_each_time_is_refused(bank_of):
    with pytest.raises(quorate.ConfigurationError, match="it differs each time"):
        bank_of("x: UUID = field(default_factory=uuid4)")


LOGS = (
    "x: quorate.Log[int] = quorate.Log()\ny: quorate.Log[int] = quorate.Log()\nplain: list = []\n"
    + f"m: {MAP.format('list')}"
)


@pytest.mark.parametrize(
    ("move", "place"),
    [
        ("self.m['k'] = self.x", "self.m['k']"),
        ("self.m = {'k': self.x}", "self.m['k']"),
        ("self.plain = self.x", "self.plain"),
        ("self.y = self.x", "self.y"),
        ("quorate.open_object(Account, 'b').plain = self.x", "quorate.open_object(Account, 'b').plain"),
    ],
)
def test_a_container_may_be_moved_and_not_be_in_two_places(bank_of, move, place):
    bank = bank_of(LOGS)
    bank["a"].do("self.x.append(5)")
    with pytest.raises(TypeError, match="one Log is stored both in"):
        bank["a"].do(move)
    bank["a"].do(f"self.x.append(7); {move}; self.x = quorate.Log([1])")
    bank.service.tick(Context(b"", bank.time, b"", 1))
    assert bank["a"].show(f"{place}, self.x") == "([5, 7], [1])"


def test_a_set_gets_an_order_in_a_migration_and_is_refused_as_a_log_elsewhere(bank_of):
    bank = bank_of("names: set[str] = set()")
    bank["a"].do("self.names = set('gfedcba')")
    bank.switch("x: quorate.Log[str] = quorate.Log()\ndef upgrade(self, old): self.x = old['names']")
    assert bank["a"].show("''.join(self.x)") == "'abcdefg'"
    with pytest.raises(TypeError, match="a set has no order"):
        bank["a"].do("self.x = set('ab')")


@pytest.mark.parametrize(("cls", "value"), [("Enum", "Step.PAID"), ("Flag", "Step.NEW | Step.PAID")])
def test_members_keep_their_names_when_an_enum_is_renumbered(bank_of, cls, value):
    def head(names):
        return f"import enum\nStep = enum.{cls}('Step', '{names}')\n{HEAD}"

    bank = bank_of("pass")
    bank.switch("x: Step | None = None", head("NEW PAID"))
    bank["a"].do(f"self.x = {value}")
    bank.switch("x: Step | None = None", head("NEW CANCELLED PAID"))
    assert bank["a"].show(f"self.x == {value}") == "True"
    keyed = "x: Step | None = None\nm: quorate.Map[Step, int] = quorate.Map()"
    bank.switch(keyed, head("NEW CANCELLED"))
    with pytest.raises(TypeError, match="stored by an older version"):
        bank["a"].show("self.x")
    with pytest.raises(ValueError, match="its keys are of another type"):
        bank.switch(keyed, head("CANCELLED NEW"))


@pytest.mark.parametrize("name", ["Entry", "Line"])
def test_a_record_in_two_fields_stays_one_when_it_is_converted(bank_of, name):
    body = "x: list[Entry] = []\ny: dict[int, Entry | None] = {}"
    bank = bank_of(body)
    bank["a"].do("self.y[1] = Entry('red'); self.x.append(self.y[1])")
    bank.switch(body.replace("Entry", name), HEAD.replace("Entry:\n    text: str", f"{name}:\n    text: Colour"))
    assert bank["a"].show("self.x[0] is self.y[1], self.x[0].text.name") == "(True, 'RED')"


def test_a_record_in_two_fields_stays_one_when_one_of_them_is_renamed(bank_of):
    bank = bank_of("x: list[Entry] = []\ny: Entry | None = None")
    bank["a"].do("self.y = Entry('red'); self.x += [self.y, Entry('blue')]")
    bank.switch(
        "z: list[Entry] = []\ny: Entry | None = None\ndef upgrade(self, old): self.z = old['x']; self.z[1]['text'] = ''"
    )
    assert bank["a"].show("self.z[0] is self.y, self.z[1]") == "(True, Entry(text=''))"


@pytest.mark.parametrize("key", ["Key(1)", "(2, Key(1))", "frozenset([Key(1)])", "Step.PAID"])
def test_a_key_whose_class_has_changed_is_refused_whatever_the_annotation_says(bank_of, key):
    def head(steps, more):
        return HEAD.replace("@quorate.replicated", CLASSES.format(steps, more) + "@quorate.replicated")

    bank = bank_of("pass")
    bank.switch("m: quorate.Map = quorate.Map()", head("PAID", ""))
    bank["a"].do(f"self.m[{key}] = 5")
    bank.switch("m: quorate.Map = quorate.Map()", head("NEW PAID", "; b: int = 0"))
    with pytest.raises(TypeError, match="had other fields or members"):
        bank["a"].do(f"self.m.setdefault({key}, 0)")
    bank["a"].do("self.m = dict(self.m.items())")
    assert bank["a"].show(f"self.m[{key}], len(self.m)") == "(5, 1)"


@pytest.mark.parametrize("empty", ["self.x.clear()", "self.x.pop('a')", "self.x['a'] = 9; del self.x['a']"])
def test_old_keeps_its_entries_whatever_the_migration_does_to_the_field(bank_of, empty):
    body = f"x: {MAP.format('int')}"
    bank = bank_of(body)
    bank["a"].do("self.x['a'] = 1")
    bank.switch(f"{body}\ndef upgrade(self, old): {empty}; self.x.update((k.upper(), v) for k, v in old['x'].items())")
    bank.service.tick(Context(b"", bank.time, b"", 1))
    assert bank["a"].show("self.x") == "{'A': 1}"


def test_an_upgrade_is_refused_if_a_timer_or_the_objects_of_a_class_would_be_lost(bank_of):
    body = "def _ring(self, entry: Entry): ..."
    bank = bank_of(body)
    bank["a"].do("quorate.call_later(1, self._ring, Entry('x'))")
    with pytest.raises(ValueError, match=r"a timer that is set could not call Account\._ring"):
        bank.switch(body, HEAD.replace("text: str", "text: str\n    cents: int"))
    bank.service.tick(Context(b"", bank.service.next_deadline(), b"", 1))
    with pytest.raises(ValueError, match="Account has objects, which do not move"):
        bank.switch(body, HEAD.replace("Account", "Wallet"))


def test_the_arguments_of_a_timer_are_converted_as_fields_are(bank_of):
    body = "x: {0} = 1\ndef _add(self, amount: {0}): self.x += amount"
    bank = bank_of(body.format("float"))
    bank["a"].do("quorate.call_later(1, self._add, 0.5)")
    bank.switch(body.format("Decimal"))
    bank.service.tick(Context(b"", bank.service.next_deadline(), b"", 1))
    assert bank["a"].show("self.x") == "Decimal('1.5')"


def test_old_has_the_entries_from_before_their_migration(bank_of):
    bank = bank_of("x: quorate.Log[int] = quorate.Log()")
    bank["a"].do("self.x.append(2)")
    migrations = WHOLE.format("[*old['x'], *self.x]") + "\n" + ENTRIES.format("100 * old")
    bank.switch(f"x: quorate.Log[int] = quorate.Log()\ny: str = ''\n{migrations}")
    assert bank["a"].show("self.y") == "'[2, 200]'"


def test_a_version_that_may_go_back_or_on_is_refused(bank):
    migration = "\ndef upgrade(self, old): self.euros *= 100"
    bank.switch(f"{EUROS}\nunit: str = ''{migration}")
    with pytest.raises(ValueError, match="To go on, keep the migration"):
        bank.switch(EUROS + "  # in cents")
    bank.switch(EUROS + migration)
    bank.switch(EUROS + "  # in cents")
    assert bank["a"].show("self.euros") == "500"


def test_a_model_keeps_all_that_it_has_through_a_migration(bank_of):
    head = (
        "import pydantic\nclass Item(pydantic.BaseModel, extra='allow'):\n    n: int = 0\n    _seen: int = 0\n{}" + HEAD
    )
    bank = bank_of("pass")
    bank.switch("x: list[Item] = []", head.replace("{}", "", 1))
    bank["a"].do("self.x.append(Item(n=1, more=2)); self.x[0]._seen = 3")
    bank.switch(
        "y: list[Item] = []\ndef upgrade(self, old): self.y = old['x']", head.replace("{}", "    _new: int = 4", 1)
    )
    shown = bank["a"].show("self.y[0].model_dump(exclude_unset=True), self.y[0]._seen, self.y[0]._new")
    assert shown == "({'n': 1, 'more': 2}, 3, 4)"


RING = "x: int = 0\ny: quorate.Log[int] = quorate.Log()\ndef _ring(self): self.x += 1 + self.y[0]"


@pytest.mark.parametrize(
    "faulty",
    [
        '@quorate.migration("m")\ndef upgrade(self, old): self.x = 1 // {}',
        '@quorate.migration("m")\n@staticmethod\ndef upgrade_y(old): return old // {}',
    ],
)
def test_a_timer_waits_until_a_migration_that_raises_is_corrected(bank_of, faulty):
    bank = bank_of(RING)
    bank["a"].do("self.x = 1; self.y.append(5); quorate.call_later(1, self._ring)")
    bank.switch(f"{RING}\n{faulty.format(0)}")
    times = []
    for state_format in (*[6] * 12, 7):
        times.append(bank.service.next_deadline())
        bank.service.tick(Context(b"", times[-1], b"", 1, state_format=state_format))
    assert (times[1] - times[0], times[-1] - times[-2]) == (10**6, 300 * 10**6)
    assert bank.service.failed_timers() == [("Account._ring", "ZeroDivisionError", 1)]
    with pytest.raises(ZeroDivisionError, match="could not be brought up to date"):
        bank["a"].show("self.y[0]")
    bank.restart()
    bank.switch(f"{RING}\n{faulty.format(1)}")
    bank.service.tick(Context(b"", bank.service.next_deadline(), b"", 1))
    assert (bank["a"].show("self.x"), bank.service.next_deadline()) == ("7", None)


def test_a_timer_whose_arguments_an_upgrade_did_not_try_waits_for_a_method_that_takes_them(bank_of, monkeypatch):
    monkeypatch.setattr("quorate.objects.engine.losses._TIMERS_TRIED", 0)
    body = "x: str = ''\ndef _ring(self, text: {}): self.x += text"
    bank = bank_of(body.format("str"))
    bank["a"].do("quorate.call_later(1, self._ring, 'kept'); quorate.call_later(1, self._ring, 'cancelled')")
    bank.switch(body.format("int"))
    bank.service.tick(Context(b"", bank.service.next_deadline(), b"", 1))
    bank["a"].do("assert quorate.cancel_call(2)")
    bank.switch(body.format("str"))
    bank.service.tick(Context(b"", bank.service.next_deadline(), b"", 1))
    assert (bank["a"].show("self.x"), bank.service.next_deadline()) == ("'kept'", None)


def test_a_field_that_timers_hold_is_not_renamed(bank_of):
    body = "def _ring(self, entries: list[Entry]): ..."
    bank = bank_of(body)
    bank["a"].do("quorate.call_later(1, self._ring, [Entry('x')])")
    with pytest.raises(ValueError, match=r"Entry has lost `text` and gained `words`"):
        bank.switch(body, HEAD.replace("text: str", "words: str = ''"))
    bank.switch(body, HEAD.replace("text: str", "text: str\n    words: str = ''"))


@pytest.mark.parametrize(
    ("before", "value", "after"),
    [
        ("quorate.Map[str, int] = quorate.Map()", {"k": 1}, "dict[str, int] = {}"),
        ("quorate.Map[str, int] = quorate.Map()", {"k": 1}, "dict[str, int] | None = None"),
        ("quorate.Log[int] = quorate.Log()", [1], "list[int] = []"),
        ("quorate.Log[int] = quorate.Log()", [1], "object = None"),
    ],
)
def test_a_container_does_not_become_a_plain_field_by_itself(bank_of, before, value, after):
    bank = bank_of(f"x: {before}")
    bank["a"].do(f"self.x = {value}")
    with pytest.raises(ValueError, match=r'Account\.x is no Map or Log any more.*old\["x"\]'):
        bank.switch(f"x: {after}")
    body = f'x: {after}\n@quorate.migration("m")\ndef upgrade(self, old): '
    bank.switch(body + "pass")
    with pytest.raises(TypeError, match=r"`upgrade` has to set Account\.x"):
        bank["a"].show("self.x")
    bank.switch(body + "self.x = old['x'].copy()")
    assert bank["a"].show("self.x") == repr(value)


def test_a_correction_counts_although_entries_have_changed_their_type_since(bank_of):
    upgrade = '\n@quorate.migration("m")\ndef upgrade(self, old): self.n = {}'
    later = "n: int = 0\nx: quorate.Log[str] = quorate.Log()\n" + ENTRIES.format("str(old)")
    bank = bank_of("x: quorate.Log[int] = quorate.Log()")
    bank["a"].do("self.x.append(2)")
    bank.switch("n: int = 0\nx: quorate.Log[int] = quorate.Log()" + upgrade.format(1))
    bank.switch(later + upgrade.format(1))
    bank.switch(later + upgrade.format(2))
    assert bank["a"].show("self.n, self.x") == "(2, ['2'])"


@pytest.mark.parametrize("use", ["open_object(Account, 'b')", "call_later(1, self.do, '')", "cancel_call(1)"])
def test_a_migration_that_uses_other_objects_or_timers_is_refused(bank, use):
    with pytest.raises(ValueError, match="a migration uses no other objects and no timers"):
        bank.switch(f"{EUROS}\ndef upgrade(self, old): quorate.{use}")


def with_pair(fields):
    return HEAD.replace(
        "@dataclass\nclass Entry:\n    text: str", f"from typing import *\nclass Entry(NamedTuple): {fields}"
    )


@pytest.mark.parametrize("hint", ["Entry | None", "object"])
@pytest.mark.parametrize("fields", ["price: int; count: int", "count: int; discount: int = 0; price: int = 0"])
def test_the_fields_of_a_named_tuple_keep_their_names(bank_of, fields, hint):
    body = f"x: {hint} = None\ny: quorate.Log[{hint}] = quorate.Log()\ndef _ring(self, one: {hint}): self.y.append(one)"
    bank = bank_of(EUROS)
    bank.switch(body, with_pair("count: int; price: int"))
    bank["a"].do("self.x = Entry(2, 300); self.y.append(self.x); quorate.call_later(1, self._ring, self.x)")
    bank.switch(body, with_pair(fields))
    bank.service.tick(Context(b"", bank.service.next_deadline(), b"", 1))
    assert bank["a"].show("[(one.count, one.price) for one in (self.x, *self.y)]") == repr([(2, 300)] * 3)


def test_a_named_tuple_that_has_lost_a_field_needs_a_migration(bank_of):
    bank = bank_of(EUROS)
    bank.switch("x: Entry | None = None", with_pair("count: int; price: int"))
    bank["a"].do("self.x = Entry(2, 300)")
    bank.switch("x: Entry | None = None", head := with_pair("count: int; discount: int = 0"))
    with pytest.raises(TypeError, match="stored by an older version"):
        bank["a"].show("self.x")
    bank.switch("x: Entry | None = None\ndef upgrade(self, old): self.x = Entry(old['x'][0], 5)", head)
    assert bank["a"].show("self.x") == "Entry(count=2, discount=5)"


@pytest.mark.parametrize(("before", "after"), [("int = 0", "Entry = Entry('x')"), ("bool = False", "str = 'yes'")])
def test_a_zero_that_a_migration_forgets_does_not_become_the_new_default(bank_of, before, after):
    bank = bank_of(f"x: {before}")
    bank["a"].do("pass")
    bank.switch(f"x: {after}\ndef upgrade(self, old): pass")
    with pytest.raises(TypeError, match=r"`upgrade` has to set Account\.x"):
        bank["a"].show("self.x")


def test_a_scalar_is_converted_only_to_what_means_the_same():
    values = [2**60 + 1, 5, 0.1, True, "hunter22", "5", b"16 bytes of text", Decimal("0.1"), Decimal(5), UUID(int=5)]
    for value, cls in product([*values, str(UUID(int=5))], {*map(type, values), bytearray, memoryview}):
        converted = type_of(cls).adapt(value)
        assert converted == value or str(converted) == str(value), (value, cls)


@pytest.mark.parametrize(
    ("before", "value", "after"),
    [
        ("dict[str, int] = {}", "{'1.5': 1, '1.50': 2}", "dict[Decimal, int] = {}"),
        ("set[str] = set()", "{'1.5', '1.50'}", "set[Decimal] = set()"),
        ("dict[str, int] = {}", "{'1.5': 1, '1.50': 2}", "quorate.Map[Decimal, int] = quorate.Map()"),
    ],
)
def test_two_keys_do_not_become_one(bank_of, before, value, after):
    bank = bank_of(f"x: {before}")
    bank["a"].do(f"self.x = {value}")
    bank.switch(f"x: {after}")
    with pytest.raises(TypeError, match="stored by an older version"):
        bank["a"].show("self.x")


@pytest.mark.parametrize("whole", ["", WHOLE.format("old['x']")])
@pytest.mark.parametrize(
    ("before", "value", "after", "expected"),
    [
        ("dict[str, int] = {}", "{'a': 3}", "Map[str, int] = quorate.Map()", "{'a': 300}"),
        ("list[int] = []", "[3, 1]", "Log[int] = quorate.Log()", "[300, 100]"),
        ("set[int] = set()", "{3}", "Log[int] = quorate.Log()", "[300]"),
    ],
)
def test_entries_are_migrated_in_the_version_that_makes_them_entries(bank_of, before, value, after, expected, whole):
    bank = bank_of(f"x: {before}\ny: str = ''")
    bank["a"].do(f"self.x = {value}")
    bank.switch(f"x: quorate.{after}\ny: str = ''\n{ENTRIES.format('100 * old')}\n{whole}")
    for _ in range(2):
        assert bank["a"].show("self.x") == expected
        bank["a"].do("pass")
        bank.restart()
    assert "00" not in bank["a"].show("self.y")


@pytest.mark.parametrize(("state_format", "use"), [(4, "assert self.x[0] == 300"), (5, "self.x[0] = self.x[0]")])
def test_an_entry_that_a_call_has_stored_is_not_migrated_again(bank_of, state_format, use):
    body = 'x: quorate.Log[int] = quorate.Log()\n@quorate.migration("m")\n' + ENTRIES
    bank = bank_of("x: quorate.Log[int] = quorate.Log()")
    bank["a"].do("self.x += [3, 4]")
    bank.switch(body.format("100 * old"))
    bank.state_format = state_format
    bank["a"].do(use)
    bank.switch(body.format("1000 * old"))
    assert bank["a"].show("self.x") == "[300, 4000]"


def test_what_a_migration_moves_keeps_its_names(bank_of):
    bank = bank_of(EUROS)
    bank.switch("x: Entry | None = None\nc: Colour | None = None", with_pair("lat: int; lon: int"))
    bank["a"].do("self.x, self.c = Entry(48, 2), Colour.RED")
    head = with_pair("lon: int; lat: int").replace('"RED": "red", "BLUE": "blue"', '"RED": "blue", "BLUE": "red"')
    moved = (
        "y: Entry | None = None\nd: Colour | None = None\ndef upgrade(self, old): self.y, self.d = old['x'], old['c']"
    )
    bank.state_format = 6  # which lets a migration get a renumbered enum
    bank.switch(moved, head)
    assert bank["a"].show("self.y, self.d.name") == "(Entry(lon=2, lat=48), 'RED')"


def test_a_migration_that_is_kept_drops_no_field_that_a_later_version_has_removed(bank):
    bank.switch(CENTS)
    bank["a"].do("pass")
    bank.switch(CENTS.replace('owner: str = ""', ""))
    bank["b"].do("pass")
    bank.switch("cents: int = 0\nname: str = ''\ndef upgrade(self, old): self.name = old.get('owner', '')")
    assert [bank[name].show("self.cents, self.name") for name in "abc"] == ["(500, 'alice')"] * 3


def test_a_migration_of_entries_that_is_written_otherwise_runs_or_is_refused(bank_of):
    bank = bank_of(body := "x: quorate.Log[int] = quorate.Log()\n")
    bank["a"].do("self.x.append(5)")
    bank.assert_suspect("looks like a migration", body + "@staticmethod\ndef upgrade_x(one): return 100 * one")
    bank.switch(body + "@classmethod\ndef upgrade_x(cls, old): return 100 * old")
    assert bank["a"].show("self.x") == "[500]"


def test_a_method_that_may_be_meant_as_a_migration_is_refused_with_changed_fields(bank):
    bank.assert_suspect("looks like a migration", CENTS.replace("old", "previous"))
    bank.switch(EUROS + (method := "\ndef upgrade(self, plan): ..."))
    bank.switch(EUROS + "\nplan: str = ''" + method)


@pytest.mark.parametrize("kind", ["dict[str, list[int]] = {}", "quorate.Map[str, list[int]] = quorate.Map()"])
@pytest.mark.parametrize(
    ("code", "expected"),
    [
        ("old['x']['a'].append(3); self.y = old['x']", "({'a': [1], 'b': [2]}, {'a': [1, 3], 'b': [2]})"),
        ("self.y = old['x']; self.y['b'].append(3)", "({'a': [1], 'b': [2]}, {'a': [1], 'b': [2, 3]})"),
        ("self.x['c'] = old['x'].pop('a'); old['x'].clear()", "({'a': [1], 'b': [2], 'c': [1]}, {})"),
    ],
)
def test_a_map_in_old_behaves_as_a_dict_there_does(bank_of, kind, code, expected):
    bank = bank_of(f"x: {kind}")
    bank["a"].do("self.x.update(a=[1], b=[2])")
    bank.switch(f"x: {kind}\ny: {kind}\ndef upgrade(self, old): {code}")
    assert bank["a"].show("self.x, self.y") == expected


@pytest.mark.parametrize(("container", "values"), [("Map[int, %s]", "{0: 'a', 1: 'b'}"), ("Log[%s]", "['a', 'b']")])
def test_a_read_migrates_each_entry_only_once(bank_of, capsys, container, values):
    field = f"texts: quorate.{container} = quorate.{container[:3]}()"
    bank = bank_of(field % "str")
    bank["a"].do(f"self.texts = {values}")
    bank.switch(field % "Entry" + "\n@staticmethod\ndef upgrade_texts(old): print(old); return Entry(old)")
    capsys.readouterr()
    assert bank["a"].show("self.texts[0].text, self.texts[1].text") == "('a', 'b')"
    assert capsys.readouterr().out.split() == ["a", "b"]


@pytest.mark.parametrize(
    "edited",
    [
        "self.euros = 100 * old['euros']",
        "self.euros = None if old['euros'] is None else old['euros'] * 100",
        "self.euros = old['euros'] * 100; self.tier = 2",
    ],
)
def test_an_edit_that_comes_with_other_fields_does_not_repeat_a_migration(bank, edited):
    bank.switch(EUROS + "\ndef upgrade(self, old): self.euros = old['euros'] * 100")
    bank["a"].do("pass")
    later = EUROS + "\ntier: int = 0\n{}\ndef upgrade(self, old): " + edited
    with pytest.raises(ValueError, match="still computes what it did") as refused:
        bank.switch(later.format(""))
    bank.switch(later.format(str(refused.value).split("`")[1]))
    assert [bank[name].show("self.euros") for name in "ab"] == ["500", "500"]


@pytest.mark.parametrize("first", ["quorate.Map[str, int] = quorate.Map()", "dict[str, int] = {}"])
def test_a_migration_of_entries_is_refused_for_a_renamed_field(bank_of, first):
    bank = bank_of(f"euros: {first}")
    with pytest.raises(ValueError, match=r'upgrade_cents would never run.*old\["euros"\]'):
        bank.switch("cents: quorate.Map[str, int] = quorate.Map()\n@staticmethod\ndef upgrade_cents(old): return old")
