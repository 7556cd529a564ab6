"""A real replica that keeps crashing is reported, and lack of memory is not blamed on the native extension."""

import resource
import signal
import struct
import subprocess
import sys

import pytest
from click.testing import CliRunner

from quorate.cli.main import cli
from quorate.folders.creation import create_cluster
from quorate.local.addresses import LOOPBACK, free_ports
from quorate.runtime import runs
from support.clusters import Helpers, eventually
from support.needs import needs_native

pytestmark = pytest.mark.processes


class Alone:
    def __init__(self, home):
        self.directory, self.log, self.process = home / "cluster", home / "log", None
        create_cluster(self.directory, [(LOOPBACK, *free_ports(1))], "counter")

    def start(self):
        """Start the replica, and return the status once it has measured its memory."""
        with self.log.open("a") as log:
            words = [sys.executable, "-m", "quorate", "replica", str(self.directory / "replica-0")]
            self.process = subprocess.Popen(words, stderr=log)
        return eventually(lambda: (told := Helpers.status(self.directory))["replicas"][0]["memory"] and told, "a start")

    def end(self, number):
        resource.prlimit(self.process.pid, resource.RLIMIT_CORE, (0, 0))
        self.process.send_signal(number)
        self.process.wait()

    def doctor(self):
        return CliRunner().invoke(cli, ["doctor", str(self.directory)], catch_exceptions=False)


@pytest.fixture
def alone(tmp_path):
    alone = Alone(tmp_path)
    yield alone
    alone.process.kill()
    alone.process.wait()


def test_three_crashes_are_the_first_problem_until_an_orderly_restart(alone):
    text = "replica 0 has started 3 times after a crash"
    for _ in range(3):
        assert "after a crash" not in str(alone.start()["problems"])
        alone.end(signal.SIGKILL)
    status, doctor = alone.start(), alone.doctor()
    assert (status["healthy"], status["problems"][0].startswith(text)) == (False, True)
    assert status["replicas"][0]["crashes"]["size_bytes"] > 1 << 20
    assert (doctor.exit_code, text in doctor.stdout) == (1, True)

    alone.end(signal.SIGKILL)  # now only its folder tells
    assert Helpers.status(alone.directory)["problems"][0].startswith(text)
    assert text in alone.doctor().stdout

    alone.start()
    alone.end(signal.SIGTERM)
    assert alone.start()["replicas"][0]["crashes"]["count"] == 0


@needs_native
def test_an_abort_near_the_limit_keeps_the_native_extension(alone):
    alone.start()
    alone.end(signal.SIGABRT)
    (alone.directory / "replica-0" / runs.FILE).write_bytes(struct.pack("<QQQ", 0, 500 << 20, 490 << 20))
    assert alone.start()["replicas"][0]["core"] == "compiled"
    assert "out-of-memory" in alone.log.read_text()
