"""What users write after the example gives the result of plain Python, or is refused."""

import enum
import functools
import sys
import time

import pytest

import quorate
from support.objects.changed_classes import head


@pytest.fixture
def bank(bank_of):
    return bank_of("n: int = 5")


OWN_SETTER = "\ndef __setattr__(self, name, value): object.__setattr__(self, name, value)"


@pytest.mark.parametrize("setter", ["", OWN_SETTER])
def test_an_opened_object_keeps_a_value_that_equals_its_default(bank, setter):
    bank.switch("n: int = 5" + setter)
    bank["a"].do(
        "quorate.open_object(Account, 'set').n = 5; [quorate.open_object(Account, x).n for x in ('set', 'read')]"
    )
    bank["a"].do("quorate.open_object(Account, 'alone').n = 5")
    bank.switch("n: int = 100")
    assert [bank[name].show("self.n") for name in ("set", "alone", "read")] == ["5", "5", "100"]


MODEL = "import pydantic\nclass Profile(pydantic.BaseModel, extra='allow'):\n    {}\n"


@pytest.mark.parametrize(
    ("field", "upgrade", "expected"),
    [
        ("full: str", "Profile(full=one.pop('name'), **one)", {"full": "Ann", "city": "Oslo"}),
        ("name: str", "one", {"name": "Ann", "city": "Oslo"}),
        ("name: str", "one.update(city='Rome') or one", {"name": "Ann", "city": "Rome"}),
        ("name: str; city: str = ''", None, {"name": "Ann", "city": "Oslo"}),
    ],
)
def test_a_model_keeps_its_extras(bank, field, upgrade, expected):
    bank.switch(body := "x: list[Profile] = []\n", head(MODEL.format("name: str")))
    bank["a"].do("self.x = [Profile(name='Ann', city='Oslo')]")
    if upgrade is not None:
        body += f"def upgrade(self, old): self.x = [{upgrade} for one in old['x']]"
    bank.switch(body, head(MODEL.format(field)))
    assert bank["a"].show("self.x[0].model_dump(), self.x[0].city") == repr((expected, expected["city"]))


SUBCLASSES = "".join(f"class My{base}({base}): ...\n" for base in ("int", "str", "tuple", "list", "dict", "KeyError"))
VALUES = "[Myint(1), Mystr('a'), Mytuple([1]), Mylist([Entry('x')]), Mydict(a=1), MyKeyError('k'), OSError(2, 'no')]"


@pytest.mark.parametrize("hint", ["dict = {}", "quorate.Map = quorate.Map()"])
def test_a_migration_that_moves_values_keeps_their_classes(bank, hint):
    bank.switch(f"x: {hint}", head(SUBCLASSES))
    bank["a"].do(f"self.x['k'] = {VALUES}")
    expected = bank["a"].show("[(type(one).__name__, one) for one in self.x['k']]")
    bank.switch(f"y: {hint}\ndef upgrade(self, old): self.y = old['x']", head(SUBCLASSES))
    assert bank["a"].show("[(type(one).__name__, one) for one in self.y['k']]") == expected


@pytest.mark.parametrize("between", ["", "m: int = 0\ndef upgrade(self, old): self.m = 1"])
def test_the_code_of_an_earlier_migration_is_not_taken_for_done(bank, between):
    double = "def upgrade(self, old): self.n *= 2"
    bank["a"].do("pass")
    bank.switch(f"n: int = 5\n{double}")
    bank.switch(f"n: int = 5\n{between}")
    with pytest.raises(ValueError, match="has the code of an earlier migration"):
        bank.switch(f"n: int = 5\nm: int = 0\n{double}")
    bank.switch(f"n: int = 5\nm: int = 0\n@quorate.migration('again')\n{double}")
    assert bank["a"].show("self.n") == "20"


def test_the_result_of_a_migration_is_neither_lost_nor_missing(bank):
    bank["a"].do("pass")
    bank.switch("cents: int = 0\ndef upgrade(self, old): return {'cents': 100 * old['n']}")
    with pytest.raises(TypeError, match="set the fields of `self`"):
        bank["a"].show("self.cents")
    bank.switch(body := "x: quorate.Log[Entry | None] = quorate.Log()\n")
    bank["b"].do("self.x.append(Entry('a'))")
    bank.switch(body + "@staticmethod\ndef upgrade_x(old): old['text'] = 'b'")
    with pytest.raises(TypeError, match="return the new entry"):
        bank["b"].show("self.x[0]")


