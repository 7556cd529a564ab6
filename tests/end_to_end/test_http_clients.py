"""Other people's clients against the HTTP gateway: Node, curl and schemathesis."""

import json
import shutil
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal
from pathlib import Path

import pytest

from quorate.local.addresses import LOOPBACK, free_ports
from support.clusters import eventually, is_alive
from support.members import done
from support.needs import need_program

pytestmark = [pytest.mark.processes, pytest.mark.long, pytest.mark.timeout(900)]

EXAMPLES = Path(__file__).parents[2] / "examples"
ORDERS = """
from dataclasses import dataclass
from datetime import date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from typing import Literal, NamedTuple
from uuid import UUID
import quorate

Key = tuple[date, int]
State = Enum("State", {"OPEN": "open", "PAID": "paid"})

class Spot(NamedTuple):
    row: int

@dataclass
class Line:
    price: Decimal
    state: State
    weight: float | None = None

@dataclass
class Note:
    data: bytes
    kind: Literal["a", "b"] = "a"

@dataclass
class Echo:
    at: datetime
    number: int
    ids: dict[int, set[UUID]]
    span: timedelta | None

@quorate.replicated
class Orders:
    lines: quorate.SortedMap[tuple[date, int], Line | Note] = quorate.SortedMap()

    def put(self, key: Key, line: Line | Note, spot: Spot | None = None) -> list[tuple[Key, Line | Note]]:
        self.lines[key] = line
        return self.lines.range(key, limit=3)

    def tally(self, sums: dict[str, Decimal], spots: dict[Key, Spot]) -> tuple[dict[str, Decimal], dict[Key, Spot]]:
        return sums, spots

    @quorate.reads
    def echo(self, at: datetime, number: int, ids: dict[int, set[UUID]] = {}, span: timedelta | None = None
    ) -> Echo:
        return Echo(at, number, ids, span)
"""


@pytest.fixture(autouse=True)
def _in_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)


def test_each_payment_counts_once_through_kills_and_a_restore(start_cluster, helpers):
    node, curl, port = need_program("node", "nodejs"), need_program("curl", "curl"), free_ports(1)[0]
    shutil.copy(EXAMPLES / "ledger.py", ".")
    cluster, url = start_cluster("--service", "ledger", with_redis=False).wait_until_up(), f"http://{LOOPBACK}:{port}"
    for name in ("oslo", "riga"):
        done("client", "add", cluster.directory, name, "--owner", name, "--out", name, "--timeout", 120)
        done("objects", "call", name, "Account", name, "open", "--timeout", 120)
    paid, has_ended = {}, threading.Event()

    def start_gateway():
        return helpers.quorate_in_background("gateway", "http", "oslo", f"--listen={LOOPBACK}:{port}", "--timeout=1")

    def with_node(invoice):
        return json.loads(subprocess.check_output([node, EXAMPLES / "pay.mjs", url, invoice, "riga", "1.10"]))

    def with_curl(invoice):
        command = [curl, "-fsS", "--noproxy", "*", "--retry", "120", "--retry-delay", "1", "--retry-all-errors"]
        command += ["-H", f"Idempotency-Key: {invoice}", "--json", '{"payee": "riga", "amount": "1.10"}']
        return json.loads(subprocess.check_output([*command, f"{url}/Book/main/pay"]))["result"]

    def keep_paying(pay):
        while not has_ended.wait(0.05):
            invoice = f"{pay.__name__}-{len(paid)}"
            paid[invoice] = pay(invoice)

    def wait_for_payments():
        before = set(paid)
        eventually(lambda: len({one.split("-")[0] for one in set(paid) - before}) == 2, "both have paid", 60)

    gateway = start_gateway()
    with ThreadPoolExecutor() as pool:
        payers = pool.map(keep_paying, (with_node, with_curl))
        try:
            for kills_primary in (False, True):
                wait_for_payments()
                if kills_primary:
                    cluster.kill_replica(cluster.status()["view"] % 4)
                gateway.kill()
                gateway.wait()
                gateway = start_gateway()
            wait_for_payments()
        finally:
            has_ended.set()
        list(payers)
    gateway.kill()
    for pid in filter(is_alive, cluster.all_pids()):
        helpers.kill(pid)
    cluster.destroy()
    done("backup", *cluster.directory.glob("replica-*"), "ledger.backup")
    done("restore", "ledger.backup", cluster.directory, "--replace")
    shutil.copy(cluster.directory / "client" / "cluster.toml", "oslo")
    start_cluster(directory=cluster.directory, with_redis=False).wait_until_up()
    start_gateway()
    assert {invoice: with_curl(invoice) for invoice in paid} == paid
    keys = sorted(paid.values(), key=lambda key: key[1])
    statement = json.loads(done("objects", "call", "oslo", "Book", "main", "statement", keys[0][0], "limit=9999"))
    assert [key for key, _ in statement] == keys
    assert done("objects", "call", "oslo", "Book", "main", "balance") == f'"{Decimal("-1.10") * len(paid)}"\n'
    print(len(paid), "payments")


def test_schemathesis_finds_no_server_error_and_no_mismatch(start_cluster):
    program = shutil.which("schemathesis") or pytest.skip("run `pipx install schemathesis`")
    Path("orders.py").write_text(ORDERS)
    address = f"{LOOPBACK}:{free_ports(1)[0]}"
    start_cluster("--service", "orders", "--http", address, with_redis=False).wait_until_up()
    checks = "not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance"
    options = [
        "--checks",
        checks,
        "--max-examples=25",
        "--seed=1",
        "--request-timeout=120",
        "--suppress-health-check=all",
    ]
    subprocess.run([program, "run", f"http://{address}/openapi.json", *options], check=True)
