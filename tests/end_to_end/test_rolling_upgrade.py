"""The short form of `make rolling-upgrade`, from the previous release."""

import runpy
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace

import pytest

pytestmark = [pytest.mark.processes, pytest.mark.slow]

tool = SimpleNamespace(**runpy.run_path(str(Path(__file__).parents[2] / "tools" / "rolling_upgrade.py")))


@pytest.fixture(scope="module")
def earlier_python(tmp_path_factory):
    if not tool.has_commit(tool.EARLIER):
        pytest.skip(f"this checkout lacks the commit {tool.EARLIER}: `git fetch --unshallow` gets it")
    return tool.from_source(tool.EARLIER, tmp_path_factory.mktemp("earlier"))


@pytest.mark.parametrize("service", tool.SERVICES)
def test_nothing_acknowledged_is_lost(service, earlier_python, tmp_path, capsys):
    with ExitStack() as stack:
        tool.Upgrade(service, earlier_python, tmp_path, stack, is_short=True).run()

    assert capsys.readouterr().out.count("acknowledged writes are there") == 2
