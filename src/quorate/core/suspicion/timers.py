"""The view-change timer: replaces a primary that does not get requests executed in time (OSDI'99 4.4, 4.5.2; facts
1.7). This module only computes deadlines, and never sleeps.

Deadlines are data. Nobody sleeps here.

TIMER-1  In a view, the timer runs for the client that has waited longest, until its session makes progress. If no
         client waits, it runs for the lowest number that is proposed and not executed. Nothing else restarts it (P7).
TIMER-2  In a view change, the timer starts when a quorum wants the view, not when this replica sends its VIEW-CHANGE.
TIMER-3  A view in which nothing new was executed doubles the timeout, up to a limit. So does leaving a view long before
         a quorum does. Time with progress halves the timeout, down to its first value (P9). A view that its primary
         ends while nothing waits does not double it.
TIMER-4  A primary is left whose proposed times are behind this replica's clock, or ahead of it, by more than
         `clock_skew_ms` for a whole timeout (P12). This replica's own delay is subtracted first.
TIMER-5  A slow primary is left: see `slow_primary` (P8).
TIMER-6  A primary that equivocates is left: see `unequal_primary` (P2).
TIMER-8  A replica that lags behind f + 1 others gives the primary another timeout, as long as it has executed something
         in the last one: the others have what it waits for. All of these together end at `view_change_timeout_max_ms`.
TIMER-9  A replica that worked for so long that it heard nobody does not count that time. It gives the others as much
         again.
TIMER-10 The primary has more time while many mebibytes of requests wait.
TIMER-11 The timer also runs for a tick that is overdue (TIME-2). Else the service's timers would never run under a dead
         primary while no client asks for anything.
TIMER-12 While so many others are silent that no quorum is left, the primary gets another timeout, and one more when
         they are back: no new view could begin without them. The limit is that of TIMER-8.
TIMER-13 A view whose primary is silent does not double the timeout, at most f times until something new is executed.
TIMER-14 The primary has more time where the network is measured to be slow (`estimates`).
"""

from __future__ import annotations

from typing import Final

from quorate.core import checkpoints, guard
from quorate.core.context import MILLISECOND, Core
from quorate.core.log import OpenBatch, Phase
from quorate.core.state import Mode
from quorate.core.suspicion.unequal_primary import leavers

TIME_FOR_A_MEBIBYTE: Final = 250_000
"""Microseconds allowed for all replicas to receive, check and write 1 MiB of requests, even on busy machines."""
ROUND_TRIPS: Final = 4
"""Round trips allowed per request: it may wait for earlier batches, and then needs its own three phases."""
COPIES: Final = 2
"""Transmissions allowed per request: it may also be forwarded to the primary (SEP-4), or fetched from it (SEP-3)."""
SILENT_INTERVALS: Final = 3
"""Minimum number of status intervals without a STATUS before a replica counts as silent. See `silence`."""


def on_view_left(core: Core) -> None:
    """Reset the timers on leaving a view, and double the timeout if the view made no progress."""
    timers = core.timers
    if timers.progress_since is not None:
        timers.silent_primaries = 0
    elif not is_handed_over_idle(core) and not excuses_silence(core):
        _double(core)
    timers.left_at = core.now
    timers.view_change_deadline = None
    timers.progress_since = None
    timers.wrong_since = None
    timers.timed = None
    core.pace.begin(core.now)
    core.reach.begin()


def is_handed_over_idle(core: Core) -> bool:
    """Whether the view ends because its primary stepped down while no work was pending. That does not double the
    timeout (TIMER-3)."""
    return is_handed_over(core) and not has_work(core)


