"""Detects a slow primary (TIMER-5; P8): one that proposes in time for the view-change timer, but much later than it
could.

Rule: leave a primary that proposes late although it has nothing else to do.

1. Now and then each client sends one request to all replicas, so that the backups know that it waits.
2. The *gap* is the time from that request to its proposal, if no other requests were in progress meanwhile.
3. The primary is slow if, for more than half of the clients, the mean gap exceeds `slow_primary_factor` times the time
   that the replicas then need to agree, plus 3 ms, plus the time for a round trip (LINK-3). The mean is of the last 13
   gaps. The 3 longest are left out, as any machine stands still now and then. But the time above the limit is added
   up, less one agreement for each gap. Once that *overrun* is a whole timeout, the longest gap counts instead.
4. Exception: f + 1 other replicas were the primary before, and not f + 1 of them were much faster. Then the network or
   the machines are slow. The exception ends after `view_change_timeout_max_ms`, as what the others showed may have been
   a passing trouble. So where all are slow, one view is lost in each such time.
5. A recovery or a membership change needs hundreds of null requests (REC-4), and no client times those. So the waits
   for their proposals are added up, each less a sixteenth of `view_change_timeout_ms` and a round trip. The primary is
   slow once that is a whole timeout.

Example: the replicas agree within 2 ms, and the factor is 4. Gaps of 30 ms exceed 11 ms, so the primary is left.

The primary is not blamed for what a client does:

- A request that the client sent to the backups alone: they pass a small one on at once. They pass a large one on when
  half of the longest gap that is allowed has passed (SEP-4), and its gap begins then.
- A request that the client sent to the primary alone, or with MACs that do not hold at the backups: they have to fetch
  it, or wait until others vouch for it. The first moments of that (SEP-3) are subtracted from the gap. The gap ends at
  the latest when f + 1 others have the proposal (PP-7).
- Many bytes: the primary has to receive, hash and write them before its proposal leaves, which the agreement does not
  show. For each 64 KiB of the client's requests that wait, 5 ms are subtracted from the gap. So is the network's time
  for the batch.

Nor is it blamed for a backup that is short of CPU. Such a backup reads a proposal late, together with the votes for it.
Its own delay would lengthen the gap, and the agreement would seem to take no time. So a sample does not count if its
whole agreement falls into one turn. A slow primary cannot hide behind that: the first backups to get its proposal have
to wait for votes, and a backup that it keeps waiting sees theirs in an earlier turn.

Nor is it blamed for an overloaded machine, where all processes often wait for the CPU. Such waits can lengthen many
gaps while the median agreement stays short. The backup's own timer is then late too. It subtracts twice that *lateness*
from each gap, since both the request and the proposal may have waited.

A backup beside the client has a request at once, and its proposal a round trip later, with the votes of the others
right behind. That is why the agreement alone does not show how far away the primary is.

A backup that the primary leaves out (PP-7) hears of a proposal only when others have stored it and voted, and then sees
little of the agreement. So it allows twice as long. It would gain nothing by leaving alone.

Not noticed: a delay below the limit, and stalls of one agreement for each request. After Aardvark (NSDI'09), which
expects a throughput that earlier views have shown.
"""

from __future__ import annotations

from statistics import median_high
from typing import Final

from quorate.core import missing_proposals
from quorate.core.context import MILLISECOND, Core
from quorate.core.estimates import BLOCK_BYTES
from quorate.core.log import OpenBatch
from quorate.core.state import CLIENTS_MAX, GAPS, Mode, Ordered, Sample
from quorate.messages.protocol import Request

LEAST: Final = 3 * MILLISECOND
"""Constant slack added to the allowed delay between a request and its proposal."""
TIME_FOR_A_BLOCK: Final = 5 * MILLISECOND
"""Time allowed for the primary to receive, hash and write `BLOCK_BYTES`, even on a busy machine."""
SLOWER: Final = 2
"""A primary counts as slow only if f + 1 others were faster by this factor."""
LATENESS_MAX: Final = 100 * MILLISECOND
"""Maximum lateness that a backup takes into account."""
LATENESS_LASTS: Final = 32
"""Decay time of a lateness, as a multiple of it: 100 ms of lateness fall to 0 within 3.2 s."""
NULL_REQUESTS_IN_A_TIMEOUT: Final = 16
"""The rate of null requests that is expected of a primary. It is low, so that a slow disk costs no view."""


