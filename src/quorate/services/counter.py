"""A counter: the smallest service, and the example to start from."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from quorate.core.ports import Context
from quorate.services.registry import Description
from quorate.services.table import TableService
from quorate.state import Shape

if TYPE_CHECKING:
    from random import Random

_TOTAL = b"total"


class CounterService(TableService):
    """A counter. The operation `add N` adds an integer, and `get` asks for the total. Both answer with the total in
    decimal digits."""

    shape = Shape(bits=1, levels=1)

    def execute(self, operation: bytes, context: Context) -> bytes:
        """Apply *operation* and return the total, or `error: ` and a reason if it is invalid."""
        total: int = self.table.get(_TOTAL) or 0
        match operation.split():
            case [b"add", number]:
                try:
                    total += int(number)
                except ValueError:
                    return b"error: add takes an integer"
                # Python's integers have no limit, stored ones have: 64 bits.
                if not -(2**63) <= total < 2**63:
                    return b"error: the total would not fit 64 bits"
                self.table.put(_TOTAL, total)
                return b"%d" % total
            case [b"get"]:
                return b"%d" % total
            case _:
                return b"error: the operations are `add N` and `get`"

    def query(self, operation: bytes, context: Context) -> bytes | None:
        """Answer `get` at once. Everything else has to be ordered."""
        return self.execute(operation, context) if operation.split() == [b"get"] else None

    def runs_on_full_disk(self, operation: bytes) -> bool:
        """Return True: all operations may run on a nearly full disk, as the state does not grow."""
        return True

    def only_reads(self, operation: bytes) -> bool:
        """Whether *operation* is read-only: anything but `add` is."""
        return operation.split()[:1] != [b"add"]


def _sample_operation(random: Random) -> bytes:
    return random.choice((b"get", b"add %d" % random.randint(-9, 9), b"add many"))


DESCRIPTION: Final = Description(service="quorate.services.counter:CounterService", sample_operation=_sample_operation)
