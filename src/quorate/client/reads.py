"""Client side of the read-only optimization (OSDI'99 5.1; facts 3.3): READs are multicast to all replicas. Pure.

RO-4  A result is believed if a quorum of replicas gave it alike, for one sequence number.
RO-7  An operation without such a result in time is ordered like any other. But replicas that are still executing a
      slow READ would then execute it twice. So while at most f have answered, the client probes them with INSPECT,
      which a busy replica cannot answer. The READ is lost once a quorum has answered two rounds of probes. Ordering
      needs a quorum too, so faulty replicas cannot prolong the wait.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from quorate.auth.authenticator import ClientAuthenticator
from quorate.client.pacing import FixedPacing
from quorate.client.session import SendRequest
from quorate.config import ClusterConfiguration
from quorate.core.quorum import Quorums, quorums_of
from quorate.messages.protocol import Inspect, Inspection
from quorate.messages.reads import Read, ReadReply

NONCE_BITS: Final = 62
"""Random bits in a process's first nonce, so that processes sharing a key do not collide."""
PATIENCE_MIN: Final = 1_000
"""Minimum wait for the remaining replicas after a quorum has answered without agreeing, in microseconds."""
PROBE_ROUNDS: Final = 2
"""Probe rounds before a READ counts as lost. The first probe can overtake a READ that is queued or throttled."""


class Answered(NamedTuple):
    """Effect: deliver the result of the operation at index *place* of a READ."""

    nonce: int
    place: int
    result: bytes


class ToBeOrdered(NamedTuple):
    """Effect: resubmit the operations at the indexes *places* of a READ as ordered requests."""

    nonce: int
    places: tuple[int, ...]


ReadEffect = SendRequest | Answered | ToBeOrdered


class Certificates:
    """The replies to one READ. Only each replica's first reply counts."""

    def __init__(self, quorums: Quorums) -> None:
        self._quorums = quorums
        self._replies: dict[int, ReadReply] = {}

    def __len__(self) -> int:
        return len(self._replies)

    def has(self, replica: int) -> bool:
        """Whether this replica has answered."""
        return replica in self._replies

    def take(self, reply: ReadReply) -> None:
        """Count an authentic answer."""
        self._replies.setdefault(reply.replica, reply)

    def best(self, place: int) -> tuple[int, bytes]:
        """Return (votes, result) for the best-supported result of the operation at index *place*.

        Replicas agree if their results are equal, and were equal at one sequence number that each of them has
        executed (RO-3, RO-4). Without that, a value that came, went and came back would look like one answer. A
        later read could then return the value in between.
        """
        answers = [
            (answer.result, answer.since, reply.sequence_number)
            for reply in self._replies.values()
            if place < len(reply.answers) and (answer := reply.answers[place]) is not None
        ]
        best = (0, b"")
        for result, number, _ in answers:
            agree = [since for other, since, until in answers if other == result and since <= number <= until]
            if len(agree) == len(answers):
                return len(agree), result
            best = max(best, (len(agree), result))
        return best

    def certified(self, place: int) -> bytes | None:
        """Return the result on which a quorum agrees for the operation at index *place*, or None (RO-4)."""
        count, result = self.best(place)
        return result if count >= self._quorums.quorum else None

    def is_hopeless(self, place: int) -> bool:
        """Whether no quorum can agree any more, whatever the missing replicas answer."""
        silent = self._quorums.replica_count - len(self)
        return self.best(place)[0] + silent < self._quorums.quorum


class _Reading:
    """A READ in progress."""

    __slots__ = ("certificates", "deadline", "open", "probe", "responsive", "rounds", "sent")

    def __init__(self, certificates: Certificates, places: int, sent: int, deadline: int) -> None:
        self.certificates = certificates
        self.open = list(range(places))
        """Indexes of the operations that have no result yet."""
        self.sent = sent
        self.deadline = deadline
        self.rounds = 0
        self.probe: int | None = None
        """The nonce of the current round of probes."""
        self.responsive: set[int] = set()
        """The replicas that have answered the current probe."""