def watches(core: Core) -> bool:
    """Whether slow-primary detection is active. With f = 0 it is not, and only a silent primary is replaced."""
    return core.settings.slow_primary_factor > 0 and core.quorums.faults > 0 and core.mode is Mode.NORMAL


def begin_turn(core: Core) -> None:
    """Record how late the periodic STATUS timer is. A delay of up to `LEAST` is normal jitter, and is ignored."""
    if core.timers.status_due:
        late = min(core.now - core.timers.status_due - LEAST, LATENESS_MAX)
        if late > 0:
            core.pace.late_until = max(core.pace.late_until, core.now + LATENESS_LASTS * late)


def lateness(core: Core) -> int:
    """Return how long this replica has lately had to wait for the CPU."""
    return max(0, core.pace.late_until - core.now) // LATENESS_LASTS


def arrived(core: Core, request: Request) -> None:
    """Start timing an unproposed request that reached this backup, unless one from its client is being timed
    already."""
    pace = core.pace
    if watches(core) and not core.is_primary and request.session and not has_sample(core, request.client):
        pace.samples[request.client] = Sample(request.session, request.timestamp, core.now)


def passed_on(core: Core, request: Request) -> None:
    """Restart the timing of a large request when it is forwarded, as the primary may not have had it before (SEP-4)."""
    sample = core.pace.samples.get(request.client)
    if sample is not None and (sample.session, sample.timestamp) == (request.session, request.timestamp):
        core.pace.samples[request.client] = sample._replace(since=core.now)


def has_sample(core: Core, client: bytes) -> bool:
    """Whether a pending request of this client is being timed. An executed request does not count, even if its proposal
    was missed."""
    sample = core.pace.samples.get(client)
    waiting = None if sample is None else core.waiting.get(client, sample.session)
    return sample is not None and waiting is not None and waiting.request.timestamp == sample.timestamp


def proposed(core: Core, sequence_number: int, batch: OpenBatch, excused: int, heard: int) -> None:
    """Stop timing the sampled requests in an accepted proposal.

    *excused* is how long the proposal waited here for requests, or for other backups' PREPAREs: the clients may have
    caused that, and the primary cannot know. *heard* is when f + 1 others had the proposal (PP-7): the measured
    delays end then at the latest."""
    pace = core.pace
    for request in batch.requests if pace.samples else ():
        sample = pace.samples.get(request.client)
        if sample is None or sample.session != request.session or sample.timestamp > request.timestamp:
            continue
        del pace.samples[request.client]
        if sample.timestamp == request.timestamp and len(pace.ordered) < CLIENTS_MAX:
            pace.ordered.append(Ordered(sequence_number, request.client, sample.since))
    if pace.ordered:
        end_gaps(core, core.now - excused, heard, core.network.carrying(batch.size))
    if not batch.frames and sequence_number <= core.awaited and watches(core):
        null_request_proposed(core, sequence_number, min(core.now - excused, heard))


def null_request_proposed(core: Core, sequence_number: int, proposed_at: int) -> None:
    """Add up how late the awaited null requests are (rule 5 above). A null request is on time if it came before the
    view-change timer started for its number."""
    pace, timers = core.pace, core.timers
    gap = max(0, proposed_at - timers.started - 2 * lateness(core)) if timers.timed == sequence_number else 0
    longest = timers.base // NULL_REQUESTS_IN_A_TIMEOUT + core.network.round_trip
    pace.null_overrun = max(0, pace.null_overrun + gap - longest)
    pace.is_slow |= pace.null_overrun > timers.timeout


