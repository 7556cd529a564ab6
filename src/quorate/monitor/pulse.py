"""A heartbeat of the event loop, through which other threads check its liveness and query it."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from threading import Lock
from typing import Final, Generic, TypeVar

BEAT_SECONDS: Final = 1.0
LIVE_SECONDS: Final = 10.0
ANSWER_SECONDS: Final = 2.0
"""Timeout for a status query to the event loop. It is well below Prometheus's default scrape timeout of ten seconds."""
FRESH_SECONDS: Final = 0.1
"""Minimum interval between queries to the event loop, for all callers together."""
_Facts = TypeVar("_Facts")


class Pulse(Generic[_Facts]):
    """An event loop heartbeat, through which other threads check liveness and request status snapshots."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._beat_at: float | None = None
        self._source: tuple[asyncio.AbstractEventLoop, Callable[[], _Facts]] | None = None
        self._lock = Lock()
        self._question: Future[_Facts] | None = None
        self._asked_at = 0.0

    def start(self, facts: Callable[[], _Facts]) -> None:
        """Start the heartbeat. Call this on the event loop, where *facts* will run. A later call replaces *facts*."""
        is_first, self._source = self._source is None, (asyncio.get_running_loop(), facts)
        if is_first:
            self._beat()

    def _beat(self) -> None:
        self._beat_at = self._clock()
        asyncio.get_running_loop().call_later(BEAT_SECONDS, self._beat)

    @property
    def has_started(self) -> bool:
        """Whether startup is complete. Loading a replica's state may take minutes."""
        return self._source is not None

    @property
    def standstill(self) -> float:
        """Seconds by which the event loop's heartbeat is overdue."""
        return 0.0 if self._beat_at is None else max(0.0, self._clock() - self._beat_at - BEAT_SECONDS)

    @property
    def is_live(self) -> bool:
        """Whether the process is starting or responsive. Peers are ignored, as a restart would not bring them back."""
        return self.standstill < LIVE_SECONDS

    def ask(self, seconds: float = ANSWER_SECONDS) -> _Facts | None:
        """Return a status snapshot taken on the event loop. Call this from another thread.

        Returns None if the loop has not started, or does not answer within *seconds*.
        """
        if self._source is None:
            return None
        loop, facts = self._source
        with self._lock:
            question, now = self._question, self._clock()
            if question is None or (question.done() and now - self._asked_at >= FRESH_SECONDS):
                question = self._question = Future()
                self._asked_at = now
                with suppress(RuntimeError):  # the process is ending
                    loop.call_soon_threadsafe(_answer, question, facts)
        try:
            return question.result(seconds)
        except TimeoutError:
            return None


def _answer(question: Future[_Facts], facts: Callable[[], _Facts]) -> None:
    try:
        question.set_result(facts())
    except Exception as error:  # noqa: BLE001 - the asker gets it; a scrape must not end the process
        question.set_exception(error)
