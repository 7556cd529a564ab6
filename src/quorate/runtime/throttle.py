"""Holds back the messages of heavy connections before the core sees them.

To the core a held message is still in the network, so no timer runs for it. What replicas send is never held. So a
backup that lets a request in passes it on as usual, and the primary cannot be blamed for its own copy.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Final, NamedTuple

from quorate.core.meter import AWAIT, REQUEST, Meter
from quorate.errors import AuthenticationFailed, MalformedMessage
from quorate.messages.codec import decode, decode_envelope
from quorate.messages.digests import request_digest
from quorate.messages.proofs import Attest, FetchEvidence
from quorate.messages.protocol import OPERATIONS_MAX, Request
from quorate.messages.reads import ADVICE_LASTS, Await, Read
from quorate.runtime.accounts import DEBT_MAX, Accounts
from quorate.runtime.ports import Link

CHARGED: Final = (Request, Read, Await, Attest, FetchEvidence)
QUANTUM: Final = 2000
"""Microseconds of throttled work admitted at a time."""
SLACK: Final = 1000
"""Minimum wait in microseconds. The event loop's timers are late by about as much."""
OPERATION_OVERHEAD: Final = 3
"""Microseconds charged per operation for decoding, authenticating and sending. The meter misses this time, which
exceeds that of a native GET."""
FLOOD_FRAMES: Final = 8
FLOOD_FACTOR: Final = 3
"""Cost multiplier for a connection with over `FLOOD_FRAMES` held frames. Such a client ignores the throttling advice,
so it pays for the time spent queueing its frames."""
FRAME_WORK_MIN: Final = 50
READ_AGE_MAX: Final = 500_000
"""Microseconds after which a held READ is dropped: other replicas have answered it, or its client has had it
ordered."""
BYTES_PER_KEY_MAX: Final = 64 << 20
FRAME_OVERHEAD: Final = 256


class _Held(NamedTuple):
    frame: bytes
    since: int
    is_read: bool = False
    digest: bytes = b""
    """The request digest. Empty for other messages."""


