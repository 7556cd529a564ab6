"""Random types, and the source of random values of them."""

from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from fractions import Fraction
from typing import NamedTuple
from uuid import UUID
from zoneinfo import ZoneInfo

from msgspec import Raw, UnsetType
from msgspec.msgpack import Ext

from quorate import Log, Map
from quorate.objects.values.forms import FORMS

UNHASHABLE = frozenset({"unhashable"})
BY_IDENTITY = frozenset({"by identity"})
"""It equals only itself, as NaN does. No call can name a stored one, so programs do not search for it."""
OF_USER = frozenset({"of user"})
"""It has instances of the user's classes, which a migration gets without their classes."""
NONE = frozenset()


class Kind(NamedTuple):
    """A type."""

    hint: str
    value: Callable[[], str]
    traits: frozenset = NONE
    change: Callable[[str], str] | None = None
    """A statement that changes the value of an expression in place."""


def leaf(hint, values, traits=NONE, change=None):
    """A type with a list of values, which semicolons separate."""
    choices = values.split("; ")
    return lambda types, _: Kind(hint, lambda: types.random.choice(choices), traits, change and change.format)


def collection(hint, form, traits=NONE, change=None, without=NONE):
    """A type with any number of items of one type."""

    def make(types, depth):
        item = types.any(depth - 1, without)
        return Kind(
            hint.format(item.hint),
            lambda: form.format("".join(f"{item.value()}, " for _ in range(types.random.randrange(4)))),
            traits | item.traits,
            change and (lambda place: change.format(place, item.value())),
        )

    return make


def mapping(hint, form, keys=None):
    def make(types, depth):
        key, item = keys(types, 0) if keys else types.any(depth - 1, UNHASHABLE | BY_IDENTITY), types.any(depth - 1)
        return Kind(
            hint.format(key.hint, item.hint),
            lambda: form.format(", ".join(f"{key.value()}: {item.value()}" for _ in range(types.random.randrange(4)))),
            UNHASHABLE | key.traits | item.traits,
            lambda place: f"{place}[{key.value()}] = {item.value()}",
        )

    return make


def row(types, depth):
    first, second = types.any(depth - 1), types.any(depth - 1)
    return Kind(
        f"tuple[{first.hint}, {second.hint}]",
        lambda: f"({first.value()}, {second.value()})",
        first.traits | second.traits,
        first.change and (lambda place: first.change(f"{place}[0]")),
    )


def twice(types, depth):
    """One value in two places."""
    item = types.any(depth - 1)
    change = item.change and (lambda place: item.change(f"{place}[1]"))
    return Kind(f"list[{item.hint}]", lambda: f"[{item.value()}] * 2", UNHASHABLE | item.traits, change)


def union(types, depth):
    parts = [types.any(depth - 1) for _ in range(types.random.randint(2, 3))]
    hint = "Any" if types.random.random() < 0.3 else f"Union[{', '.join(part.hint for part in parts)}]"
    return Kind(hint, lambda: types.random.choice(parts).value(), NONE.union(*(part.traits for part in parts)))


def box(types, depth):
    item = types.any(depth - 1)
    traits = UNHASHABLE | OF_USER | item.traits
    return Kind(f"Box[{item.hint}]", lambda: f"Box({item.value()})", traits, "{}.count += 1".format)


INT = leaf("int", "0; 1; -1; 2; 255; 2**63; 2**64 - 1; 2**64; -2**63; -2**63 - 1; 7**200; -2**71; True")
STR = leaf("str", r"''; 'a'; 'b'; '1'; 'é😀'; '\ud800'; '\0'; 'x' * 40; '2030-01-01'")
BYTES = leaf("bytes", r"b''; b'a'; b'\xc1'; b'\xcb\xff\xf8'")
PARIS = "ZoneInfo('Europe/Paris')"

