"""Notices edits of a service's classes while `quorate up` runs, and upgrades the cluster to them."""

from __future__ import annotations

import asyncio
from asyncio.subprocess import DEVNULL, PIPE
from collections.abc import AsyncIterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from quorate.errors import RequestFailed
from quorate.host.own_command import own_command
from quorate.local.parent import environment_of_child
from quorate.objects.code.archive import version_of
from quorate.objects.code.sources import root_of, split, whole_source

POLL_SECONDS: Final = 0.5
UPGRADE_SECONDS: Final = 120.0


class SourceWatcher:
    """Follows the version of a module and its imports on disk. Files are read only when `stat` shows a change."""

    def __init__(self, module: Path) -> None:
        self._module = module
        self._paths = {module}
        self._stats: dict[Path, object] = {}
        self._reported = self._current = self._read()

    def poll(self) -> str | None:
        """Return a new source version once two polls have seen it, so half-written files are skipped."""
        previous, stats = self._current, {path: _stat(path) for path in self._paths}
        if stats != self._stats or previous != self._reported:
            self._stats, self._current = stats, self._read()
        if self._current is None or self._current != previous or self._current == self._reported:
            return None
        self._reported = self._current
        return self._current

    async def saved_versions(self) -> AsyncIterator[str]:
        """Poll for ever, and yield each new version."""
        while True:
            await asyncio.sleep(POLL_SECONDS)
            if (version := await asyncio.to_thread(self.poll)) is not None:
                yield version

    def _read(self) -> str | None:
        try:
            source, root = whole_source(self._module), root_of(self._module)
        except OSError:  # as while an editor replaces a file
            return None
        files = [self._module.relative_to(root), *map(Path, split(source)[1])]
        # A folder changes when a module appears that was imported but missing.
        self._paths = {root / path for file in files for path in (file, *file.parents)}
        return version_of(source)


def _stat(path: Path) -> object:
    try:
        status = path.stat()
    except OSError:
        return None
    return status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns


async def run_upgrade(client: Path, service: str) -> tuple[str, str]:
    """Run `quorate upgrade` in a subprocess, and return (stdout, stderr). Raises RequestFailed if it fails.

    Importing edited code may hang or exit, which in the supervisor's process would take all replicas down.
    """
    command = [*own_command(), "upgrade", "--dir", str(client), service]
    process = await asyncio.create_subprocess_exec(
        *command, stdin=DEVNULL, stdout=PIPE, stderr=PIPE, env=environment_of_child()
    )
    try:
        streams = await asyncio.wait_for(process.communicate(), UPGRADE_SECONDS)
    except TimeoutError:
        raise RequestFailed(f"importing {service} did not finish within {UPGRADE_SECONDS:g} seconds") from None
    finally:
        with suppress(ProcessLookupError):
            process.kill()
        await process.wait()
    output, errors = (stream.decode(errors="replace").strip() for stream in streams)
    if process.returncode:
        raise RequestFailed(errors or f"exit code {process.returncode}")
    return output, errors
