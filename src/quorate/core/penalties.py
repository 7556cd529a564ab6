"""The replicated table of the keys whose operations were dropped.

STUCK-9  From a key's second dropped operation on, it is suspended from that operation's methods, each time for twice as
         long. Its other methods still run, as a gateway's users share one key.

The durations are constants, because `call_cpu_ms` may differ between replicas. Times are agreed times.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final, NamedTuple

import msgspec

from quorate.core.agreed_time import SECOND
from quorate.messages.codec import decode_as

FIRST_SUSPENSION: Final = 5 * 60 * SECOND
SUSPENSION_MAX: Final = 24 * 3600 * SECOND
PROBATION: Final = 3600 * SECOND
"""How long a key's drops are remembered after the last one, and after its suspensions have ended."""
KEYS_MAX: Final = 128
"""Beyond this number of keys, the record that would end first is forgotten."""
METHODS_MAX: Final = 16
"""A key that would be suspended from more methods is suspended from `ALL_CALLS`."""
NAME_LENGTH_MAX: Final = 80
ALL_CALLS: Final = "all calls"
CONCURRENT_CALLS: Final = "concurrent calls"
"""A key that is suspended from these gets one operation and one timer in a batch (STUCK-8)."""


class Penalty(NamedTuple):
    """One key's record."""

    drops: int
    forgotten_at: int
    suspended: dict[str, int]
    """When each suspension ends, by the name of its method."""


class Penalties:
    """The penalties, by key."""

    def __init__(self) -> None:
        self.rows: dict[bytes, Penalty] = {}

    def suspensions(self, client: bytes, time: int) -> dict[str, int]:
        """Return a key's suspensions that are in force at *time*, each with its end."""
        row = self.rows.get(client)
        return {} if row is None else {name: ends for name, ends in row.suspended.items() if time < ends}

    def expire(self, client: bytes, time: int) -> Collection[str]:
        """Remove a key's suspensions that have ended, and return the others.

        The native core leaves a key to Python while it has any, so both remove them at the same request."""
        if (row := self.rows.get(client)) is None:
            return ()
        row = self.rows[client] = row._replace(suspended=self.suspensions(client, time))
        return row.suspended

    def note_drop(self, client: bytes, methods: Iterable[str], time: int, *, spares_first: bool = True) -> None:
        """Count a drop against a key, and suspend it from *methods* unless this is its first one."""
        self.rows = {key: row for key, row in self.rows.items() if time < row.forgotten_at}
        suspended = self.suspensions(client, time)
        drops, forgotten_at, _ = self.rows.pop(client, Penalty(0, 0, {}))
        ends = time
        if drops or not spares_first:
            ends += min(FIRST_SUSPENSION << min(max(drops - 1, 0), 32), SUSPENSION_MAX)
            suspended |= {name[:NAME_LENGTH_MAX]: ends for name in methods}
        if len(suspended) > METHODS_MAX:
            suspended = {ALL_CALLS: ends}
        if len(self.rows) >= KEYS_MAX:
            del self.rows[min(self.rows, key=lambda key: self.rows[key].forgotten_at)]
        self.rows[client] = Penalty(drops + 1, max(forgotten_at, ends + PROBATION), suspended)

    def lift(self) -> None:
        """Forget all records."""
        self.rows = {}

    def time_set_back(self, microseconds: int) -> None:
        """TIME-4: move all ends back along with the agreed time."""
        for client, (drops, forgotten_at, suspended) in self.rows.items():
            moved = {name: ends - microseconds for name, ends in suspended.items()}
            self.rows[client] = Penalty(drops, forgotten_at - microseconds, moved)

    def encode(self) -> bytes:
        """Encode the table for a checkpoint. An unused table is empty, which preserves older versions' digests."""
        return msgspec.msgpack.encode(self.rows) if self.rows else b""

    def restore(self, encoded: bytes) -> None:
        """Load the output of `encode`. Raises MalformedMessage."""
        decode = msgspec.msgpack.Decoder(dict[bytes, Penalty]).decode
        self.rows = decode_as(decode, encoded, "a table of penalties") if encoded else {}


def includes(suspended: Collection[str], methods: Iterable[str]) -> bool:
    """Whether these suspensions forbid an operation that calls *methods*."""
    return ALL_CALLS in suspended or any(name[:NAME_LENGTH_MAX] in suspended for name in methods)
