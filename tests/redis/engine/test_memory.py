"""`maxmemory`: which keys have to go, and what is refused when none may."""

from __future__ import annotations

from random import Random
from typing import Any

import pytest

from quorate.redis.engine import Transaction, encode_operation
from quorate.redis.engine.memory import counted_size_of
from quorate.redis.engine.paged.pages import Paged
from support.redis.random_commands import ALL_TEMPLATES, TEMPLATES, random_command
from support.redis.subjects import Subject, command

KEYS = [f"key:{number}" for number in range(200)]
OUT_OF_MEMORY = b"-OOM command not allowed when used memory > 'maxmemory'.\r\n"


def _used(subject: Subject) -> int:
    return subject.service._keyspace.memory.used


def _sum(subject: Subject) -> int:
    """The same, from the contents alone."""
    tables = [database.table for database in subject.service._keyspace.databases]
    values = ((key, table.get(key).value) for table in tables for key in table)  # type: ignore[union-attr]
    return sum(counted_size_of(key, value.copy() if isinstance(value, Paged) else value) for key, value in values)


def _left(subject: Subject) -> set[str]:
    return {key for key in KEYS if subject.ask("EXISTS", key) == b":1\r\n"}


def _fill(subject: Subject, policy: str) -> None:
    """Half of the keys expire, the later ones sooner. Then there is room for about half."""
    subject.ask("CONFIG", "SET", "maxmemory-policy", policy, "maxmemory", "1gb")
    for number, key in enumerate(KEYS):
        deadline = ["EX", 1000 - number] if number % 2 else []
        subject.ask("SET", key, "x" * 100, *deadline)


@pytest.mark.parametrize("family", ALL_TEMPLATES)
def test_the_estimate_follows_from_the_contents(family: str, subject: Subject) -> None:
    """After any commands, and at a replica that fetched the state."""
    choose = Random(family).choice
    subject.ask("SET", "before", "x" * 100)
    subject.ask("CONFIG", "SET", "maxmemory", "1gb")
    for number in range(600):
        subject.ask(*[word.encode("latin-1") for word in random_command(choose, family)])
        if number % 100 == 99:
            assert _used(subject) == _sum(subject)
    other = subject.successor()
    assert _used(other) == _sum(other) == _used(subject)
    subject.ask("SET", "a", "x" * 1000)
    subject.service.revert()
    assert _used(subject) == _sum(subject) == _used(other)


@pytest.mark.parametrize("family", ALL_TEMPLATES)
def test_existing_keys_are_counted_in_steps_while_they_change(family, subject, monkeypatch):
    """Also through a rollback and a state transfer."""
    monkeypatch.setattr("quorate.redis.engine.memory.COUNTED_A_STEP", 5)
    random = Random(family)
    for key in KEYS:
        subject.ask("SET", key, "x" * 100, database=random.randrange(2))
    subject.ask("CONFIG", "SET", "maxmemory", "1gb")
    assert _used(subject) < _sum(subject) / 10

    other = subject.successor()
    subject.service.tick(subject.context())
    subject.service.revert()
    while subject.service.next_deadline() == 0:
        words, key = random_command(random.choice, family), random.choice(KEYS)
        for replica in (subject, other):
            replica.ask(*[word.encode("latin-1") for word in words])
            replica.ask("SET", key, "short")
            replica.service.tick(replica.context())
        assert _used(other) == _used(subject)
    assert _used(subject) == _sum(subject)


def test_format_4_counts_existing_keys_at_once(monkeypatch):
    monkeypatch.setattr("quorate.redis.engine.memory.COUNTED_A_STEP", 5)
    subject = Subject(state_format=4)
    for key in KEYS:
        subject.ask("SET", key, "x")
    subject.ask("CONFIG", "SET", "maxmemory", "1gb")
    assert _used(subject) == _sum(subject)


LARGE = "0" * 100_000
TYPES = {
    "list": ("RPUSH k {0}", "LPUSH k {0}", "LTRIM k 700 -1"),
    "hash": ("HSET k {0} {0}", "HSET k 0 {0}", "HDEL k 0 1 2"),
    "set": ("SADD k {0}", "SADD k {0}", "SPOP k 700"),
    "sorted set": ("ZADD k {0} {0}", "ZADD k -1 {0}", "ZREMRANGEBYRANK k 0 900"),
    "stream": ("XADD k * f {0}", "XADD k * f {0}", "XTRIM k MAXLEN 100"),
}


