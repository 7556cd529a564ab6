"""Graceful shutdown. Replicas of a user's code end at a checkpoint (CP-7), so that other libraries have nothing to
replay. A primary then steps down (VC-9), so that clients need not wait for a timeout."""

from __future__ import annotations

import asyncio
import signal
from typing import Final

from quorate.config import ClusterConfiguration
from quorate.core.context import Core
from quorate.core.replica import Replica
from quorate.runtime.node import Node
from quorate.runtime.open_links import Roster
from quorate.services.registry import BUILT_IN

GRACE_SECONDS: Final = 0.1
"""Delay before the primary steps down. If the whole cluster is stopping, its links have closed by then."""
WAIT_SECONDS: Final = 1.0
"""Maximum wait for the next view, whose primary may be down."""
PRIMARY_SECONDS: Final = 1.0
"""Maximum wait for the primary to order a checkpoint, which it does only if it is stopping too."""
CHECKPOINT_SECONDS: Final = 4.0
"""Maximum wait for that checkpoint to become stable."""
_LOOK_SECONDS: Final = 0.01


def ends_at_checkpoint(configuration: ClusterConfiguration) -> bool:
    """Whether a replay could give other results. Those of built-in services depend on the state format alone."""
    return configuration.service not in BUILT_IN and configuration.settings.durability != "memory"


def what_is_left(core: Core) -> dict[str, object]:
    """Return the log fields that say how many batches the next start executes again, and why."""
    if not ends_at_checkpoint(core.configuration):
        return {}
    left = max(core.last_run, core.replay.until, core.log.low_watermark) - core.log.low_watermark
    if _is_blocked(core):
        why = "a batch could not be executed"
    elif max(core.last_run, core.log.highest_proposed) % core.settings.checkpoint_interval == 0:
        why = "too few replicas confirmed the checkpoint"
    else:
        why = "the primary did not stop at the same time, or had no quorum"
    return {"batches_to_replay": left} | ({"why": why} if left else {})


def _is_blocked(core: Core) -> bool:
    return core.guard.must_restart() or core.guard.batch is not None


class Stopping:
    """Resolves *end* to False on SIGTERM or SIGINT. A second signal skips all waiting."""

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
        """Stop the replica in order, or at once if this is the second call."""
        core = self._replica.core
        has_work = core.is_primary or ends_at_checkpoint(core.configuration)
        if self._task is not None or self._end.done() or not has_work:
            self._stop()
            return
        task = self._task = asyncio.ensure_future(self._wind_down())
        task.add_done_callback(lambda _: self._stop())
        self._end.add_done_callback(lambda _: task.cancel())

    def _stop(self) -> None:
        if not self._end.done():
            self._end.set_result(False)

    async def _wind_down(self) -> None:
        if ends_at_checkpoint(self._replica.core.configuration):
            await self._reach_checkpoint()
        if self._replica.core.is_primary:
            await self._hand_over()

    async def _reach_checkpoint(self) -> None:
        """Keep voting until all that was proposed is in a stable checkpoint, or that is not to be expected."""
        self._replica.close_interval()
        self._node.with_next_time("close the interval", lambda now, wall: None)
        loop = asyncio.get_running_loop()
        began = loop.time()
        while loop.time() < began + self._patience():
            await asyncio.sleep(_LOOK_SECONDS)
        if any(self._roster.replicas()):
            await asyncio.sleep(GRACE_SECONDS)  # a slower peer drops the unread votes of a link that closes

    def _patience(self) -> float:
        """Return for how many seconds after the signal it is worth waiting, as things stand."""
        core = self._replica.core
        last = max(core.last_run, core.log.highest_proposed)
        present, votes = 1 + len(tuple(self._roster.replicas())), core.checkpoints.votes.get(last, {})
        lacks_quorum = present < core.quorums.quorum and core.checkpoints.hashing is None
        has_diverged = core.replica_id in votes and len(votes) >= present  # all have voted, yet it is not stable
        if last <= core.log.low_watermark or _is_blocked(core) or lacks_quorum or has_diverged:
            return 0
        is_ordered = core.is_primary or last % core.settings.checkpoint_interval == 0
        return CHECKPOINT_SECONDS if is_ordered else PRIMARY_SECONDS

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
