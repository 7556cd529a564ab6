"""The mount that a gateway makes of its own export.

Any access to the folder may wait for this very process. So once it is mounted, only child processes touch it.
"""

from __future__ import annotations

import asyncio
import os
import shlex
import signal
import sys
from contextlib import suppress
from pathlib import Path
from subprocess import DEVNULL, PIPE
from typing import Final

from quorate.errors import ConfigurationError, QuorateError
from quorate.files.mount_points import need_empty
from quorate.files.nfs.directions import Directions
from quorate.host import system

_COMMAND_SECONDS: Final = 60
_SYMLINKS_MAX: Final = 40


class LocalMount:
    """A mount of the directory *subdir* from the gateway at *port*. Raises ConfigurationError for a wrong folder."""

    def __init__(self, folder: Path, port: int, subdir: str, *, is_read_only: bool, nonempty: bool = False) -> None:
        if not system.IS_LINUX or os.geteuid() != 0:
            raise ConfigurationError("--mount needs root on Linux; without it, the gateway prints a mount command")
        self.folder: Final = _resolve(folder)
        self._port = port
        self._subdir = os.path.normpath(f"/{subdir}").strip("/")
        self._is_read_only = is_read_only
        if system.mount_at(self.folder) is None:
            need_empty(self.folder, only_warns=nonempty)
        elif not self._is_mounted():
            raise ConfigurationError(f"{self.folder} has a different mount: unmount it, or name another folder")

    async def mount(self, export: Directions) -> None:
        """Mount, or adopt an earlier gateway's mount so that programs using it keep working."""
        if self._is_mounted():
            if not await _failure_of("stat", "--file-system", self.folder):
                return
            await self.unmount("-l")  # its handles are stale, as after a restore
        path = f"{export.name}/{self._subdir}".rstrip("/")
        export = export._replace(name=path, is_read_only=export.is_read_only or self._is_read_only)
        if reason := await _failure_of(*shlex.split(export.mount_command(sys.platform)), self.folder):
            needs = "NFS in the kernel, mount.nfs from the package nfs-common, and an existing --subdir"
            raise ConfigurationError(f"{self.folder} cannot be mounted, which needs {needs}: {reason}")

    async def unmount(self, *flags: str) -> None:
        """Unmount while the gateway still serves. A busy mount stays, so that its programs lose no writes."""
        if self._is_mounted() and (reason := await _failure_of("umount", "-c", "-i", *flags, self.folder)):
            raise QuorateError(f"{self.folder} stays mounted, and its programs wait for the next gateway: {reason}")

    def _is_mounted(self) -> bool:
        found = system.mount_at(self.folder)
        return (
            found is not None
            and f"mountport={self._port}" in found.options
            and found.source.partition(":/")[2].partition("/")[2] == self._subdir
            and ("ro" in found.options or not self._is_read_only)
        )


def _resolve(folder: Path) -> Path:
    """`realpath` without `stat` of the folder, which would hang on the mount of a gateway that has died."""
    with suppress(OSError):  # it is not a link
        for _ in range(_SYMLINKS_MAX):
            folder = Path(os.path.realpath(folder.parent), folder.name)
            folder = folder.parent / folder.readlink()
    return folder


async def _failure_of(program: str, *arguments: str | Path) -> str:
    """Run a program. Return its error message, or "" on success."""
    try:
        child = await asyncio.create_subprocess_exec(
            program, *arguments, stdin=DEVNULL, stdout=DEVNULL, stderr=PIPE, start_new_session=True
        )
    except OSError as error:
        raise ConfigurationError(f"`{program}` cannot be run: {error.strerror}; check PATH") from error
    try:
        _, errors = await asyncio.wait_for(child.communicate(), _COMMAND_SECONDS)
    except TimeoutError:
        raise QuorateError(f"`{program}` has not ended in {_COMMAND_SECONDS} seconds: see `quorate status`") from None
    finally:
        if child.returncode is None:
            with suppress(ProcessLookupError):
                os.killpg(child.pid, signal.SIGKILL)  # includes the mount helper
    return (" ".join(os.fsdecode(errors).split()) or f"`{program}` has failed") if child.returncode else ""
