"""The normal case (OSDI'99 4.2): REQUEST, PRE-PREPARE, PREPARE, COMMIT.

The functions that take a message (`on_...`) only record what it says. `advance` alone draws conclusions, and PREPARE
and COMMIT are sent from exactly one place each. So late, early and reordered messages need no special case.
"""

from __future__ import annotations

from typing import Final

from quorate import features
from quorate.core import admission, large_requests
from quorate.core.agreed_time import is_doubtful
from quorate.core.context import MILLISECOND, Core
from quorate.core.estimates import SENDS_PER_ROUND_TRIP
from quorate.core.log import OpenBatch, Parked, Phase, Slim, Slot, Vote, open_proposal
from quorate.core.ports import Opened
from quorate.core.replies import repeat_reply, send_reply
from quorate.core.state import Interval, Mode
from quorate.core.suspicion import watch
from quorate.core.waiting import Waiting
from quorate.errors import MalformedMessage, require
from quorate.messages.codec import batch_bytes, without_attachments
from quorate.messages.digests import batch_digest
from quorate.messages.protocol import (
    Batch,
    Commit,
    Outcome,
    Prepare,
    PreparedClaim,
    PrePrepare,
    Request,
)
from quorate.messages.records import DecidedRecord, PreparedRecord, PrePreparedRecord, ProposingRecord

INTERVAL_WORK_MIN_MS: Final = 500
"""Less work ends no checkpoint interval, however small `call_cpu_ms` is, as filling one is work too."""
FILL_MAX: Final = 128
"""Maximum number of empty batches proposed at once, so that their votes fit the links' queues (CP-6)."""
SPACED_BATCHES_MAX: Final = 3 * SENDS_PER_ROUND_TRIP
"""Maximum number of batches in progress beyond `batches_in_flight`. A batch commits within two round trips."""
HOLD: Final = 10 * MILLISECOND
"""Maximum time for which a small batch waits behind a larger one, so that more clients join it."""
HOLDING_MIN: Final = 4
"""Minimum number of requests in a batch that holds another. Fewer clients gain less than they would wait."""


def on_request(core: Core, opened: Opened) -> None:
    """Handle REQUEST: resend the reply if it was executed, else queue it. A backup also forwards it (OSDI'99 4.1)."""
    request = opened.message
    assert isinstance(request, Request)
    reason = admission.accept_form(core, opened) or admission.accept_request(core, request, opened.frame)
    if reason is not None:
        admission.note_refusal(core, "REQUEST", reason, request.client.hex()[:8])
        if reason is admission.NO_ADMINISTRATOR:
            send_reply(core, request, Outcome.DENIED, ())
        return
    if answer_executed(core, request):
        return
    waiting = Waiting(request, opened.digest, opened.frame)
    is_new = core.waiting.add(waiting)
    if core.mode is Mode.NORMAL and not core.is_primary:
        if is_new:
            watch.request_arrived(core, request)
        large_requests.receive(core, waiting, is_new)


def answer_executed(core: Core, request: Request) -> bool:
    """Repeat the reply of a request that was executed. Returns whether there is nothing left to order (REQ-2)."""
    if request.session == 0:
        verdict = core.tables.judge_opening(request)
        if verdict is not None:
            repeat_reply(core, request, verdict.outcome, verdict.results)
        return verdict is not None
    row = core.tables.session(request.client, request.session)
    if row is None or request.timestamp > row.timestamp:
        return False
    if request.timestamp == row.timestamp:
        repeat_reply(core, request, row.outcome, row.results)
    return True


def propose(core: Core) -> None:
    """On the primary, propose queued requests while there is room for another batch (OSDI'99 4.2; facts 3.4)."""
    while core.is_primary and core.waiting.has_ready and has_room(core):
        settings = core.settings
        propose_batch(core, core.waiting.take(settings.batch_requests_max, settings.batch_bytes_max))
        if core.interval.size >= core.checkpoint_bytes:
            fill_interval(core)


def fill_interval(core: Core) -> None:
    """CP-6: propose empty batches up to the next checkpoint, so that large batches are garbage-collected sooner.
    Backups need no rule for this, so it works with those of any version.

    Example: K is 128, and batches have 1 MiB. Numbers 33 to 128 are filled, and a window holds 64 MiB, not 256."""
    after = core.next_sequence_number - 1
    until = min(after + -after % core.settings.checkpoint_interval, after + FILL_MAX, core.log.high_watermark)
    if until > after:
        core.interval = core.interval._replace(filled_after=after, filled_until=until)
    for _ in range(after, until):
        propose_batch(core, [])


