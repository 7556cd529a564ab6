"""Retransmission: a replica reports its progress in STATUS, and any peer sends what it lacks (facts 3.3, 3.9).

If only the primary retransmitted, a lying primary could leave f backups out for ever (P14). A replica repeats its
own votes with fresh authentication, and passes on the messages of others as they came. What is decided travels as
DECIDED claims: f + 1 equal ones let a replica execute a slot, though they add nothing to P or Q.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from quorate.core import (
    admission,
    allowance,
    checkpoints,
    hand_over,
    large_requests,
    missing_proposals,
    pings,
    session_keys,
    state_transfer,
)
from quorate.core.backlog import Lease
from quorate.core.context import Core
from quorate.core.estimates import BLOCK_BYTES
from quorate.core.log import Phase, Slot, open_batch
from quorate.core.normal_case import decide
from quorate.core.ports import Opened
from quorate.core.state import Mode
from quorate.errors import MalformedMessage
from quorate.messages.codec import decode, decode_envelope
from quorate.messages.protocol import (
    Batches,
    Chosen,
    Commit,
    Decided,
    FetchBatches,
    Prepare,
    SlotFlag,
    Status,
)

NATURAL_MAX: Final = 2**63 - 1
IDLE_FACTOR: Final = 10
"""Status intervals between the STATUS messages of a replica that lacks nothing."""
GUESS_PAUSES: Final = 10
"""Multiplier of the pause before relaying another replica's VIEW-CHANGE for a later view (LINK-7). A STATUS does not
say whether the peer already has it."""
DECIDED_MAX: Final = 256
FETCH_MAX: Final = 64
"""Maximum number of batches requested per message."""
AHEAD_MAX: Final = 16
"""Number of sequence numbers whose batches are prefetched."""
SLOTS_MAX: Final = 32
"""Maximum number of slots whose votes are retransmitted per STATUS."""
BATCH_BYTES_MAX: Final = 4 << 20
"""Maximum bytes of batches per response."""
_HEADER_BYTES: Final = 5
"""Framing overhead per batch."""
ASK_ALL_AFTER: Final = 1
"""Failed attempts to fetch a batch from one replica before all are asked."""


def settle(core: Core) -> None:
    """Send a STATUS if it is due, and ask for batches that are missing."""
    for peer, digests in missing_proposals.take_pushes(core):
        if allowance.may_answer(core, peer):
            send_with_proposals(core, peer, digests)
    announce_decisions(core)
    is_catching_up = checkpoints.is_catching_up(core)
    if core.missing and (core.network.round_trip or is_catching_up) and core.transfer is None:
        want_ahead(core, FETCH_MAX if is_catching_up else AHEAD_MAX)
    fresh = [digest for digest, asked in core.missing.items() if asked == 0]
    if fresh:
        fetch(core, fresh)
    if lacks_something(core):
        core.timers.status_due = min(core.timers.status_due, core.now + core.status_interval)
    if core.now < core.timers.status_due:
        return
    forget_needless(core)
    state_transfer.release_pins(core)
    is_stuck = core.timers.executed_at_status == core.last_executed and lacks_something(core)
    core.timers.stuck_rounds = core.timers.stuck_rounds + 1 if is_stuck else 0
    core.timers.executed_at_status = core.last_executed
    core.timers.status_due = core.now + core.status_interval * (1 if lacks_something(core) else IDLE_FACTOR)
    if (is_stuck and not has_just_said(core)) or core.now >= core.timers.status_forced:
        core.timers.status_forced = core.now + core.status_interval * IDLE_FACTOR
        session_keys.repeat(core)
        say_status(core)
        core.backlog.release(core.now)
        if is_stuck or not is_catching_up:
            fetch(core, sorted(core.missing, key=core.missing.__getitem__))  # least tried first, so that none starves


def has_just_said(core: Core) -> bool:
    """Whether the last STATUS is too recent to send another.

    LINK-7: in a view change all replicas are stuck at once, and STATUS traffic alone can saturate a large group. The
    pause is at most a quarter of a timeout, too short to count as silence (TIMER-12).

    FETCH-4: a replica in state transfer is stuck too, and each STATUS brings it kilobytes of DECIDED claims from every
    peer. Across sites that would use much of its bandwidth.
    """
    if core.transfer is not None and core.mode is not Mode.VIEW_CHANGE and core.links.to(core.replica_id).block_time:
        return core.now < core.timers.status_said + IDLE_FACTOR * core.status_interval
    pause = min(pings.passing_pause(core), core.timers.base // 4)
    is_slowed = core.mode is Mode.VIEW_CHANGE and pause > core.status_interval
    return is_slowed and core.now < core.timers.status_said + pause


def want_ahead(core: Core, count: int) -> None:
    """Prefetch the next decided batches, so that each does not cost a round trip of its own."""
    for number in range(core.last_executed + 1, core.last_executed + 1 + count):
        slot = core.log.slots.get(number)
        if slot is not None and slot.decided is not None and core.log.batch(slot.decided) is None:
            core.missing.setdefault(slot.decided, 0)


def lacks_something(core: Core) -> bool:
    """Whether this replica may need retransmissions: it has unfinished work, lags behind a peer, or is not in normal
    mode."""
    return (
        core.mode is not Mode.NORMAL
        or bool(core.missing)
        or missing_proposals.is_awaited(core)
        or core.log.highest_proposed > core.last_executed
        or len(core.waiting) > 0
        or any(executed > core.last_executed for executed, _ in core.peer_marks.values())
        or core.last_executed >= core.log.low_watermark + core.settings.checkpoint_interval
    )


def say_status(core: Core) -> None:
    """Broadcast this replica's STATUS."""
    core.timers.status_said = core.now
    core.broadcast(own_status(core))


