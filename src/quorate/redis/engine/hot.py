"""The native fast path for the most common commands. Everything else falls back to Python."""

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
"""Sentinel command count: the fast path executed the whole operation."""


Begun = tuple[bytes, int]
"""The fast path's partial result: (replies, number of commands executed)."""
SlowPath = Callable[[bytes, Context, Begun | None], bytes]


def new_hot_commands(keyspace: Keyspace, limits: Limits, slow_path: SlowPath) -> HotCommands | None:
    """Create the native fast path, or return None without the extension. *slow_path* is its Python fallback."""
    if not native.is_used:
        return None
    from quorate_native import HotCommands

    purged = (EXPIRED_KEYS_A_COMMAND, EXPIRED_KEYS_A_STEP)
    work = (limits.work, A_COMMAND, AN_ARGUMENT, AN_ADDITION, A_WATCHED_ARGUMENT)
    return HotCommands(keyspace, limits.largest_reply, purged, work, slow_path)
