"""`quorate objects export` reads one certified checkpoint."""

import asyncio
import json

import pytest

import quorate
from support.members import done

pytestmark = pytest.mark.processes


def test_an_export_needs_an_administrator_or_an_auditor(start_cluster, tmp_path):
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
    done("client", "add", directory, "auditor", "--auditor", "--out", tmp_path / "auditor")
    assert done("objects", "export", tmp_path / "auditor", "-") == file.read_text()
    done("client", "add", directory, "app", "--out", tmp_path / "app")
    assert "administrator" in done("objects", "export", tmp_path / "app", tmp_path / "other", code=1)
    assert not (tmp_path / "other").exists()


BANK = """
import quorate

@quorate.replicated
class Account:
    balance: int = 0

    def add(self, amount: int) -> None:
        self.balance += amount
"""
OLD = """
@quorate.replicated
class Old:
    count: int = 0

    def add(self) -> None:
        self.count += 1
"""


def test_an_export_has_the_classes_in_force_and_needs_no_source(start_cluster, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (module := tmp_path / "exported_bank.py").write_text(BANK + OLD)
    directory = start_cluster("--service", module.stem, "--replicas", "1", with_redis=False).wait_until_up().directory
    done("objects", "call", directory, "Account", "a", "add", 5)
    done("objects", "call", directory, "Old", "a", "add")
    module.write_text(BANK)
    done("upgrade", directory, module.stem, "--yes")
    (tmp_path / "elsewhere").mkdir()
    monkeypatch.chdir(tmp_path / "elsewhere")
    (line,) = map(json.loads, done("objects", "export", directory, "-").splitlines())
    assert (line["class"], line["fields"]) == ("Account", {"balance": 5})


def test_an_export_during_transfers_is_of_one_moment(start_cluster, run):
    directory = start_cluster("--service", "objects", with_redis=False).wait_until_up().directory

    async def scenario():
        async with quorate.connect(directory / "client") as client:
            counters = [client.open(quorate.Counter, str(number)) for number in range(300)]
            await asyncio.gather(*(quorate.aio(counter.add)(0) for counter in counters))
            export = asyncio.ensure_future(asyncio.to_thread(done, "objects", "export", directory, "-"))
            while not export.done():
                await quorate.aio(counters[0].add)(1)
                await quorate.aio(counters[-1].add)(1)
        totals = {one["name"]: one["fields"]["total"] for one in map(json.loads, export.result().splitlines())}
        assert totals["0"] - totals["299"] in (0, 1)
        assert totals["0"] > 0

    run(scenario())