def own_status(core: Core) -> Status:
    """Build this replica's STATUS. A recovering replica reports that it is changing view."""
    slots = core.log.slots
    highest = max(slots, default=0)
    flags = bytes(flags_of(slots.get(number)) for number in range(core.log.low_watermark + 1, highest + 1))
    # The bit of the 64th replica would not fit: its VIEW-CHANGE may come twice.
    held = sum(1 << replica for replica, (vc, _) in core.views.view_changes.items() if vc.view == core.view)
    held &= NATURAL_MAX
    return Status(
        core.view,
        core.mode is not Mode.NORMAL,
        core.log.low_watermark,
        core.last_executed,
        flags,
        held,
        tuple(core.missing)[:FETCH_MAX],
        core.replica_id,
    )


def flags_of(slot: Slot | None) -> int:
    """Return a slot's `SlotFlag` bits for a STATUS."""
    if slot is None:
        return 0
    return (
        (SlotFlag.PRE_PREPARED if slot.phase >= Phase.PRE_PREPARED else 0)
        | (SlotFlag.PREPARED if slot.phase >= Phase.PREPARED else 0)
        | (SlotFlag.COMMITTED if slot.phase >= Phase.COMMITTED else 0)
    )


def on_status(core: Core, opened: Opened) -> None:
    """STAT-1: send a peer what it lacks, at a bounded rate."""
    message = opened.message
    assert isinstance(message, Status)
    peer = message.replica
    hear_marks(core, message)
    if hand_over.waits_alone(core, message):
        if not core.hand_overs.informed_until:
            core.hand_overs.last_announced = core.last_executed
        core.hand_overs.informed_until[peer] = core.now + 2 * IDLE_FACTOR * core.status_interval
    hand_over.heard_status(core, message)
    has_advanced = advance_lease(core, message)
    if core.now < core.answered_status.get(peer, -core.status_interval) + core.status_interval // 2:
        if has_advanced and allowance.may_answer(core, peer):  # it has to be faster than the group
            allowance.charge(core, peer, DECIDED_MAX, 0)
            help_with_decisions(core, message)
        return
    core.answered_status[peer] = core.now
    help_with_views(core, message)
    help_with_checkpoints(core, message)
    help_with_decisions(core, message)
    if message.view == core.view and not message.is_changing_view and core.mode is Mode.NORMAL:
        help_with_votes(core, message)
    if pings.answers_no_ping(core, peer):  # else the peer asks for them when they are not on their way (LINK-4)
        send_batches(core, peer, message.missing)
    pings.follow_repetitions(core, peer)


