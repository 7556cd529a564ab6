"""View changes with the sets P and Q (OSDI'00 section 4; facts 1.6, 1.7, 2.3 to 2.6)."""

from __future__ import annotations

from quorate.core import admission, epochs, past_views
from quorate.core.context import Core
from quorate.core.estimates import BLOCK_BYTES
from quorate.core.new_view import Choice, Undecided
from quorate.core.normal_case import send_commits
from quorate.core.ports import Opened
from quorate.core.quorum import primary_of
from quorate.core.recoveries import AHEAD, OUTDATED
from quorate.core.state import Interval, Mode
from quorate.core.suspicion import timers
from quorate.core.suspicion.unequal_primary import leavers
from quorate.errors import AuthenticationFailed, MalformedMessage, require
from quorate.messages.protocol import (
    CheckpointClaim,
    NewView,
    PrePrepare,
    PrePreparedClaim,
    ViewChange,
)
from quorate.messages.records import ViewRecord


def start(core: Core, view: int, reason: str) -> None:
    """VC-1: leave the current view, and persist and broadcast a VIEW-CHANGE for *view*."""
    leave(core, view)
    past_views.revise(core)
    message = own_view_change(core)
    frame = core.auth.seal(message)
    core.views.view_changes[core.replica_id] = (message, frame)
    core.persist(ViewRecord(view, True, frame))
    core.broadcast_frame(message, frame)
    core.note("view-change", view=view, reason=reason)


def leave(core: Core, view: int) -> None:
    """VC-6: stop taking part in the current view, and begin changing to *view*.

    The primary drops the pending requests of clients whose proposals did not prepare. One of those may be authentic at
    this replica only, and would end every view that it leads (C1). A correct client retransmits to all, with a
    signature. A primary that hands over suspects no client, as its proposals had no time to prepare.
    """
    require(view > core.view, "views only grow")
    send_commits(core)
    if core.is_primary:
        for request, frame in core.log.unprepared_requests():
            core.waiting.forget(request.client)
            if not core.auth.is_signed_request(frame) and core.hand_overs.view != core.view:
                core.doubt(request.client)
    core.views.orderly_changes += timers.is_handed_over_in_time(core)
    timers.on_view_left(core)
    core.mode = Mode.VIEW_CHANGE
    core.views.view = view
    core.views.changes += 1
    core.views.pending_new_view = None
    core.hand_overs.waiting_since.clear()
    core.hand_overs.informed_until.clear()
    core.parked.clear()


def own_view_change(core: Core) -> ViewChange:
    """VIEW-CHANGE(v, h, C, P, Q, i): C has every checkpoint that is held here, P and Q what is in the log above h."""
    log = core.log
    return ViewChange(
        core.view,
        log.low_watermark,
        tuple(
            CheckpointClaim(number, held.digest)
            for number, held in sorted(core.checkpoints.held.items())
            if number >= log.low_watermark
        ),
        tuple(claim for _, claim in sorted(log.prepared_claims.items())),
        tuple(
            PrePreparedClaim(number, digest, view)
            for number, views in sorted(log.pre_prepared_claims.items())
            for digest, view in sorted(views.items())
        ),
        core.replica_id,
        core.epoch,
    )


def on_view_change(core: Core, opened: Opened) -> None:
    """Handle VIEW-CHANGE: store each sender's newest, for `conclude` to act on."""
    message = opened.message
    assert isinstance(message, ViewChange)
    reason = admission.accept_view_change(core, message)
    if reason is not None:
        admission.refuse(core, message, reason)
        return
    core.views.view_changes[message.replica] = (message, opened.frame)
    past_views.answer(core, message)
    if message.view > core.view:
        core.pace.note_left(message.replica)


def conclude(core: Core) -> None:
    """Act on the stored VIEW-CHANGEs: join the others, start the timer (TIMER-2), lead the new view, or enter it."""
    join(core)
    follow_primary(core)
    if core.mode is not Mode.VIEW_CHANGE:
        return
    wanted = sum(1 for message, _ in core.views.view_changes.values() if message.view >= core.view)
    is_fetching = core.views.pending_new_view is not None
    if is_fetching:
        core.timers.view_change_deadline = None
    elif wanted >= core.quorums.quorum and core.timers.view_change_deadline is None:
        timers.on_view_wanted(core)
    if core.views.pending_new_view is not None:
        enter_if_possible(core, *core.views.pending_new_view)
    elif primary_of(core.view, core.replica_count) == core.replica_id:
        lead_new_view(core)


