"""Keyspace notifications beside a real redis-server: the same messages in the same order."""

from __future__ import annotations

from collections.abc import Iterator
from random import Random

import pytest

from quorate.redis.engine import encode_operation
from quorate.redis.engine.operation import Messages, decode_heard
from support.redis.listening import Follower, Listener
from support.redis.random_commands import TEMPLATES, random_command
from support.redis.subjects import Oracle, Subject, create_consumer

COMMANDS_OF_A_FAMILY = 800
_OF_CHANCE = {"SPOP", "RANDOMKEY"}


@pytest.fixture
def listener(redis_port: int, oracle: Oracle) -> Iterator[Listener]:
    listener = Listener(redis_port, oracle)
    yield listener
    oracle.ask("CONFIG", "SET", "notify-keyspace-events", "")
    listener.close()


def _set(subject: Subject, oracle: Oracle, events: str) -> Follower:
    for each in (subject, oracle):
        assert each.ask("CONFIG", "SET", "notify-keyspace-events", events) == b"+OK\r\n"
    return Follower(subject)


@pytest.mark.parametrize("family", TEMPLATES)
def test_commands_are_followed_by_the_messages_of_redis(
    family: str, oracle: Oracle, subject: Subject, listener: Listener
) -> None:
    choose = Random(family).choice
    follower = _set(subject, oracle, "KEAn")
    database = 0
    different = {}
    for _ in range(COMMANDS_OF_A_FAMILY):
        words = random_command(choose, family)
        arguments = [word.encode("latin-1") for word in words]
        if not oracle.ask(*arguments).startswith(b"-"):
            create_consumer(oracle, words)
        reply = subject.ask(*arguments, database=database)
        if words[0].upper() == "SELECT" and reply == b"+OK\r\n":
            database = int(words[1])
        expected, found = listener.heard(), follower.heard()
        if found != expected:
            different[words[0]] = words, found, expected
    assert different == {}


@pytest.mark.parametrize("events", ["KA", "E$x", "Kg", "A", "El", ""])
def test_only_the_wanted_events_are_told(events: str, oracle: Oracle, subject: Subject, listener: Listener) -> None:
    follower = _set(subject, oracle, events)
    for each in (oracle, subject):
        each.ask("SET", "a", 1)
        each.ask("RPUSH", "list", 1)
        each.ask("DEL", "a", "list")
    assert follower.heard() == listener.heard()


def test_scripts_and_transactions_tell_of_each_command(oracle: Oracle, subject: Subject, listener: Listener) -> None:
    follower = _set(subject, oracle, "KA")
    script = "redis.call('lpush', 'list', 1) redis.call('nosuch') return 1"
    for each in (oracle, subject):
        each.ask("EVAL", f"redis.call('set', 'a', 1) {script}", 0)
        each.ask("EVAL", f"redis.pcall('incr', 'list') redis.call('set', 'b', 1) {script}", 0)
    found = follower.heard()
    assert found == listener.heard()
    assert len(found) == 4


def test_keys_that_expire_are_told(subject: Subject) -> None:
    """Whether a command finds them or a tick removes them. A client sees it once."""
    subject.ask("MSET", "found", 1, "forgotten", 1)
    subject.ask("CONFIG", "SET", "notify-keyspace-events", "Ex")
    follower = Follower(subject)
    for key in ("found", "forgotten"):
        subject.ask("PEXPIRE", key, 5)
    subject.time += 6000
    subject.service.tick(subject.context())
    subject.ask("GET", "found")
    assert sorted(follower.heard()) == [
        (b"__keyevent@0__:expired", b"forgotten"),
        (b"__keyevent@0__:expired", b"found"),
    ]


def test_a_replica_that_fetched_the_state_tells_the_same(subject: Subject) -> None:
    subject.ask("CONFIG", "SET", "notify-keyspace-events", "KEA")
    other = subject.successor()
    for each in (subject, other):
        each.ask("SET", "a", 1)
    assert Follower(subject).heard() == Follower(other).heard() != []
    subject.ask("CONFIG", "SET", "notify-keyspace-events", "")
    subject.service.revert()
    follower = Follower(subject)
    subject.ask("SET", "a", 1)
    assert len(follower.heard()) == 2


def test_a_client_with_prefixes_hears_of_its_keys(subject: Subject) -> None:
    subject.ask("CONFIG", "SET", "notify-keyspace-events", "KEA")
    subject.ask("MSET", "cart:1", "", "stock", "")
    restricted = subject.context()._replace(prefixes=(b"cart:",))
    heard = decode_heard(subject.service.query(encode_operation(Messages(0)), restricted) or b"")
    assert [message.text for message in heard.messages] == [b"set", b"cart:1"]


def test_in_format_2_very_many_events_at_once_leave_the_newest(subject: Subject) -> None:
    subject.state_format = 2
    """Whoever asks for older ones is told that some are missing."""
    subject.ask("CONFIG", "SET", "notify-keyspace-events", "K$")
    subject.ask("SET", "first", "")
    subject.ask("MSET", *(f"{number}" for number in range(10_000)))
    question = encode_operation(Messages(1))
    heard = decode_heard(subject.service.query(question, subject.context()) or b"")
    assert (heard.position, heard.are_missing) == (5001, True)
    question = encode_operation(Messages(5000))
    heard = decode_heard(subject.service.query(question, subject.context()) or b"")
    assert [message.channel for message in heard.messages] == [b"__keyspace@0__:9998"]
