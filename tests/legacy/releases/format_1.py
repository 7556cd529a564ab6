"""What the cluster and the backup in `format-1.tar.xz` hold, and how to read it from a running cluster.

The archive was written by commit 517f5e8, the last one that knows state format 1 alone. There, with
`checkpoint_interval = 16` and the clock at 1 January 2025:

1. `quorate up` started four replicas, and `quorate client add` made the clients `reader` (read-only) and `gone`;
2. `BEFORE_THE_BACKUP` was sent, `gone` was revoked, and `quorate backup` wrote `backup`;
3. `AFTER_THE_BACKUP` was sent, each command as a request of its own, and all processes were stopped.

So the cluster's votes hold requests that no checkpoint covers yet, and the backup holds less than the cluster.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any, Final

import redis

from legacy.releases.archives import unpack_archive

ARCHIVE: Final = Path(__file__).with_name("format-1.tar.xz")
_YEAR_2100: Final = 4_102_444_800

Command = tuple[str | bytes | int, ...]

BEFORE_THE_BACKUP: Final[list[Command]] = [
    ("SET", "text", "Grüße"),
    ("SET", "bytes", bytes(range(256))),
    ("SET", "empty", ""),
    ("SET", "large", b"0123456789" * 5000),
    ("SET", "counter", 41),
    ("SET", "expires", "in 2100", "EXAT", _YEAR_2100),
    ("SETBIT", "bits", 100, 1),
    ("RPUSH", "list", "a", "b", "c"),
    ("LPUSH", "list", b"\x00\xff"),
    ("HSET", "hash", "field", "value", "number", 7),
    ("SADD", "set", "x", "y", "z"),
    ("SADD", "set of numbers", 3, 1, 2),
    ("ZADD", "sorted set", 1.5, "a", "-inf", "b", 1e300, "c"),
    ("SET", "deleted", "soon"),
    ("DEL", "deleted"),
    *(("SET", f"key:{number}", number) for number in range(100)),
]
AFTER_THE_BACKUP: Final[list[Command]] = [
    ("INCR", "counter"),
    ("RPUSH", "list", "d"),
    ("HDEL", "hash", "number"),
    ("SREM", "set", "z"),
    ("ZINCRBY", "sorted set", 1, "a"),
    ("DEL", "empty"),
    ("SET", "last", "word"),
]

_NUMBERED: Final = {f"key:{number}".encode(): str(number).encode() for number in range(100)}
IN_THE_BACKUP: Final[dict[bytes, Any]] = {
    b"text": "Grüße".encode(),
    b"bytes": bytes(range(256)),
    b"empty": b"",
    b"large": b"0123456789" * 5000,
    b"counter": b"41",
    b"expires": b"in 2100",
    b"bits": bytes(12) + b"\x08",
    b"list": [b"\x00\xff", b"a", b"b", b"c"],
    b"hash": {b"field": b"value", b"number": b"7"},
    b"set": {b"x", b"y", b"z"},
    b"set of numbers": {b"1", b"2", b"3"},
    b"sorted set": [(b"b", float("-inf")), (b"a", 1.5), (b"c", 1e300)],
    **_NUMBERED,
}
IN_THE_CLUSTER: Final[dict[bytes, Any]] = {
    **{key: value for key, value in IN_THE_BACKUP.items() if key != b"empty"},
    b"counter": b"42",
    b"list": [b"\x00\xff", b"a", b"b", b"c", b"d"],
    b"hash": {b"field": b"value"},
    b"set": {b"x", b"y"},
    b"sorted set": [(b"b", float("-inf")), (b"a", 2.5), (b"c", 1e300)],
    b"last": b"word",
}


def unpack(folder: Path) -> None:
    """Put the folder `cluster` and the file `backup` into *folder*."""
    unpack_archive(ARCHIVE, folder)


def contents(client: redis.Redis) -> dict[bytes, Any]:
    """All keys with their values, read by the commands of each key's type."""
    assert client.expiretime("expires") == _YEAR_2100
    return {key: _value(client, key) for key in client.scan_iter()}


def _value(client: Any, key: bytes) -> Any:
    match client.type(key):
        case b"string":
            return client.get(key)
        case b"list":
            return client.lrange(key, 0, -1)
        case b"hash":
            return client.hgetall(key)
        case b"set":
            return client.smembers(key)
        case b"zset":
            return client.zrange(key, 0, -1, withscores=True)
        case other:
            raise AssertionError(f"{key!r} has the type {other!r}")
