"""`quorate.SortedMap`, judged by `sortedcontainers`."""

from contextlib import nullcontext
from copy import deepcopy
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from random import Random
from uuid import UUID

import pytest
from sortedcontainers import SortedDict

import quorate
from quorate.core.ports import Context
from quorate.objects.containers import btree, index_trees, sorted_map

PLAIN = "m: quorate.Map[int, int] = quorate.Map()"
SORTED = PLAIN.replace("Map", "SortedMap")


def zone(random):
    return timezone(timedelta(hours=random.randint(-12, 12)))


KEYS = {
    "text": lambda random: "".join(random.choices("\0\1aé\ud800\uffff😀", k=random.randrange(4))),
    "bytes": lambda random: bytes(random.choices(b"\0\1\xff", k=random.randrange(6))),
    "integer": lambda random: random.randint(-20, 20) * 10 ** random.choice((0, 1, 2, 30)),
    "decimal": lambda random: Decimal(random.randint(-120, 120)).scaleb(random.randint(-2, 2)),
    "number": lambda random: random.choice((1, 0.1, Decimal("0.10"), float("inf"))) * (random.randint(-30, 30) or 1),
    "date": lambda random: date.min + timedelta(random.randrange(3_000_000)),
    "datetime": lambda random: datetime(2030, 1, random.randint(1, 5), random.randrange(24), tzinfo=zone(random)),
    "time": lambda random: time(random.randrange(24), tzinfo=zone(random)),
    "duration": lambda random: timedelta.max / 101 * random.randint(-100, 100),
    "uuid": lambda random: UUID(int=random.getrandbits(128)),
    "tuple": lambda random: (KEYS["text"](random)[:1], (KEYS["integer"](random),), b"")[: random.randrange(4)],
}


@quorate.replicated
class Shelf:
    entries: quorate.SortedMap = quorate.SortedMap()

    def change(self, added: list, removed: list, fails: bool = False) -> None:
        self.entries.update(added)
        for key in removed:
            del self.entries[key]
        if fails:
            raise ValueError

    @quorate.reads
    def page(self, options: dict) -> list:
        return self.entries.range(**options)

    @quorate.reads
    def everything(self) -> quorate.SortedMap:
        return self.entries


@pytest.mark.parametrize("kind", KEYS)
def test_it_agrees_with_sortedcontainers(replica_of, monkeypatch, kind):
    monkeypatch.setattr(btree, "FANOUT", 4)
    random, model, shelf = Random(kind), SortedDict(), replica_of(Shelf).open(Shelf, "a")
    for step in range(120):
        added = [(KEYS[kind](random), step) for _ in range(random.randrange(8))]
        removed = random.sample(list(model), min(len(model), 12 if 60 < step < 90 else 1))
        if step % 7 == 0:
            with pytest.raises(ValueError):
                shelf.change(added, removed, True)
        else:
            shelf.change(added, removed)
            model.update(added)
            for key in removed:
                del model[key]
        start, stop, after = (random.choice([None, KEYS[kind](random), *model.keys()[9:10]]) for _ in range(3))
        limit, reverse = random.choice((None, 0, 5, 1 << 70)), random.random() < 0.5
        keys = model.irange(start, stop, (True, False), reverse)
        keys = [key for key in keys if after is None or (key < after if reverse else key > after)][:limit]
        page = shelf.page({"start": start, "stop": stop, "after": after, "limit": limit, "reverse": reverse})
        assert page == [(key, model[key]) for key in keys]
    copy = deepcopy(shelf.everything())
    assert copy.range() == list(copy.items()) == list(model.items())
    assert list(reversed(copy)) == list(reversed(model))
    assert copy.popitem() == model.popitem()


def any_key(random, depth=0):
    if depth < 2 and random.random() < 0.6:
        return tuple(any_key(random, depth + 1) for _ in range(random.randrange(4)))
    number, zone = random.randint(1, 3), random.choice((None, UTC))
    moments = datetime(2030, 1, number, tzinfo=zone), time(number, tzinfo=zone), date(2030, 1, number)
    return random.choice((number, number, number, str(number), *moments))


def is_between(start, key, stop):
    try:
        return (start is None or start <= key) and (stop is None or key < stop)
    except TypeError:
        return False


@pytest.mark.parametrize("seed", range(3))
def test_a_key_or_bound_is_refused_if_python_cannot_compare_it(seed):
    random = Random(seed)
    for _ in range(30):
        entries = quorate.SortedMap()
        for key in (any_key(random) for _ in range(40)):
            try:
                later = [one for one in entries if key <= one]
            except TypeError:
                for use in (entries.range, entries.before, entries.setdefault):
                    with pytest.raises(TypeError, match="cannot be compared"):
                        use(key)
            else:
                assert [one for one, _ in entries.range(key)] == later
                entries[key] = 0
        assert list(entries) == sorted(entries)