def is_handed_over_in_time(core: Core) -> bool:
    """Whether the view ends because its primary stepped down before half of the timeout had passed here. A primary
    also leaves when its own timer expires, and that has to count as trouble."""
    timers = core.timers
    return is_handed_over(core) and (timers.timed is None or core.now < timers.started + timers.timeout // 2)


def is_handed_over(core: Core) -> bool:
    """Whether the view that this replica is in ends because its primary has left it."""
    return core.mode is Mode.NORMAL and (core.hand_overs.view == core.view or core.primary in leavers(core))


def has_work(core: Core) -> bool:
    """Whether a request or a proposal waits to be executed."""
    return len(core.waiting) > 0 or core.log.highest_proposed > core.last_executed


def excuses_silence(core: Core) -> bool:
    """TIMER-13: whether to skip doubling the timeout because the primary was silent, so that more time would not have
    helped.

    Example: of 31 replicas the next 10 primaries are dead. They cost 10 timeouts. With doubling they would cost 244.

    A correct primary seems silent too if the timeout is too short for the network. So only f views are excused, and
    then the timeout grows as in the paper."""
    timers = core.timers
    heard_at = timers.heard_at.get(core.primary)
    is_silent = core.primary != core.replica_id and (heard_at is None or heard_at < core.now - silence(core))
    if not timers.waits_for_quorum or not is_silent or timers.silent_primaries >= core.quorums.faults:
        return False
    timers.silent_primaries += 1
    return True


def silence(core: Core) -> int:
    """Return how long a replica must send no STATUS to count as silent."""
    return max(core.timers.timeout // 2, SILENT_INTERVALS * core.status_interval)


def on_view_wanted(core: Core) -> None:
    """Start the timer for the NEW-VIEW once a quorum wants the view (TIMER-2). If that took longer than the timeout,
    this replica left too early, so double its timeout (TIMER-3).

    Example: a replica has restarted, and the others have learnt to wait longer. If it kept its short timeout and were
    needed for a quorum, every view would execute a little, and then stand still until the others leave it too."""
    timers = core.timers
    if timers.left_at is not None and core.now > timers.left_at + timers.timeout:
        _double(core)
    timers.view_change_deadline = max(core.now, core.pace.worked_until) + timers.timeout


def _double(core: Core) -> None:
    core.timers.timeout = min(2 * core.timers.timeout, core.timers.limit)


def on_view_entered(core: Core) -> None:
    """Reset the timers on entering a view."""
    core.timers.view_change_deadline = None
    core.timers.progress_since = None
    core.timers.wrong_since = None
    core.timers.timed = None


def on_progress(core: Core) -> None:
    """Record that a new request was executed. Sustained progress halves an increased timeout."""
    timers = core.timers
    if core.mode is not Mode.NORMAL:
        return
    if timers.progress_since is None:
        timers.progress_since = core.now
    elif timers.timeout > timers.base and core.now - timers.progress_since >= timers.timeout:
        timers.timeout = max(timers.base, timers.timeout // 2)
        timers.progress_since = core.now


def on_work(core: Core, took: int) -> None:
    """TIMER-9: extend the deadlines after this replica was busy for *took* microseconds. `Core.now` already excludes
    that time. Peers get as much again, as they may have started later or be slower.

    Example: a command takes this replica two seconds and the primary three. Without that time a request that came
    meanwhile would wait here for longer than a timeout while the primary still executes."""
    timers = core.timers
    timers.started += took
    if timers.view_change_deadline is not None:
        timers.view_change_deadline += took
    core.pace.worked_until = core.now + took
    on_delay(core, took)


def on_delay(core: Core, delay: int) -> None:
    """Note that this replica read nothing for *delay* microseconds, so proposals may seem older by as much (TIMER-4).
    The tolerance shrinks as time passes, and never exceeds the longest timeout."""
    timers = core.timers
    timers.delayed_until = min(max(timers.delayed_until, core.now) + delay, core.now + timers.limit)


def watch_clock(core: Core, sequence_number: int, batch: OpenBatch, since: int, is_vouched: bool) -> None:
    """Note for how long the primary's clock has been wrong, as this replica sees it (TIMER-4). Batches that a NEW-VIEW
    chose do not get here: their times are an earlier primary's.

    The proposal came at *since*. If its time was ahead by more than the skew, it had to wait for this replica's clock.
    That says nothing if other backups sent PREPAREs for it meanwhile: then this replica's own clock is behind.

    Example: the primary's clock is 3 seconds ahead. Each batch waits for 3 seconds at all backups.

    A correct timestamp ends the suspicion only if its batch is on the way to be executed. Else a primary could show the
    right time at numbers far ahead, and have old times executed below them."""
    timers, skew = core.timers, core.settings.clock_skew_ms * MILLISECOND
    is_behind = core.wall - batch.time > skew + max(0, timers.delayed_until - core.now)
    is_ahead = not is_vouched and batch.time - (core.wall - (core.now - since)) > skew
    if is_behind or is_ahead:
        timers.wrong_since = core.now if timers.wrong_since is None else timers.wrong_since
        timers.wrong_until = core.now
    elif timers.wrong_since is not None and not has_gap_below(core, sequence_number):
        timers.wrong_since = None


def has_gap_below(core: Core, sequence_number: int) -> bool:
    """Whether a lower number is neither executed nor pre-prepared here."""
    slots = (core.log.slots.get(number) for number in range(core.last_executed + 1, sequence_number))
    return any(slot is None or slot.phase is Phase.EMPTY for slot in slots)


def restate(core: Core) -> None:
    """Update what the view-change timer is waiting for, and restart it if that has changed (TIMER-1)."""
    timers = core.timers
    pending = what_waits(core) if core.mode is Mode.NORMAL and core.transfer is None else None
    if pending != timers.timed:
        timers.timed = pending
        timers.started = max(core.now, core.pace.worked_until)
        timers.lagged_since = None
    elif (
        pending is not None and core.now >= rings_at(core) and (core.primary in core.accomplices or is_own_fault(core))
    ):
        timers.started = core.now


def rings_at(core: Core) -> int:
    """Return when the view-change timer expires. Each MiB of pending requests adds 250 ms, up to twice the timeout
    (TIMER-10)."""
    timers, mebibytes = core.timers, core.waiting.total_bytes >> 20
    work = min(mebibytes * TIME_FOR_A_MEBIBYTE, 2 * timers.timeout)
    return timers.started + timers.timeout + work + time_for_network(core)


def time_for_network(core: Core) -> int:
    """TIMER-14: return the network allowance for protocol messages, pending requests, and requests that a deferred
    proposal may lack. It is at most ten times `view_change_timeout_ms` (LINK-2)."""
    size = core.waiting.total_bytes + (core.settings.request_bytes_max if core.parked else 0)
    network = core.network
    return ROUND_TRIPS * network.round_trip + COPIES * network.carrying(size)


def is_own_fault(core: Core) -> bool:
    """Whether the delay is local, so a view change would not help: the service is blocked, this replica is catching up,
    or it hears too few peers."""
    return guard.stops_execution(core) or checkpoints.is_catching_up(core) or catches_up(core) or awaits_quorum(core)


def lags(core: Core) -> bool:
    """Whether f + 1 others, so at least one correct replica, say that they have executed more. A replica that has just
    started, and has not heard from f + 1 others yet, counts as one that lags."""
    if core.quorums.faults == 0:
        return False
    ahead = sum(1 for executed, _ in core.peer_marks.values() if executed > core.last_executed)
    return ahead >= core.quorums.weak or len(core.peer_marks) < core.quorums.weak


def catches_up(core: Core) -> bool:
    """TIMER-8: whether this replica lags and is catching up, so that the primary gets another timeout.

    Example: a replica was down for 15 seconds. It hears of the newest proposal first, so a request in it waits here
    until everything before it is executed. That takes a busy machine some seconds. The others have executed the request
    long ago.

    f liars and one correct replica that is ahead could claim that again and again. So the time is up in any case for a
    replica that executed nothing in a whole timeout, and for everybody after `view_change_timeout_max_ms`."""
    timers = core.timers
    since = core.now if timers.lagged_since is None else timers.lagged_since
    if core.last_executed <= timers.lagged_at or core.now >= since + timers.limit or not lags(core):
        return False
    timers.lagged_since, timers.lagged_at = since, core.last_executed
    return True


def awaits_quorum(core: Core) -> bool:
    """TIMER-12: whether more than f others are silent, or were when the timer last expired.

    Example: two backups of four are prepared, and execute a long script while their own PREPAREs wait for the disk. The
    other two replicas lack these votes until the script has ended.

    A correct replica that waits for a request says so in each status interval, so f faulty ones cannot hold the timer
    up. An idle one does so less often, which is why whoever was heard once since the first expiry is not silent."""
    timers = core.timers
    since = core.now if timers.lagged_since is None else timers.lagged_since
    if not timers.waits_for_quorum or not has_work(core) or not timers.heard_at or core.now >= since + timers.limit:
        return False
    lately = since - silence(core)
    was_lacking = timers.lacked_quorum and timers.lagged_since is not None
    timers.lacked_quorum = 1 + sum(time >= lately for time in timers.heard_at.values()) < core.quorums.quorum
    if timers.lacked_quorum:
        timers.lagged_since = since
    return timers.lacked_quorum or was_lacking


def what_waits(core: Core) -> object:
    """Return what the view-change timer should run for, or None.

    That is the current client's `Turn`. Failing that it is the next sequence number, if it or a later one is proposed,
    a recovery point lies ahead (REC-4, P19), or a tick is overdue. Nothing is timed at the configuration's final
    sequence number, beyond which no primary can order anything.
    """
    if core.is_at_border:
        return None
    turn = core.waiting.turn()
    if turn is not None:
        return turn
    if max(core.parked, default=0) > core.last_executed or core.log.highest_proposed > core.last_executed:
        return core.last_executed + 1
    if core.awaited > core.last_executed:
        return core.last_executed + 1
    return core.last_executed + 1 if is_tick_overdue(core) else None


def is_tick_overdue(core: Core) -> bool:
    """TIMER-11: whether the service's deadline has passed even by the slowest clock that a correct primary may have."""
    tick = guard.next_deadline(core)
    is_passed = tick is not None and tick + core.settings.clock_skew_ms * MILLISECOND <= core.wall
    return is_passed and core.now >= core.guard.tick_rests_until


def expired(core: Core) -> str | None:
    """Return the reason to start a view change now, or None."""
    timers = core.timers
    if core.mode is Mode.VIEW_CHANGE:
        if timers.view_change_deadline is not None and core.now >= timers.view_change_deadline:
            return "no NEW-VIEW came in time"
        return None
    if core.mode is not Mode.NORMAL:
        return None
    if timers.timed is not None and core.now >= rings_at(core):
        return "the oldest request was not executed in time"
    if timers.wrong_since is not None and timers.wrong_until >= timers.wrong_since + timers.timeout:
        return "the primary's clock is wrong"
    if core.pace.is_slow:
        return "the primary proposes late"
    if core.reach.is_two_faced:
        return "the primary told others something else"
    return None


def deadlines(core: Core) -> list[int]:
    """Return all pending deadlines, in microseconds of the monotonic clock."""
    timers = core.timers
    due = [timers.status_due]
    due += [moment for moment in (core.keys.due, core.succession.due) if moment is not None]
    if core.checkpoints.hashing is not None and not guard.checkpoint_has_to_rest(core):
        due.append(core.now)
    if core.commits_due is not None:
        due.append(core.commits_due)
    if core.transfer is not None:
        due.append(core.now + min([core.status_interval, *core.transfer.pauses(core.now)]))
    if core.mode is Mode.VIEW_CHANGE and timers.view_change_deadline is not None:
        due.append(timers.view_change_deadline)
    if core.mode is Mode.NORMAL:
        if timers.timed is not None:
            due.append(rings_at(core))
        for number in core.parked:
            parked = core.log.slots[number].parked
            if parked is not None and parked.reconsider_at is not None:
                due.append(parked.reconsider_at)
    return due
