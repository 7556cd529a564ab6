"""Signs receipts for committed requests, at a replica (PROOF-1). Pure.

PROOF-2  ATTEST requests are rate-limited per client key, and the number that may wait is bounded.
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
"""Microseconds that an ATTEST waits for its batch to commit. After that the client must retry."""
_CLIENTS_MAX: Final = 4096
_Asker = TypeVar("_Asker")


class Table(Protocol):
    """The part of `core.replica.Replica` that a signer needs."""

    @property
    def last_executed(self) -> int:
        """The highest sequence number that is committed and executed."""

    def look_up(self, question: Attest) -> Executed | int:
        """Return the executed request that an ATTEST refers to, or a `Declined` code."""

    def stands(self, question: Attest, executed: Executed) -> bool:
        """Whether the execution found by `look_up` has not been rolled back since."""


class RateLimit:
    """A per-client rate limiter that allows bursts."""

    def __init__(self, per_second: int, burst: int) -> None:
        self._cost = 1_000_000 // per_second
        self._credit = burst * self._cost
        self._paid_until: dict[bytes, int] = {}

    def admits(self, client: bytes, now: int) -> bool:
        """Count a request and return True, or return False if the client is over its limit."""
        paid_until = max(now, self._paid_until.get(client, 0)) + self._cost
        if paid_until > now + self._credit:
            return False
        if len(self._paid_until) >= _CLIENTS_MAX:
            self._paid_until = {one: until for one, until in self._paid_until.items() if until > now}
        self._paid_until[client] = paid_until
        return True


class _Waiting(NamedTuple):
    found: Executed
    until: int


class ReceiptSigner(Generic[_Asker]):
    """Answers ATTEST requests. An asker is an opaque value that the caller uses to route the answer."""

    def __init__(self, key_pair: KeyPair, configuration: ClusterConfiguration, table: Table) -> None:
        self._key_pair = key_pair
        self._domain = configuration.voting_domain()
        self._table = table
        self._limit = RateLimit(QUESTIONS_PER_SECOND, QUESTIONS_BURST)
        self._waiting: dict[tuple[_Asker, Attest], _Waiting] = {}

    @property
    def is_waiting(self) -> bool:
        """Whether requests are waiting, so that `settle` must be called after each event loop turn."""
        return bool(self._waiting)

    def ask(self, asker: _Asker, question: Attest, now: int) -> Attestation | int | None:
        """Return an attestation, a `Declined` code, or None if the answer is deferred to `settle`."""
        if not self._limit.admits(question.client, now) or len(self._waiting) >= QUESTIONS_MAX:
            return Declined.LATER
        found = self._table.look_up(question)
        if not isinstance(found, Executed):
            return found
        if found.sequence_number <= self._table.last_executed:
            return self._sign(found)
        self._waiting[asker, question] = _Waiting(found, now + PATIENCE)
        return None

    def settle(self, now: int) -> list[tuple[_Asker, Attest, Attestation | int]]:
        """Answer the waiting requests whose sequence number has committed or whose wait has timed out.

        A request is declined if another batch committed in place of its tentative one.
        """
        answers: list[tuple[_Asker, Attest, Attestation | int]] = []
        last_executed = self._table.last_executed
        for (asker, question), (found, until) in list(self._waiting.items()):
            is_decided = found.sequence_number <= last_executed
            if is_decided or now >= until:
                del self._waiting[asker, question]
                stands = is_decided and self._table.stands(question, found)
                answers.append((asker, question, self._sign(found) if stands else Declined.LATER))
        return answers

    def _sign(self, found: Executed) -> Attestation:
        return Attestation(found.sequence_number, found.time, self._key_pair.sign(statement(self._domain, *found)))