def is_filler(batch: OpenBatch, agreed_time: int) -> bool:
    """CP-6: whether a batch looks like one of `fill_interval`. These share one proposed time, which the agreed time
    passes by a microsecond with each (TIME-1)."""
    return not batch.requests and 0 <= agreed_time - batch.time < 2 * FILL_MAX


def must_end_interval(core: Core) -> bool:
    """CP-6: whether this is the primary, and a restart would repeat `call_cpu_ms` of work. It reads nothing that the
    native core changes."""
    limit = core.settings.call_cpu_ms if core.tables.state_format >= features.FILLERS_WITHOUT_TICK else 0
    is_long = limit > 0 and core.meter.interval_work >= max(limit, INTERVAL_WORK_MIN_MS) * MILLISECOND
    return is_long and core.is_primary and not core.may_have_lost_proposals and not core.guard.must_restart()


def end_interval(core: Core) -> None:
    """CP-6: treat the interval as full. This does not wait for `has_room`, which a busy primary never has."""
    is_due, core.meter.interval_work = must_end_interval(core), 0
    if is_due and core.log.in_window(core.next_sequence_number):
        count_bytes(core, core.next_sequence_number - 1, core.checkpoint_bytes)
        fill_interval(core)


def close_interval(core: Core) -> bool:
    """CP-7: fill the interval if this is a stopping primary whose proposals are executed. Return whether it proposed.

    It proposes nothing else, or timers and clients would leave new batches to replay."""
    first = core.next_sequence_number
    if core.is_stopping and core.is_primary and first == core.last_executed + 1 and not core.may_have_lost_proposals:
        fill_interval(core)
    return core.next_sequence_number > first


def has_room(core: Core) -> bool:
    """Whether the primary may propose another batch now."""
    due = next_proposal_at(core)
    return due is not None and due <= core.now


def next_proposal_at(core: Core) -> int | None:
    """When the primary may propose another batch, or None if it must wait for a commit or a checkpoint.

    It may at once while fewer than `batches_in_flight` are in progress. Batches from `fill_interval` are not counted,
    or the primary would seem slow to backups (TIMER-5). LINK-12: on long links further ones follow, evenly spaced.
    """
    if core.is_stopping or core.may_have_lost_proposals or not core.log.in_window(core.next_sequence_number):
        return None
    filling = max(0, core.interval.filled_until - max(core.interval.filled_after, core.last_executed))
    excess = core.next_sequence_number - 1 - core.last_executed - filling - core.settings.batches_in_flight
    if excess < 0:
        return core.proposed_at + HOLD if is_filling(core) else core.now
    return core.proposed_at + core.spacing if core.spacing and excess < SPACED_BATCHES_MAX else None


def is_filling(core: Core) -> bool:
    """PP-9: whether the next batch waits for more clients: on short links, while a larger one is not executed yet.

    Each batch costs every replica votes and a sync. Backups do not count this wait against the primary, since a batch
    is in progress (TIMER-5)."""
    is_in_progress = core.next_sequence_number - 1 > core.last_run
    is_larger = core.proposed_requests >= max(HOLDING_MIN, core.waiting.ready_clients + 1)
    return is_in_progress and is_larger and not core.spacing


def propose_batch(core: Core, requests: list[Waiting]) -> None:
    """Send the PRE-PREPARE for the next sequence number. An empty batch is a tick: it advances the agreed time.

    EARLY-1: an early proposal is sent before it is persisted, so that the backups sync in parallel with the primary.
    The primary then votes with a PREPARE, which is sent after the sync.
    """
    sequence_number = core.next_sequence_number
    core.next_sequence_number += 1
    core.proposed_at, core.proposed_requests = core.now, len(requests)
    frames = tuple(waiting.frame for waiting in requests)
    digests = tuple(waiting.digest for waiting in requests)
    size = batch_bytes(Batch(core.wall, frames))
    digest = batch_digest(core.wall, list(digests))
    batch = OpenBatch(digest, core.wall, frames, digests, size, tuple(waiting.request for waiting in requests))
    slot = core.log.slot(sequence_number)
    require(slot.digest is None, "a primary gives a sequence number once in a view")
    message = PrePrepare(core.view, sequence_number, digest, core.replica_id)
    frame = core.auth.seal(message, (large_requests.beside_proposal(core, requests),))
    if core.settings.early_proposals:
        note_proposing(core)
        core.broadcast_frame(message, frame)
        record_pre_prepare(core, slot, batch, frame)
        send_prepare(core, slot)
    else:
        record_pre_prepare(core, slot, batch, frame)
        core.broadcast_frame(message, frame)
        send_commits(core)
    count_bytes(core, sequence_number, size)


