"""Clients that increment one counter while something is done to their cluster, and the judgement of what they saw."""

from __future__ import annotations

import os
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

import redis

from quorate import QuorateError
from support.clusters import eventually

Increment = Callable[[], int]


class Counted(NamedTuple):
    value: int
    invoked: float
    returned: float


class Counting:
    """Threads, each with a connection of its own. None repeats a call, and a call that fails is kept."""

    def __init__(self, connect: Callable[[], AbstractContextManager[Increment]], clients: int = 2) -> None:
        self.calls: list[Counted] = []
        self.failures: list[BaseException] = []
        self._stop = threading.Event()
        self._threads = [threading.Thread(target=self._count, args=(connect,), daemon=True) for _ in range(clients)]

    def _count(self, connect: Callable[[], AbstractContextManager[Increment]]) -> None:
        try:
            with connect() as increment:
                while not self._stop.wait(0.005):
                    invoked = time.monotonic()
                    self.calls.append(Counted(increment(), invoked, time.monotonic()))
        except (OSError, redis.RedisError, QuorateError) as error:
            self.failures.append(error)

    def __enter__(self) -> Counting:
        for thread in self._threads:
            thread.start()
        self.go_on()
        return self

    def go_on(self) -> None:
        """Wait for some more increments."""
        wanted = len(self.calls) + 10
        eventually(lambda: self.failures or len(self.calls) >= wanted, "more increments", 60)
        assert not self.failures, list(map(str, self.failures))

    def __exit__(self, kind: object, *_: object) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join(60 if kind is None else 1)
        if kind is None:
            self._judge()

    def _judge(self) -> None:
        """The results give the only order that can explain them. It has to agree with the clock."""
        assert not self.failures, list(map(str, self.failures))
        calls = sorted(self.calls)
        assert [call.value for call in calls] == list(range(1, len(calls) + 1))
        latest_start = 0.0
        for call in calls:
            latest_start = max(latest_start, call.invoked)
            assert call.returned >= latest_start, call

    def longest_pause(self) -> float:
        return max(after - before for before, after in pairwise(sorted(call.returned for call in self.calls)))


@contextmanager
def by_redis(port: int) -> Iterator[Increment]:
    with redis.Redis(port=port, socket_timeout=60, retry=None) as connection:
        yield lambda: connection.incr("counter")


@contextmanager
def by_appending(path: Path) -> Iterator[Increment]:
    """The counter is the length of a file."""
    descriptor = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT)

    def increment() -> int:
        os.write(descriptor, b"+")
        os.fsync(descriptor)
        return os.lseek(descriptor, 0, os.SEEK_CUR)

    try:
        yield increment
    finally:
        os.close(descriptor)
