"""Dispatches the events of the normal case to the detectors of a faulty primary."""

from __future__ import annotations

from quorate.core import missing_proposals
from quorate.core.context import Core
from quorate.core.log import OpenBatch, Slot
from quorate.core.suspicion import slow_primary, timers, unequal_primary
from quorate.messages.protocol import Commit, Prepare, PrePrepare, Request


def request_arrived(core: Core, request: Request) -> None:
    """Report that a backup has received a request that is not proposed yet."""
    slow_primary.arrived(core, request)


def proposal_arrived(core: Core, message: PrePrepare) -> None:
    """Report a PRE-PREPARE from the current primary, whether or not it will be accepted."""
    unequal_primary.proposed(core, message)


def vote_arrived(core: Core, slot: Slot, vote: Prepare | Commit) -> None:
    """Report that a peer's vote was recorded."""
    is_news = type(vote) is Prepare and vote.digest != slot.digest and slot.sequence_number > core.last_executed
    if is_news and not core.is_primary and core.quorums.faults:
        unequal_primary.voted(core, slot, vote.digest)
        missing_proposals.note_prepare(core, slot, vote.digest)


def accepted(core: Core, slot: Slot, batch: OpenBatch, since: int, is_vouched: bool) -> None:
    """Report that a proposal received at *since* was accepted.

    A short wait in between, such as for a large request from its client, is not held against the primary.
    """
    excused = min(core.now - since, core.patience)
    heard = missing_proposals.accepted(core, slot, since)
    slow_primary.proposed(core, slot.sequence_number, batch, excused, heard)
    if core.transfer is None and not unequal_primary.is_past(core, slot):
        timers.watch_clock(core, slot.sequence_number, batch, since, is_vouched)


def executed(core: Core, sequence_number: int, is_progress: bool) -> None:
    """Report that a committed batch was executed. *is_progress* means that it contained a new request."""
    core.reach.vouched.pop(sequence_number, None)
    if is_progress:
        timers.on_progress(core)