def note_proposing(core: Core) -> None:
    """EARLY-3: persist a `ProposingRecord`, once per view, before a PRE-PREPARE is sent ahead of its disk write. After
    a crash, the record shows that a sent proposal may be missing from the log."""
    if core.hand_overs.proposing != core.view:
        core.hand_overs.proposing = core.view
        core.persist(ProposingRecord(core.view, False))


def count_bytes(core: Core, sequence_number: int, size: int) -> None:
    """Add a proposed batch's size to the total of its checkpoint interval (CP-6)."""
    start, counted, filled_after, filled_until = core.interval
    checkpoint = sequence_number - 1 - (sequence_number - 1) % core.settings.checkpoint_interval
    core.interval = Interval(checkpoint, size + (counted if checkpoint == start else 0), filled_after, filled_until)


def record_pre_prepare(core: Core, slot: Slot, batch: OpenBatch, frame: bytes) -> None:
    """Enter a PRE-PREPARE into the log and into Q. It is on disk before anything that follows from it is sent.

    `frame` is empty if a NEW-VIEW chose the digest. Where certificates are needed, `slot.proposal` is set already then.
    """
    slot.digest = batch.digest
    slot.frame = frame
    slot.phase = Phase.PRE_PREPARED
    core.log.highest_proposed = max(core.log.highest_proposed, slot.sequence_number)
    if frame and core.signs_everything:
        slot.proposal = without_attachments(frame)
    core.keep_batch(batch, slot.sequence_number)
    core.log.note_pre_prepared(slot.sequence_number, batch.digest, core.view)
    core.persist(PrePreparedRecord(slot.sequence_number, batch.digest, core.view, slot.proposal))
    core.touched.add(slot.sequence_number)
    core.trace("pre-prepared", view=core.view, sequence_number=slot.sequence_number, digest=batch.digest)


def on_pre_prepare(core: Core, opened: Opened) -> None:
    """Handle PRE-PREPARE: refuse it, or defer it until `reconsider` accepts it."""
    message = opened.message
    assert isinstance(message, PrePrepare)
    reason = admission.accept_pre_prepare(core, message)
    if reason in (None, admission.OTHER):
        watch.proposal_arrived(core, message)
    if reason is None and len(opened.envelope.attachments) != 1:
        reason = "without its batch"
    if reason is not None:
        admission.refuse(core, message, reason)
        return
    try:
        batch = open_proposal(opened.envelope.attachments[0])
    except MalformedMessage:
        admission.refuse(core, message, "the batch is malformed")
        return
    reason = admission.accept_batch(core, message.digest, batch) or admission.accept_ahead(
        core, message.sequence_number, batch.size
    )
    slot = core.log.slots.get(message.sequence_number)
    if slot is not None and slot.parked is not None and slot.parked.digest == batch.digest and isinstance(batch, Slim):
        reason = admission.KNOWN  # already deferred until its requests arrive
    if reason is not None:
        admission.refuse(core, message, reason)
        return
    slot = core.log.slot(message.sequence_number)
    slot.parked = Parked(batch.digest, batch, opened.frame, core.now)
    core.parked.add(slot.sequence_number)
    core.touched.add(slot.sequence_number)