def end_gaps(core: Core, accepted: int, heard: int, travel: int) -> None:
    """Record the request-to-proposal delay of each timed request whose proposal and all earlier ones have arrived.

    A primary that withholds an earlier proposal is thus late with both. Nothing is recorded if other requests were in
    progress ahead of the timed one. The delay ends at the earlier of *accepted* (here) and *heard* (by f + 1 others),
    and excludes *travel*, the transmission time of the batch just received.
    """
    pace, open_gaps = core.pace, []
    done = core.last_run
    for ordered in pace.ordered:
        before = [core.log.slots.get(number) for number in range(done + 1, ordered.sequence_number)]
        digests = [None if slot is None else slot.digest for slot in before]
        batches = [core.log.batch(digest) for digest in digests if digest is not None]
        if None in digests:
            open_gaps.append(ordered)
        elif ordered.sequence_number > done and not any(batch is not None and batch.frames for batch in batches):
            ended = min(accepted, heard)  # agreement began then
            began = max(ordered.since, pace.busy_until, pace.worked_until)
            carrying = core.waiting.bytes_of(ordered.client) // BLOCK_BYTES * TIME_FOR_A_BLOCK + travel
            pace.pending_gaps[ordered.client] = max(0, ended - began - carrying - 2 * lateness(core))
            pace.proposed = (ordered.sequence_number, ended)
    pace.ordered = open_gaps


def executed(core: Core, sequence_number: int) -> None:
    """Record the agreement time of a non-empty batch just executed (perhaps tentatively), and re-evaluate whether the
    primary is slow."""
    pace = core.pace
    pace.busy_until = core.now
    if pace.proposed is not None and pace.proposed[0] == sequence_number:
        if pace.was_agreeing:
            for client, gap in pace.pending_gaps.items():
                pace.note_gap(client, gap, overrun_after(core, client, gap))
            pace.agreements.append(core.now - pace.proposed[1])
            pace.is_slow = judge(core)
            pace.hurried = max(0, pace.hurried - 1)
        pace.proposed = None
        pace.pending_gaps.clear()


def overrun_after(core: Core, client: bytes, gap: int) -> int:
    """Return a client's total overrun after another gap. It is bounded, so that past trouble is soon made up for."""
    pace, longest = core.pace, allowed(core)
    if longest is None:
        return 0
    total = pace.overruns.get(client, 0) + max(0, gap - longest) - median_high(pace.agreements)
    return min(max(total, 0), 2 * core.timers.base)


def confirmed(core: Core) -> None:
    """Note that a tentative batch has committed. That may be as late as `commit_delay_ms` (COM-3), and excuses only a
    primary that had no room for another batch meanwhile."""
    if core.settings.batches_in_flight <= len(core.tentative) + 1:
        core.pace.busy_until = core.now


def end_turn(core: Core) -> None:
    """Record whether an agreement is in progress at the end of this turn. Only then can it be measured."""
    following = core.last_run + 1
    core.pace.was_agreeing = is_busy(core) or (bool(core.pace.samples) and following in core.log.slots)


def is_busy(core: Core) -> bool:
    """Whether a proposed batch is not executed yet, so that the primary may be busy."""
    return core.log.highest_proposed > core.last_run


def allowed(core: Core) -> int | None:
    """Return the maximum allowed request-to-proposal delay, or None with too few samples. When another replica has left
    the view, half as much is allowed for a few samples, so that a quorum leaves or nobody does."""
    pace = core.pace
    if len(pace.agreements) < GAPS or not core.settings.slow_primary_factor:
        return None
    longest = core.settings.slow_primary_factor * median_high(pace.agreements) + LEAST
    if missing_proposals.is_eager(core):
        longest *= 2
    return (longest // 2 if pace.hurried else longest) + core.network.round_trip


def judge(core: Core) -> bool:
    """Whether the primary is slow: its proposal delay exceeds the limit for most clients, and earlier primaries
    were not similarly slow (rules 3 and 4 above)."""
    pace, gaps, longest = core.pace, core.pace.delays(core.timers.base), allowed(core)
    if not gaps or longest is None:
        return False
    shown = pace.shown[core.primary] = median_high(gaps)
    too_long = [gap for gap in gaps if gap > longest]
    if 2 * len(too_long) <= len(gaps):
        return False
    others = sorted(gap for replica, gap in pace.shown.items() if replica != core.primary)
    is_known = len(others) >= core.quorums.weak and core.now < pace.began + core.timers.limit
    return not is_known or shown > SLOWER * others[core.quorums.faults]
