"""Codecs that are compiled from annotations, and check and convert a value in one pass.

They handle only values of exactly the declared types, for which they give the same bytes and values as
`objects.values.codec`. The caller falls back to that for everything else, so it alone words the errors.
They run no user code, which `objects.engine.direct` relies on. A stored value that they can read encodes to the same
bytes again, so containers detect a change by comparing bytes.
"""

from __future__ import annotations

from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Iterable, Mapping, Sequence, Set
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum, Flag
from functools import partial
from types import GenericAlias, NoneType
from typing import Any, Final, NoReturn, TypedDict, cast, get_args, is_typeddict
from uuid import UUID

import msgspec

from quorate import native
from quorate.objects.rows import encode
from quorate.objects.values.codec import ATOMS, KEYS, NEGATIVE_NAN, TAGS, Owners, write
from quorate.objects.values.forms import EACH, FORMS, INSTANCE
from quorate.objects.values.hints import (
    ANY,
    VARIABLE,
    Choice,
    Collection,
    Either,
    Record,
    Row,
    Scalar,
    Type,
    classes_of,
)
from quorate.objects.values.instances import EXTRA, FIELDS_SET, ITEMS, MEMBER, PRIVATE, Layout, Parts, layout_of
from quorate.objects.values.records import is_model
from quorate.objects.values.scopes import Scope

UNHANDLED: Final[Any] = object()
"""The result of `TypedCodec.read` for bytes that need the general codec."""
_DEPTH_MAX: Final = 12
"""Maximum nesting of an annotation, and of the values under `Any`. It is far below the general codec's limit."""
_FLAT_FORMS: Final = (UUID, date, time, datetime, timedelta)
_FAILURES: Final = (msgspec.DecodeError, ValueError, TypeError, LookupError, ArithmeticError, RecursionError)

_decode: Final = msgspec.msgpack.Decoder().decode

_Mutables = dict[int, Any]
"""The mutable parts of a value by their ids, including the `__dict__` of each."""


def have_types_in_python(values: Iterable[Any], types: frozenset[type]) -> bool:
    """Whether every value's exact type is in *types*. This check is a quarter of a large `dict`'s cost."""
    return types.issuperset(map(type, values))


have_types: Callable[[Iterable[Any], frozenset[type]], bool] = have_types_in_python
if native.is_used:
    from quorate_native import have_types


class _Unsupported(ValueError):
    """A value needs the general codec."""


def _unsupported(*_: Any) -> NoReturn:
    raise _Unsupported


class _Converter(msgspec.Struct, frozen=True):
    """Converts between the values of one annotation and what msgpack can represent."""

    atoms: frozenset[type] = frozenset()
    """Types that msgpack handles directly, so that `lower` (encoding) and `lift` (decoding) are skipped."""
    lower: Callable[[Any, _Mutables], Any] = _unsupported
    lift: Callable[[Any], Any] = _unsupported
    schema: Any = Any
    """The type with which msgspec validates and decodes directly, or `Any` if it cannot."""
    is_immutable: bool = False
    """Whether all values that this converter decodes are immutable."""
    frozen_fields: tuple[str, ...] = ()
    """The fields of a frozen record, if all are immutable. `object.__setattr__` can still replace them."""

    def lower_all(self, values: list[Any], mutables: _Mutables) -> list[Any]:
        if have_types(values, atoms := self.atoms):
            return values
        return [one if type(one) in atoms else self.lower(one, mutables) for one in values]

    def lift_all(self, nodes: list[Any]) -> list[Any]:
        if have_types(nodes, atoms := self.atoms):
            return nodes
        return [one if type(one) in atoms else self.lift(one) for one in nodes]


_NOTHING: Final = _Converter()
"""The converter that leaves every value to the general codec."""


