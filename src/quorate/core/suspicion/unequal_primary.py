"""Detects a primary that equivocates, or withholds proposals from some backups (TIMER-6, TIMER-7; P2, B9, P14).

A correct primary proposes the same to all backups at the same time. When f + 1 others have sent a PREPARE for a digest,
one of them is correct. So the primary did propose that digest, or its NEW-VIEW chose it.

TIMER-6  The primary proposed two digests for one number: to this backup, or one to this backup and another to the
         others. It has lied, and is left at once.
TIMER-7  This backup waits for proposals that the others have, for more than a quarter of the time and for half a
         view-change timeout. They do not come, or are not authentic here. The primary is left if f others lack
         proposals again and again too, or have left the view.

TIMER-7 ignores:

- normal network delay, and requests that their clients send late (SEP-3);
- a single outage, unless another replica has left the view for it;
- everything, if f + 1 other primaries were left for the same lately: then this backup's own network is bad.

While a backup waits it asks the others by STATUS, and learns from them what was decided (STAT-1). That works, but
slowly. Example: of four replicas the primary leaves out another backup with each batch. Each batch still has a quorum,
so no other timer ever ends that view.

A replica that has left the view sends no PREPAREs in it. So it counts as one that accepted the proposal.
"""

from __future__ import annotations

from collections import deque
from typing import Final

from quorate.core.context import Core
from quorate.core.log import Phase, Slot
from quorate.core.state import Mode, Vouched
from quorate.messages.protocol import Commit, Prepare, PrePrepare, SlotFlag, Status

SHARE: Final = 4
"""A backup tolerates waiting for withheld proposals for 1 / SHARE of the time. That catches a primary that leaves out
each of three backups in turn, as each then waits for a third."""
PATIENCE: Final = 2
"""A backup suspects the primary once its accumulated wait for withheld proposals reaches 1 / PATIENCE of the
view-change timeout."""
LONGEST: Final = 2
"""Maximum number of status intervals counted for a single outage."""
LACKS: Final = 3
"""Number of reports within a view-change timeout after which a peer counts as missing proposals."""


def voted(core: Core, slot: Slot, vote: Prepare | Commit) -> None:
    """Check whether f + 1 others have now sent PREPAREs for a digest that this backup has not accepted. If so, flag
    equivocation if the primary proposed another digest here, or else start timing the wait for the proposal."""
    number, digest, vouched = slot.sequence_number, vote.digest, core.reach.vouched
    if slot.digest == digest or type(vote) is not Prepare or number in vouched or number <= core.last_executed:
        return
    if core.is_primary or core.quorums.faults == 0:
        return
    if len(others_for(core, slot, digest)) < core.quorums.weak:
        return
    if told(slot) - {digest}:
        core.reach.is_two_faced = True
        return
    for past in [past for past in vouched if past <= core.last_executed]:
        del vouched[past]
    vouched[number] = Vouched(digest, core.now)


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


def heard_status(core: Core, message: Status) -> None:
    """Record it if a peer's STATUS lacks a proposal that has prepared here."""
    if message.view != core.view or message.is_changing_view or core.mode is not Mode.NORMAL:
        return
    first = message.low_watermark + 1
    for sequence_number in range(max(first, message.last_executed + 1), core.log.highest_proposed + 1):
        slot, at = core.log.slots.get(sequence_number), sequence_number - first
        flags = message.slots[at] if at < len(message.slots) else 0
        if slot is not None and slot.phase >= Phase.PREPARED and not flags & SlotFlag.PRE_PREPARED:
            if message.replica != core.primary:
                core.reach.lacking.setdefault(message.replica, deque(maxlen=LACKS)).append(core.now)
            return


def asks(core: Core) -> bool:
    """Whether a STATUS is due to request proposals that others have. If so, mark them as requested."""
    due = ask_at(core)
    if due is None or core.now < due:
        return False
    core.reach.asked = max(core.reach.vouched)
    return True


def ask_at(core: Core) -> int | None:
    """Return when to send a STATUS to request proposals that only peers have, or None. Each is requested once. Peers
    ignore a second STATUS within half a status interval, so requests are spaced slightly further apart."""
    reach, patience = core.reach, core.patience
    if not reach.vouched:
        return None
    known = max(reach.asked, core.last_executed)
    since = [entry.since for number, entry in reach.vouched.items() if number > known]
    if not since:
        return None
    return max(min(since) + patience, core.timers.status_said + core.status_interval // 2 + patience)


def proposed(core: Core, message: PrePrepare) -> None:
    """Flag equivocation if a PRE-PREPARE conflicts with a digest known for its sequence number (TIMER-6)."""
    known, vouched = told(core.log.slots.get(message.sequence_number)), core.reach.vouched.get(message.sequence_number)
    if vouched is not None:
        known.add(vouched.digest)
    if known - {message.digest} and core.quorums.faults:
        core.reach.is_two_faced = True


def accepted(core: Core, sequence_number: int, excused: int) -> int:
    """End the wait for an accepted proposal. Return the time at which f + 1 others had it, or else now.

    *excused* is the delay that late requests may have caused.
    """
    vouched = core.reach.vouched.pop(sequence_number, None)
    if vouched is None:
        core.reach.lasted = 0
        return core.now
    end_wait(core, vouched.since + excused)
    return vouched.since


def executed(core: Core, sequence_number: int) -> None:
    """End the wait for a proposal whose batch has been committed and executed."""
    vouched = core.reach.vouched.pop(sequence_number, None)
    if vouched is not None:
        end_wait(core, vouched.since)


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


def is_awaited(core: Core) -> bool:
    """Whether others have a proposal that this backup lacks."""
    return max(core.reach.vouched, default=0) > core.last_executed


def end_wait(core: Core, since: int) -> None:
    """Add the time since *since* to this backup's total wait for withheld proposals, and suspect the primary at the
    limit.

    Overlapping waits count once. Consecutive late proposals form one outage, which counts for at most `LONGEST` status
    intervals unless another replica has left the view.
    """
    reach = core.reach
    if core.now <= since + core.patience:
        return
    passed, waited = core.now - reach.counted_until, core.now - max(since, reach.counted_until)
    if not leavers(core):
        waited = min(waited, LONGEST * core.status_interval - reach.lasted)
    reach.lasted += waited
    limit = core.timers.timeout // PATIENCE
    reach.waited = min(limit, max(0, reach.waited - passed // SHARE) + waited)
    reach.counted_until = core.now
    if reach.waited == limit and is_to_blame(core):
        reach.is_unheard = True
        reach.left[core.primary] = core.now


def is_to_blame(core: Core) -> bool:
    """Whether missing proposals are the primary's fault rather than the local network's: f others lack proposals too or
    have left the view, and at most f other primaries were recently abandoned for the same reason."""
    reach = core.reach
    lately = core.now - core.timers.timeout
    lacking = {replica for replica, at in reach.lacking.items() if len(at) == LACKS and at[0] > lately}
    left = [primary for primary, at in reach.left.items() if core.now < at + core.timers.limit]
    others = len(set(left) - {core.primary})
    return len(lacking | leavers(core)) >= core.quorums.faults and others < core.quorums.weak