def reconsider(core: Core, slot: Slot) -> None:
    """PP-4: accept a deferred PRE-PREPARE if its requests authenticate and its timestamp is plausible.

    Those checks are skipped if its digest is decided, or if f backups have sent matching PREPAREs: with the primary
    that makes f + 1 replicas, so a correct one accepted it.
    """
    batch = large_requests.complete(core, slot)
    parked = slot.parked
    if batch is None or parked is None:
        return
    vouchers = len(slot.prepared_by(parked.digest) - {core.primary})
    is_vouched = slot.decided == parked.digest or vouchers >= core.quorums.faults > 0
    if not is_vouched:
        skew = core.settings.clock_skew_ms * MILLISECOND
        if is_doubtful(core.tables.time, batch.time, core.wall, skew):
            slot.parked = parked._replace(reconsider_at=None)
            core.incidents["PRE-PREPARE: its time is too far behind"] += 1
            return
        ahead = batch.time - core.wall - skew
        if ahead > 0:
            slot.parked = parked._replace(reconsider_at=core.now + ahead)
            core.incidents["PRE-PREPARE: its time is too far ahead"] += 1
            return
        place = admission.first_unauthentic_request(core, batch, parked.authentic)
        if place is not None:
            slot.parked = parked._replace(reconsider_at=None, authentic=place)
            core.missing.setdefault(parked.digest, 0)  # only this copy's authenticators may be corrupt
            core.incidents["PRE-PREPARE: a request is not authentic here"] += 1
            return
    slot.parked = None
    core.parked.discard(slot.sequence_number)
    core.missing.pop(batch.digest, None)
    accept(core, slot, batch, parked.frame)
    watch.accepted(core, slot, batch, parked.since, is_vouched)
    if not is_vouched and slot.sequence_number > core.last_executed:
        wait_for_execution(core, batch)


def accept(core: Core, slot: Slot, batch: OpenBatch, frame: bytes) -> None:
    """PP-5: pre-prepare the slot and send PREPARE. The primary sends one only with early proposals (EARLY-1)."""
    record_pre_prepare(core, slot, batch, frame)
    # NV-5: an executed batch does not run again, so a request of it that still waits needs a new sequence number.
    if slot.sequence_number > core.last_executed:
        for request in batch.requests:
            core.waiting.mark_ordered(request)
    if core.settings.early_proposals or not core.is_primary:
        send_prepare(core, slot)


def send_prepare(core: Core, slot: Slot) -> None:
    """Broadcast PREPARE for the slot's digest, and piggyback any delayed COMMITs (COM-3)."""
    assert slot.digest is not None
    sealed = core.broadcast(Prepare(core.view, slot.sequence_number, slot.digest, core.replica_id))
    send_commits(core)
    slot.prepares[core.replica_id] = Vote(core.view, slot.digest, sealed if core.signs_everything else b"")


def wait_for_execution(core: Core, batch: OpenBatch) -> None:
    """Queue the authenticated requests of an accepted batch, so that they start the view-change timer (facts 1.7)."""
    for request, digest, frame in zip(batch.requests, batch.digests, batch.frames, strict=True):
        if admission.may_wait(core, request, frame) is None and not is_executed(core, request):
            core.waiting.add(Waiting(request, digest, frame), is_ordered=True)


def is_executed(core: Core, request: Request) -> bool:
    """Whether this request, or a later one of its session, was executed."""
    if core.tables.disk_report(request) is not None:
        return request.timestamp <= core.tables.disks.row(request.client).number
    if core.tables.recoveries.replica_of(request.client) is not None:
        return not core.tables.recoveries.is_new(request)
    if (newcomer := core.tables.members.readiness(request.client)) is not None:
        return request.timestamp <= newcomer.timestamp
    if request.session == 0:
        return core.tables.judge_opening(request) is not None
    row = core.tables.session(request.client, request.session)
    return row is not None and request.timestamp <= row.timestamp


def on_vote(core: Core, opened: Opened) -> None:
    """PREPARE or COMMIT: record the first vote of each sender in a view (B2)."""
    message = opened.message
    assert isinstance(message, Prepare | Commit)
    reason = admission.accept_vote(core, message)
    vote = Vote(message.view, message.digest, opened.frame if core.signs_everything else b"")
    if reason is admission.EARLY:
        keep_early(core, message, vote)
        admission.refuse(core, message, reason)
        return
    if reason is not None:
        admission.refuse(core, message, reason)
        return
    slot = core.log.slot(message.sequence_number)
    votes = slot.prepares if type(message) is Prepare else slot.commits
    present = votes.get(message.replica)
    if present is None:
        votes[message.replica] = vote
        core.touched.add(message.sequence_number)
        watch.vote_arrived(core, slot, message)
    elif present.digest != message.digest:
        admission.refuse(core, message, "a second vote for another digest")


def keep_early(core: Core, message: Prepare | Commit, vote: Vote) -> None:
    """VOTE-1: buffer a vote for a future view until its NEW-VIEW arrives. Only each sender's newest view is kept."""
    slot = core.log.slot(message.sequence_number)
    early = slot.early_prepares if type(message) is Prepare else slot.early_commits
    present = early.get(message.replica)
    if present is None or present.view < vote.view:
        early[message.replica] = vote


