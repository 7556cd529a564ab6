"""Delivers key changes from the cluster to tracking clients (`tracking`)."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from quorate.errors import MalformedMessage, RequestFailed
from quorate.gateways.ports import Invoker, until_changed
from quorate.redis.engine.operation import Change, Changes, Track, decode_changed, decode_position, encode_operation
from quorate.redis.gateway.tracking import Tracker

TRACK: Final = encode_operation(Track())
"""The operation that makes the replicas record key changes for one minute."""
RENEWAL_SECONDS: Final = 20.0
_ANSWER_SECONDS: Final = 5.0
"""Query timeout. When it expires, all keys are invalidated, since changes may have been missed."""
_PAUSE: Final = 1.0
_ALL: Final = Change(b"", None)


class TrackingFeed:
    """Fetches key changes for one user's tracking clients, in execution order."""

    def __init__(self, invoker: Invoker, tracker: Tracker, announce: Callable[[Tracker, Change], None]) -> None:
        self._invoker = invoker
        self._tracker = tracker
        self._announce = announce
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        """Start the fetch task unless it is running. It exits when there are no tracking clients left."""
        if self._tracker and (self._task is None or self._task.done()):
            self._task = asyncio.create_task(self._run())

    def stop(self) -> None:
        """Cancel the fetch task."""
        if self._task is not None:
            self._task.cancel()

    async def _run(self) -> None:
        clock = asyncio.get_running_loop().time
        renewed_at = clock()  # CLIENT TRACKING ON has just asked the replicas to note changes
        while self._tracker:
            try:
                if clock() - renewed_at > RENEWAL_SECONDS:
                    decode_position(await self._invoker.submit(TRACK, _ANSWER_SECONDS))
                    renewed_at = clock()
                question = encode_operation(Changes(self._tracker.position))
                answer = await self._invoker.submit(question, _ANSWER_SECONDS, only_reads=True)
                changed = decode_changed(answer)
            except (RequestFailed, MalformedMessage):
                self._announce(self._tracker, _ALL)
                await asyncio.sleep(_PAUSE)
                continue
            for change in [_ALL] if changed.are_missing else changed.changes:
                self._announce(self._tracker, change)
            is_new = changed.position != self._tracker.position
            self._tracker.position = changed.position
            if not is_new:
                await until_changed(self._invoker, question, answer)
