"""The operation history of a chaos run, as pure data that can be checked and saved."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import Final, NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from quorate.errors import RequestFailed
from quorate.lab.sim.linearizability import END_OF_TIME, Call
from quorate.lab.sim.register import ABSENT, key_of

ACCOUNTS: Final = 3
"""How many accounts a ledger has. Transfers move amounts between them, so the sum is always zero."""


class OperationRecord(Struct, frozen=True):
    """The record of one operation, in the format of `sim.register`. Times are monotonic microseconds."""

    caller: str
    operation: str
    invoked: int
    returned: int | None = None
    """Completion time, or None if the outcome is unknown."""
    result: str | None = None
    balances: tuple[int, ...] | None = None
    """If the operation reads a ledger: the balances of its accounts at the same instant."""
    failure: str = ""
    """Why the outcome is unknown."""
    error_type: str = ""
    """The class name of the error, if the caller got one."""

    def failed(self, error: BaseException) -> OperationRecord:
        """Return a copy of this record, marked as failed with *error*."""
        if not isinstance(error, RequestFailed):
            return replace(self, failure="the caller stopped waiting")
        return replace(self, failure=str(error), error_type=type(error).__name__)

    @property
    def key(self) -> str:
        """The register that the operation is about."""
        return key_of(self.operation.encode()).decode()

    @property
    def verb(self) -> str:
        """What the operation does, for example `append`."""
        return self.operation.partition(" ")[0]

    @property
    def words(self) -> list[str]:
        """The arguments of the operation."""
        return self.operation.split(" ")[2:]

    @property
    def call(self) -> Call:
        """Convert to the linearizability checker's `Call`."""
        results = None if self.result is None else (self.result.encode(),)
        returned = END_OF_TIME if self.returned is None else self.returned
        return Call(self.caller, self.invoked, returned, (self.operation.encode(),), results)


class Transfer(NamedTuple):
    """An amount that moves from one account to another. It is appended to the ledger in the same transaction."""

    name: str
    """The transfer's unique id."""
    source: int
    target: int
    amount: int

    def __str__(self) -> str:
        return f"{self.name}:{self.source}:{self.target}:{self.amount}."


def entries_in(text: str) -> list[str]:
    """The texts that were appended to a register. Each ends with a full stop."""
    return [f"{entry}." for entry in text.split(".") if entry not in ("", ABSENT.decode())]


def transfers_in(ledger: str) -> list[Transfer]:
    """The transfers in the text of a ledger."""
    found = []
    for entry in entries_in(ledger):
        name, source, target, amount = entry.removesuffix(".").split(":")
        found.append(Transfer(name, int(source), int(target), int(amount)))
    return found


ADDENDS: Final = 31
"""Additions per counter. Each adds a distinct power of four, so the sum shows how often each was applied."""


def addend(number: int) -> int:
    """The number that is added to a counter by its n-th addition."""
    return 1 << 2 * number


def addends_in(total: str) -> list[int]:
    """Decompose a counter's total into its addends, with repeats."""
    value = 0 if total == ABSENT.decode() else int(total)
    return [addend(number) for number in range(ADDENDS + 1) for _ in range(value // addend(number) % 4)]


def balances_of(ledger: str) -> tuple[int, ...]:
    """The balances of the accounts after all transfers in the text of a ledger."""
    balances = [0] * ACCOUNTS
    for transfer in transfers_in(ledger):
        balances[transfer.source] -= transfer.amount
        balances[transfer.target] += transfer.amount
    return tuple(balances)


def by_key(records: Sequence[OperationRecord]) -> dict[str, list[OperationRecord]]:
    """The operations on each register."""
    found: defaultdict[str, list[OperationRecord]] = defaultdict(list)
    for record in records:
        found[record.key].append(record)
    return dict(found)
