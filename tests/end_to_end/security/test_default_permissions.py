"""What new keys cannot do unless it is allowed, also after a kill of all replicas and after a restore."""

import importlib
import re
import sys

import pytest

import quorate
from support.clusters import run_quorate

pytestmark = pytest.mark.processes

SOURCE = """
import quorate

@quorate.replicated
class Auction:
    count = 0
    _bids: dict[str, int] = {}

    @quorate.allows("read")
    def _is_public(self) -> bool:
        return True

    def bid(self, amount: int) -> None:
        self.count += 1
        self._bids[quorate.caller()] = amount
"""


def done(*arguments):
    result = run_quorate(*arguments)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def test_ordinary_keys_neither_see_private_fields_nor_delete(start_cluster, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    (tmp_path / "sealed_bids.py").write_text(SOURCE)
    start_cluster("--service", "sealed_bids", with_redis=False, directory=tmp_path / "shop").wait_until_up()
    auction = importlib.import_module("sealed_bids").Auction
    del sys.modules["sealed_bids"]
    done("client", "add", "shop", "auditor", "--out", "auditor", "--auditor")
    done("client", "add", "shop", "bidder", "--out", "bidder")

    with quorate.connect_sync("bidder") as bidder, quorate.connect_sync("auditor") as auditor:
        (vase := bidder.open(auction, "vase")).bid(730)
        assert not hasattr(vase, "count")
        seen = next(auditor.watch(auditor.open(auction, "vase")))
        assert vars(seen) == {"count": 1}
        assert not hasattr(seen, "_bids")
        with pytest.raises(PermissionError, match="only an administrator may"):
            bidder.delete(vase)
    assert "730" in done("objects", "show", "auditor", "Auction", "vase")
    with quorate.connect_sync("shop/client") as administrator:
        assert administrator.delete(administrator.open(auction, "vase"))


def test_new_readers_run_no_scripts_until_that_is_allowed(start_cluster, tmp_path, monkeypatch):
    def run_script(key):
        result = run_quorate("invoke", key, "--timeout", "60", "--", "EVAL_RO", "return 42", "0")
        return (result.stdout + result.stderr).strip()

    monkeypatch.chdir(tmp_path)
    cluster = start_cluster(with_redis=False, directory=tmp_path / "shop").wait_until_up()
    done("client", "add", "shop", "reports", "--out", "reports", "--read-only")
    done("client", "add", "shop", "auditor", "--out", "auditor", "--auditor")
    remedy = re.search("NOPERM .*`quorate (.*)`", run_script("reports"))[1]
    done(*remedy.replace("DIRECTORY", "shop").split())
    done("client", "add", "shop", "reports", "--out", "reports", "--read-only")  # a repeat takes nothing back

    cluster.destroy()
    cluster = start_cluster(with_redis=False, directory=tmp_path / "shop").wait_until_up()
    assert run_script("reports") == "42"
    assert "NOPERM" in run_script("auditor")

    cluster.destroy()
    done("backup", *(f"shop/replica-{at}" for at in range(4)), "all.backup")
    done("restore", "all.backup", "copy", "--keys", "shop")
    start_cluster(with_redis=False, directory=tmp_path / "copy").wait_until_up()
    listed = done("redis", "scripts", "copy")
    assert re.findall(r"(\w+) +\w+ +denied", listed) == ["auditor"]
