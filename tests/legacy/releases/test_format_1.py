"""A cluster folder and a backup of an earlier version open whole (`format_1` says what they hold)."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from legacy.releases import format_1
from quorate.config import new_settings
from quorate.folders.creation import create_cluster
from quorate.local.addresses import free_ports
from support.old_formats import move_to_free_ports, quorate

pytestmark = pytest.mark.processes


@pytest.mark.quick
def test_a_cluster_of_format_1_goes_on_with_all_it_held(start_cluster: Any, helpers: Any, tmp_path: Path) -> None:
    """Also with what was ordered after its last checkpoint, with its clients, and after one more restart."""
    format_1.unpack(tmp_path)
    folder = tmp_path / "cluster"
    move_to_free_ports(folder)

    first = start_cluster(directory=folder).wait_until_up()
    with first.redis() as client:
        assert format_1.contents(client) == format_1.IN_THE_CLUSTER
        for number in range(40):  # two more checkpoints
            client.incr("written since", number)
    rows = json.loads(quorate(helpers, "client", "list", folder, "--json"))
    assert {row["name"]: (row["read_only"], bool(row["revoked_at"])) for row in rows} == {
        "client": (False, False),
        "reader": (True, False),
        "gone": (False, True),
    }
    assert quorate(helpers, "invoke", folder / "reader", "--", "GET", "last") == "word\n"
    assert first.end() == 0

    second = start_cluster(directory=folder).wait_until_up()
    with second.redis() as client:
        assert format_1.contents(client) == {**format_1.IN_THE_CLUSTER, b"written since": b"780"}
    status = second.status()
    assert [replica["votes_lost"] for replica in status["replicas"]] == [None] * 4
    assert status["state_format"] == 7


def test_up_raises_format_1(start_cluster: Any, helpers: Any, tmp_path: Path) -> None:
    """All replicas switch at one sequence number, keep what they held, and know it when they start again."""
    format_1.unpack(tmp_path)
    folder = tmp_path / "cluster"
    move_to_free_ports(folder)

    first = start_cluster(directory=folder).wait_until_up()
    first.line("too old to serve, and has 7 now")
    assert "there is nothing to do" in quorate(helpers, "upgrade", folder)
    with first.redis() as client:
        assert format_1.contents(client) == format_1.IN_THE_CLUSTER
        client.set("written since", "yes")
    assert first.end() == 0

    second = start_cluster(directory=folder).wait_until_up()
    with second.redis() as client:
        assert format_1.contents(client) == {**format_1.IN_THE_CLUSTER, b"written since": b"yes"}
        for number in range(40):  # two more checkpoints
            client.incr("counter", number)
    status = second.status()
    assert (status["state_format"], status["problems"], status["notes"]) == (7, [], [])


def test_a_backup_of_format_1_is_restored_into_a_new_cluster(start_cluster: Any, helpers: Any, tmp_path: Path) -> None:
    format_1.unpack(tmp_path)
    new = tmp_path / "new"
    addresses = [("127.0.0.1", port) for port in free_ports(4)]
    create_cluster(new, addresses, "redis", new_settings(checkpoint_interval=16))
    quorate(helpers, "verify", tmp_path / "backup", "--keys", tmp_path / "cluster")
    quorate(helpers, "restore", tmp_path / "backup", new, "--keys", tmp_path / "cluster")

    restored = start_cluster(directory=new).wait_until_up()
    with restored.redis() as client:
        assert format_1.contents(client) == format_1.IN_THE_BACKUP
        for number in range(40):
            client.incr("written since", number)
        assert client.get("written since") == b"780"
