"""Fallback to pure Python after a failure of the native extension.

The cause may be a message or an operation that comes again after a restart, and at all replicas. So the next process
runs in Python alone, until it is started once more. It starts from the records, as after any restart: nothing is known
of a state in which something has failed.

- After a panic or an exception the process replaces itself. Nobody can tell whether an exception is the fault of the
  extension, so each one counts. If it comes in Python too, the replica stops. `runtime.exec_state` serves replicas
  without a disk.
- A signal such as SIGSEGV ends the process. Python writes down where, and the next start finds that. Nothing is written
  when a process is killed or the power fails. A crash in a replicated method, or for lack of memory, is not blamed on
  the extension.
"""

from __future__ import annotations

import faulthandler
import os
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final, NoReturn

from quorate import native
from quorate.contract import nesting
from quorate.runtime.lifetime import reexec

if TYPE_CHECKING or native.is_used:
    import quorate_native

FILE: Final = "crash"
REPORTED_FILE: Final = "crash.reported"
_PANIC: Final = "PanicException"
"""Name of the exception raised for a Rust panic."""
_REASON_MAX: Final = 300
"""Maximum length of a reported error, in characters."""


def watch_for_crashes(folder: Path) -> None:
    """Enable `faulthandler`, so that a fatal signal (SIGSEGV, SIGBUS, SIGILL, SIGFPE, SIGABRT) leaves a traceback in
    the replica's folder. An unwritable folder is ignored here, as startup reports it."""
    with suppress(OSError):
        descriptor = os.open(folder / FILE, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
        faulthandler.enable(descriptor, all_threads=False)


def take_crash(folder: Path) -> str | None:
    """Summarise the previous process's crash, or return None. The report is renamed, so it is returned only once."""
    path = folder / FILE
    try:
        lines = path.read_text(errors="replace").splitlines()
        if not lines:
            return None
        path.replace(folder / REPORTED_FILE)
    except OSError:
        return None
    place = next((line.strip() for line in lines if line.startswith("  File")), "at an unknown place")
    return f"{lines[0].removeprefix('Fatal Python error: ')}, {place}"


def was_in_method(folder: Path) -> bool:
    """Whether the crash that `take_crash` has returned was in a replicated method, or in a library that it called.
    Then Quorate's innermost frame is the one that calls users' code, and is not the top of the stack."""
    try:
        lines = (folder / REPORTED_FILE).read_text(errors="replace").splitlines()
    except OSError:
        return False
    files = [Path(line.split('"')[1]) for line in lines if line.startswith('  File "')]
    caller = Path(nesting.__file__.encode("ascii", "backslashreplace").decode())  # as `faulthandler` writes it
    innermost = next((file for file in files if file.is_relative_to(caller.parents[1])), None)
    return innermost == caller and files[0] != caller


def is_bus_error(crash: str) -> bool:
    """Whether the signal was SIGBUS, which `faulthandler` records only by name. It comes from a mapped file that is
    damaged or unreadable, such as `store.mdb`, and would come without the extension too."""
    return crash.startswith("Bus error")


def is_panic(error: BaseException) -> bool:
    """Whether *error* is a Rust panic."""
    return type(error).__name__ == _PANIC


def watch_for_failures() -> None:
    """Make the extension record its first failure, even a caught one. This is process-wide."""
    if native.is_used:
        quorate_native.watch_for_failures()


def raise_if_failed() -> None:
    """Raise if the extension has recorded a failure, after which nothing may be decided or sent."""
    if native.is_used:
        quorate_native.raise_if_failed()


def first_failure(error: BaseException) -> str:
    """Mark the extension as failed, and return one line on its first failure, or on *error* if it had none."""
    described = f"{type(error).__name__}: {error}".encode(errors="replace").decode()
    first = quorate_native.note_failure(described)
    return " ".join(first.replace("\0", " ").split())[:_REASON_MAX]


def reexec_in_python(crash: str) -> NoReturn:
    """Re-execute this process without the native extension, passing *crash* as the reason."""
    os.environ[native.CRASH] = crash
    reexec()