def advance_lease(core: Core, message: Status) -> bool:
    """GC-2: advance a peer's backlog lease past the batches that its STATUS reports as executed. Return whether the
    lease moved."""
    lease = core.backlog.leases.get(message.replica)
    if lease is None or message.last_executed <= lease.after:
        return False
    until = lease.until
    if message.low_watermark >= core.log.low_watermark:  # it has caught up, but may still fall back
        until = min(until, core.now + state_transfer.PIN_INTERVALS * core.status_interval)
    core.backlog.leases[message.replica] = Lease(message.last_executed, until)
    return True


def hear_marks(core: Core, message: Status) -> None:
    """Record a peer's progress, and schedule a STATUS if it is ahead."""
    core.peer_marks[message.replica] = (message.last_executed, message.low_watermark)
    fetched = core.log_sources.get(message.replica, NATURAL_MAX)
    if (
        fetched < message.last_executed <= core.last_executed
        or fetched < message.low_watermark <= core.log.low_watermark
    ):
        del core.log_sources[message.replica]  # level with this peer (ST-9)
    core.timers.heard_at[message.replica] = core.now
    pings.heard(core, message.replica)
    known = max(core.log.slots, default=core.last_executed)
    if message.last_executed > core.last_executed or message.low_watermark + len(message.slots) > known:
        core.ask_soon()


def help_with_views(core: Core, message: Status) -> None:
    """Send a peer this view's NEW-VIEW, or the VIEW-CHANGEs that it lacks. Being signed, they are relayed as is."""
    is_behind = message.view < core.view or (message.view == core.view and message.is_changing_view)
    if not is_behind:
        return
    if core.mode is Mode.NORMAL:
        frame = core.views.new_view_frame
        may_answer = frame and core.primary != message.replica and allowance.may_answer(core, message.replica)
        pause = 0 if core.is_primary else pings.passing_pause(core)
        if may_answer and pings.may_repeat(core, message.replica, (core.view,), len(frame), pause):
            allowance.charge(core, message.replica, 1, len(frame))
            core.forward(message.replica, decode(decode_envelope(frame).payload), frame)
        return
    held = message.view_changes if message.view == core.view else 0
    for replica, (view_change, frame) in sorted(core.views.view_changes.items()):
        is_lacking = view_change.view >= core.view and replica != message.replica and not held >> replica & 1
        pauses = GUESS_PAUSES if view_change.view > message.view and replica != core.replica_id else 1
        if is_lacking and pings.may_pass_on(core, message.replica, (view_change.view, 0, replica), len(frame), pauses):
            core.forward(message.replica, view_change, frame)


def help_with_checkpoints(core: Core, message: Status) -> None:
    """Send the certificate of the stable checkpoint, and this replica's CHECKPOINTs above the peer's low watermark."""
    is_behind = message.low_watermark < core.log.low_watermark
    if is_behind and pings.may_pass_on(core, message.replica, pings.CERTIFICATE, 0):
        for frame in core.checkpoints.stable_certificate:
            core.forward(message.replica, decode(decode_envelope(frame).payload), frame)
    for sequence_number, votes in sorted(core.checkpoints.votes.items()):
        own = votes.get(core.replica_id)
        if own is not None and sequence_number > message.low_watermark:
            core.forward(message.replica, own[0], own[1])


def help_with_decisions(core: Core, message: Status) -> None:
    """Send DECIDED claims for what the peer has not executed and this replica has. A peer that fetches a checkpoint
    also gets the claim after that checkpoint, which tells it that the log is kept from there (ST-9)."""
    first = message.last_executed + 1
    decided = core.last_executed + (core.guard.poll is not None)  # STUCK-3: the peer needs that decision to vote
    last = min(decided, message.last_executed + DECIDED_MAX)
    numbers = list(range(first, last + 1))
    if (lease := core.backlog.leases.get(message.replica)) is not None and last <= lease.after < core.last_executed:
        numbers[-1:] = [lease.after + 1]
    if entries := decided_claims(core, numbers):
        core.send(message.replica, Decided(entries, core.replica_id))


