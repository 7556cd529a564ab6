"""The cluster's agreed time as a mount estimates it, to date the writes that it gathers.

Each time in an answer has passed when the answer arrives. So the estimate is later than all that the mount has seen,
and earlier than any change that is asked for afterwards. This machine's wall clock plays no part.
"""

from __future__ import annotations

import time

from quorate.files.fuse.wire import SECOND
from quorate.files.protocol import operations as op
from quorate.files.protocol import results


def _uptime() -> int:
    """It goes on while the machine is suspended."""
    return time.clock_gettime_ns(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))


class Clock:
    """In nanoseconds since 1970."""

    def __init__(self) -> None:
        self._offset = 0
        """The agreed time less the uptime."""
        self._latest = 0

    def uptime(self) -> int:
        """The time on a clock that is never set."""
        return _uptime()

    def wall_time(self) -> int:
        """This machine's own time. It dates nothing, and can only shorten a delegation."""
        return time.time_ns()

    def now(self) -> int:
        """It grows with every call."""
        self._latest = max(self._latest + 1, _uptime() + self._offset)
        return self._latest

    def learn(self, operation: op.Operation[results.Result], result: results.Result, asked_at: int) -> None:
        """An answer has just come, to a call that was made at the uptime *asked_at*."""
        if isinstance(operation, op.BeginLease | op.RenewLease) and isinstance(result, results.Lease):
            seen = result.ends - operation.seconds * SECOND
            self._offset = min(self._offset, seen - asked_at)  # or a clock that runs fast would get ever further ahead
        elif (file := _newest_in(result)) is not None:
            seen = file.ctime
        else:
            return
        self._offset = max(self._offset, seen - _uptime())
        self._latest = max(self._latest, seen)


def _newest_in(result: results.Result) -> results.Attributes | None:
    """What an operation has changed, or else what it has looked at."""
    match result:
        case results.Attributes():
            return result
        case results.Found() | results.Data():
            return result.file
        case results.Change():
            return result.after
        case results.Written():
            return result.file.after
        case results.Named():
            return result.directory.after
        case results.Renamed():
            return result.target.after
    return None
