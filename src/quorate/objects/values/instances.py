"""Decomposes and reconstructs instances of user classes.

Reconstruction runs no constructor, so `__post_init__` runs once, as in plain Python.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from copy import deepcopy
from decimal import Decimal
from enum import Enum, Flag
from functools import cache, cached_property, reduce
from inspect import isbuiltin, isdatadescriptor
from operator import or_
from pathlib import PurePath
from types import MemberDescriptorType
from typing import Any, Final, NamedTuple, NoReturn

import msgspec

from quorate import features
from quorate.objects.call_context import REFUSAL, has_feature
from quorate.objects.outdated import OUTDATED, mark_outdated
from quorate.objects.values import descriptors
from quorate.objects.values.messages import equal_everywhere
from quorate.objects.values.records import (
    allows_extras,
    class_variables_of,
    fields_of,
    init_variables_of,
    inside_field,
    is_constant,
    is_frozen,
    is_model,
    namespace_of,
    post_init_of,
    private_maker,
)

_IMMUTABLE_BASES: Final = (str, bytes, int, float, tuple, frozenset, Decimal)
_FILLED_BY: Final[dict[Any, Callable[[Any, Any], None]]] = {list: list.extend, dict: dict.update, set: set.update}
_NO_STATE: Final = frozenset({"__dict__", "__weakref__", "__orig_class__", OUTDATED, REFUSAL})
MEMBER: Final = "_name_"
"""The attribute with the name of an enum's member."""
_IS_ITS_VALUE: Final = "_is_value_"
"""Attribute marking an enum member that equals its value, as in a `StrEnum`."""
ITEMS: Final = "_fields"
"""The attribute with the names of a named tuple's items, so that a later version may order them otherwise."""
_CACHED_HASH: Final = "_attrs_cached_hash"
FIELDS_SET: Final = "__pydantic_fields_set__"
EXTRA: Final = "__pydantic_extra__"
PRIVATE: Final = "__pydantic_private__"
_OF_PYDANTIC: Final[dict[str, Callable[[], Any]]] = {
    FIELDS_SET: set,
    EXTRA: type(None),
    PRIVATE: type(None),
}
_PLAIN_CLASS: Final = 1 << 9
"""The flag of a class that a `class` statement made (Py_TPFLAGS_HEAPTYPE)."""


class Parts(NamedTuple):
    """An instance decomposed for encoding."""

    name: str
    module: str
    attributes: dict[str, Any] | None
    base: tuple[Any, ...] = ()
    """The underlying value, if any: an enum member's value, or the `str` of a subclass of `str`."""


def module_of(cls: type) -> str:
    """Return a class's module name. For a script, the name that replicas import it by."""
    cls = generic_origin_of(cls) or cls
    if cls.__module__ not in ("__main__", "__mp_main__"):
        return cls.__module__
    main = sys.modules[cls.__module__]
    return getattr(main.__spec__, "name", None) or PurePath(getattr(main, "__file__", "__main__")).stem


def generic_origin_of(cls: type) -> type | None:
    """Return the generic class behind a parametrised pydantic model: `RootModel` for `RootModel[int]`.

    Pydantic creates the latter once per process, in whichever module asks first, so its module depends on load order.
    """
    origin: type | None = vars(cls).get("__pydantic_generic_metadata__", {}).get("origin")
    return origin


