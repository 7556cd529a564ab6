"""Codecs that are compiled from annotations, and check and convert a value in one pass.

They handle only values of exactly the declared types, for which they give the same bytes and values as
`objects.values.codec`. The caller falls back to that for everything else, so it alone words the errors.
They run no user code, which `objects.engine.direct` relies on. A stored value that they can read encodes to the same
bytes again, so containers detect a change by comparing bytes.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Set
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum, Flag
from types import NoneType
from typing import Any, Final, TypedDict, cast, get_args
from uuid import UUID

import msgspec

from quorate.objects.rows import encode
from quorate.objects.values import converters
from quorate.objects.values.codec import ATOMS, NEGATIVE_NAN, Owners, write
from quorate.objects.values.converters import (
    COLLECTIONS,
    FAILURES,
    NOTHING,
    OF_PYDANTIC,
    Converter,
    Mutables,
    Unsupported,
    unsupported,
)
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
from quorate.objects.values.instances import ITEMS, Layout, layout_of
from quorate.objects.values.records import is_model, is_typed_dict
from quorate.objects.values.scopes import Scope

UNHANDLED: Final[Any] = object()
"""The result of `TypedCodec.read` for bytes that need the general codec."""
_DEPTH_MAX: Final = 12
"""Maximum nesting of an annotation, and of the values under `Any`. It is far below the general codec's limit."""
_FLAT_FORMS: Final = (UUID, date, time, datetime, timedelta)

_decode: Final = msgspec.msgpack.Decoder().decode


class TypedCodec:
    """Reads and writes the values of one annotation."""

    def __init__(self, converter: Converter = NOTHING, decode: Callable[[Any], Any] = _decode) -> None:
        self._converter: Final = converter
        self._decode: Final = decode
        self.is_immutable: Final = converter.is_immutable
        self.frozen_fields: Final = converter.frozen_fields

    def read(self, written: bytes | msgspec.Raw) -> Any:
        """Decode a value matching the annotation, or return UNHANDLED."""
        if (converter := self._converter) is NOTHING:
            return UNHANDLED
        try:
            node = self._decode(written)
            return node if type(node) in converter.atoms else converter.lift(node)
        except FAILURES:
            return UNHANDLED

    def write(self, value: Any, owners: Owners | None = None, title: str = "") -> bytes | None:
        """Encode a value like `codec.write`. Return None, leaving *owners* unchanged, if it needs the general codec."""
        if (converter := self._converter) is NOTHING:
            return None
        mutables: Mutables = {}
        try:
            written = encode(value if type(value) in converter.atoms else converter.lower(value, mutables))
        except FAILURES:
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
        return TypedCodec(converters.with_keys(fields, has_schema=True), msgspec.msgpack.Decoder(schema).decode)

    def arguments(
        self, types: Mapping[str, Type], defaults: Mapping[str, Any], passes: Callable[[Any], bool] | None = None
    ) -> TypedCodec:
        """The codec that reads a method's arguments by name, if they pass the test."""
        parameters, required = self._arguments.of_all(types), types.keys() - defaults.keys()

        def lift(node: Any) -> Any:
            if type(node) is not dict or (len(node) != len(parameters) and not node.keys() >= required):
                raise Unsupported
            for name, part in node.items():
                if type(part) not in parameters[name].atoms:
                    node[name] = parameters[name].lift(part)
            return node if passes is None or passes(node) else unsupported()

        return TypedCodec(Converter(lift=lift))


