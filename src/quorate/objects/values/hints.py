"""Parsed type annotations. They never change how a value is encoded. They are used to

- refuse a value that is not what was declared (`check`);
- convert a value that was stored under another annotation, or by a Quorate that kept no types (`adapt`);
- notice that an annotation has changed (`shape`).
"""

from __future__ import annotations

import operator
import typing
from collections import Counter, OrderedDict, abc, defaultdict, deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from copy import deepcopy
from decimal import Decimal
from enum import Enum, EnumType, auto
from fractions import Fraction
from functools import cache, cached_property, partial
from types import NoneType, UnionType
from typing import Annotated, Any, Final, Literal, TypeVar, get_args, get_origin
from zlib import crc32

import msgspec

from quorate.objects.values import codec
from quorate.objects.values.annotations import field_hints, hints_within
from quorate.objects.values.forms import FORMS
from quorate.objects.values.instances import MEMBER, Layout, Parts, StandIn, layout_of, parts_of
from quorate.objects.values.records import allows_extras, field_annotations, is_model, is_typed_dict
from quorate.objects.values.renamed_fields import has_renamed_field
from quorate.objects.values.scopes import Scope

_BINARY: Final = (bytes, bytearray, memoryview)
_NUMBERS: Final[dict[type, tuple[type, ...]]] = {
    float: (float, int),
    complex: (complex, float, int),
    Decimal: (Decimal, int, float),
    Fraction: (Fraction, int),
    bytes: _BINARY,
    bytearray: _BINARY,
}
"""The types accepted for each annotation: `max(amount - 5, 0)` is a Decimal or an int."""
_CONCRETE: Final[dict[Any, type]] = {abc.Set: set, abc.MutableSet: set, abc.Mapping: dict, abc.MutableMapping: dict}
_COLLECTIONS: Final = (list, tuple, set, frozenset, deque)
_MAPPINGS: Final = (dict, OrderedDict, Counter, defaultdict)
_TRANSPARENT: Final = (Final, typing.Required, typing.NotRequired)

Given = Mapping[Any, "Type"]
"""Bindings of type variables."""


class TypeMismatch(TypeError):
    """A value does not match its annotation."""

    __module__ = "quorate.objects.hints"  # replies contain it, so it must not follow the file

    def __init__(self, problem: str, place: str = "") -> None:
        super().__init__(problem, place)

    def inside(self, step: str) -> TypeMismatch:
        """Return this error with *step* prepended to its path."""
        return TypeMismatch(self.args[0], step + self.args[1])

    def at(self, title: str) -> str:
        """Format the error for a value named *title*."""
        return f"{self.args[0]} - at `{title}{self.args[1]}`"


TypeMismatch.__name__ = TypeMismatch.__qualname__ = "Misfit"  # replies contain this too


class Strictly(Enum):
    """Which values `Type.adapt` may convert to a record or an enum member."""

    NOT = auto()
    """Convert any value with matching fields or member name. State format 2 stored records as dictionaries."""
    BY_NAME = auto()
    """Reject instances of a differently named class, and records with a renamed field."""
    FULLY = auto()
    """Reject instances of another class, unless it may have been renamed. Convert a plain `dict` only if the record's
    constructor would do no more than assign its items.
    """

    @classmethod
    def unless(cls, is_lenient: bool) -> Strictly:
        """Return `NOT` if *is_lenient*, or else `FULLY`."""
        return cls.NOT if is_lenient else cls.FULLY


