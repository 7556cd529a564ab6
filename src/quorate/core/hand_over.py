"""A primary that ends its own view although nothing is wrong with it. Its backups follow at once (VC-7).

A replica that left its view alone cannot go back: anyone may show its VIEW-CHANGE later, which says that nothing else
has prepared there. So the others come to it. This only calls VC-1, as a timer does, and so it cannot harm agreement.
"""

from __future__ import annotations

from typing import Final

from quorate.core import view_change
from quorate.core.context import Core
from quorate.core.effects import Effect, Persist
from quorate.core.suspicion.unequal_primary import leavers
from quorate.messages.protocol import Status
from quorate.messages.records import ProposingRecord

TIMEOUTS: Final = 4
"""A replica waits alone for so many first timeouts. If it was right, the others' timers ring meanwhile."""


def heard_status(core: Core, message: Status) -> None:
    """VC-8: hand over if another replica has left this view some time ago, and still waits for a later one.

    A liar can pretend that. So the pause between two hand-overs doubles each time, whoever asked."""
    if not core.is_primary or message.view <= core.view or not message.is_changing_view:
        return
    if message.replica not in leavers(core):
        return  # it recovers, or its VIEW-CHANGE is yet to come
    hand_overs, wait = core.hand_overs, TIMEOUTS * core.timers.base
    since = hand_overs.waiting_since.setdefault(message.replica, core.now)
    if core.now >= max(since + wait, hand_overs.paused_until):
        hand_overs.count += 1
        hand_overs.paused_until = core.now + (wait << hand_overs.count)
        hand_over(core, "a replica waits alone for the next view")


def step_down(core: Core) -> None:
    """VC-9: this replica is about to stop. If it is the primary, the others need not find that out by their timers."""
    if core.is_primary:
        hand_over(core, "the primary is asked to stop")


def after_crash(core: Core) -> bool:
    """EARLY-3: a primary that may have forgotten a proposal cannot know which number is free. So it hands over. Returns
    whether it did.

    It first replays its log. Else its VIEW-CHANGE would lack checkpoints that only it and one other replica have."""
    if not core.may_have_lost_proposals or core.checkpoints.hashing is not None:
        return False
    hand_over(core, "the primary did not stop cleanly")
    return True


def stop_cleanly(core: Core) -> list[Effect]:
    """EARLY-3: this record follows those of all proposals. So whoever finds it has them all, and may go on."""
    view, core.hand_overs.proposing = core.hand_overs.proposing, None
    return [Persist(ProposingRecord(core.view, True))] if view == core.view else []


def hand_over(core: Core, reason: str) -> None:
    """Leave the view that this replica leads."""
    core.hand_overs.view = core.view
    view_change.start(core, core.view + 1, reason)