class Layout:
    """Describes how a class's instances hold their state, and decomposes and rebuilds them for the codec."""

    def __init__(self, cls: type[Any], base: type[Any] | None) -> None:
        self.cls: Final = cls
        self.base: Final = base
        """The built-in base class, or None for a record (dataclass, pydantic model, msgspec struct or attrs class)."""
        self.name: Final = cls.__qualname__
        self.module: Final = module_of(cls)
        makers = fields_of(cls) or {}
        self.fields: Final = {name: make if is_constant(make) else None for name, make in makers.items()}
        """Each field's default factory, or None if it has none or a non-deterministic one such as `uuid4`."""
        self.defaults: Final = {name: inside_field(make) for name, make in self.fields.items()}
        """The same, but it looks into pydantic's `Field` as the default of a dataclass, as state format 6 does."""
        self.optional: Final = {name for name, make in makers.items() if make is not None}
        private = {name: private_maker(one) for name, one in getattr(cls, "__private_attributes__", {}).items()}
        self._private: Final = {name: make for name, make in private.items() if make is not None and is_constant(make)}
        self.has_factories: Final = self.fields != makers
        has_identity = base is None and (not is_frozen(cls) or not defines_equality(cls))
        self.is_mutable: Final = has_identity or base not in (None, Enum, *_IMMUTABLE_BASES)
        """Whether shared references to an instance must be preserved."""
        namespaces = [(one, namespace_of(one)) for one in reversed(cls.__mro__)]
        members = {name: member for _, namespace in namespaces for name, member in namespace.items()}
        own = {name for one, namespace in namespaces if one.__flags__ & _PLAIN_CLASS for name in namespace} - _NO_STATE
        self.caches: Final = _caches_of(cls, members)
        """The function of each `cached_property`."""
        stored = own - self.caches.keys()
        self._slots: Final = sorted(name for name in stored if isinstance(members[name], MemberDescriptorType))
        self._left_out: Final = _NO_STATE.union(self.caches)
        self.of_class: Final = _names_of_class(cls, {name: members[name] for name in own}) - {*self._slots, *makers}
        """The class's methods, properties and `ClassVar`s, which stored attributes must not shadow."""
        self._attributes: Final = {} if base is tuple else self.fields | (_OF_PYDANTIC if is_model(cls) else {})
        managed = () if is_model(cls) else (name for name in self._attributes if name in own - {*self._slots})
        self.descriptors: Final = {name: members[name] for name in managed if isdatadescriptor(members[name])}
        """The descriptors and properties that manage fields (`objects.values.descriptors`)."""
        is_constructed = issubclass(cls, msgspec.Struct) and hasattr(cls, "__post_init__")
        self.may_not_read_back: Final = bool(self.descriptors) or is_constructed
        """Whether reconstructing an instance runs user code."""
        has_getter = "__getattribute__" in own or ("__getattr__" in own and not is_model(cls))
        self.has_hooks: Final = self.may_not_read_back or has_getter or bool(self.caches or self._private)
        """Whether the user's code may run when an instance is written or read."""
        self.is_plain_record: Final = base is None and not self._slots
        """Whether the class is a record without slots."""

    @property
    def is_plain_model(self) -> bool:
        """Whether the class is a pydantic model with the usual slots, and no others."""
        return self.base is None and is_model(self.cls) and self._slots == sorted(_OF_PYDANTIC)

    def take_apart(self, value: Any) -> Parts:
        """Decompose an instance. Equal instances give the same attribute order."""
        if self.base is Enum:
            mark = {_IS_ITS_VALUE: True} if isinstance(value, _IMMUTABLE_BASES) else {}
            return Parts(self.name, self.module, {MEMBER: value._name_} | mark, (value._value_,))
        found = getattr(value, "__dict__", {})
        if found is value:
            raise TypeError(f"a {self.name} is its own `__dict__`, and cannot travel: give it a `__getattr__` instead")
        if self._slots:
            found = found | {name: getattr(value, name) for name in self._slots if hasattr(value, name)}
        if self.descriptors:
            found = found | {name: getattr(value, name) for name in self.descriptors if hasattr(value, name)}
        attributes = {name: found[name] for name in self._attributes if name in found}
        if len(attributes) != len(self._attributes):
            self._refuse_unset(value, [name for name in self.fields if name not in found])
        if len(attributes) != len(found):
            attributes |= {name: found[name] for name in sorted(found) if name not in self._left_out}
            for name in sorted(self.of_class.intersection(attributes)):
                raise TypeError(
                    f"a {self.name} has an attribute `{name}`, and a method, property or ClassVar of that name: "
                    "rename one, or make it a field"
                )
        if FIELDS_SET in attributes:  # frozen, so that a frozen model has nothing mutable in it
            attributes[FIELDS_SET] = frozenset(attributes[FIELDS_SET])
        if _CACHED_HASH in attributes:
            attributes[_CACHED_HASH] = None
        if self.base is None:
            return Parts(self.name, self.module, attributes)
        if self.base is tuple and self.fields:
            attributes[ITEMS] = " ".join(self.fields)
        return Parts(self.name, self.module, attributes or None, (self._base_of(value),))

    def refuse_unreadable(self, value: Any, parts: Parts) -> None:
        """Raise TypeError if the instance would not survive a round trip."""
        if not self.descriptors and self.try_to_put_together(parts) is None:
            raise TypeError(f"a {self.name} would not be read back, as its `__post_init__` refuses its present values")
        rebuilt, attributes = self.descriptors and self._assemble(parts), parts.attributes or {}
        for name in self.descriptors:
            is_restored = descriptors.restore(rebuilt, name, attributes[name], self.fields)
            if not is_restored or descriptors.is_fixed_in(rebuilt, value, name):
                raise TypeError(
                    f"`{self.name}.{name}` would not be read back: let its descriptor or property keep the value in an "
                    f"attribute of the instance, such as `_{name}`"
                )

    def _refuse_unset(self, value: Any, missing: list[str]) -> None:
        """Raise TypeError if a field in *missing* has no constant default that the instance falls back to. Decoding
        would treat the field as newly added, and give it the default.
        """
        for name in missing:
            if self.fields[name] is None or not hasattr(value, name):
                raise TypeError(f"`{self.name}.{name}` is not set: set it, or give the field a default such as None")

    def _base_of(self, value: Any) -> Any:
        assert self.base is not None
        if issubclass(self.base, BaseException):  # `args` lacks the file name of an OSError
            both = self.base.__reduce__(value)[1], value.args
            return tuple(
                tuple(equal_everywhere(one, value) if type(one) is str else one for one in each) for each in both
            )
        if self.base in (str, bytes, int, float):  # `str(value)` would call an override
            return self.base.__getnewargs__(value)[0]
        if self.base is dict:  # bypass subclass overrides here too
            return dict(dict.items(value))
        return self.base(value if self.base is Decimal else self.base.__iter__(value))

    def stale_caches(self, value: Any) -> Iterator[str]:
        """Yield an error for each `cached_property` that would be recomputed differently. Cached values are not stored,
        so that no client can forge one."""
        for name, compute in self.caches.items():
            try:
                holder = getattr(self.cls, name)
                cached = vars(value)[name] if isinstance(holder, cached_property) else holder.__get__(value)
            except (KeyError, AttributeError):
                continue
            computed = compute(value)
            is_comparable = cached is None or defines_equality(type(cached))
            if is_comparable and (cached != computed) is True and computed == computed:
                yield (
                    f"`{self.name}.{name}` is a cached_property, which is not stored, and it would be computed "
                    "otherwise: make it a field or a property"
                )

    def items_by_name(self, parts: Parts) -> tuple[Any, ...]:
        """Reorder a named tuple's items for this class. Raises TypeError if a field was removed."""
        (items,), names = parts.base, (parts.attributes or {}).get(ITEMS)
        if type(items) is not tuple or names is None or names == " ".join(self.fields):
            return items  # type: ignore[no-any-return]
        found = dict(zip(names.split(), items, strict=True))
        if not found.keys() <= self.fields.keys():
            raise TypeError
        found |= self._defaults(name for name in self.fields if name not in found)
        return tuple(found[name] for name in self.fields)

    def try_to_put_together(self, parts: Parts) -> Any:
        """Build an instance, with defaults for newly added fields. Return None if the parts do not fit this class."""
        try:
            return self._put_together(parts)
        except MemoryError:
            raise
        except Exception:  # noqa: BLE001 - an enum or a default runs the user's code
            return None

    def _put_together(self, parts: Parts) -> Any:
        made, attributes = self._assemble(parts), parts.attributes or {}
        for name in self.descriptors:
            if name not in attributes:
                if not hasattr(made, name):
                    descriptors.assign(made, name, self._defaults([name])[name])
            elif not descriptors.restore(made, name, attributes[name], self.fields):
                descriptors.assign(made, name, attributes[name])
        return made

    def _assemble(self, parts: Parts) -> Any:
        """Build an instance from *parts*, leaving unset the fields that descriptors manage."""
        if (self.base is None) != (not parts.base):
            raise TypeError
        if self.base is Enum:
            return self._member((parts.attributes or {})[MEMBER], *parts.base)
        attributes = parts.attributes or {}
        if self.base is tuple and ITEMS in attributes:
            parts = parts._replace(base=(self.items_by_name(parts),))
            attributes = {name: value for name, value in attributes.items() if name != ITEMS}
        if not self.of_class.isdisjoint(attributes):
            raise TypeError
        if not attributes.keys() >= self._attributes.keys():
            attributes = self._completed(self._with_extras_as_fields(attributes))
        if len(attributes) > len(self._attributes) and EXTRA in self._attributes:
            attributes = self._with_fields_as_extras(attributes)
        if self.descriptors:
            attributes = {name: value for name, value in attributes.items() if name not in self.descriptors}
        if gained := self._private.keys() - (attributes.get(PRIVATE) or {}).keys():
            defaults = {name: make() for name, make in self._private.items() if name in gained}
            attributes = attributes | {PRIVATE: (attributes[PRIVATE] or {}) | defaults}
        made = self._blank(attributes, *parts.base)
        if not self._slots and attributes:
            made.__dict__.update(attributes)
            return made
        assign = msgspec.structs.force_setattr if isinstance(made, msgspec.Struct) else object.__setattr__
        for name, value in attributes.items():
            if name in self._slots:
                assign(made, name, set(value) if name == FIELDS_SET else value)
            else:
                vars(made)[name] = value  # without a `__dict__` this raises: the attribute would be lost
        return made

    def _completed(self, attributes: dict[str, Any]) -> dict[str, Any]:
        """Add defaults for missing attributes. If the class has become a pydantic model, stored fields count as set."""
        missing = (name for name in self._attributes if name not in attributes and name not in self.descriptors)
        defaults = self._defaults(missing)
        if FIELDS_SET in defaults:
            defaults[FIELDS_SET] = self.fields.keys() & attributes.keys()
        if EXTRA in defaults and allows_extras(self.cls):
            defaults[EXTRA] = {}
        return attributes | defaults

    def _with_extras_as_fields(self, attributes: dict[str, Any]) -> dict[str, Any]:
        """Return *attributes* with any pydantic extra values that are now declared fields moved to those fields."""
        extras = attributes.get(EXTRA) or {}
        gained = {name: one for name, one in extras.items() if name in self.fields and name not in attributes}
        others = {name: one for name, one in extras.items() if name not in gained}
        return attributes | gained | {EXTRA: others} if gained else attributes

    def _with_fields_as_extras(self, attributes: dict[str, Any]) -> dict[str, Any]:
        """Move undeclared fields into a pydantic model's extras, if it allows them. An older client needs this, as a
        plain attribute would hide later assignments.
        """
        if not allows_extras(self.cls):
            return attributes
        known = {name: one for name, one in attributes.items() if name in self._attributes or name.startswith("_")}
        extras = {name: one for name, one in attributes.items() if name not in known}
        return known | {EXTRA: (known[EXTRA] or {}) | extras}

    def _member(self, name: str | None, value: Any) -> Any:
        """Look up an enum member by name, since additions may renumber `auto()` values. A named flag combination such
        as `ALL` must keep the same flags, or stored permissions would change."""
        members = self.cls.__members__
        if name in members:
            is_flag = issubclass(self.cls, Flag) and type(value) is int
            return None if is_flag and members[name]._value_.bit_count() != value.bit_count() else members[name]
        if not issubclass(self.cls, Flag):
            made = self.cls(value)  # `_missing_` may make one
            return made if made._name_ == name else None
        flags = (
            (members[one] if one.isidentifier() else self.cls(int(one, 0)) for one in name.split("|")) if name else ()
        )
        return reduce(or_, flags) if name else self.cls(value)

    def _defaults(self, names: Iterable[str]) -> dict[str, Any]:
        known = (self._attributes or self.fields) | (self.defaults if has_feature(features.DECLARED_CHECKS) else {})
        makers = {name: known[name] for name in names}
        if None in makers.values():
            raise TypeError
        return {name: make() for name, make in makers.items() if make is not None}

    def _blank(self, attributes: dict[str, Any], value: Any = None) -> Any:
        """Allocate an instance, before its attributes are set."""
        cls = self.cls
        base: Any = self.base
        if base is None and issubclass(cls, msgspec.Struct):  # needs its constructor, so pass copies
            fields = {name: attributes[name] for name in self.fields}
            return cls(**(deepcopy(fields) if hasattr(cls, "__post_init__") else fields))
        if base is None:
            return object.__new__(cls)
        if issubclass(cls, BaseException):
            error = base.__new__(cls, *value[0])
            base.__init__(error, *value[0])
            error.args = value[1]
            return error
        if type(value) is not base or (self.fields and base is tuple and len(value) > len(self.fields)):
            raise TypeError
        if base is tuple:
            value += tuple(self._defaults(list(self.fields)[len(value) :]).values())
        new: Any = base.__new__
        if base not in _FILLED_BY:
            return new(cls, value)
        made = new(cls)
        _FILLED_BY[base](made, value)
        return made

    @cached_property
    def has_own_constructor(self) -> bool:
        """Whether the constructor may do more than set each field to its argument."""
        cls = self.cls
        has_hooks = hasattr(cls, "__post_init__") or hasattr(cls, "__attrs_post_init__")
        converts = any(one.converter or one.validator for one in getattr(cls, "__attrs_attrs__", ()))
        return is_written_out(cls.__init__) or has_hooks or converts

    @cached_property
    def validate(self) -> Callable[..., object] | None:
        """The function that repeats the constructor's checks before state format 6. It may modify the instance."""
        cls = self.cls
        if is_model(cls):  # `FutureDatetime` and its like read the clock in compiled code
            return None if "'now_op'" in repr(cls.__pydantic_core_schema__) else _validate_model
        return None if init_variables_of(cls) else post_init_of(cls)


