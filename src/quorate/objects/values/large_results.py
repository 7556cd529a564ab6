"""Finds out that a long result fits no reply without encoding all of it, which could use up a replica's memory."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from itertools import islice
from typing import Any, Final

from quorate import features
from quorate.contract.nesting import call_nested
from quorate.objects.call_context import has_feature, reply_bytes_max

FILLER: Final = b"\xc1"
"""No encoded value begins with this byte."""
_ONE_IN: Final = 32
_HARMLESS_BYTES: Final = 16 << 20


def is_long(result: Any) -> bool:
    """Whether a result has enough items to take a sample."""
    return type(result) in (list, dict) and len(result) >= _ONE_IN and has_feature(features.BOUNDED_REPLIES)


def filler_for(result: Any, write: Callable[[Any], bytes]) -> bytes:
    """If the beginning of a long result is too large already, return filler that is too large as well. Like the
    result, that is never sent. Otherwise return nothing."""

    def size_of(count: int | None, step: int = 1) -> int:
        parts = result.items() if type(result) is dict else result
        return len(call_nested(write, type(result)(islice(parts, 0, count, step))))

    with suppress(TypeError, OverflowError):  # encoding the whole result gives the error
        estimate = _ONE_IN * size_of(None, _ONE_IN)
        if estimate > _HARMLESS_BYTES and (most := reply_bytes_max()) is not None:
            count = len(result) * most // estimate + 1
            while count < len(result):
                if size_of(count) > most:
                    return FILLER * (most + 1)
                count += count // 2 + 1
    return b""
