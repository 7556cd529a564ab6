"""A replica's part in receipts: it signs what has committed (PROOF-1). Pure.

PROOF-2  Each client key gets a bounded number of answers in a second, and a bounded number of questions wait.
"""

from __future__ import annotations

from typing import Final, Generic, NamedTuple, Protocol, TypeVar

from quorate.auth.keys import KeyPair
from quorate.config import ClusterConfiguration
from quorate.core.attestation import Executed
from quorate.messages.proofs import Attest, Attestation, Declined
from quorate.proofs.receipt import statement

QUESTIONS_PER_SECOND: Final = 1000
QUESTIONS_BURST: Final = 200
QUESTIONS_MAX: Final = 1024
PATIENCE: Final = 250_000
"""A question waits so many microseconds for its batch to commit. Then the client has to ask again."""
_COST: Final = 1_000_000 // QUESTIONS_PER_SECOND
_CLIENTS_MAX: Final = 4096
_Asker = TypeVar("_Asker")


class Table(Protocol):
    """The part of `core.replica.Replica` that a notary needs."""

    @property
    def last_executed(self) -> int:
        """The highest sequence number that is committed and executed."""

    def look_up(self, question: Attest) -> Executed | int:
        """The request that a client asks about, or why it is declined."""


class _Waiting(NamedTuple):
    sequence_number: int
    until: int


class Notary(Generic[_Asker]):
    """Answers ATTEST. An asker is whatever the caller needs to send the answer."""

    def __init__(self, key_pair: KeyPair, configuration: ClusterConfiguration, table: Table) -> None:
        self._key_pair = key_pair
        self._domain = configuration.voting_domain()
        self._table = table
        self._paid_until: dict[bytes, int] = {}
        self._waiting: dict[tuple[_Asker, Attest], _Waiting] = {}

    @property
    def is_waiting(self) -> bool:
        """Whether `settle` has to be called after each turn."""
        return bool(self._waiting)

    def ask(self, asker: _Asker, question: Attest, now: int) -> Attestation | int | None:
        """The answer, or why it is `Declined`. None: `settle` will have it."""
        if not self._may_ask(question.client, now) or len(self._waiting) >= QUESTIONS_MAX:
            return Declined.LATER
        found = self._table.look_up(question)
        if isinstance(found, Executed) and found.sequence_number > self._table.last_executed:
            self._waiting[asker, question] = _Waiting(found.sequence_number, now + PATIENCE)
            return None
        return self._answer(found)

    def settle(self, now: int) -> list[tuple[_Asker, Attest, Attestation | int]]:
        """The answers to the questions whose wait is over. Each is looked up again, as another batch may have committed
        in the place of the tentative one."""
        executed = self._table.last_executed
        over = [key for key, one in self._waiting.items() if one.sequence_number <= executed or one.until <= now]
        for key in over:
            del self._waiting[key]
        return [(asker, question, self._answer(self._table.look_up(question))) for asker, question in over]

    def _answer(self, found: Executed | int) -> Attestation | int:
        if not isinstance(found, Executed):
            return found
        if found.sequence_number > self._table.last_executed:
            return Declined.LATER
        return Attestation(found.sequence_number, found.time, self._key_pair.sign(statement(self._domain, *found)))

    def _may_ask(self, client: bytes, now: int) -> bool:
        paid_until = max(now, self._paid_until.get(client, 0)) + _COST
        if paid_until > now + QUESTIONS_BURST * _COST:
            return False
        if len(self._paid_until) >= _CLIENTS_MAX:
            self._paid_until = {one: until for one, until in self._paid_until.items() if until > now}
        self._paid_until[client] = paid_until
        return True
