"""Backups are taken while their folder is damaged, the classes are upgraded and the time is set back.

The judge is a restore in an empty folder, with nothing but the public keys.
"""

import json
import os
import shutil
import subprocess
import sys
from contextlib import nullcontext
from datetime import UTC, datetime
from pathlib import Path
from random import Random

import pytest

from quorate.backup.rotation import files_in
from quorate.local.addresses import free_ports
from support.clocks import clocks_ahead
from support.clusters import create_for_up
from support.deadlines import scaled
from support.samples import long_except

pytestmark = [pytest.mark.processes, pytest.mark.slow]

BANK = """
import quorate
from rates import FACTOR

@quorate.replicated
class Account:
    balance: int = 0

    def deposit(self, amount: int) -> int:
        self.balance += amount
        return self.balance
"""
MIGRATION = """
    @quorate.migration("step {}")
    def upgrade(self, old: dict) -> None:
        self.balance = FACTOR * old["balance"]
"""


def quorate(folder, *words, codes=(0,)):
    command = [sys.executable, "-P", "-m", "quorate", *map(str, words)]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=scaled(120), check=False)
    assert done.returncode in codes, f"{words}: {done.stdout}{done.stderr}"
    return done


class Bank:
    """A cluster in `site`, and a backup job in `job`, which has a client's folder and no source."""

    def __init__(self, root, start_cluster, helpers, is_auditor):
        self.root, self.site, self.job = root, root / "site", root / "job"
        self.start_cluster, self.helpers = start_cluster, helpers
        self.balances, self.version, self.restores, self.cluster = {}, 0, 0, None
        self.job.mkdir()
        self.write_classes()
        options = {"view_change_timeout_ms": 3000, "checkpoint_interval": 8, "history_bytes": 1 << 24}
        create_for_up(self.site / "c", ("--service", "bank"), **options)
        self.restart()
        if is_auditor:
            quorate(self.site, "client", "add", "c", "auditor", "--auditor", "--out", self.job / "client")
        else:
            shutil.copytree(self.site / "c/client", self.job / "client")

    def write_classes(self):
        Path("bank.py").write_text(BANK + MIGRATION.format(self.version) * bool(self.version))
        Path("rates.py").write_text(f"FACTOR = {self.version + 1}\n")

    def restart(self, hours=0):
        if self.cluster is not None:
            self.cluster.end()
        with clocks_ahead(hours) if hours else nullcontext():
            self.cluster = self.start_cluster(directory=self.site / "c", with_redis=False).wait_until_up()

    def deposit(self, name, amount, folder=None, cluster="c"):
        words = ("objects", "call", cluster, "Account", name, "deposit", amount, "--timeout", scaled(20))
        return int(quorate(folder or self.site, *words).stdout)

    def write(self, random):
        name, amount = f"{self.version}-{random.randrange(2)}", random.randrange(1, 100)  # old objects stay unmigrated
        self.balances[name] = self.balances.get(name, 0) + amount
        assert self.deposit(name, amount) == self.balances[name]

    def upgrade(self, random):
        self.version += 1
        self.write_classes()
        quorate(self.site, "upgrade", "c", "bank", "--yes")
        self.balances = {name: balance * (self.version + 1) for name, balance in self.balances.items()}

    def set_time_back(self, random):
        self.restart(hours=2)
        self.write(random)
        self.back_up(random)
        self.restart()
        self.write(random)
        assert json.loads(quorate(self.site, "reset-time", "c", "--json", "--yes").stdout)["set_back_seconds"] > 3600

    def remove(self, random):
        random.choice(self.files()).unlink()

    def cut(self, random):
        path = random.choice(self.files())
        os.truncate(path, random.choice([path.stat().st_size - 20, random.randrange(path.stat().st_size)]))

    def mix(self, random):
        """Add the files of another cluster, which have the highest serial numbers."""
        for path in self.other_files:
            cluster, _, rest = path.name.split("-")
            shutil.copy(path, self.job / "backups" / f"{cluster}-9{random.randrange(10**5)}-{rest}")

    def files(self):
        return files_in(self.job / "backups", self.cluster_id)

    def back_up(self, random):
        options = random.choice([("--incremental",), ("--incremental", "--keep", 1), ("--keep", 2)])
        done = quorate(self.job, "backup", "client", "backups", *options, "--json", codes=(0, 8))
        self.cluster_id = Path(json.loads(done.stdout)["file"]).name[:8]
        return done.returncode

    def restore(self, *options):
        """Return the balances after a restore on another machine."""
        self.restores += 1
        (empty := self.root / f"rescue-{self.restores}").mkdir()
        shutil.copy(self.job / "client/cluster.toml", empty)
        place = ("--replicas", 1, "--port-base", free_ports(1)[0])
        quorate(empty, "restore", self.job / "backups", "new", "--keys", "cluster.toml", *place, *options, "--yes")
        with pytest.MonkeyPatch.context() as patch:
            patch.chdir(empty)
            replica = self.helpers.quorate_in_background("replica", "new/replica-0")
        balances = {name: self.deposit(name, 0, empty, "new") for name in self.balances}
        replica.kill()
        return balances


@pytest.fixture
def bank(start_cluster, helpers, tmp_path, monkeypatch, seed):
    (tmp_path / "site").mkdir()
    monkeypatch.chdir(tmp_path / "site")
    bank = Bank(tmp_path, start_cluster, helpers, is_auditor=seed % 2 == 0)
    other = start_cluster("--replicas", "1", "--service", "counter", with_redis=False).wait_until_up()
    quorate(tmp_path, "backup", other.directory, "other", "--keep", 1)
    other.end()
    bank.other_files = files_in(tmp_path / "other")
    return bank


@pytest.mark.parametrize("seed", long_except(range(6), [0]))
def test_after_each_backup_the_folder_restores_every_acknowledged_write(bank, seed):
    random = Random(seed)
    assert bank.back_up(random) == 0  # before the first call, the state names no version
    events = [bank.upgrade, bank.upgrade, bank.set_time_back, bank.remove, bank.cut, bank.mix]
    for event in random.sample(events, len(events)):
        bank.write(random)
        event(random)
        bank.write(random)
        assert bank.back_up(random) == 0 or event in (bank.remove, bank.cut)
        assert bank.restore() == bank.balances

    moment, before = datetime.now(UTC).isoformat(), dict(bank.balances)
    bank.deposit(next(iter(before)), 1000)
    quorate(bank.job, "backup", "client", "backups", "--incremental")
    assert bank.restore("--before", moment) == before
