"""Stored descriptions of annotations, so that a new annotation converts only the parts of a value that changed.

For example, an `int` in a `float` field, or a `deque` in a sequence field, is not converted when a field is added.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from copy import copy
from functools import cached_property
from itertools import product
from typing import Any, Final

import msgspec

from quorate.objects.values.hints import (
    ANY,
    Collection,
    Constrained,
    Either,
    Record,
    Strictly,
    Type,
    TypeMismatch,
    classes_of,
    record_of,
    type_of,
)
from quorate.objects.values.instances import module_of
from quorate.objects.values.records import fields_of

_UNION: Final = "|"
_UNTYPED: Final = ("", ANY.name, "object")
_SETS: Final = ("set", "frozenset", "Set", "MutableSet")


class Node(msgspec.Struct, array_like=True, frozen=True):
    """A node of an annotation's type tree. Records appear by name only."""

    name: str
    parts: tuple[Node, ...] = ()


_UNKNOWN: Final = Node("")
_Records = dict[str, dict[str, Node]]


class TypeSchema(msgspec.Struct, array_like=True):
    """A storable description of an annotation: its type tree and its records' fields."""

    node: Node
    records: _Records
    """The fields of each record and its subclasses, by class name, or by `module:name` if names clash."""

    def with_lost_fields(self, earlier: TypeSchema) -> TypeSchema:
        """Return a copy that also has the record fields removed since *earlier*: they stay stored and may come back."""
        return TypeSchema(self.node, {name: earlier.records.get(name, {}) | own for name, own in self.records.items()})

    def converts(self, earlier: TypeSchema) -> bool:
        """Whether values stored under the annotation *earlier* need conversion. Added fields alone need none."""
        pairs = ((own, earlier.records.get(name, {})) for name, own in self.records.items())
        return self.node != earlier.node or any(new[one] != old[one] for new, old in pairs for one in new.keys() & old)

    def is_open(self) -> bool:
        """Whether some part has no annotation, and so may hold any record."""
        nodes = [self.node, *(node for fields in self.records.values() for node in fields.values())]
        for node in nodes:
            nodes += node.parts
        return any(node.name in _UNTYPED for node in nodes)

    def changes_in(self, declared: Type) -> Type:
        """Return a variant of *declared* whose `adapt` converts only the parts that differ from this schema."""
        return _since(declared, self.node, self.records)


def type_schema_of(declared: Type, known: Sequence[type]) -> TypeSchema:
    """Return an annotation's structural description, including record subclasses among *known*."""
    records = records_in(declared, known).items()
    return TypeSchema(
        _node_of(declared), {name: {k: _node_of(v) for k, v in one.fields.items()} for name, one in records}
    )


def records_in(declared: Type, known: Sequence[type]) -> dict[str, Record]:
    """Return the records in an annotation and their subclasses among *known*, by their names in a `TypeSchema`."""
    found: dict[type, Record] = {}
    waiting = list(classes_of([declared]))
    while waiting:
        cls = waiting.pop()
        if cls not in found and (record := _record_if_any(cls)) is not None:
            found[cls] = record
            waiting += [*classes_of([record]), *(one for one in known if cls in one.__mro__)]
    names = [cls.__qualname__ for cls in found]
    records = {_full_name(cls) if names.count(cls.__qualname__) > 1 else cls.__qualname__: found[cls] for cls in found}
    return dict(sorted(records.items()))


def like_default(declared: Type, value: Any, adapted: Any, make_default: Callable[[], Any] | None) -> Any:
    """Give an *adapted* `defaultdict` or `deque` the factory or `maxlen` of the field's default, which the annotation
    lacks. Raises TypeMismatch."""
    if not isinstance(declared, Collection) or declared.keeps_class or declared.cls not in (defaultdict, deque):
        return adapted
    if make_default is None or isinstance(value, declared.cls) or not declared.fits(adapted):
        return adapted
    default = make_default()
    if type(default) is defaultdict:
        return defaultdict(default.default_factory, adapted)
    if type(default) is deque and default.maxlen is not None:
        if len(adapted) > default.maxlen:
            raise TypeMismatch(f"Expected at most {default.maxlen} items, got {len(adapted)}")
        return deque(adapted, default.maxlen)
    return adapted


def _record_if_any(cls: type) -> Record | None:
    with suppress(AttributeError, SyntaxError, ValueError):  # a library's subclass may have any text as an annotation
        if isinstance(record := type_of(cls), Record):
            _ = record.shape  # this reads all annotations in it
            return record
    return None


def _full_name(cls: type) -> str:
    return f"{module_of(cls)}:{cls.__qualname__}"


def _node_of(declared: Type) -> Node:
    if isinstance(declared, Constrained):
        return _node_of(declared.parts[0])
    if isinstance(declared, Record):
        return Node(declared.cls.__qualname__, tuple(map(_node_of, declared.given.values())))
    name = declared.cls.__name__ if isinstance(declared, Collection) else declared.name
    return Node(_UNION if isinstance(declared, Either) else name, tuple(map(_node_of, declared.parts)))


