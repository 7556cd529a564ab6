"""A service needs one package and one line in the registry: the example of the manual, in a copy of Quorate."""

from __future__ import annotations

import json
import re
import shutil
import socket
from contextlib import ExitStack
from pathlib import Path

import pytest

import quorate
from quorate.local.addresses import LOOPBACK, free_ports
from support.clusters import RunningCluster, run_quorate

pytestmark = [pytest.mark.processes, pytest.mark.real_starts]

PAGE = Path(__file__).parents[3] / "docs" / "internals" / "new-service.md"
TABLE = "BUILT_IN: Final = {\n"
GATEWAY = """
import socket
import click
from quorate import connect_sync

@click.command()
@click.argument("folder")
@click.option("--listen")
@click.option("--timeout")
@click.option("--wait")
@click.option("--log-level")
def serve(folder, listen, **others):
    host, _, port = listen.partition(":")
    with socket.create_server((host, int(port))) as server:
        print("listening", flush=True)
        while True:
            with server.accept()[0] as connection, connect_sync(folder) as cluster:
                connection.sendall(cluster.invoke(connection.makefile("rb").readline().strip()))
"""
WITH_GATEWAY = """
from quorate.services.registry import Gateway
DESCRIPTION = DESCRIPTION._replace(gateway=Gateway("Line", "quorate.notes.gateway:serve", 4040))
"""


@pytest.fixture(scope="module", autouse=True)
def quorate_with_notes(tmp_path_factory):
    """New processes use the copy. The page shows no gateway, so one is added to the package here."""
    source = tmp_path_factory.mktemp("source")
    shutil.copytree(Path(quorate.__file__).parent, source / "quorate")
    files = dict(re.findall(r"```python\n# src/(\S+)\n(.*?)```", PAGE.read_text(), re.DOTALL))
    line, registry = files.pop("quorate/services/registry.py"), source / "quorate/services/registry.py"
    assert line.count("\n") == 1
    assert {Path(name).parent for name in files} == {Path("quorate/notes")}
    registry.write_text(registry.read_text().replace(TABLE, TABLE + line))
    files["quorate/notes/gateway.py"] = GATEWAY
    files["quorate/notes/__init__.py"] += WITH_GATEWAY
    (source / "quorate/notes").mkdir()
    for name, text in files.items():
        (source / name).write_text(text)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTHONPATH", str(source))
        yield


def run(*words, code=0):
    done = run_quorate(*map(str, words), seconds=600)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout


@pytest.fixture
def start(tmp_path):
    def start(*options, port):
        cluster = RunningCluster(tmp_path / "notes-data", "--service", "notes", *options, redis_port=port)
        stack.callback(cluster.destroy)
        return cluster.wait_until_up()

    with ExitStack() as stack:
        yield start


def test_up_invoke_bench_and_verify_use_its_description(start, tmp_path):
    [port] = free_ports(1)
    cluster = start("--replicas", "1", port=port)
    folder, backup = cluster.directory, tmp_path / "notes.backup"

    assert f"the gateway is up: Line protocol at {LOOPBACK}:{port}" in cluster.output
    assert run("invoke", folder / "client", "write", "todo", "milk") == "ok\n"
    assert run("invoke", folder / "client", "forget", code=1) == "error: no such operation\n"
    with socket.create_connection((LOOPBACK, port)) as connection:
        connection.sendall(b"read todo\n")
        assert connection.recv(100) == b"milk"
    run("bench", folder, "--seconds", "0.1", "--clients", "100")  # so each of the 100 notes is written
    run("backup", folder, backup)
    assert json.loads(run("verify", backup, "--keys", folder, "--json"))["keys"] == 101


def test_sim_draws_its_operations():
    assert "swap a x z" in run("sim", "--service", "notes", "--seed", "1", "--profile", "calm", "--trace")


@pytest.mark.long
def test_attack_judges_it_in_its_dialect(start):
    cluster = start("--lab", port=None)

    verdict = json.loads(run("attack", "equivocate", cluster.directory, "--seconds", "0.5", "--json"))

    assert verdict["operations"] > 0


@pytest.mark.long
def test_chaos_judges_it_in_its_dialect():
    verdict = json.loads(run("chaos", "--service", "notes", "--seconds", "1", "--seed", "1", "--json"))

    assert verdict["problems"] == []
    assert verdict["operations"] > 0