class TypedCodec:
    """Reads and writes the values of one annotation."""

    def __init__(self, converter: _Converter = _NOTHING, decode: Callable[[Any], Any] = _decode) -> None:
        self._converter: Final = converter
        self._decode: Final = decode
        self.is_immutable: Final = converter.is_immutable
        self.frozen_fields: Final = converter.frozen_fields

    def read(self, written: bytes | msgspec.Raw) -> Any:
        """Decode a value matching the annotation, or return UNHANDLED."""
        if (converter := self._converter) is _NOTHING:
            return UNHANDLED
        try:
            node = self._decode(written)
            return node if type(node) in converter.atoms else converter.lift(node)
        except _FAILURES:
            return UNHANDLED

    def write(self, value: Any, owners: Owners | None = None, title: str = "") -> bytes | None:
        """Encode a value like `codec.write`. Return None, leaving *owners* unchanged, if it needs the general codec."""
        if (converter := self._converter) is _NOTHING:
            return None
        mutables: _Mutables = {}
        try:
            written = encode(value if type(value) in converter.atoms else converter.lower(value, mutables))
        except _FAILURES:
            return None
        # `in` first tries its operand as an integer, which costs an exception.
        if written.find(NEGATIVE_NAN) >= 0 or (mutables and owners and not owners.try_claim(mutables, title)):
            return None
        return written

    def write_any(self, value: Any) -> bytes:
        """Encode a value that need not fit the annotation, such as a result, falling back to the general codec."""
        return self.write(value) or write(value)


NO_CODEC: Final = TypedCodec()
NO_CODECS: Final = NO_CODEC, NO_CODEC


class Compiler:
    """Compiles the codecs of annotations whose classes are in *scope*."""

    def __init__(self, scope: Scope) -> None:
        self._values: Final = _Converters(scope, is_for_arguments=False)
        self._arguments: Final = _Converters(scope, is_for_arguments=True)

    def value(self, declared: Type) -> TypedCodec:
        """The codec of a result, or of a container's entries."""
        return TypedCodec(self._values.of(declared))

    def fields(self, types: Mapping[str, Type]) -> TypedCodec:
        """The codec of an object's fields. Msgspec skips unknown fields, so a reader must check their number first."""
        fields = self._values.of_all(types)
        schema = cast(Any, TypedDict)("Fields", {name: one.schema for name, one in fields.items()})
        return TypedCodec(_fields(fields, has_schema=True), msgspec.msgpack.Decoder(schema).decode)

    def arguments(
        self, types: Mapping[str, Type], defaults: Mapping[str, Any], passes: Callable[[Any], bool] | None = None
    ) -> TypedCodec:
        """The codec that reads a method's arguments by name, if they pass the test."""
        parameters, required = self._arguments.of_all(types), types.keys() - defaults.keys()

        def lift(node: Any) -> Any:
            if type(node) is not dict or (len(node) != len(parameters) and not node.keys() >= required):
                raise _Unsupported
            for name, part in node.items():
                if type(part) not in parameters[name].atoms:
                    node[name] = parameters[name].lift(part)
            return node if passes is None or passes(node) else _unsupported()

        return TypedCodec(_Converter(lift=lift))


