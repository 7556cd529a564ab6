"""Everyone who approves a version sees its plan first."""

import os
import pty
import subprocess
import sys
from pathlib import Path

import pytest

from quorate.admin.connecting import connect
from quorate.admin.versions import refuse_unless_staged
from quorate.monitor.survey import ask_all
from quorate.objects.code.versions import stage
from support.clusters import create_for_up, run_quorate

pytestmark = pytest.mark.processes

SOURCE = """
import dataclasses, quorate

@dataclasses.dataclass
class Certificate:
    revoked: bool = False

@quorate.replicated
class Registry:
    certificates: quorate.Map[str, Certificate] = quorate.Map()

    def revoke(self, name: str) -> None:
        self.certificates[name] = Certificate(True)
"""


def quorate(*words, code=0):
    done = run_quorate(*words, "--timeout", "60")
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout + done.stderr


def declined(*words):
    keyboard, terminal = pty.openpty()
    os.write(keyboard, b"n\n")
    try:
        command = [sys.executable, "-m", "quorate", *words, "--timeout", "60"]
        return subprocess.run(command, stdin=terminal, capture_output=True, text=True, timeout=120, check=False)
    finally:
        os.close(keyboard)
        os.close(terminal)


def test_a_version_counts_as_soon_as_it_is_staged(start_cluster, tmp_path, monkeypatch, run):
    """Replicas cache their reports, and one from before the staging lacks it."""
    monkeypatch.chdir(tmp_path)
    (module := tmp_path / "registry.py").write_text(SOURCE)
    cluster = start_cluster("--service", "registry", "--replicas", "1", with_redis=False).wait_until_up()

    async def scenario():
        async with connect(cluster.directory, 60) as client:
            for number in range(10):
                await ask_all(client, 60)
                version = stage(module, f"{SOURCE}# {number}".encode())
                assert await refuse_unless_staged(client, version, 60) == []

    run(scenario())


def test_a_renamed_attribute_is_noticed_on_a_machine_without_the_old_version(start_cluster, tmp_path, monkeypatch):
    source = "import quorate\n@quorate.replicated\nclass Tally:\n    n = 0\n    def add(self): self.n += 1\n"
    monkeypatch.chdir(tmp_path)
    Path("tally.py").write_text(source)
    cluster = start_cluster("--service", "tally", "--replicas", "1", with_redis=False).wait_until_up()
    quorate("objects", "call", str(cluster.directory), "Tally", "t", "add")

    (elsewhere := tmp_path / "elsewhere").mkdir()
    monkeypatch.chdir(elsewhere)
    Path("tally.py").write_text(source.replace("n = 0", "m = 0").replace("self.n", "self.m"))
    assert "Tally loses `n`" in quorate("upgrade", str(cluster.directory), "tally", "--dry-run")

    quorate("client", "add", str(cluster.directory), "developer", "--out", "developer")  # it may fetch no files
    assert "without an annotation cannot be compared" in quorate("upgrade", "developer", "tally", "--dry-run")


def test_the_plan_comes_before_each_approval(start_cluster, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (module := Path("registry.py")).write_text(SOURCE)
    create_for_up(tmp_path / "data", ("--service", "registry", "--replicas", "1"))
    start_cluster(directory=tmp_path / "data", with_redis=False).wait_until_up()
    quorate("objects", "call", "data", "Registry", "r", "revoke", "a")
    assert "nothing to do" in quorate("upgrade", "data", "registry")

    quorate("client", "add", "data", "second", "--out", "second", "--admin")
    quorate("proposal", "require", "data", "2")
    module.write_text(SOURCE.replace("    revoked", "    issuer: str\n    revoked"))
    assert "lack `Certificate.issuer`" in quorate("upgrade", "data", "registry", code=1)
    module.write_text(SOURCE.replace("revoked", "is_revoked"))
    asked = declined("upgrade", "data", "registry")
    assert (asked.returncode, "[y/N]" in asked.stderr) == (1, True), asked.stderr
    assert "upgrade data registry --timeout 60 --yes\n" in quorate("upgrade", "data", "registry", code=1)
    assert "open proposals: 0" in quorate("proposal", "list", "data")
    proposed = quorate("upgrade", "data", "registry", "--yes", code=5)
    for said in (proposed, quorate("proposal", "approve", "second", "1", "--yes")):
        assert "Certificate.revoked: field removed" in said
        assert "loses `revoked` and gains `is_revoked`" in said


BANK = """
import quorate

@quorate.replicated
class Account:
    balance: int = 0

    def deposit(self, amount: int) -> int:
        self.balance += amount
        return self.balance
"""


def test_without_a_terminal_a_renamed_field_is_reset_only_with_the_flag(start_cluster, tmp_path, monkeypatch):
    def deposit(amount):
        return int(quorate("objects", "call", cluster.directory, "Account", "alice", "deposit", amount))

    def up(*options):
        return start_cluster(*options, directory=cluster.directory, with_redis=False).wait_until_up()

    monkeypatch.chdir(tmp_path)
    (module := Path("bank.py")).write_text(BANK)
    cluster = start_cluster("--service", "bank", "--replicas", "1", with_redis=False).wait_until_up()
    deposit("100")
    module.write_text(renamed := BANK.replace("balance", "funds"))
    assert "loses `balance` and gains `funds`" in quorate("upgrade", cluster.directory, "bank", code=1)
    assert deposit("1") == 101
    cluster.end()

    refused = run_quorate("up", cluster.directory)
    assert (refused.returncode, "loses `balance`" in refused.stdout) == (1, True), refused.stderr
    assert refused.stderr.endswith(f" up {cluster.directory} --yes\n")
    module.write_text(BANK)
    cluster = up()
    assert deposit("1") == 102
    cluster.end()
    module.write_text(renamed)
    cluster = up("--yes")
    assert deposit("1") == 1
