"""Installing a fetched state reads only the keys of the leaves that differ."""

from unittest.mock import Mock

from quorate.services.conformance import leaves_of
from support.redis.subjects import Subject, command


def filled():
    subject = Subject(2, 4)
    subject.run(b"".join(command("SET", f"k{number}", "v", "EX", 100) for number in range(300)))
    return subject


def differing_leaves(subject, other):
    own, wanted = (leaves_of(each.service, 1, each.checkpoint(1)) for each in (subject, other))
    return {path: wanted.get(path, b"") for path in own | wanted if own.get(path) != wanted.get(path)}


def database_of(subject):
    return subject.service._keyspace.databases[0]


def test_deadlines_follow_without_a_walk_over_all_keys():
    behind, ahead = filled(), filled()
    for words in ("DEL k1", "PERSIST k2", "EXPIRE k3 5", "SET new v EX 7"):
        ahead.ask(*words.split())
    database = database_of(behind)
    database.learn, database._get = Mock(), Mock(wraps=database._get)
    behind.service.install(2, differing_leaves(behind, ahead))
    assert database.deadlines == database_of(ahead).deadlines
    assert behind.service.next_deadline() == ahead.service.next_deadline()
    assert database._get.call_count < 20
    assert not database.learn.called


def test_an_emptied_subtree_loses_its_deadlines():
    subject = filled()
    subject.service.install(1, {(0, child): b"" for child in range(100)})
    assert set(database_of(subject).deadlines) == set(database_of(subject).table) != set()
    subject.service.install(2, {(0,): b""})
    assert subject.service.next_deadline() is None


def test_a_repair_drops_the_deadline_of_a_key_that_the_table_has_lost():
    damaged, sound = filled(), filled()
    sound.ask("DEL", "k1")
    leaves = differing_leaves(damaged, sound)
    database_of(damaged).table.damage_value(b"k1", None)
    damaged.service.install(2, leaves)
    damaged.service.state_was_repaired()
    assert database_of(damaged).deadlines == database_of(sound).deadlines
