"""The system calls that only Linux has, each with a substitute for other systems such as macOS.

Apart from the FUSE mount and the native extension, which need Linux anyway, no other module uses them.
"""

from __future__ import annotations

import errno
import os
import re
import signal
import socket
import struct
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final, NamedTuple

from quorate.host.monkey_patch import unpatched

IS_UNIX: Final = hasattr(os, "uname")
"""False on Windows, where only receipt verification is supported. It imports this module but calls nothing in it."""
if IS_UNIX:
    import fcntl
    import resource
    import termios

IS_LINUX: Final = IS_UNIX and os.uname().sysname == "Linux"
_PR_SET_PDEATHSIG: Final = 1
_M_TRIM_THRESHOLD: Final = -1
_M_MMAP_THRESHOLD: Final = -3
_M_ARENA_MAX: Final = -8
_SMALL_STACK_BYTES: Final = 2 << 20
_NETLINK_SOCK_DIAG: Final = 4
_SOCK_DIAG_BY_FAMILY: Final = 20
_NLM_F_REQUEST: Final = 1
_DIAG_REQUEST: Final = struct.Struct("=IHH8x BB6x 2s2s16s16s4xq")
"""Linux's `nlmsghdr` and `inet_diag_req_v2`: length, type, flags; family, protocol; ports, addresses, cookie."""
_DIAG_REPLY: Final = struct.Struct("=4xH10x 6x2s56xII")
"""Of `nlmsghdr` and `inet_diag_msg`: type; the port of the socket's peer, its user, its inode."""
_MACOS_SO_NWRITE: Final = 0x1024
_MACOS_OPEN_MAX: Final = 10_240
_UMASK_LOCK: Final = threading.Lock()


def sync_file(descriptor: int) -> None:
    """fsync a file. On macOS, use F_FULLFSYNC, as `fsync` alone leaves the data in the drive's cache."""
    if hasattr(fcntl, "F_FULLFSYNC"):
        try:
            fcntl.fcntl(descriptor, fcntl.F_FULLFSYNC)
            return
        except OSError as error:
            if error.errno not in (errno.ENOTSUP, errno.ENOTTY, errno.EINVAL):  # some file systems lack it
                raise
    os.fsync(descriptor)


def boot_id() -> bytes | None:
    """Return 16 bytes that change at each boot of this machine, or None if the system has none."""
    try:
        return bytes.fromhex(Path("/proc/sys/kernel/random/boot_id").read_text("ascii").replace("-", ""))
    except (OSError, ValueError):
        return None


def is_main_thread_runnable() -> bool:
    """Whether the main thread is running or waits for a processor. False if the system does not say."""
    try:
        descriptor = os.open("/proc/self/stat", os.O_RDONLY)  # each call may wait for the GIL, so `open` has too many
        try:
            return os.read(descriptor, 64).rpartition(b") ")[2].startswith(b"R")
        finally:
            os.close(descriptor)
    except OSError:
        return False


def lock_file(descriptor: int) -> None:
    """Wait for an exclusive lock, which lasts until the file is closed."""
    fcntl.flock(descriptor, fcntl.LOCK_EX)


def sync_data(descriptor: int) -> None:
    """Like `sync_file`, but the file's times need not be written."""
    (os.fdatasync if IS_LINUX else sync_file)(descriptor)


def allocate(descriptor: int, offset: int, size: int) -> None:
    """Reserve disk space, so that a full disk fails now. Existing contents stay."""
    if IS_LINUX:
        os.posix_fallocate(descriptor, offset, size)
        return
    end = os.fstat(descriptor).st_size
    while end < offset + size:
        end += os.pwrite(descriptor, bytes(min(offset + size - end, 1 << 20)), end)


def drop_cache(descriptor: int) -> None:
    """Make the next reads come from the disk, where the system allows that."""
    if IS_LINUX:
        os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)


def anonymous_file(folder: Path | None = None) -> int:
    """Open a file without a name on the disk of *folder*, or else in memory if possible."""
    if IS_LINUX:
        return os.memfd_create("quorate") if folder is None else os.open(folder, os.O_TMPFILE | os.O_RDWR, 0o600)
    with tempfile.TemporaryFile(dir=folder) as file:
        return os.dup(file.fileno())


