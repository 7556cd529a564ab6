"""Batches many operations into requests over a few sessions.

Operations queue while all sessions are busy. With a free session, they are sent in the next event loop iteration; after
a large request, once its callers stop submitting more. A small batch waits briefly for a larger request in flight.
On long links more sessions are used, and their requests are evenly spaced (LINK-12). Every queue is bounded, and one
timer serves all timeouts.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from copy import copy
from functools import partial
from typing import TYPE_CHECKING, Final

from quorate.client.advice import Advice
from quorate.client.audit import Audit
from quorate.client.distance import Distance
from quorate.client.gathering import Gathering, Linger
from quorate.client.operation_queue import append_if_it_fits, moved_to, offer, queue_of
from quorate.client.session import Completed, Failed, SendRequest, Session
from quorate.client.silence import NO_ANSWER, Reach, explain
from quorate.client.votes import Ballot
from quorate.client.waiting import (
    CLOSED,
    ClientLimits,
    Waiting,
    fail_all,
    next_expiry,
    time_out,
)
from quorate.config import ClusterConfiguration
from quorate.core.estimates import SENDS_PER_ROUND_TRIP
from quorate.core.sessions import connections_max
from quorate.errors import (
    CallAborted,
    ClusterReplaced,
    DiskFull,
    OperationFailed,
    PermissionDenied,
    RequestFailed,
    RequestRefused,
)
from quorate.messages.protocol import SEPARATE_BYTES, Outcome, Reply
from quorate.net.alarm import Alarm, microseconds_now

if TYPE_CHECKING:
    from quorate_native import Decision, Mailbox

_MAYBE_EXECUTED: Final = "it may still be executed, once"
_OPERATION_FAILED: Final = (
    "the service failed at this operation, or its result was above reply_bytes_max: see the replicas' logs"
)
_ONLY_READS: Final = "this client may only read, and the operation may change something: it was not executed"
_DISK_FULL: Final = "not executed, as the replicas' disks or memory are nearly full: delete data, or enlarge them"
_ABORTED: Final = (
    "the replicas dropped this call, and it changed nothing: it exceeded call_cpu_ms, ran out of memory, crashed them, "
    "or was skipped by an operator; their logs name the cause. After repeated drops they refuse the method for a "
    "while, as `quorate status` then shows"
)
_STALLED_MICROSECONDS: Final = 100_000
"""Time without a request starting or finishing after which writes count as stalled."""
_LARGE_BYTES: Final = 256 << 10
_HOLD_MICROSECONDS: Final = 10_000
"""Maximum time that a small batch waits for a larger request in flight, so that their callers merge. A request costs
the replicas as much as dozens of operations, and an uneven split would otherwise persist.
"""
_SPACED_SESSIONS: Final = SENDS_PER_ROUND_TRIP + 2
"""Number of sessions on long links, where a request takes a little more than a round trip."""


Launch = Callable[[tuple[int, int, int], int, bool, Sequence[Waiting]], bool]
"""A function that sends a request natively: `quorate_native.Mailbox.launch`, bound to the sockets."""


def error_of(completed: Completed, is_last: bool = True) -> RequestFailed:
    """Return the error for an operation without a result."""
    if completed.outcome == Outcome.ABORTED and is_last:
        return CallAborted(_ABORTED)
    if completed.outcome == Outcome.READ_ONLY:
        return PermissionDenied(_ONLY_READS)
    return DiskFull(_DISK_FULL) if completed.outcome == Outcome.DISK_FULL else OperationFailed(_OPERATION_FAILED)


class _Lane:
    """A session, and the callers whose operations its present request carries."""

    __slots__ = ("begun_at", "carried", "number", "session", "writes")

    def __init__(self, session: Session) -> None:
        self.session = session
        self.number = 0
        """The session's number in the request that was sent last."""
        self.carried: Sequence[Waiting] = ()
        self.begun_at = 0
        self.writes = False
        """Whether the current request may change something."""

    def take_back(self) -> None:
        """Make Python track the current request, if the native extension sent it and is still tracking it."""
        self.session.take_back(tuple([waiting.operation for waiting in self.carried]))

    def is_deserted(self) -> bool:
        """Whether all callers have stopped waiting for the request."""
        return all(waiting.future.done() for waiting in self.carried)


