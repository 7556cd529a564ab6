"""The native extension fails at all replicas at once. They go on in Python, and nothing is lost."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from quorate.client.sync import connect_sync
from quorate.config import new_settings
from quorate.folders.creation import create_cluster
from quorate.local.addresses import LOOPBACK, free_ports
from support.needs import needs_native

pytestmark = [pytest.mark.processes, needs_native, pytest.mark.real_starts]

SERVICE = """
import gc
from quorate import native
from quorate.core.context import Core
from quorate.redis.engine.operation import Pipeline, encode_command, encode_operation
from quorate.redis.engine.service import RedisService

def panic():
    import quorate_native
    quorate_native.Mailbox(bytes(32), (1, 1, 1), ([], []), None, None, 0).learn(9, b"")

class Treacherous(RedisService):
    def execute(self, operation, context):
        if operation == b"overflow":  # Python can compare with this number, and the native core cannot read it
            gc.unfreeze()
            for core in (one for one in gc.get_objects() if type(one) is Core):
                core.guard.tick_rests_until = 1 << 70
            command = b"SET late 1 EX 1000"
        elif operation == b"caught panic":
            try:
                native.is_used and panic()
            except BaseException:
                return b"a wrong answer"
            command = b"PING"
        elif operation == b"panic":
            native.is_used and panic()
            command = b"PING"
        else:
            command = operation
        return super().execute(encode_operation(Pipeline(0, 2, encode_command(command.split()))), context)
"""


def start(tmp_path, monkeypatch, helpers, count=4, **settings):
    settings.setdefault("checkpoint_interval", 32)
    (tmp_path / "treacherous.py").write_text(SERVICE)
    monkeypatch.chdir(tmp_path)
    addresses = [(LOOPBACK, port) for port in free_ports(count)]
    folder = create_cluster(
        tmp_path / "cluster", addresses, "treacherous:Treacherous", new_settings(**{"durability": "memory"} | settings)
    )
    return folder, [helpers.quorate_in_background("replica", str(folder.replica(one))) for one in range(count)]


def in_python(helpers, directory, reason):
    """Whether all replicas have their votes and their state, and say why they run in Python."""
    return all(
        one["core"] == "python" and reason in one["compiled_parts"] and not (one["votes_lost"] or one["needs_state"])
        for one in helpers.status(directory)["replicas"]
    )


@pytest.mark.parametrize(
    ("settings", "operation"),
    [
        ({"durability": "memory"}, b"panic"),
        pytest.param(
            {"durability": "memory", "replica_authentication": "signature", "count": 1},
            b"caught panic",
            marks=pytest.mark.long,
        ),
        pytest.param({"durability": "sync"}, b"caught panic", marks=pytest.mark.long),
        ({"durability": "sync", "replica_authentication": "signature", "count": 1}, b"caught panic"),
    ],
    ids=["memory", "memory and signatures", "sync", "sync and signatures"],
)
def test_all_replicas_panic_at_one_operation(tmp_path, monkeypatch, helpers, settings, operation):
    """No checkpoint may follow the operation: a replica that lags would fetch it, and never panic."""
    _, processes = start(tmp_path, monkeypatch, helpers, **settings)
    with connect_sync(tmp_path / "cluster", wait_seconds=30) as client:
        for number in range(1, 35):  # some are in a stable checkpoint, and some behind it
            assert client.invoke(b"RPUSH list %d" % number, 60) == b":%d\r\n" % number
        assert client.invoke(operation, 60) == b"+PONG\r\n"
        assert client.invoke(b"RPUSH list 35", 60) == b":35\r\n"
    helpers.eventually(lambda: in_python(helpers, tmp_path / "cluster", "panicked at src/mailbox.rs"), "Python", 60)
    assert all(process.poll() is None for process in processes)


def test_an_exception_hands_over_at_each_start(tmp_path, monkeypatch, helpers):
    """The operation is in the log, so it comes again. Only a primary reads the number, and a replica alone is one."""
    folder, (process,) = start(tmp_path, monkeypatch, helpers, count=1, durability="sync", checkpoint_interval=128)
    with connect_sync(tmp_path / "cluster", wait_seconds=30) as client:
        assert client.invoke(b"INCR n", 60) == b":1\r\n"
        assert client.invoke(b"overflow", 60) == b"+OK\r\n"
        helpers.eventually(lambda: in_python(helpers, tmp_path / "cluster", "OverflowError"), "Python", 40)
        process.kill()  # a stop would end at a checkpoint
        process.wait(60)
        process = helpers.quorate_in_background("replica", str(folder.replica(0)))
        helpers.eventually(lambda: in_python(helpers, tmp_path / "cluster", "OverflowError"), "Python again", 60)
        assert client.invoke(b"INCR n", 60) == b":2\r\n"
    told = helpers.quorate("status", str(tmp_path / "cluster")).stdout
    assert "runs without its native extension: the process crashed with it (OverflowError" in " ".join(told.split())


@pytest.mark.parametrize("source", ["<(echo secret)", "passphrase"])
def test_the_new_process_starts_as_the_first_one_did(tmp_path, source):
    """With a file that is named as a standard module, and a passphrase that can be read only once."""
    (tmp_path / "passphrase").touch(0o600)
    (tmp_path / "passphrase").write_text("secret")
    (tmp_path / "treacherous.py").write_text(SERVICE)
    addresses, settings = [(LOOPBACK, free_ports(1)[0])], new_settings()
    create_cluster(tmp_path / "cluster", addresses, "treacherous:Treacherous", settings, "secret")
    (tmp_path / "secrets.py").write_text("API_KEY = 'none'")
    command = f"exec {Path(sys.executable).with_name('quorate')} replica cluster/replica-0 --passphrase-file {source}"
    with subprocess.Popen(["bash", "-c", command], cwd=tmp_path) as process:
        try:
            with connect_sync(tmp_path / "cluster", passphrase="secret", wait_seconds=30) as client:
                (tmp_path / "passphrase").unlink()
                assert client.invoke(b"panic", 30) == b"+PONG\r\n"
        finally:
            process.kill()
