"""Batches read-only operations into READs, and falls back to ordering if no quorum agrees.

Runs in one event loop. A few READs are in flight at once, and operations submitted meanwhile join the next one. An
operation waits for a timer only if no quorum answers it.

While this client has a write in flight, its reads are ordered too: extra operations in a request cost almost nothing,
and replicas that are executing seldom agree. Reads are also ordered for a while after replicas have disagreed.

RO-11 On long links a failed READ costs several round trips. So for a while after one, each read is hedged: it is sent
      both ways, and the first answer counts.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final

from quorate.client.coalescer import Coalescer
from quorate.client.gathering import Gathering
from quorate.client.operation_queue import moved_to, offer, queue_of
from quorate.client.read_pauses import ReadPause
from quorate.client.reads import Answered, Reads, ToBeOrdered
from quorate.client.session import SendRequest
from quorate.client.silence import NO_ANSWER, Reach, explain
from quorate.client.waiting import (
    CLOSED,
    ClientLimits,
    Receiver,
    Waiting,
    earliest,
    fail_all,
    next_expiry,
    time_out,
)
from quorate.config import ClusterConfiguration
from quorate.errors import RequestFailed, RequestRefused
from quorate.messages.protocol import Inspection
from quorate.messages.reads import READ_OPERATIONS_MAX, ReadReply
from quorate.net.alarm import Alarm, microseconds_now

if TYPE_CHECKING:
    from quorate_native import Mailbox

READS_MAX: Final = 4
"""Maximum number of READs in flight. Above 1, so that a READ waiting for a commit does not block the others."""


Ask = Callable[[int, Sequence[Waiting]], None]
"""A function that sends a READ natively: `quorate_native.Mailbox.ask`, bound to the sockets."""


class _Carried:
    """A READ in flight, and the callers waiting for it."""

    __slots__ = ("is_lent", "ordered", "sent", "waiting")

    def __init__(self, waiting: Sequence[Waiting], sent: int, is_lent: bool) -> None:
        self.waiting = waiting
        self.is_lent = is_lent
        """Whether the native mailbox sent the READ and will deliver its results."""
        self.sent = sent
        """Send time, in monotonic microseconds."""
        self.ordered = 0
        """Number of operations that fell back to ordering, or were abandoned."""

    def is_deserted(self) -> bool:
        """Whether all callers have stopped waiting."""
        return all(waiting.future.done() for waiting in self.waiting)


class _Hedged:
    """The receiver of a read that is both ordered and sent as a READ. Only the first outcome reaches the caller, who
    may use the same receiver again."""

    __slots__ = ("_receiver",)

    def __init__(self, receiver: Receiver) -> None:
        self._receiver: Receiver | None = receiver

    def done(self) -> bool:
        return self._receiver is None or self._receiver.done()

    def set_result(self, result: bytes, /) -> None:
        receiver, self._receiver = self._receiver, None
        if receiver is not None:
            receiver.set_result(result)

    def set_exception(self, exception: RequestFailed, /) -> None:
        receiver, self._receiver = self._receiver, None
        if receiver is not None:
            receiver.set_exception(exception)


class Queries:
    """Sends read-only operations as READs and delivers the results. Those that need ordering go to *coalescer*."""

    def __init__(
        self,
        reads: Reads,
        send: Callable[[int, bytes], bool],
        coalescer: Coalescer,
        configuration: ClusterConfiguration,
        limits: ClientLimits,
        reach: Callable[[], Reach],
        mailbox: Mailbox | None = None,
    ) -> None:
        self._reads = reads
        self._mailbox = mailbox
        self.ask: Ask | None = None
        """Native fast path that sends a READ and delivers its results, or None to do so in Python."""
        self._reach = reach
        """Reports the connected replicas, for timeout messages."""
        self._send = send
        self._coalescer = coalescer
        self._limits = limits
        self._loop = asyncio.get_running_loop()
        self._queue = queue_of(configuration, limits, READ_OPERATIONS_MAX)
        self.put = self._queue.put
        """Fast path: enqueue a read behind others from the same event loop iteration. If it returns False, use
        `submit`."""
        self._carried: dict[int, _Carried] = {}
        """The READs in flight, by nonce."""
        self._gathering = Gathering()
        self._pause = ReadPause()
        self._alarm = Alarm(self._ring)
        self._expiry: int | None = None
        """Lower bound on the deadlines of all pending operations."""
        self._dispatch_handle: asyncio.Handle | None = None
        self._is_closed = False

    def submit(self, submitted: Sequence[Waiting]) -> None:
        """Start operations that only read; see `AsyncClient.submit`. RO-11: they may be hedged."""
        now = microseconds_now()
        if self._is_closed:
            fail_all(submitted, RequestRefused(CLOSED))
        elif self._coalescer.is_refused or self._coalescer.is_writing() or not self._pause.is_over(now):
            self._coalescer.enqueue(submitted)
        elif self._pause.has_failed_lately(now) and self._coalescer.spacing():
            hedged = [one._replace(future=_Hedged(one.future)) for one in submitted]
            self._coalescer.enqueue(hedged)
            self._enqueue(hedged)
        else:
            self._enqueue(submitted)
            if self._dispatch_handle is not None:
                self._queue.open(self._expiry)

    def _enqueue(self, submitted: Sequence[Waiting]) -> None:
        offer(self._queue, submitted)
        deadline = earliest(submitted)
        if deadline is not None and (self._expiry is None or deadline < self._expiry):
            self._expiry = deadline
            self._alarm.set(deadline)
        self._schedule()

    @property
    def waiting_operations(self) -> int:
        """How many operations wait to be sent."""
        return len(self._queue)

    def close(self) -> None:
        """Stop sending, and fail all pending operations."""
        self._is_closed = True
        self._queue.shut()
        self._alarm.stop()
        if self._dispatch_handle is not None:
            self._dispatch_handle.cancel()
        error = RequestFailed("the client was closed before the operation was answered")
        fail_all(self._queue, error)
        for carried in self._carried.values():
            fail_all(carried.waiting, error)
        self._queue.clear()
        self._carried.clear()

    def awaits(self, reply: ReadReply) -> bool:
        """Whether a reply is still needed, and so worth verifying."""
        return not self._is_closed and self._reads.awaits(reply)

    def receive(self, reply: ReadReply) -> None:
        """Process a verified answer."""
        self._reads.receive(reply, microseconds_now())
        self._settle()

    def receive_probe(self, inspection: Inspection) -> None:
        """Process a verified INSPECTION, which may answer the liveness probe of a late READ (RO-7)."""
        if self._carried:
            self._reads.receive_probe(inspection, microseconds_now())
            self._settle()

    def receive_advice(self, advice: ReadReply) -> None:
        """Record a replica's verified throttling limit. When throttling starts, reset the back-off of unordered reads,
        as earlier READs may have failed only because of their size.
        """
        now = microseconds_now()
        was_free = self._coalescer.advice.limit(now) is None
        self._coalescer.advice.receive(advice, now)
        if was_free and self._coalescer.advice.limit(now) is not None:
            self._pause = ReadPause()

    def take_in(self, answered: Sequence[int], replies: Sequence[ReadReply]) -> None:
        """Handle the output of `Mailbox.take`: the nonces of completed READs, and replies left to Python."""
        now = microseconds_now()
        for nonce in answered:
            if nonce in self._carried:
                self._end(nonce, now)
        for reply in replies:
            self._take_back(reply.nonce)
            self._reads.receive(reply, now)
        self._settle()

    def _take_back(self, nonce: int) -> None:
        """Make Python track the READ *nonce*, if the native extension sent it and is still tracking it."""
        carried = self._carried.get(nonce)
        if carried is not None and carried.is_lent:
            carried.is_lent = False
            self._reads.take_back(nonce, len(carried.waiting), carried.sent)

    def recall(self, now: int) -> None:
        """Move the tracking of all pending READs, with their replies so far, from the native extension to Python."""
        for nonce in self._carried:
            self._take_back(nonce)
        for reply in [] if self._mailbox is None else self._mailbox.release_reads():
            self._reads.receive(reply, now)

    def follow(self, configuration: ClusterConfiguration, mailbox: Mailbox | None) -> None:
        """Switch to a later configuration. Call `recall` first, while the old keys are in use."""
        self._mailbox = mailbox
        self._queue = moved_to(queue_of(configuration, self._limits, READ_OPERATIONS_MAX), self._queue)
        self.put = self._queue.put
        self._reads.follow(configuration)
        self._settle()

    def _has_room(self) -> bool:
        """Whether another READ may be sent. A throttled client has one at a time: each replica would work through a
        queue at its own pace, and so answer from another state."""
        if not self._carried:
            return True
        return len(self._carried) < READS_MAX and self._coalescer.advice.limit(microseconds_now()) is None

    def _schedule(self) -> None:
        if self._dispatch_handle is None and self._has_room():
            self._dispatch_handle = self._loop.call_soon(self._dispatch)

    def _dispatch(self) -> None:
        """Send queued operations as READs."""
        self._dispatch_handle = None
        if self._gathering.are_more_coming(len(self._queue)):
            self._schedule()
            return
        self._queue.shut()
        while self._queue and self._has_room():
            now = microseconds_now()
            taken = self._queue.take(self._coalescer.advice.limit(now))
            if taken:
                self._begin(taken, now)
        self._settle()

    def _begin(self, taken: Sequence[Waiting], now: int) -> None:
        if self.ask is None:
            nonce = self._reads.begin(tuple([waiting.operation for waiting in taken]), now)
        else:
            nonce = self._reads.lend()
            self.ask(nonce, taken)
        self._carried[nonce] = _Carried(taken, now, self.ask is not None)

    def _settle(self) -> None:
        """Evaluate the pending READs: send messages, deliver results or fall back to ordering, and reset the timer."""
        now = microseconds_now()
        for effect in self._reads.settle(now):
            match effect:
                case SendRequest(receivers, frame):
                    for receiver in receivers:
                        self._send(receiver, frame)
                case Answered(nonce, place, result):
                    _tell(self._carried[nonce].waiting[place], result)
                case ToBeOrdered(nonce, places):
                    carried = self._carried[nonce]
                    carried.ordered = len(places)
                    self._have_ordered([carried.waiting[place] for place in places], now)
        for nonce, carried in list(self._carried.items()):
            if carried.is_lent:
                self._alarm.set(carried.sent + self._reads.patience)
            elif not self._reads.is_under_way(nonce):
                self._end(nonce, now)
        self._alarm.set(self._reads.next_deadline())
        self._alarm.set(self._expiry)
        if self._queue:
            self._schedule()

    def _end(self, nonce: int, now: int) -> None:
        """Retire a READ whose operations have all been answered or handed over for ordering."""
        done = self._carried.pop(nonce)
        self._gathering.expected = len(done.waiting)
        self._pause.note(len(done.waiting), done.ordered, done.sent, now)

    def _have_ordered(self, asked: list[Waiting], now: int) -> None:
        time_out(asked, now, self._why_late)
        self._coalescer.take_over([one for one in asked if not (one.future.done() or isinstance(one.future, _Hedged))])

    def _why_late(self) -> str:
        return f"{NO_ANSWER}; {explain(self._reach())}"

    def _ring(self) -> None:
        """Alarm callback: handle overdue READs and time out operations."""
        now = microseconds_now()
        is_late = any(now >= carried.sent + self._reads.patience for carried in self._carried.values())
        is_up = self._expiry is not None and now >= self._expiry
        if is_late or is_up:
            self.recall(now)
        if is_up:
            self._sweep(now)
        self._settle()

    def _sweep(self, now: int) -> None:
        """Fail expired operations and compute the next expiry. A READ continues while any caller waits for it."""
        in_flight = [waiting for carried in self._carried.values() for waiting in carried.waiting]
        time_out([*in_flight, *self._queue], now, self._why_late)
        self._queue.drop_done()
        for nonce, carried in self._carried.items():
            if carried.is_deserted():
                carried.ordered = self._reads.abandon(nonce)
        self._expiry = next_expiry([*in_flight, *self._queue], now)


def _tell(waiting: Waiting, result: bytes) -> None:
    if not waiting.future.done():
        waiting.future.set_result(result)