class Type:
    """A parsed annotation. The base class represents `Any`."""

    exact: frozenset[type] = frozenset()
    """Types whose values always match."""
    parts: tuple[Type, ...] = ()

    def __init__(self, hint: Any = Any, name: str = "Any") -> None:
        self.hint: Final = hint
        self.name: Final = name

    def check(self, value: Any) -> None:
        """Raise TypeMismatch if the value does not fit this annotation."""

    def fits(self, value: Any) -> bool:
        """Whether the value passes `check`."""
        try:
            self.check(value)
        except TypeMismatch:
            return False
        return True

    def adapt(self, value: Any, *, strictly: Strictly = Strictly.NOT) -> Any:
        """Convert *value* to this type, such as a list to a set, or return it unchanged if that is impossible. A
        mutable value that keeps its class is converted in place, as it may be shared."""
        return value

    def describe(self, inside: frozenset[type] = frozenset()) -> str:
        """Return the type's name and record fields, identically in every process."""
        return f"{self.name}({', '.join(part.describe(inside) for part in self.parts)})" if self.parts else self.name

    @cached_property
    def shape(self) -> int:
        """A checksum of the type's structure, used to detect that an annotation has changed."""
        return crc32(self.describe().encode())

    def read_format_2(self, written: bytes | msgspec.Raw) -> Any:
        """Decode an untyped value from state format 1 or 2, or their clients. It may not match the annotation."""
        if self._decode_format_2 is not None:
            with suppress(msgspec.ValidationError):
                value = self._decode_format_2(written)
                if self._makes_defaults and codec.write(value) != codec.write(self._decode_format_2(written)):
                    raise TypeError(
                        f"a {self.name} lacks a field whose default differs each time: give it a constant one"
                    )
                return value
        return self.adapt(msgspec.msgpack.decode(written))

    @cached_property
    def _makes_defaults(self) -> bool:
        return any(layout.has_factories for layout in map(layout_of, classes_of([self])) if layout is not None)

    @cached_property
    def _decode_format_2(self) -> Callable[[Any], Any] | None:
        try:
            return msgspec.msgpack.Decoder(self.hint).decode
        except (TypeError, NameError):
            return None

    def _mismatch(self, value: Any) -> TypeMismatch:
        if isinstance(value, StandIn):
            layout = layout_of(self.hint) if isinstance(self.hint, type) else None
            for name in sorted(layout.of_class.intersection(value.parts.attributes or ())) if layout else ():
                return TypeMismatch(
                    f"a stored `{self.name}` has `{name}`, which is no field now: remove it in a migration"
                )
            text = f"Expected `{self.name}`, got a `{value.parts.name}` that is unknown or different here"
            fields = layout.fields if layout and layout.name == value.parts.name and not value.parts.base else {}
            lacking = [name for name, make in fields.items() if not make and name not in (value.parts.attributes or ())]
            return TypeMismatch(f"{text}: it lacks `{lacking[0]}`, which has no constant default" if lacking else text)
        return TypeMismatch(f"Expected `{self.name}`, got `{'None' if value is None else type(value).__name__}`")


ANY: Final = Type()
VARIABLE: Final = Type(Any, "Any")
"""An unbound type variable. It accepts any value, as only clients know the type argument."""
PRESENT: Final = Type(Any, "Any")
"""Stands for pydantic's own types: None is rejected, and only pydantic can check other values."""


class Scalar(Type):
    """An annotation of an atomic type, such as `int`, `datetime` or an enum."""

    def __init__(self, cls: type) -> None:
        super().__init__(cls, "None" if cls is NoneType else cls.__name__)
        self._classes: Final = _NUMBERS.get(cls, (cls,))
        self.exact = frozenset(self._classes)

    def check(self, value: Any) -> None:
        if not isinstance(value, self._classes) or (isinstance(value, StandIn) and layout_of(self.hint) is not None):
            raise self._mismatch(value)

    def adapt(self, value: Any, *, strictly: Strictly = Strictly.NOT) -> Any:
        if isinstance(value, self.hint):
            return value
        parts, layout = parts_of(value), layout_of(self.hint)
        if _is_of_other_class(value, parts, layout, strictly):
            return value
        if parts is not None and layout is not None and layout.base is Enum and MEMBER in (parts.attributes or ()):
            made = layout.try_to_put_together(parts)
            return value if made is None else made
        given = parts.base[0] if parts and parts.base else value
        with suppress(msgspec.ValidationError, TypeError):
            converted = msgspec.convert(given, self.hint)
            return converted if _means_the_same(given, converted) else value
        return value


def _is_of_other_class(value: Any, parts: Parts | None, declared: Layout | None, strictly: Strictly) -> bool:
    """Whether the value's class forbids a conversion: a `Debit` is not a `Credit`, even with the same fields."""
    if parts is None or declared is None or strictly is Strictly.NOT:
        return False
    has_both = not isinstance(value, StandIn) and parts.name == declared.name
    if strictly is Strictly.BY_NAME and not has_both:
        return parts.name.rpartition(".")[2] != declared.name.rpartition(".")[2]
    if isinstance(value, StandIn):
        return declared.name not in ([parts.name] if value.later_names is None else value.later_names)
    return (parts.name, parts.module) != (declared.name, declared.module)