def announce_decisions(core: Core) -> None:
    """DEC-3: send new decisions to the replicas that wait alone for a later view. A lying primary does not hand over
    to them, and clients may need their replies. The f + 1 replicas after each send the small batches too."""
    state, last = core.hand_overs, core.last_executed
    if not state.informed_until or last <= state.last_announced:
        return
    entries = decided_claims(core, range(max(state.last_announced, last - DECIDED_MAX) + 1, last + 1))
    batches = (core.log.batch(entry.digest) for entry in entries[-missing_proposals.AHEAD_MAX :])
    small = tuple(batch.digest for batch in batches if batch is not None and batch.size <= BLOCK_BYTES)
    state.last_announced = last
    state.informed_until = {peer: until for peer, until in state.informed_until.items() if core.now < until}
    for peer in state.informed_until if entries else ():
        if (core.replica_id - peer) % core.replica_count <= core.quorums.weak and allowance.may_answer(core, peer):
            send_batches(core, peer, small)
        core.send(peer, Decided(entries, core.replica_id))


def decided_claims(core: Core, numbers: Iterable[int]) -> tuple[Chosen, ...]:
    """Return the decided digests of those sequence *numbers* that are in the log or the backlog."""
    digests = ((number, core.log.decided_digest(number) or core.backlog.digests.get(number)) for number in numbers)
    return tuple(Chosen(number, digest) for number, digest in digests if digest is not None)


def help_with_votes(core: Core, message: Status) -> None:
    """For slots that are not committed at the peer, send the PRE-PREPARE as it came, and this replica's votes with
    fresh authentication. Slots that the peer has executed are among them: after a view change the others need its
    votes again."""
    helped = 0
    for sequence_number, slot in sorted(core.log.slots.items()):
        at = sequence_number - message.low_watermark - 1
        flags = message.slots[at] if 0 <= at < len(message.slots) else 0
        if at < 0 or slot.digest is None or flags & SlotFlag.COMMITTED:
            continue
        helped += 1
        if helped > SLOTS_MAX:
            return
        lacks_proposal = slot.frame and not flags & SlotFlag.PRE_PREPARED and core.primary != message.replica
        size = len(slot.frame) if lacks_proposal else 0
        if not pings.may_repeat(core, message.replica, (core.view, sequence_number), size):
            continue
        if lacks_proposal:
            repeat_proposal(core, message.replica, slot)
        if core.replica_id in slot.prepares and not flags & SlotFlag.PREPARED:
            core.send(message.replica, Prepare(core.view, sequence_number, slot.digest, core.replica_id))
        if slot.phase >= Phase.PREPARED:
            core.send(message.replica, Commit(core.view, sequence_number, slot.digest, core.replica_id))


def repeat_proposal(core: Core, receiver: int, slot: Slot) -> None:
    """Send a PRE-PREPARE again. The primary authenticates it anew, as its keys may have changed."""
    envelope = decode_envelope(slot.frame)
    proposal = decode(envelope.payload)
    if core.is_primary:
        core.send(receiver, proposal, envelope.attachments)
    else:
        core.forward(receiver, proposal, slot.frame)


def on_decided(core: Core, opened: Opened) -> None:
    """DEC-2: record DECIDED claims. f + 1 matching ones include a correct replica's, so they decide the slot even if it
    is not prepared here."""
    message = opened.message
    assert isinstance(message, Decided)
    reason = admission.accept_decided(core, message)
    if reason is not None:
        admission.refuse(core, message, reason)
        return
    if core.transfer is not None or core.mode is Mode.LEARNING:
        note_log_source(core, opened)
    for entry in message.entries:
        if entry.sequence_number <= core.last_executed or not core.log.in_window(entry.sequence_number):
            continue
        slot = core.log.slot(entry.sequence_number)
        slot.claims[message.replica] = entry.digest  # the latest counts: it may have recovered since the one before
        claims = sum(1 for digest in slot.claims.values() if digest == entry.digest)
        if slot.decided is None and claims >= core.quorums.weak:
            decide(core, slot, entry.digest)
            if core.log.batch(entry.digest) is None and (pushed := missing_proposals.batch_of(core, entry.digest)):
                core.keep_batch(pushed, entry.sequence_number)
            core.touched.add(entry.sequence_number)
            core.trace("decided", sequence_number=entry.sequence_number, digest=entry.digest)


