"""Writes a running replica's stored files again if they are deleted or damaged.

The replica still has their contents, in memory or in an open file, but only until it stops. One cleanup job may have
hit all replicas, so it does not wait for a checkpoint, and checks once more before it stops.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Final

from quorate.contract.hooks import unwrapped
from quorate.errors import ConfigurationError
from quorate.folders.folder import ReplicaFolder
from quorate.host.folder_sync import make_folder
from quorate.host.writing import replace_file
from quorate.objects.code import libraries
from quorate.objects.engine.service import ObjectsService
from quorate.persistence.conditions import CONDITIONS_FILE
from quorate.runtime.disk.disk_writer import RETRY_SECONDS, DiskWriter
from quorate.runtime.disk.durability import Found, make_place, owner_of, storage_of
from quorate.runtime.disk.durable_service import DurableService
from quorate.runtime.disk.environment import libraries_in
from quorate.runtime.disk.replay_conditions import record_configuration
from quorate.runtime.lifetime import MARKER_FILE

CHECK_SECONDS: Final = 1.0


class FileWatch:
    """Watches the files of a started replica during one configuration. *on_damage* is told what was found."""

    def __init__(self, folder: ReplicaFolder, found: Found, on_damage: Callable[[str], None]) -> None:
        self._folder, self._place = folder, storage_of(folder)
        self._found, self._conditions = found, found.conditions
        self._on_damage = on_damage
        self._thread = ThreadPoolExecutor(1, "files")
        self._checks = 0
        self._unwritten: list[str] = []
        self._constant: dict[Path, bytes] = {}
        for path in (folder.path / MARKER_FILE, self._place / CONDITIONS_FILE):
            with suppress(OSError):
                self._constant[path] = path.read_bytes()

    def damaged_files(self) -> list[str]:
        """Return the names of the damaged files not yet rewritten."""
        return self._unwritten + ([] if self._found.keeper is None else self._found.keeper.states.damaged)

    async def run(self) -> None:
        """Check the files every `CHECK_SECONDS`, until cancelled."""
        while True:
            await asyncio.sleep(CHECK_SECONDS)
            await self.check()

    async def check(self, *, with_state: bool = True) -> None:
        """Check the files once, and rewrite missing or damaged ones unless the disk is failing."""
        before, keeper = self._unwritten, self._found.keeper
        for path in await asyncio.wrap_future(self._thread.submit(self._repair_small_files)):
            if path.name not in before:
                self._on_damage(f"{path}: is missing or has changed")
        if keeper is None or not with_state:
            return
        if keeper.trouble is not None:
            await asyncio.sleep(2 * RETRY_SECONDS)  # it may only have lacked the folder that was just made
        repair = asyncio.create_task(self._repair_state(keeper))
        try:
            await asyncio.wait([repair], timeout=RETRY_SECONDS)
            while not repair.done() and keeper.trouble is None:
                await asyncio.wait([repair], timeout=RETRY_SECONDS)
        finally:
            repair.cancel()

    async def _repair_state(self, keeper: DiskWriter) -> None:
        await keeper.check_paths()
        if isinstance(service := self._found.service, DurableService):
            with suppress(Exception):  # the service's `fetch` may raise anything (GUARD-7); the damage stays reported
                await service.write_again(lambda: keeper.states.lacks_leaves and keeper.trouble is None)

    def _repair_small_files(self) -> list[Path]:
        """Check the start marker, conditions and class sources, and rewrite and return those that are missing or
        changed. Each call compares the sizes of all, and the contents of one in rotation."""
        files, service = dict(self._constant), unwrapped(self._found.service)
        if isinstance(service, ObjectsService) and service.versions is not None:
            archive = service.versions.archive
            with suppress(OSError):  # then its files are reported
                make_folder(archive.folders[0])
            files |= {archive.folders[0] / name: source for name, source in archive.held.items()}
        if self._found.keeper is not None:
            with suppress(OSError):  # the keeper reports it
                make_place(self._place)
        self._checks += 1
        wrong, unwritten = [], []
        for index, (path, data) in enumerate(files.items()):
            is_due = index == self._checks % len(files) or path.name in self._unwritten
            with suppress(OSError):
                if path.stat().st_size == len(data) and (not is_due or path.read_bytes() == data):
                    continue
            wrong.append(path)
            try:
                replace_file(path, data, 0o600)
            except OSError:
                unwritten.append(path.name)
        self._unwritten = unwritten
        if not unwritten:
            self._record_libraries()
        return wrong

    def _record_libraries(self) -> None:
        """Add the libraries of later class versions to the conditions, so that the replay check can name them too."""
        if self._conditions is not None and libraries_in(self._conditions.periods[-1]) != libraries.in_use:
            with suppress(ConfigurationError, OSError):  # the keeper reports a failing disk
                conditions = record_configuration(self._folder, self._place, owner_of(self._folder))
                self._constant[self._place / CONDITIONS_FILE] = (self._place / CONDITIONS_FILE).read_bytes()
                self._conditions = conditions