def _means_the_same(given: Any, converted: Any) -> bool:
    """Whether a conversion was lossless. msgspec also decodes text as base64, and rounds numbers."""
    if isinstance(given, _BINARY) or isinstance(converted, _BINARY):
        return isinstance(given, _BINARY) and isinstance(converted, (*_BINARY, Enum))
    return not isinstance(converted, float) or converted == given or str(converted) == str(given)


class Choice(Type):
    """A literal annotation: `Literal["red", "green"]`."""

    def check(self, value: Any) -> None:
        if value not in get_args(self.hint):
            raise self._mismatch(value)


class Either(Type):
    """A union annotation: `int | None`."""

    def __init__(self, hint: Any, parts: Iterable[Type]) -> None:
        self.parts = tuple(sorted(parts, key=lambda part: (part.name == "None", part.name)))  # canonical order
        super().__init__(hint, " | ".join(part.name for part in self.parts))
        self.exact = frozenset().union(*(part.exact for part in self.parts))

    def check(self, value: Any) -> None:
        if type(value) in self.exact:
            return
        inner = None
        for part in self.parts:
            try:
                part.check(value)
            except TypeMismatch as mismatch:
                inner = mismatch if mismatch.args[1] else inner
            else:
                return
        raise inner or self._mismatch(value)

    def adapt(self, value: Any, *, strictly: Strictly = Strictly.NOT) -> Any:
        """Convert to the matching alternative. A value that fits already, or an ambiguous record, is kept."""
        own = [part for part in self.parts if type(value) is (get_origin(part.hint) or part.hint)]
        parts = [part for part in own or self.parts if part.hint is not NoneType]
        if len(parts) > 1:
            parts = [part for part in parts if part.fits(part.adapt(deepcopy(value), strictly=strictly))]
        is_plain = len(parts) == 1 or (parts and not isinstance(value, dict) and not self.fits(value))
        return parts[0].adapt(value, strictly=strictly) if is_plain and value is not None else value


class Constrained(Type):
    """An annotation with msgspec constraints: `Annotated[int, msgspec.Meta(gt=0)]`."""

    def __init__(self, hint: Any, inner: Type) -> None:
        super().__init__(hint, inner.name)
        self.parts = (inner,)

    def check(self, value: Any) -> None:
        self.parts[0].check(value)
        try:
            msgspec.convert(value, self.hint)
        except msgspec.ValidationError:
            raise TypeMismatch(f"Expected `{self.name}` within the limits of its annotation") from None

    def adapt(self, value: Any, *, strictly: Strictly = Strictly.NOT) -> Any:
        return self.parts[0].adapt(value, strictly=strictly)

    def describe(self, inside: frozenset[type] = frozenset()) -> str:
        return self.parts[0].describe(inside)


class Collection(Type):
    """A collection annotation: `list[int]`, `set[str]`, `tuple[int, ...]`. They are interchangeable, as in Python, but
    a set matches only a set annotation: other code would iterate over it, in an order that differs between replicas."""

    keeps_class = False
    """Whether `adapt` keeps the collection's class and converts only its items (`objects.schema.type_schemas`)."""

    def __init__(self, hint: Any, cls: type, parts: tuple[Type, ...]) -> None:
        super().__init__(hint, f"{cls.__name__}[{', '.join(part.name for part in parts)}]")
        self.cls: Final[Any] = cls
        self.parts = parts

    def check(self, value: Any) -> None:
        if not isinstance(value, (self.cls, *_COLLECTIONS, abc.MutableSequence)):
            raise self._mismatch(value)
        if isinstance(value, abc.Set) and not issubclass(self.cls, abc.Set):
            raise TypeMismatch(f"Expected `{self.name}`, got a set, which has no order: use `sorted`")
        _check_all(self.parts[0], value[:1] if isinstance(value, range) else value, "[...]")

    def adapt(self, value: Any, *, strictly: Strictly = Strictly.NOT) -> Any:
        if type(value) not in _COLLECTIONS:
            return value
        items = [self.parts[0].adapt(item, strictly=strictly) for item in value]
        cls = self.cls if self.cls in _COLLECTIONS else _CONCRETE.get(self.cls, tuple if type(value) is tuple else list)
        cls = type(value) if self.keeps_class else cls
        if all(map(operator.is_, items, value)) and type(value) is cls:
            return value
        if isinstance(value, list | deque) and type(value) is cls:
            value.clear()
            value.extend(items)
            return value
        is_unordered = isinstance(value, abc.Set) and not issubclass(cls, abc.Set)
        if is_unordered:
            items.sort(key=codec.write)
            with suppress(TypeError, ArithmeticError):  # unorderable values
                items = sorted(items)
        with suppress(TypeError):  # they cannot be hashed
            converted = cls(items)
            return value if isinstance(value, abc.Set) and len(converted) < len(value) else converted
        return value