class Coalescer:
    """Batches operations into requests, and delivers their results. Create and use it in a single event loop."""

    def __init__(
        self,
        make_session: Callable[[], Session],
        send: Callable[[int, bytes], bool],
        configuration: ClusterConfiguration,
        limits: ClientLimits,
        reach: Callable[[], Reach],
        mailbox: Mailbox | None = None,
    ) -> None:
        self._make_session = make_session
        self._send = send
        self._mailbox = mailbox
        """The native reply verifier and counter. If None, all replies are handled in Python."""
        self.launch: Launch | None = None
        """The native sender, which also delivers results to callers. If None, Python does both."""
        self.distance: Distance | None = None
        self._ask_first: Callable[[], object] | None = None
        self._limits = limits
        self._reach = reach
        """Reports the connected replicas, for timeout messages."""
        self._loop = asyncio.get_running_loop()
        self._lanes: list[_Lane] = []
        self._sessions_max = configuration.settings.sessions_per_client
        self._queue = queue_of(configuration, limits)
        self.put = self._queue.put
        """Fast path that queues a write if a dispatch is already scheduled. If it returns False, use `submit`."""
        self._dispatch_handle: asyncio.Handle | None = None
        self.advice = Advice(configuration.replica_count)
        self.audit = Audit(configuration.replica_count, microseconds_now())
        self._gathering, self._linger = Gathering(), Linger()
        self._do_writes_wait = False
        self._moved_at = 0
        """Time at which a request last started or completed."""
        self._alarm = Alarm(self._ring)
        self._expiry: int | None = None
        """A lower bound on the deadlines of all operations."""
        self._refusal: RequestRefused | None = None
        """The replicas' reason for refusing this client, if any."""
        self._is_closed = False

    # ------------------------------------------------------------------------------------------ operations

    def submit(self, submitted: Sequence[Waiting]) -> None:
        """Start operations that may change something; see `AsyncClient.submit`."""
        self._do_writes_wait = True
        self.enqueue(submitted)

    def enqueue(self, submitted: Sequence[Waiting]) -> None:
        """Queue operations for ordering, without marking them as writes. Those that do not fit fail."""
        if self._is_closed or self._refusal is not None:
            fail_all(submitted, RequestRefused(CLOSED) if self._is_closed or self._refusal is None else self._refusal)
            return
        offer(self._queue, submitted)
        self._expect(submitted)

    def take_over(self, submitted: Sequence[Waiting]) -> None:
        """Queue operations moved from another queue. The length limit is skipped, as that queue has applied its own."""
        if self._refusal is not None:
            fail_all(submitted, self._refusal)
            return
        for waiting in submitted:
            append_if_it_fits(self._queue, waiting)
        self._expect(submitted)

    def _expect(self, submitted: Sequence[Waiting]) -> None:
        for _, _, deadline in submitted:
            if deadline is not None and (self._expiry is None or deadline < self._expiry):
                self._expiry = deadline
                self._alarm.set(deadline)
        self._schedule()
        if self._do_writes_wait:
            self._queue.open(self._expiry)

    @property
    def waiting_operations(self) -> int:
        """How many operations wait for a session."""
        return len(self._queue)

    @property
    def is_refused(self) -> bool:
        """Whether the replicas refuse to serve this client."""
        return self._refusal is not None

    def raise_if_refused(self) -> None:
        """Raise RequestRefused if the replicas refuse to serve this client."""
        if self._refusal is not None:
            raise copy(self._refusal)

    def spacing(self) -> int:
        """LINK-12: return the pause between two requests on long links, or else 0."""
        return 0 if self.distance is None else self.distance.spacing_if_slow()

    def is_writing(self) -> bool:
        """Whether a write is queued or in flight, and is not stalled."""
        is_under_way = self._do_writes_wait or any(lane.writes for lane in self._lanes)
        return is_under_way and microseconds_now() - self._moved_at < _STALLED_MICROSECONDS

    def close(self) -> None:
        """Stop sending, and fail all pending operations."""
        self._is_closed = True
        self._queue.shut()
        self._alarm.stop()
        fail_all(self._queue, RequestFailed("the client was closed before the operation was sent"))
        self._queue.clear()
        for lane in self._lanes:
            fail_all(lane.carried, RequestFailed("the client was closed: the operation's outcome is unknown"))
            lane.session.abandon()

    # -------------------------------------------------------------------------------------- from the links

    def awaits(self, reply: Reply) -> bool:
        """Whether an unverified reply is still needed."""
        return any(lane.session.awaits(reply.session, reply.timestamp) for lane in self._lanes)

    def receive(self, *replies: Reply) -> None:
        """Process verified replies."""
        now = microseconds_now()
        for lane in self._lanes:
            awaited = [reply for reply in replies if lane.session.awaits(reply.session, reply.timestamp)]
            if awaited:
                lane.take_back()
            for reply in awaited:
                lane.session.receive(reply, now)
            if awaited:
                self._settle(lane, now)

    def take_in(
        self,
        answered: Sequence[int],
        lacking: Sequence[int],
        decisions: Sequence[Decision],
        replies: Sequence[Reply],
        disputed: Sequence[Reply] = (),
    ) -> set[int]:
        """Process the native extension's findings about received replies (`Mailbox.take`).

        *answered* lists the sessions whose results it has delivered, and *lacking* those that have only an agreed
        digest. *decisions* are agreed outcomes for Python to handle, and *replies* are left for Python to count.
        *disputed* are differing replies to the audited request. Return the replicas that are newly outvoted.
        """
        outvoted = {replica for reply in disputed if self.audit.awaits(reply) for replica in self.audit.receive(reply)}
        now = microseconds_now()
        for lane in self._lanes:
            if lane.number in answered:
                lane.session.give_back(now)
                self._end(lane, now)
            elif lane.number in lacking:
                lane.session.await_results(now)
                self._alarm.set(lane.session.next_deadline())
        for session, timestamp, outcome, results, voters in decisions:
            for lane in self._lanes:
                if lane.session.awaits(session, timestamp):
                    lane.take_back()
                    lane.session.believe(Ballot(outcome, results), voters, now)
                    self._settle(lane, now)
        if replies:
            self.receive(*replies)
        return outvoted

    def recall(self) -> None:
        """Move the tracking of all pending requests, with their replies so far, from the native extension to Python."""
        for lane in self._lanes:
            lane.take_back()
        if self._mailbox is not None and (held := self._mailbox.release()):
            self.receive(*held)

    def link_changed(self, replica_id: int) -> None:
        """Handle a link opening or closing. A request that depends on that replica is broadcast."""
        if self._is_closed:
            return
        self.recall()
        now = microseconds_now()
        for lane in self._lanes:
            lane.session.link_changed(replica_id, now)
            self._settle(lane, now)

    def link_opened(self, replica_id: int) -> None:
        """Repeat small requests to a replica that may have executed them while it had no link for its reply."""
        for lane in self._lanes:
            frame = lane.session.unanswered_by(replica_id)
            if frame and len(frame) <= SEPARATE_BYTES:
                self._send(replica_id, frame)

    def follow(self, configuration: ClusterConfiguration, mailbox: Mailbox | None) -> None:
        """Switch to a later configuration. Call `recall` first, while the old keys are still in use."""
        self._mailbox, self._refusal = mailbox, None
        self.advice = Advice(configuration.replica_count)
        self.audit = Audit(configuration.replica_count, microseconds_now())
        self._sessions_max = configuration.settings.sessions_per_client
        self._queue = moved_to(queue_of(configuration, self._limits), self._queue)
        self.put = self._queue.put
        now = microseconds_now()
        for lane in self._lanes:
            lane.session.follow(configuration, now)
            self._settle(lane, now)

    def hold(self, ask_first: Callable[[], object] | None, refusal: RequestRefused | None) -> None:
        """Call *ask_first* instead of sending, or with None send again. A *refusal* fails the operations that wait."""
        self._ask_first = ask_first
        if refusal is not None:
            self._fail_unsent(refusal)
        elif self._queue:
            self._schedule()

    def _fail_unsent(self, error: RequestRefused) -> None:
        self._queue.shut()
        fail_all(self._queue, error)
        self._queue.clear()

    def refuse(self, error: RequestRefused | None) -> None:
        """Record that the replicas refuse this client, or with None that they accept it again.

        Unsent operations fail at once. PermissionDenied implies that nothing was executed, so operations that were
        already sent are left to time out instead of failing with that error.
        """
        self._refusal = error
        if error is None or self._is_closed:
            return
        self._fail_unsent(error)
        for lane in self._lanes:
            if lane.session.is_opening or isinstance(error, ClusterReplaced):
                fail_all(lane.carried, error)
                self._desert(lane)

    # -------------------------------------------------------------------------------------------- requests

    def _dispatch(self) -> None:
        """Assign queued operations to free sessions."""
        self._dispatch_handle = None
        if self._is_closed:
            return
        if self._gathering.are_more_coming(len(self._queue)):
            self._schedule()
            return
        self._queue.shut()
        if self._queue and self._ask_first is not None:
            self._ask_first()
            return
        while self._queue:
            now = microseconds_now()
            held_until = max(self._held_until(), self._linger.held_until(len(self._queue), now))
            if now < held_until:
                self._alarm.set(held_until)
                return
            lane = self._free_lane(now)
            if lane is None:
                return
            lane.carried = self._queue.take(self.advice.limit(now))
            lane.writes, self._do_writes_wait = self._do_writes_wait, self._do_writes_wait and bool(self._queue)
            if lane.carried:
                self._moved_at = lane.begun_at = now
                self._begin(lane, now)

    def _held_until(self) -> int:
        """Return the time until which the queue is held behind a request in flight, or 0. Unless the links are long,
        only a larger one holds it."""
        busy = [lane for lane in self._lanes if lane.carried]
        if busy and (spacing := self.spacing()):
            return max(lane.begun_at for lane in busy) + spacing
        larger = [lane.begun_at for lane in busy if len(lane.carried) > len(self._queue)]
        return max(larger) + _HOLD_MICROSECONDS if larger else 0

    def _concurrency(self) -> int:
        """Return how many requests may be in flight. Large ones fill a long link without further sessions.

        A key has room for two sessions on each of its connections. All connections together take half of that room for
        further ones, so that those that come later find some.
        """
        sessions = self._limits.sessions
        if len(self._lanes) >= sessions > 1 and self.spacing() and self.distance and self.distance.connections:
            size = sum(len(waiting.operation) for lane in self._lanes for waiting in lane.carried)
            share = connections_max(self._sessions_max) // self.distance.connections
            sessions = max(sessions, min(share, _SPACED_SESSIONS) if size < _LARGE_BYTES else 0)
        return min(sessions, self._sessions_max)  # one more would close a session that is in use

    def _begin(self, lane: _Lane, now: int) -> None:
        """Send the operations assigned to a session as one request."""
        # Large requests bypass the native sender: they are often retransmitted, and Python would encode them again.
        is_large = len(lane.carried[0].operation) >= _LARGE_BYTES
        loan = None if self.launch is None or is_large else lane.session.lend(now)
        if self.launch is None or loan is None:
            lane.session.begin(tuple([waiting.operation for waiting in lane.carried]), now)
            self._settle(lane, now)
            return
        lane.number = loan.request[0]
        if now >= self.audit.next_at:
            self._begin_audit(lane.number, loan.request[1], now)
        if self.launch(*loan, lane.carried):
            self._alarm.set(lane.session.next_deadline())
        else:
            lane.take_back()
            lane.session.repeat(now)
            self._settle(lane, now)

    def _begin_audit(self, session: int, timestamp: int, now: int) -> None:
        """Sample this request for the reply audit, unless the last sample is pending: the extension tracks only one."""
        if session and not any(lane.session.awaits(*self.audit.request) for lane in self._lanes):
            self.audit.begin(session, timestamp, now)
            if self._mailbox is not None:
                self._mailbox.audit(session, timestamp)

    def _free_lane(self, now: int) -> _Lane | None:
        """Return an idle session, preferring one that is already open. Sessions open one at a time."""
        free = [lane for lane in self._lanes if lane.session.is_idle or self._desert(lane)]
        if len(self._lanes) - len(free) >= self._concurrency():
            return None
        free = [lane for lane in free if lane in self._lanes[: self._sessions_max]]
        ready = next((lane for lane in free if not lane.session.needs_opening()), None)
        if ready is not None or any(lane.session.is_opening for lane in self._lanes):
            return ready
        if not free:
            free.append(_Lane(self._make_session()))
            self._lanes += free
        return free[0] if free else None

    def _desert(self, lane: _Lane) -> bool:
        """Abandon the session's request if no caller waits for it any more. Return whether the session is free."""
        if lane.is_deserted():
            lane.session.abandon()
            lane.carried, lane.writes = (), False
        return not lane.carried

    def _settle(self, lane: _Lane, now: int) -> None:
        """Process a session's replies and timers, then send its messages and deliver its results."""
        for effect in lane.session.settle(now):
            match effect:
                case SendRequest():
                    if now >= self.audit.next_at and now == lane.begun_at:  # no reply to it is counted yet
                        self._begin_audit(*lane.session.awaited, now)
                    self._send_request(lane, effect, now)
                case Completed():
                    self._finish(lane, effect)
                case Failed():
                    carried, lane.carried, lane.writes = lane.carried, (), False
                    fail_all(carried, effect.error)
                    self._schedule()
        self._alarm.set(lane.session.next_deadline())

    def _send_request(self, lane: _Lane, effect: SendRequest, now: int) -> None:
        if self._mailbox is not None:
            lane.number, timestamp = lane.session.awaited
            self._mailbox.expect(lane.number, timestamp)
        reached = [replica_id for replica_id in effect.receivers if self._send(replica_id, effect.frame)]
        if effect.needs_primary and lane.session.primary not in reached:
            lane.session.primary_lost(now)
            self._settle(lane, now)

    def _finish(self, lane: _Lane, completed: Completed) -> None:
        carried = list(lane.carried)
        if self._mailbox is not None:
            self._mailbox.finish(lane.number)
        if postponed := carried[len(completed.results) :]:  # EXEC-3
            self._do_writes_wait = self._do_writes_wait or lane.writes
            self.take_over(postponed)
        self._end(lane, microseconds_now())
        for waiting, result in zip(carried, completed.results, strict=False):
            if waiting.future.done():
                continue  # timed out, or abandoned by its caller
            if result is None or completed.outcome == Outcome.DISK_FULL:
                waiting.future.set_exception(error_of(completed, waiting is carried[len(completed.results) - 1]))
            else:
                waiting.future.set_result(result)

    def _end(self, lane: _Lane, now: int) -> None:
        """Mark a session as free after its request has completed, and schedule the next dispatch."""
        self._moved_at = now
        self._gathering.expected = len(lane.carried)
        self._linger.begin(len(lane.carried) + len(self._queue), now - lane.begun_at, now)
        lane.carried, lane.writes = (), False
        self._schedule()

    def _schedule(self) -> None:
        """Schedule a dispatch after the callers just answered have run, so that it includes their next operations."""
        if self._dispatch_handle is None:
            self._dispatch_handle = self._loop.call_soon(self._dispatch)

    # ------------------------------------------------------------------------------------------------ time

    def _ring(self) -> None:
        """Timer callback: retransmit requests and time out operations that are due."""
        now = microseconds_now()
        deadlines = [self._expiry, *(lane.session.next_deadline() for lane in self._lanes)]
        if any(deadline is not None and now >= deadline for deadline in deadlines):
            self.recall()
        if self._expiry is not None and now >= self._expiry:
            self._sweep(now)
        for lane in self._lanes:
            deadline = lane.session.next_deadline()
            if deadline is not None and now >= deadline:
                self._settle(lane, now)
            else:
                self._alarm.set(deadline)
        self._alarm.set(self._expiry)
        if self._queue:
            self._schedule()

    def _sweep(self, now: int) -> None:
        """Fail expired operations, and schedule the next timeout check."""
        time_out(self._queue, now, self._why_not_sent)
        for lane in self._lanes:
            time_out(lane.carried, now, partial(self._why_late, lane))
        in_flight = [waiting for lane in self._lanes for waiting in lane.carried]
        self._queue.drop_done()
        for lane in self._lanes:
            self._desert(lane)
        self._expiry = next_expiry([*in_flight, *self._queue], now)
        self._schedule()

    def _why_late(self, lane: _Lane) -> str:
        return f"{NO_ANSWER}; {lane.session.explain(self._reach())}; {_MAYBE_EXECUTED}"

    def _why_not_sent(self) -> str:
        ahead = next((lane for lane in self._lanes if lane.carried), None)
        why = explain(self._reach()) if ahead is None else ahead.session.explain(self._reach())
        return f"the operation could not be sent in time, as those before it have no answer; {why}"