def test_a_range_of_format_6_has_the_keys_that_python_finds_between_its_bounds(monkeypatch):
    monkeypatch.setattr(sorted_map, "has_feature", lambda feature: feature <= 6)
    random = Random(1)
    entries = quorate.SortedMap({any_key(random): 0 for _ in range(600)})
    order = list(entries)
    for _ in range(400):
        start, stop = (random.choice((None, any_key(random), random.choice(order))) for _ in range(2))
        reverse, pages = random.random() < 0.5, []
        while page := entries.range(start, stop, limit=40, reverse=reverse, after=pages[-1] if pages else None):
            pages += (key for key, _ in page)
        assert pages == [key for key in order if is_between(start, key, stop)][:: -1 if reverse else 1]


@quorate.replicated
class Diary:
    events: quorate.SortedMap[tuple[datetime, int], str] = quorate.SortedMap()

    def add(self, when: datetime) -> None:
        self.events[when, 0] = str(when.day)

    @quorate.reads
    def between(self, start: object, stop: object) -> list[str]:
        return [text for _, text in self.events.range(start, stop)]

    @quorate.reads
    def before(self, when: datetime) -> object:
        return self.events.before((when,))

    @quorate.reads
    def everything(self) -> quorate.SortedMap:
        return self.events


def test_a_key_without_a_zone_spoils_no_range_from_format_6_on(replica_of):
    diary = (replica := replica_of(Diary)).open(Diary, "d")
    first, fifth, tenth = (datetime(2030, 1, day, tzinfo=UTC) for day in (1, 5, 10))
    replica.state_format = 5
    diary.add(fifth)
    diary.add(datetime(2030, 1, 20))
    assert diary.between(None, (tenth,)) == ["20", "5"]
    with pytest.raises(TypeError, match="cannot be compared"):
        diary.between((first,), (tenth,))
    replica.state_format = 6
    assert diary.between((first,), (tenth,)) == diary.between(None, (tenth, float("inf"))) == ["5"]
    assert diary.before(fifth) is None
    for bound in (first, (first.date(),), (fifth, "0")):
        with pytest.raises(TypeError, match="cannot be compared"):
            diary.between(bound, None)
    replica.state_format = 7
    diary.add(first)
    diary.add(datetime(2030, 1, 21))
    assert diary.between((first,), (tenth,)) == ["1", "5"]
    assert diary.between(None, None) == list(deepcopy(diary.everything()).values()) == ["20", "21", "1", "5"]


def test_a_time_without_a_zone_is_neither_a_bound_nor_a_key_beside_times_with_one(replica_of):
    diary = replica_of(Diary).open(Diary, "d")
    diary.add(aware := datetime(2030, 1, 5, tzinfo=UTC))
    for start, stop in ((datetime(2020, 1, 1),), None), ((aware,), (datetime.max,)):
        with pytest.raises(TypeError, match="a time zone only if"):
            diary.between(start, stop)
    with pytest.raises(TypeError, match="a time zone only if"):
        diary.add(datetime(2030, 1, 6))


@pytest.mark.parametrize("state_format", [6, 7])
def test_paging_after_an_absent_key_does_not_start_again(bank_of, state_format):
    bank = bank_of(PLAIN)
    bank.state_format = state_format
    bank["a"].do("self.m.update({1: 1, 3: 3})")
    with pytest.raises(KeyError) if state_format == 7 else nullcontext():
        assert bank["a"].show("self.m.after(2, 9)") == "[1, 3]"


def test_mistakes_are_refused_and_change_nothing():
    entries = quorate.SortedMap({(name, datetime(2030, 1, 1, tzinfo=UTC)): 1 for name in "abc"})
    for key in (None, ("a", frozenset()), Decimal("NaN"), "x" * 5000):
        with pytest.raises((TypeError, ValueError), match="key of"):
            entries[key] = 1
    assert len(entries) == len(entries.range()) == 3
    with pytest.raises(RuntimeError, match="during iteration"):
        list(map(entries.pop, entries))


def test_an_annotation_without_order_is_refused(quorate_cluster):
    @quorate.replicated
    class Unordered:
        entries: quorate.SortedMap[tuple[str, int | None], int] = quorate.SortedMap()

    with pytest.raises(quorate.ConfigurationError, match="have no order"):
        quorate_cluster.open(Unordered, "a")


def test_inspection_pages_in_order_past_a_removed_key(quorate_cluster):
    shelf = quorate_cluster.open(Shelf, "a")
    shelf.change([(key, 0) for key in "dcba"], [])
    first = quorate_cluster.show(shelf, limit=2)["containers"]["entries"]
    shelf.change([], ["c"])
    rest = quorate_cluster.show(shelf, field="entries", cursor=first["cursor"])["containers"]["entries"]
    assert first["entries"] + rest["entries"] == [("a", 0), ("b", 0), ("d", 0)]