class _Converters:
    """Makes the converters of annotations. They are cached, as a schema can have very many paths to one record."""

    def __init__(self, scope: Scope, *, is_for_arguments: bool) -> None:
        self._scope: Final = scope
        self._is_for_arguments: Final = is_for_arguments
        self._cache: Final[dict[tuple[Type, int], _Converter]] = {}
        self._enclosing: Final[set[type]] = set()
        """The records that are being compiled. A recursive reference gets no converter."""

    def of_all(self, types: Mapping[str, Type], depth: int = 0) -> dict[str, _Converter]:
        return {name: self.of(declared, depth) for name, declared in types.items()}

    def of(self, declared: Type, depth: int = 0) -> _Converter:
        if (declared, depth) not in self._cache:
            self._cache[declared, depth] = _NOTHING if depth > _DEPTH_MAX else self._make(declared, depth)
        return self._cache[declared, depth]

    def _make(self, declared: Type, depth: int) -> _Converter:
        parts = [self.of(part, depth + 1) for part in declared.parts]
        if declared in (ANY, VARIABLE):
            return _JSON
        if type(declared) is Scalar:
            return self._scalar(declared.hint, declared.exact & ATOMS)
        if type(declared) is Either:
            return _union(parts)
        if type(declared) is Choice:
            return _literal(get_args(declared.hint))
        if type(declared) is Row:
            return _form(tuple, parts)
        if isinstance(declared, Collection) and declared.cls in _COLLECTIONS:
            keys = declared.parts[:1] if issubclass(declared.cls, Mapping | Set) else ()
            return _NOTHING if any(map(_has_own_hash, classes_of(keys))) else _COLLECTIONS[declared.cls](*parts)
        if type(declared) is not Record or declared.cls in self._enclosing:
            return _NOTHING
        self._enclosing.add(declared.cls)
        fields = self.of_all(declared.fields, depth + 1)
        self._enclosing.remove(declared.cls)
        return self._record(declared.cls, fields)

    def _record(self, cls: type, fields: dict[str, _Converter]) -> _Converter:
        if is_typeddict(cls):
            return _fields(fields, is_mutable=True)
        layout = self._layout(cls)
        if layout is None or layout.base not in (None, tuple):
            return _NOTHING
        if layout.base is tuple:
            names = _fields({ITEMS: _literal([" ".join(fields)])})
            return _instance(layout, names, _form(tuple, list(fields.values())))
        if is_model(cls):
            return _instance(layout, _fields(fields | _OF_PYDANTIC))
        made = _plain_record(layout, fields) if layout.is_plain_record else _instance(layout, _fields(fields))
        is_frozen = not layout.is_mutable and _are_immutable(fields.values())
        return msgspec.structs.replace(made, frozen_fields=tuple(fields)) if is_frozen else made

    def _scalar(self, cls: type, atoms: frozenset[type]) -> _Converter:
        if cls in ATOMS:  # msgspec would convert an int where a float is declared
            return _Converter(atoms, schema=cls if cls in (int, str, bool, NoneType) else Any, is_immutable=True)
        if cls is Decimal:  # a float is looked for only after the general codec
            return _decimal(atoms - {float})
        if cls in _FLAT_FORMS:
            return _flat_form(cls, atoms)
        layout = self._layout(cls) if issubclass(cls, Enum) and not issubclass(cls, Flag) else None
        return _NOTHING if layout is None else _enum(layout)

    def _layout(self, cls: Any) -> Layout | None:
        """Return the layout, or None if the class needs the general codec."""
        layout = layout_of(cls)
        if layout is None or layout.has_hooks or self._scope.find(layout.name, layout.module) is not layout:
            return None
        return None if self._is_for_arguments and layout.validate is not None else layout


def _note_mutable(value: Any, mutables: _Mutables) -> None:
    if id(value) in mutables:  # the general codec writes a reference
        raise _Unsupported
    mutables[id(value)] = value


def _note_instance(value: Any, mutables: _Mutables) -> None:
    _note_mutable(value, mutables)
    if hasattr(value, "__dict__"):
        _note_mutable(value.__dict__, mutables)


def _has_own_hash(cls: Any) -> bool:
    """Whether a set or a dictionary may run user code for a key of this class."""
    if layout_of(cls) is None:
        return False
    methods = cls.__hash__, cls.__eq__
    return all(methods != (one.__hash__, one.__eq__) for one in (Enum, str, int, tuple))


