"""Receipts from real replicas."""

import asyncio
import importlib
import json
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

import quorate
from quorate.cli.main import cli
from quorate.lab.attack.control import Lie, ask
from quorate.local.addresses import free_ports
from quorate.redis.tools import redis_operation
from support.deadlines import scaled
from support.members import done

pytestmark = pytest.mark.processes

OTHER_VERIFIER = Path(__file__).parents[2] / "proofs" / "other_verifier.py"
TILL = """
import quorate

@quorate.replicated
class Till:
    total: int = 0

    def add(self, amount: int) -> int:
        if amount < 0:
            raise ValueError("negative")
        self.total += amount
        return self.total

    @quorate.reads
    def text(self, size: int) -> str:
        return "x" * size
"""


@pytest.fixture(autouse=True)
def _in_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)


def verified(file, *trust):
    return json.loads(done("receipt", "verify", file, *trust, "--json"))


def test_calls_of_methods_also_while_a_replica_is_dead(start_cluster):
    Path("till.py").write_text(TILL)
    cluster = start_cluster("--service", "till", with_redis=False).wait_until_up()
    till_class, keys = importlib.import_module("till").Till, cluster.directory

    def proved(receipt, **options):
        return quorate.verify_receipt(receipt.to_bytes(), keys=keys, **options)

    with quorate.connect_sync(keys) as client:
        till = client.open(till_class, "a")
        total, receipt = client.with_receipt(quorate.call(till.add, 5))
        assert (total, proved(receipt).call, proved(receipt).result) == (5, "till:Till('a').add(amount=5)", "5")
        totals, receipt = client.with_receipt([quorate.call(till.add, 1), quorate.call(till.add, 2)])
        assert (totals, proved(receipt).result) == ([6, 8], "6; 8")
        text, receipt = client.with_receipt(quorate.call(till.text, 1 << 20))
        assert text.encode() in proved(receipt).answer
        with pytest.raises(ValueError, match="negative") as raised:
            client.with_receipt(quorate.call(till.add, -1))
        assert proved(raised.value.quorate_receipt, allow_failed=True).has_failed
        with pytest.raises(TypeError, match=r"quorate\.call"):
            client.with_receipt(till.add)

    assert done("objects", "call", keys, "Till", "a", "add", "2", "--receipt", "add.json") == "10\n"
    assert "Till('a').add(parse('2'))\n  result     10\n" in done("receipt", "verify", "add.json", "--keys", keys)

    async def many():
        async with quorate.connect(keys) as client:
            call = quorate.call(client.open(till_class, "b").add, 1)
            calls = asyncio.gather(*(client.with_receipt(call, timeout=120) for _ in range(150)))
            await asyncio.to_thread(cluster.kill_replica, 0)
            return await calls

    answers = sorted(asyncio.run(many()), key=lambda answer: answer[0])
    assert [(total, proved(receipt).result) for total, receipt in answers] == [(n, str(n)) for n in range(1, 151)]
    numbers = [receipt.sequence_number for _, receipt in answers]
    assert numbers == sorted(numbers)


def test_a_call_that_nobody_signs_for_still_has_its_result(start_cluster, monkeypatch):
    cluster = start_cluster("--service", "objects", "--replicas", "1", with_redis=False).wait_until_up()
    monkeypatch.setattr("quorate.client.receipts.Receipts.receive", lambda self, answer: None)  # they are lost
    with quorate.connect_sync(cluster.directory) as client, pytest.raises(quorate.NoReceipt, match="in time") as raised:
        client.with_receipt(quorate.call(client.open(quorate.Counter, "n").add, 5), timeout=scaled(1))
    assert raised.value.result == 5
    words = ["objects", "call", str(cluster.directory), "quorate.Counter", "n", "add", "1", "--receipt", "n.json"]
    called = CliRunner().invoke(cli, [*words, "--timeout", str(scaled(1))])
    assert (called.exit_code, called.stdout, Path("n.json").exists()) == (6, "6\n", False), called.stderr


def test_receipts_verify_after_all_members_were_replaced(start_cluster):
    cluster = start_cluster(with_redis=False).wait_until_up()
    folder = cluster.directory
    wanted = done("receipt", "fingerprint", folder).strip()
    Path("old.toml").write_text((folder / "client" / "cluster.toml").read_text())
    assert done("invoke", folder, "--receipt", "first.json", "--", "INCR", "n") == "1\n"
    assert "exists" in done("invoke", folder, "--receipt", "first.json", "--", "INCR", "n", code=2)
    for replica in range(4):
        done("member", "replace", folder, f"replica-{replica}", "--yes")
    assert done("invoke", folder, "--receipt", "last.json", "--", "INCR", "n") == "2\n"
    assert cluster.end() == 0

    new, later = folder / "client" / "cluster.toml", done("receipt", "fingerprint", folder).strip()
    for count, file in enumerate(("first.json", "last.json"), start=1):
        for trust in (("--keys", "old.toml"), ("--keys", folder), ("--fingerprint", wanted), ("--fingerprint", later)):
            proved = verified(file, *trust)
            assert (proved["call"], proved["result"]) == ("INCR n", f"(integer) {count}")
        for keys in ("old.toml", new):
            assert b"INCR" in subprocess.check_output([sys.executable, OTHER_VERIFIER, file, keys])
    assert not set(verified("first.json", "--keys", new)["signers"]) & set(proved["signers"])


def test_a_liar_prevents_no_receipt(start_cluster):
    cluster = start_cluster("--lab", "--durability", "sync", with_redis=False).wait_until_up()
    with quorate.connect_sync(cluster.directory) as client:
        for count, strategy in enumerate(("wrong-replies", "equivocate", "mute"), start=1):
            asyncio.run(ask(cluster.directory / "replica-0", Lie((strategy,), 0)))
            result, receipt = client.with_receipt(redis_operation([b"INCR", b"n"]), timeout=120)
            assert result == quorate.verify_receipt(receipt.to_bytes(), keys=cluster.directory).answer
            assert result == b":%d\r\n" % count


def test_another_durability_is_refused_until_it_is_changed(start_cluster):
    done("init", "quick", "--replicas", "1", "--durability", "async", "--port-base", free_ports(1)[0])
    cluster = start_cluster(directory=Path("quick"), with_redis=False).wait_until_up()
    command = ("invoke", "quick", "--receipt", "n.json", "--", "INCR", "n")
    assert 'need durability = "sync"' in done(*command, code=1)
    assert cluster.end() == 0
    for file in Path("quick").glob("*/cluster.toml"):
        file.write_text(file.read_text().replace('durability = "async"', 'durability = "sync"'))
    start_cluster(directory=Path("quick"), with_redis=False).wait_until_up()
    assert done(*command) == "1\n"
