"""The table of what each attack leaves, in docs/reference/proofs.md."""

import re
import runpy
from pathlib import Path

import pytest

from quorate.lab.attack.catalogue import ATTACKS
from support.samples import long_except

ROOT = Path(__file__).parents[2]


def rows_of_the_table():
    page = (ROOT / "docs" / "reference" / "proofs.md").read_text().partition("<!-- traces -->")[2]
    rows = re.findall(r"^\| (`.*) \| (.*) \| (.*) \|$", page, re.MULTILINE)
    return {name: tuple(left) for names, *left in rows for name in re.findall(r"`(.*?)`", names)}


def test_the_table_has_every_attack():
    assert set(rows_of_the_table()) == set(ATTACKS), "run tools/attack_traces.py"


@pytest.mark.parametrize("name", long_except(list(ATTACKS), ["too-few-senders"]))
def test_the_table_is_what_the_tool_finds(name):
    left = runpy.run_path(str(ROOT / "tools" / "attack_traces.py"))["left_by"](ATTACKS[name])
    assert tuple(one or "none" for one in left) == rows_of_the_table()[name], "run tools/attack_traces.py"