OF_FORMS = {
    tuple: collection("tuple[{}, ...]", "({})"),
    set: collection("set[{}]", "set([{}])", UNHASHABLE, "{}.add({})", without=UNHASHABLE),
    frozenset: collection("frozenset[{}]", "frozenset([{}])", without=UNHASHABLE),
    dict: mapping("dict[{}, {}]", "{{{}}}"),
    int: INT,
    str: STR,
    bytearray: leaf("bytearray", "bytearray(); bytearray(b'a')", UNHASHABLE, "{}.append(7)"),
    memoryview: leaf("memoryview", "memoryview(b''); memoryview(b'abc')[1:]"),
    Decimal: leaf("Decimal", "Decimal('1.5'); Decimal('1.50'); Decimal('-0'); Decimal('1E+30'); Decimal('-Inf'); 0"),
    Fraction: leaf("Fraction", "Fraction(3, 2); Fraction(1); Fraction(-1, 3**50)"),
    complex: leaf("complex", "1j; complex(1, 0); complex(-0.0, -0.0); complex(1.5, 1e999)"),
    UUID: leaf("UUID", "UUID(int=0); UUID(int=2**128 - 1)"),
    date: leaf("date", "date.min; date.max; date(2030, 1, 1)"),
    time: leaf("time", f"time(); time(2, 30, fold=1); time(2, 30); time.max; time(1, tzinfo={PARIS})"),
    datetime: leaf(
        "datetime",
        "datetime.min; datetime.max; datetime(2030, 1, 1); datetime(2030, 1, 1, fold=1); "
        f"datetime(2030, 1, 1, tzinfo=UTC); datetime(2030, 1, 1, 1, tzinfo={PARIS}); "
        f"datetime(2030, 10, 27, 2, 30, tzinfo={PARIS}); datetime(2030, 10, 27, 2, 30, tzinfo={PARIS}, fold=1); "
        "datetime(2030, 10, 27, 0, 30, tzinfo=UTC); datetime.max.replace(tzinfo=timezone(timedelta(hours=-1))); "
        "datetime(2030, 1, 1, tzinfo=timezone(timedelta(microseconds=1), 'odd'))",
    ),
    timedelta: leaf("timedelta", "timedelta(); timedelta.min; timedelta.max; timedelta(microseconds=-1)"),
    timezone: leaf("timezone", "UTC; timezone(timedelta(0), 'Z'); timezone(timedelta(hours=-3.5))"),
    ZoneInfo: leaf("ZoneInfo", f"{PARIS}; ZoneInfo('UTC')"),
    deque: collection("deque[{}]", "deque([{}], 3)", UNHASHABLE, "{}.appendleft({})"),
    OrderedDict: mapping("OrderedDict[{}, {}]", "OrderedDict({{{}}})"),
    Counter: leaf("Counter[str]", "Counter(); Counter('abb'); Counter(a=0, b=-1)", UNHASHABLE, "{}['b'] += 1"),
    defaultdict: mapping("defaultdict[{}, {}]", "defaultdict(list, {{{}}})"),
    range: leaf("range", "range(0); range(5, 5); range(9, 0, -2)"),
    slice: leaf("slice", "slice(None); slice(1, 2**70, -1)", UNHASHABLE),
    UnsetType: leaf("UnsetType", "UNSET"),
    Raw: leaf("Raw", r"Raw(b'\x01'); Raw(b'\xc1')", UNHASHABLE),
    Ext: leaf("Ext", "Ext(1, b''); Ext(65, b'a'); Ext(-1, b'abcd')", UNHASHABLE),
    Map: mapping("object", "Map({{{}}})", keys=STR),
    Log: collection("object", "Log([{}])", UNHASHABLE, "{}.append({})"),
}
EQUAL_NUMBERS = leaf("Any", "1; 1.0; True; Decimal('1.00'); Fraction(1); 1.5; Decimal('1.5'); 0; -0.0; 2**70; 2.0**70")
EQUAL_TO_THEIR_BASE = leaf(
    "Any",
    "1; Level.LOW; Bits.ONE; Cents(1); Metres(1); Money(1); Coin.DOLLAR; Colour.RED; Right.READ; 'a'; Mode.A; "
    "Name('a'); b'a'; Blob(b'a'); (1, 2); Pair(1.0, 2); frozenset({1}); Tags({True})",
    OF_USER,
)
MUTABLE_OF_USER = UNHASHABLE | OF_USER
OTHERS = [
    BYTES,
    EQUAL_NUMBERS,
    EQUAL_TO_THEIR_BASE,
    leaf("None", "None"),
    leaf("bool", "True; False"),
    leaf("float", "0.0; -0.0; 0.1; 1e999; -1e999; 5e-324; 3"),
    leaf("float", "float('nan'); -float('nan'); 1.0", BY_IDENTITY),
    leaf("Any", "Decimal('NaN'); Decimal('-NaN7'); complex(-float('nan'), 1)", BY_IDENTITY),
    leaf("Literal['a', 1, None]", "'a'; 1; None"),
    leaf("time", "time(1, tzinfo=UTC); time(2, tzinfo=timezone(timedelta(hours=1)))"),
    leaf("Colour", "Colour.RED; Colour.GREEN; Colour.BLUE; Colour.NONE; Colour.CRIMSON", OF_USER),
    leaf("Planet | Coin", "Planet.EARTH; Planet.MARS; Coin.DIME", OF_USER),
    leaf("Right", "Right(0); Right.READ; Right.READ | Right.RUN; ~Right.READ", OF_USER),
    leaf("int", "Level.LOW; Level.HIGH; Bits(0); Bits(11); ~Bits.ONE; Cents(5); Cents(2**80)", OF_USER),
    leaf("str", r"Mode.A; Name('b'); Name('\ud800')", OF_USER),
    leaf("Metres | Money | Blob", "Metres(-0.0); Money('1.50'); Blob(b'a')", OF_USER),
    leaf("Pair | Tags", "Pair(1, 'a'); Tags(); Tags('abc')", OF_USER),
    leaf("Bag", "Bag(); Bag('abc')", MUTABLE_OF_USER, "{}.add((1, 'd'))"),
    leaf("Stack", "Stack('s', []); Stack(Decimal(1), [{'a', 'b'}])", MUTABLE_OF_USER, "{}.append(1)"),
    leaf("Settings", "Settings(); Settings({2: 1, 'a': []})", MUTABLE_OF_USER, "{}.label = 'set'"),
    leaf("Charged", "Charged(100); Charged(1, fee=2)", MUTABLE_OF_USER, "{}.history.append(1)"),
    leaf("Taxed", "Taxed(100)", MUTABLE_OF_USER, "{}.cents += 1"),
    leaf(
        "Exception",
        "ValueError(); Short('a', {1.5}); NoAccount('bob'); Refused(reason=[1]); OSError(2, 'gone', 'a file')",
        MUTABLE_OF_USER | BY_IDENTITY,
        "{}.seen = True",
    ),
]
COMMON = [collection("list[{}]", "[{}]", UNHASHABLE, "{}.append({})"), OF_FORMS[dict], OF_FORMS[set], INT, STR]
COMPOSED = [row, twice, union, union, box]

