"""Takes from Python what macOS lacks. This shows that Quorate does not need it, but not how macOS itself behaves."""

import errno
import os
import re
import select
import signal
import socket
import sys
import time

_PATTERNS = {
    socket: "TCP_(KEEPIDLE|USER_TIMEOUT|CORK|QUICKACK|INFO|DEFER_ACCEPT|CONGESTION|SYNCNT|LINGER2|WINDOW_CLAMP)"
    "|SO_(PEERCRED|PASSCRED|PRIORITY|MARK|DOMAIN|PROTOCOL|INCOMING_.*)|SOCK_(CLOEXEC|NONBLOCK)|MSG_(MORE|FASTOPEN)"
    "|AF_(NETLINK|PACKET|VSOCK)",
    os: "fdatasync|pipe2|eventfd.*|EFD_.*|memfd_create|pidfd_open|getrandom|posix_fa.*|POSIX_FADV_.*|splice|waitid"
    "|copy_file_range|sched_(?!yield).*|.*xattr|.etres.id|O_(DIRECT|TMPFILE|PATH|NOATIME|LARGEFILE|RSYNC)",
    select: "epoll|EPOLL.*|POLLRDHUP",
    signal: "pidfd_send_signal|sigwaitinfo|sigtimedwait|SIGRTM..|SIGPWR",
    time: "CLOCK_(BOOTTIME|TAI)|pthread_getcpuclockid",
}
LINUX_ONLY = {
    f"{module.__name__}.{name}"
    for module, pattern in _PATTERNS.items()
    for name in vars(module)
    if re.fullmatch(pattern, name)
}


def hide_linux_from_children(folder, monkeypatch):
    """Every Python process that the test starts from now on runs this file first."""
    (folder / "site").mkdir()
    (folder / "site" / "sitecustomize.py").symlink_to(__file__)
    monkeypatch.setenv("PYTHONPATH", str(folder / "site"), prepend=os.pathsep)


def _refuse(event, arguments):
    if event in ("open", "os.listdir", "os.scandir") and str(arguments[0]).startswith("/proc/"):
        raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), arguments[0])
    if event == "ctypes.dlsym" and arguments[1] in ("prctl", "malloc_trim", "mallopt"):
        raise AttributeError(arguments[1])


if __name__ == "sitecustomize":
    for module, name in (dotted.split(".") for dotted in LINUX_ONLY):
        delattr(sys.modules[module], name)
    del sys.modules["selectors"]  # it has chosen epoll already
    darwin = os.uname_result(("Darwin", *os.uname()[1:]))
    os.uname = lambda: darwin
    sys.modules["quorate_native"] = None
    sys.addaudithook(_refuse)
