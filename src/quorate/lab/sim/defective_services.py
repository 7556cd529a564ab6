"""Test services with typical bugs. The group must stay live and consistent despite them (GUARD-1 to GUARD-3).

Each operation of `RaisingService` is `VERB KEY`. It increments the counter at KEY before triggering the bug, so a
replica that undoes or repeats the operation diverges from the others.
"""

from __future__ import annotations

from random import Random
from typing import Final, cast

from quorate.core.ports import Context
from quorate.errors import NotReady
from quorate.services.table import TableService
from quorate.state import Shape

DEADLINE: Final = b"deadline"
PAUSE: Final = 20_000
"""Delay from the operation `later` to its tick, in microseconds of agreed time."""
LARGE: Final = 4096
"""Size of the oversized result, in bytes. It fits no reply, since `reply_bytes_max` is 1024."""
PIECE: Final = b"x" * 100_000
PILE_MAX: Final = 14 * len(PIECE)
"""Maximum value size: 1.4 MB, more than a frame holds if `batch_bytes_max` is 512 KiB."""
_VERBS: Final = ("count", "count", "half", "text", "large", "store", "nest", "memory", "checkpoint", "later")


class Shortage(NotReady):
    """A failure that passes. A MemoryError would replace the process, and come at the first attempt of each."""


class Defect(Exception):
    """The error that the service raises."""


class RaisingService(TableService):
    """A service that raises, returns non-bytes results, lacks resources, and sometimes fails to checkpoint."""

    shape = Shape(bits=2, levels=2)
    may_raise = True
    """Tells the simulator's checker that exceptions from this service are not violations."""
    has_transient_faults = True
    """Whether the service sometimes raises `Shortage` or fails a checkpoint. Neither affects results."""

    def __init__(self) -> None:
        self._tries = 0
        self._refuses_checkpoint = False

    def sample_operation(self, random: Random) -> bytes:
        """Generate a random operation for a simulated client."""
        return f"{random.choice(_VERBS)} k{random.randrange(3)}".encode()

    def execute(self, operation: bytes, context: Context) -> bytes:
        """Increment the key's counter, then fail in the way that the operation names."""
        verb, _, key = operation.partition(b" ")
        if verb == b"memory" and self.has_transient_faults:
            # Fail on this replica only, at attempts 1, 2, 4, 8... It rolls back and retries the batch.
            self._tries += 1
            if self._tries.bit_count() == 1:
                raise Shortage
        total = (self.table.get(key) or 0) + 1
        self.table.put(key, total)
        match verb:
            case b"half":
                raise Defect("after the first of two changes")
            case b"text":
                return cast(bytes, str(total))
            case b"large":
                return b"~" * LARGE
            case b"store":
                self.table.put(key, 1 << 70)  # too large to encode
            case b"nest":
                self._nest()
            case b"checkpoint":
                self._refuses_checkpoint = self.has_transient_faults
            case b"later":
                self.table.put(DEADLINE, context.time + PAUSE)
        return b"%d" % total

    def _nest(self) -> None:
        self._nest()

    def checkpoint(self, sequence_number: int) -> bytes | None:
        """Take a checkpoint, but raise on the first attempt after each `checkpoint` operation."""
        if self._refuses_checkpoint:
            self._refuses_checkpoint = False
            raise Defect("no checkpoint at the first try")
        return super().checkpoint(sequence_number)

    def next_deadline(self) -> int | None:
        """Return the deadline set by the operation `later`."""
        deadline: int | None = self.table.get(DEADLINE)
        return deadline

    def tick(self, context: Context) -> None:
        """Count the tick, and then fail."""
        self.table.delete(DEADLINE)
        self.table.put(b"ticks", (self.table.get(b"ticks") or 0) + 1)
        raise Defect("at the end of a tick")


class PilingService(TableService):
    """A test service whose values grow larger than the maximum frame size."""

    shape = Shape(bits=2, levels=2)

    def sample_operation(self, random: Random) -> bytes:
        """Generate a random operation for a simulated client."""
        verb = random.choice(("pile", "size"))
        return f"{verb} k{random.randrange(2)} ".encode() + (PIECE if verb == "pile" else b"")

    def only_reads(self, operation: bytes) -> bool:
        """Whether the operation changes nothing: everything but `pile`."""
        return operation.startswith(b"size ")

    def execute(self, operation: bytes, context: Context) -> bytes:
        """Return the size of a key's value. `pile` first appends to it, or restarts it once it reaches `PILE_MAX`."""
        verb, key, piece = operation.split(b" ", 2)
        value: bytes = self.table.get(key) or b""
        if verb == b"pile":
            value = piece if len(value) >= PILE_MAX else value + piece
            self.table.put(key, value)
        return b"%d" % len(value)