def log_position(core: Core) -> int:
    """Return the sequence number after which this replica needs the log."""
    return core.last_executed if core.transfer is None else core.transfer.sequence_number


def note_log_source(core: Core, opened: Opened) -> None:
    """ST-9: remember the sender of a DECIDED if it has the next batch that this replica needs."""
    message, after = opened.message, log_position(core)
    assert isinstance(message, Decided)
    if any(entry.sequence_number == after + 1 for entry in message.entries):
        core.log_sources[message.replica] = after


def fetch(core: Core, digests: list[bytes]) -> None:
    """Ask for batches: first one replica, then all others if that did not help."""
    wanted = tuple(digest for digest in digests if not is_on_its_way(core, digest))[:FETCH_MAX]
    if not wanted or pings.is_network_unknown(core):
        return
    for replica in whom_to_ask(core, wanted):
        unasked = tuple(digest for digest in wanted if not pings.may_still_answer(core, replica, digest))
        if unasked:
            pings.measure_first(core, replica)
            core.send(replica, FetchBatches(unasked, core.replica_id))
            pings.asked(core, replica, unasked, answer_bytes_max(core))
    for digest in wanted:
        core.missing[digest] += 1


def whom_to_ask(core: Core, digests: tuple[bytes, ...]) -> list[int]:
    """FETCH-3: return the replicas to fetch these batches from: one, or all others.

    A response may have megabytes. So on slow links, f + 1 replicas known to have executed the batches are tried one by
    one before all are asked.
    """
    tries = max(core.missing[digest] for digest in digests)
    if core.network.block_time and tries < core.quorums.weak:
        punctual = [replica for replica in claimants(core, digests) if not pings.is_late(core, replica)]
        if punctual:
            return [punctual[tries % len(punctual)]]
    if not tries and checkpoints.is_catching_up(core) and (holders := claimants(core, digests)):
        return holders[: core.quorums.weak]  # a single slow one could keep this replica behind for ever
    if tries >= ASK_ALL_AFTER or core.primary == core.replica_id:
        return state_transfer.others(core)
    return missing_proposals.holders(core, digests) or [likely_holder(core, digests)]


def is_on_its_way(core: Core, digest: bytes) -> bool:
    """Whether a batch is already in flight: it was requested (LINK-4), or its clients are still sending it."""
    return pings.is_expected(core, digest) or large_requests.is_coming(core, digest)


def answer_bytes_max(core: Core) -> int:
    """Return the size limit of a BATCHES response. It is at most one full batch, which every link accepts."""
    return min(BATCH_BYTES_MAX, core.settings.batch_bytes_max)


def likely_holder(core: Core, digests: tuple[bytes, ...]) -> int:
    """FETCH-3: choose the replica to ask first for missing batches. That is the primary, which proposed the batches.
    But if others say that they are decided, and the primary did not propose them here, it is one of the others: a
    primary that leaves this replica out would not answer either.
    """
    return min(set(claimants(core, digests)) - {core.primary}, default=core.primary)


def claimants(core: Core, digests: tuple[bytes, ...]) -> list[int]:
    """Return the peers that sent DECIDED for all of these batches, the primary last. Only batches decided without a
    PRE-PREPARE here are considered; if there are none, return an empty list."""
    holders = set(state_transfer.others(core))
    unproposed = [slot for slot in core.log.slots.values() if slot.decided in digests and slot.digest is None]
    for slot in unproposed:
        holders &= {replica for replica, digest in slot.claims.items() if digest == slot.decided}
    return sorted(holders, key=lambda replica: (replica == core.primary, replica)) if unproposed else []


