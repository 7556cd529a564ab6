"""Calls between objects, timers, and the work that replicas do between requests."""

from dataclasses import field
from datetime import timedelta
from random import Random

import pytest

import quorate
from quorate.backup.gathering import digest_of, nodes_of
from quorate.core.guard import Guard
from quorate.core.penalties import CONCURRENT_CALLS, Penalties
from quorate.core.ports import Context
from quorate.messages.tree import NodeKind
from quorate.objects.engine.service import ObjectsService
from quorate.objects.rows import MemoryRows
from quorate.objects.storage import timers
from quorate.testing import LocalCluster
from support.objects.replica import Replica


@quorate.replicated
class Purse:
    coins: int = 10
    rung: list[str] = field(default_factory=list)
    many: quorate.Map[int, int] = quorate.Map()
    items: quorate.Log[int] = quorate.Log()

    def add(self, coins: int) -> None:
        if self.coins + coins < 0:
            raise ValueError(f"{quorate.name_of(self)} has too little")
        self.coins += coins

    def pay(self, to: str, coins: int) -> None:
        quorate.open_object(Purse, to).add(coins)
        self.add(-coins)

    def share(self, other: str) -> None:
        quorate.open_object(Purse, other).rung = self.rung

    def set(self, seconds: float, word: str, of: str = "") -> int:
        return quorate.call_later(seconds, (quorate.open_object(Purse, of) if of else self)._ring, word)

    def set_and_fail(self) -> None:
        self.set(1, "never")
        self.add(-1000)

    def cancel(self, timer: int) -> bool:
        return quorate.cancel_call(timer)

    def _ring(self, word: str) -> None:
        self.rung.append(word.replace("caller", quorate.caller()[:2]))
        if word == "fail":
            raise KeyError(word)
        if word == "again":
            quorate.call_at(quorate.now() - timedelta(days=1), self._ring, word)

    def fill(self, count: int) -> None:
        self.many.update((number, number) for number in range(count))
        self.items.extend(range(count))

    @quorate.reads
    def with_other(self, name: str) -> int:
        return self.coins + quorate.open_object(Purse, name).coins

    @quorate.reads
    def steal(self, name: str) -> None:
        quorate.open_object(Purse, name).coins -= 1

    @quorate.reads
    def state(self) -> tuple[int, list[str], int]:
        return self.coins, self.rung, len(self.many) + len(self.items)


@pytest.fixture
def replica():
    return Replica(Purse)


def tick(replica, seconds):
    replica.time += round(seconds * 10**6)
    if (deadline := replica.service.next_deadline()) is not None and deadline <= replica.time:
        replica.service.tick(Context(b"", replica.time, b"s" * 32, replica.number))


def test_a_call_changes_all_of_its_objects_or_none(replica):
    a, b = replica.open(Purse, "a"), replica.open(Purse, "b")
    a.pay("b", 3)
    a.pay("a", 3)
    with pytest.raises(ValueError, match="a has too little"):
        a.pay("b", 8)
    assert (a.state()[0], b.state()[0], replica.names(Purse)) == (7, 13, ["a", "b"])


def test_a_read_may_look_at_other_objects_and_change_none(replica):
    a = replica.open(Purse, "a")
    assert (a.with_other("b"), replica.names(Purse), replica.asked) == (20, [], ["read", "read"])
    with pytest.raises(TypeError, match="changes the object"):
        a.steal("b")


def test_one_list_in_two_objects_is_refused(replica):
    with pytest.raises(TypeError, match=r"one list is stored both in .* store a copy"):
        replica.open(Purse, "a").share("b")


def test_a_client_with_prefixes_reaches_other_objects_through_methods_only(replica):
    replica.prefixes = (b"Purse/a",)
    replica.open(Purse, "a").pay("b", 1)
    with pytest.raises(PermissionError):
        replica.open(Purse, "b").add(1)


def test_timers_run_once_in_the_order_of_their_times(replica):
    a, b = replica.open(Purse, "a"), replica.open(Purse, "b")
    numbers = [a.set(2, "late"), a.set(1, "cancelled"), a.set(1, "early"), a.set(1, "caller", of="b")]
    with pytest.raises(ValueError, match="too little"):
        a.set_and_fail()
    assert [a.cancel(numbers[1]), a.cancel(numbers[1])] == [True, False]
    tick(replica, 0.9)
    assert a.state()[1] == []
    for _ in range(2):
        tick(replica, 5)
        assert (a.state()[1], b.state()[1]) == (["early", "late"], [b"c".hex()])
    assert (replica.service.next_deadline(), a.cancel(numbers[0])) == (None, False)


def test_a_timer_that_raises_changes_nothing_and_is_logged(replica, caplog):
    a = replica.open(Purse, "a")
    a.set(1, "fail")
    a.set(2, "next")
    tick(replica, 3)
    assert (a.state()[1], replica.service.next_deadline()) == (["next"], None)
    assert [record.fields for record in caplog.records] == [
        {"timer": "Purse._ring of 'a'", "problem": "KeyError: 'fail'"}
    ]


def test_a_timer_that_sets_itself_keeps_nobody_waiting(replica):
    a, b = replica.open(Purse, "a"), replica.open(Purse, "b")
    a.set(0, "again")
    b.set(0.5, "other")
    tick(replica, 1)
    assert (a.state()[1], b.state()[1]) == (["again"], ["other"])


