"""Starts `python -m quorate` by forking a process that has already imported Quorate. Linux only.

The server forks twice while the caller is a subreaper. The command thus becomes the caller's own child, and signals,
pipes and exit codes work as usual. Forks share the server's hash seed, memory layout and /proc/PID/cmdline.
So there are two servers: one with the replicas' hash seed, and one with a random seed for all other commands.
"""

import asyncio
import atexit
import ctypes
import gc
import importlib
import inspect
import io
import json
import os
import runpy
import signal
import socket
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

from quorate.cli.main import COMMANDS

WITH_COMMON_HASH_SEED = {
    "up",
    "replica",
    "lab-replica",
    *(name for name in COMMANDS if COMMANDS[name].executes_service),
}
"""The commands that would restart themselves to get it. A preset seed would hide that another command lacks it."""
PRELOADED = (
    *("cli.main", "cli.up", "cli.replica", "cli.gateway", "cli.backup", "cli.member", "cli.invoke", "cli.founding"),
    *("cli.settings", "cli.client", "cli.upgrade", "cli.status", "cli.doctor", "cli.init", "batteries"),
    *("redis.engine.service", "redis.gateway.server", "objects.engine.service", "files.engine.service"),
)
READ_AT_RUN_TIME = {
    *("PYTEST_CURRENT_TEST", "QUORATE_DIR", "QUORATE_PARENT", "QUORATE_NATIVE_TOLD"),
    *("QUORATE_PASSPHRASE", "QUORATE_PASSPHRASE_FILE"),
}
"""The only variables in which a fork may differ from the server, beside the hash seed that chooses it. Any other may
affect the interpreter or an import."""
INJECT_CODE = {"PYTHONPATH", "LD_PRELOAD"}
INHERITED = ("Umask", "Uid", "Gid", "Groups", "SigBlk", "CapEff", "Cpus_allowed")
LIBC_SIGNALS = 0b11 << 31
"""Signals 32 and 33. A child of make ignores them only until glibc starts its first thread."""
PIPES = ("p2cread", "p2cwrite", "c2pread", "c2pwrite", "errread", "errwrite")
USUAL_OPTIONS = {"shell": False, "close_fds": True, "pass_fds": (), "umask": -1, "process_group": -1}
USUAL_OPTIONS |= dict.fromkeys(("executable", "preexec_fn", "uid", "gid", "gids"))
REQUEST_BYTES_MAX = 1 << 16
PR_SET_CHILD_SUBREAPER = 36

execute_child = subprocess.Popen._execute_child


def start_conditions(environment):
    """What a child of this thread would inherit, and a fork takes from the server instead."""
    thread = Path("/proc/thread-self")
    status = dict(line.split(":", 1) for line in (thread / "status").read_text().splitlines())
    return (
        {name: value for name, value in environment.items() if name not in {*READ_AT_RUN_TIME, "PYTHONHASHSEED"}},
        [status[name] for name in INHERITED],
        int(status["SigIgn"], 16) & ~LIBC_SIGNALS,
        (thread / "limits").read_text(),
        [os.readlink(thread / "ns" / name) for name in ("mnt", "net", "user")],
        os.getpid(),
    )


@contextmanager
def adopting_orphans():
    """Only briefly: a permanent subreaper would collect the zombies of every killed process tree."""
    prctl = ctypes.CDLL(None, use_errno=True).prctl
    if prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0):
        raise OSError(ctypes.get_errno(), "cannot become a subreaper")
    try:
        yield
    finally:
        prctl(PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)


class ForkServer:
    """The caller's handle of the servers. A server starts at its first request, and exits when its channel closes."""

    def __init__(self, channel=None):
        self.conditions = start_conditions(os.environ)
        self._channels = {} if channel is None else dict.fromkeys(("0", "random"), channel)
        self._processes = []
        self._lock = threading.Lock()

    def install(self):
        """Route `Popen` through the server, for the commands that it can fork faithfully."""

        def execute(popen, *arguments):
            options = inspect.signature(execute_child).bind(popen, *arguments).arguments
            with suppress(OSError):  # a real start either works, or raises the error that the caller expects
                popen.pid = self._fork(options)
            if popen.pid is None:
                execute_child(popen, *arguments)
            else:
                popen._child_created = True
                popen._close_pipe_fds(*(options[name] for name in PIPES))

        subprocess.Popen._execute_child = execute

    def uninstall(self):
        subprocess.Popen._execute_child = execute_child

    def close(self):
        for channel, process in zip(self._channels.values(), self._processes, strict=True):
            channel.close()
            process.kill()
            process.wait()

    def _fork(self, options):
        """Returns the process id, or None if the command needs a real start."""
        request = self._request_for(options)
        given = (options[name] for name in ("p2cread", "c2pwrite", "errwrite"))
        files = [own if file == -1 else file for own, file in enumerate(given)]
        if request is None or len(request) > REQUEST_BYTES_MAX or any(map(os.isatty, files)):
            return None
        words, _, _, environment, _ = json.loads(request)
        seed = environment.get("PYTHONHASHSEED", "0" if WITH_COMMON_HASH_SEED.intersection(words[:1]) else "random")
        reply, far = socket.socketpair()
        with self._lock, reply, far, adopting_orphans():
            socket.send_fds(self._channels.get(seed) or self._start(seed), [request], [*files, far.fileno()])
            far.close()
            pid = reply.recv(32)
        return int(pid) if pid else None

    def _request_for(self, options):
        match options["args"]:
            case [sys.executable, "-m", "quorate", *words]:
                searches_folder = True
            case [sys.executable, "-P", "-m", "quorate", *words]:
                searches_folder = False
            case _:
                return None
        environment = dict(os.environ if options["env"] is None else options["env"])
        if (
            any(options[name] != usual for name, usual in USUAL_OPTIONS.items())
            or INJECT_CODE & environment.keys()
            or environment.get("PYTHONHASHSEED", "0") != "0"
            or start_conditions(environment) != self.conditions
        ):
            return None
        folder = os.path.realpath(options["cwd"] or ".")
        request = [words, folder, searches_folder, environment, options["start_new_session"]]
        return json.dumps(request, default=os.fsdecode).encode()

    def _start(self, seed):
        self._channels[seed], far = socket.socketpair(type=socket.SOCK_SEQPACKET)
        with far:
            command = [sys.executable, "-P", __file__, str(far.fileno())]
            environment = self.conditions[0] | {"PYTHONHASHSEED": seed}
            self._processes.append(subprocess.Popen(command, pass_fds=[far.fileno()], env=environment, cwd="/"))
        return self._channels[seed]


