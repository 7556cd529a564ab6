"""Notices edits of a service's classes while `quorate up` runs, and upgrades the cluster to them."""

from __future__ import annotations

import asyncio
from asyncio.subprocess import DEVNULL, PIPE
from collections.abc import AsyncIterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from quorate.errors import RequestFailed
from quorate.local.parent import environment_of_child
from quorate.objects.code.sources import whole_source
from quorate.objects.code.versions import version_of
from quorate.own_command import own_command

POLL_SECONDS: Final = 0.5
UPGRADE_SECONDS: Final = 120.0


def version_on_disk(path: Path) -> str | None:
    """The version of a module and its imports. None: a file is unreadable, as while an editor replaces it."""
    try:
        return version_of(whole_source(path))
    except OSError:
        return None


async def saved_versions(path: Path, known: str | None) -> AsyncIterator[str]:
    """Each new version on disk. It has to last for two polls, so that a half-written file is skipped."""
    current = known
    while True:
        await asyncio.sleep(POLL_SECONDS)
        previous, current = current, await asyncio.to_thread(version_on_disk, path)
        if current is not None and current == previous != known:
            yield (known := current)


async def run_upgrade(client: Path, service: str) -> None:
    """Run `quorate upgrade`, and raise RequestFailed with its error. It gets its own process, because importing an edit
    may hang or exit, and all replicas end with this one."""
    command = [*own_command(), "upgrade", "--dir", str(client), service]
    process = await asyncio.create_subprocess_exec(
        *command, stdin=DEVNULL, stdout=DEVNULL, stderr=PIPE, env=environment_of_child()
    )
    try:
        _, errors = await asyncio.wait_for(process.communicate(), UPGRADE_SECONDS)
    except TimeoutError:
        raise RequestFailed(f"importing {service} did not finish within {UPGRADE_SECONDS:g} seconds") from None
    finally:
        with suppress(ProcessLookupError):
            process.kill()
        await process.wait()
    if process.returncode:
        raise RequestFailed(errors.decode(errors="replace").strip() or f"exit code {process.returncode}")