def on_fetch_batches(core: Core, opened: Opened) -> None:
    """Handle FETCH-BATCHES: send the requested batches that are held, subject to the rate limit."""
    message = opened.message
    assert isinstance(message, FetchBatches)
    if pings.is_ping_or_pong(message):
        pings.on_ping_or_pong(core, opened)
        return
    reason = admission.accept_fetch(core, message)
    if reason is None and not allowance.may_answer(core, message.replica):
        reason = admission.TOO_MUCH
    if reason is not None:
        admission.refuse(core, message, reason)
        return
    send_with_proposals(core, message.replica, message.digests)
    large_requests.note_fetched(core, message.digests)
    missing_proposals.note_fetch(core, message.replica, message.digests)


def send_with_proposals(core: Core, receiver: int, digests: tuple[bytes, ...]) -> None:
    """Send batches, behind their signed PRE-PREPAREs if a vote for them needs those (PP-7)."""
    for slot in core.log.slots.values() if core.certifies_proposals and core.mode is Mode.NORMAL else ():
        if slot.frame and slot.digest in digests and core.primary != receiver:
            repeat_proposal(core, receiver, slot)
    send_batches(core, receiver, digests)


def send_batches(core: Core, receiver: int, digests: tuple[bytes, ...]) -> None:
    """Send BATCHES with the held batches among *digests*."""
    if bodies := look_up_batches(core, receiver, digests):
        core.send(receiver, Batches(core.replica_id), bodies)


def look_up_batches(core: Core, receiver: int, digests: tuple[bytes, ...]) -> tuple[bytes, ...]:
    """Return as many of the held batches among *digests* as fit one response, and charge them to *receiver*."""
    room = answer_bytes_max(core)
    bodies: list[bytes] = []
    for digest in digests:
        batch = core.log.batch(digest)
        kept, _ = core.backlog.bodies.get(digest, (b"", 0))
        if batch is None and not kept:
            continue
        room -= (len(kept) if batch is None else batch.size) + _HEADER_BYTES
        if room < 0 and bodies:
            break
        bodies.append(kept if batch is None else batch.data)
    if bodies:
        allowance.charge(core, receiver, len(bodies), sum(map(len, bodies)))
    return tuple(bodies)


def on_batches(core: Core, opened: Opened) -> None:
    """FETCH-2: store the received batches that were missing. Their digests authenticate them."""
    message = opened.message
    assert isinstance(message, Batches)
    pings.answered(core, message.replica, opened.envelope.attachments)
    reason = admission.accept_batches(core, message, opened.envelope)
    if reason is not None:
        admission.refuse(core, message, reason)
        return
    wanted = 0
    for data in opened.envelope.attachments:
        try:
            batch = open_batch(data)
        except MalformedMessage:
            admission.refuse(core, message, "a batch is malformed")
            return
        if batch.digest not in core.missing:
            missing_proposals.keep_pushed(core, message.replica, batch)
            continue
        if large_requests.take_body(core, batch):
            continue
        del core.missing[batch.digest]
        wanted += batch.size
        for sequence_number, slot in core.log.slots.items():
            if batch.digest in (slot.digest, slot.decided):
                core.touched.add(sequence_number)
        core.keep_batch(batch, core.log.high_watermark)
    if 2 * wanted >= answer_bytes_max(core):
        ask_anew(core, message.replica)


def ask_anew(core: Core, peer: int) -> None:
    """Reset the attempt counts of the batches requested from a peer whose response was cut off by the size limit. The
    peer has not failed, so there is no need to ask all replicas."""
    for digest in core.missing:
        if pings.may_still_answer(core, peer, digest):
            core.missing[digest] = 0


def forget_needless(core: Core) -> None:
    """Stop asking for batches that nothing needs any more. FETCH-4: none is needed for execution if its effects come
    with the state that is being fetched."""
    if not core.missing:
        return
    covered = 0 if core.transfer is None else core.transfer.sequence_number
    needed = {slot.decided for number, slot in core.log.slots.items() if number > covered}
    needed |= {vouched.digest for vouched in core.reach.vouched.values()}
    needed |= {slot.digest for slot in core.log.slots.values()}
    needed |= {slot.parked.digest for slot in core.log.slots.values() if slot.parked is not None}
    for view_change, _ in core.views.view_changes.values():
        needed.update(claim.digest for claim in view_change.prepared)
    core.missing = {digest: asked for digest, asked in core.missing.items() if digest in needed}
