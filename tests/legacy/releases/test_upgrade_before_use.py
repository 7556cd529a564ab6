"""A cluster in a state format before 6 serves its administrators, but no application."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from support.clusters import create_for_up
from support.members import done

pytestmark = pytest.mark.processes
QUORATE = (sys.executable, "-m", "quorate")
COUNT = ("objects", "call", "data", "quorate.Counter", "n", "add", "--timeout", "60")


def create_in_format(state_format, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    create_for_up(tmp_path / "data", ("--service", "objects", "--replicas", "1"))
    for file in Path("data").rglob("cluster.toml"):
        file.write_text(re.sub(r"\nstate_format = \d+", f"\nstate_format = {state_format}", file.read_text()))
    return tmp_path / "data"


def test_up_names_the_command_if_it_needs_approvals(start_cluster, tmp_path, monkeypatch):
    directory = create_in_format(5, tmp_path, monkeypatch)
    with open("replica.log", "w") as log, subprocess.Popen([*QUORATE, "replica", "data/replica-0"], stderr=log) as one:
        try:
            done("client", "add", "data", "second", "--out", "second", "--admin", "--timeout", "60")
            done("proposal", "require", "data", "2", "--timeout", "60")
        finally:
            one.terminate()

    cluster = start_cluster(directory=directory, with_redis=False)
    assert f"upgrade {directory}" in cluster.event("warning")["text"]
    assert "open proposals: 0" in done("proposal", "list", "data")
    for refused in (COUNT, (*COUNT, "--receipt", "n.json")):
        assert "too old to serve: run `quorate upgrade`" in done(*refused, code=1)
    assert cluster.status()["state_format"] == 5
    for check in ("status", "doctor"):
        assert "which clients and gateways refuse" in done(check, "data", "--timeout", "60", code=1)
    done("backup", "data", "old.backup", "--timeout", "60")

    done("upgrade", "data", "--timeout", "60", code=5)
    done("proposal", "approve", "second", "1", "--yes", "--timeout", "60")
    cluster.wait_until_up()
    assert done(*COUNT) == "1\n"


def test_up_never_raises_format_6(start_cluster, tmp_path, monkeypatch):
    directory = create_in_format(6, tmp_path, monkeypatch)
    cluster = start_cluster(directory=directory, with_redis=False).wait_until_up()
    assert (done(*COUNT), cluster.status()["state_format"]) == ("1\n", 6)
