"""Separate transmission of large requests, outside their PRE-PREPARE (OSDI'99 4.2, 5.1; facts 3.5).

The agreement does not change: a batch's digest covers the digests of its requests. A replica votes only when it has the
requests themselves. So for whatever is prepared f + 1 correct replicas have them (A2, A3), and a view change never
lacks them.

SEP-1  A client sends a large request to all replicas. The PRE-PREPARE carries only its digest. Exception: a backup had
       to fetch a request of this client lately.
SEP-2  A backup fills in the requests that it has from their clients. If one is missing, the proposal is deferred
       ("parked") until it arrives. A deferred proposal is not a vote.
SEP-3  If a request does not come soon, the backup fetches the batch. It uses the batch if its requests are authentic
       here, or if f matching PREPAREs vouch for the digest. The digest does not say how large the request is, so the
       wait allows for transmitting the largest: a late client costs no more than one that sends much.
SEP-4  A backup passes a client's request on to the primary, which may not have got it. It passes on a small one at
       once, and once more later. It passes on a large one when the client sends it again, or when the primary has been
       idle for a while and has not proposed it, or after half of the view-change timeout. These delays grow by
       the transmission time of the client's copy to the primary, and of the proposal.
"""

from __future__ import annotations

from typing import Final

from quorate.core import admission
from quorate.core.context import Core
from quorate.core.log import OpenBatch, Parked, Phase, Slim, Slot
from quorate.core.state import Mode
from quorate.core.suspicion import slow_primary, unequal_primary
from quorate.core.waiting import Waiting
from quorate.messages.codec import batch_bytes, encode_batch
from quorate.messages.digests import DIGEST_BYTES
from quorate.messages.protocol import SEPARATE_BYTES, Batch, Request

SENT_ALONG: Final = 100
"""Number of a client's large requests to inline in PRE-PREPAREs after a backup had to fetch one."""
UNREACHED_MAX: Final = 1024
"""Maximum number of clients in `Core.unreached`."""


def is_separate(core: Core, frame: bytes) -> bool:
    """Whether a request is large, so that its client sends it to all replicas."""
    return core.settings.separate_requests and len(frame) > SEPARATE_BYTES


def beside_proposal(core: Core, requests: list[Waiting]) -> bytes:
    """Encode the batch to attach to a PRE-PREPARE, with digests in place of large requests (SEP-1)."""
    return encode_batch(Batch(core.wall, tuple([frame_or_digest(core, waiting) for waiting in requests])))


def frame_or_digest(core: Core, waiting: Waiting) -> bytes:
    """Return what a PRE-PREPARE carries for a request: its digest if all replicas probably have it from the client, or
    else its frame."""
    if not is_separate(core, waiting.frame):
        return waiting.frame
    client = waiting.request.client
    if client not in core.unreached:
        return waiting.digest
    core.unreached[client] -= 1
    if not core.unreached[client]:
        del core.unreached[client]
    return waiting.frame


def complete(core: Core, slot: Slot) -> OpenBatch | None:
    """Assemble the batch of a deferred PRE-PREPARE, or return None if a request is missing (SEP-2)."""
    parked = slot.parked
    assert parked is not None
    if isinstance(parked.batch, OpenBatch):
        return parked.batch
    batch = core.log.batch(parked.digest) or fill_in(core, parked.batch)
    if batch is None:
        await_body(core, slot, parked)
        return None
    if not may_hold(core, slot, batch):
        return None
    slot.parked = parked._replace(batch=batch, reconsider_at=None)
    core.missing.pop(parked.digest, None)
    return batch


def may_hold(core: Core, slot: Slot, batch: OpenBatch) -> bool:
    """PP-6: whether a deferred PRE-PREPARE's batch fits the limit on batches held ahead of execution. If not, drop the
    PRE-PREPARE; it is retransmitted when STATUS reports it missing."""
    reason = admission.accept_ahead(core, slot.sequence_number, batch.size)
    if reason is None:
        return True
    slot.parked = None
    core.parked.discard(slot.sequence_number)
    core.missing.pop(batch.digest, None)
    admission.note_refusal(core, "PrePrepare", reason, core.primary)
    return False


def fill_in(core: Core, slim: Slim) -> OpenBatch | None:
    """Rebuild a batch from a PRE-PREPARE's attachment and the requests received from clients. Return None if a request
    is missing or the batch exceeds a limit."""
    present = zip(slim.requests, slim.frames, strict=True)
    requests: list[Request] = []
    frames: list[bytes] = []
    for entry, digest in zip(slim.entries, slim.digests, strict=True):
        held = core.waiting.large.find(digest) if len(entry) == DIGEST_BYTES else None
        if len(entry) != DIGEST_BYTES:
            request, frame = next(present)
        elif held is not None:
            request, frame = held.request, held.frame
        else:
            return None
        requests.append(request)
        frames.append(frame)
    size = batch_bytes(Batch(slim.time, tuple(frames)))
    batch = OpenBatch(slim.digest, slim.time, tuple(frames), slim.digests, size, tuple(requests))
    return batch if admission.accept_batch(core, slim.digest, batch) is None else None


