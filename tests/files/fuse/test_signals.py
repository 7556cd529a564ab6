"""Signals to programs that wait in a real mount. The service runs in this process, and can lose its quorum."""

import asyncio
import signal
import sys
from contextlib import asynccontextmanager, suppress
from subprocess import DEVNULL, PIPE

import pytest

from quorate.files.fuse import device, mount, server
from quorate.files.protocol import operations as op
from support.files.kernel import opened_volume
from support.files.rig import SECONDS, need_fuse

PROGRAM = """
import os, resource, signal, sys
resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
signal.signal(signal.SIGINT, signal.default_int_handler)  # a background job inherits these as ignored
signal.signal(signal.SIGQUIT, signal.SIG_DFL)
file = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT | os.O_APPEND)
os.write(file, b"one ")
exec(sys.argv[2])
print(flush=True)
input()
exec(sys.argv[3])
"""
APPEND = "os.write(file, b'two')"


@pytest.fixture
def folder(tmp_path, monkeypatch):
    need_fuse(tmp_path / "probe")
    monkeypatch.setattr(server, "_PATIENCE_SECONDS", 0.02)
    return device.prepare(tmp_path / "mount")


@asynccontextmanager
async def signalled(folder, number, preparation, call):
    """Yield the service's client, and a program that has got a signal during a *call* that waits for the quorum."""
    client, volume = await opened_volume()
    client.machine.run(op.SetDelegations(op.ROOT, is_enabled=False))
    wanted, ready = mount.Wanted(folder, "default", device.Options("test"), 30), asyncio.Event()
    serving = asyncio.create_task(mount.serve(volume, wanted, lambda _: ready.set()))
    await ready.wait()
    command = (sys.executable, "-ISc", PROGRAM, folder / "log", preparation, call)
    program = await asyncio.create_subprocess_exec(*command, stdin=PIPE, stdout=PIPE, stderr=DEVNULL)
    try:
        async with asyncio.timeout(SECONDS):
            await program.stdout.readline()
            client.quorum.clear()
            program.stdin.write(b"\n")
            await asyncio.sleep(0.2)
            program.send_signal(number)
            await asyncio.sleep(0.2)
            yield client, program
    finally:
        client.quorum.set()
        with suppress(ProcessLookupError):
            program.kill()
        await program.communicate()
        serving.cancel()
        await asyncio.wait([serving])


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT, signal.SIGQUIT])
def test_a_program_that_handles_a_signal_appends_once(folder, number):
    async def scenario():
        async with signalled(folder, number, f"signal.signal({number:d}, lambda *_: None)", APPEND) as (
            client,
            program,
        ):
            client.quorum.set()
            assert await program.wait() == 0
            assert client.machine.run(op.Read(op.FOUND), after=[op.Lookup(op.ROOT, b"log")]).data == b"one two"

    asyncio.run(scenario())


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGQUIT, signal.SIGKILL, signal.SIGUSR1])
def test_a_fatal_signal_ends_the_wait_for_a_change(folder, number):
    async def scenario():
        async with signalled(folder, number, "", APPEND) as (_, program):
            assert await program.wait() == -number

    asyncio.run(scenario())


def test_a_handled_ctrl_c_ends_the_wait_for_a_read(folder):
    async def scenario():
        async with signalled(folder, signal.SIGINT, "", "os.stat(sys.argv[1] + '.other')") as (_, program):
            assert await program.wait() == -signal.SIGINT

    asyncio.run(scenario())
