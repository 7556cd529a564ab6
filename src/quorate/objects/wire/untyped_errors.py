"""The errors that a service sends to callers which have not asked for types."""

from __future__ import annotations

from functools import partial
from typing import Final

import msgspec

from quorate import features
from quorate.core.ports import Context
from quorate.objects.values.messages import equal_everywhere, without_addresses
from quorate.objects.wire.calls import Raised, encode

_TRAVELS: Final = (str, bytes, int, float, bool, type(None))
"""Types of exception arguments that are passed unchanged."""


def encode_untyped(error: Exception, index: int, state_format: int) -> bytes:
    """Encode the result of an operation whose call at *index* raised *error*."""
    arguments = [part if type(part) in _TRAVELS else f"<{type(part).__name__}>" for part in error.args]
    mend = without_addresses if state_format < features.TYPED_CLASSES else partial(equal_everywhere, error=error)
    arguments = [mend(part) if type(part) is str else part for part in arguments]
    return encode(Raised(index, type(error).__name__, arguments))


def encode_undecodable(error: Exception, context: Context) -> bytes:
    """Encode the error for an undecodable operation. From format 3 it omits the library's message, which may differ
    between replicas."""
    if context.state_format >= features.PORTABLE_DECODE_ERRORS or isinstance(error, RecursionError):
        return encode(Raised(0, "ValueError", ["the operation is no list of calls"]))
    if isinstance(error, UnicodeDecodeError):
        raise error
    what = "no list of calls" if isinstance(error, msgspec.ValidationError) else "damaged"
    return encode(Raised(0, "ValueError", [f"the operation is {what}: {error}"]))
