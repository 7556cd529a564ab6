"""Real replicas on small disks are filled, read, emptied and written again. `pytest -s` shows the sizes."""

import errno
import os
import shutil
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from itertools import count
from pathlib import Path

import pytest

import quorate
from quorate.files.client import Files
from quorate.files.protocol import operations as op
from quorate.folders.creation import create_cluster
from quorate.local.addresses import LOOPBACK, free_ports
from quorate.local.parent import environment_of_child
from quorate.redis.engine import Pipeline, encode_operation
from quorate.store.lmdb_engine import LmdbEngine
from support.clusters import Helpers, eventually, run_quorate
from support.deadlines import scaled
from support.needs import need_program, need_root, needs_native, unavailable
from support.redis.subjects import command

pytestmark = [pytest.mark.processes, pytest.mark.slow]
VALUE = os.urandom(1 << 20)
WRITERS = 8
BLOBS = """
import quorate

class Blobs(quorate.TableService):
    def execute(self, operation, context):
        verb, key, value = operation.split(b" ", 2)
        if verb == b"put":
            self.table.put(key, value)
        elif verb == b"delete":
            self.table.delete(key)
        return self.table.get(key) if verb == b"get" else b""

    def only_reads(self, operation):
        return operation.startswith(b"get ")

    def runs_on_full_disk(self, operation):
        return operation.startswith(b"delete ")
"""


