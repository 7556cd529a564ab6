"""`quorate objects export` says whether its copy is of one moment."""

import asyncio
import json

import pytest

import quorate
from quorate.admin.object_export import is_unchanged_during
from support.members import done

pytestmark = pytest.mark.processes


def test_an_export_is_of_one_moment_unless_something_is_written(start_cluster, tmp_path):
    async def is_unchanged_by(method):
        async with quorate.connect(directory / "client") as client:
            return await is_unchanged_during(
                client, 30, quorate.aio(getattr(client.open(quorate.Counter, "n"), method))
            )

    directory, file = (
        start_cluster("--service", "objects", with_redis=False).wait_until_up().directory,
        tmp_path / "all",
    )
    done("objects", "call", directory, "quorate.Counter", "n", "add", 5)
    summary = json.loads(done("objects", "export", directory, file, "--json"))
    assert summary == {"objects": 1, "entries": 0, "is_of_one_moment": True}
    assert json.loads(file.read_text())["fields"] == {"total": 5}
    assert done("objects", "export", directory, "-") == file.read_text()
    for command in (("backup", directory, "-"), ("backup", directory, "-", "--replace")):
        assert "not a regular file" in done(*command, code=2)
    assert "--replace" in done("objects", "export", directory, file, code=2)
    assert [asyncio.run(is_unchanged_by(method)) for method in ("add", "value", "add")] == [False, True, False]
    done("client", "add", directory, "app", "--out", tmp_path / "app")
    assert "only an administrator" in done("objects", "export", tmp_path / "app", tmp_path / "other", code=1)
    assert not (tmp_path / "other").exists()


def test_a_write_at_the_end_of_an_export_is_noticed(start_cluster, run):
    """A replica's cached report may be older than that write."""
    cluster = start_cluster("--service", "objects", "--durability", "memory", with_redis=False).wait_until_up()

    async def scenario():
        async with quorate.connect(cluster.directory / "client") as client:
            add = quorate.aio(client.open(quorate.Counter, "n").add)
            for _ in range(5):
                assert not await is_unchanged_during(client, 30, add)

    run(scenario())
