"""State space reduction: drops the parts of a replica's state that redelivery can rebuild.

A sent message stays in flight forever: it may arrive late, repeatedly or never. A replica that forgets a message before
acting on it is back in its earlier state, and can receive it again. States therefore omit the votes, VIEW-CHANGEs,
claims and waiting requests that have only been counted. They keep the conclusions: what was accepted, prepared,
committed, decided and executed, the view, P and Q, and batch bodies.

The reduction can add runs: a replica may count two successive votes of a Byzantine peer, where a real one counts only
one. It removes none. `docs/internals/small-worlds.md` explains why, and
`tests/lab/small_worlds/test_small_worlds_reductions.py` checks it.
"""

from __future__ import annotations

from typing import Final

from quorate.core.backlog import Backlog
from quorate.core.context import Core
from quorate.core.log import Phase, Slot
from quorate.core.sessions import waiting_max
from quorate.core.state import HandOvers, Interval, Mode, Timers
from quorate.core.vouchers import Target, Vouchers
from quorate.core.waiting import WaitingRequests

NEVER: Final = 2**62
"""The time of a deadline that never comes."""


def stop_clock(core: Core) -> None:
    """Remove all deadlines. The adversary decides when each of them comes (`let_time_pass`)."""
    timers = core.timers = Timers(core.timers.base, core.timers.limit)
    timers.status_due = timers.status_forced = NEVER
    core.now = 0
    core.outbox = []
    core.incidents.clear()
    core.refused_senders.clear()
    core.views.changes = core.views.orderly_changes = 0
    core.answered_status.clear()
    core.answered_bytes.clear()
    core.repeated_until.clear()


def let_time_pass(core: Core) -> None:
    """Force the replica's view-change timer to expire, even if it is not running.

    In normal operation the replica then suspects the current primary (for any reason, TIMER-4). During a view change it
    gives up on the next primary.
    """
    timers = core.timers
    if core.mode is Mode.NORMAL:
        timers.wrong_since, timers.wrong_until = 0, timers.timeout
    else:
        timers.view_change_deadline = 0


def forget(core: Core) -> None:
    """Drop buffered messages that have had no effect yet and can be redelivered, and state that no longer matters."""
    stop_clock(core)
    _forget_views(core)
    _forget_votes(core)
    own = core.replica_id
    checkpoints = core.checkpoints
    checkpoints.votes = {n: {own: votes[own]} for n, votes in checkpoints.votes.items() if own in votes}
    checkpoints.vouchers = _only(own, checkpoints.vouchers)
    checkpoints.stable_certificate = ()
    if not core.is_primary:
        settings = core.settings
        core.waiting = WaitingRequests(
            settings.waiting_requests_max,
            waiting_max(settings),
            settings.waiting_bytes_per_client_max,
        )
    core.missing = dict.fromkeys(core.missing, 1)
    core.peer_marks.clear()
    core.pins.clear()
    core.backlog = Backlog()
    core.log_sources.clear()


def forget_restarts(core: Core) -> None:
    """Drop state that differs only because of a restart, and that the protocol reads only to retransmit."""
    core.reads.promised = 0  # nobody reads
    if core.is_primary:
        return
    core.hand_overs = HandOvers()
    core.next_sequence_number, core.interval = 0, Interval()  # `view_change.enter` sets them
    for slot in core.log.slots.values():
        slot.frame = b""
        if core.mode is Mode.VIEW_CHANGE:
            slot.enter_view(core.view)
            core.log.highest_proposed = 0


def _only(replica: int, vouchers: Vouchers) -> Vouchers:
    kept = Vouchers()
    if replica in vouchers.named:
        kept.named = {replica: vouchers.named[replica]}
        kept.highest = {replica: vouchers.highest[replica]}
        targets = [Target(*item) for item in kept.named[replica].items()]
        kept.signers = {target: {replica: vouchers.signers[target][replica]} for target in targets}
    return kept


def _forget_views(core: Core) -> None:
    views = core.views
    own = views.view_changes.get(core.replica_id)
    views.view_changes = {core.replica_id: own} if own is not None and own[0].view >= core.view else {}
    views.new_view_frame = b""
    views.epochs = {}  # these are compared with later recoveries, and here nobody recovers


def _forget_votes(core: Core) -> None:
    """Drop all votes except the replica's own in its current view."""
    own = core.replica_id if core.mode is Mode.NORMAL else -1
    for slot in core.log.slots.values():
        slot.prepares = {sender: vote for sender, vote in slot.prepares.items() if sender == own}
        slot.commits = {sender: vote for sender, vote in slot.commits.items() if sender == own}
        slot.early_prepares = {}
        slot.early_commits = {}
        slot.claims = {}
    core.log.slots = {number: slot for number, slot in core.log.slots.items() if not _is_empty(slot)}


def _is_empty(slot: Slot) -> bool:
    return slot.phase is Phase.EMPTY and slot.digest is None and slot.decided is None and slot.parked is None
