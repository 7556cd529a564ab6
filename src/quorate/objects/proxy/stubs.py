"""Precompiled per-method codecs for clients, so that common calls skip the general codec."""

from __future__ import annotations

from functools import cached_property
from operator import contains
from typing import Any, Final, Literal

import msgspec

from quorate.contract.idempotency_key import current_key
from quorate.objects.declaration.methods import Method
from quorate.objects.proxy.idempotency import key_for, with_key
from quorate.objects.values.hints import ANY
from quorate.objects.values.scopes import Scope
from quorate.objects.values.typed import UNHANDLED, Compiler, TypedCodec
from quorate.objects.wire.calls import WITH_TYPES, ReturnedWithTypes, encode_plain

_SCALARS: Final = frozenset({type(None), bool, int, str, bytes})
"""Argument types on the fast path. `float` is excluded, because the codec normalises NaN."""
_decode_scalar: Final = msgspec.msgpack.Decoder(tuple[Literal[2], tuple[bool | int | float | str | None]]).decode
"""Decodes a successful answer with one scalar result. `bytes` is omitted: msgspec forbids it in a union with `str`."""
_RETURNED: Final = encode_plain(ReturnedWithTypes([msgspec.Raw(b"\xc0")]))[:-1]
"""The constant prefix of a successful answer."""


class Stub:
    """Encodes the calls of one method and decodes its results. With *is_generic*, results need the general codec."""

    def __init__(self, class_name: str, method: Method, scope: Scope, *, is_generic: bool) -> None:
        self.method: Final = method
        self._class_name = class_name
        self._scope = scope
        self._is_generic = is_generic
        self._scalars = [_SCALARS if one is ANY else _SCALARS & one.exact for one in method.types.values()]
        self._count = None if method.is_decorated else len(method.types)

    @cached_property
    def _codecs(self) -> tuple[TypedCodec, TypedCodec]:
        compiler = Compiler(self._scope)
        return compiler.fields(self.method.types), compiler.value(self.method.returns)

    def write_arguments(self, arguments: tuple[Any, ...], named: dict[str, Any]) -> bytes:
        """Encode arguments, with the same bytes or error as `Method.write_arguments`."""
        method = self.method
        if not named and len(arguments) == self._count and all(map(contains, self._scalars, map(type, arguments))):
            try:
                return encode_plain(dict(zip(method.types, arguments, strict=True)) if arguments else {})
            except (OverflowError, UnicodeEncodeError):
                pass  # the codec has forms for large numbers and lone surrogates
        bound = method.bind(arguments, named)
        return self._codecs[0].write(bound) or method.write_arguments(bound, self._scope)

    def operation(self, name: str, arguments: bytes) -> bytes:
        """The operation that calls the method on the object *name*."""
        operation = encode_plain((WITH_TYPES, (self._class_name, name, self.method.name, msgspec.Raw(arguments))))
        key = current_key.get() and key_for([self.method])
        return with_key(operation, *key) if key else operation

    def read_result(self, answer: bytes) -> Any:
        """The result in an answer, or `UNHANDLED` if it needs the general codec."""
        if self._is_generic or not answer.startswith(_RETURNED):
            return UNHANDLED
        try:
            return _decode_scalar(answer)[1][0]
        except (msgspec.DecodeError, UnicodeDecodeError):
            return self._codecs[1].read(answer[len(_RETURNED) :])
