"""Fields of a hash expire at the agreed time, in bounded steps, and everybody who should hears of it."""

from __future__ import annotations

import time
from contextlib import closing

import pytest

from quorate.redis import rdb
from quorate.redis.engine import Pipeline, Transaction, Versions, Watched, decode_versions, encode_operation
from quorate.redis.engine.limits import EXPIRED_KEYS_A_STEP, Limits
from quorate.redis.engine.operation import Changes, Track, decode_changed, decode_position
from support.clusters import eventually
from support.redis.listening import Follower, Listener
from support.redis.migration import IN_2050
from support.redis.replies import parsed_reply
from support.redis.subjects import AGREED_TIME, Subject, command


def ask(subject, line):
    return parsed_reply(subject.ask(*line.split()))


def execute(subject, operation):
    return subject.service.execute(encode_operation(operation), subject.context())


def tick(subject):
    subject.service.tick(subject.context())


def stored(subject, key=b"h"):
    return len(subject.service._keyspace.databases[0].table.get(key).value)


def add_expiring(subject, names, milliseconds):
    pairs = (part for name in names for part in (name, "v"))
    assert subject.ask("HSETEX", "h", "PX", milliseconds, "FIELDS", len(names), *pairs) == b":1\r\n"


@pytest.fixture
def subject():
    """It has a hash with a lasting field, and one that expires after 100 ms."""
    subject = Subject()
    ask(subject, "HSET h lasting 1 brief 2")
    ask(subject, "HPEXPIRE h 100 FIELDS 1 brief")
    return subject


def test_a_field_lives_through_its_last_millisecond(subject):
    assert subject.service.next_deadline() == AGREED_TIME + 101_000
    subject.time += 100_000
    assert ask(subject, "HPTTL h FIELDS 2 lasting brief") == [-1, 0]
    subject.time += 1000
    assert (ask(subject, "HGETALL h"), ask(subject, "HRANDFIELD h -3")) == ([b"lasting", b"1"], [b"lasting"] * 3)
    tick(subject)
    assert (stored(subject), subject.service.next_deadline()) == (1, None)
    assert b"expired_subkeys:1\r\n" in subject.ask("INFO", "stats")


@pytest.mark.parametrize("line", ["HGET h brief", "HLEN h", "EXISTS h", "TYPE h", "DBSIZE", "KEYS *"])
def test_a_read_is_ordered_only_while_a_field_has_a_deadline(subject, line):
    question = encode_operation(Pipeline(0, 2, command(*line.split())))
    assert subject.service.query(question, subject.context()) is None
    ask(subject, "HPERSIST h FIELDS 1 brief")
    assert subject.service.query(question, subject.context()) == subject.ask(*line.split())


@pytest.mark.parametrize("has_lasting_field", [False, True])
def test_many_fields_are_removed_in_steps(subject, has_lasting_field):
    add_expiring(subject, range(2999), 100)
    ask(subject, "HPEXPIRE h 100 FIELDS 1 " + ("brief" if has_lasting_field else "lasting"))
    subject.time += 200_000
    assert ask(subject, "DBSIZE") == len(ask(subject, "KEYS *")) == has_lasting_field
    for left in range(3001, EXPIRED_KEYS_A_STEP, -EXPIRED_KEYS_A_STEP):
        assert stored(subject) == left
        tick(subject)
    tick(subject)
    assert (ask(subject, "HLEN h"), subject.service.next_deadline()) == (has_lasting_field, None)


