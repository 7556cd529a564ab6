"""Limits that keep one command from using up a replica. Redis has larger ones, or none."""

from __future__ import annotations

from typing import NamedTuple

from quorate.config import OPERATION_WORK_MS
from quorate.redis.engine.work import A_MILLISECOND

LONGEST_STRING = 8 << 20
"""Maximum string length in state format 1. A string may grow beyond the argument limit."""

LONGEST_STRING_BY_DEFAULT = 64 << 20
LONGEST_STRING_EVER = 512 << 20
"""The default and the maximum of `proto-max-bulk-len`, the string length limit since format 2."""

AROUND_A_STRING = 1 << 20
"""Bytes by which a command, transaction or reply may exceed the maximum string length."""

LARGEST_REPLY = 15 << 20
"""Maximum total reply size of one operation, even if the cluster allows more."""

LONGEST_NUMBER = 64
"""Maximum size of a reply that is a number or a stream id."""

_REFUSALS = 1 << 20
"""Bytes of `reply_bytes_max` reserved for the errors of commands whose replies do not fit."""
_AROUND_AN_ARGUMENT = 4096
"""Bytes of `request_bytes_max` reserved for the command and request around an argument."""


class Limits(NamedTuple):
    """The limits that follow from a cluster's settings. Like the settings, they are the same at all replicas."""

    longest_argument: int = LONGEST_STRING
    """Maximum argument length: Redis's proto-max-bulk-len."""
    largest_reply: int = LARGEST_REPLY
    """Maximum total reply size of one operation."""
    work: int = OPERATION_WORK_MS * A_MILLISECOND
    """The work budget per operation (`work`)."""


def limits_for(request_bytes_max: int, reply_bytes_max: int, operation_work_ms: int = OPERATION_WORK_MS) -> Limits:
    """The limits for a cluster with these settings."""
    argument = max(request_bytes_max - _AROUND_AN_ARGUMENT, request_bytes_max // 2)
    reply = max(reply_bytes_max - _REFUSALS, reply_bytes_max // 2)
    return Limits(min(argument, LONGEST_STRING), min(reply, LARGEST_REPLY), operation_work_ms * A_MILLISECOND)


MOST_RANDOM_ELEMENTS = 1 << 20
"""Maximum number of elements in a random sample with repetition. Without this limit it could be larger than everything
that is stored."""

LONGEST_SCAN_COUNT = 1 << 16
"""Upper limit for SCAN's COUNT. It is only a hint, so larger values are clamped."""

SCRIPT_MEMORY = 128 << 20
"""Maximum total bytes that a script may allocate. Nothing is freed before it ends."""

SCRIPT_STEPS_AN_OPERATION = 100_000_000
"""Maximum Lua instructions of all scripts in one operation, in state format 2. One script may use a tenth."""

SCRIPT_STEPS_A_START = 50_000
"""Number of Lua instructions charged for starting a script, in state format 2."""

EXPIRED_KEYS_A_STEP = 256
"""Maximum number of expired keys, and of fields, removed before each batch (in state format 1, before each operation).

The remaining expired keys are invisible until they are removed.
"""

EXPIRED_KEYS_A_COMMAND = 2
"""Additional expired keys removed per command. A command that sets several deadlines removes as many for each, so the
backlog shrinks at any write rate."""

EXPIRED_KEYS_A_LOOK = 1024
"""Additional expired keys removed by a command that visits all keys, such as DBSIZE.

Such a command has to skip every expired key, so repeated calls would stay slow if it removed none.
"""
