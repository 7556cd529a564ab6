"""Limits how many threads and tasks of one process queue for the same lock at the replicas."""

from __future__ import annotations

import os
from collections.abc import Hashable, Iterator
from concurrent.futures import Future, InvalidStateError
from contextlib import contextmanager, suppress
from typing import Final
from weakref import WeakValueDictionary

from quorate.locks.waiters import PLACES_PER_CLIENT


class _Queue(list[Future[None]]):
    """The waiters for one lock. Appending, removing and slicing are atomic, so no mutex is needed."""

    def admit(self) -> None:
        for admitted in self[:PLACES_PER_CLIENT]:
            with suppress(InvalidStateError):  # it was admitted before
                admitted.set_result(None)


_QUEUES: Final[WeakValueDictionary[Hashable, _Queue]] = WeakValueDictionary()


@contextmanager
def local_queue(lock: Hashable) -> Iterator[Future[None]]:
    """Queue for *lock* during the block. The future is done once the caller is among the first `PLACES_PER_CLIENT`."""
    queue = _QUEUES.setdefault((os.getpid(), lock), _Queue())
    admitted: Future[None] = Future()
    queue.append(admitted)
    try:
        queue.admit()
        yield admitted
    finally:
        queue.remove(admitted)
        queue.admit()
