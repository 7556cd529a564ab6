"""Each backup that exits with 0 restores what clients saw, even if the libraries of its time are gone."""

import json
import os
import subprocess
import sys
from pathlib import Path
from random import Random

import pytest

from quorate.local.addresses import free_ports
from support.deadlines import scaled
from support.samples import long_except

pytestmark = [pytest.mark.processes, pytest.mark.slow]

TILL = """
import quorate, tariff

@quorate.replicated
class Till:
    fees: quorate.Map[int, int] = quorate.Map()

    def charge(self, first: int, count: int) -> int:
        for key in range(first, first + count):
            self.fees[key] = tariff.fee() + {version}
        return self.fees[first]

    def refund(self, first: int, count: int) -> None:
        for key in range(first, first + count):
            self.fees.pop(key, None)

    @quorate.reads
    def all(self) -> list[tuple[int, int]]:
        return sorted(self.fees.items())
"""


def quorate(*words, codes=(0,)):
    command = [sys.executable, "-P", "-m", "quorate", *map(str, words)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=scaled(120), check=False)
    assert done.returncode in codes, f"{words}: {done.stdout}{done.stderr}"
    return done


def call(cluster, method, *arguments):
    words = "objects", "call", cluster, "Till", "main", method, *arguments, "--timeout", scaled(30)
    return json.loads(quorate(*words).stdout or "null")


class Site:
    """A cluster of one replica, with a model of what its client was told."""

    def __init__(self, helpers, library, random):
        self.helpers, self.library, self.random = helpers, library, random
        self.fees, self.version, self.runs, self.replica = {}, 0, [], None
        self.install("return 10")
        Path("till.py").write_text(TILL.format(version=0))
        quorate("init", "c", "--service", "till", "--replicas", 1, "--port-base", free_ports(1)[0])
        self.start()
        quorate("settings", "c", f"history_bytes={random.choice([0, 1 << 24])}", "checkpoint_interval=8", "--yes")

    def install(self, body):
        self.library.write_text(f"def fee():\n    {body}\n")

    def start(self, cluster="c"):
        self.replica = self.helpers.quorate_in_background("replica", f"{cluster}/replica-0")

    def stop(self):
        self.replica.terminate()
        self.replica.wait(scaled(60))

    def write(self):
        first, count = self.random.randrange(300), self.random.choice([1, 100])
        self.fees |= dict.fromkeys(range(first, first + count), call("c", "charge", first, count))

    def delete(self):
        call("c", "refund", first := self.random.randrange(200), 150)
        self.fees = {key: fee for key, fee in self.fees.items() if not first <= key < first + 150}

    def upgrade(self):
        self.version += 1
        Path("till.py").write_text(TILL.format(version=self.version))
        quorate("upgrade", "c", "till")

    def change_library(self):
        self.back_up()  # it ends at a checkpoint, so the replica has nothing to replay
        self.stop()
        self.install(f"return {self.random.randrange(100, 10_000)}")
        self.start()

    def restore(self):
        self.stop()
        position, self.fees = self.random.choice(self.runs)
        quorate("restore", "backups", "c", "--replace", "--before", position)
        self.fees = dict(self.fees)
        self.start()
        self.back_up(code=8)

    def back_up(self, code=0):
        made = json.loads(quorate("backup", "c", "backups", "--incremental", "--json", codes=(code,)).stdout)
        self.runs.append((f"{made['incarnation']}:{made['sequence_number'] + 1}", dict(self.fees)))


@pytest.mark.parametrize("seed", long_except(range(6), [0]))
def test_each_backup_restores_what_was_seen_under_a_library_that_raises(helpers, tmp_path, monkeypatch, seed):
    (libraries := tmp_path / "site-packages").mkdir()
    (tmp_path / "site").mkdir()
    monkeypatch.chdir(tmp_path / "site")
    monkeypatch.setenv("PYTHONPATH", str(libraries), prepend=os.pathsep)
    monkeypatch.setenv("PYTHONDONTWRITEBYTECODE", "1")
    site = Site(helpers, libraries / "tariff.py", random := Random(seed))
    site.back_up()
    events = [site.delete, site.upgrade, site.change_library, site.restore]
    for event in random.sample(events, len(events)):
        site.write()
        event()
        site.write()
        site.back_up()
    site.stop()

    site.install("raise SystemError")
    quorate("verify", "backups", "--keys", "c")
    for number, (position, fees) in enumerate(site.runs):
        quorate("restore", "backups", f"past-{number}", "--keys", "c", "--before", position)
        site.start(f"past-{number}")
        assert dict(call(f"past-{number}", "all")) == fees
        site.replica.kill()