def _flat_form(cls: type, atoms: frozenset[type]) -> _Converter:
    form = FORMS[cls]
    tag = TAGS[form.tag]

    def lower(value: Any, _: _Mutables) -> Any:
        if type(value) is not cls or not have_types(parts := form.parts(value), ATOMS):
            raise _Unsupported
        return [tag, *parts]

    def lift(node: Any) -> Any:
        if type(node) is not list or node[0] != tag or not have_types(parts := node[1:], ATOMS):
            raise _Unsupported
        try:
            return form.make(*parts)
        except AssertionError:  # how `UUID` refuses text
            raise _Unsupported from None

    return _Converter(atoms, lower, lift, is_immutable=cls is not UUID)  # its slots can be set


def _decimal(atoms: frozenset[type]) -> _Converter:
    tag = TAGS[FORMS[Decimal].tag]

    def lower(value: Any, _: _Mutables) -> Any:
        if type(value) is not Decimal:
            raise _Unsupported
        return [tag, str(value).upper()]

    def lift(node: Any) -> Any:
        if type(node) is not list or len(node) != 2 or node[0] != tag or type(node[1]) is not str:
            raise _Unsupported
        return Decimal(node[1])

    return _Converter(atoms, lower, lift, is_immutable=True)


def _enum(layout: Layout) -> _Converter:
    by_name, nodes = {}, {}
    for member in layout.cls.__members__.values():
        parts = layout.take_apart(member)
        if type(member) is not layout.cls or type(parts.base[0]) not in ATOMS:
            return _NOTHING
        with suppress(OverflowError, UnicodeEncodeError):  # such a member needs the general codec
            written = encode([TAGS[INSTANCE], parts.name, parts.module, False, parts.attributes, *parts.base])
            by_name[member._name_], nodes[id(member)] = (member, written), msgspec.Raw(written)

    def lift(node: Any) -> Any:
        member, written = by_name[node[4][MEMBER]]
        if encode(node) != written:  # comparing nodes would miss that the value 1 has become 1.0
            raise _Unsupported
        return member

    return _Converter(lower=lambda value, _: nodes[id(value)], lift=lift, is_immutable=True)


def _are_immutable(parts: Iterable[_Converter]) -> bool:
    return all(one.is_immutable for one in parts)


def _union(parts: list[_Converter]) -> _Converter:
    atoms = frozenset[type]().union(*(one.atoms for one in parts))
    compound = [one for one in parts if one.lower is not _unsupported] or [_NOTHING]
    lower, lift = _first_of([one.lower for one in compound]), _first_of([one.lift for one in compound])
    return _Converter(atoms, lower, lift, is_immutable=_are_immutable(parts))


def _first_of(functions: list[Callable[..., Any]]) -> Callable[..., Any]:
    """Return a function that tries *functions* in turn. Failures need no rollback: the next function declines parts
    already marked mutable or changed in place."""
    *others, last = functions

    def convert(*arguments: Any) -> Any:
        for function in others:
            with suppress(*_FAILURES):
                return function(*arguments)
        return last(*arguments)

    return convert if others else last


def _literal(values: Iterable[Any]) -> _Converter:
    choices = {(type(one), one) for one in values if type(one) in ATOMS}

    def check(value: Any, _: _Mutables | None = None) -> Any:
        if type(value) not in ATOMS or (type(value), value) not in choices:
            raise _Unsupported
        return value

    return _Converter(lower=check, lift=check, is_immutable=True)


def _list(item: _Converter) -> _Converter:
    def lower(value: Any, mutables: _Mutables) -> Any:
        if type(value) is not list:
            raise _Unsupported
        items = item.lower_all(value, mutables)
        _note_mutable(value, mutables)
        return items

    def lift(node: Any) -> Any:
        if type(node) is not list:
            raise _Unsupported
        return item.lift_all(node)

    return _Converter(lower=lower, lift=lift, schema=Any if item.schema is Any else GenericAlias(list, item.schema))


