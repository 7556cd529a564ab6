"""A consumer of a `quorate.Log` gets each item exactly once, or `CursorExpired`."""

import asyncio
from random import Random

import pytest

import quorate
from quorate.testing import LocalCluster
from support.samples import short_and_long


@quorate.replicated
class Feed:
    items: quorate.Log[int] = quorate.Log()

    def do(self, what: str, number: int) -> None:
        if what == "append":
            self.items.append(number)
        elif what == "trim":
            del self.items[: number % 3]
        elif what == "clear":
            self.items.clear()
        elif what == "replace":
            self.items = [*self.items[-2:], number]
        elif what == "insert":
            self.items.insert(number % 4, number)
        elif what == "reverse":
            self.items.reverse()
        elif what == "swap" and self.items:
            self.items[0], self.items[-1] = self.items[-1], self.items[0]
        elif what == "edit":
            self.items[0] += 100
        elif what == "sort":
            self.items.sort(reverse=True)
        elif self.items:
            self.items.pop()

    @quorate.reads
    def since(self, cursor: quorate.Cursor | None, divisor: int = 1) -> tuple[list[int], quorate.Cursor]:
        items, cursor = self.items.since(cursor, 2)
        return [one for one in items if one % divisor == 0], cursor

    @quorate.reads
    def snapshot(self) -> tuple[list[int], quorate.Cursor, quorate.Cursor]:
        return self.items.copy(), self.items.cursor(0), self.items.cursor()


@pytest.mark.parametrize("seeds", short_and_long(range(3), range(3, 40)))
@pytest.mark.parametrize("is_orderly", [True, False])
def test_a_mirror_equals_the_log_or_has_raised(seeds, is_orderly):
    """Items are unique, so a plain list tells what the mirror may have."""
    others = [] if is_orderly else ["replace", "insert", "reverse", "swap", "sort", "pop", "delete", "restore"]
    for seed in seeds:
        random, cluster = Random(seed), LocalCluster()
        feed, mirror, appended, cursor = cluster.open(Feed, "f"), [], [], None
        for number in range(400):
            what = random.choice([*["append"] * 14, *["read"] * 12, "trim", "trim", "clear", *others])
            if what == "delete":
                cluster.delete(feed)
            elif what == "restore":
                cluster.clock.service.raise_token_floor(cluster.clock.time + number)
            elif what != "read":
                feed.do(what, number)
                appended += [number] * (what == "append")
            else:
                present, first, last = feed.snapshot()
                try:
                    page, cursor = feed.since(cursor)
                except quorate.CursorExpired:
                    assert not is_orderly or len(mirror) < len(appended) - len(present), "nothing that it lacks is gone"
                    mirror, appended, cursor = [], present, first
                    continue
                mirror += page
                assert not is_orderly or mirror == appended[: len(mirror)]
                assert len(mirror) == len(set(mirror))
                assert cursor != last or mirror[len(mirror) - len(present) :] == present


@pytest.mark.parametrize(
    ("what", "why"),
    [*((what, "order") for what in ("replace", "insert", "reverse", "swap", "sort", "pop")), ("clear", "1 item")],
)
def test_each_other_change_ends_a_cursor(quorate_cluster, what, why):
    feed = quorate_cluster.open(Feed, "f")
    for number in range(3):
        feed.do("append", number)
    _, cursor = feed.since(None)
    feed.do("edit", 0)
    assert feed.since(cursor)[0] == [2]
    feed.do(what, 1)
    with pytest.raises(quorate.CursorExpired, match=why):
        feed.since(cursor)


def test_a_cursor_knows_its_log_and_its_cluster(quorate_cluster):
    feed, other = (quorate_cluster.open(Feed, name) for name in "fo")
    for one in (feed, other):
        one.do("append", 1)
    _, cursor = feed.since(None)
    with pytest.raises(quorate.CursorExpired, match="another log"):
        other.since(cursor)
    quorate_cluster.delete(feed)
    feed.do("append", 1)
    with pytest.raises(quorate.CursorExpired, match="was deleted"):
        feed.since(cursor)
    _, cursor = feed.since(None)
    quorate_cluster.clock.service.raise_token_floor(quorate_cluster.clock.time)
    with pytest.raises(quorate.CursorExpired, match="restored"):
        feed.since(cursor)
    with pytest.raises(ValueError, match="no cursor"):
        feed.since("1")


def test_a_log_of_format_6_can_be_followed_after_the_upgrade_and_leaves_no_row(replica_of):
    feed = (replica := replica_of(Feed)).open(Feed, "f")
    replica.state_format = 6
    feed.do("append", 1)
    with pytest.raises(NotImplementedError, match="quorate upgrade"):
        feed.since(None)
    replica.state_format = 7
    page, cursor = feed.since(None)
    feed.do("clear", 0)
    feed.do("append", 2)
    assert (page, feed.since(cursor)[0]) == ([1], [2])
    feed.do("clear", 0)
    replica.delete(feed)
    assert not [key for key in replica.service.table if key.startswith(b"Feed/")]


def test_a_tail_goes_on_past_filtered_pages_and_after_a_timeout(quorate_cluster):
    feed = quorate_cluster.open(Feed, "f")
    for number in (1, 2, 5):
        feed.do("append", number)
    pages = quorate_cluster.tail(feed.since, None, 5, timeout=1)
    assert [next(pages)[0], next(pages)[0]] == [[], [5]]
    with pytest.raises(quorate.WatchTimeout):
        next(pages)
    feed.do("append", 10)
    assert asyncio.run(next_of(pages))[0] == [10]


async def next_of(pages):
    return await anext(pages)
