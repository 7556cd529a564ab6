"""Leadership transfer: a healthy primary starts a view change, and its backups follow at once (VC-7).

A replica that left a view alone cannot return to it: its VIEW-CHANGE, which anyone may present later, says that nothing
else prepared there. So the others move to its view. This only invokes VC-1, as a timer would, and so cannot affect
safety.
"""

from __future__ import annotations

from typing import Final

from quorate.core import view_change
from quorate.core.context import Core
from quorate.core.effects import Effect, Persist
from quorate.core.quorum import primary_of
from quorate.core.state import Mode
from quorate.core.suspicion.unequal_primary import leavers
from quorate.messages.access import action_of_move
from quorate.messages.protocol import Status, StepDown, StepDownRefusal
from quorate.messages.records import ProposingRecord

TIMEOUTS: Final = 4
"""Number of base timeouts that the primary waits before it steps down to rejoin a replica that left the view alone. If
that replica had reason to leave, the others time out meanwhile."""


def waits_alone(core: Core, message: Status) -> bool:
    """Whether the sender of a STATUS has left the view that this replica is in, and awaits a later one. Without its
    VIEW-CHANGE it may be recovering."""
    is_ahead = core.mode is Mode.NORMAL and message.view > core.view and message.is_changing_view
    return is_ahead and message.replica in leavers(core)


def heard_status(core: Core, message: Status) -> None:
    """VC-8: step down as primary if a peer left this view some time ago and still awaits a later one.

    A liar can pretend that. So the pause between two hand-overs doubles each time, whoever asked."""
    if not core.is_primary or not waits_alone(core, message) or core.primary in core.accomplices:
        return
    hand_overs, wait = core.hand_overs, TIMEOUTS * core.timers.base
    since = hand_overs.waiting_since.setdefault(message.replica, core.now)
    if core.now >= max(since + wait, hand_overs.paused_until):
        hand_overs.count += 1
        hand_overs.paused_until = core.now + (wait << hand_overs.count)
        hand_over(core, "a replica waits alone for the next view")


def step_down(core: Core) -> None:
    """VC-9: hand over before shutting down, if this is the primary, so that the backups need not time out. VC-10: do
    the same for an administrator."""
    if core.is_primary:
        hand_over(core, "the primary is asked to step down")


def refusal_to_step_down(core: Core, message: StepDown) -> StepDownRefusal | None:
    """VC-10: return why this replica does not hand over for a client, or None if it does.

    With `multi_party` the client needs a permit. That names a view, so it is of no use once that view has begun.
    """
    if not core.tables.may_administer(message.client):
        return StepDownRefusal.NO_ADMINISTRATOR
    if not (core.is_primary and core.view < message.view < core.view + core.replica_count):
        return StepDownRefusal.OTHER_VIEW
    action = action_of_move(core.configuration.number, message.view, primary_of(message.view, core.replica_count))
    time = max(core.tables.time, core.wall)
    if core.settings.multi_party and not core.tables.approvals.has_permit(message.client, action, time):
        return StepDownRefusal.NO_PERMIT
    return None


def after_crash(core: Core) -> bool:
    """EARLY-3: step down as primary if a crash may have lost a proposal, as the next free sequence number is then
    unknown. Return whether a view change was started.

    The replica replays its log first. Otherwise its VIEW-CHANGE would lack checkpoints that only it and one other
    replica have.
    """
    if not core.may_have_lost_proposals or core.checkpoints.hashing is not None:
        return False
    hand_over(core, "the primary did not stop cleanly")
    return True


def stop_cleanly(core: Core) -> list[Effect]:
    """EARLY-3: return the effect that records a clean shutdown. The record follows those of all proposals, so a primary
    that finds it on restart may keep its view."""
    view, core.hand_overs.proposing = core.hand_overs.proposing, None
    return [Persist(ProposingRecord(core.view, True))] if view == core.view else []


def hand_over(core: Core, reason: str) -> None:
    """Step down as primary by leaving the view."""
    core.hand_overs.view = core.view
    view_change.start(core, core.view + 1, reason)
