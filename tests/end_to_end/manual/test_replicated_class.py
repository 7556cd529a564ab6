"""The README's Python class and the examples that use its cluster, in an empty folder."""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

pytestmark = [pytest.mark.processes, pytest.mark.default_settings, pytest.mark.real_starts]
ROOT = Path(__file__).parents[3]
COORDINATION = ROOT / "docs" / "guide" / "coordination.md"

LATER = """
import asyncio
import quorate
from account import Account

async def main():
    async with quorate.connect("bank-data/client") as cluster:
        alice, bob = cluster.open(Account, "alice"), cluster.open(Account, "bob")
        print(await quorate.aio(alice.deposit)(5))
        print(await cluster.together(quorate.call(alice.deposit, -5), quorate.call(bob.deposit, 5)))
        try:
            alice.deposit(5)
        except TypeError as error:
            print(error)

asyncio.run(main())
"""


@pytest.mark.quick
def test_the_readmes_class_survives_the_primary(
    start_cluster: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The replicas import the same file, and do not run the program at its end."""
    for example in (ROOT / "examples").glob("*.py"):
        shutil.copy(example, tmp_path)
    source = (tmp_path / "bank.py").read_text()
    (tmp_path / "account.py").write_text(source[: source.index("with quorate")])
    (tmp_path / "later.py").write_text(LATER)
    monkeypatch.chdir(tmp_path)
    cluster = start_cluster("--service", "bank", with_redis=False, directory=tmp_path / "bank-data").wait_until_up()

    def run(name: str) -> str:
        command = [sys.executable, name]
        return subprocess.run(command, capture_output=True, text=True, timeout=60, check=True).stdout

    assert [run("bank.py"), run("bank.py")] == ["5\n", "10\n"]
    os.kill(cluster.pids()[0], signal.SIGKILL)
    assert run("bank.py") == "15\n"
    assert run("later.py").splitlines() == [
        "20",
        "[15, 5]",
        "a `def` method cannot be called from asyncio: write `await quorate.aio(alice.deposit)(5)`",
    ]
    (tmp_path / "locks-data").symlink_to("bank-data")  # every service of classes has the batteries
    shown = dict(re.findall(r"^\$ python (\S+)\n(.*?)```", COORDINATION.read_text(), re.DOTALL | re.MULTILINE))
    assert {name: run(name) for name in ("lock.py", "semaphore.py", "jobs.py")} == shown
