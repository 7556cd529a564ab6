"""Differences from plain Python that generated programs have shown, each in a few lines."""

from datetime import UTC, datetime, time, timedelta, timezone
from types import SimpleNamespace
from zoneinfo import ZoneInfo

import pytest
from msgspec import UNSET

from objects.like_python.judge import outcome
from objects.like_python.pictures import picture
from objects.like_python.programs import Call
from objects.like_python.worlds import Compiled, Replicated
from quorate import Log, Map
from quorate.objects.values import codec
from quorate.objects.values.scopes import Scope

PARIS = ZoneInfo("Europe/Paris")
EAST, WEST = timezone(timedelta(hours=1)), timezone(timedelta(hours=-1))
KEYS = [
    *(datetime(2030, 10, 27, 2, 30, tzinfo=PARIS, fold=fold) for fold in (0, 1)),
    *(datetime(2030, 10, 27, hour, 30, tzinfo=UTC) for hour in (0, 1)),
    *(datetime.max.replace(tzinfo=WEST), datetime.min.replace(tzinfo=EAST)),
    *(time(1), time(1, tzinfo=PARIS), time(1, tzinfo=UTC), time(2, tzinfo=EAST), time(0, tzinfo=EAST)),
    *(
        1,
        1 + 0j,
        1j,
        b"a",
        memoryview(b"a"),
        range(0),
        range(5, 5),
        range(1),
        range(0, 1, 7),
        range(2),
        range(2**70, 2**70 + 2),
    ),
    *(UTC, timezone(timedelta(0), "Z"), EAST, PARIS, UNSET),
]


def test_a_map_has_the_keys_that_a_dict_has():
    pairs = [(key, number) for number, key in enumerate(KEYS)]
    assert picture(Map(pairs)) == picture(dict(pairs))


def test_the_views_of_a_map():
    prices = Map(a=1)
    assert prices.keys().mapping == prices.values().mapping == prices.items().mapping == {"a": 1}
    assert [item in prices.items() for item in (("a", 1), ["a", 1], 5, ())] == [True, False, False, False]


def test_update_names_the_element_that_is_no_pair():
    with pytest.raises(ValueError, match="element #1 has length 0; 2 is required"):
        Map().update([(1, 2), ()])


def test_a_log_is_changed_while_it_is_reversed():
    log = Log([1, 2, 3])
    backwards = reversed(log)
    log.append(4)
    assert next(backwards) == 3
    del log[1:]
    assert list(backwards) == []


def test_none_is_no_index():
    with pytest.raises(TypeError):
        Log().insert(None, 1)


def test_an_exception_in_two_places_stays_one():
    first, second = codec.read(codec.write([ValueError()] * 2), Scope())
    assert first is second


def cluster_of(*bodies):
    """A cluster with these versions of a class, which has the method `state`."""
    versions = [f"@replicated\nclass Thing:\n    def state(self): return vars(self)\n{body}" for body in bodies]
    return Replicated(Compiled(SimpleNamespace(seed=0, records="", versions=versions)))


def state_after(*bodies):
    """The fields of an object that is made by the first version, and used next by the last."""
    cluster, call = cluster_of(*bodies), Call("Thing", "a", "state")
    cluster.call(call)
    for version in range(1, len(bodies)):
        cluster.upgrade(version)
    return picture(dict(sorted(cluster.call(call).items())))


def test_a_stored_nan_is_found_in_its_log():
    cluster = cluster_of("    log: Log[float] = Log([float('nan')])\n    def has(self): return self.log[0] in self.log")
    assert [outcome(cluster, Call("Thing", "a", "has"))[1] for _ in range(2)] == [picture(True)] * 2


def test_a_migration_converts_nothing_that_fits():
    fields = "    cents: Decimal = 0\n    log: Log[float] = Log([3])\n"
    migrations = "    def upgrade(self, old): pass\n    @staticmethod\n    def upgrade_log(old): return old + 1"
    assert state_after(fields, fields + migrations) == picture({"cents": 0, "log": [4]})


def test_a_migration_gets_the_fields_that_were_added_while_its_object_was_not_used():
    added = "    euros: int = 5\n    log: Log[int] = Log([7])"
    last = "    cents: int = 0\n    def upgrade(self, old): self.cents = old['euros'] * 100 + old['log'][0]"
    assert state_after("", added, last) == picture({"cents": 507})


@pytest.mark.parametrize(("hint", "new", "expected"), [("int", "old * 100", 500), ("str", "str(old)", "5")])
def test_entries_that_upgrade_has_stored_go_through_later_migrations(hint, new, expected):
    upgrade = "    def upgrade(self, old): self.log = [old['euros']]\n"
    last = f"    log: Log[{hint}] = Log()\n{upgrade}    @staticmethod\n    def upgrade_log(old): return {new}"
    assert state_after("    euros: int = 5", f"    log: Log[int] = Log()\n{upgrade}", last) == picture(
        {"log": [expected]}
    )
