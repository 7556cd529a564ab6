"""Which keys have changed: noted while a gateway asks for it, complete, and with the source of each change."""

from __future__ import annotations

from itertools import count

import pytest

from quorate.core.ports import Context
from quorate.errors import MalformedMessage
from quorate.redis.engine import Pipeline, RedisService, Versions, changes, decode_versions, encode_operation
from quorate.redis.engine.operation import (
    Change,
    Changed,
    Changes,
    Sourced,
    Track,
    decode_changed,
    decode_operation,
    decode_position,
)

SECOND = 1_000_000
KEYS = [b"a", b"b", b"list", b"hash", b"set", b"zset", b"stream", b"bits"]


class Replica:
    """A service with a clock."""

    def __init__(self) -> None:
        self._service = RedisService()
        self.time = 1_700_000_000 * SECOND
        self._numbers = count(1)

    def execute(self, operation: bytes) -> bytes:
        self.time += 1
        number = next(self._numbers)
        return self._service.execute(operation, Context(b"c" * 32, self.time, b"s" * 32, number))

    def run(self, *commands: str, source: bytes = b"") -> bytes:
        raw = b"".join(
            b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%b\r\n" % (len(word), word) for word in words)
            for words in (command.encode().split() for command in commands)
        )
        operation = encode_operation(Pipeline(0, 2, raw))
        return self.execute(encode_operation(Sourced(source, operation)) if source else operation)

    def track(self) -> int:
        return decode_position(self.execute(encode_operation(Track())))

    def changed(self, after: int, prefixes: tuple[bytes, ...] = ()) -> Changed:
        """The answer without order."""
        context = Context(b"c" * 32, 0, b"", 0, prefixes)
        answer = self._service.query(encode_operation(Changes(after)), context)
        assert answer is not None
        return decode_changed(answer)

    def tick(self) -> None:
        self._service.tick(Context(b"c" * 32, self.time, b"s" * 32, next(self._numbers)))

    def versions(self) -> list[int]:
        return decode_versions(self.execute(encode_operation(Versions([(0, key) for key in KEYS]))))


def test_changes_are_noted_with_their_source_once_somebody_asks() -> None:
    replica = Replica()
    replica.run("SET before 1")
    start = replica.track()

    replica.run("SET a 1", "SET b 2", "GET c")
    replica.run("GET a")
    replica.run("DEL a", source=b"me")

    assert replica.changed(start) == Changed(start + 2, False, [Change(b"", [b"a", b"b"]), Change(b"me", [b"a"])])
    assert replica.changed(start, (b"b",)) == Changed(start + 2, False, [Change(b"", [b"b"])])
    assert replica.changed(start + 2) == Changed(start + 2, False, [])


def test_a_gateway_that_asked_too_late_is_told_so() -> None:
    replica = Replica()
    first = replica.track()
    replica.time += changes.TRACKED_MILLISECONDS * 1000
    replica.run("SET unseen 1")

    second = replica.track()

    assert replica.changed(first).are_missing
    assert not replica.changed(second).are_missing
    assert replica.track() == second


def test_who_fell_behind_is_told_so(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(changes, "OPERATIONS_MAX", 3)
    replica = Replica()
    start = replica.track()
    for number in range(5):
        replica.run(f"SET key{number} 1")
    assert replica.changed(start) == Changed(start + 5, True, [])
    assert len(replica.changed(start + 2).changes) == 3


def test_keys_that_expire_or_are_flushed_have_changed() -> None:
    replica = Replica()
    start = replica.track()
    replica.run("SET a 1 PX 5")
    replica.time += SECOND
    replica.tick()
    replica.run("FLUSHALL")
    replica.run("SET b 1")
    replica.run("FLUSHALL")
    assert [change.keys for change in replica.changed(start).changes] == [[b"a"], [b"a"], [b"b"], None]


@pytest.mark.parametrize(
    "command",
    [
        *("SET a 1", "INCR a", "APPEND a x", "SETRANGE a 0 x", "SETBIT bits 3 1", "BITOP NOT b a", "MSET a 1 b 2"),
        *("RENAME a b", "COPY a b", "PERSIST a", "PEXPIRE a 99999", "GETDEL a", "MOVE a 1", "GETEX a PX 99999"),
        *("RPUSH list x", "LPOP list", "LMOVE list list LEFT RIGHT", "LTRIM list 1 1", "SORT list ALPHA STORE b"),
        *("HSET hash f 1", "HDEL hash f", "HINCRBY hash f 1", "SADD set x", "SPOP set", "SMOVE set b x"),
        *("SUNIONSTORE b set", "ZADD zset 1 x", "ZPOPMIN zset", "ZUNIONSTORE b 1 zset", "GEOADD zset 1 1 x"),
        *("XADD stream * f v", "XGROUP CREATE stream g 0", "XTRIM stream MAXLEN 0", "PFADD a x", "DEL a b list"),
        *("EVAL return(redis.call('SET','b','x')) 0", "SWAPDB 0 1", "RESTORE b 0 x", "FLUSHDB"),
    ],
)
def test_whatever_has_another_version_was_noted(command: str) -> None:
    """WATCH and tracking agree on what a change is."""
    replica = Replica()
    replica.run(
        "SET a 5 PX 500000", "RPUSH list x y", "HSET hash f 1", "SADD set x", "ZADD zset 1 x", "XADD stream * f v"
    )
    start, before = replica.track(), replica.versions()

    replica.run(command)

    after = replica.versions()
    noted = [change.keys for change in replica.changed(start).changes]
    different = {key for key, old, new in zip(KEYS, before, after, strict=True) if old != new}
    assert None in noted or different <= {key for keys in noted for key in keys or ()}


def test_older_replicas_do_not_know_these_operations() -> None:
    for operation in (Track(), Changes(0), Sourced(b"", encode_operation(Pipeline(0, 2, b"")))):
        with pytest.raises(MalformedMessage, match="not a Redis operation"):
            decode_operation(encode_operation(operation), 1)