class Throttle:
    """Tracks the work that each client causes at a replica, and queues the frames of heavy clients."""

    def __init__(
        self,
        meter: Meter,
        origin: Callable[[bytes, bool, int], Link | None],
        proposed: Callable[[], Iterable[bytes]],
        advice: Callable[[bytes, int], bytes],
    ) -> None:
        """*origin* is `Roster.origin`, and *proposed* is `Replica.parked_requests`. *advice* makes the frame that
        tells a client how many operations to put into a message."""
        self.meter: Final = meter
        self._origin = origin
        self._proposed = proposed
        self._advice = advice
        self.accounts: Final[Accounts[Link]] = Accounts()
        self._queues: dict[Link, deque[_Held]] = {}
        self._requests: dict[bytes, tuple[Link, _Held]] = {}
        self._bytes: Counter[bytes] = Counter()
        self._busy_until = 0
        """Estimated completion time of the last admitted requests and READs. Their measured cost may arrive only
        later."""
        self._advise_at = 0
        self.held_messages = 0
        """Number of messages delayed so far."""

    def admit(self, arrived: list[tuple[Link, bytes]], now: int) -> list[tuple[Link, bytes]]:
        """Return the frames to process in this event loop turn, from new arrivals and held frames."""
        if not self.meter.throttled and not self._queues:
            return arrived
        return [(link, frame) for link, frame in arrived if not self._hold(link, frame, now)] + self._release(now)

    def _hold(self, link: Link, frame: bytes, now: int) -> bool:
        """Queue a frame, or drop it if its client's queue is full. Return False if it need not wait."""
        if not (link in self._queues or self.accounts.is_heavy(link.peer.public_key, link)):
            return False
        try:
            payload = decode_envelope(frame).payload
            kind = type(decode(payload))
            if kind not in CHARGED:
                return False
            held = _Held(frame, now, kind is Read, request_digest(payload) if kind is Request else b"")
        except MalformedMessage:
            held = _Held(frame, now)
        if self._bytes[link.peer.public_key] >= BYTES_PER_KEY_MAX:
            self.held_messages += 1
            return True
        self._bytes[link.peer.public_key] += len(frame) + FRAME_OVERHEAD
        self._queues.setdefault(link, deque()).append(held)
        if held.digest:
            self._requests[held.digest] = link, held
        return True

    def _release(self, now: int) -> list[tuple[Link, bytes]]:
        """Release the requests that a proposal is waiting for, and about one quantum of work if due. The least-served
        connections go first."""
        released = [self._take(link, held, now) for link, held in self._needed()]
        if not self._queues or now < self._resume_at():
            return released
        accounts = {link: self.accounts.of(link.peer.public_key, link) for link in self._queues}
        line, work = deque(sorted(accounts, key=lambda link: accounts[link].work)), 0
        while line:
            link = line.popleft()
            expected = max(FRAME_WORK_MIN, int(accounts[link].work / max(1, accounts[link].charges)))
            if work and work + expected > QUANTUM:
                break
            held = self._queues[link][0]
            taken = self._take(link, held, now)
            if not held.is_read or now - held.since < READ_AGE_MAX:
                released.append(taken)
                work += expected
                if held.is_read or held.digest:
                    self._busy_until = now + min(work, DEBT_MAX)
            if link in self._queues:
                line.append(link)
        return released

    def next_release(self, now: int) -> int | None:
        """When to call `admit` if nothing arrives first, or None if nothing is held."""
        if not self._queues:
            return None
        return now if self._needed() else self._resume_at()

    def settle(self, now: int) -> None:
        """Charge the work measured by the core to client accounts, and advise heavy connections of a batch size."""
        accounts, charges = self.accounts, self.meter.charges
        if accounts.review(now):
            self._advise(now)
        for key, kind, number, operations, work in charges:
            if kind == REQUEST:
                self.meter.interval_work += work
            link = self._origin(key, kind == REQUEST, number)
            backlog = 0 if link is None or kind == AWAIT else len(self._queues.get(link, ()))
            factor = FLOOD_FACTOR if backlog > FLOOD_FRAMES else 1
            accounts.charge(key, link, work + OPERATION_OVERHEAD * operations, now, factor, operations)
            if kind != AWAIT:
                accounts.note_activity(key, link, now)
                if accounts.is_heavy(key, link):
                    self._busy_until = 0  # the measured work replaces the estimate
        charges.clear()
        self.meter.throttled, self.meter.is_contended = accounts.throttled, accounts.is_contended(now)

    def charge_reception(self, link: Link, began: int, now: int) -> None:
        """Charge a client for the time spent receiving its frame, since *began* on the meter's clock."""
        self.accounts.charge(link.peer.public_key, link, self.meter.now() - began, now)

    def discard(self, link: Link) -> None:
        """Forget a link that is closed."""
        while link in self._queues:
            self._remove(link, self._queues[link][0])
        self.accounts.close(link.peer.public_key, link)

    def _resume_at(self) -> int:
        return self.accounts.resume_at(self._busy_until) - SLACK

    def _needed(self) -> list[tuple[Link, _Held]]:
        digests = set(self._proposed()) if self._requests else ()
        return [self._requests[digest] for digest in digests if digest in self._requests]

    def _take(self, link: Link, held: _Held, now: int) -> tuple[Link, bytes]:
        self._remove(link, held)
        self.held_messages += now > held.since
        return link, held.frame

    def _remove(self, link: Link, held: _Held) -> None:
        self._queues[link].remove(held)
        if not self._queues[link]:
            del self._queues[link]
        self._requests.pop(held.digest, None)
        self._bytes[link.peer.public_key] -= len(held.frame) + FRAME_OVERHEAD

    def _advise(self, now: int) -> None:
        if now < self._advise_at:
            return
        for link, account in self.accounts.heavy_connections.items():
            self._advise_at = now + ADVICE_LASTS // 3
            # A distant client could not use its share with one quantum in each round trip.
            work = max(QUANTUM, (link.round_trip or 0) * 1e6 / 2)
            operations = min(max(1, round(work * account.operations / account.work)), OPERATIONS_MAX)
            with suppress(AuthenticationFailed):  # its key is good for signatures only
                link.send(self._advice(link.peer.public_key, operations))