def join(core: Core) -> None:
    """VC-5: if f + 1 others want higher views, go to the smallest of these, even if no timer has expired here. f faulty
    replicas cannot force this (B5, B6).
    """
    wanted = [
        message.view
        for replica, (message, _) in core.views.view_changes.items()
        if message.view > core.view and replica != core.replica_id
    ]
    if len(wanted) >= core.quorums.weak:
        start(core, min(wanted), "f + 1 others left the view")


def follow_primary(core: Core) -> None:
    """VC-7: move to the next view at once if the primary has left this one, which can order nothing more.

    The view that the primary names does not count, or a liar could choose the next primary. Nor is a primary followed
    whose view has not begun here: a replica that waits alone would run ahead of the others."""
    if core.mode is Mode.NORMAL and core.primary in leavers(core):
        start(core, core.view + 1, "the primary left the view")


def lead_new_view(core: Core) -> None:
    """NV-3: the new primary sends NEW-VIEW as soon as the VIEW-CHANGEs determine a choice, and it has the checkpoint
    and every chosen batch (A3).
    """
    present = past_views.view_changes_of(core)
    if len(present) < core.quorums.quorum:
        return
    choice = past_views.choice_of(core, [message for message, _ in present])
    if isinstance(choice, Undecided) or not holds_checkpoint(core, choice.checkpoint):
        return
    lacking = [entry.digest for entry in choice.chosen if core.log.batch(entry.digest) is None]
    for digest in lacking:
        core.missing.setdefault(digest, 0)
    if lacking:
        return
    message = NewView(
        core.view, tuple(frame for _, frame in present), choice.checkpoint, choice.chosen, core.replica_id, core.epoch
    )
    proposals = own_proposals(core, choice) if core.signs_everything else ()
    frame = core.auth.seal(message, proposals)
    enter(core, message, choice, frame, proposals)
    core.broadcast_frame(message, frame)


def own_proposals(core: Core, choice: Choice) -> tuple[bytes, ...]:
    """Sign a PRE-PREPARE for each sequence number of a NEW-VIEW. With signatures instead of MACs, later prepared
    certificates need them."""
    return tuple(
        core.auth.seal(PrePrepare(core.view, entry.sequence_number, entry.digest, core.replica_id))
        for entry in choice.chosen
    )


def on_new_view(core: Core, opened: Opened) -> None:
    """NV-4: a backup checks a NEW-VIEW: each VIEW-CHANGE in it, and the choice, which it computes itself. A wrong
    one proves that the new primary lies, and the next view begins (P15, P16).
    """
    message = opened.message
    assert isinstance(message, NewView)
    pending = core.views.pending_new_view
    if pending is not None and pending[0].view == message.view:
        return  # already waiting for its checkpoint; each STATUS brings a copy, and checking it is expensive
    reason = admission.accept_new_view(core, message)
    if reason is not None:
        admission.refuse(core, message, reason)
        return
    if not are_proposals(core, message, opened.envelope.attachments):
        # The NEW-VIEW's signature does not cover its attachments: a forwarder may have changed them.
        admission.refuse(core, message, "what travels beside it does not match its choice")
        return
    examined = examine(core, message)
    if isinstance(examined, str):
        admission.refuse(core, message, examined)
        if message.view == core.view and examined != AHEAD:
            start(core, core.view + 1, f"the new primary's NEW-VIEW was wrong: {examined}")
        return
    if message.view < core.view:
        past_views.learn(core, message)
        return
    if message.view > core.view:
        leave(core, message.view)
    core.views.pending_new_view = (message, examined, opened.frame, opened.envelope.attachments)
    conclude(core)  # now: the first PRE-PREPAREs of the new view may be in the same turn, behind it


def examine(core: Core, message: NewView) -> Choice | str:
    """Validate a NEW-VIEW. Return its choice, or the reason for refusal."""
    view_changes = open_view_changes(core, message)
    if isinstance(view_changes, str):
        return view_changes
    choice = past_views.choice_of(core, view_changes)
    if isinstance(choice, Undecided):
        return "its VIEW-CHANGEs determine no choice"
    if (message.checkpoint, message.chosen) != choice:
        return "its choice does not follow from its VIEW-CHANGEs"
    return choice


def open_view_changes(core: Core, message: NewView) -> list[ViewChange] | str:
    """Return the VIEW-CHANGEs inside a NEW-VIEW, or the reason for refusal. They must be authentic, valid, for its
    view, and from distinct senders. For a past view, other recovery epochs are accepted (EPOCH-6)."""
    view_changes: dict[int, ViewChange] = {}
    for frame in message.view_changes:
        try:
            opened = core.auth.open(frame)
        except (AuthenticationFailed, MalformedMessage):
            return "a VIEW-CHANGE in it is not authentic"
        inner = opened.message
        if not isinstance(inner, ViewChange) or inner.view != message.view or inner.replica in view_changes:
            return "its VIEW-CHANGEs are not of distinct senders for its view"
        reason = admission.accept_frame(opened) or admission.possible_view_change(core, inner)
        if reason in (AHEAD, OUTDATED):
            if message.view >= core.view:
                return reason  # this replica lags, or the new primary does
        elif reason is not None:
            return f"a VIEW-CHANGE in it is impossible: {reason}"
        view_changes[inner.replica] = inner
    return list(view_changes.values())