FROZEN, MUTABLE = OF_USER, MUTABLE_OF_USER
FLAVOURS = [
    ("@dataclass\nclass {}:", MUTABLE),
    ("@dataclass(slots=True)\nclass {}:", MUTABLE),
    ("@dataclass(kw_only=True, order=True)\nclass {}:", MUTABLE),
    ("@dataclass(eq=False)\nclass {}:", MUTABLE | BY_IDENTITY),
    ("@dataclass(frozen=True)\nclass {}:", FROZEN),
    ("@dataclass(frozen=True, slots=True)\nclass {}:", FROZEN),
    ("class {}(NamedTuple):", FROZEN),
    ("class {}(TypedDict):", MUTABLE),
    ("class {}(Struct):", MUTABLE),
    ("class {}(Struct, frozen=True, array_like=True):", FROZEN),
    ("class {}(Struct, kw_only=True, tag=True, rename='upper', omit_defaults=True):", MUTABLE),
    ("class {}(BaseModel):", MUTABLE),
    ("class {}(BaseModel, frozen=True):", FROZEN),
]
KNOWN_TO_PYDANTIC = ("int", "bool", "float", "date", "UUID", "Colour", "list[int]", "set[int]")


class Types:
    """The types of one program."""

    def __init__(self, random):
        self.random = random
        self.source = ""
        """That of its records."""
        self._makers = [*(OF_FORMS[cls] for cls in FORMS if cls in OF_FORMS), *OTHERS, *COMMON * 3, *COMPOSED * 2]
        for number in range(random.randint(1, 2)):
            record = self._record(f"Record{number}")
            self._makers += [lambda *_, record=record: record] * 10

    def any(self, depth=2, without=NONE):
        """A type that has none of these traits."""
        while True:
            kind = INT(self, 0) if depth < 0 else self.random.choice(self._makers)(self, depth)
            if not kind.traits & without:
                return kind

    def key(self):
        """A type for the keys of a Map."""
        if self.random.random() < 0.5:
            return self.random.choice([INT, STR, EQUAL_NUMBERS, EQUAL_TO_THEIR_BASE, OF_FORMS[datetime]])(self, 0)
        return self.any(1, UNHASHABLE | BY_IDENTITY)

    def simple(self):
        """A type with which the native extension calls methods directly."""
        return self.random.choice([INT, STR, BYTES])(self, 0)

    def _record(self, name):
        """A class with two random fields, and a subclass of it."""
        random = self.random
        head, traits = random.choice(FLAVOURS)
        without = UNHASHABLE if traits == FROZEN and random.random() < 0.7 else NONE
        first, second = self.any(1, without), self.any(1, without)
        hints = [one.hint if "Model" not in head or one.hint in KNOWN_TO_PYDANTIC else "Any" for one in (first, second)]
        is_dict = "TypedDict" in head
        self.source += f"{head.format(name)}\n    b: {hints[0]}\n    a: {hints[1]}\n" + "    c: int = 3\n" * (
            not is_dict
        )
        classes = [name]
        if not is_dict and random.random() < 0.4:
            classes.append(f"Sub{name}")
            decorator, _, _ = head.rpartition("class ")
            body = "pass" if "NamedTuple" in head else "d: str = 'd'"
            self.source += f"{decorator}class Sub{name}({name}):\n    {body}\n"
        part = "{}['b']" if is_dict else "{}.b"

        def change(place):
            if traits != FROZEN and (first.change is None or random.random() < 0.5):
                return f"{part.format(place)} = {first.value()}"
            return first.change(part.format(place))

        return Kind(
            name,
            lambda: f"{random.choice(classes)}(a={second.value()}, b={first.value()})",
            traits | first.traits | second.traits,
            change if traits != FROZEN or first.change else None,
        )
