"""The operations of a client that wait to be sent. The queue is bounded in number and in bytes."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Final

from quorate import native
from quorate.client.request_sizes import OPERATION_HEADER_BYTES, request_overhead_bytes
from quorate.client.waiting import ClientLimits, Receiver, Waiting, deadline_after, fail_all
from quorate.config import ClusterConfiguration
from quorate.errors import OperationTooLarge, RequestNotSent
from quorate.messages.protocol import OPERATIONS_MAX


class OperationQueue:
    """A bounded queue of operations and their callers. The native extension has an equivalent class."""

    def __init__(self, limits: tuple[int, int, int, int]) -> None:
        """*limits* are the maximum operations and bytes per message, then the same for the whole queue."""
        self.limits: Final = limits
        self._waiting: deque[Waiting] = deque()
        self._is_open = False
        self._expiry: int | None = None
        self.bytes = 0
        """Total encoded size of the queued operations."""

    def __len__(self) -> int:
        return len(self._waiting)

    def __iter__(self) -> Iterator[Waiting]:
        return iter(self._waiting)

    def open(self, expiry: int | None) -> None:
        """Enable the fast path `put`. It accepts only operations that need no new timer: those without a deadline, or
        with one at or after *expiry*, the time of the next timeout check.
        """
        self._is_open, self._expiry = True, expiry

    def shut(self) -> None:
        """Disable the fast path `put` until the next `open`."""
        self._is_open = False

    def put(self, operation: object, receiver: Receiver, timeout: float | None) -> bool:
        """Fast path: append an operation if it needs no further checks or timer. Returns whether it was appended."""
        if not self._is_open or type(operation) is not bytes or not self.has_room(len(operation)):
            return False
        deadline = deadline_after(timeout)
        if deadline is not None and (self._expiry is None or deadline < self._expiry):
            return False
        self.append(Waiting(operation, receiver, deadline))
        return True

    def has_room(self, size: int) -> bool:
        """Whether an operation of *size* bytes fits both a message and the queue."""
        _, message_bytes_max, waiting_max, waiting_bytes_max = self.limits
        size += OPERATION_HEADER_BYTES
        is_small = size <= message_bytes_max and self.bytes + size <= waiting_bytes_max
        return is_small and len(self._waiting) < waiting_max

    def append(self, waiting: Waiting) -> None:
        """Append an operation, ignoring the limits."""
        self._waiting.append(waiting)
        self.bytes += len(waiting.operation) + OPERATION_HEADER_BYTES

    def take(self, limit: int | None = None) -> Sequence[Waiting]:
        """Dequeue up to *limit* operations that fit into one message, skipping abandoned ones."""
        taken: list[Waiting] = []
        operations_max, room, _, _ = self.limits
        operations_max = operations_max if limit is None else min(limit, operations_max)
        waiting = self._waiting
        while waiting and len(taken) < operations_max:
            first = waiting[0]
            size = len(first.operation) + OPERATION_HEADER_BYTES
            if size > room:
                break
            waiting.popleft()
            self.bytes -= size
            if not first.future.done():
                taken.append(first)
                room -= size
        return taken

    def drop_done(self) -> None:
        """Remove the operations that were cancelled or timed out."""
        live = [waiting for waiting in self._waiting if not waiting.future.done()]
        self.clear()
        for waiting in live:
            self.append(waiting)

    def clear(self) -> None:
        """Remove all operations."""
        self._waiting.clear()
        self.bytes = 0


if TYPE_CHECKING or not native.is_used:
    _Queue = OperationQueue
else:
    from quorate_native import OperationQueue as _Queue


def queue_of(
    configuration: ClusterConfiguration, limits: ClientLimits, operations_max: int = OPERATIONS_MAX
) -> OperationQueue:
    """Create a queue for messages of up to *operations_max* operations."""
    message_bytes_max = configuration.settings.request_bytes_max - request_overhead_bytes(configuration)
    return _Queue((operations_max, message_bytes_max, limits.waiting_operations_max, limits.waiting_bytes_max))


def moved_to(queue: OperationQueue, old: OperationQueue) -> OperationQueue:
    """Move the operations of *old* into *queue*, and return *queue*."""
    old.shut()
    for waiting in old:
        append_if_it_fits(queue, waiting)
    old.clear()
    return queue


def append_if_it_fits(queue: OperationQueue, waiting: Waiting) -> None:
    """Append an operation from another queue, or fail it if it exceeds the current message size limit."""
    if len(waiting.operation) + OPERATION_HEADER_BYTES <= queue.limits[1]:
        queue.append(waiting)
    else:
        fail_all([waiting], _refusal_of(queue, waiting.operation))


def offer(queue: OperationQueue, submitted: Iterable[Waiting]) -> None:
    """Append operations to a queue, and fail those that do not fit."""
    for waiting in submitted:
        if queue.has_room(len(waiting.operation)):
            queue.append(waiting)
        else:
            fail_all([waiting], _refusal_of(queue, waiting.operation))


def _refusal_of(queue: OperationQueue, operation: bytes) -> RequestNotSent:
    _, message_bytes_max, waiting_max, _ = queue.limits
    if len(operation) + OPERATION_HEADER_BYTES > message_bytes_max:
        room = message_bytes_max - OPERATION_HEADER_BYTES
        why = f"the operation has {len(operation)} bytes; request_bytes_max leaves room for {room}: divide it"
        return OperationTooLarge(why, room)
    what = f"{len(queue)} operations" if len(queue) == waiting_max else f"{queue.bytes} bytes of operations"
    return RequestNotSent(f"{what} wait already: wait for some of them before you submit more")
