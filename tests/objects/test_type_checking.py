"""What `mypy --strict` says of programs that use replicated objects: correct calls pass, and wrong ones do not."""

from __future__ import annotations

from pathlib import Path

import pytest
from mypy import api

PROGRAM = """
import quorate
from quorate.testing import LocalCluster

@quorate.replicated
class Account:
    balance: int = 0

    def deposit(self, amount: int) -> int:
        self.balance += amount
        return self.balance

    async def later(self, name: str) -> list[str]:
        return [name]

def right() -> int:
    with quorate.connect_sync("client") as cluster:
        alice = cluster.open(Account, "alice")
        cluster.together(quorate.call(alice.deposit, 5), quorate.call(alice.deposit, amount=5))
        return alice.deposit(5) + Account(balance=3).deposit(amount=5)

def application(cluster: quorate.Client) -> int:
    return cluster.with_receipt(quorate.call(cluster.open(Account, "alice").deposit, 5))[0]

def tested() -> int:
    return application(LocalCluster())

async def also_right() -> list[str]:
    async with quorate.connect("client") as cluster:
        alice = cluster.open(Account, "alice")
        number: int = await quorate.aio(alice.deposit)(5)
        return [*await alice.later("x"), str(number)]
"""
WRONG = {
    'alice.deposit("5")': 'has incompatible type "str"; expected "int"',
    "alice.depsit(5)": 'has no attribute "depsit"; maybe "deposit"?',
    "text: str = alice.deposit(5)": 'Incompatible types in assignment (expression has type "int"',
    'quorate.call(alice.deposit, "5")': 'has incompatible type "str"; expected "int"',
    "Account(blance=3)": 'Unexpected keyword argument "blance"',
}


@pytest.mark.slow
def test_right_calls_pass_and_wrong_ones_do_not(tmp_path: Path) -> None:
    lines = "\n".join(f"    {line}" for line in WRONG)
    (tmp_path / "program.py").write_text(f"{PROGRAM}\ndef wrong(alice: Account) -> None:\n{lines}\n")
    output, _, _ = api.run(["--strict", "--no-incremental", "--config-file=", str(tmp_path / "program.py")])
    first = len(PROGRAM.splitlines()) + 3
    said = {int(line.split(":")[1]): line for line in output.splitlines() if ": error: " in line}
    assert list(said) == list(range(first, first + len(WRONG))), output
    for text, line in zip(WRONG.values(), said.values(), strict=True):
        assert text in line
