"""The canonical form of an operation, by which a repeat under an idempotency key is recognised.

It is the same for equal arguments: names, dictionaries and sets are sorted, numbers count by their value, and
parameters and fields at their default are left out. It is part of the state format.

A later version of the classes may have other parameters, fields and defaults. So the form lists those that the first
call knew. A repeat leaves out what has the default of that time, and any new member that has its present default.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from datetime import datetime
from decimal import Decimal
from functools import partial
from hashlib import sha256
from struct import pack, unpack
from typing import Any, Final, NamedTuple
from zlib import crc32

import msgspec
from msgspec.msgpack import Ext

from quorate.contract.nesting import with_equal_nesting
from quorate.objects.declaration.methods import BY_POSITION, Method
from quorate.objects.engine.class_registry import ClassRegistry
from quorate.objects.engine.dispatch import method_of
from quorate.objects.engine.json_calls import NO_CLASSES, JsonMethod
from quorate.objects.values import codec
from quorate.objects.values.annotations import is_pydantic_class
from quorate.objects.values.display import alternatives, as_json_value, item_types
from quorate.objects.values.forms import FORMS, TEXT
from quorate.objects.values.hints import ANY, Collection, Dictionary, Record, Row, Type
from quorate.objects.values.instances import ITEMS, MEMBER, Parts, StandIn, layout_of
from quorate.objects.values.order import sort_key
from quorate.objects.values.records import field_aliases, input_names
from quorate.objects.values.scopes import Scope
from quorate.objects.wire.calls import WITH_TYPES, compared_fields, decode_calls, encode_plain

_UNREADABLE: Final = (LookupError, TypeError, ValueError, AttributeError, ArithmeticError, RecursionError)
_EXACT_FLOAT_MAX: Final = 1 << 53
_DEPTH_MAX: Final = 50
"""Deeper arguments have no canonical form. Python's own limit differs between its versions."""
_Defaults = Mapping[str, Callable[[], Any] | None]


class CanonicalForm(NamedTuple):
    """What equal calls have in common."""

    members: bytes
    """The sorted checksums of the names of the parameters and fields, and of each name with its default."""
    calls: bytes


@with_equal_nesting
def canonical_form(
    registry: ClassRegistry, operation: bytes, state_format: int, known: bytes | None
) -> CanonicalForm | None:
    """Return the canonical form, or None if the operation has no types or cannot be read. For a repeat, *known* is the
    first call's `members`."""
    with suppress(msgspec.DecodeError, *_UNREADABLE):
        calls, forms = decode_calls(operation), []
        members = set() if known is None else set(unpack(f">{len(known) // 4}I", known))
        for call in calls[1:] if calls[:1] == [WITH_TYPES] else ():
            stored, method = method_of(registry, call, state_format)
            given = codec.read_arguments(call.arguments, NO_CLASSES, is_strict=False)[0]
            encoder = _Arguments(
                stored.scope, members, is_json=isinstance(method, JsonMethod), is_repeat=known is not None
            )
            forms.append((stored.name, call.name, call.method, encoder.of_call(method, given)))
        return CanonicalForm(pack(f">{len(members)}I", *sorted(members)), encode_plain(forms)) if forms else None
    return None


