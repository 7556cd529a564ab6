"""The operations that simulated clients send to Redis."""

from __future__ import annotations

from random import Random
from typing import Final

from quorate.redis.engine import Pipeline, Transaction, Versions, encode_command, encode_operation
from quorate.redis.engine.operation import Changes, Messages, Question, Tails, Track

_COMMANDS: Final = (
    *("SET k v", "SET k v PX 50", "GET k", "DEL k", "APPEND k v", "STRLEN k", "INCRBY n 3", "GETSET k v"),
    *("LPUSH l v", "RPUSH l v", "LPOP l", "RPOP l", "LRANGE l 0 -1", "SADD s v", "SREM s v", "SMEMBERS s", "SPOP s"),
    *("HSET h v v", "HDEL h v", "HGETALL h", "ZADD z 2 v", "ZINCRBY z 1 v", "ZRANGE z 0 -1", "ZPOPMIN z"),
    *("PEXPIRE l 20", "TTL l", "EXPIRE h 1", "PERSIST h", "RENAME k c", "TYPE k", "DBSIZE", "RANDOMKEY", "SCAN 0"),
    *("BLPOP l 0", "BRPOP l 0", "BLMOVE l m LEFT RIGHT 0", "BZPOPMIN z 0", "XADD x * v v", "XREAD STREAMS x 0-0"),
    *("HSETEX h PX 50 FIELDS 2 v v v v", "HPEXPIRE h 900 FIELDS 2 v v", "HGETEX h PERSIST FIELDS 1 v", "HLEN h"),
    *("HPTTL h FIELDS 1 v", "HGETDEL h FIELDS 1 v", "MSETEX 2 k v c v PX 50", "SET k v IFEQ v", "DELEX k IFEQ v"),
    *("PUBLISH news v", "PUBLISH news v", "SWAPDB 0 1", "CONFIG SET notify-keyspace-events KEA"),
    *("CONFIG SET maxmemory 3kb", "CONFIG SET maxmemory-policy allkeys-lru", "CONFIG SET maxmemory-policy allkeys-lfu"),
)
"""Command templates for every data type, including expiry and randomness. `v` stands for one of a few values.

Blocking commands return at once, since retrying is the gateway's job. The settings trigger eviction and notifications.
"""
_SCRIPTS: Final = (
    "return redis.call('INCRBY', KEYS[1], ARGV[1])",
    "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0",
    "redis.call('SET', KEYS[1], redis.call('TIME')[2] .. ' ' .. math.random(1000)) return redis.call('GET', KEYS[1])",
    "redis.call('APPEND', KEYS[1], ARGV[1]) return redis.pcall('LPUSH', KEYS[1], ARGV[1])",
    "redis.call('SET', KEYS[1], ARGV[1]) error('after a write')",
    "local sum = 0 for at, word in pairs({3, 4, a = 5, b = 6}) do sum = sum * 7 + word end return tostring(sum / 3)",
    "return redis.call('PUBLISH', 'news', ARGV[1])",
    "redis.call('HSET', 'h', ARGV[1], KEYS[1]) return redis.call('HPEXPIRE', 'h', 200, 'FIELDS', 1, ARGV[1])",
)
"""Sample scripts that write, compare and delete as locks do, use the time and random numbers, or fail."""
_QUESTIONS: Final[tuple[Question | Track, ...]] = (
    Versions([(0, b"k"), (0, b"l")]),
    Messages(None),
    Messages(0),
    Tails([(0, b"x")]),
    Track(),
    Changes(0),
)
"""Sample gateway queries, for WATCH, subscriptions, blocking stream reads and client-side caching."""


def sample_operation(random: Random) -> bytes:
    """Return a random pipeline, transaction or gateway query."""
    kind = random.random()
    if kind < 0.1:
        return encode_operation(random.choice(_QUESTIONS))
    commands = b"".join(_command(random) for _ in range(random.choice((1, 1, 3))))
    if kind < 0.3:
        return encode_operation(Transaction(0, 2, commands, []))
    return encode_operation(Pipeline(0, 2, commands))


def _command(random: Random) -> bytes:
    value = random.choice(("a", "b", "c", "10"))
    if random.random() < 0.15:
        words = ["EVAL", random.choice(_SCRIPTS), "1", random.choice("kn"), value]
    else:
        words = random.choice(_COMMANDS).split()
    return encode_command([(value if word == "v" else word).encode() for word in words])
