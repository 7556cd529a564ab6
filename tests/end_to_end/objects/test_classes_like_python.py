"""What a user writes after the first example: it does in a cluster what it does in plain Python."""

import importlib
import re
import sys
from datetime import timedelta
from decimal import Decimal
from pathlib import Path
from types import ModuleType

import pytest

import quorate

pytestmark = [pytest.mark.processes, pytest.mark.real_starts]

AUCTION = (Path(__file__).parents[3] / "examples" / "auction.py").read_text()
HEAD = """
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from decimal import Decimal
from typing import NamedTuple
from quorate import Map, reads, replicated

@dataclass
class Entry:
    cents: int = 0
@dataclass
class Refund(Entry):
    why: str = ""
@dataclass
class WithFee:
    cents: int
    def __post_init__(self): self.cents += 30
class User(NamedTuple):
    roles: set[str]
class Unknown(Exception):
    def __init__(self, name): super().__init__(f"no account {name}")
class Short(Exception):
    def __init__(self, need, have): super().__init__(f"need {need}, have {have}")
"""
ZONED = "datetime(2030, 1, 1, tzinfo=timezone(timedelta(hours=1)))"
CASES = {  # the field x, a first call, what a second call does, and its outcome
    "SetDefault": ("Map[str, list[int]] = Map()", "self.x.setdefault('k', []).append(1)", "return self.x['k']", "[1]"),
    "Stored": ("Map[str, Entry] = Map()", "e = self.x['k'] = Entry(); e.cents += 5", "return self.x['k'].cents", "5"),
    "MapDefault": ("Map[str, int] = Map({'fee': 3})", "pass", "return self.x.get('fee')", "3"),
    "EqualKeys": ("Map[Decimal, int] = Map()", "self.x[Decimal('1.5')] = 1", "return self.x[Decimal('1.50')]", "1"),
    "DecimalInMap": ("Map[str, Decimal] = Map()", "self.x['k'] = Decimal(5)", "return str(self.x['k'] * 2)", "'10'"),
    "BareDict": ("dict = {}", "self.x['k'] = Decimal(5)", "return str(self.x['k'] * 2)", "'10'"),
    "Zone": ("datetime | None = None", f"self.x = {ZONED}", "return self.x.year", "2030"),
    "Subclass": ("list[Entry] = []", "self.x.append(Refund(1, 'late'))", "return type(self.x[0]).__name__", "'Refund'"),
    "PostInit": ("list[WithFee] = []", "self.x.append(WithFee(100))", "return self.x[0].cents", "130"),
    "Shared": ("list[Entry] = []", "self.x = [Entry()] * 2", "self.x[0].cents += 1; return self.x[1].cents", "1"),
    "Sets": ("list[User] = []", "self.x.append(User(set('abcdefg')))", "return len(self.x[0].roles)", "7"),
    "ReadsDecimal": ("Decimal = Decimal(1)", "self.x = max(self.x - 5, 0)", "return int(self.x)", "0"),
    "ErrorWithDecimal": ("int = 0", "pass", "raise ValueError(Decimal('3.5'))", "ValueError: 3.5"),
    "ErrorWithText": ("int = 0", "pass", "raise Unknown('bob')", "Unknown: no account bob"),
    "ErrorOfTwo": ("int = 0", "pass", "raise Short(5, 3)", "Short: need 5, have 3"),
}
SOURCE = HEAD + "".join(
    f"@replicated\nclass {name}:\n    x: {field}\n    def first(self): {first}\n"
    f"    {'@reads' * name.startswith('Reads')}\n    def second(self): {second}\n"
    for name, (field, first, second, _) in CASES.items()
)


def outcome(instance):
    instance.first()
    try:
        return repr(instance.second())
    except Exception as error:  # noqa: BLE001
        return f"{type(error).__name__}: {error}"


@pytest.fixture
def serve(start_cluster, tmp_path, monkeypatch):
    """Starts a cluster of a module, and imports that."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)

    def start(name, source):
        (tmp_path / f"{name}.py").write_text(source)
        cluster = start_cluster("--service", name, with_redis=False, directory=tmp_path / f"{name}-data")
        cluster.wait_until_up()
        monkeypatch.delitem(sys.modules, name, raising=False)
        return cluster, importlib.import_module(name)

    return start


def test_each_case_has_one_outcome_in_python_without_a_cluster_and_in_one(serve, monkeypatch, helpers):
    cluster, module = serve("cases", SOURCE)
    monkeypatch.setitem(sys.modules, "plain", plain := ModuleType("plain"))
    source = re.sub("from quorate .*", "Map = dict; reads = replicated = lambda x: x", SOURCE)
    exec(source, vars(plain))  # noqa: S102
    expected = {name: case[3] for name, case in CASES.items()}
    assert {name: outcome(getattr(plain, name)()) for name in CASES} == expected
    assert {name: outcome(getattr(module, name)()) for name in CASES} == expected
    with quorate.connect_sync(cluster.directory / "client") as client:
        assert {name: outcome(client.open(getattr(module, name), "it")) for name in CASES} == expected
        for _ in range(130):
            client.open(quorate.Counter, "past a checkpoint").add()
    helpers.eventually(lambda: all(one["stable_checkpoint"] for one in cluster.status()["replicas"]), "equal states")


def test_the_auction_goes_through_a_live_upgrade_and_the_death_of_the_primary(serve, helpers, capsys):
    assert len(AUCTION.splitlines()) < 80
    cluster, module = serve("auction", AUCTION)  # importing it here runs the program
    assert capsys.readouterr().out == "carol pays 42.50\n142.50 100 57.50\n"
    in_cents = AUCTION.replace("balance: Decimal = Decimal(100)", "cents: int = 10_000").replace(
        "    def _add",
        '    def upgrade(self, old: dict) -> None:\n        self.cents = int(100 * old["balance"])\n\n    def _add',
    )
    in_cents = in_cents.replace("self.balance += amount", "self.cents += int(100 * amount)")
    Path("auction.py").write_text(in_cents.replace("self.balance", "Decimal(self.cents) / 100"))
    assert helpers.quorate("stage", "auction").returncode == 0
    with quorate.connect_sync(cluster.directory / "client") as client:
        lamp = client.open(module.Auction, "lamp")
        lamp.begin("carol", timedelta(seconds=8))
        lamp.bid("bob", Decimal("10.25"))
        with pytest.raises(ValueError, match=r"alice has only 142\.50"):
            lamp.bid("alice", Decimal(500))
        assert helpers.quorate("upgrade", "auction-data", "auction").returncode == 0
        cluster.kill_replica(0)
        assert next(one for one in client.watch(lamp, timeout=60) if not one.is_open).bidder == "bob"
        totals = [client.open(module.Account, name).total() for name in ("alice", "bob", "carol")]
        assert totals == [Decimal("142.5"), Decimal("89.75"), Decimal("67.75")]
        assert str(totals[0]) == "142.5", "the new version has answered"
