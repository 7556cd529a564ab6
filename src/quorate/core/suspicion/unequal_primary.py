"""Detects a primary that equivocates (TIMER-6; P2).

A correct primary proposes the same to all backups. When f + 1 others have sent a PREPARE for a digest, one of them is
correct. So the primary did propose that digest, or its NEW-VIEW chose it. If it proposed another one to this backup, or
two for one number, it has lied, and is left at once.

A replica that has left the view sends no PREPAREs in it. So it counts as one that accepted the other digest.
"""

from __future__ import annotations

from quorate.core.context import Core
from quorate.core.log import Slot
from quorate.messages.protocol import PrePrepare


def voted(core: Core, slot: Slot, digest: bytes) -> None:
    """Flag equivocation if f + 1 others have now sent PREPAREs for *digest*, and the primary proposed another here."""
    if told(slot) - {digest} and len(others_for(core, slot, digest)) >= core.quorums.weak:
        core.reach.is_two_faced = True


def told(slot: Slot | None) -> set[bytes]:
    """Return the digests that the primary proposed to this replica for a slot, whether accepted or deferred."""
    digests = () if slot is None else (slot.digest, None if slot.parked is None else slot.parked.digest)
    return {digest for digest in digests if digest is not None}


def others_for(core: Core, slot: Slot, digest: bytes) -> set[int]:
    """Return the peers that accepted this digest as backups, or have left the view."""
    voters = slot.prepared_by(digest) - {core.primary}
    return (voters | leavers(core)) - {core.replica_id}


def leavers(core: Core) -> set[int]:
    """The replicas that have left the view."""
    return {sender for sender, (message, _) in core.views.view_changes.items() if message.view > core.view}


def proposed(core: Core, message: PrePrepare) -> None:
    """Flag equivocation if a PRE-PREPARE conflicts with a digest known for its sequence number."""
    known, vouched = told(core.log.slots.get(message.sequence_number)), core.reach.vouched.get(message.sequence_number)
    if vouched is not None:
        known.add(vouched.digest)
    if known - {message.digest} and core.quorums.faults:
        core.reach.is_two_faced = True


def is_past(core: Core, slot: Slot) -> bool:
    """Whether a proposal is old: f + 1 others, and so a correct replica, have executed its sequence number. It then
    says nothing about the primary's current behaviour.

    Example: a replica was down for 15 seconds. It is sent the proposals of these 15 seconds, whose times are up to 15
    seconds behind its clock, though the primary's clock is right. A replica that has just started takes every proposal
    for an old one, until it knows how far f + 1 others are."""
    if core.quorums.faults and len(core.peer_marks) < core.quorums.weak:
        return True
    number = slot.sequence_number
    executed = {peer for peer, (last_executed, _) in core.peer_marks.items() if last_executed >= number}
    return len(executed | set(slot.claims)) >= core.quorums.weak
