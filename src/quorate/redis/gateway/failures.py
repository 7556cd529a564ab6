"""What a Redis client is told when an operation failed between the gateway and the cluster."""

from __future__ import annotations

import re
from typing import Final

from quorate.errors import RequestFailed, RequestTimeout
from quorate.redis.gateway import replies

_address: Final = re.compile(r"(replica \d+) at \S*:\d+")


def describe_failure(failure: RequestFailed) -> bytes:
    """The error reply for each command of the operation that failed.

    Only after a timeout it is unknown whether the command was executed. This error has a code of its own, since such a
    command must not simply be repeated if it may not be executed twice. The addresses of replicas are left out, since
    they do not concern every Redis user.
    """
    text = _address.sub(r"\1", str(failure)).encode()
    if isinstance(failure, RequestTimeout):
        return replies.error(b"TIMEOUT outcome unknown: " + text)
    return replies.error(b"ERR quorate: " + (text or type(failure).__name__.encode()))