class Row(Collection):
    """A fixed-length tuple: `tuple[int, str]`."""

    def check(self, value: Any) -> None:
        if not isinstance(value, tuple | list) or len(value) != len(self.parts):
            raise self._mismatch(value)
        for number, part in enumerate(self.parts):
            _check_all(part, (value[number],), f"[{number}]")

    def adapt(self, value: Any, *, strictly: Strictly = Strictly.NOT) -> Any:
        if type(value) not in (tuple, list) or len(value) != len(self.parts):
            return value
        items = tuple(part.adapt(item, strictly=strictly) for part, item in zip(self.parts, value, strict=True))
        if self.keeps_class and type(value) is list:
            value[:] = items
            return value
        return items


class Dictionary(Collection):
    """A mapping annotation: `dict[str, int]`."""

    def check(self, value: Any) -> None:
        if not isinstance(value, abc.Mapping):
            raise self._mismatch(value)
        _check_all(self.parts[0], value.keys(), ".keys()")
        _check_all(self.parts[1], value.values(), "[...]")

    def adapt(self, value: Any, *, strictly: Strictly = Strictly.NOT) -> Any:
        if type(value) not in _MAPPINGS:
            return value
        adapt_key, adapt_item = (partial(part.adapt, strictly=strictly) for part in self.parts)
        items = [(adapt_key(key), adapt_item(item)) for key, item in value.items()]
        with suppress(TypeError):  # they cannot be hashed
            if len(dict(items)) < len(items):  # as "1.5" and "1.50" are one Decimal
                return value
        if self.cls in (OrderedDict, Counter) and type(value) is not self.cls and not self.keeps_class:
            return self.cls(dict(items))
        value.clear()
        for key, item in items:
            value[key] = item
        return value