def test_a_key_without_concurrent_calls_fires_one_timer_in_a_tick_and_delays_nobody_else():
    cluster, guard = LocalCluster(), Guard(penalties := Penalties())
    slow, other = cluster.client("slow").open(Purse, "p"), cluster.open(Purse, "p")
    for seconds, word in ((3, "c"), (2, "b"), (1, "a")):
        slow.set(seconds, word)
    other.set(4, "other")
    service, now = cluster.clock.service, cluster.clock.time + 5_000_000
    penalties.note_drop(next(timers.some(service.table, 1)).client, [CONCURRENT_CALLS], now, spares_first=False)
    service.follow_positions(guard)
    for tick, rung in enumerate((["a", "other"], ["a", "other", "b"], ["a", "other", "b", "c"])):
        service.tick(Context(b"", now + 1000 * tick, bytes(32), 100 + tick, (), cluster.clock.state_format))
        guard.served.clear()
        assert cluster.show(other)["fields"]["rung"] == rung


def test_timers_end_with_their_object(replica):
    a = replica.open(Purse, "a")
    a.set(1, "old")
    replica.delete(a)
    a.set(2, "new")
    tick(replica, 3)
    assert a.state()[1] == ["new"]


def test_the_timer_of_a_deleted_object_is_cancelled_already(replica):
    a = replica.open(Purse, "a")
    number = a.set(1, "old")
    replica.delete(a)
    assert a.cancel(number) is False


def test_a_timer_that_is_undone_runs_again_and_once(replica):
    a = replica.open(Purse, "a")
    a.set(1, "x")
    replica.service.checkpoint(1)
    tick(replica, 2)
    replica.service.revert()
    tick(replica, 0)
    assert a.state()[1] == ["x"]


@pytest.mark.parametrize("seed", range(5))
def test_the_heap_gives_what_sorting_gives(seed):
    random, rows, expected = Random(seed), MemoryRows(), {}
    for step in range(600):
        if random.random() < 0.6:
            due = random.randrange(50)
            expected[timers.add(rows, due, timers.Timer("", "", "", b"", b"", step))] = due, step
        elif expected:
            number = random.choice([random.choice(list(expected)), min(expected, key=expected.get)])
            assert timers.remove(rows, number).life == expected.pop(number)[1]
        assert timers.next_due(rows) == min((due for due, _ in expected.values()), default=None)
    assert [timers.take_due(rows, 50)[1].life for _ in expected] == [step for _, step in sorted(expected.values())]
    assert list(rows._rows) == [b"\0timer numbers"]


def test_large_containers_are_deleted_a_little_at_a_time(replica):
    a, table = replica.open(Purse, "a"), replica.service.table
    a.fill(5000)
    sizes = [len(table)]
    replica.delete(a)
    a.fill(3)
    while replica.service.next_deadline() is not None:
        sizes.append(len(table))
        tick(replica, 0)
    assert max(map(int.__sub__, sizes, [*sizes[1:], len(table)])) <= 2010
    assert (a.state()[2], len(table) < 20) == (6, True)


def test_a_list_of_names_goes_on_after_one_that_is_deleted(replica):
    for name in "abcde":
        replica.open(Purse, name).add(1)
    for name in "cb":
        replica.delete(replica.open(Purse, name))
    replica.open(Purse, "b").add(1)
    assert replica.names(Purse, after="c") == ["d", "e", "b"]
    with pytest.raises(LookupError, match="list the names from the beginning"):
        replica.names(Purse, after="never")


def timer_count(replica):
    return sum(timers.awaited(replica.service.table).values())


@pytest.mark.parametrize(("state_format", "counts"), [(4, [8, 8, 8]), (5, [5, 2, 1])])
def test_a_deletion_removes_timers_a_few_at_a_time(replica, monkeypatch, state_format, counts):
    monkeypatch.setattr(timers, "_SWEPT_MAX", 3)
    replica.state_format, a = state_format, replica.open(Purse, "a")
    for _ in range(7):
        a.set(1000, "old")
    replica.delete(a)
    a.set(1000, "new")
    for count in counts:
        assert timer_count(replica) == count
        tick(replica, 0)


@pytest.mark.parametrize("seed", range(5))
def test_no_timer_outlasts_its_object_through_an_upgrade_and_restarts(monkeypatch, seed):
    monkeypatch.setattr(timers, "_SWEPT_MAX", 2)
    roots = []
    for has_restarts in (False, True):
        random, replica, owners = Random(seed), Replica(Purse), {}
        for step in range(1, 200):
            replica.state_format = 4 if step < 120 else 5
            purse, choice = replica.open(Purse, name := random.choice("abcdef")), random.random()
            if choice < 0.7:
                owners[purse.set(random.randrange(1000, 2000) - 5 * step, "x")] = name
            elif choice < 0.9:
                number = random.randrange(step)
                assert purse.cancel(number) == bool(owners.pop(number, None))
            else:
                replica.delete(purse)
                owners = {number: owner for number, owner in owners.items() if owner != name}
            tick(replica, 0)
            if has_restarts and step % 25 == 0:
                nodes = nodes_of(replica.service, step, digest_of(replica.service, step))
                replica.service = ObjectsService(replica.class_infos)
                replica.service.install(step, {node.path: node.data for node in nodes if node.kind is NodeKind.LEAF})
        while replica.service.next_deadline() == 0:
            tick(replica, 0)
        assert timer_count(replica) == len(owners)
        roots.append(digest_of(replica.service, 200))
        for name in "abcdef":
            own = {number for number, owner in owners.items() if owner == name}
            found, is_complete = timers.of_object(replica.service.table, f"Purse/{name}".encode(), len(own))
            assert ({number for _, number, _ in found}, is_complete) == (own, True)
        tick(replica, 2000)
        assert sum(key.startswith(b"\0timer") for key in replica.service.table) == 2, "only two counters stay"
    assert roots[0] == roots[1]