def _layout_of(cls: type[Any]) -> Layout | None:
    if issubclass(cls, Enum):
        return Layout(cls, Enum)
    if issubclass(cls, BaseException):
        return Layout(cls, next(one for one in cls.__mro__ if one.__module__ == "builtins"))
    if getattr(getattr(cls, "__quorate_kind__", None), "is_dataclass", False):
        return None  # stored as a record, a replicated object would silently become a copy
    bases = (*_IMMUTABLE_BASES, *_FILLED_BY)
    compiled = next(one for one in cls.__mro__ if one in bases or not one.__flags__ & _PLAIN_CLASS)
    if compiled in bases:
        is_made_in_c = any(isbuiltin(vars(one).get("__new__")) for one in cls.__mro__[: cls.__mro__.index(compiled)])
        return None if compiled is cls or is_made_in_c else Layout(cls, compiled)  # as `time.struct_time` is
    is_record = fields_of(cls) is not None and (compiled is object or issubclass(cls, msgspec.Struct))
    return Layout(cls, None) if is_record else None


layout_of: Final[Callable[[type], Layout | None]] = cache(_layout_of)
"""The layout of a class. None: its instances cannot be stored."""


def _names_of_class(cls: type, members: dict[str, Any]) -> set[str]:
    bases = () if fields_of(cls) is None else cls.__mro__
    variables = {name for base in bases for name in class_variables_of(base) if not name.startswith("__")}
    return {name for name, member in members.items() if name in variables or hasattr(type(member), "__get__")}


