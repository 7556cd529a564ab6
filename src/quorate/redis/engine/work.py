"""The budget of work. It bounds the time and the memory that one operation takes, alike at all replicas.

Work is counted, never timed. A unit is worth about a nanosecond, and `costs` says what each command needs. Before
format 3 of the state nothing is counted.
"""

from __future__ import annotations

from typing import Final

from quorate.contract.budget import new_budget
from quorate.contract.headroom import new_headroom
from quorate.redis.engine.errors import OutOfHeadroom

A_MILLISECOND: Final = 1_000_000
A_COMMAND: Final = 1500
AN_ARGUMENT: Final = 300
"""What every command costs, besides one unit for each byte of its arguments and of its reply."""
A_WATCHED_ARGUMENT: Final = 1000
"""More work for each argument while somebody wants to know what changes."""
AN_ADDITION: Final = 5000
"""What XADD costs besides that, and ZADD of one member."""
A_LOOK_AT_A_DEADLINE: Final = 500
"""To list a key, and to see whether it has expired."""
A_NEW_BYTE: Final = 8
"""What a byte costs that a command adds to the data and that no client has sent. So the budget bounds memory too."""
LONG_STRING: Final = 64 << 10
"""To look at a key that holds a longer string costs a unit for each byte, since the compiled table copies it."""
A_QUERY: Final = 50 * A_MILLISECOND
"""The budget of a query. One that needs more is ordered, so that all replicas do that work at the same point, and none
looks slow for it."""
UNLIMITED: Final = 1 << 200

POSTPONED: Final = (
    "TRYAGAIN not executed: the commands before this one have used up operation_work_ms, ask for less at once"
)
"""A gateway sends such a command again. The words are frozen (`messages.legacy`)."""


class OutOfWork(Exception):
    """The budget does not cover what was about to be done. It is no CommandError, since no script may catch it."""


class OutOfMemory(Exception):
    """A script needs more memory than it was given."""


def too_much_work(what: str, budget: int) -> str:
    """The error for a command, script or transaction that needs more than a whole budget."""
    return (
        f"the {what} needs more work than operation_work_ms = {budget // A_MILLISECOND} allows, and has changed "
        "nothing. Do less at once, or raise that setting of the cluster"
    )


def cost_of_compiled(arguments: list[bytes]) -> int:
    """What a command costs that the compiled part has executed, besides its reply."""
    addition = AN_ADDITION if arguments[0].lower() in (b"zadd", b"xadd") else 0
    return A_COMMAND + addition + AN_ARGUMENT * len(arguments) + sum(map(len, arguments))


class Work:
    """What the present operation may still do."""

    __slots__ = ("headroom", "largest_split", "left", "looked_at", "paid_for", "request_budget")

    def __init__(self) -> None:
        self.paid_for: set[bytes] = set()
        """The digests of the scripts whose compilation the operation has paid for."""
        self.left = UNLIMITED
        self.request_budget: Final = new_budget()
        self.headroom: Final = new_headroom()
        self.looked_at = 0
        """The bytes of the long strings that the present command has looked at."""
        self.largest_split = 0

    def begin(self, budget: int) -> None:
        """Another operation begins."""
        self.left, self.looked_at, self.largest_split = budget, 0, 0
        self.paid_for.clear()

    def spend(self, work: int) -> None:
        """Pay for work before it is done, and before the command changes anything. Raises OutOfWork."""
        self.left -= work
        if self.left < 0:
            raise OutOfWork

    def grow(self, size: int) -> None:
        """Count bytes that no client has sent or that the alarm allows, before the command changes anything. Raises
        OutOfHeadroom. The reserve covers the other bytes, so the native commands count nothing."""
        if size > 0:
            if size > self.headroom[0]:
                raise OutOfHeadroom
            self.headroom[0] -= size

    def owe_for_split(self, work: int) -> None:
        """Pay for splitting a key into pages. The largest one of an operation is free: else a script could never write
        to a key that was large before the state got format 3."""
        self.left -= min(work, self.largest_split)
        self.largest_split = max(work, self.largest_split)

    def owe(self, work: int) -> None:
        """Pay for work that is done in any case. If it was too much, the next command is refused."""
        self.left -= work
