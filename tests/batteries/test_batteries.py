"""The replicated classes that come with Quorate."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import pytest

import quorate
from quorate.testing import LocalCluster

SECOND = 1_000_000


@dataclass
class Job:
    """An item of a queue."""

    name: str
    size: int = 1


def test_dict_set_and_counter(replica_of: Callable[..., Any]) -> None:
    replica = replica_of(quorate.Dict, quorate.Set, quorate.Counter)
    prices = replica.open(quorate.Dict[str, int], "prices")
    assert [prices.set("b", 1), prices.set("a", 2), prices.get("b"), prices.get("c")] == [None, None, 1, None]
    assert prices.items() == [("b", 1), ("a", 2)]
    assert [prices.compare_and_set("b", 1, 3), prices.compare_and_set("b", 1, 4)] == [True, False]
    assert prices.compare_and_set("c", None, 5)
    assert [prices.delete("b"), prices.delete("b"), prices.size()] == [True, False, 2]
    names = replica.open(quorate.Set[str], "names")
    assert [names.add("z"), names.add("a"), names.add("z"), names.has("a")] == [True, True, False, True]
    assert (names.items(), names.remove("z"), names.size()) == (["z", "a"], True, 1)
    visits = replica.open(quorate.Counter, "visits")
    assert [visits.add(), visits.add(5), visits.value()] == [1, 6, 6]


def test_a_lock_ends_by_agreed_time_and_its_tokens_grow(replica_of: Callable[..., Any]) -> None:
    replica = replica_of(quorate.Lock)
    lock = replica.open(quorate.Lock, "job")
    first = lock.acquire(10)
    assert lock.acquire(10) is None
    replica.time += 9 * SECOND
    assert lock.renew(first.token, 10).until > first.until
    replica.time += 9 * SECOND
    assert lock.acquire(10) is None
    replica.time += 2 * SECOND
    second = lock.acquire(10)
    assert second.token > first.token
    assert [lock.release(first.token), lock.renew(first.token, 5), lock.release(second.token)] == [False, None, True]
    assert lock.acquire(1).token > second.token


def test_a_semaphore_has_so_many_places(replica_of: Callable[..., Any]) -> None:
    replica = replica_of(quorate.Semaphore)
    semaphore = replica.open(quorate.Semaphore, "s")
    semaphore.resize(2)
    first, second = semaphore.acquire(10), semaphore.acquire(20)
    assert semaphore.acquire(10) is None
    replica.time += 11 * SECOND
    assert semaphore.acquire(10).token > second.token
    assert [semaphore.release(first.token), semaphore.release(second.token)] == [False, True]
    with pytest.raises(ValueError, match="at least one place"):
        semaphore.resize(0)


def test_there_is_one_leader_at_a_time(replica_of: Callable[..., Any]) -> None:
    replica = replica_of(quorate.Election)
    election = replica.open(quorate.Election, "e")
    assert [election.stand("a", 10).name, election.stand("b", 10).name, election.stand("a", 10).term] == ["a", "a", 1]
    assert [election.resign("b"), election.resign("a")] == [False, True]
    assert (election.stand("b", 10).name, election.stand("b", 10).term) == ("b", 2)
    replica.time += 11 * SECOND
    assert (election.stand("a", 10).name, election.stand("a", 10).term) == ("a", 3)


def test_an_item_that_is_not_done_in_time_comes_back(replica_of: Callable[..., Any]) -> None:
    replica = replica_of(quorate.Queue)
    queue = replica.open(quorate.Queue[Job], "jobs")
    assert [queue.put(Job("one")), queue.put(Job("two", 2))] == [1, 2]
    first, second = queue.take(10), queue.take(10)
    assert (first.item, second.item) == (Job("one"), Job("two", 2)), "items have their own type"
    assert queue.take(10) is None
    assert queue.done(second.number)
    replica.time += 11 * SECOND
    assert not queue.done(first.number), "somebody else may have it"
    for tries in range(2, 6):
        again = queue.take(10)
        assert (again.id, again.tries) == (1, tries)
        replica.time += 11 * SECOND
    assert queue.take(10) is None
    assert (queue.failed(), queue.size()) == ([(1, Job("one"))], 0)
    assert [queue.retry(1), queue.retry(1), queue.take(10).tries] == [True, False, 1]


def test_tokens_and_terms_leap_over_a_restore(replica_of: Callable[..., Any]) -> None:
    """Also those of objects that the backup does not know, and the term of a leader that is still in office."""
    replica = replica_of(quorate.Lock, quorate.Semaphore, quorate.Election)
    ways: list[Callable[[str], int]] = [
        lambda name: replica.open(quorate.Lock, name).acquire(0).token,
        lambda name: replica.open(quorate.Semaphore, name).acquire(1e-6).token,
        lambda name: replica.open(quorate.Election, name).stand("a", 0).term,
    ]
    lasting = replica.open(quorate.Election, "lasting")
    assert [way("known") for way in ways] + [lasting.stand("a", 60).term] == [1, 1, 1, 1]

    replica.service.raise_token_floor(1000)
    replica.service.raise_token_floor(10)

    for name in ("known", "unknown"):
        assert [(way(name), way(name)) for way in ways] == [(1001, 1002)] * 3
    assert [lasting.stand("a", 60).term for _ in range(2)] == [1001, 1001]


def test_nothing_that_was_granted_before_a_restore_is_confirmed(replica_of: Callable[..., Any]) -> None:
    """Somebody else may have had it in the history that was lost."""
    replica = replica_of(quorate.Lock, quorate.Semaphore, quorate.Election)
    lock, semaphore = replica.open(quorate.Lock, "l"), replica.open(quorate.Semaphore, "s")
    left, watched = replica.open(quorate.Election, "left"), replica.open(quorate.Election, "watched")
    assert [lock.acquire(60).token, semaphore.acquire(60).token, left.stand("a", 60).term] == [1, 1, 1]
    before = watched.stand("a", 60)

    replica.service.raise_token_floor(1000)

    assert [lock.renew(1, 60), lock.acquire(60), semaphore.acquire(60)] == [None] * 3
    assert [lock.release(1), semaphore.release(1), left.resign("a")] == [False] * 3
    assert [lock.acquire(60).token, semaphore.acquire(60).token, left.stand("b", 60).term] == [1001] * 3
    assert lock.renew(1001, 60).token == 1001
    assert [lock.release(1001), semaphore.release(1001), left.resign("b")] == [True] * 3
    seen = watched.stand("b", 600)
    assert (seen.name, seen.term, seen.until, watched.stand("a", 60).term) == ("a", 1001, before.until, 1001)


def test_no_number_of_an_item_comes_again_after_a_restore(replica_of: Callable[..., Any]) -> None:
    """A worker that finishes an item of the lost history must not remove another one."""
    assert quorate.Queue().put("in a unit test") == 1
    replica = replica_of(quorate.Queue)
    queue = replica.open(quorate.Queue[str], "q")
    assert queue.put("old") == 1
    replica.service.raise_token_floor(1000)
    assert queue.put("new") == 1001
    old, new = queue.take(60), queue.take(60)
    assert [(old.item, old.id), (new.item, new.number)] == [("old", 1), ("new", 1001)]
    assert [queue.done(2), queue.done(1), queue.done(old.number), queue.size()] == [False, False, True, 1]


@quorate.replicated
class Export:
    def start(self, size: int) -> None:
        quorate.open_object(quorate.Queue, "jobs").put(["x" * size])


def test_a_queue_refuses_an_item_that_no_reply_could_deliver(replica_of: Callable[..., Any]) -> None:
    replica = replica_of(quorate.Queue, Export)
    replica.service.reply_bytes_max = 4096
    export, jobs = replica.open(Export, "e"), replica.open(quorate.Queue, "jobs")
    refusals, sizes = [], range(3700, 4200, 20)
    for size in sizes:
        try:
            export.start(size) if size % 40 else jobs.put(["x" * size])
        except ValueError as error:
            refusals.append(str(error))
        else:
            assert jobs.done(jobs.take(30).number)
        assert jobs.size() == 0
    assert 0 < len(refusals) < len(sizes)
    assert all("put its key" in one for one in refusals)


@quorate.replicated
class Settings(quorate.Dict[str, str | None]):
    @quorate.reads
    def get(self, key: str) -> str | None:
        value = None if key == "password" or key not in self else self[key]
        return value and value.upper()


@pytest.mark.parametrize("is_multi_party", [False, True])
def test_a_subscript_shows_no_value_that_an_overriding_get_hides(is_multi_party: bool) -> None:
    settings = LocalCluster(settings={"multi_party": is_multi_party}).open(Settings, "s")
    settings["password"], settings["colour"], settings["size"] = "secret", "red", None
    assert (settings["colour"], settings["size"]) == ("RED", None)
    for key in ("password", "absent"):
        with pytest.raises(KeyError):
            settings[key]
