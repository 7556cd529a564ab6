"""Limits that keep one command from using up a replica. Redis has larger ones, or none."""

from __future__ import annotations

from typing import NamedTuple

from quorate.config import OPERATION_WORK_MS
from quorate.redis.engine.work import A_MILLISECOND

LONGEST_STRING = 8 << 20
"""The most bytes of a string with format 1 of the state. It may grow longer than one argument can be."""

LONGEST_STRING_BY_DEFAULT = 64 << 20
LONGEST_STRING_EVER = 512 << 20
"""The most bytes of a string since format 2: by default, and if the setting `proto-max-bulk-len` is as high as it can
be."""

AROUND_A_STRING = 1 << 20
"""A command, a transaction and a reply may be so much larger than the longest string."""

LARGEST_REPLY = 15 << 20
"""The most bytes of all replies to one operation, even if the cluster would carry more."""

LONGEST_NUMBER = 64
"""The most bytes of a reply that is a number or the id of an entry."""

_REFUSALS = 1 << 20
"""How much of the cluster's `reply_bytes_max` is kept free for errors, which commands get whose replies have no
room."""
_AROUND_AN_ARGUMENT = 4096
"""How much of the cluster's `request_bytes_max` is kept free for the rest of a command and of a request."""


class Limits(NamedTuple):
    """The limits that follow from a cluster's settings. Like the settings, they are the same at all replicas."""

    longest_argument: int = LONGEST_STRING
    """What Redis calls proto-max-bulk-len."""
    largest_reply: int = LARGEST_REPLY
    """The most bytes of all replies to one operation."""
    work: int = OPERATION_WORK_MS * A_MILLISECOND
    """The budget of one operation (`work`)."""


def limits_for(request_bytes_max: int, reply_bytes_max: int, operation_work_ms: int = OPERATION_WORK_MS) -> Limits:
    """The limits for a cluster with these settings."""
    argument = max(request_bytes_max - _AROUND_AN_ARGUMENT, request_bytes_max // 2)
    reply = max(reply_bytes_max - _REFUSALS, reply_bytes_max // 2)
    return Limits(min(argument, LONGEST_STRING), min(reply, LARGEST_REPLY), operation_work_ms * A_MILLISECOND)


MOST_RANDOM_ELEMENTS = 1 << 20
"""The most elements in an answer that may repeat elements. Without this limit it could be larger than everything that
is stored."""

LONGEST_SCAN_COUNT = 1 << 16
"""The most keys in one step of SCAN. COUNT is only a hint, so larger ones count as this."""

SCRIPT_MEMORY = 128 << 20
"""Bytes of memory that a script may use in all. Nothing is given back before its end."""

SCRIPT_STEPS_AN_OPERATION = 100_000_000
"""How many steps all scripts of one operation may need together while the state has format 2. Each may need a tenth of
that."""

SCRIPT_STEPS_A_START = 50_000
"""Starting a script takes as long as so many steps."""

EXPIRED_KEYS_A_STEP = 256
"""How many expired keys are removed before a batch of operations. (With format 1 of the state: before each operation.)
The others are invisible until they are removed."""

EXPIRED_KEYS_A_COMMAND = 2
"""How many expired keys are removed with each command besides. One command can give a deadline to one key. So the
number of keys that wait to be removed falls, however quickly new ones come."""

EXPIRED_KEYS_A_LOOK = 1024
"""How many expired keys a command removes besides that looks at all keys, such as DBSIZE. It has to pass over the
others, so many such commands in a row would take long if none were removed."""