class Rig:
    """Its disks are in a mount namespace, so they vanish with the test's process."""

    def __init__(self, home, stack):
        self.home, self.stack, self.directory, self.replicas = home, stack, home / "cluster", {}
        words = [need_program("unshare", "util-linux"), "--mount", "sh", "-c", "echo; exec cat"]
        holder = stack.enter_context(subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        if not holder.stdout.readline():
            unavailable("nothing can be mounted here", "run the tests as root, outside of a container")
        self.inside = ["nsenter", "--mount", f"--target={holder.pid}", f"--wd={home}"]
        self.root = Path(f"/proc/{holder.pid}/root")

    def mount(self, path, options):
        path.mkdir(exist_ok=True)
        subprocess.run([*self.inside, "mount", "-t", "tmpfs", "-o", f"{options},mode=700", "none", path], check=True)
        return self.root / path.relative_to("/")

    def start(self, service, replicas, megabytes):
        (self.home / "blobs.py").write_text(BLOBS)
        addresses = [(LOOPBACK, port) for port in free_ports(replicas)]
        create_cluster(self.directory, addresses, service)
        self.mount_all(replicas, f"size={megabytes}m")
        for number in range(replicas):
            self.restart(number)
        return self.stack.enter_context(quorate.connect_sync(self.directory / "client", wait_seconds=scaled(30)))

    def mount_all(self, replicas, options):
        self.disks = [self.mount(self.directory / f"replica-{number}/storage", options) for number in range(replicas)]

    def restart(self, number, by=signal.SIGKILL):
        if number in self.replicas:
            self.replicas[number].send_signal(by)
            self.replicas[number].wait()
        words = [*self.inside, sys.executable, "-m", "quorate", "replica", self.directory / f"replica-{number}"]
        with (self.home / "log").open("a") as log:
            process = subprocess.Popen(words, stderr=log, env=environment_of_child())
        self.replicas[number] = self.stack.enter_context(process)
        self.stack.callback(process.kill)

    def wait_for_alarm(self, is_on):
        def alarms():
            return {replica["disk_alarm"] for replica in Helpers.status(self.directory)["replicas"]}

        eventually(lambda: alarms() == {is_on}, f"the alarm is {is_on}")

    def room(self):
        return min((one["disk"] or {}).get("room_bytes") or 0 for one in Helpers.status(self.directory)["replicas"])

    def log(self):
        return (self.home / "log").read_text()


@pytest.fixture
def rig(tmp_path):
    need_root()
    with ExitStack() as stack:
        yield Rig(tmp_path, stack)


def redis_calls(client):
    def run(*words):
        reply = client.invoke(encode_operation(Pipeline(protocol=2, database=0, commands=command(*words))))
        if reply.startswith(b"-OOM"):
            raise quorate.DiskFull
        return reply.partition(b"\r\n")[2][:-2]

    return lambda key, value: run("SET", key, value), lambda key: run("GET", key), lambda key: run("DEL", key)


def class_calls(client):
    entries = client.open(quorate.Dict[bytes, bytes], "entries")
    return entries.set, entries.get, entries.delete


def file_calls(client):
    files = Files(client)
    return (
        lambda key, value: files.run(op.Write(op.FOUND, 0, value), after=(op.Create(op.ROOT, key),)),
        lambda key: files.run(op.Read(op.FOUND, 0, len(VALUE)), after=(op.Lookup(op.ROOT, key),)).data,
        lambda key: files.run(op.Unlink(op.ROOT, key)),
    )


def blob_calls(client):
    return (
        lambda key, value: client.invoke(b"put %b %b" % (key, value)),
        lambda key: client.query(b"get %b " % key),
        lambda key: client.invoke(b"delete %b " % key),
    )


CALLS = {"redis": redis_calls, "objects": class_calls, "quorate.files": file_calls, "blobs:Blobs": blob_calls}


def fill(put, value=VALUE):
    """Write concurrently until each writer is refused. Returns the keys."""
    keys, numbers = [], count()

    def write(_):
        try:
            for number in numbers:
                put(b"%d" % number, value)
                keys.append(b"%d" % number)
        except quorate.DiskFull:
            pass
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise

    with ThreadPoolExecutor(WRITERS) as writers:
        list(writers.map(write, range(WRITERS)))
    return keys


@pytest.mark.parametrize(
    ("service", "replicas", "megabytes", "size"),
    [
        *((service, 1, 200, 1 << 20) for service in CALLS),
        *(pytest.param(service, 4, 400, 1 << 20, marks=pytest.mark.long) for service in list(CALLS)[:3]),
        pytest.param("quorate.files", 1, 400, 4096, marks=pytest.mark.long),
    ],
)
def test_a_service_is_filled_read_emptied_and_written_again(rig, service, replicas, megabytes, size):
    client, value = rig.start(service, replicas, megabytes), VALUE[:size]
    put, get, delete = CALLS[service](client)
    if service == "quorate.files":
        Files(client).run(op.SetVolume(op.DEFAULT_VOLUME, 1 << 40, 1 << 20))
    keys = fill(put, value)
    used, votes = shutil.disk_usage(rig.disks[0]).used, next(rig.disks[0].glob("*/votes.log")).stat().st_size
    print(f"\n{service}, MiB: data {len(keys) * size >> 20}, state files {used - votes >> 20}, votes {votes >> 20}")
    assert get(keys[0]) == value
    with ThreadPoolExecutor(WRITERS) as deleters:
        list(deleters.map(delete, keys))
    eventually(lambda: rig.room() > (megabytes << 20) / 5, "the space comes back")
    rig.wait_for_alarm(False)
    assert len(fill(put)) > megabytes / 20
    assert "storage-trouble" not in rig.log()


def test_small_commands_in_one_request_cannot_fill_the_disk(rig):
    client = rig.start("redis", 1, 100)
    redis_calls(client)[0](b"a", b"b")
    eventually(lambda: Helpers.status(rig.directory)["replicas"][0]["last_executed"] >= 3, "session, SET and report")
    commands = b"".join(command("SETRANGE", number, 10_000_000, "x") for number in range(12))
    reply = client.invoke(encode_operation(Pipeline(protocol=2, database=0, commands=commands)))
    assert reply.startswith(b":10000001\r\n" * 2 + b"-OOM")
    eventually(lambda: shutil.disk_usage(rig.disks[0]).used > 20_000_000, "a checkpoint is written")
    assert "storage-trouble" not in rig.log()


def test_the_alarm_survives_restarts_and_a_reconfiguration_and_ends_on_larger_disks(rig):
    put, get, _ = redis_calls(rig.start("redis", 4, 100))
    keys = fill(put)
    for number in range(4):
        rig.restart(number)
    assert get(keys[0]) == VALUE
    rig.wait_for_alarm(True)
    changed = run_quorate("settings", str(rig.directory), "view_change_timeout_ms=3000")
    assert changed.returncode == 0, changed.stderr
    assert fill(put) == []
    doctor = run_quorate("doctor", str(rig.directory))
    assert (doctor.returncode, "now: the disks are nearly full" in doctor.stdout) == (1, True)
    rig.mount_all(4, "remount,size=1g")
    rig.wait_for_alarm(False)
    put(b"more", VALUE)
    assert "disk-alarm" in rig.log()
    assert "storage-trouble" not in rig.log()


@pytest.mark.parametrize(("replicas", "megabytes"), [(1, 200), (4, 100)])
def test_the_first_volume_fits_the_disks(rig, replicas, megabytes):
    client = rig.start("quorate.files", replicas, megabytes)
    files, (put, get, delete) = Files(client), file_calls(client)
    eventually(lambda: files.run(op.GetSpace(op.ROOT)).bytes_max < megabytes << 19, "the volume shrinks")
    keys = fill(put)
    assert get(keys[0]) == VALUE
    delete(keys[0])
    assert "disk-alarm" not in rig.log()
    files.run(op.SetVolume(op.DEFAULT_VOLUME, 1 << 30, 1000))
    eventually(lambda: "soon: full volumes" in run_quorate("doctor", str(rig.directory)).stdout, "a warning")


def test_a_store_uses_a_disk_that_was_enlarged_under_it(rig):
    with closing(LmdbEngine(rig.mount(rig.home / "disk", "size=256m"))) as engine:
        rig.mount(rig.home / "disk", "remount,size=2g")
        for batch in range(140):
            engine.write({b"%d %d" % (batch, number): VALUE for number in range(8)})
        assert engine.get(b"139 7") == VALUE


@needs_native
def test_a_bus_error_is_not_blamed_on_the_native_extension(rig):
    rig.start("counter", 1, 100)
    rig.restart(0, by=signal.SIGBUS)
    rig.wait_for_alarm(False)
    assert "mapped-file-failed" in rig.log()
    assert "compiled-parts-crashed" not in rig.log()
