"""The control protocol of a lab replica, over an owner-only Unix socket in its folder.

Anyone who can open the socket can also read `private.key` beside it, so the socket grants no extra rights. It exists
only while the replica runs, and is separate from the PBFT protocol.

A connection carries one command and its answer. Each is terminated by end of stream.
"""

from __future__ import annotations

import asyncio
import fcntl
import os
import signal
import socket
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from pathlib import Path
from typing import Annotated, Any, Final

import msgspec
from msgspec import Meta, Struct

from quorate.errors import QuorateError
from quorate.host import system
from quorate.runtime.lifetime import LOCK_FILE

SOCKET_FILE: Final = "lab.sock"
_COMMAND_BYTES_MAX: Final = 1 << 20
_SECONDS: Final = 10.0
_BACKLOG: Final = 8


class Lie(Struct, frozen=True, tag="lie"):
    """Command: turn Byzantine with these strategies."""

    strategies: tuple[str, ...]
    seed: int
    owner: int | None = None
    """The process id of the lab whose visitor has chosen the lie. Such a lie begins at once, and ends with that lab."""


class Behave(Struct, frozen=True, tag="behave"):
    """Command: resume correct behaviour from the wrapped replica's current state. Sent messages are not undone."""


class Jump(Struct, frozen=True, tag="jump"):
    """Command: offset the wall clock by *offset* microseconds; 0 restores it."""

    offset: int


class Cut(Struct, frozen=True, tag="cut"):
    """Command: drop all frames from these replicas, and from no others."""

    deaf_to: frozenset[int] = frozenset()


class Isolate(Struct, frozen=True, tag="isolate"):
    """Command for all replicas: cut the links of *replica*, until `Rejoin` or the end of the process *owner*."""

    replica: int
    owner: int


class Rejoin(Struct, frozen=True, tag="rejoin"):
    """Command for all replicas: mend the links of *replica*."""

    replica: int


class Tell(Struct, frozen=True, tag="tell"):
    """Command: report the status and, with `record`, the recorded events."""

    record: bool = False


class Watch(Struct, frozen=True, tag="watch"):
    """Command: return the trace lines after index *after*, and keep sampling every *stride*-th sequence number."""

    after: int
    stride: Annotated[int, Meta(ge=1)]
    watcher: int = msgspec.field(default_factory=os.getpid)


Command = Lie | Behave | Jump | Cut | Isolate | Rejoin | Tell | Watch


class Event(Struct, frozen=True, array_like=True):
    """A protocol trace event. `time` is when the replica began the processing step, in monotonic microseconds."""

    time: int
    name: str
    details: dict[str, Any]


class Refusal(Struct, frozen=True, array_like=True):
    """A count of refused messages with one type, reason and claimed sender."""

    type: str
    reason: str
    sender: int | None
    count: int


class LabStatus(Struct, frozen=True):
    """A lab replica's status, returned for every accepted command."""

    replica_id: int
    pid: int
    lies: tuple[str, ...]
    """The active Byzantine strategies."""
    has_lied: bool
    """Whether the replica has ever lied since its process started. Then it counts as faulty."""
    failure: str
    """The exception that stopped the Byzantine replica, if any."""
    refusals: tuple[Refusal, ...] = ()
    events: tuple[Event, ...] = ()
    deaf_to: frozenset[int] = frozenset()
    clock_offset: int = 0
    seen: tuple[bytes, ...] = ()
    """Trace lines in the run file format, returned for a `Watch` command."""
    seen_until: int = 0
    """Total number of trace lines produced so far."""
    operations: int = 0
    """Number of client operations received while being watched."""
    view: int | None = None
    """The current view, or None while waiting for a new one."""
    executed: int = 0
    """The last executed sequence number."""
    wanted_view: int | None = None
    """The target view during a view change, otherwise None."""


class Refused(Struct, frozen=True):
    """The reply to a rejected control command, with the reason."""

    reason: str


class NotRunning(QuorateError):
    """No lab replica answers on the folder's control socket."""


