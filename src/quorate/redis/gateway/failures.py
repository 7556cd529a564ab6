"""Converts failed cluster requests to Redis error replies."""

from __future__ import annotations

import re
from typing import Final

from quorate.errors import RequestFailed, RequestTimeout
from quorate.redis.gateway import replies

_address: Final = re.compile(r"(replica \d+) at \S*:\d+")


def describe_failure(failure: RequestFailed) -> bytes:
    """Return the error reply for each command of a failed operation.

    Only a timeout leaves the outcome unknown. It has its own error code, because a non-idempotent command must not be
    retried blindly. Replica addresses are removed, since not every Redis user should see them.
    """
    text = _address.sub(r"\1", str(failure)).encode()
    if isinstance(failure, RequestTimeout):
        return replies.error(b"TIMEOUT outcome unknown: " + text)
    return replies.error(b"ERR quorate: " + (text or type(failure).__name__.encode()))