def test_a_scan_misses_no_field_while_others_are_removed(subject):
    for start in range(0, 2000, 100):
        add_expiring(subject, range(start, start + 100), 10**6 if start % 200 else 100)
    subject.time += 200_000
    cursor, found = b"0", set()
    while not found or cursor != b"0":
        cursor, names = parsed_reply(subject.ask("HSCAN", "h", cursor, "COUNT", 150, "NOVALUES"))
        found.update(names)
        tick(subject)
    assert found == {b"lasting", *(b"%d" % number for number in range(2000) if number // 100 % 2)}


def test_writes_remove_as_many_expired_fields_as_they_add(subject):
    for turn in range(20):
        add_expiring(subject, range(500 * turn, 500 * turn + 500), 1)
        subject.time += 2000
    assert stored(subject) == 502


def test_the_first_deadline_in_a_large_hash_writes_one_page(subject):
    subject.ask("HSET", "large", *range(20_000))
    subject.ask("HSET", "large", "field", 1)
    subject.service.record_changes(written := {})
    subject.checkpoint(1)
    written.clear()
    ask(subject, "HEXPIRE large 10 FIELDS 1 5000")
    subject.checkpoint(2)
    assert 0 < sum(map(len, written.values())) < 2000


@pytest.mark.parametrize("is_removed", [False, True])
def test_watch_notices_an_expired_field(subject, is_removed):
    [version] = decode_versions(execute(subject, Versions([(0, b"h")])))
    watching = Transaction(0, 2, command("PING"), [Watched(0, b"h", version)])
    assert execute(subject, watching) == b"*1\r\n+PONG\r\n"
    subject.time += 200_000
    if is_removed:
        tick(subject)
    assert execute(subject, watching) == b"*-1\r\n"


def test_caches_hear_of_an_expired_field(subject):
    position = decode_position(execute(subject, Track()))
    subject.time += 200_000
    tick(subject)
    assert [change.keys for change in decode_changed(execute(subject, Changes(position))).changes] == [[b"h"]]


@pytest.mark.parametrize("fields", ["1 a", "2 a b"])
def test_the_notifications_of_expiry_are_those_of_redis(fields, newer_server):
    subject, oracle, expected = Subject(), newer_server(), []
    follower = Follower(subject)
    with closing(Listener(oracle.port, oracle)) as listener:
        for line in ("CONFIG SET notify-keyspace-events KEA", "HSET h a 1 b 2", f"HPEXPIRE h 300 FIELDS {fields}"):
            ask(subject, line), ask(oracle, line)
        subject.time += 400_000
        tick(subject)
        eventually(lambda: expected.extend(listener.heard()) or (b"__keyspace@0__:h", b"hexpired") in expected, "it")
    assert follower.heard() == expected


def test_deadlines_count_for_maxmemory_until_they_pass():
    def used():
        return subject.service._keyspace.memory.used

    subject = Subject()
    ask(subject, "CONFIG SET maxmemory 1mb maxmemory-policy volatile-ttl")
    ask(subject, "HSET h lasting 1")
    before = used()
    add_expiring(subject, range(4000), 100)
    assert subject.ask("HSETEX", "h", "FIELDS", 1, "f", "v").startswith(b"-OOM")
    subject.time += 200_000
    while subject.service.next_deadline() is not None:
        tick(subject)
    assert (used(), ask(subject, "HLEN h")) == (before, 1)


def test_a_script_that_is_undone_leaves_the_deadlines_as_they_were(subject):
    subject.service._limits = Limits(work=10**7)
    change = "redis.call('HPEXPIRE', 'h', 5, 'FIELDS', 1, 'lasting') redis.call('HPERSIST', 'h', 'FIELDS', 1, 'brief')"
    assert b"operation_work_ms" in subject.ask("EVAL", change + " redis.call('SETRANGE', 'k', 6e7, 'x')", 0)
    assert ask(subject, "HPTTL h FIELDS 2 lasting brief") == [-1, 100]
    assert subject.service.next_deadline() == AGREED_TIME + 101_000
    subject.ask("EVAL", change, 0)
    assert ask(subject, "HPTTL h FIELDS 2 lasting brief") == [5, -1]


def test_fields_keep_their_time_left_when_the_clock_is_set_back(subject):
    subject.service.time_set_back(10**9)
    subject.time -= 10**9
    subject.ask("RESTORE", "copy", 0, parsed_reply(subject.ask("DUMP", "h")))
    for key in ("h", "copy"):
        assert ask(subject, f"HPTTL {key} FIELDS 1 brief") == [100]
        assert ask(subject, f"HPEXPIRETIME {key} FIELDS 1 brief") == [subject.time // 1000 + 100]


@pytest.mark.parametrize("name", ["redis", "valkey"])
@pytest.mark.parametrize("count", [3, 700])
def test_payloads_carry_deadlines(name, count, newer_server):
    subject, oracle, names = Subject(), newer_server(name), range(count)
    subject.time = time.time_ns() // 1000
    oracle.ask("HSET", "h", *(part for each in names for part in (each, f"value {each}")))
    for each in names[1:]:
        oracle.ask("HPEXPIREAT", "h", IN_2050 + each % 7 * 10**9, "FIELDS", 1, each)
    assert subject.ask("RESTORE", "h", 0, parsed_reply(oracle.ask("DUMP", "h"))) == b"+OK\r\n"
    if name == "redis":
        assert subject.ask("OBJECT", "ENCODING", "h") == oracle.ask("OBJECT", "ENCODING", "h")
        assert oracle.ask("RESTORE", "h", 0, parsed_reply(subject.ask("DUMP", "h")), "REPLACE") == b"+OK\r\n"
    for words in (("HMGET", "h", *names), ("HPEXPIRETIME", "h", "FIELDS", count, *names)):
        assert subject.ask(*words) == oracle.ask(*words)


def test_restore_leaves_out_what_has_expired(subject):
    fields = {b"a": b"1", b"b": b"2"}
    subject.ask("RESTORE", "some", 0, rdb.dump(rdb.Hash(fields, {b"a": 5})))
    subject.ask("RESTORE", "h", 0, rdb.dump(rdb.Hash(fields, {b"a": 5, b"b": 6})), "REPLACE")
    assert (ask(subject, "HGETALL some"), ask(subject, "KEYS *")) == ([b"b", b"2"], [b"some"])


def test_format_5_refuses_a_payload_with_deadlines():
    payload = rdb.dump(rdb.Hash({b"a": b"1"}, {b"a": IN_2050}))
    reply = Subject(state_format=5).ask("RESTORE", "h", 0, payload)
    assert reply == b"-ERR quorate: cannot keep a hash with fields that expire\r\n"


def test_clearing_deadlines_is_paid_for(subject):
    def work_of_overwriting():
        subject.ask("HSET", "h", *(part for name in range(100) for part in (name, "v")))
        return Limits().work - subject.service._keyspace.work.left

    add_expiring(subject, range(100), 100)
    assert work_of_overwriting() > 3 * work_of_overwriting()
