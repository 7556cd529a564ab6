"""The heap of deadlines is cleaned a few entries at a time."""

from random import Random

from quorate.redis.engine.deadlines import Deadlines
from quorate.redis.engine.keyspace import Keyspace


def test_the_order_is_exact_and_the_size_bounded_without_a_rebuild(monkeypatch):
    monkeypatch.setattr("quorate.redis.engine.deadlines._VOID_DEADLINES", 5)
    keyspace, random = Keyspace(), Random(0)
    monkeypatch.delattr(Deadlines, "rebuild")
    database, schedule = keyspace.databases[0], keyspace.deadlines
    for _ in range(2000):
        database.put(b"%d" % random.randrange(20), b"v", random.randrange(1, 4))
        assert len(schedule._heap) + len(schedule._old) <= 60
        if random.random() < 0.1:
            _, key = min((deadline, key) for key, deadline in database.deadlines.items())
            assert schedule.first() == (0, key)
            database.delete(key)