def _caches_of(cls: type, members: dict[str, Any]) -> dict[str, Callable[[Any], Any]]:
    """Find the functions of cached properties. For a class with slots, attrs keeps them with `__getattr__`."""
    caches = {name: member.func for name, member in members.items() if isinstance(member, cached_property)}
    for base in reversed(cls.__mro__) if hasattr(cls, "__attrs_attrs__") else ():
        for default in getattr(vars(base).get("__getattr__"), "__defaults__", None) or ():
            caches |= default if isinstance(default, dict) else {}
    return caches


def defines_equality(cls: type) -> bool:
    """Whether the class compares by value rather than identity."""
    return any("__eq__" in vars(one) for one in cls.__mro__[:-1])


def is_written_out(function: Any) -> bool:
    """Whether a function comes from a source file: neither native nor generated, as dataclass methods are."""
    return not getattr(getattr(function, "__code__", None), "co_filename", "<").startswith("<")


def _validate_model(made: Any, missing: set[str]) -> Any:
    """Validate a model's serialized form, as `Json` fields expect, or else its in-memory values."""
    try:
        dumped = made.model_dump(round_trip=True, warnings=False, **({"exclude": missing} if missing else {}))
        return made.model_validate(dumped, by_name=True)
    except (ValueError, TypeError, AttributeError):
        return made.model_validate({name: one for name, one in vars(made).items() if name not in missing}, by_name=True)