@contextmanager
def short_path(folder: Path) -> Iterator[str]:
    """Yield an alias of a folder's path that is short enough for the address of a Unix socket in it."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        if IS_LINUX and os.path.isdir(path := f"/proc/self/fd/{descriptor}"):
            yield path
        else:
            with tempfile.TemporaryDirectory() as private:
                os.symlink(folder.absolute(), path := f"{private}/link")
                yield path
    finally:
        os.close(descriptor)


@contextmanager
def borrowed_socket(descriptor: int) -> Iterator[socket.socket]:
    """Yield a standard socket for *descriptor*, without closing it afterwards. Under gevent, `socket.fromfd` and
    uvloop's sockets would create a gevent socket instead."""
    if descriptor < 0:
        raise OSError(errno.EBADF, "the socket is closed")
    borrowed = unpatched(socket, "socket")(fileno=descriptor)
    try:
        yield borrowed
    finally:
        borrowed.detach()


def keep_alive(connected: socket.socket, idle: int, interval: int, *, timeout: int = 0) -> None:
    """Enable TCP keepalive: drop the connection if three probes after *idle* fail, or if data is not acknowledged
    within *timeout*. All times are in seconds, and a timeout of 0 is the system's default."""
    connected.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    options = {"TCP_KEEPIDLE": idle, "TCP_KEEPALIVE": idle, "TCP_KEEPINTVL": interval, "TCP_KEEPCNT": 3}
    for name, value in (options | {"TCP_USER_TIMEOUT": timeout * 1000}).items():
        if hasattr(socket, name):
            connected.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


def has_unacknowledged_data(connected: socket.socket) -> bool:
    """Whether the socket's send buffer holds data that the peer has not acknowledged."""
    if IS_LINUX:
        return any(fcntl.ioctl(connected.fileno(), termios.TIOCOUTQ, bytes(4)))
    return connected.getsockopt(socket.SOL_SOCKET, _MACOS_SO_NWRITE) > 0


def tcp_info(descriptor: int, size: int) -> bytes:
    """The first bytes of Linux's `struct tcp_info`. Empty on other systems."""
    if not IS_LINUX:
        return b""
    with borrowed_socket(descriptor) as connected:
        return connected.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, size)


def peek(connected: socket.socket, size: int) -> bytes:
    """Return up to *size* bytes that have arrived, and leave them to be read."""
    with suppress(OSError), borrowed_socket(connected.fileno()) as borrowed:
        return borrowed.recv(size, socket.MSG_PEEK | socket.MSG_DONTWAIT)
    return b""


def owner_of_socket(address: tuple[str, int], peer: tuple[str, int]) -> int | None:
    """Return the user id of this machine's TCP socket that connects *address* to *peer*. See sock_diag(7).

    Return None if no process has such a socket open, or if the system does not tell. Linux only.
    """
    if not IS_LINUX:
        return None
    family = socket.AF_INET6 if ":" in address[0] else socket.AF_INET
    with (
        suppress(OSError, struct.error),
        socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, _NETLINK_SOCK_DIAG) as kernel,
    ):
        ports = [struct.pack("!H", port) for _, port in (address, peer)]
        hosts = [socket.inet_pton(family, host) for host, _ in (address, peer)]
        header = _DIAG_REQUEST.size, _SOCK_DIAG_BY_FAMILY, _NLM_F_REQUEST
        kernel.send(_DIAG_REQUEST.pack(*header, family, socket.IPPROTO_TCP, *ports, *hosts, -1))
        kind, peer_port, user, inode = _DIAG_REPLY.unpack_from(kernel.recv(4096, socket.MSG_DONTWAIT))
        # For lack of a connection, Linux describes a listener at the address. A closed socket may seem to be root's.
        if kind == _SOCK_DIAG_BY_FAMILY and peer_port == ports[1] and inode:
            return int(user)
    return None


def terminate_with_parent(parent: int) -> None:
    """Send SIGTERM to this process when its parent exits. Call it again after `exec`."""

    def watch() -> None:
        while os.getppid() == parent:
            time.sleep(0.5)
        os.kill(os.getpid(), signal.SIGTERM)

    if IS_LINUX:
        import ctypes  # slow to import, and clients do not need it

        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGTERM, 0, 0, 0)
    else:
        threading.Thread(target=watch, name="parent-watch", daemon=True).start()


def trim_heap(trim_threshold: int, mmap_threshold: int) -> None:
    """Return freed heap memory to the system, and set two `mallopt` thresholds. Does nothing without glibc."""
    import ctypes

    with suppress(OSError, AttributeError):
        library = ctypes.CDLL(None)
        library.malloc_trim(0)
        library.mallopt(_M_TRIM_THRESHOLD, trim_threshold)
        library.mallopt(_M_MMAP_THRESHOLD, mmap_threshold)


