"""The message log: what a replica has received and sent for each sequence number in its window (OSDI'99 4.2, 4.3).

A slot records facts, and `normal_case.advance` draws the conclusions. Each sender has at most one vote of a kind.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import IntEnum
from typing import Final, NamedTuple

from quorate.core.quorum import Quorums
from quorate.errors import MalformedMessage, require
from quorate.messages.codec import decode, decode_batch, decode_envelope, encode_batch
from quorate.messages.digests import DIGEST_BYTES, NULL_DIGEST, batch_digest, request_digest
from quorate.messages.protocol import Batch, PreparedClaim, Request

HISTORY_BYTES_MAX: Final = 64 << 20
"""Maximum bytes of batches kept below the low watermark for lagging replicas."""
NO_VIEW: Final = -1


@dataclass(slots=True, unsafe_hash=True)
class OpenBatch:
    """A batch whose digest was computed from its contents. Whether its requests are authentic is not known yet.

    The log holds batches long after their execution, so each request is stored only as its frame, and decoded on
    demand."""

    digest: bytes
    time: int
    frames: tuple[bytes, ...]
    digests: tuple[bytes, ...]
    size: int
    """Size as received. `data` uses the shortest encoding, and may be smaller."""
    decoded: tuple[Request, ...] | None = field(default=None, compare=False)
    """The decoded requests, cached from first use until execution."""

    @property
    def requests(self) -> tuple[Request, ...]:
        """The decoded requests."""
        if self.decoded is None:
            self.decoded = tuple([_request_of(decode_envelope(frame).payload) for frame in self.frames])
        return self.decoded

    @property
    def data(self) -> bytes:
        """The encoded batch, for the network and for storage."""
        return encode_batch(Batch(self.time, self.frames))


class Slim(NamedTuple):
    """A decoded PRE-PREPARE attachment in which digests replace large requests (SEP-1)."""

    digest: bytes
    time: int
    entries: tuple[bytes, ...]
    """Requests and digests, in order."""
    requests: tuple[Request, ...]
    frames: tuple[bytes, ...]
    """The inlined requests."""
    digests: tuple[bytes, ...]
    """The digests of all requests."""
    data: bytes

    @property
    def size(self) -> int:
        """Size in bytes, excluding separately transmitted requests."""
        return len(self.data)


def open_batch(data: bytes) -> OpenBatch:
    """Decode a batch and compute its digest. Raises MalformedMessage."""
    batch = open_proposal(data)
    if isinstance(batch, Slim):
        raise MalformedMessage("a batch holds its requests; digests stand beside a PRE-PREPARE only")
    return batch


def open_proposal(data: bytes) -> OpenBatch | Slim:
    """Decode a PRE-PREPARE's attachment (SEP-1). Raises MalformedMessage."""
    batch = decode_batch(data)
    requests: list[Request] = []
    frames: list[bytes] = []
    digests: list[bytes] = []
    for entry in batch.requests:
        if len(entry) == DIGEST_BYTES:  # every request is longer than a digest
            digests.append(entry)
            continue
        payload = decode_envelope(entry).payload
        requests.append(_request_of(payload))
        frames.append(entry)
        digests.append(request_digest(payload))
    digest, known, all_digests = batch_digest(batch.time, digests), tuple(requests), tuple(digests)
    if len(frames) == len(digests):
        return OpenBatch(digest, batch.time, batch.requests, all_digests, len(data), known)
    return Slim(digest, batch.time, batch.requests, known, tuple(frames), all_digests, data)


def _request_of(payload: bytes) -> Request:
    request = decode(payload)
    if not isinstance(request, Request):
        raise MalformedMessage(f"a batch orders requests, not a {type(request).__name__}")
    return request


class Vote(NamedTuple):
    """A PREPARE or COMMIT of one sender. Its frame is kept only where certificates are needed."""

    view: int
    digest: bytes
    frame: bytes