def _form(cls: type, leading: list[_Converter], *repeated: _Converter) -> _Converter:
    """Build a converter for a tagged collection type, such as `tuple` or `deque`. *leading* converts its first parts,
    and *repeated* is applied cyclically to the rest.
    """
    form, start = FORMS[cls], len(leading)
    tag = TAGS[form.tag]
    columns = [(slice(index, index + 1), one) for index, one in enumerate(leading)]
    columns += [(slice(index, None, len(repeated)), one) for index, one in enumerate(repeated, start)]

    def lower(value: Any, mutables: _Mutables) -> Any:
        if type(value) is not cls or getattr(value, "__dict__", None):
            raise _Unsupported
        if len(parts := list(form.parts(value))) != start and not repeated:
            raise _Unsupported
        for column, converter in columns:
            parts[column] = converter.lower_all(parts[column], mutables)
        if form.keys == EACH:  # a set
            parts.sort(key=encode)
        if form.is_mutable:
            _note_instance(value, mutables)
        return [tag, *parts]

    def lift(node: Any) -> Any:
        if type(node) is not list or node[0] != tag or (len(parts := node[1:]) != start and not repeated):
            raise _Unsupported
        for column, converter in columns:
            parts[column] = converter.lift_all(parts[column])
        value = form.make(*parts)
        if form.keys is not None and len(value) < len(parts[form.keys]):
            raise _Unsupported
        return value

    is_immutable = not form.is_mutable and _are_immutable([*leading, *repeated])
    return _Converter(lower=lower, lift=lift, is_immutable=is_immutable)


def _set(cls: type, element: _Converter) -> _Converter:
    """Build a converter for a set or frozenset. Floats are left to the general codec, which normalises NaNs in sets."""
    return _form(cls, [], msgspec.structs.replace(element, atoms=element.atoms - {float}))


def _dictionary(key: _Converter, item: _Converter) -> _Converter:
    keys, atoms, as_pairs = key.atoms & KEYS, item.atoms, _form(dict, [], key, item)

    def lower(value: Any, mutables: _Mutables) -> Any:
        if type(value) is not dict:
            raise _Unsupported
        if not have_types(value, keys):
            if not have_types(value, KEYS):
                return as_pairs.lower(value, mutables)
            key.lower_all(list(value), mutables)  # checks them against a `Literal`
        node = value
        if not have_types(value.values(), atoms):
            node = {name: one if type(one) in atoms else item.lower(one, mutables) for name, one in value.items()}
        _note_mutable(value, mutables)
        return node

    def lift(node: Any) -> Any:
        if type(node) is not dict:
            return as_pairs.lift(node)
        if not have_types(node, keys):
            key.lift_all(list(node))  # only checks them
        if have_types(node.values(), atoms):
            return node
        return {name: one if type(one) in atoms else item.lift(one) for name, one in node.items()}

    schemas = key.schema if keys else Any, item.schema
    return _Converter(lower=lower, lift=lift, schema=Any if Any in schemas else GenericAlias(dict, schemas))


def _fields(fields: dict[str, _Converter], *, has_schema: bool = False, is_mutable: bool = False) -> _Converter:
    """Build a converter for a dictionary with exactly these keys, in this order. Set *is_mutable* for a `TypedDict`,
    which the user can share between values."""
    if _NOTHING in fields.values():
        return _NOTHING
    names = tuple(fields)
    to_lower = [(name, one.atoms, one.lower) for name, one in fields.items()]
    to_lift = [(name, one.atoms, one.lift) for name, one in fields.items() if not has_schema or one.schema is Any]

    def lower(values: Any, mutables: _Mutables) -> Any:
        if type(values) is not dict or tuple(values) != names:
            raise _Unsupported
        node = {}
        for name, atoms, convert in to_lower:
            value = values[name]
            node[name] = value if type(value) in atoms else convert(value, mutables)
        if is_mutable:
            _note_mutable(values, mutables)
        return node

    def lift(node: Any) -> Any:
        if type(node) is not dict or tuple(node) != names:
            raise _Unsupported
        for name, atoms, convert in to_lift:
            if type(node[name]) not in atoms:
                node[name] = convert(node[name])
        return node

    return _Converter(lower=lower, lift=lift)


