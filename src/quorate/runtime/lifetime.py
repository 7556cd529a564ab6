"""A replica folder's lock, which admits one process, and its marker of earlier starts."""

from __future__ import annotations

import fcntl
import os
import re
import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final, NoReturn

from quorate.errors import ConfigurationError
from quorate.folders.folder import LOCK_FILE as LOCK_FILE
from quorate.host.own_command import own_command
from quorate.host.writing import replace_file
from quorate.runtime.queued_output import drain_output
from quorate.services.registry import BUILT_IN

MARKER_FILE: Final = "started"
STOP_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM)
_INCARNATION: Final = re.compile("[0-9a-f]{32}")


class AlreadyRunning(ConfigurationError):
    """Another process uses the folder."""


@contextmanager
def hold_folder(folder: Path) -> Iterator[None]:
    """Lock a folder. Two processes with the identity of one replica would contradict each other's votes.

    The system removes the lock when the process ends, however it ends. The file stays, and keeps its mtime, which shows
    when an older Quorate was started last, and so with which version of the classes
    (`runtime.disk.replay_conditions`)."""
    path = folder / LOCK_FILE
    try:
        descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    except OSError as error:
        raise ConfigurationError(
            f"{path} cannot be opened: {error.strerror}; a replica writes to its folder"
        ) from error
    with open(descriptor, "r+", encoding="ascii") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            holder = file.read().strip() or "unknown"
            raise AlreadyRunning(f"{folder} is already running (pid {holder}); stop that process first") from None
        before = os.stat(descriptor)
        file.truncate()
        file.write(f"{os.getpid()}\n")
        file.flush()
        with suppress(OSError):
            os.utime(descriptor, ns=(before.st_atime_ns, before.st_mtime_ns))
        yield


def reexec() -> NoReturn:
    """Replace this process by a new one with the same arguments. The program is read from disk again, and nothing
    that ran before is left in memory."""
    drain_output()
    os.execve(sys.executable, own_arguments(), os.environ)  # with the machine's own time zone


def own_arguments() -> list[str]:
    """Return the command line that starts this process again."""
    return [*own_command(), *sys.argv[1:]]


def defer_stop_signals() -> None:
    """Keep SIGINT and SIGTERM pending, also across `exec`. Process 1 of a container would ignore them until it has a
    handler again."""
    signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)


def accept_stop_signals() -> None:
    """Undo `defer_stop_signals`, once their handlers are installed."""
    signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)


def environment_for(service: str | None) -> dict[str, str]:
    """Return the environment variables needed to run *service*, or any service if it is None.

    A user's code may show the order of a set unawares, as pydantic does in `model_dump_json` and in its errors. With a
    hash seed of each process's own, all replicas would differ, and the cluster would stop for good. The built-in
    services show no such order, and keep the protection of a secret seed against colliding keys."""
    return {} if service in BUILT_IN else {"PYTHONHASHSEED": "0"}


def lacks_hash_seed(service: str | None) -> bool:
    """Whether this process has another hash seed than the replicas of *service*."""
    return bool(environment_for(service) and sys.flags.hash_randomization)


def use_common_hash_seed(service: str | None) -> None:
    """Re-execute this process if it lacks the service's hash seed, which Python reads only at startup."""
    if lacks_hash_seed(service):
        os.environ |= environment_for(service)
        reexec()


def is_running(folder: Path) -> bool:
    """Whether a process uses the folder. Raises ConfigurationError if that cannot be told."""
    if not (folder / LOCK_FILE).exists():
        return False
    try:
        with hold_folder(folder):
            return False
    except AlreadyRunning:
        return True


def has_started(folder: Path, incarnation: str) -> bool:
    """Whether a replica was started from this folder in this incarnation of the cluster. Then it may have voted.

    A damaged marker that names no incarnation counts as a start."""
    path = folder / MARKER_FILE
    try:
        marked = path.read_text(encoding="ascii", errors="replace").strip()
    except FileNotFoundError:
        return False
    except OSError as error:
        raise ConfigurationError(f"{path} cannot be read: {error.strerror}; mend it or its folder") from error
    return marked == incarnation or not _INCARNATION.fullmatch(marked)


def mark_started(folder: Path, incarnation: str) -> None:
    """Durably record that a replica has started from this folder in this incarnation. Call this before sending any
    vote.

    An existing marker for this incarnation is left alone. An older one is replaced atomically, so there is always a
    marker.
    """
    if has_started(folder, incarnation):
        return
    path = folder / MARKER_FILE
    try:
        replace_file(path, f"{incarnation}\n".encode(), 0o600)
    except OSError as error:
        raise ConfigurationError(
            f"{path} cannot be written: {error.strerror}; a replica writes to its folder"
        ) from error


def forget_start(folder: Path) -> None:
    """Remove the start marker, because the cluster has a new incarnation, in which nobody has voted."""
    path = folder / MARKER_FILE
    try:
        path.unlink(missing_ok=True)
    except OSError as error:
        raise ConfigurationError(f"{path} cannot be removed: {error.strerror}; remove it yourself") from error