class Record(Type):
    """A class with annotated fields: a dataclass, a pydantic model, a NamedTuple, a TypedDict and their like."""

    def __init__(self, hint: Any, cls: type, given: Given) -> None:
        super().__init__(hint, cls.__name__)
        self.cls: Final[Any] = cls
        self._layout: Final[Layout | None] = None if is_typed_dict(cls) else layout_of(cls)
        self.given: Final = given

    @cached_property
    def fields(self) -> dict[str, Type]:
        """The types of its fields."""
        cls = self.cls
        if is_model(cls):
            hints = {name: field.annotation for name, field in getattr(cls, "__pydantic_fields__", {}).items()}
            if cls.model_config.get("use_enum_values"):  # such a field holds a member's value, or a member by default
                hints = {name: hint for name, hint in hints.items() if not _names_an_enum(hint)}
        else:
            hints = field_annotations(cls)
        names = hints if self._layout is None else self._layout.fields
        return {name: type_of(hints.get(name, Any), self.given) for name in names}

    def check(self, value: Any) -> None:
        if self._layout is None:
            self._check_typed_dict(value)
        elif type(value) is self.cls:
            for name, field in self.fields.items():
                part = getattr(value, name, None)
                if type(part) not in field.exact and not (part is None and self._may_lack(value, name)):
                    _check_all(field, (part,), f".{name}")
        elif isinstance(value, self.cls):
            record_of(type(value)).check(value)
        elif type(value) is dict and self._needs_constructor(value):
            raise TypeMismatch(f"Expected `{self.name}`, got `dict`: call the constructor, `{self.name}(...)`")
        else:
            raise self._mismatch(value)

    def _may_lack(self, value: Any, name: str) -> bool:
        """Whether a field may read as None: it has a default, or is unset, which the codec reports."""
        return (self._layout is not None and name in self._layout.optional) or not hasattr(value, name)

    def _check_typed_dict(self, value: Any) -> None:
        if not isinstance(value, dict):
            raise self._mismatch(value)
        for name, field in self.fields.items():
            if name in value:
                _check_all(field, (value[name],), f".{name}")
            elif name in self.cls.__required_keys__:
                raise TypeMismatch(f"Expected `{self.name}`, got a dict without {name!r}")

    def adapt(self, value: Any, *, strictly: Strictly = Strictly.NOT) -> Any:
        layout = self._layout
        if layout is not None and isinstance(value, self.cls) and type(value) is not self.cls:
            return self._of_subclass(type(value)).adapt(value, strictly=strictly)
        parts = parts_of(value)
        if _is_of_other_class(value, parts, layout, strictly):
            return value
        found: Any = value if parts is None else parts.base[0] if parts.base else parts.attributes
        if layout is not None and layout.base is tuple and type(found) in (list, tuple):
            try:
                found = found if parts is None else layout.items_by_name(parts)
            except (TypeError, ValueError):
                return value
            pairs = zip(self.fields, found, strict=False)
            items = tuple(self._adapt_field(name, item, strictly) for name, item in pairs)
            made = layout.try_to_put_together(Parts("", "", None, (items + tuple(found[len(items) :]),)))
            return value if made is None else made
        is_handmade = strictly is Strictly.FULLY and parts is None
        if not isinstance(found, dict) or (is_handmade and self._needs_constructor(found)):
            return value
        is_renamed = strictly is Strictly.BY_NAME and layout and has_renamed_field(layout, Parts("", "", found))
        if is_renamed and not (parts is None and allows_extras(self.cls)):  # a `dict` has extras among its fields
            return value
        fields = {name: self._adapt_field(name, item, strictly) for name, item in found.items()}
        if isinstance(value, dict if layout is None else self.cls) and all(fields[one] is found[one] for one in found):
            return value
        return fields if layout is None else self._with(layout, value, fields)

    def _of_subclass(self, cls: type) -> Record:
        return record_of(cls)

    def _adapt_field(self, name: str, value: Any, strictly: Strictly) -> Any:
        return self.fields.get(name, ANY).adapt(value, strictly=strictly)

    def _needs_constructor(self, items: dict[Any, Any]) -> bool:
        """Whether the constructor would refuse one of these items, or run code of the user's."""
        layout = self._layout
        return layout is not None and (layout.has_own_constructor or not items.keys() <= self.fields.keys())

    def _with(self, layout: Layout, value: Any, fields: dict[str, Any]) -> Any:
        """Return *value* as a record with these fields, preserving shared references to it."""
        if type(value) is self.cls and layout.is_mutable:
            for name in self.fields.keys() & fields.keys():
                (setattr if isinstance(value, msgspec.Struct) else object.__setattr__)(value, name, fields[name])
            return value
        made_before = vars(value).setdefault("made", {}) if isinstance(value, StandIn) else {}
        if self.cls not in made_before:
            made_before[self.cls] = layout.try_to_put_together(Parts("", "", fields))
        return value if made_before[self.cls] is None else made_before[self.cls]

    def describe(self, inside: frozenset[type] = frozenset()) -> str:
        if self.cls in inside:
            return self.name
        fields = (f"{name}: {field.describe(inside | {self.cls})}" for name, field in self.fields.items())
        return f"{self.name}({', '.join(fields)})"


def check_classes(value: Any, scope: Scope) -> None:
    """Raise TypeMismatch if a converted value still holds a record without a matching class."""
    if problem := codec.read_and_judge(codec.write(value), scope)[1]:
        raise TypeMismatch(problem)


def _check_all(declared: Type, values: Iterable[Any], step: str) -> None:
    if type(declared) is Type or declared.exact.issuperset(map(type, values)):
        return
    mismatches = []
    for value in values:
        try:
            declared.check(value)
        except TypeMismatch as mismatch:
            mismatches.append(mismatch)
    if mismatches:  # sets are unordered, so do not pick the first
        raise min(mismatches, key=lambda mismatch: mismatch.args).inside(step)


