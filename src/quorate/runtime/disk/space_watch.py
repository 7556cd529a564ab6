"""Measures how much room a replica's state has left, and passes that to the rules of `core.disk_space`."""

from __future__ import annotations

import asyncio
import os
import shutil
import time
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from pathlib import Path
from queue import SimpleQueue
from threading import Thread
from typing import Final

from quorate.contract.headroom import NO_LIMIT
from quorate.contract.hooks import hooks_of
from quorate.core.replica import Replica
from quorate.core.reserve import RESERVE_MAX, Space, promised_bytes, reserve_of
from quorate.folders.folder import ReplicaFolder
from quorate.host.memory import Usage, memory_usage
from quorate.messages.report import Memory
from quorate.persistence.history import HistoryLog
from quorate.runtime.disk.durability import Found, storage_of
from quorate.runtime.lifetime import MARKER_FILE
from quorate.runtime.memory import estimate_state
from quorate.runtime.node import Node
from quorate.services.store import tree_of

INTERVAL_SECONDS: Final = 1.0
SHORT_INTERVAL_SECONDS: Final = 0.1
_SCARCE_BYTES: Final = 1 << 30
"""Free space below which the disk is polled more often, as a fast writer could fill it within `INTERVAL_SECONDS`."""
_CONNECT_SECONDS: Final = 1.0
_WITHOUT_DISK: Final = Space(NO_LIMIT, RESERVE_MAX)
_PROGRAM_BYTES: Final = 64 << 20
_STATE_COPIES: Final = 2
"""Memory for each byte of the state: checkpoints keep overwritten values, and a state transfer holds the new ones."""


def _neighbours(folder: ReplicaFolder) -> set[Path]:
    """Where the other replicas are if all share a disk and a machine, as with `quorate up`."""
    names = map(folder.configuration.name_of, range(folder.configuration.replica_count))
    return {folder.path.parent / name for name in names if name != folder.path.name}


def measure(folder: ReplicaFolder, spare_bytes: int) -> Space | None:
    """Measure a replica's disk space, counting *spare_bytes* in its state files. None if unavailable."""
    place, configuration = storage_of(folder), folder.configuration
    try:
        usage, device = shutil.disk_usage(place), place.stat().st_dev
    except OSError:
        return None
    copies = 1
    for neighbour in _neighbours(folder):
        with suppress(OSError):
            copies += (neighbour / place.relative_to(folder.path)).stat().st_dev == device
    reserve = reserve_of(usage.total // copies, configuration.settings)
    return Space(usage.free // copies + spare_bytes - reserve, reserve) if usage.total else None


def measure_with_history(folder: ReplicaFolder, spare_bytes: int, history: HistoryLog) -> Space | None:
    """Like `measure`, but history gives way: it counts as room, and is removed to keep a second reserve free."""
    size, space = history.size, measure(folder, spare_bytes)
    if space is None or not size:
        return space
    history.trim(
        min(folder.configuration.settings.history_bytes, size + space.room - max(spare_bytes, 0) - space.reserve)
    )
    return space._replace(room=space.room + size)


class SpaceWatch:
    """Watches the disk and the memory of one replica in one configuration."""

    def __init__(self, folder: ReplicaFolder, found: Found, replica: Replica, history: HistoryLog) -> None:
        self._history = history
        self._folder = folder
        self._found = found
        self._hooks = hooks_of(found.service)
        self._replica = replica
        self._unconnected_at = 0.0
        self._jobs: SimpleQueue[tuple[int | None, Future[Space | None]] | None] = SimpleQueue()
        self._usage = Usage(NO_LIMIT, 0)
        self.space: Space | None = None
        """The latest measurement. Any thread may read it."""

    async def run(self, node: Node) -> None:
        """Measure until cancelled."""
        Thread(target=self._work, name="space-watch", daemon=True).start()
        try:
            await self._watch(node)
        finally:
            self._jobs.put(None)

    def memory(self) -> Memory | None:
        """The latest measurement of memory."""
        if (space := self.space) is None:
            return None
        room = None if space.memory_room == NO_LIMIT else self._replica.usable_room(space, space.memory_room)
        return Memory(*self._usage, room)

    async def _watch(self, node: Node) -> None:
        tree, keeper = tree_of(self._found.service), self._found.keeper
        while True:
            grown = self._replica.grown_on_disk()
            space = await self._measure(None if keeper is None else keeper.spare_bytes)
            if space is not None:
                space = self._with_memory(space)
                if not self._is_connecting(node):
                    space = space._replace(promised=promised_bytes(self._hooks), grown=grown)
                self.space = space
                self._report(node, space)
            is_scarce = space is not None and space.room - self._history.size < _SCARCE_BYTES
            if is_scarce and tree is not None:
                tree.collect_garbage()  # the scrubber does that too, but may be turned off
            is_scarce |= space is not None and space.memory_room < space.reserve
            await asyncio.sleep(SHORT_INTERVAL_SECONDS if is_scarce else INTERVAL_SECONDS)

    def _with_memory(self, space: Space) -> Space:
        """Add the room in memory. Its reserve takes the requests of a window, which it also limits."""
        limit, count_rows = self._usage.limit, self._hooks.stored_row_count or int
        reserve = reserve_of(limit, self._folder.configuration.settings)
        space = space._replace(reserve=min(space.reserve, reserve))
        if self._found.live_bytes is None:
            return space
        state = estimate_state(self._found.live_bytes(), count_rows())
        program = min(_PROGRAM_BYTES, limit // 8)
        return space._replace(memory_room=(limit - program - reserve) // _STATE_COPIES - state)

    def _report(self, node: Node, space: Space) -> None:
        if self._replica.must_note_space(space):
            node.with_next_time("space", partial(self._replica.note_space, space))

    async def _measure(self, spare_bytes: int | None) -> Space | None:
        result: Future[Space | None] = Future()
        self._jobs.put((spare_bytes, result))
        return await asyncio.wrap_future(result)

    def _work(self) -> None:
        """Run measurements in a daemon thread, so that a hung disk blocks neither the event loop nor exit."""
        for spare_bytes, result in iter(self._jobs.get, None):
            if result.set_running_or_notify_cancel():
                folder, history = self._folder, self._history
                self._usage = memory_usage(1 + sum(os.path.exists(one / MARKER_FILE) for one in _neighbours(folder)))
                space = _WITHOUT_DISK if spare_bytes is None else measure_with_history(folder, spare_bytes, history)
                result.set_result(space)

    def _is_connecting(self, node: Node) -> bool:
        """Whether a new cluster's replicas are still connecting. Disk reports wait meanwhile: executing one would make
        the last replica warn that the cluster has run without it."""
        if len(node.first_heard()) < self._folder.configuration.replica_count - 1:
            self._unconnected_at = time.monotonic()
        return not self._replica.last_executed and time.monotonic() < self._unconnected_at + _CONNECT_SECONDS