@pytest.mark.parametrize("state_format", [2, 3])
@pytest.mark.parametrize("kind", TYPES)
def test_one_large_element_counts_once(kind: str, state_format: int) -> None:
    """Also in a cluster that had its limit before format 3, and after a script is undone."""
    subject, (add, add_large, trim) = Subject(state_format=state_format), TYPES[kind]
    subject.ask("CONFIG", "SET", "maxmemory", "2mb", "maxmemory-policy", "allkeys-lru")
    subject.run(b"".join(command(*add.format(number).split()) for number in range(1000)))
    subject.state_format = 3
    subject.ask("SET", "session", "x")
    before = _used(subject)
    subject.ask(*add_large.format(LARGE).split())
    assert 99_000 < _used(subject) - before < 101_000
    assert subject.ask("DBSIZE") == b":2\r\n"
    subject.service._limits = subject.service._limits._replace(work=20_000_000)
    assert b"more work" in subject.ask("EVAL", "redis.call(unpack(ARGV)) while true do end", 0, *trim.split())
    for words in (add.format(1000), trim, add.format(1001)):
        subject.ask(*words.split())
        assert _used(subject) == _sum(subject)
    assert _used(subject.successor()) == _used(subject)


@pytest.mark.parametrize("policy", ["allkeys-lru", "allkeys-lfu", "allkeys-random", "volatile-lru", "volatile-lfu"])
def test_keys_go_until_there_is_room(policy: str, subject: Subject) -> None:
    _fill(subject, policy)
    limit = _used(subject) * 3 // 4
    subject.ask("CONFIG", "SET", "maxmemory", limit)
    left = _left(subject)
    assert 0.9 * limit < _used(subject) <= limit
    assert 130 < len(left) < 160
    if policy.startswith("volatile"):
        assert set(KEYS[::2]) <= left