class Reads:
    """The READs of one client that are in progress. Times are monotonic microseconds.

    A nonce is never used twice for one key. So an old answer of a replica is no answer to this READ."""

    def __init__(
        self,
        authenticator: ClientAuthenticator,
        configuration: ClusterConfiguration,
        first_nonce: int,
        pacing: FixedPacing | None = None,
        may_probe: Callable[[], bool] = lambda: False,
    ) -> None:
        """*may_probe* says whether a late READ may wait while replicas are probed (RO-7). If not, it is ordered."""
        self._authenticator = authenticator
        self._may_probe = may_probe
        self._quorums = quorums_of(configuration.replica_count)
        self._everyone = tuple(range(configuration.replica_count))
        self._pacing = pacing or FixedPacing(configuration)
        self._next_nonce = first_nonce
        self._readings: dict[int, _Reading] = {}
        self._effects: list[ReadEffect] = []

    def __len__(self) -> int:
        return len(self._readings)

    @property
    def patience(self) -> int:
        """The READ timeout in microseconds (LINK-6)."""
        return self._pacing.interval()

    def begin(self, operations: tuple[bytes, ...], now: int) -> int:
        """Send a READ to all replicas, and return its nonce."""
        nonce = self.lend()
        self.take_back(nonce, len(operations), now)
        frame = self._authenticator.seal_read(Read(self._authenticator.client_id, nonce, operations))
        self._effects.append(SendRequest(self._everyone, frame))
        return nonce

    def follow(self, configuration: ClusterConfiguration) -> None:
        """Switch to a later configuration. READs in progress fall back to ordering."""
        self._effects += [ToBeOrdered(nonce, tuple(reading.open)) for nonce, reading in self._readings.items()]
        self._readings.clear()
        self._quorums = quorums_of(configuration.replica_count)
        self._everyone = tuple(range(configuration.replica_count))

    def lend(self) -> int:
        """Allocate a nonce without tracking it, as for a READ that the native mailbox sends."""
        self._next_nonce += 1
        return self._next_nonce - 1

    def take_back(self, nonce: int, places: int, sent: int) -> None:
        """Start tracking a READ of *places* operations that was sent at time *sent*."""
        self._readings[nonce] = _Reading(Certificates(self._quorums), places, sent, sent + self.patience)

    def is_under_way(self, nonce: int) -> bool:
        """Whether this READ still has a pending operation."""
        return nonce in self._readings

    def abandon(self, nonce: int) -> int:
        """Give up a READ for which nobody waits. Returns how many of its operations have no result."""
        return len(self._readings.pop(nonce).open)

    def awaits(self, reply: ReadReply) -> bool:
        """Whether a reply is still needed, and so worth verifying."""
        reading = self._readings.get(reply.nonce)
        return reading is not None and not reading.certificates.has(reply.replica)

    def receive(self, reply: ReadReply, now: int) -> None:
        """Record an authenticated reply. `settle` evaluates it."""
        reading = self._readings.get(reply.nonce)
        if reading is None or reading.certificates.has(reply.replica):
            return
        reading.certificates.take(reply)
        if len(reading.certificates) == self._quorums.weak and self._may_probe():
            # A correct replica has finished. The others get as long again.
            reading.probe, reading.deadline = None, reading.sent + max(self.patience, 2 * (now - reading.sent))
        if len(reading.certificates) == self._quorums.quorum:
            # A straggler may still complete the certificate, but gets only as long again as the quorum took.
            reading.deadline = min(reading.deadline, now + max(PATIENCE_MIN, now - reading.sent))

    def receive_probe(self, inspection: Inspection, now: int) -> None:
        """Record a verified INSPECTION if it answers the liveness probe of a late READ (RO-7)."""
        for reading in self._readings.values():
            if reading.probe == inspection.nonce:
                reading.responsive.add(inspection.replica)
                if self._is_lost(reading):
                    reading.deadline = now

    def next_deadline(self) -> int | None:
        """When to call `settle` if no reply arrives first."""
        return min((reading.deadline for reading in self._readings.values()), default=None)

    def settle(self, now: int) -> list[ReadEffect]:
        """Evaluate replies and deadlines, and return the resulting effects."""
        for nonce, reading in list(self._readings.items()):
            self._conclude(nonce, reading, now)
        effects, self._effects = self._effects, []
        return effects

    def _is_lost(self, reading: _Reading) -> bool:
        return reading.rounds == PROBE_ROUNDS and len(reading.responsive) >= self._quorums.quorum

    def _probe(self, reading: _Reading, now: int) -> None:
        """Start the next round of probes, or repeat the current one: a link may have lost them."""
        if reading.probe is None or len(reading.responsive) >= self._quorums.quorum:
            reading.probe, reading.responsive = self.lend(), set()
            reading.rounds += 1
        probe = Inspect(self._authenticator.client_id, reading.probe)
        for replica in self._everyone:
            if replica not in reading.responsive:
                self._effects.append(SendRequest((replica,), self._authenticator.seal_question(probe, replica)))
        reading.deadline = now + self.patience

    def _conclude(self, nonce: int, reading: _Reading, now: int) -> None:
        certificates, missing = reading.certificates, []
        is_unanswered = now >= reading.deadline and len(certificates) < self._quorums.weak
        if is_unanswered and not self._is_lost(reading) and self._may_probe():
            self._probe(reading, now)
        if now < reading.deadline and len(certificates) <= self._quorums.replica_count - self._quorums.quorum:
            return  # too few replies to decide anything
        for place in reading.open:
            result = certificates.certified(place)
            if result is None:
                missing.append(place)
            else:
                self._effects.append(Answered(nonce, place, result))
        reading.open = missing
        if now >= reading.deadline or all(map(certificates.is_hopeless, missing)):
            del self._readings[nonce]
            if missing:
                self._effects.append(ToBeOrdered(nonce, tuple(missing)))