class NoAnswer(NotRunning):
    """The replica's process exists but does not respond, as after SIGSTOP."""


_encode: Final = msgspec.msgpack.encode
_decode_command: Final = msgspec.msgpack.Decoder(Command)
_decode_told: Final = msgspec.msgpack.Decoder(LabStatus)
_decode_refused: Final = msgspec.msgpack.Decoder(Refused)


@asynccontextmanager
async def obeying(folder: Path, obey: Callable[[Command], LabStatus]) -> AsyncIterator[None]:
    """Serve the control socket in *folder* during the block. Expected errors from *obey* become replies."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError, asyncio.IncompleteReadError):
            writer.write(_answer(await reader.read(_COMMAND_BYTES_MAX), obey))
            await writer.drain()
        writer.close()

    server = await asyncio.start_unix_server(serve, sock=_listening(folder))
    try:
        yield
    finally:
        server.close()
        (folder / SOCKET_FILE).unlink(missing_ok=True)


def _answer(request: bytes, obey: Callable[[Command], LabStatus]) -> bytes:
    try:
        return b"T" + _encode(obey(_decode_command.decode(request)))
    except (msgspec.DecodeError, QuorateError) as error:
        return b"R" + _encode(Refused(str(error)))


def _listening(folder: Path) -> socket.socket:
    (folder / SOCKET_FILE).unlink(missing_ok=True)  # stale, since we hold the folder's lock
    listening = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    mask = os.umask(0o177)
    try:
        with _address(folder) as address:
            listening.bind(address)
        listening.listen(_BACKLOG)
    except OSError:
        listening.close()
        raise
    finally:
        os.umask(mask)
    listening.setblocking(False)
    return listening


@contextmanager
def _address(folder: Path) -> Iterator[str]:
    """Yield a socket path within the OS length limit, however deep *folder* is."""
    with system.short_path(folder) as short:
        yield f"{short}/{SOCKET_FILE}"


async def ask(folder: Path, command: Command, seconds: float = _SECONDS) -> LabStatus:
    """Send the replica in *folder* a command. Raises NotRunning if there is none, and QuorateError if it refuses."""
    try:
        async with asyncio.timeout(seconds):
            answer = await _exchange(folder, _encode(command))
    except (OSError, TimeoutError) as error:
        why = "no answer" if isinstance(error, TimeoutError) else str(error.strerror)
        kind = NotRunning if isinstance(error, ConnectionError | FileNotFoundError) else NoAnswer
        raise kind(f"{folder}: no replica of a laboratory runs here ({why})") from None
    if answer[:1] != b"T":
        raise QuorateError(f"{folder}: {_decode_refused.decode(answer[1:]).reason if answer else 'it closed'}")
    return _decode_told.decode(answer[1:])


async def tell(folder: Path, seconds: float = _SECONDS, record: bool = False) -> LabStatus | None:
    """Return the status of the lab replica in *folder*, or None if it does not answer in time."""
    try:
        return await ask(folder, Tell(record), seconds)
    except NotRunning:
        return None


def is_held(folder: Path) -> bool:
    """Whether a process is running the replica in *folder*, with or without a control socket. This is polled twice a
    second, and probing the lock could make a starting replica fail. So the lock is probed only while its last owner is
    alive."""
    try:
        with (folder / LOCK_FILE).open("rb") as file:
            os.kill(int(file.read()), 0)
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    except (OSError, ValueError, OverflowError):
        pass
    return False


def wake(folder: Path) -> None:
    """Continue the replica in *folder* if its process is stopped, when it cannot be asked for its process id."""
    if is_held(folder):
        os.kill(int((folder / LOCK_FILE).read_bytes()), signal.SIGCONT)


async def _exchange(folder: Path, request: bytes) -> bytes:
    with _address(folder) as address:
        reader, writer = await asyncio.open_unix_connection(address)
    try:
        writer.write(request)
        writer.write_eof()
        return await reader.read(-1)
    finally:
        writer.close()