# ------------------------------------------------------------------------------------------------ the server


def serve(channel):
    """Fork a process for each request. Returns only in such a process, which is then ready to run its command."""
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT})  # Ctrl-C reaches the whole process group
    with open(os.devnull, "r+b") as null:
        for number in range(3):  # whoever reads the caller's output must not wait for the server
            os.dup2(null.fileno(), number)
    while True:
        request, files, _, _ = socket.recv_fds(channel, REQUEST_BYTES_MAX, 4)
        if not request:
            os._exit(0)
        words, folder, searches_folder, environment, has_own_session = json.loads(request)
        if can_run_in(folder, searches_folder) and fork_orphan():
            break
        for file in files:
            os.close(file)
    channel.close()
    if has_own_session:
        os.setsid()
    os.chdir(folder)
    os.environ.clear()
    os.environ.update(environment)
    sys.argv[1:] = words
    if searches_folder:
        sys.path.insert(0, folder)
    *streams, reply = files
    use_as_standard_streams(streams)
    signal.pthread_sigmask(signal.SIG_SETMASK, mask)
    os.write(reply, b"%d" % os.getpid())
    os.close(reply)


def can_run_in(folder, searches_folder):
    """Not if the folder is missing, or has a module that would take the place of a preloaded one."""
    try:
        names = {name.removesuffix(".py") for name in os.listdir(folder)}
    except OSError:
        return False
    return not (searches_folder and names & sys.modules.keys())


def fork_orphan():
    """Returns True in the new process, once the subreaper has adopted it."""
    if middle := os.fork():
        os.waitpid(middle, 0)
        return False
    middle = os.getpid()
    if os.fork():
        os._exit(0)
    while os.getppid() == middle:
        time.sleep(0.001)
    return True


def use_as_standard_streams(files):
    """Open them with the buffering and the encoding that the interpreter would choose."""
    for number, (name, file) in enumerate(zip(("stdin", "stdout", "stderr"), files, strict=True)):
        os.dup2(file, number)
        os.close(file)
        old = getattr(sys, name)
        buffering = 0 if number and old.write_through else -1
        binary = os.fdopen(number, "wb" if number else "rb", buffering, closefd=False)
        new = io.TextIOWrapper(binary, old.encoding, old.errors, "\n", name == "stderr", old.write_through)
        setattr(sys, name, new)
        setattr(sys, f"__{name}__", new)


class AsyncProcess:
    """`asyncio.subprocess.Process` on top of `Popen`, which uvloop does not use."""

    def __init__(self, popen):
        self.pid, self.send_signal = popen.pid, popen.send_signal
        self.stdout = popen.stdout and asyncio.StreamReader()
        self._exit = asyncio.get_running_loop().run_in_executor(ThreadPoolExecutor(1), popen.wait)

    @classmethod
    async def start(cls, *command, **options):
        process = cls(popen := subprocess.Popen(command, **options))
        if popen.stdout:
            protocol = asyncio.StreamReaderProtocol(process.stdout)
            await asyncio.get_running_loop().connect_read_pipe(lambda: protocol, popen.stdout)
        return process

    @property
    def returncode(self):
        return self._exit.result() if self._exit.done() else None

    async def wait(self):
        return await asyncio.shield(self._exit)


def fork_server_of_up():
    """`quorate up` needs a server of its own, since it can adopt only its descendants. Returns in its children too."""
    near, far = socket.socketpair(type=socket.SOCK_SEQPACKET)
    if pid := os.fork():
        far.close()
        ForkServer(near).install()
        sys.modules["quorate.local.processes"].create_subprocess_exec = AsyncProcess.start
        atexit.register(os.waitpid, pid, 0)
        atexit.register(near.close)
    else:
        near.close()
        if sys.path[0] == os.getcwd():
            del sys.path[0]
        serve(far)


if __name__ == "__main__":
    for module in PRELOADED:
        importlib.import_module(f"quorate.{module}")
    gc.freeze()
    serve(socket.socket(fileno=int(sys.argv[1])))
    if sys.argv[1:2] == ["up"]:
        fork_server_of_up()
    runpy.run_module("quorate", run_name="__main__", alter_sys=True)