@pytest.mark.parametrize(("value", "change"), [("0", "Account.last += 1"), ("[]", "self.last.append(1)")])
def test_a_class_variable_is_not_changed(bank, value, change):
    bank.switch(f"last: ClassVar = {value}\ndef change(self): {change}", head("from typing import ClassVar"))
    with pytest.raises(TypeError, match="without `ClassVar`"):
        bank["a"].do("self.change()")
    assert bank["a"].show("self.last") == value


@pytest.mark.parametrize(("base", "value"), [(enum.StrEnum, "paid"), (enum.IntEnum, 1), (enum.Enum, 1)])
def test_a_member_that_only_the_client_knows_compares_as_in_python(bank, base, value):
    member = base("Status", {"PAID": value}).PAID
    bank.switch("def see(self, x, value): return x, x == value, x in {value}, f'{x}'")
    bank["a"].do("pass")
    assert bank["a"].see(member, value) == (member, member == value, member in {value}, f"{member}")


def test_a_tuple_that_is_made_in_c_is_refused(bank):
    bank.switch("def echo(self, x): return x")
    bank["a"].do("pass")
    with pytest.raises(TypeError, match="a struct_time cannot travel"):
        bank["a"].echo(time.gmtime(0))


class Audited:
    def __init__(self, function):
        self.function = function

    def __get__(self, instance, cls):
        return functools.partial(self.function, instance)


DECORATORS = [
    Audited,
    functools.cache,
    functools.cached_property,
    functools.singledispatchmethod,
    functools.partialmethod,
]


@pytest.mark.parametrize("decorator", DECORATORS)
def test_no_method_runs_in_the_client_unnoticed(quorate_cluster, decorator):
    @quorate.replicated
    class Pair:
        n: int = 0

        @decorator
        def move(self): ...

    with pytest.raises(AttributeError, match="would run in the client"):
        quorate_cluster.open(Pair, "a").move()


@pytest.mark.parametrize("name", ["__init__", "__post_init__"])
def test_a_constructor_that_would_not_run_is_refused(quorate_cluster, name):
    base = type("Base", (), {name: lambda self: None})
    with pytest.raises(quorate.ConfigurationError, match="never runs for a Child"):
        quorate_cluster.open(quorate.replicated(type("Child", (base,), {})), "a")


@pytest.mark.parametrize("element", ["one", "(one, 1)"])
def test_a_set_of_objects_has_the_same_order_at_every_replica(bank, element):
    """Each call has new instances at other addresses, as each replica has."""
    objects = "[self, *(quorate.open_object(Account, name) for name in 'bcdefgh')]"
    hashes = f"[hash({element}) for one in {objects}]"
    first = bank["a"].show(hashes)
    bank.restart()
    assert bank["a"].show(f"([Account() for _ in range(50)], {hashes})[1]") == first
    assert bank["a"].show(f"len({{*{objects}, *{objects}, Account()}})") == "9"


def test_the_cache_of_a_method_does_not_grow_from_call_to_call(bank):
    bank.switch("n: list[int] = []\n@functools.cache\ndef _total(self): return sum(self.n)")
    assert {bank["a"].show("self._total(), self._total.cache_info().currsize") for _ in range(3)} == {"(0, 1)"}


@pytest.mark.skipif(sys.version_info >= (3, 12), reason="None has the same hash everywhere")
@pytest.mark.parametrize("use", ["[one for one in {}]", "list({})", "{}.pop()", "[*{}.copy()]"])
def test_a_method_may_not_go_through_a_set_whose_order_follows_from_addresses(bank_of, use):
    body = "topics: set[tuple[str, str | None]] = set()\ndef tell(self): return " + use
    bank = bank_of(body.format("self.topics"))
    bank.state_format = 3
    with pytest.raises(TypeError, match=r"Account\.topics in another order"):
        bank["a"].tell()
    bank.state_format = 4
    bank.switch(body.format("sorted(self.topics, key=repr)"))
    bank["a"].do("self.topics.add(('a', None))")
    assert bank["a"].tell()
    bank.assert_suspect(r"Account\.topics in another order", body.format("self.topics"))
    bank.switch(body.format("self.topics"))
    assert bank["a"].tell()
