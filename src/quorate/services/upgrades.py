"""Finds the class versions that an operation activates, without executing it."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

import msgspec

from quorate.objects.declaration.builtin_methods import SWITCH, arguments_of_service
from quorate.objects.proxy.idempotency import without_key
from quorate.objects.wire.calls import decode_calls

_VERSION: Final = re.compile("[0-9a-f]{16}")


def versions_named_in(operation: bytes) -> Iterator[str]:
    """Yield the versions that *operation* asks to activate, without checking the client's permission."""
    if SWITCH.encode() not in operation:
        return
    with suppress(msgspec.DecodeError, TypeError, ValueError, RecursionError):  # the service refuses it too
        for call in decode_calls(without_key(operation)):
            if call.method == SWITCH:
                yield from filter(_VERSION.fullmatch, arguments_of_service(call))
