"""Estimates the cluster's agreed time, to timestamp a mount's buffered writes.

Any time in a reply is in the past when the reply arrives. The estimate is therefore later than everything that the
mount has seen, and earlier than any change requested afterwards. The local wall clock is not used for it.
"""

from __future__ import annotations

import time

from quorate.files.fuse.wire import SECOND
from quorate.files.protocol import operations as op
from quorate.files.protocol import results


def _uptime() -> int:
    """Return monotonic nanoseconds, including time spent suspended."""
    return time.clock_gettime_ns(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))


class Clock:
    """An estimate of the agreed time, in Unix nanoseconds."""

    def __init__(self) -> None:
        self._offset = 0
        """Agreed time minus local uptime."""
        self._latest = 0

    def uptime(self) -> int:
        """Return the local monotonic time, in nanoseconds."""
        return _uptime()

    def wall_time(self) -> int:
        """Return the local wall-clock time. It is never used for timestamps, and can only shorten a delegation."""
        return time.time_ns()

    def now(self) -> int:
        """Return the estimated agreed time, which strictly increases with every call."""
        self._latest = max(self._latest + 1, _uptime() + self._offset)
        return self._latest

    def learn(self, operation: op.Operation[results.Result], result: results.Result, asked_at: int) -> None:
        """Update the estimate from the *result* of a call sent at uptime *asked_at*."""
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
    """Return the attributes of the inode that an operation changed, or else of the one that it read."""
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
