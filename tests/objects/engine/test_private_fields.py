"""Neither a watch nor a deletion gets around the rules of a class."""

import copy
import pickle
import sys
from contextlib import suppress
from dataclasses import dataclass

import pytest

import quorate
from quorate.objects.engine.permissions import names_caller
from quorate.objects.proxy.opened import watched_call, written
from quorate.objects.wire.calls import encode_plain
from support.objects.migrations import HEAD, Bank
from support.objects.old_client import untyped


@quorate.replicated
@dataclass
class Auction:
    count: int = 0
    _best: int = 0
    __reserve: int = 0
    _last = ""
    _STEP = 5

    @quorate.allows("read")
    def _is_public(self) -> bool:
        return True

    def bid(self, bidder: str, amount: int) -> None:
        self.count += 1
        self._best, self.__reserve, self._last = amount, amount, bidder


@quorate.replicated
class Diary:
    text: str = "secret"

    @quorate.reads
    def read(self) -> str:
        return self.text if quorate.caller_owner() == "oslo" else ""


def test_a_watched_copy_has_no_private_fields_and_no_defaults_for_them(quorate_cluster):
    (vase := quorate_cluster.open(Auction, "vase")).bid("alice", 730)
    seen = next(quorate_cluster.watch(vase))
    for one in (seen, copy.deepcopy(seen), pickle.loads(pickle.dumps(seen))):  # noqa: S301
        assert isinstance(one, Auction)
        assert (vars(one), repr(one), one._STEP, one) == ({"count": 1}, "Auction(count=1)", 5, seen)
        for name in ("_best", "_Auction__reserve", "_last"):
            with pytest.raises(AttributeError, match=f"Auction.{name} is hidden"):
                getattr(one, name)


@pytest.mark.parametrize("has_types", [True, False])
def test_private_fields_do_not_leave_the_replicas(replica_of, has_types):
    (vase := (replica := replica_of(Auction)).open(Auction, "vase")).bid("alice", 730)
    call = watched_call(vase)
    answer = replica.ask(*(written((call,)) if has_types else (encode_plain([untyped(call)]), True)))
    assert b"count" in answer
    assert b"alice" not in answer
    assert (730).to_bytes(2) not in answer


def test_a_watch_shows_no_field_that_a_method_keeps_from_its_caller(quorate_cluster):
    lima = quorate_cluster.client("lima", owner="lima")
    for client in (lima, quorate_cluster):
        with pytest.raises(PermissionError, match="the classes ask who calls them"):
            next(client.watch(client.open(Diary, "d")))
    assert next(lima.watch(quorate.call(lima.open(Diary, "d").read))) == ""
    assert next(lima.watch(lima.open(quorate.Counter, "hits"))).total == 0


def test_a_local_cluster_guards_deletions_too(quorate_cluster):
    shop = quorate_cluster.client("shop")
    (vase := shop.open(Auction, "vase")).bid("alice", 730)
    (hits := shop.open(quorate.Counter, "hits")).add()
    with pytest.raises(PermissionError, match="only an administrator may"):
        shop.delete(vase)
    assert shop.delete(hits)
    assert quorate_cluster.delete(quorate_cluster.open(Auction, "vase"))


@pytest.mark.parametrize(
    ("source", "is_named"),
    [
        ("quorate.caller()", True),
        ("who = q.caller_owner", True),
        ("from quorate import caller as who", True),
        ("f'{caller()}'", True),
        ('"""The caller."""  # quorate.caller()\ncallers = "caller"', False),
        ("print caller", False),
    ],
)
def test_only_identifiers_name_the_caller(source, is_named):
    assert names_caller([b"", source.encode()]) == is_named


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.chdir(tmp_path)
    (tmp_path / "who_calls.py").write_text("from quorate import caller\n")
    yield tmp_path
    for name in ("guarded_bank", "who_calls"):
        sys.modules.pop(name, None)


def test_the_rules_begin_with_the_first_version_of_format_7(folder):
    body, head = "_pin: int = 0", f"import who_calls\n{HEAD}"
    bank = Bank(folder / "guarded_bank.py", body, head)

    def try_both():
        bank["a"].do("self._pin = 1234")
        seen, is_deleted = None, False
        with suppress(PermissionError):
            seen = vars(bank.together(watched_call(bank["a"]))[0])
        with suppress(PermissionError):
            is_deleted = bank.delete(bank["a"])
        return seen, is_deleted

    for bank.state_format in (6, 7):
        assert try_both() == ({"_pin": 1234}, True)
    assert "a watch of its fields needs" in str(bank.plan(f"{body}  # the next version", head).changes)
    bank.switch(f"{body}  # the next version", head)
    assert not bank.plan(f"{body}  # a third version", head).changes
    assert try_both() == (None, False)
    bank.restart()
    assert try_both() == (None, False)
    bank.switch(body)
    assert try_both() == ({}, True)
    bank.switch(f'{body}\n@quorate.allows("delete")\n@quorate.allows("read")\ndef _may(self): return True', head)
    assert try_both() == ({}, True)