def are_proposals(core: Core, message: NewView, proposals: tuple[bytes, ...]) -> bool:
    """Whether the signed PRE-PREPAREs attached to a NEW-VIEW match its choice, in order. With MACs there are none."""
    if not core.signs_everything:
        return not proposals
    if len(proposals) != len(message.chosen):
        return False
    for frame, entry in zip(proposals, message.chosen, strict=True):
        try:
            opened = core.auth.open(frame)
        except (AuthenticationFailed, MalformedMessage):
            return False
        expected = PrePrepare(message.view, entry.sequence_number, entry.digest, message.replica)
        if opened.message != expected or opened.envelope.attachments:
            return False
    return True


def holds_checkpoint(core: Core, claim: CheckpointClaim) -> bool:
    """Whether this replica has the checkpoint, or a later one that is stable or was fetched. A later one counts because
    a state transfer skips the checkpoints in between."""
    held = core.checkpoints.held.get(claim.sequence_number)
    if held is None:
        return claim.sequence_number < max(core.checkpoints.held)
    return claim.sequence_number < core.log.low_watermark or held.digest == claim.digest


def enter_if_possible(core: Core, message: NewView, choice: Choice, frame: bytes, proposals: tuple[bytes, ...]) -> None:
    """NV-6: a replica enters the view once it has the NEW-VIEW's checkpoint."""
    if not holds_checkpoint(core, choice.checkpoint):
        return
    if epochs.are_present(core, message):
        enter(core, message, choice, frame, proposals)
    else:
        start(core, core.view + 1, "a VIEW-CHANGE of its NEW-VIEW is of another recovery epoch by now")


def enter(core: Core, message: NewView, choice: Choice, frame: bytes, proposals: tuple[bytes, ...]) -> None:
    """NV-5: enter the new view: install its chosen digests, count buffered votes, and requeue the pending requests.

    f + 1 replicas vouch for the checkpoint from which the view starts. The low watermark does not move to it: that
    needs a quorum of CHECKPOINTs as always (CP-3). So whatever a correct replica starts from, f + 1 correct replicas
    have it."""
    require(message.view == core.view and core.mode is Mode.VIEW_CHANGE, "a view is entered from its view change")
    covered = choice.covered
    core.mode = Mode.NORMAL
    core.views.new_view_frame = frame
    core.views.epochs = epochs.epochs_of(message)
    core.views.pending_new_view = None
    core.views.view_changes = {
        replica: entry for replica, entry in core.views.view_changes.items() if entry[0].view > core.view
    }
    core.persist(ViewRecord(core.view, False, frame))
    for slot in core.log.slots.values():
        slot.enter_view(core.view)
    core.log.highest_proposed = 0
    choose(core, choice, proposals)
    core.touched.update(core.log.admit_chosen())
    core.interval = Interval()
    core.next_sequence_number = max(covered, core.log.low_watermark, core.last_executed) + 1
    core.waiting.reorder_all()
    timers.on_view_entered(core)
    core.note("entered-view", view=core.view, primary=core.primary)
    if not core.is_primary:
        relay_waiting(core)


def choose(core: Core, choice: Choice, proposals: tuple[bytes, ...]) -> None:
    """NV-7: fix the NEW-VIEW's digests for the whole view; `normal_case.advance` pre-prepares them. No PRE-PREPARE may
    reuse these sequence numbers, or lower ones."""
    signed = proposals if core.signs_everything else (b"",) * len(choice.chosen)
    core.log.choose(
        choice.covered,
        {entry.sequence_number: (entry.digest, frame) for entry, frame in zip(choice.chosen, signed, strict=True)},
    )


def relay_waiting(core: Core) -> None:
    """Forward pending requests to the new primary. Their clients may not know the view yet, or may want it to fail.

    One batch's worth is sent at once. The rest follows after half a timeout, unless it is ordered by then (SEP-4). So
    do very large requests: their clients sent them to all, and a copy from each backup would saturate the primary's
    link.
    """
    waiting = core.waiting.oldest_first()
    for one in waiting[: core.settings.batch_requests_max]:
        if len(one.frame) < BLOCK_BYTES or not core.settings.separate_requests:
            core.forward(core.primary, one.request, one.frame)
    for one in waiting:
        core.waiting.keep_back(one.request, core.now)