@pytest.mark.parametrize("last", [SORTED, PLAIN, "n: int = 0"])
def test_a_field_changes_from_a_map_and_back_and_leaves_no_rows(bank_of, last):
    bank = bank_of(PLAIN)
    bank["a"].do("self.m.update({-n: n for n in range(200)})")
    bank.switch(SORTED)
    for path in ("ordered", "read"):
        assert bank["a"].show("self.m.range(-1)") == "[(-1, 1), (0, 0)]"
        assert bank.asked[-1] == path
    bank.switch(PLAIN)
    bank["a"].do("del self.m[-1]; self.m[7] = 7")
    bank.switch(SORTED)
    bank["a"].do("self.m[3] = 3")
    bank.restart()
    assert bank["a"].show("self.m.after(-2, 9), self.m.before(5)") == "([0, 3, 7], 3)"
    bank["a"].do("self.m = {n: n for n in range(99)}")
    bank.switch(last)
    bank.delete(bank["a"])
    bank.service.tick(Context(b"", bank.time, b"", 1))
    assert len(bank.service.table) < 8


@pytest.fixture
def tick(monkeypatch):
    """Make a map of more than ten entries a large one."""
    monkeypatch.setattr(sorted_map, "INDEXED_PER_CALL_MAX", 10)
    monkeypatch.setattr(index_trees, "ENTRIES_AT_ONCE", 5)
    return lambda bank: bank.service.tick(Context(b"", bank.time, b"", 1))


def test_a_large_map_is_indexed_by_ticks_while_it_changes(bank_of, tick):
    bank, random, model = bank_of(PLAIN), Random(1), {n * 37 % 101: n for n in range(100)}
    bank["a"].do(f"self.m.update({model})")
    bank.switch(SORTED)
    with pytest.raises(quorate.IndexNotReady):
        bank["a"].show("self.m.range()")
    with quorate.once("k"), pytest.raises(quorate.IndexNotReady):
        bank["a"].do("self.m.popitem()")
    bank.restart()
    ticks = 0
    while bank.service.next_deadline() == 0:
        removed, added = [list(model)[-1], *random.sample(list(model)[:-1], 2)], random.sample(range(200), 3)
        bank["a"].do(f"list(map(self.m.pop, {removed})); self.m.update(dict.fromkeys({added}, 0))")
        model = {key: model[key] for key in model if key not in removed} | dict.fromkeys(added, 0)
        tick(bank)
        ticks += 1
    assert ticks > 10
    with quorate.once("k"):
        bank["a"].do("self.m.popitem()")
    assert bank["a"].show("self.m.range()") == str(sorted(model.items())[:-1])


def test_a_refused_key_stops_the_indexing_until_it_is_removed(bank_of, tick):
    bank = bank_of(PLAIN.replace("[int", "[str"))
    bank["a"].do("self.m.update(dict.fromkeys(['x' * 5000, *'abcdefghijkl'], 0))")
    bank.switch(SORTED.replace("[int", "[str"))
    assert bank["a"].show("len(self.m)") == "13"
    while bank.service.next_deadline() == 0:
        tick(bank)
    with pytest.raises(ValueError, match="shorten it"):
        bank["a"].show("self.m.range()")
    bank["a"].do("del self.m['x' * 5000]")
    assert bank["a"].show("self.m.range('l')") == "[('l', 0)]"


@pytest.mark.parametrize("change", [lambda bank: bank.switch(PLAIN), lambda bank: None])
def test_an_abandoned_index_leaves_no_rows(bank_of, tick, change):
    bank = bank_of(PLAIN)
    bank["a"].do("self.m.update({n: n for n in range(200)})")
    bank.switch(SORTED)
    bank["a"].do("self.m[0] = 1")
    for _ in range(30):
        tick(bank)
    change(bank)
    bank.delete(bank["a"])
    tick(bank)
    assert (len(bank.service.table) < 8, bank.service.next_deadline()) == (True, None)


@pytest.mark.parametrize("first", [PLAIN, "m: dict[int, int] = {}"])
def test_entries_migrate_with_the_change(bank_of, first):
    bank = bank_of(first)
    bank["a"].do("self.m.update({2: 2, 1: 1})")
    bank.switch(SORTED.replace("int]", "str]") + "\n@staticmethod\ndef upgrade_m(old): return str(old)")
    assert bank["a"].show("self.m.range()") == "[(1, '1'), (2, '2')]"


def test_format_4_refuses_it(bank_of):
    bank = bank_of(PLAIN)
    bank.state_format = 4
    with pytest.raises(ValueError, match="state format 5"):
        bank.switch(SORTED)