class _Converters:
    """Makes the converters of annotations. They are cached, as a schema can have very many paths to one record."""

    def __init__(self, scope: Scope, *, is_for_arguments: bool) -> None:
        self._scope: Final = scope
        self._is_for_arguments: Final = is_for_arguments
        self._cache: Final[dict[tuple[Type, int], Converter]] = {}
        self._enclosing: Final[set[type]] = set()
        """The records that are being compiled. A recursive reference gets no converter."""

    def of_all(self, types: Mapping[str, Type], depth: int = 0) -> dict[str, Converter]:
        return {name: self.of(declared, depth) for name, declared in types.items()}

    def of(self, declared: Type, depth: int = 0) -> Converter:
        if (declared, depth) not in self._cache:
            self._cache[declared, depth] = NOTHING if depth > _DEPTH_MAX else self._make(declared, depth)
        return self._cache[declared, depth]

    def _make(self, declared: Type, depth: int) -> Converter:
        parts = [self.of(part, depth + 1) for part in declared.parts]
        if declared in (ANY, VARIABLE):
            return _JSON
        if type(declared) is Scalar:
            return self._scalar(declared.hint, declared.exact & ATOMS)
        if type(declared) is Either:
            return converters.union(parts)
        if type(declared) is Choice:
            return converters.literal(get_args(declared.hint))
        if type(declared) is Row:
            return converters.row(parts)
        if isinstance(declared, Collection) and declared.cls in COLLECTIONS:
            keys = declared.parts[:1] if issubclass(declared.cls, Mapping | Set) else ()
            return NOTHING if any(map(_has_own_hash, classes_of(keys))) else COLLECTIONS[declared.cls](*parts)
        if type(declared) is not Record or declared.cls in self._enclosing:
            return NOTHING
        self._enclosing.add(declared.cls)
        fields = self.of_all(declared.fields, depth + 1)
        self._enclosing.remove(declared.cls)
        return self._record(declared.cls, fields)

    def _record(self, cls: type, fields: dict[str, Converter]) -> Converter:
        if is_typed_dict(cls):
            return converters.with_keys(fields, is_mutable=True)
        layout = self._layout(cls)
        if layout is None or layout.base not in (None, tuple):
            return NOTHING
        if layout.base is tuple:
            names = converters.with_keys({ITEMS: converters.literal([" ".join(fields)])})
            return converters.instance(layout, names, converters.row(list(fields.values())))
        if is_model(cls):
            general = converters.instance(layout, converters.with_keys(fields | OF_PYDANTIC))
            is_plain = layout.is_plain_model and list(fields) == list(layout.fields) and NOTHING not in fields.values()
            return converters.plain_model(layout, fields, general) if is_plain else general
        made = (
            converters.plain_record(layout, fields)
            if layout.is_plain_record
            else converters.instance(layout, converters.with_keys(fields))
        )
        is_frozen = not layout.is_mutable and converters.are_immutable(fields.values())
        return msgspec.structs.replace(made, frozen_fields=tuple(fields)) if is_frozen else made

    def _scalar(self, cls: type, atoms: frozenset[type]) -> Converter:
        if cls in ATOMS:  # msgspec would convert an int where a float is declared
            return Converter(atoms, schema=cls if cls in (int, str, bool, NoneType) else Any, is_immutable=True)
        if cls is Decimal:  # a float is looked for only after the general codec
            return converters.decimal(atoms - {float})
        if cls in _FLAT_FORMS:
            return converters.flat_form(cls, atoms)
        layout = self._layout(cls) if issubclass(cls, Enum) and not issubclass(cls, Flag) else None
        return NOTHING if layout is None else converters.enum(layout)

    def _layout(self, cls: Any) -> Layout | None:
        """Return the layout, or None if the class needs the general codec."""
        layout = layout_of(cls)
        if layout is None or layout.has_hooks or self._scope.find(layout.name, layout.module) is not layout:
            return None
        return None if self._is_for_arguments and layout.validate is not None else layout


def _has_own_hash(cls: Any) -> bool:
    """Whether a set or a dictionary may run user code for a key of this class."""
    if layout_of(cls) is None:
        return False
    methods = cls.__hash__, cls.__eq__
    return all(methods != (one.__hash__, one.__eq__) for one in (Enum, str, int, tuple))


_JSON: Final = converters.json(_DEPTH_MAX)