def becomes_set(new: Node, old: Node = _UNKNOWN) -> bool:
    """Whether a sequence that was stored under the annotation *old* would be converted to a set."""
    news, olds = (one.parts if one.name == _UNION else (one,) for one in (new, old))
    for after, before in product(news, (one for one in olds if one not in news)):
        is_untyped = before.name in _UNTYPED
        if after.name in _SETS and before.name not in _SETS and (is_untyped or before.parts):
            return True
        if any(map(becomes_set, after.parts, [_UNKNOWN] * len(after.parts) if is_untyped else before.parts)):
            return True
    return False


class _Kept(Type):
    """An unchanged type, whose `adapt` converts a value only if it does not fit."""

    def __init__(self, declared: Type) -> None:
        super().__init__(declared.hint, declared.name)
        self._declared: Final = declared
        self.exact = declared.exact

    def check(self, value: Any) -> None:
        self._declared.check(value)

    def adapt(self, value: Any, *, strictly: Strictly = Strictly.NOT) -> Any:
        return value if self.fits(value) else self._declared.adapt(value, strictly=strictly)


class _ChangedRecord(Record):
    """A record type whose `adapt` converts only the fields whose types have changed."""

    def __init__(self, declared: Record, was: Node, records: _Records) -> None:
        cls, given = declared.cls, declared.given
        super().__init__(declared.hint, cls, dict(zip(given, _each_since(given.values(), was, records), strict=True)))
        self._records: Final = records
        names = (_full_name(cls), cls.__qualname__, was.name)  # the last: it may have been renamed
        self._was: Final = next((records[name] for name in names if name in records), None)

    @cached_property
    def fields(self) -> dict[str, Type]:
        """The field types. A new field's default is left unconverted."""
        was, fields = self._was, Record(self.hint, self.cls, self.given).fields
        return {
            name: _Kept(one) if was is not None and name not in was else self._field(one, (was or {}).get(name))
            for name, one in fields.items()
        }

    def _field(self, declared: Type, was: Node | None) -> Type:
        return _since(declared, was or _UNKNOWN, self._records)

    @cached_property
    def _defaults(self) -> dict[str, Callable[[], Any] | None]:
        return fields_of(self.cls) or {}

    @cached_property
    def _subclasses(self) -> dict[type, Record]:
        return {}

    def _of_subclass(self, cls: type) -> Record:
        if cls not in self._subclasses:
            self._subclasses[cls] = _ChangedRecord(record_of(cls), _UNKNOWN, self._records)
        return self._subclasses[cls]

    def _adapt_field(self, name: str, value: Any, strictly: Strictly) -> Any:
        adapted = super()._adapt_field(name, value, strictly)
        return like_default(self.fields.get(name, ANY), value, adapted, self._defaults.get(name))


def _since(declared: Type, was: Node, records: _Records) -> Type:
    olds = [one for one in (was.parts if was.name == _UNION else [was]) if one.name != "None"]
    only = olds[0] if len(olds) == 1 else _UNKNOWN
    if type(declared) in (Type, _Kept):
        return declared
    if isinstance(declared, Record):
        return _ChangedRecord(declared, only, records)
    if not declared.parts:
        return _Kept(declared) if only.name == declared.name else declared
    changed = copy(declared)
    if isinstance(changed, Collection):
        changed.keeps_class |= only.name == changed.cls.__name__
        changed.parts = _each_since(declared.parts, only, records)
    elif isinstance(changed, Either):
        news = [_node_of(part) for part in declared.parts]
        changed.parts = tuple(
            _since(part, _alternative_before(new, news, olds), records)
            for part, new in zip(declared.parts, news, strict=True)
        )
    else:
        changed.parts = (_since(declared.parts[0], was, records),)
    return changed


def _each_since(types: Iterable[Type], was: Node, records: _Records) -> tuple[Type, ...]:
    """Return variants of the type arguments *types* that convert only what has changed since the annotation *was*. The
    number of arguments may have changed, as from `list[float]` to `tuple[float, float]`.
    """
    parts = list(types)
    alike = was.parts[0] if len(set(was.parts)) == 1 else _UNKNOWN
    olds = was.parts if len(was.parts) == len(parts) else [alike] * len(parts)
    return tuple(_since(part, old, records) for part, old in zip(parts, olds, strict=True))


def _alternative_before(new: Node, news: list[Node], olds: list[Node]) -> Node:
    """Return the old union member that corresponds to *new*, or `_UNKNOWN` if values of a removed member may need
    converting to it."""
    names = [one.name for one in news if one.name != "None"]
    if len(olds) == len(names) == 1:
        return olds[0]
    namesakes = [one for one in olds if one.name == new.name] if {one.name for one in olds} <= set(names) else []
    return new if new in namesakes else next(iter(namesakes), _UNKNOWN)
