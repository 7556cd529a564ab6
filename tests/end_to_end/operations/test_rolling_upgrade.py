"""The short form of `make rolling-upgrade`, from the previous release."""

import runpy
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace

import pytest

from quorate.folders.folder import load_cluster
from support.clusters import run_quorate
from support.net.interception import intercepting

pytestmark = [pytest.mark.processes, pytest.mark.slow]

tool = SimpleNamespace(**runpy.run_path(str(Path(__file__).parents[3] / "tools" / "rolling_upgrade.py")))


@pytest.fixture(scope="module")
def earlier_python(tmp_path_factory):
    if not tool.has_commit(tool.EARLIER):
        pytest.skip(f"this checkout lacks the commit {tool.EARLIER}: `git fetch --unshallow` gets it")
    return tool.from_source(tool.EARLIER, tmp_path_factory.mktemp("earlier"))


@pytest.mark.parametrize("service", tool.SERVICES)
def test_nothing_is_lost_and_afterwards_nothing_is_readable(service, earlier_python, tmp_path, capsys):
    with ExitStack() as stack:
        upgrade = tool.Upgrade(service, earlier_python, tmp_path, stack, is_short=True)
        upgrade.create()
        shop = load_cluster(tmp_path / "shop")
        path = stack.enter_context(intercepting(shop.configuration, [*shop.replicas(), shop.client()]))
        upgrade.replace_release()
        assert path.has_seen(b"entry ")
        assert path.has_seen(b"old-client")

        upgrade.raise_format()
        assert "install 0.7 there" in run_quorate("status", str(tmp_path / "shop")).stdout
        for stream in path.streams:
            stream.clear()
        upgrade.restart_and_check()

    assert capsys.readouterr().out.count("acknowledged writes are there") == 3
    assert sum(map(len, path.streams)) > 100_000
    assert not any(map(path.has_seen, (b"entry ", b"-client", b"Journal")))  # values, and names of objects and files
    for number in range(tool.REPLICAS):
        assert "runs a release before 0.7" in (tmp_path / f"replica-{number}.log").read_text()


@pytest.mark.long
def test_nothing_is_lost_with_tls(earlier_python, tmp_path, capsys):
    with ExitStack() as stack:
        tool.Upgrade("redis", earlier_python, tmp_path, stack, is_short=True).run("--tls")

    assert capsys.readouterr().out.count("acknowledged writes are there") == 3
