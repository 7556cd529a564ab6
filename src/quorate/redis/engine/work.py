"""The work budget, which deterministically bounds the time and memory of one operation.

Work is counted, never timed. A unit is worth about a nanosecond, and `costs` says what each command needs. Before
format 3 of the state nothing is counted.
"""

from __future__ import annotations

from typing import Final

from quorate.contract.budget import new_budget
from quorate.contract.headroom import new_headroom
from quorate.redis.engine.clock import Clock
from quorate.redis.engine.errors import OutOfHeadroom, out_of_room

A_MILLISECOND: Final = 1_000_000
A_COMMAND: Final = 1500
AN_ARGUMENT: Final = 300
"""Base costs per command and argument. Each argument or reply byte adds one unit."""
A_WATCHED_ARGUMENT: Final = 1000
"""Extra work per argument while key changes are observed (`Watcher`), as for notifications or `maxmemory`."""
AN_ADDITION: Final = 5000
"""Extra work of XADD, and of ZADD with one member."""
A_LOOK_AT_A_DEADLINE: Final = 500
"""Work of listing a key and checking its expiry."""
A_DEADLINE: Final = 14_000
"""Work of setting a deadline, and of removing the expired data that this obliges to."""
A_NEW_BYTE: Final = 8
"""Work per stored byte that the client did not send. This makes the budget bound memory too."""
LONG_STRING: Final = 64 << 10
"""String length above which a lookup costs one unit per byte, because the native table copies the value."""
A_QUERY: Final = 50 * A_MILLISECOND
"""Work budget of an unordered read. A costlier read is ordered, so that all replicas do it and none seems slow."""
UNLIMITED: Final = 1 << 200

POSTPONED: Final = (
    "TRYAGAIN not executed: the commands before this one have used up operation_work_ms, ask for less at once"
)
"""The error for a command postponed by the budget, which a gateway resends. The text is frozen
(`messages.error_texts`)."""


class OutOfWork(Exception):
    """The work budget is exhausted. This is not a CommandError, so that no script can catch it."""


class OutOfMemory(Exception):
    """A script needs more memory than it was given."""


def too_much_work(what: str, budget: int) -> str:
    """The error for a command, script or transaction that needs more than a whole budget."""
    return (
        f"the {what} needs more work than operation_work_ms = {budget // A_MILLISECOND} allows, and has changed "
        "nothing. Do less at once, or raise that setting of the cluster"
    )


def cost_of_compiled(arguments: list[bytes]) -> int:
    """Return the work of a command that the native fast path executed, excluding its reply."""
    addition = AN_ADDITION if arguments[0].lower() in (b"zadd", b"xadd") else 0
    return A_COMMAND + addition + AN_ARGUMENT * len(arguments) + sum(map(len, arguments))


class Work:
    """The remaining work budget and disk headroom of the current operation."""

    __slots__ = ("_clock", "headroom", "largest_split", "left", "looked_at", "paid_for", "request_budget")

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.paid_for: set[bytes] = set()
        """The digests of the scripts whose compilation the operation has paid for."""
        self.left = UNLIMITED
        self.request_budget: Final = new_budget()
        self.headroom: Final = new_headroom()
        self.looked_at = 0
        """Bytes of long strings accessed by the current command."""
        self.largest_split = 0

    def begin(self, budget: int) -> None:
        """Reset the budget for a new operation."""
        self.left, self.looked_at, self.largest_split = budget, 0, 0
        self.paid_for.clear()

    def spend(self, work: int) -> None:
        """Pay for work before it is done, and before the command changes anything. Raises OutOfWork."""
        self.left -= work
        if self.left < 0:
            raise OutOfWork

    def grow(self, size: int) -> None:
        """Charge *size* new bytes against the free disk space, before a command writes them. Raises OutOfHeadroom.

        Call it for data that the request did not contain, and for writes that the disk alarm does not block. The disk
        reserve covers all other writes, so native commands charge nothing.
        """
        if size > 0:
            if size > self.headroom[0]:
                raise OutOfHeadroom(out_of_room(self._clock.state_format))
            self.headroom[0] -= size

    def owe_for_split(self, work: int) -> None:
        """Charge the work of splitting a value into pages.

        Each operation's largest split is free. Otherwise a script could never afford to write to a value that was
        already large before state format 3.
        """
        self.left -= min(work, self.largest_split)
        self.largest_split = max(work, self.largest_split)

    def owe(self, work: int) -> None:
        """Charge work without raising. If that overdraws the budget, the next command is refused."""
        self.left -= work