class StandIn:
    """A placeholder for an instance of an unknown class. It is passed on and stored as it came, so replicas keep the
    items of a `quorate.Queue[Job]` without knowing `Job`."""

    parts: Parts
    is_mutable: bool
    later_names: Sequence[str] | None = None
    """Possible new names of the class, if it no longer exists."""

    def __getattr__(self, name: str) -> NoReturn:
        if name.startswith("__") or name in ("parts", "is_mutable"):
            raise AttributeError(name)
        error = AttributeError(
            f"the class {self.parts.name} is not known here, or no longer fits what is stored: import it at the top of "
            "the module, and give its new fields defaults"
        )
        mark_outdated(error)
        raise error


class UnknownRecord(StandIn, dict[str, Any]):
    """A placeholder for a record: a dictionary of its fields."""

    def __eq__(self, other: object) -> bool:
        is_of_other_class = isinstance(other, StandIn) and other.parts.name != self.parts.name
        return not is_of_other_class and dict.__eq__(self, other) is True

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __hash__(self) -> int:  # type: ignore[override]
        values = (value for value in self.values() if isinstance(value, str | int | float | bytes))
        return hash(frozenset(values))


class _UnknownValue(StandIn):
    def __eq__(self, other: object) -> bool:
        if not isinstance(other, StandIn) or self.parts.name != other.parts.name:
            return False
        member = member_name(self)
        return member == member_name(other) and (member is not None or self.parts.base == other.parts.base)

    def __hash__(self) -> int:
        return hash((self.parts.name, member_name(self)))

    def __repr__(self) -> str:
        return f"<{self.parts.name}>"

    def __str__(self) -> str:
        member = member_name(self)
        return repr(self) if member is None else f"{self.parts.name.rpartition('.')[2]}.{member}"


