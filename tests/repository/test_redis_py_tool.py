"""`make redis-py` runs only the chosen files, and passes only for a whole run."""

from __future__ import annotations

import importlib
from pathlib import Path

import pytest

PASSED = "<testsuite><testcase name='test_get'/></testsuite>"


@pytest.fixture
def tool(monkeypatch, tmp_path):
    """The tool, with the shell script `python` in `tmp_path` in place of the interpreter that runs pytest."""
    monkeypatch.syspath_prepend(Path(__file__).parents[2] / "tools")
    module = importlib.import_module("redis_py")
    for name, path in {"FOLDER": tmp_path, "SOURCE": tmp_path, "PYTHON": tmp_path / "python"}.items():
        monkeypatch.setattr(module, name, path)
    module.PYTHON.touch(0o700)
    return module


@pytest.mark.parametrize(
    "options", [[], ["-k", "test_get"], ["--deselect", "tests/test_lock.py"], ["tests/test_lock.py"]]
)
def test_it_never_runs_the_files_for_servers_at_fixed_ports(tool, tmp_path, options):
    tool.PYTHON.write_text(f'#!/bin/sh\necho "$@" > arguments; echo "{PASSED}" > report.xml')
    assert tool.run_tests(1, options).passed == 1
    arguments = (tmp_path / "arguments").read_text().split()
    assert set(tool.FILES).issubset(arguments) == (options != ["tests/test_lock.py"])
    assert arguments[arguments.index("--redis-mod-url") + 1] == arguments[arguments.index("--redis-url") + 1]


@pytest.mark.parametrize("script", ["exit 1", "exit 4", f'echo "{PASSED}" > report.xml; exit 2'])
def test_neither_an_earlier_report_nor_an_interrupted_run_passes(tool, tmp_path, script):
    (tmp_path / "report.xml").write_text(PASSED)
    tool.PYTHON.write_text(f"#!/bin/sh\n{script}")
    with pytest.raises(SystemExit, match="did not finish"):
        tool.run_tests(1, [])