def await_body(core: Core, slot: Slot, parked: Parked) -> None:
    """SEP-3: wait a little for the missing requests, then fetch the batch."""
    if parked.digest in core.missing and not is_coming(core, parked.digest):
        slot.parked = parked._replace(reconsider_at=None)
    elif parked.reconsider_at is None:
        slot.parked = parked._replace(reconsider_at=core.now + time_for_requests(core, slot))
    elif core.now >= parked.reconsider_at:
        slot.parked = parked._replace(reconsider_at=None)
        core.missing[parked.digest] = 0


def is_coming(core: Core, digest: bytes) -> bool:
    """Whether the requests of this batch are probably on their way from their clients. Replicas closer to the clients
    may already have committed the batch."""
    for number in core.parked if core.network.block_time else ():
        parked = core.log.slots[number].parked
        if parked is not None and parked.digest == digest and isinstance(parked.batch, Slim):
            return parked.reconsider_at is not None and core.now < parked.reconsider_at
    return False


def time_for_requests(core: Core, slot: Slot) -> int:
    """Return how long a backup waits for a proposal's requests (SEP-3). An old proposal gets no transfer time."""
    size = 0 if unequal_primary.is_past(core, slot) else core.settings.request_bytes_max
    return core.patience + core.network.carrying(size)


def take_body(core: Core, batch: OpenBatch) -> bool:
    """Give a fetched batch to the deferred PRE-PREPAREs that need it. Return False if the caller must handle it
    instead, because there are none or it is also needed elsewhere.

    Fetching continues until its requests are authenticated or f other backups have sent PREPAREs, as the sender may
    have corrupted their authenticators.
    """
    slots = [slot for slot in core.log.slots.values() if slot.parked is not None and slot.parked.digest == batch.digest]
    if not slots or is_needed_anyway(core, batch.digest):
        return False
    if admission.accept_batch(core, batch.digest, batch) is not None:
        return True
    for slot in slots:
        if not may_hold(core, slot, batch):
            continue
        assert slot.parked is not None
        slot.parked = slot.parked._replace(batch=batch, reconsider_at=None, authentic=0)
        core.touched.add(slot.sequence_number)
    if admission.first_unauthentic_request(core, batch) is None:
        core.missing.pop(batch.digest, None)
    return True


def is_needed_anyway(core: Core, digest: bytes) -> bool:
    """Whether a batch is needed apart from deferred PRE-PREPAREs, because its digest is accepted or decided in some
    slot. During a view change any batch may be needed; a claim in one VIEW-CHANGE proves nothing, as its sender may
    lie."""
    if any(digest in (slot.digest, slot.decided) for slot in core.log.slots.values()):
        return True
    return core.mode is not Mode.NORMAL


def note_fetched(core: Core, digests: tuple[bytes, ...]) -> None:
    """On the primary, note that a backup had to fetch these batches. Their clients may not reach all replicas, so their
    next requests are inlined in the PRE-PREPARE (SEP-1)."""
    for digest in digests if core.is_primary else ():
        held = core.log.batches.get(digest)
        slot = None if held is None else core.log.slots.get(held.sequence_number)
        if held is None or slot is None or slot.digest != digest or slot.phase >= Phase.COMMITTED:
            continue
        for request, frame in zip(held.batch.requests, held.batch.frames, strict=True):
            if is_separate(core, frame):
                core.unreached[request.client] = SENT_ALONG
    while len(core.unreached) > UNREACHED_MAX:
        del core.unreached[next(iter(core.unreached))]


def receive(core: Core, waiting: Waiting, is_new: bool) -> None:
    """On a backup, forward a request to the primary unless the primary probably has it (SEP-4)."""
    is_large = is_separate(core, waiting.frame)
    if is_large:
        core.touched.update(core.parked)
    if is_new:
        core.waiting.keep_back(waiting.request, core.now)
        if is_large:
            return
    if is_new or core.waiting.take_kept_back(waiting.request):
        core.forward(core.primary, waiting.request, waiting.frame)


def keeps_back_for(core: Core) -> int:
    """Return the current delay before forwarding a request (SEP-4): half the view-change timeout, and while the primary
    is idle at most half the allowed proposal delay (TIMER-5) or half of `Core.patience`, whichever is longer."""
    half = core.timers.timeout // 2
    allowed = None if slow_primary.is_busy(core) else slow_primary.allowed(core)
    return half if allowed is None else min(half, max(allowed, core.patience) // 2)


def pass_on_at(core: Core) -> int | None:
    """Return when the next delayed request is due to be forwarded to the primary, or None."""
    since = core.waiting.kept_back_since
    if since is None or core.timers.timed is None or core.is_primary or core.mode is not Mode.NORMAL:
        return None
    idle_since = since if slow_primary.is_busy(core) else max(since, core.pace.busy_until, core.pace.worked_until)
    travel = core.network.answering(core.waiting.total_bytes)
    return min(idle_since + keeps_back_for(core), since + core.timers.timeout // 2) + travel


def settle(core: Core) -> None:
    """Forward the delayed requests that are due (SEP-4)."""
    due = pass_on_at(core)
    if due is not None and core.now >= due:
        then = core.now - keeps_back_for(core) - core.network.answering(core.waiting.total_bytes)
        for waiting in core.waiting.take_kept_back_until(then, core.settings.batch_requests_max):
            core.forward(core.primary, waiting.request, waiting.frame)
            if is_separate(core, waiting.frame):
                slow_primary.passed_on(core, waiting.request)
