"""A new cluster, its clients and its gateways never import `quorate.legacy`."""

import subprocess
import sys
from pathlib import Path

import httpx
import pytest

from quorate.local.addresses import LOOPBACK, free_ports
from support.clusters import RunningCluster, run_quorate

pytestmark = [pytest.mark.processes, pytest.mark.real_starts]

HOOK = """
import os, sys

class Log:
    def find_spec(self, name, path=None, target=None):
        if name.startswith("quorate."):
            with open({log!r}, "a") as log:
                log.write(f"{{os.getpid()}} {{name}}\\n")

sys.meta_path.insert(0, Log())
"""
SHOP = """
import dataclasses, pydantic, quorate

@dataclasses.dataclass
class Address:
    town: str

class Line(pydantic.BaseModel):
    count: int = pydantic.Field(gt=0)

@quorate.replicated
class Shop:
    lines: quorate.Map[str, Line] = quorate.Map()
    sold: int = 0

    def order(self, line: Line, to: Address) -> int:
        self.lines[to.town] = line
        self.sold += line.count
        return self.sold
"""
UPGRADE = """
    orders: int = 0

    @quorate.migration("count earlier sales")
    def upgrade(self, old: dict) -> None:
        self.sold = old["sold"] + 100
"""
CLIENT = """
import quorate
from shop import Address, Line, Shop

with quorate.connect_sync("data", wait_seconds=60) as cluster:
    print(cluster.open(Shop, "a").order(Line(count=1), Address("Oslo")))
"""


@pytest.fixture
def imports(tmp_path, monkeypatch):
    """Returns the modules of Quorate that each process of the test has imported, by process id."""
    log = tmp_path / "imports.log"
    (tmp_path / "site").mkdir()
    (tmp_path / "site" / "sitecustomize.py").write_text(HOOK.format(log=str(log)))
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "site"), prepend=":")
    monkeypatch.chdir(tmp_path)

    def read():
        found = {}
        for pid, name in map(str.split, log.read_text().splitlines()):
            found.setdefault(int(pid), set()).add(name)
        return found

    return read


def assert_no_legacy(imported, pids):
    assert set(pids) <= imported.keys(), "a process was not watched"
    assert {name for names in imported.values() for name in names if name.startswith("quorate.legacy")} == set()


def quorate(*words):
    done = run_quorate(*words, "--timeout", "60", seconds=120)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def order_from_python():
    return int(subprocess.check_output([sys.executable, "-c", CLIENT], timeout=120))


def test_classes_and_the_http_gateway(imports, tmp_path):
    Path("shop.py").write_text(SHOP)
    address = f"{LOOPBACK}:{free_ports(1)[0]}"
    cluster = RunningCluster(tmp_path / "data", "--service", "shop", "--http", address)
    try:
        cluster.wait_until_up()
        assert order_from_python() == 1
        assert quorate("objects", "call", "data", "Shop", "a", "order", '{"count": 2}', '{"town": "Rome"}') == "3\n"
        Path("shop.py").write_text(SHOP + UPGRADE)
        quorate("upgrade", "data", "shop", "--yes")
        assert order_from_python() == 104
        with httpx.Client(base_url=f"http://{address}", timeout=120, trust_env=False) as web:
            assert "Line" in web.get("/openapi.json").json()["components"]["schemas"]
            arguments = {"line": {"count": 3}, "to": {"town": "Bern"}}
            assert web.post("/Shop/a/order", json=arguments).json() == {"result": 107}
        assert_no_legacy(imports(), cluster.all_pids())
    finally:
        cluster.destroy()


def test_scripts_and_the_redis_gateway(imports, tmp_path):
    cluster = RunningCluster(tmp_path / "data", redis_port=free_ports(1)[0])
    try:
        with cluster.wait_until_up().redis() as client:
            assert client.eval("return redis.call('INCRBY', KEYS[1], ARGV[1])", 1, "n", 5) == 5
        assert_no_legacy(imports(), cluster.all_pids())
    finally:
        cluster.destroy()
