"""`quorate objects export`, the mirror of the guide, and `LocalCluster` in place of a client."""

import asyncio
import io
import json
import sqlite3
import sys
from contextlib import closing
from datetime import date
from decimal import Decimal
from importlib import import_module
from pathlib import Path

import pydantic
import pytest

import quorate
from quorate.admin.object_export import export_objects
from quorate.objects.engine.json_calls import encode_call
from quorate.testing import LocalCluster


@quorate.replicated
class Book:
    opened: date = date(2030, 1, 1)
    prices: quorate.Map[int, Decimal | str] = quorate.Map()
    days: quorate.SortedMap[int, int] = quorate.SortedMap()
    notes: quorate.Log[str] = quorate.Log()

    def fill(self, count: int, text: str = "") -> None:
        for number in range(count):
            self.prices[number], self.days[-number] = text or Decimal("1.10"), number
            self.notes.append(str(number))

    def drop(self, number: int) -> None:
        del self.prices[number]

    def plan(self, count: int) -> None:
        for number in range(count):
            quorate.call_later(1000 + number, self.drop, number)


def exported(cluster):
    file, fractions = io.BytesIO(), []
    export_objects(cluster.clock.service.table, file, fractions.append)
    return [json.loads(line) for line in file.getvalue().splitlines()], fractions


class Debit(pydantic.BaseModel):
    amount: int
    pin: pydantic.SecretStr = pydantic.SecretStr("1234")
    _checked: bool = True


class Credit(Debit):
    pass


@quorate.replicated
class Ledger:
    entries: quorate.Log[Debit | Credit] = quorate.Log()

    def fill(self) -> None:
        self.entries.extend([Debit(amount=5), Credit(amount=5)])


def test_records_keep_their_class_their_secrets_and_their_private_attributes():
    (cluster := LocalCluster()).open(Ledger, "a").fill()
    fields = {"amount": 5, "pin": "1234", "_checked": True}
    values = [line["value"] for line in exported(cluster)[0] if "value" in line]
    assert values == [{"$type": "Debit", **fields}, {"$type": "Credit", **fields}]


class Open(pydantic.BaseModel, extra="allow"):
    pass


def test_an_extra_member_does_not_replace_the_class():
    @quorate.replicated
    class Inbox:
        last: Open | None = None

        def put(self, members: dict[str, str]) -> None:
            self.last = Open(**members)

    (cluster := LocalCluster()).open(Inbox, "a").put({"$type": "a", "$$type": "b"})
    assert exported(cluster)[0][0]["fields"] == {"last": {"$type": "Open", "$$type": "a", "$$$type": "b"}}


def keys_in(lines, name, field):
    return [one["key"] for one in lines if (one["name"], one.get("field")) == (name, field)]


def test_every_object_and_entry_has_a_line():
    cluster = LocalCluster()
    for number in range(205):
        cluster.open(Book, str(number)).fill(1100 if number == 150 else 1)
    cluster.open(Book, "0").plan(1100)
    cluster.open(quorate.Counter, "n").add(7)
    lines, fractions = exported(cluster)
    assert [one["name"] for one in lines if "fields" in one] == [*map(str, range(205)), "n"]
    assert lines[0]["fields"] == {"opened": "2030-01-01"}
    assert (len(lines[0]["timers"]), lines[0]["has_all_timers"]) == (1100, True)
    assert lines[1] == {"class": "Book", "name": "0", "field": "prices", "key": 0, "value": "1.10"}
    assert keys_in(lines, "150", "prices") == keys_in(lines, "150", "notes") == list(range(1100))
    assert keys_in(lines, "150", "days") == list(range(-1099, 1))
    assert (lines[-1]["class"], lines[-1]["fields"]) == ("quorate.Counter", {"total": 7})
    assert (fractions, fractions[-1]) == (sorted(fractions), 1)
    assert exported(LocalCluster()) == ([], [])


def test_a_value_may_be_larger_than_a_reply():
    cluster = LocalCluster(settings={"reply_bytes_max": 8192})
    cluster.open(Book, "b").fill(1, "x" * 9000)
    assert exported(cluster)[0][1]["value"] == "x" * 9000


def test_the_mirror_of_the_guide_resumes_where_it_stopped(monkeypatch):
    monkeypatch.syspath_prepend(Path(__file__).parents[2] / "examples")
    example, cluster = import_module("mirror"), LocalCluster()
    monkeypatch.setitem(sys.modules, "mirror", sys.modules.pop("mirror"))  # to be removed after the test
    with closing(sqlite3.connect(":memory:")) as db:
        for total in (1, 2):
            for number in range(1001):
                cluster.open(example.Stock, "main").add(str(number % 1000), number < 1000)
            with pytest.raises(RuntimeError, match="would wait for ever"):
                example.mirror(cluster, db)
            assert db.execute("select count(*), min(count), max(count) from stock").fetchone() == (1000, total, total)
        cluster.clock.service.raise_token_floor(cluster.clock.time)  # as a restore does
        with pytest.raises(quorate.CursorExpired):
            example.mirror(cluster, db)


def test_a_local_cluster_gives_receipts_that_verify(quorate_cluster):
    bob = quorate_cluster.client("bob")
    total, receipt = bob.with_receipt(quorate.call(bob.open(quorate.Counter, "n").add, 5))
    proven = quorate.verify_receipt(receipt.to_bytes(), fingerprint=quorate_cluster.fingerprint)
    assert (total, proven.result, proven.client, proven.time) == (5, "5", bob.caller, bob.now)
    with pytest.raises(KeyError) as caught:
        bob.with_receipt([quorate.call(bob.open(Book, "b").drop, 1)])
    failed = caught.value.quorate_receipt.to_bytes()
    assert quorate.verify_receipt(failed, fingerprint=bob.fingerprint, allow_failed=True).has_failed


def test_a_local_cluster_has_the_rest_of_a_client(quorate_cluster):
    async def changed(known):
        waiting = asyncio.create_task(quorate_cluster.next_answer(value, known))
        await quorate_cluster.ask_later(add, False)
        return await waiting

    add, value = (encode_call("quorate.Counter", "n", name, {}) for name in ("add", "value"))
    assert quorate_cluster.invoke(add) == (known := quorate_cluster.query(value))
    assert asyncio.run(changed(known)) == quorate_cluster.query(value) != known
    with pytest.raises(quorate.RequestRefused):
        quorate_cluster.inspect(0)