class _Arguments:
    """Encodes values that were decoded without classes. A compound one becomes a digest, which is computed once even if
    the arguments refer to it a million times. A first call adds to *members*."""

    def __init__(self, scope: Scope, members: set[int], *, is_json: bool, is_repeat: bool) -> None:
        self._scope, self._known, self._is_json, self._is_repeat = scope, members, is_json, is_repeat
        self._digests: dict[tuple[int, Type], tuple[bytes, Any]] = {}
        """Holds each value too, so that its id stays unique."""
        self._defaults: dict[tuple[object, Type], bytes | None] = {}
        self._depth = 0

    def of_call(self, method: Method, given: dict[str, Any]) -> bytes:
        given.pop(BY_POSITION, None)
        defaults = {
            name: partial(method.defaults.get, name) if name in method.defaults else None for name in method.types
        }
        return self._members(method.title, given, method.types, defaults)

    def _value(self, value: Any, declared: Type = ANY) -> bytes:
        if (kind := type(value)) is float or kind is Decimal:
            return _number(value)
        if kind in codec.ATOMS:
            return codec.write(value)
        if (key := (id(value), declared)) not in self._digests:
            if self._depth == _DEPTH_MAX:
                raise ValueError
            self._depth += 1
            self._digests[key] = _tagged(sha256(self._compound(value, declared)).digest()), value
            self._depth -= 1
        return self._digests[key][0]

    def _compound(self, value: Any, declared: Type) -> bytes:
        kind = type(value)
        if isinstance(value, StandIn):
            return self._instance(value.parts)
        if self._is_json and kind is dict:
            return self._json_object(value, _only(declared, Record, Dictionary))
        if kind is list:
            return b"[" + b"".join(map(self._value, value, item_types(_only(declared, Collection, Row), value)))
        if kind is datetime:
            return sort_key(value)
        if isinstance(value, dict) and kind is not OrderedDict:
            return b"{" + _sorted(self._value(key) + self._value(one) for key, one in value.items())
        if isinstance(value, set | frozenset):
            return b"<" + _sorted(map(self._value, value))
        form = FORMS.get(kind, TEXT)
        return b"#%c" % form.tag + b"".join(map(self._value, form.parts(value)))

    def _instance(self, parts: Parts) -> bytes:
        fields = compared_fields(parts.attributes or {})
        if ITEMS in fields:  # a named tuple
            fields |= zip(fields.pop(ITEMS).split(), *parts.base, strict=True)
        elif parts.base and MEMBER not in fields:
            fields[""] = parts.base[0]
        layout = self._scope.find(parts.name, parts.module)
        return (
            b"."
            + codec.write(parts.name)
            + self._members(parts.name, fields, {}, {} if layout is None else layout.defaults)
        )

    def _json_object(self, value: dict[str, Any], declared: Type) -> bytes:
        if not isinstance(declared, Record):
            of_values = dict.fromkeys(value, declared.parts[-1] if declared.parts else ANY)
            return b"{" + self._members("", value, of_values, {})
        defaults = {} if (layout := layout_of(declared.cls)) is None else layout.defaults
        return b"{" + self._members(declared.name, _without_aliases(value, declared), declared.fields, defaults)

    def _members(self, owner: str, given: dict[str, Any], types: Mapping[str, Type], defaults: _Defaults) -> bytes:
        types = types if self._is_json else {}
        written = {name: self._value(value, types.get(name, ANY)) for name, value in given.items()}
        for name, make in defaults.items():
            if (key := (make, types.get(name, ANY))) not in self._defaults:
                self._defaults[key] = None if make is None else self._default(make(), key[1])
            member, default = _checksum(owner, name), self._defaults[key]
            if not self._is_repeat:
                self._known |= {member, _checksum(owner, name, default or b"")}
            if default is not None and written.setdefault(name, default) == default and member not in self._known:
                del written[name]
        kept = (item for item in written.items() if not (owner and _checksum(owner, *item) in self._known))
        return _sorted(codec.write(name) + one for name, one in kept)

    def _default(self, value: Any, declared: Type) -> bytes | None:
        """Encode a default as if a client had sent it. Return None for a sentinel, which none can send."""
        with suppress(TypeError):
            sent = value if type(value) in codec.ATOMS else codec.read(codec.write(value), NO_CLASSES)
            return self._value(as_json_value(sent, declared) if self._is_json else sent, declared)
        return None


def _checksum(owner: str, name: str, value: bytes = b"") -> int:
    return crc32(f"{owner}.{name}\0".encode() + value)


def _without_aliases(value: dict[str, Any], record: Record) -> dict[str, Any]:
    """Give the members of a JSON object the names of their fields, unless that could make different objects equal."""
    aliases = input_names(record.cls) if is_pydantic_class(record.cls) else {}
    others = [(alias, name) for alias, name in field_aliases(record.cls).items() if name in aliases]
    names = {alias: name for alias, name in (*others, *zip(aliases.values(), aliases, strict=True)) if alias != name}
    renamed = {names.get(key, key): one for key, one in value.items()}
    return renamed if len(renamed) == len(value) and names.keys().isdisjoint(record.fields) else value


def _only(declared: Type, *kinds: type[Type]) -> Type:
    """The member of a union that is of one of these kinds, or `ANY` unless there is exactly one."""
    found = [one for one in alternatives(declared) if type(one) in kinds]
    return found[0] if len(found) == 1 else ANY


def _number(value: float | Decimal) -> bytes:
    key, near = sort_key(value), float(value)
    is_whole = near.is_integer() and abs(near) < _EXACT_FLOAT_MAX and sort_key(near) == key
    return codec.write(int(near)) if is_whole else _tagged(key)


def _tagged(data: bytes) -> bytes:
    """Delimit bytes, so that no encoding of an atom equals them."""
    return encode_plain(Ext(0, data))


def _sorted(parts: Iterable[bytes]) -> bytes:
    return b"".join(sorted(parts))
