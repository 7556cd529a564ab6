"""The commands that are used most, compiled. What they do not know, or what is unusual, the service executes itself."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from quorate import native
from quorate.core.ports import Context
from quorate.redis.engine.keyspace import Keyspace
from quorate.redis.engine.limits import EXPIRED_KEYS_A_COMMAND, EXPIRED_KEYS_A_STEP, Limits
from quorate.redis.engine.work import A_COMMAND, A_WATCHED_ARGUMENT, AN_ADDITION, AN_ARGUMENT

if TYPE_CHECKING:
    from quorate_native import HotCommands

ALL: Final = -1
"""Stands for the number of commands that were executed, if these were all of an operation."""


Begun = tuple[bytes, int]
"""The replies to the first commands of an operation, and how many they are."""
GoOn = Callable[[bytes, Context, Begun | None], bytes]


def new_hot_commands(keyspace: Keyspace, limits: Limits, go_on: GoOn) -> HotCommands | None:
    """The compiled commands for a keyspace; None: there are none. *go_on* executes what they leave."""
    if not native.is_used:
        return None
    from quorate_native import HotCommands

    purged = (EXPIRED_KEYS_A_COMMAND, EXPIRED_KEYS_A_STEP)
    work = (limits.work, A_COMMAND, AN_ARGUMENT, AN_ADDITION, A_WATCHED_ARGUMENT)
    return HotCommands(keyspace, limits.largest_reply, purged, work, go_on)
