"""Upgrades change a copy of the user's module."""

import runpy
import sys
from dataclasses import asdict
from pathlib import Path

import pytest

from quorate.lab.chaos.upgrades import WorkingCopy, upgradable_module, with_endless_calls

SOURCE = """
import dataclasses

@dataclasses.dataclass
class Crate:
    size: int = 0
    # chaos: add fields
"""


def test_each_version_adds_a_field_to_the_copy_alone(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))
    Path("crates.py").write_text(SOURCE)
    Path("crates.versions").mkdir()
    Path("prices.json").write_text("{}")
    copy = WorkingCopy(upgradable_module("crates"), tmp_path / "run" / "classes")

    copy.write_version(1)
    copy.write_version(2)

    crate = runpy.run_path(str(copy.folder / "crates.py"))["Crate"]()
    assert asdict(crate) == {"size": 0, "added_1": 1, "added_2": 2}
    assert Path("crates.py").read_text() == SOURCE
    assert (copy.folder / "prices.json").read_text() == "{}"
    assert not (copy.folder / "crates.versions").exists()
    assert [upgradable_module(name) for name in ("redis", "json", "crates:Crate")] == [None] * 3


@pytest.mark.parametrize("head", ["", '\ufeff"""A script."""\nfrom __future__ import annotations\n'])
def test_a_script_defines_the_endless_calls_before_it_connects(head, tmp_path):
    script = tmp_path / "script.py"
    script.write_bytes(with_endless_calls(f"{head}raise SystemExit(dir())\n".encode()))
    with pytest.raises(SystemExit, match="ChaosCounter"):
        runpy.run_path(str(script))
