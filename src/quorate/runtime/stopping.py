"""Graceful shutdown: a primary steps down first (VC-9), so that clients need not wait for a timeout."""

from __future__ import annotations

import asyncio
import signal
from typing import Final

from quorate.core.replica import Replica
from quorate.runtime.node import Node
from quorate.runtime.open_links import Roster

GRACE_SECONDS: Final = 0.1
"""Delay before the primary steps down. If the whole cluster is stopping, its links have closed by then."""
WAIT_SECONDS: Final = 1.0
"""Maximum wait for the next view, whose primary may be down."""
_LOOK_SECONDS: Final = 0.01


class Stopping:
    """Resolves *end* to False on SIGTERM or SIGINT. A primary hands over first, unless it is signalled again."""

    def __init__(self, replica: Replica, node: Node, roster: Roster, end: asyncio.Future[bool]) -> None:
        self._replica = replica
        self._node = node
        self._roster = roster
        self._end = end
        self._task: asyncio.Task[None] | None = None

    def take_signals(self) -> None:
        """Replace the loop's SIGTERM and SIGINT handlers. The code that installed the originals removes them."""
        for number in (signal.SIGINT, signal.SIGTERM):
            asyncio.get_running_loop().add_signal_handler(number, self.ask)

    def ask(self) -> None:
        """Stop the replica. A primary first hands over its role, unless this is the second call."""
        if self._task is not None or self._end.done() or not self._replica.core.is_primary:
            self._stop()
            return
        task = self._task = asyncio.ensure_future(self._hand_over())
        task.add_done_callback(lambda _: self._stop())
        self._end.add_done_callback(lambda _: task.cancel())

    def _stop(self) -> None:
        if not self._end.done():
            self._end.set_result(False)

    async def _hand_over(self) -> None:
        """Step down and wait for the next view, so that the VIEW-CHANGE is sent and pending requests are forwarded."""
        view = self._replica.core.view
        await asyncio.sleep(GRACE_SECONDS)
        if not self._others_go_on():
            return
        self._node.step_down()
        loop = asyncio.get_running_loop()
        until = loop.time() + WAIT_SECONDS
        while self._others_go_on() and not self._has_entered_view_after(view) and loop.time() < until:
            await asyncio.sleep(_LOOK_SECONDS)

    def _others_go_on(self) -> bool:
        return len(tuple(self._roster.replicas())) >= self._replica.core.quorums.quorum

    def _has_entered_view_after(self, view: int) -> bool:
        report = self._replica.report()
        return report.view > view and report.status == "normal"
