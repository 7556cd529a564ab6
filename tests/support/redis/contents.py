"""Keys of all types, small and large, and the commands that make them in a Redis server.

Redis packs small values, and each version does it in another way. So these contents show every form in which a version
writes values. `redis-6.2.rdb` and `redis-7.2.rdb` were saved by redis-server 6.2.6 and 7.2.11 after these commands.
`redis-8.8.rdb` and `valkey-9.1.rdb` were saved by redis-server 8.8.0 and valkey-server 9.1.0 after these and
`NEWER_COMMANDS`, of which Valkey refuses some.
"""

from __future__ import annotations

from collections.abc import Iterator
from math import inf

from quorate.redis.rdb import Group, Hash, List, Pending, Set, SortedSet, Stream, Value

_NUMBERS = [0, 1, 12, 13, 127, 128, 4095, 4096, 32767, 32768, 8388607, 8388608, 2**31 - 1, 2**31, 2**63 - 1]
_INTEGERS = sorted({sign * number for number in _NUMBERS for sign in (1, -1)})
_TEXTS = [b"", b"007", b"-0", b"text", b"x" * 63, b"x" * 64, bytes(range(256)) * 2, b"long " * 1000]
_ELEMENTS = [*(b"%d" % number for number in _INTEGERS), *_TEXTS]
_MANY = [b"element %d" % number for number in range(600)]


def _scores(members: list[bytes]) -> dict[bytes, float]:
    return {member: number / 8 - 2 for number, member in enumerate(members)}


VALUES: dict[bytes, Value] = {
    **{b"string %d" % number: text for number, text in enumerate(_ELEMENTS)},
    b"list": List(_ELEMENTS),
    b"large list": List([*_MANY, b"z" * 10_000, *_MANY]),
    b"integers": Set([b"%d" % number for number in _INTEGERS]),
    b"small integers": Set([b"-5", b"7"]),
    b"set": Set([b"a", b"b", b"3"]),
    b"large set": Set(_MANY),
    b"hash": Hash({b"name": b"value", b"5": b"-300", b"": b""}),
    b"large hash": Hash({element: element[::-1] for element in _MANY}),
    b"sorted set": SortedSet({b"a": 1.5, b"b": -inf, b"c": inf, b"7": 100.0, b"d": 0.1}),
    b"large sorted set": SortedSet(_scores(_MANY)),
    b"empty stream": Stream([], (5, 1), (0, 0), 0, []),
    b"stream": Stream(
        [
            ((7, 9), [b"f", b"1", b"g", b"two"]),
            ((7, 12), [b"f", b"3", b"g", b""]),
            ((2**40, 0), [b"other", b"x" * 100]),
        ],
        (2**40, 0),
        (7, 10),
        4,
        [
            Group(b"idle", (0, 0), None, {}, []),
            Group(b"workers", (7, 12), None, {b"ann": 0, b"bob": 0}, [Pending((7, 9), b"ann", 5000, 3)]),
        ],
    ),
    b"large stream": Stream(
        [((1, number), [b"f", b"%d" % number]) for number in range(1, 301)], (1, 300), (0, 0), 300, []
    ),
}

NEWER_COMMANDS = [
    *("HSET expiring a 1 b 2", "HPEXPIREAT expiring 2524608000000 FIELDS 1 b", "PEXPIREAT expiring 2524608000001"),
    *(f"HSET long-expiring a 1 b {'x' * 70}", "HPEXPIREAT long-expiring 2524608000000 FIELDS 1 b"),
    *("HSET persisted a 1", "HPEXPIREAT persisted 2524608000000 FIELDS 1 a", "HPERSIST persisted FIELDS 1 a"),
    *("XADD released 1-1 f v", "XGROUP CREATE released g 0", "XREADGROUP GROUP g c STREAMS released >"),
    *("XNACK released g FAIL IDS 1 1-1", "XADD idempotent IDMP producer id * f v"),
    *(f"ARSET array 0 text 1 3.5 {'x' * 20}", "ARINSERT array y", "VADD vectors VALUES 2 1 1 element"),
    *("PFADD visitors a b c", "PFCOUNT visitors"),
]
EXPIRING = {
    b"expiring": Hash({b"a": b"1", b"b": b"2"}, {b"b": 2524608000000}),
    b"long-expiring": Hash({b"a": b"1", b"b": b"x" * 70}, {b"b": 2524608000000}),
}
UNSUPPORTED = {
    "valkey": {},
    "redis": {b"released": "XNACK", b"idempotent": "IDMP", b"array": "array", b"vectors": "vectorset"},
}
"""For each server the keys of these commands that cannot be kept, and a part of the reason."""


def commands_for(key: bytes, value: Value) -> Iterator[list[bytes]]:
    """The commands that make a key with this value in an empty server."""
    match value:
        case List(elements):
            yield [b"RPUSH", key, *elements]
        case Set(members):
            yield [b"SADD", key, *members]
        case Hash(fields):
            yield [b"HSET", key, *(part for pair in fields.items() for part in pair)]
        case SortedSet(scores):
            yield [b"ZADD", key, *(part for member, score in scores.items() for part in (repr(score).encode(), member))]
        case Stream():
            yield from _commands_for_stream(key, value)
        case _:
            yield [b"SET", key, value]


def _commands_for_stream(key: bytes, stream: Stream) -> Iterator[list[bytes]]:
    deleted = [(stream.deleted, [b"gone", b""])] if stream.deleted != (0, 0) else []
    for identity, fields in sorted(stream.entries + deleted):
        yield [b"XADD", key, b"%d-%d" % identity, *fields]
    if not stream.entries:
        yield [b"XGROUP", b"CREATE", key, b"x", b"0", b"MKSTREAM"]
        yield [b"XGROUP", b"DESTROY", key, b"x"]
        yield [b"XSETID", key, b"%d-%d" % stream.last]
    if deleted:
        yield [b"XDEL", key, b"%d-%d" % stream.deleted]
    for group in stream.groups:
        yield [b"XGROUP", b"CREATE", key, group.name, b"%d-%d" % group.last]
        for consumer in group.consumers:
            yield [b"XGROUP", b"CREATECONSUMER", key, group.name, consumer]
        for entry in group.pending:
            identity, delivered, deliveries = (
                b"%d-%d" % entry.identity,
                b"%d" % entry.delivered,
                b"%d" % entry.deliveries,
            )
            options = [b"TIME", delivered, b"RETRYCOUNT", deliveries, b"FORCE", b"JUSTID"]
            yield [b"XCLAIM", key, group.name, entry.consumer, b"0", identity, *options]


def comparable(value: Value) -> Value:
    """The value, but for what differs from server to server: the order in sets, and when a consumer was seen. The first
    versions of Redis also do not say which entry was deleted last, or how many there were."""
    match value:
        case Set(members):
            return Set(sorted(members))
        case Stream(groups=groups):
            forgetful = [
                group._replace(consumers=dict.fromkeys(sorted(group.consumers), 0), read=None) for group in groups
            ]
            return value._replace(groups=sorted(forgetful), deleted=(0, 0), added=0)
    return value
