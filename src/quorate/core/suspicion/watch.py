"""What the normal case tells of the primary's work. Each event goes to the rules that need it."""

from __future__ import annotations

from quorate.core.context import Core
from quorate.core.log import OpenBatch, Slot
from quorate.core.suspicion import slow_primary, timers, unequal_primary
from quorate.messages.protocol import Commit, Prepare, PrePrepare, Request


def request_arrived(core: Core, request: Request) -> None:
    """A client sent this request to this backup too, and nobody has proposed it yet."""
    slow_primary.arrived(core, request)


def proposal_arrived(core: Core, message: PrePrepare) -> None:
    """The primary of this view proposed this digest here, whatever comes of it."""
    unequal_primary.proposed(core, message)


def vote_arrived(core: Core, slot: Slot, vote: Prepare | Commit) -> None:
    """Another replica's vote was recorded."""
    unequal_primary.voted(core, slot, vote)


def accepted(core: Core, slot: Slot, batch: OpenBatch, since: int, is_vouched: bool) -> None:
    """The primary's proposal, which came at *since*, was accepted here. Example: it came 4 ms ago, and waited for a
    large request from its client. These 4 ms are excused, as the primary cannot know of them."""
    excused = min(core.now - since, core.patience)
    heard = unequal_primary.accepted(core, slot.sequence_number, excused)
    slow_primary.proposed(core, slot.sequence_number, batch, excused, heard)
    if not unequal_primary.is_past(core, slot):
        timers.watch_clock(core, slot.sequence_number, batch, since, is_vouched)


def executed(core: Core, sequence_number: int, batch: OpenBatch, is_progress: bool) -> None:
    """A batch is executed for good. It is progress if something in it was not executed before."""
    if batch.frames:
        slow_primary.executed(core, sequence_number)
    unequal_primary.executed(core, sequence_number)
    if is_progress:
        timers.on_progress(core)