def _instance(layout: Layout, attributes: _Converter, *base: _Converter) -> _Converter:
    """Build a converter for a record with slots, or for a named tuple, whose items are its *base*."""
    head = [TAGS[INSTANCE], layout.name, layout.module, layout.is_mutable]

    def lower(value: Any, mutables: _Mutables) -> Any:
        if type(value) is not layout.cls:
            raise _Unsupported
        parts = layout.take_apart(value)
        node = [*head, attributes.lower(parts.attributes, mutables)]
        node += [one.lower(part, mutables) for one, part in zip(base, parts.base, strict=True)]
        if layout.is_mutable:
            _note_instance(value, mutables)
        return node

    def lift(node: Any) -> Any:
        if type(node) is not list or node[:4] != head:
            raise _Unsupported
        items = tuple([one.lift(part) for one, part in zip(base, node[5:], strict=True)])
        made = layout.try_to_put_together(Parts(layout.name, layout.module, attributes.lift(node[4]), items))
        return _unsupported() if made is None else made

    is_immutable = layout.base is tuple and not layout.cls.__dictoffset__ and _are_immutable(base)
    return _Converter(lower=lower, lift=lift, is_immutable=is_immutable)


def _plain_record(layout: Layout, fields: dict[str, _Converter]) -> _Converter:
    """Build a converter for a record that keeps its fields in its `__dict__`. This is the most common container entry,
    so encoding and decoding are inlined for speed.
    """
    cls, names, is_mutable = layout.cls, tuple(fields), layout.is_mutable
    head = [TAGS[INSTANCE], layout.name, layout.module, is_mutable]
    steps = [(name, one.atoms, one.lower, one.lift) for name, one in fields.items()]

    def lower(value: Any, mutables: _Mutables) -> Any:
        if type(value) is not cls or tuple(own := value.__dict__) != names:
            raise _Unsupported
        node = {}
        for name, atoms, convert, _ in steps:
            part = own[name]
            node[name] = part if type(part) in atoms else convert(part, mutables)
        if is_mutable:
            if (key := id(own)) in mutables:
                raise _Unsupported
            mutables[key], mutables[id(value)] = own, value
        return [*head, node]

    def lift(node: Any) -> Any:
        if type(node) is not list or node[:-1] != head or type(parts := node[4]) is not dict or tuple(parts) != names:
            raise _Unsupported
        for name, atoms, _, convert in steps:
            if type(part := parts[name]) not in atoms:
                parts[name] = convert(part)
        made = object.__new__(cls)
        made.__dict__.update(parts)
        return made

    return _Converter(lower=lower, lift=lift)


def _json(depth: int) -> _Converter:
    """Build a converter for atoms, and for lists and dictionaries nested up to *depth* deep."""
    atom = _Converter(ATOMS)
    return _union([atom, _list(item := _json(depth - 1)), _dictionary(atom, item)]) if depth else atom


_JSON: Final = _json(_DEPTH_MAX)
_NONE: Final = _Converter(frozenset({NoneType}))
_OF_PYDANTIC: Final = {FIELDS_SET: _form(frozenset, [], _Converter(frozenset({str}))), EXTRA: _NONE, PRIVATE: _NONE}
_COLLECTIONS: Final[dict[type, Callable[..., _Converter]]] = {
    **dict.fromkeys((list, Sequence, Iterable), _list),
    **dict.fromkeys((dict, Mapping), _dictionary),
    **{cls: partial(_set, cls) for cls in (set, frozenset)},
    **{cls: partial(_form, cls, []) for cls in (tuple, Counter, OrderedDict)},
    **{cls: partial(_form, cls, [_Converter(ATOMS)]) for cls in (deque, defaultdict)},  # maxlen, factory
}
"""Makes a collection's converter from those of its type arguments."""
