"""A cluster that has run goes on from the versions that it has kept, whatever an edit has done to their files."""

import subprocess
import sys

import pytest

GOOD = """
import quorate
from . import fees

@quorate.replicated
class Account:
    balance: int = 0

    def deposit(self, amount: int) -> int:
        self.balance += amount - fees.FEE
        return self.balance
"""
EDITS = {
    "syntax": ("shop/bank.py", GOOD + "def ("),
    "empty": ("shop/bank.py", ""),
    "null bytes": ("shop/bank.py", "\0" * 100),
    "raises": ("shop/bank.py", GOOD + "1 / 0"),
    "exits": ("shop/bank.py", GOOD + "raise SystemExit(3)"),
    "lacks a library": ("shop/bank.py", "import no_such_library\n" + GOOD),
    "refused class": ("shop/bank.py", GOOD + "    def __init__(self): ..."),
    "unknown annotation": ("shop/bank.py", GOOD.replace("balance: int", "balance: 'Money'")),
    "imported module": ("shop/fees.py", "FEE = "),
    "package above": ("shop/__init__.py", "def ("),
}
START = """
import sys
from pathlib import Path
from quorate.config import Settings
from quorate.services import loading

service = getattr(loading, sys.argv[1])("shop.bank", Settings())
service.versions.keep_in(Path())
print(service.first_version, service.sampled_classes)
"""


def start(folder, how):
    return subprocess.run([sys.executable, "-c", START, how], cwd=folder, capture_output=True, text=True, check=False)


@pytest.mark.parametrize("edit", EDITS)
def test_the_kept_version_is_used_and_the_edit_is_not_kept(tmp_path, edit):
    (tmp_path / "shop").mkdir()
    for name, source in {"__init__.py": "", "bank.py": GOOD, "fees.py": "FEE = 1"}.items():
        (tmp_path / "shop" / name).write_text(source)
    before = start(tmp_path, "load_service").stdout
    name, source = EDITS[edit]
    (tmp_path / name).write_text(source)

    resumed = start(tmp_path, "resume_service")

    assert (resumed.stdout, resumed.stderr) == (before, "classes-unusable\n")
    assert "Account" in before
    assert len(list(tmp_path.glob("shop/bank.versions/*.py"))) == 1