def test_those_go_first_that_were_changed_long_ago(subject: Subject) -> None:
    _fill(subject, "allkeys-lru")
    subject.ask("CONFIG", "SET", "maxmemory-samples", 64, "maxmemory", _used(subject) // 2)
    left = _left(subject)
    assert len(left & set(KEYS[100:])) > 80


def test_those_go_first_that_are_changed_rarely(subject: Subject) -> None:
    subject.ask("CONFIG", "SET", "maxmemory-policy", "allkeys-lfu", "maxmemory", "1gb", "maxmemory-samples", 20)
    popular = KEYS[:50]
    for key in popular * 5 + KEYS:
        subject.ask("SET", key, "x" * 100)
    subject.ask("CONFIG", "SET", "maxmemory", _used(subject) // 2)
    assert len(_left(subject) & set(popular)) > 45


def test_those_go_first_that_expire_soon(subject: Subject) -> None:
    _fill(subject, "volatile-ttl")
    subject.ask("CONFIG", "SET", "maxmemory", _used(subject) * 3 // 4)
    gone = set(KEYS) - _left(subject)
    assert gone == set(KEYS[::-2][: len(gone)]) != set()


@pytest.mark.parametrize("policy", ["allkeys-lru", "allkeys-lfu", "allkeys-random", "volatile-random", "volatile-lfu"])
def test_replicas_remove_the_same_keys(policy: str, subject: Subject) -> None:
    """Also one that fetched the state in the midst of it."""
    _fill(subject, policy)
    subject.ask("CONFIG", "SET", "maxmemory", _used(subject) * 2 // 3)
    other = subject.successor()
    for each in (subject, other):
        for number in range(100):
            each.ask("SET", f"new:{number}", "x" * 200, "EX", 100)
    assert subject.checkpoint(2) == other.checkpoint(2)
    assert len(_left(subject)) < 140


def test_a_full_server_refuses_what_redis_refuses(oracle: Any, subject: Subject) -> None:
    """Commands that may need memory, and no others."""
    choose = Random(1).choice
    for each in (oracle, subject):
        each.ask("SET", "large", "x" * 1000)
        each.ask("CONFIG", "SET", "maxmemory", 1)
    try:
        refused = set()
        for family in TEMPLATES:
            for _ in range(400):
                words = [word.encode("latin-1") for word in random_command(choose, family)]
                if words[0] in (b"FLUSHDB", b"SWAPDB", b"SELECT", b"SCAN"):
                    continue
                expected, found = oracle.ask(*words), subject.ask(*words)
                assert (found == OUT_OF_MEMORY) == (expected == OUT_OF_MEMORY), words
                refused |= {words[0]} if found == OUT_OF_MEMORY else set()
        assert len(refused) > 40
        for words in (
            ["EVAL", "return redis.call('set', 'a', 1)", 0],
            ["EVAL", "return redis.call('del', 'a')", 0],
            ["EVAL", "#!lua\nreturn redis.call('del', 'a')", 0],
            ["EVAL", "#!lua flags=no-writes\nreturn redis.call('exists', 'a')", 0],
            ["EVAL", "#!lua flags=allow-oom\nreturn redis.call('set', 'a', 1)", 0],
            ["GET", "a"],
            ["EVAL", "redis.call('del', 'a') return redis.call('set', 'b', 1)", 0],
            ["EVAL", "redis.call('del', 'none') return redis.call('set', 'b', 1)", 0],
            ["EVAL", "redis.call('get', 'b') return redis.call('set', 'b', 2)", 0],
            ["EVAL", "redis.pcall('set', 'b', 3) return redis.call('set', 'b', 2)", 0],
            ["EVAL", "redis.pcall('lpop', 'b') return redis.call('set', 'b', 2)", 0],
            ["GET", "b"],
        ):
            assert subject.ask(*words) == oracle.ask(*words), words
    finally:
        oracle.ask("CONFIG", "SET", "maxmemory", 0)


def test_a_transaction_is_refused_whole(subject: Subject) -> None:
    subject.ask("SET", "large", "x" * 1000)
    subject.ask("CONFIG", "SET", "maxmemory", 1)

    def execute(*commands: bytes) -> bytes:
        operation = Transaction(0, 2, b"".join(commands), [])
        return subject.service.execute(encode_operation(operation), subject.context())

    refused = execute(command("DEL", "large"), command("SET", "a", 1))
    assert refused == b"-EXECABORT Transaction discarded because of: " + OUT_OF_MEMORY[1:]
    for words in (("EVAL", "#!lua\nreturn 1", 0), ("XGROUP", "CREATE", "s", "g", 0, "MKSTREAM")):
        assert execute(command("DEL", "large"), command(*words)) == refused
    scripts = [command("EVAL", f"redis.call('{name}', 'a', 1)", 0) for name in ("del", "set")]
    assert execute(*scripts).startswith(b"*2\r\n$-1\r\n" + OUT_OF_MEMORY[:-2])
    assert execute(command("DEL", "large"), command("GET", "a")) == b"*2\r\n:1\r\n$-1\r\n"


@pytest.mark.parametrize("samples", [5, 64])
@pytest.mark.parametrize("every", [1, 100])
@pytest.mark.parametrize("policy", ["allkeys-lru", "allkeys-random", "volatile-lru", "volatile-lfu", "volatile-random"])
def test_making_room_looks_at_few_keys(policy, every, samples, subject, monkeypatch):
    monkeypatch.setattr("quorate.redis.engine.memory.MOST_LOOKS", 200)
    subject.run(b"".join(command("SET", key, 1, *["EX", 999] * (key % every == 0)) for key in range(5000)))
    subject.ask("CONFIG", "SET", "maxmemory", "1gb", "maxmemory-policy", policy, "maxmemory-samples", samples)
    table, asked = type(subject.service._keyspace.databases[0].table), []
    sample, limit = table.sample, _used(subject) - 45 * 350
    monkeypatch.setattr(table, "sample", lambda self, place, count: asked.append(count) or sample(self, place, count))
    subject.ask("CONFIG", "SET", "maxmemory", limit)
    assert limit - 1000 < _used(subject) <= limit
    assert 0 < sum(asked) <= 200 + 45


def test_a_script_pays_once_for_counting_a_key():
    left = []
    for limit in (0, "1gb"):
        subject = Subject()
        subject.ask("CONFIG", "SET", "maxmemory", limit, "notify-keyspace-events", "Kx")
        subject.ask("HSET", "h", *range(1000))
        subject.ask("EVAL", "for i = 1, 100 do redis.call('hincrby', 'h', 0, 1) end", 0)
        left.append(subject.service._keyspace.work.left)
    assert 0 < left[0] - left[1] <= 50_000


@pytest.mark.parametrize("seed", range(4))
def test_the_estimate_is_right_behind_scripts_and_transactions(seed, subject):
    random = Random(seed)
    subject.ask("CONFIG", "SET", "maxmemory", "1gb")
    others = [["FLUSHDB"], ["SWAPDB", "0", "1"], ["INFO", "memory"], ["PEXPIRE", "a", "1"]]
    others += [["CONFIG", "SET", "maxmemory", limit] for limit in ("0", "1gb", "1gb")]
    script = (
        "local at = 1 while ARGV[at] do redis.pcall(unpack(ARGV, at + 1, at + ARGV[at])) at = at + 1 + ARGV[at] end"
    )
    for _ in range(60):
        family = random.choice(sorted(TEMPLATES))
        lines = [random_command(random.choice, family) for _ in range(27)] + random.sample(others, 3)
        random.shuffle(lines)
        arguments = [word for words in lines[10:20] for word in (len(words), *words)]
        lines[10:20] = [["EVAL", script + random.choice(["", " string.rep('x', 1e10)"]), 0, *arguments]]
        transaction = Transaction(0, 2, b"".join(command(*words) for words in lines), [])
        subject.service.execute(encode_operation(transaction), subject.context())
        subject.time += 2000
        subject.ask("CONFIG", "SET", "maxmemory", "1gb")
        assert _used(subject) == _sum(subject)


def test_a_much_lower_limit_is_reached_bit_by_bit(subject: Subject, monkeypatch: pytest.MonkeyPatch) -> None:
    """Ticks go on with it, also when nobody sends anything."""
    monkeypatch.setattr("quorate.redis.engine.memory.REMOVED_AN_OPERATION", 10)
    _fill(subject, "allkeys-random")
    subject.ask("CONFIG", "SET", "maxmemory", _used(subject) // 2)
    ticks = 0
    while (deadline := subject.service.next_deadline()) is not None and deadline <= subject.time:
        subject.service.tick(subject.context())
        ticks += 1
    assert 2 <= ticks < 20
    assert _used(subject) <= subject.service._keyspace.memory.limit


def test_what_clients_ask_about_memory(oracle: Any, subject: Subject) -> None:
    """The words and errors of Redis, and other numbers."""
    for each in (oracle, subject):
        each.ask("SET", "a", "x")
    for words in (
        *(
            ["MEMORY", "USAGE", *rest]
            for rest in ([], ["nosuch"], ["a", "SAMPLES"], ["a", "SAMPLES", "x"], ["a", "x", 1])
        ),
        *(["MEMORY", "nosuch"], ["MEMORY"], ["MEMORY", "PURGE"]),
        *(["OBJECT", name, key] for name in ("FREQ", "IDLETIME") for key in ("a", "nosuch")),
        ["CONFIG", "SET", "maxmemory-policy", "allkeys-lfu"],
        *(["OBJECT", name, "a"] for name in ("FREQ", "IDLETIME")),
        ["CONFIG", "SET", "maxmemory-policy", "noeviction"],
    ):
        expected = oracle.ask(*words)
        follows_clock = words[:2] == ["OBJECT", "IDLETIME"] and expected.startswith(b":")
        assert subject.ask(*words) == (b":0\r\n" if follows_clock else expected), words


def test_without_a_limit_the_memory_is_estimated(subject: Subject) -> None:
    for key in KEYS * 5:
        subject.ask("SET", key, "x" * 100)
    estimate = subject.service._keyspace.memory.estimate()
    assert b"\r\nused_memory:%d\r\n" % estimate in subject.ask("INFO", "memory")
    assert abs(estimate - _sum(subject)) < _sum(subject) // 10
    assert subject.ask("MEMORY", "USAGE", KEYS[0]) == b":455\r\n"
    assert b"$13\r\ndataset.bytes\r\n:%d\r\n" % estimate in subject.ask("MEMORY", "STATS")


def test_eviction_is_due_again_after_a_rollback(subject: Subject) -> None:
    subject.ask("MSET", *(f"key:{number // 2}" for number in range(40_000)))
    subject.ask("CONFIG", "SET", "maxmemory-policy", "allkeys-lru", "maxmemory", "100kb")
    subject.checkpoint(1)
    time_of_checkpoint = subject.time
    subject.time += 5000
    subject.service.tick(subject.context())
    subject.service.revert()
    assert subject.service.next_deadline() <= time_of_checkpoint