class Phase(IntEnum):
    """A slot's protocol phase in its view. Within a view it never goes back."""

    EMPTY = 0
    PRE_PREPARED = 1
    PREPARED = 2
    COMMITTED = 3


class Slot:
    """One sequence number: the digest that was accepted for it in the current view, and the votes of that view."""

    __slots__ = (
        "claims",
        "commits",
        "committed",
        "decided",
        "digest",
        "early_commits",
        "early_prepares",
        "frame",
        "parked",
        "phase",
        "prepares",
        "proposal",
        "sequence_number",
    )

    def __init__(self, sequence_number: int) -> None:
        self.sequence_number = sequence_number
        self.digest: bytes | None = None
        self.phase = Phase.EMPTY
        self.frame = b""
        """The PRE-PREPARE as it came, with its batch; empty if a NEW-VIEW chose the digest."""
        self.proposal = b""
        """The primary's signed PRE-PREPARE without its batch. Empty if replicas use MACs."""
        self.prepares: dict[int, Vote] = {}
        self.commits: dict[int, Vote] = {}
        self.early_prepares: dict[int, Vote] = {}
        """Votes for views that are not entered yet: the newest of each sender (VOTE-1)."""
        self.early_commits: dict[int, Vote] = {}
        self.parked: Parked | None = None
        self.decided: bytes | None = None
        """The committed digest, known locally or from f + 1 peers' claims. It stays when the view changes."""
        self.committed: bytes | None = None
        """The digest that reached committed-local here. Every later view keeps it."""
        self.claims: dict[int, bytes] = {}

    def prepared_by(self, digest: bytes) -> set[int]:
        """The replicas whose PREPARE names this digest."""
        return {sender for sender, vote in self.prepares.items() if vote.digest == digest}

    def enter_view(self, view: int) -> None:
        """Forget the votes of the old view, and count those that came early for *view*."""
        self.digest = None
        self.phase = Phase.EMPTY
        self.frame = b""
        self.proposal = b""
        self.parked = None
        self.prepares = {sender: vote for sender, vote in self.early_prepares.items() if vote.view == view}
        self.commits = {sender: vote for sender, vote in self.early_commits.items() if vote.view == view}
        self.early_prepares = {s: vote for s, vote in self.early_prepares.items() if vote.view > view}
        self.early_commits = {s: vote for s, vote in self.early_commits.items() if vote.view > view}


class Parked(NamedTuple):
    """A deferred PRE-PREPARE: a request is missing or fails authentication, or its timestamp is too far ahead."""

    digest: bytes
    batch: OpenBatch | Slim
    frame: bytes
    since: int
    """Arrival time."""
    reconsider_at: int | None = None
    authentic: int = 0
    """Number of leading requests that are already authenticated."""


class HeldBatch(NamedTuple):
    """A batch and the latest sequence number that needs it."""

    batch: OpenBatch
    sequence_number: int


class PastBatch(NamedTuple):
    """A decided batch at or below the low watermark."""

    digest: bytes
    size: int
    """Bytes charged to the history. Stored because the digest does not determine the size: it covers neither
    authenticators nor attachments, so a longer encoding may be held later, or the batch may arrive only later."""