def advance(core: Core, slot: Slot) -> None:
    """Advance a slot through the phases as far as its votes allow. Handlers only record the votes."""
    if core.mode is not Mode.NORMAL:
        return
    if slot.parked is not None and slot.digest is None:
        reconsider(core, slot)
    if slot.phase is Phase.EMPTY and slot.digest is not None:
        accept_chosen(core, slot)
    if slot.phase is Phase.PRE_PREPARED and core.log.is_prepared(slot):
        become_prepared(core, slot)
    if slot.phase is Phase.PREPARED and core.log.is_committed_local(slot):
        slot.phase = Phase.COMMITTED
        slot.committed = slot.digest
        assert slot.digest is not None
        core.trace("committed", view=core.view, sequence_number=slot.sequence_number, digest=slot.digest)
        decide(core, slot, slot.digest)


def accept_chosen(core: Core, slot: Slot) -> None:
    """NV-5: accept the digest that a NEW-VIEW chose for this slot. It is pre-prepared once its batch is here. A slot
    that was executed goes through the phases again, for the other replicas, and is not executed again.
    """
    assert slot.digest is not None
    batch = core.log.batch(slot.digest)
    if batch is None:
        core.missing.setdefault(slot.digest, 0)
        return
    accept(core, slot, batch, b"")


def become_prepared(core: Core, slot: Slot) -> None:
    """PREP-1: mark the slot as prepared, add it to P, persist that, and queue a COMMIT for `release_commits`."""
    assert slot.digest is not None
    claim = PreparedClaim(slot.sequence_number, slot.digest, core.view, prepared_certificate(core, slot))
    slot.phase = Phase.PREPARED
    core.log.prepared_claims[slot.sequence_number] = claim
    core.reads.promised = max(core.reads.promised, slot.sequence_number)  # RO-2: others may commit it, and reply
    core.persist(PreparedRecord(claim.sequence_number, claim.digest, claim.view, claim.certificate))
    core.trace("prepared", view=core.view, sequence_number=slot.sequence_number, digest=slot.digest)
    core.held_commits.append(Commit(core.view, slot.sequence_number, slot.digest, core.replica_id))
    slot.commits[core.replica_id] = Vote(core.view, slot.digest, b"")


def release_commits(core: Core) -> None:
    """COM-3: send the queued COMMITs. If the batch was answered tentatively and nothing else is in progress, wait up to
    `commit_delay_ms` to piggyback them on the next PRE-PREPARE or PREPARE (facts 3.6)."""
    if not core.held_commits:
        return
    if not can_wait(core, core.held_commits[-1]):
        send_commits(core)
        return
    if core.commits_due is None:
        core.commits_due = core.now + core.settings.commit_delay_ms * MILLISECOND
    if core.now >= core.commits_due:
        send_commits(core)


def can_wait(core: Core, commit: Commit) -> bool:
    """Whether a COMMIT may be delayed. It may if its batch was answered tentatively, no later batch is proposed, and
    neither a read (RO-6) nor a replica outside the view (DEC-3) waits."""
    is_awaited = len(core.reads) or core.hand_overs.informed_until
    if not core.tentative or is_awaited or not commit.sequence_number == core.last_run == core.log.highest_proposed:
        return False
    return core.tentative[-1].batch.digest == commit.digest  # a new view may have prepared another one


def send_commits(core: Core) -> None:
    """Send the COMMITs that were held back (OSDI'99 4.2)."""
    for commit in core.held_commits:
        core.broadcast(commit)
    core.held_commits.clear()
    core.commits_due = None


def prepared_certificate(core: Core, slot: Slot) -> tuple[bytes, ...]:
    """The signed messages that prove to others that a slot is prepared. With MACs there are none (facts 2.1)."""
    if not core.signs_everything:
        return ()
    matching = [vote.frame for _, vote in sorted(slot.prepares.items()) if vote.digest == slot.digest]
    if core.settings.early_proposals:
        return tuple(matching[: core.quorums.quorum])
    return (slot.proposal, *matching[: core.quorums.quorum - 1])


def decide(core: Core, slot: Slot, digest: bytes) -> None:
    """Record and persist the final digest of a slot."""
    require(
        slot.decided in (None, digest),
        f"one digest is decided for sequence number {slot.sequence_number}, "
        "unless more than f replicas lie or run on old copies of their folders",
    )
    if slot.decided is None:
        slot.decided = digest
        core.persist(DecidedRecord(slot.sequence_number, digest))