def _names_an_enum(hint: Any) -> bool:
    return isinstance(hint, EnumType) or any(map(_names_an_enum, get_args(hint)))


record_of: Final[Callable[[type], Record]] = cache(lambda cls: Record(cls, cls, {}))
"""The type of a record without type arguments."""


def type_of(hint: Any, given: Given | None = None) -> Type:
    """Build the `Type` of an annotation. An unsupported annotation counts as `Any`."""
    origin, arguments = get_origin(hint), get_args(hint)
    if isinstance(hint, TypeVar):
        return (given or {}).get(hint, VARIABLE)
    if origin is Annotated:
        inner = type_of(arguments[0], given)
        return Constrained(hint, inner) if any(isinstance(one, msgspec.Meta) for one in arguments) else inner
    if origin in _TRANSPARENT or hasattr(hint, "__supertype__"):
        return type_of(arguments[0] if arguments else hint.__supertype__, given)
    if type(hint).__name__ == "TypeAliasType" and hint.__name__ not in repr(hint.__value__):
        return type_of(hint.__value__, given)
    if origin is Literal:
        return Choice(hint, " | ".join(sorted(map(repr, arguments))))
    if origin is UnionType or origin is typing.Union:
        return Either(hint, (type_of(one, given) for one in arguments))
    cls = NoneType if hint is None else origin or hint
    if not isinstance(cls, type) or cls in (Any, object) or getattr(cls, "_is_protocol", False):
        return ANY
    if cls.__module__.startswith("pydantic.") and not is_model(cls):  # an `AwareDatetime` is a `datetime`
        return ANY if cls.__name__ == "Json" else PRESENT
    return _of_class(hint, cls, tuple(type_of(one, given) for one in arguments if one is not ...))


def bounds_in(hints: Iterable[Any]) -> Given:
    """Bind each type variable in these annotations to its bound or its constraints, if it has any."""
    found = (one for hint in hints for one in hints_within(hint) if isinstance(one, TypeVar))
    bounds = {one: one.__constraints__ or (one.__bound__,) for one in found if one.__constraints__ or one.__bound__}
    return {one: type_of(typing.Union[each]) for one, each in bounds.items()}  # noqa: UP007


@cache
def with_bounds(record: Record) -> Record:
    """The type of a record in which the type variables without an argument stand for their bounds."""
    given = {one: declared for one, declared in record.given.items() if declared is not VARIABLE}
    bounds = bounds_in(field_hints(record.cls).values())
    return Record(record.hint, record.cls, {**bounds, **given}) if bounds.keys() - given.keys() else record


def _of_class(hint: Any, cls: type, parts: tuple[Type, ...]) -> Type:
    layout = layout_of(cls)
    if is_typed_dict(cls) or (layout is not None and (layout.base is None or layout.fields)):
        variables = getattr(cls, "__parameters__", ())
        return Record(hint, cls, dict(zip(variables, parts, strict=False))) if parts else record_of(cls)
    is_generic = hasattr(cls, "__class_getitem__") and (cls in FORMS or cls is list or cls.__module__ == abc.__name__)
    if is_generic and issubclass(cls, abc.Mapping):
        return Dictionary(hint, cls, (*parts, ANY, ANY)[:2])
    if cls is tuple and parts and ... not in get_args(hint):
        return Row(hint, cls, parts)
    if is_generic and issubclass(cls, abc.Iterable) and cls is not memoryview:
        return Collection(hint, cls, (*parts, ANY)[:1])
    return Scalar(cls)


def classes_of(types: Iterable[Type]) -> Iterator[type]:
    """The classes that these annotations name, at any depth."""
    waiting, seen = list(types), set()
    while waiting:
        one = waiting.pop()
        waiting += one.parts
        if isinstance(one, Scalar):
            yield one.hint
        elif isinstance(one, Record):
            yield one.cls
            waiting += one.given.values()
            if one.cls not in seen:
                seen.add(one.cls)
                waiting += one.fields.values()


SIMPLE: Final = (int, str, bytes)


def are_simple(types: Iterable[Type]) -> bool:
    """Whether the native extension reads and writes all these types by itself."""
    return all(isinstance(one, Scalar) and one.hint in SIMPLE for one in types)