class MessageLog:
    """The slots between the watermarks, the sets P and Q with the batches that they name, and some history below."""

    def __init__(self, window: int, quorums: Quorums, early_proposals: bool = False) -> None:
        self.window = window
        self.quorums = quorums
        self.early_proposals = early_proposals
        self.low_watermark = 0
        self.border: int | None = None
        """The last sequence number of this configuration (MEMBER-4); None: its end is not fixed."""
        self.slots: dict[int, Slot] = {}
        self.prepared_claims: dict[int, PreparedClaim] = {}
        """P: by sequence number, the digest that prepared here in the latest view."""
        self.pre_prepared_claims: dict[int, dict[bytes, int]] = {}
        """Q: by sequence number, each digest that was pre-prepared here, with its latest view."""
        self.highest_proposed = 0
        """The highest sequence number with a digest in the current view."""
        self.chosen: dict[int, tuple[bytes, bytes]] = {}
        """The digests chosen by the current NEW-VIEW, by sequence number, each with the primary's PRE-PREPARE if all
        messages are signed."""
        self.covered = 0
        """The highest sequence number that the NEW-VIEW covers (max-s). The view's PRE-PREPAREs start above it."""
        self.batches: dict[bytes, HeldBatch] = {}
        self.history: dict[int, PastBatch] = {}
        """The batches that were decided at and below the low watermark, the oldest first. For replicas that lag."""
        self._history_bytes = 0
        null = open_batch(b"\x92\x00\x90")
        self._null_batch = HeldBatch(null, 0)

    @property
    def high_watermark(self) -> int:
        """The high watermark H = h + L, capped at the configuration's final sequence number."""
        highest = self.low_watermark + self.window
        return highest if self.border is None else min(highest, self.border)

    def in_window(self, sequence_number: int) -> bool:
        """Whether the sequence number is between the watermarks: h < n <= H."""
        return self.low_watermark < sequence_number <= self.high_watermark

    def slot(self, sequence_number: int) -> Slot:
        """The slot of a sequence number inside the window."""
        slot = self.slots.get(sequence_number)
        if slot is None:
            slot = self.slots[sequence_number] = Slot(sequence_number)
        return slot

    def choose(self, covered: int, chosen: dict[int, tuple[bytes, bytes]]) -> None:
        """Install a NEW-VIEW's digests. No others are accepted for those sequence numbers in this view (NV-7)."""
        kept = all(slot.committed is None or number <= covered for number, slot in self.slots.items())
        require(kept, "a new view covers what committed here")
        self.covered = covered
        self.chosen = chosen

    def admit_chosen(self) -> list[int]:
        """Assign the NEW-VIEW's digests to the slots in the window. Return the newly assigned sequence numbers.

        A slot is skipped if DECIDED claims gave it another digest, so that this replica never votes against a decision.
        That can happen if the view was entered late, or its primary signed two NEW-VIEWs.
        """
        admitted: list[int] = []
        for sequence_number, (digest, proposal) in self.chosen.items():
            if not self.in_window(sequence_number):
                continue
            slot = self.slot(sequence_number)
            if slot.digest is not None:
                continue
            require(slot.committed in (None, digest), "a new view keeps what committed here")
            if slot.decided not in (None, digest):
                continue
            slot.digest = digest
            slot.proposal = proposal
            self.highest_proposed = max(self.highest_proposed, sequence_number)
            admitted.append(sequence_number)
        return admitted

    def batch(self, digest: bytes) -> OpenBatch | None:
        """Return the batch with this digest, or None if it is not held. The null batch is always available."""
        if digest == NULL_DIGEST:
            return self._null_batch.batch
        held = self.batches.get(digest)
        return None if held is None else held.batch

    def body_bytes(self, slot: Slot) -> int:
        """Return the bytes held for a slot's batch. Its frame may use a longer encoding than the stored batch."""
        if slot.parked is not None:
            return slot.parked.batch.size
        return 0 if slot.digest is None else max(self._bytes_of(slot.digest), len(slot.frame))

    def hold(self, batch: OpenBatch, sequence_number: int) -> bool:
        """Keep a batch until the low watermark passes *sequence_number*. Returns False if it is kept for that long
        already."""
        held = self.batches.get(batch.digest)
        if held is not None and held.sequence_number >= sequence_number:
            return False
        self.batches[batch.digest] = HeldBatch(batch, sequence_number)
        return True

    def note_pre_prepared(self, sequence_number: int, digest: bytes, view: int) -> None:
        """Put (n, d, v) into Q. For each number the newest digest and the f + 2 before it are kept (facts 2.3)."""
        claims = self.pre_prepared_claims.setdefault(sequence_number, {})
        claims.pop(digest, None)
        claims[digest] = view
        if len(claims) > self.quorums.faults + 3:
            del claims[next(iter(claims))]

    def decided_digest(self, sequence_number: int) -> bytes | None:
        """The digest that is decided for a sequence number, in the window or in the history."""
        slot = self.slots.get(sequence_number)
        if slot is not None:
            return slot.decided
        past = self.history.get(sequence_number)
        return None if past is None else past.digest

    def decided_batches(self, after: int, last: int) -> list[tuple[bytes, bytes]]:
        """The digest and encoding of each decided batch that is held, from *after* + 1 to *last*."""
        digests = filter(None, map(self.decided_digest, range(after + 1, last + 1)))
        return [(batch.digest, batch.data) for batch in filter(None, map(self.batch, digests))]

    def is_history_bounded(self) -> bool:
        """Whether the history is within its length and byte limits, and its byte count is correct."""
        if len(self.history) > self.window:
            return False
        return self._history_bytes == sum(past.size for past in self.history.values()) <= HISTORY_BYTES_MAX

    def is_prepared(self, slot: Slot) -> bool:
        """prepared(m, v, n, i): the PRE-PREPARE and quorum - 1 matching PREPAREs of distinct backups (PREP-1).

        EARLY-2: with early proposals the PRE-PREPARE does not count as a vote, so a full quorum of PREPAREs is
        required. The primary's may be one of them."""
        digest = slot.digest
        matching = sum(1 for vote in slot.prepares.values() if vote.digest == digest)
        if self.early_proposals:
            return matching >= self.quorums.quorum
        return matching >= self.quorums.quorum - 1

    def unprepared_requests(self) -> list[tuple[Request, bytes]]:
        """The requests that were proposed in this view and did not prepare here, with their frames."""
        unprepared = (slot for slot in self.slots.values() if slot.phase is Phase.PRE_PREPARED and slot.frame)
        batches = (self.batch(slot.digest) for slot in unprepared if slot.digest is not None)
        return [pair for batch in batches if batch for pair in zip(batch.requests, batch.frames, strict=True)]

    def is_committed_local(self, slot: Slot) -> bool:
        """committed-local(m, v, n, i): prepared, and a quorum of matching COMMITs (COM-1)."""
        digest = slot.digest
        matching = sum(1 for vote in slot.commits.values() if vote.digest == digest)
        return slot.phase >= Phase.PREPARED and matching >= self.quorums.quorum

    def move_low_watermark(self, sequence_number: int) -> None:
        """h := n. Forget slots, P, Q and batches at and below it, except for a bounded history (GC-1)."""
        for number in sorted(number for number in self.slots if number <= sequence_number):
            decided = self.slots.pop(number).decided
            if decided is not None:
                self._remember(number, decided)
        above = sequence_number + 1
        self.prepared_claims = {n: claim for n, claim in self.prepared_claims.items() if n >= above}
        self.pre_prepared_claims = {n: claims for n, claims in self.pre_prepared_claims.items() if n >= above}
        self.low_watermark = sequence_number
        self._trim_history()
        kept = {past.digest for past in self.history.values()}
        self.batches = {
            digest: held
            for digest, held in self.batches.items()
            if held.sequence_number > sequence_number or digest in kept
        }

    def _remember(self, sequence_number: int, digest: bytes) -> None:
        past = self.history[sequence_number] = PastBatch(digest, self._bytes_of(digest))
        self._history_bytes += past.size

    def _trim_history(self) -> None:
        oldest_kept = self.low_watermark - self.window
        while self.history:
            number = next(iter(self.history))
            if number > oldest_kept and self._history_bytes <= HISTORY_BYTES_MAX:
                return
            self._history_bytes -= self.history.pop(number).size

    def _bytes_of(self, digest: bytes) -> int:
        held = self.batches.get(digest)
        return 0 if held is None else held.batch.size
