"""The HTTP gateway answers as that of each release did, before and after `quorate upgrade`."""

import json
import re
from pathlib import Path

import pytest

from public.routes import SOURCE, answers
from quorate.local.addresses import LOOPBACK, free_ports
from quorate.messages.access import STATE_FORMAT
from support.clusters import create_for_up

pytestmark = pytest.mark.processes


@pytest.mark.parametrize("state_format", [6, STATE_FORMAT])
def test_the_answers_of_each_release(state_format, start_cluster, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("routed.py").write_text(SOURCE)
    create_for_up(tmp_path / "data", ("--service", "routed", "--replicas", "1"))
    for file in Path("data").glob("*/cluster.toml"):
        file.write_text(re.sub(r"\nstate_format = \d+", f"\nstate_format = {state_format}", file.read_text()))
    address = f"{LOOPBACK}:{free_ports(1)[0]}"
    cluster = start_cluster("--http", address, directory=tmp_path / "data", with_redis=False).wait_until_up()
    assert cluster.status()["state_format"] == state_format
    given, releases = answers(f"http://{address}"), sorted(Path(__file__).parents[1].glob("public/*.json"))
    assert releases
    for release in releases:
        for recorded, answer in zip(json.loads(release.read_text()), given, strict=False):  # requests are only appended
            assert {name: answer.get(name) for name in recorded} == recorded