def spare_address_space() -> None:
    """Under an rlimit, give new threads small stacks and one shared heap. glibc would reserve 8 and 64 MiB for each
    thread, and an rlimit counts what is reserved."""
    limits = {resource.getrlimit(kind)[0] for kind in (resource.RLIMIT_AS, resource.RLIMIT_DATA)}
    if limits != {resource.RLIM_INFINITY}:
        import ctypes

        threading.stack_size(_SMALL_STACK_BYTES)
        with suppress(OSError, AttributeError):
            ctypes.CDLL(None).mallopt(_M_ARENA_MAX, 1)


def allow_open_files(wanted: int) -> int:
    """Raise the limit of open files if necessary. Returns how many of *wanted* it allows."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft == resource.RLIM_INFINITY or soft >= wanted:
        return wanted
    # macOS reports no hard limit, but may refuse a soft one above OPEN_MAX.
    allowed = min(wanted, max(soft, _MACOS_OPEN_MAX) if hard == resource.RLIM_INFINITY else hard)
    resource.setrlimit(resource.RLIMIT_NOFILE, (allowed, hard))
    return allowed


def peak_memory() -> int:
    """Return this process's peak resident memory, in bytes."""
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1024 if IS_LINUX else 1)


def cpu_count() -> int:
    """How many CPUs this process may use."""
    return len(os.sched_getaffinity(0)) if IS_LINUX else os.cpu_count() or 1


def umask() -> int:
    """Return the umask. `os.umask` is the last resort, because it briefly changes the mask for all threads."""
    if mask := _status(Path("/proc/self")).get("Umask"):
        return int(mask, 8)
    with _UMASK_LOCK:
        os.umask(present := os.umask(0o077))
    return present


def xattr_names(directory: int, name: bytes) -> list[str]:
    """List the extended attributes of *name* in an open directory, without following a link. Linux only."""
    with suppress(OSError, AttributeError):
        return os.listxattr(b"/proc/self/fd/%d/%b" % (directory, name), follow_symlinks=False)
    return []


def close_on_exec(path: Path) -> None:
    """Keep the descriptors that a library has opened for *path* from surviving `exec`."""
    wanted = path.stat()
    for descriptor in map(int, os.listdir("/proc/self/fd") if os.path.isdir("/proc/self/fd") else ()):
        with suppress(OSError):
            if os.path.samestat(os.fstat(descriptor), wanted):
                os.set_inheritable(descriptor, False)


def process_bytes(field: str) -> int:
    """Return one of this process's sizes in Linux, such as VmData, or 0 if it is not known."""
    return int(_status(Path("/proc/self")).get(field, "0").split()[0]) * 1024


def limit_memory_growth(size: int) -> None:
    """Allow this process to allocate at most *size* more bytes. Linux only; elsewhere this does nothing."""
    if used := process_bytes("VmData"):
        limit = used + size
        with suppress(ValueError):  # it has a lower limit already
            resource.setrlimit(resource.RLIMIT_DATA, (limit, limit))


class Mount(NamedTuple):
    """An entry of the mount table."""

    source: str
    kind: str
    options: list[str]


def mount_at(path: Path) -> Mount | None:
    """Return the topmost mount at the absolute *path*, or None.

    Unlike `os.path.ismount`, this detects bind mounts and never accesses the mounted file system.
    """
    with suppress(OSError):
        for line in reversed(os.fsdecode(Path("/proc/self/mounts").read_bytes()).split("\n")[:-1]):
            if "\\" not in line and str(path) not in line:  # every status report gets here, and unescaping is slow
                continue
            fields = (re.sub(r"\\([0-7]{3})", lambda code: chr(int(code[1], 8)), field) for field in line.split(" "))
            source, place, kind, options, *_ = fields
            if place == str(path):
                return Mount(source, kind, options.split(","))
    return None


def may_have_open(pid: int, path: Path) -> bool:
    """Whether process *pid* has *path* open. Outside Linux, this checks only that the process exists."""
    with suppress(FileNotFoundError, ProcessLookupError):
        if IS_LINUX:
            return str(path.resolve()) in map(os.path.realpath, Path(f"/proc/{pid}/fd").iterdir())
        os.kill(pid, 0)
        return True
    return False


def thread_statuses(pid: int) -> dict[str, dict[str, str]]:
    """The fields of each thread's `status` file, by thread id. Empty if they cannot be read."""
    with suppress(OSError):
        return {task.name: _status(task) for task in Path(f"/proc/{pid}/task").iterdir()}
    return {}


def _status(task: Path) -> dict[str, str]:
    with suppress(OSError):
        lines = (task / "status").read_text(errors="replace").splitlines()
        return {name: value.strip() for name, _, value in (line.partition(":") for line in lines)}
    return {}