_STAND_INS: Final = {base: type("Unknown", (StandIn, base), {}) for base in _IMMUTABLE_BASES}
# A method may put the type of a value into its result, so these paths must not follow the file.
for _visible in (Parts, StandIn, UnknownRecord, _UnknownValue, *_STAND_INS.values()):
    _visible.__module__ = "quorate.objects.instances"


def member_name(value: Any) -> str | None:
    """Return the enum member name that a placeholder represents."""
    name = (value.parts.attributes or {}).get(MEMBER) if isinstance(value, StandIn) else None
    return name if type(name) is str else None


def stand_in(parts: Parts, *, is_mutable: bool = False) -> StandIn:
    """Build a placeholder for an instance whose class is unavailable."""
    made: Any
    attributes = parts.attributes or {}
    if not parts.base:
        made = UnknownRecord(attributes)
    elif type(parts.base[0]) in _STAND_INS and (MEMBER not in attributes or _IS_ITS_VALUE in attributes):
        made = _STAND_INS[type(parts.base[0])](parts.base[0])
    else:
        made = _UnknownValue()
    made.parts, made.is_mutable = parts, is_mutable
    return made  # type: ignore[no-any-return]


def parts_of(value: Any) -> Parts | None:
    """Decompose an instance or placeholder. Return None for other values."""
    if isinstance(value, StandIn):
        return value.parts._replace(attributes=_attributes_of(value)) if isinstance(value, dict) else value.parts
    layout = layout_of(type(value))
    return None if layout is None else layout.take_apart(value)


def _attributes_of(record: Any) -> dict[str, Any]:
    """Return the attributes to store for a dictionary from `plain`, restoring pydantic's private attributes and
    separating its extra fields again."""
    fields = dict(record)
    hidden = {name: one for name, one in (record.parts.attributes or {}).items() if name in _OF_PYDANTIC}
    if isinstance(hidden.get(EXTRA), dict) and EXTRA not in fields:
        hidden[EXTRA] = {name: fields.pop(name) for name in hidden[EXTRA] if name in fields}
    return fields | hidden


def has_names(parts: Parts) -> bool:
    """Whether *parts* is a record, named tuple or enum member. A new version may change their field or member names, so
    migrations receive them as plain data.
    """
    return not parts.base or not {ITEMS, MEMBER}.isdisjoint(parts.attributes or ())


def plain(parts: Parts) -> Any:
    """Convert an instance to plain data for a migration: a hashable dictionary for a record, the value for an enum.
    Records, named tuples and enum members remember their class name, and are stored as instances again.
    """
    if parts.base and has_names(parts) and type(parts.base[0]) in _STAND_INS:
        named: Any = _STAND_INS[type(parts.base[0])](parts.base[0])
        named.parts, named.is_mutable = parts, False
        return named
    if parts.base:
        return parts.base[0]
    fields = {name: value for name, value in (parts.attributes or {}).items() if name not in _OF_PYDANTIC}
    extras = (parts.attributes or {}).get(EXTRA)
    made = stand_in(parts._replace(attributes=fields | (extras if isinstance(extras, dict) else {})), is_mutable=True)
    made.parts = parts
    return made
