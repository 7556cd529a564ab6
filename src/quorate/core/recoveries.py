"""The table of recoveries (REC-1): which replica recovered, and when. It is part of the replicated tables.

A replica's recovery epoch is the sequence number at which its last recovery request was executed, or 0. What the
replica signed about its votes in an older epoch does not count any more (EPOCH-1).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from quorate.config import Settings
from quorate.messages.protocol import Request
from quorate.messages.recoveries import Recovery, decode_recoveries, encode_recoveries, key_share_of

AHEAD: Final = "of a recovery epoch that is not executed here"
OUTDATED: Final = "of an older recovery epoch"
RECOVERED: Final = "to recover, and not newer than what was executed"


def recovery_point(epoch: int, settings: Settings) -> int:
    """Return the sequence number from which a replica counts as correct again after a recovery executed at *epoch*.

    That is the next checkpoint plus a window. All its forgotten votes lie below, and any replica that votes above has
    executed its recovery request.
    """
    interval = settings.checkpoint_interval
    return -(-epoch // interval) * interval + settings.window


class Recoveries:
    """The last recovery of each replica that ever recovered."""

    def __init__(self, replica_keys: Sequence[bytes] = (), pause: int = 0, configuration: int = 0) -> None:
        self._replicas: Final = {key: replica for replica, key in enumerate(replica_keys)}
        self._keys: Final = tuple(replica_keys)
        self._pause: Final = pause
        """Minimum time between two recoveries of one replica, in microseconds of agreed time."""
        self._configuration: Final = configuration
        self.rows: dict[int, Recovery] = {}

    def replica_of(self, client: bytes) -> int | None:
        """Return the id of the replica with this public key, or None if it is not a replica's."""
        return self._replicas.get(client)

    def key_of(self, replica: int) -> bytes:
        """The key with which a replica signs its requests."""
        return self._keys[replica]

    def awaited(self, settings: Settings) -> int:
        """Return the sequence number at which all recoveries are complete. The cluster must reach it, with null
        requests if necessary (REC-4)."""
        return max((recovery_point(row.epoch, settings) for row in self.rows.values()), default=0)

    def under_way(self, low_watermark: int, settings: Settings) -> set[int]:
        """Return the replicas that may still be recovering, and so not voting: their recovery points are above
        *low_watermark*."""
        return {row.replica for row in self.rows.values() if recovery_point(row.epoch, settings) > low_watermark}

    def epoch_of(self, replica: int) -> int:
        """A replica's recovery epoch, according to the local table."""
        row = self.rows.get(replica)
        return 0 if row is None else row.epoch

    def doubt_epoch(self, replica: int, epoch: int, last_executed: int) -> str | None:
        """EPOCH-1: return the reason to refuse a message that a replica signed in *epoch*, or None."""
        present = self.epoch_of(replica)
        if epoch > max(present, last_executed):
            return AHEAD
        if epoch > present:
            return "of a recovery epoch that there is not"
        return OUTDATED if epoch < present else None

    def doubt_request(self, request: Request) -> str | None:
        """REC-1: return the reason to refuse a malformed or stale recovery request, or None."""
        if key_share_of(request, self._configuration) is None:
            return "of a replica, and none to recover"
        return None if self.is_new(request) else RECOVERED

    def is_new(self, request: Request) -> bool:
        """Whether this is a recovery request with a higher counter than the last."""
        replica = self.replica_of(request.client)
        row = None if replica is None else self.rows.get(replica)
        is_one = key_share_of(request, self._configuration) is not None
        return is_one and (row is None or request.timestamp > row.counter)

    def execute(self, request: Request, sequence_number: int, time: int) -> Recovery | None:
        """REC-1: execute a recovery request: raise its sender's epoch, and return the new row. Return None if the
        request is stale or too soon after the last recovery, so that neither replays nor a faulty replica can keep the
        cluster busy."""
        replica, key_share = self.replica_of(request.client), key_share_of(request, self._configuration)
        if replica is None or key_share is None or not self.is_new(request):
            return None
        last = self.rows.get(replica)
        if last is not None and last.time <= time < last.time + self._pause:  # TIME-4 ends the pause
            return None
        row = self.rows[replica] = Recovery(replica, sequence_number, request.timestamp, key_share, time)
        return row

    def encode(self) -> bytes:
        """The rows in the order of the replicas, as a checkpoint holds them."""
        return encode_recoveries(tuple(self.rows[replica] for replica in sorted(self.rows)))

    def restore(self, encoded: bytes) -> None:
        """Load the output of `encode`. Raises MalformedMessage."""
        self.rows = {row.replica: row for row in decode_recoveries(encoded)}
