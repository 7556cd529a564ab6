"""What a command does to keys, in the words of Redis' keyspace notifications.

Most commands have an event of their own name for each key that they change. If it was the last element of a key, `del`
follows. What differs from that stands in `_SPECIAL`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

from quorate.redis.engine.numbers import parse_integer


class Change(NamedTuple):
    """A key that a command has changed."""

    database: int
    """Its number as clients know it."""
    key: bytes
    existed: bool
    exists: bool


class Event(NamedTuple):
    """A notification: what happened to which key."""

    name: bytes
    database: int
    key: bytes


NEW: Final = b"new"
EXPIRED: Final = b"expired"
EVICTED: Final = b"evicted"

_CLASSES: Final = {
    "g": "copy_to del expire move_from move_to persist rename_from rename_to restore",
    "$": "append incrby incrbyfloat pfadd set setbit setrange",
    "l": "linsert lpop lpush lrem lset ltrim rpop rpush sortstore",
    "s": "sadd sdiffstore sinterstore spop srem sunionstore",
    "h": "hdel hincrby hincrbyfloat hset",
    "z": """geosearchstore georadiusstore zadd zdiffstore zincr zinterstore zpopmax zpopmin zrangestore zrem
        zremrangebylex zremrangebyrank zremrangebyscore zunionstore""",
    "t": """xadd xdel xgroup-create xgroup-createconsumer xgroup-delconsumer xgroup-destroy xgroup-setid xsetid
        xtrim""",
    "x": "expired",
    "e": "evicted",
    "n": "new",
}
CLASS_OF: Final = {name.encode(): ord(letter) for letter, names in _CLASSES.items() for name in names.split()}
"""The letter in `notify-keyspace-events` that asks for an event."""

_NAMES: Final = {
    **dict.fromkeys(("getset", "mset", "msetnx", "set", "setnx", "setex", "psetex", "bitop"), "set"),
    **dict.fromkeys(("incr", "decr", "decrby"), "incrby"),
    **dict.fromkeys(("hmset", "hsetnx"), "hset"),
    **dict.fromkeys(("unlink", "getdel"), "del"),
    **dict.fromkeys(("expireat", "pexpire", "pexpireat"), "expire"),
    **dict.fromkeys(("georadius", "georadiusbymember"), "georadiusstore"),
    "bitfield": "setbit",
    "blpop": "lpop",
    "brpop": "rpop",
    "bzpopmax": "zpopmax",
    "bzpopmin": "zpopmin",
    "geoadd": "zadd",
    "lpushx": "lpush",
    "pfmerge": "pfadd",
    "rpushx": "rpush",
    "sort": "sortstore",
    "zincrby": "zincr",
}
"""The events of commands that are called otherwise."""
_DEADLINES: Final = frozenset({b"EX", b"PX", b"EXAT", b"PXAT"})
"""The options of SET that give a deadline."""
_TAKING: Final = frozenset(
    {
        *(b"hdel", b"lpop", b"lrem", b"ltrim", b"rpop", b"spop", b"srem", b"zpopmax", b"zpopmin", b"zrem"),
        *(b"zremrangebylex", b"zremrangebyrank", b"zremrangebyscore"),
    }
)
"""The events that also come when the key is gone afterwards. Others leave it to `del`."""


def _of(change: Change, name: bytes) -> Iterator[Event]:
    """The events of a key to which this has happened."""
    database, key = change.database, change.key
    if change.exists and not change.existed:
        yield Event(NEW, database, key)
    if change.exists or name in _TAKING:
        yield Event(name, database, key)
    if change.existed and not change.exists:
        yield Event(b"del", database, key)


def _strings(arguments: list[bytes], changes: list[Change]) -> Iterator[Event]:
    """SET, SETEX and PSETEX: a deadline is an event of its own."""
    for change in changes:
        yield from _of(change, b"set")
        if arguments[0].lower() != b"set" or any(option.upper() in _DEADLINES for option in arguments[3:]):
            yield Event(b"expire", change.database, change.key)


def _several_strings(arguments: list[bytes], changes: list[Change]) -> Iterator[Event]:
    """MSET: a key that is named twice has two events."""
    left = {change.key: change for change in changes}
    for key in arguments[1::2] if left else ():
        yield from _of(left[key], b"set")
        left[key] = left[key]._replace(existed=True)


def _getex(arguments: list[bytes], changes: list[Change]) -> Iterator[Event]:
    yield from _of(changes[0], b"persist" if arguments[2].upper() == b"PERSIST" else b"expire")


def _moved(arguments: list[bytes], changes: list[Change]) -> Iterator[Event]:
    """RENAME and MOVE: the new key, then where it came from."""
    came_from, went_to = sorted(changes, key=lambda change: change.exists)
    name = b"move" if arguments[0].lower() == b"move" else b"rename"
    yield Event(NEW, went_to.database, went_to.key)
    yield Event(name + b"_from", came_from.database, came_from.key)
    yield Event(name + b"_to", went_to.database, went_to.key)


def _made(name: bytes) -> Callable[[list[bytes], list[Change]], Iterator[Event]]:
    """COPY and RESTORE: the key is new, whether there was one before or not."""

    def events(arguments: list[bytes], changes: list[Change]) -> Iterator[Event]:
        for change in changes:
            yield from _of(change._replace(existed=change.existed and not change.exists), name)

    return events


def _list_to_list(arguments: list[bytes], changes: list[Change]) -> Iterator[Event]:
    """LMOVE and its kin: first the list that has got the element."""
    ends = [end.lower()[:1] for end in arguments[3:5]] if b"MOVE" in arguments[0].upper() else [b"r", b"l"]
    by_key = {change.key: change for change in changes}
    source, target = by_key[arguments[1]], by_key[arguments[2]]
    yield from _of(target._replace(exists=True), ends[1] + b"push")
    yield from _of(source._replace(existed=True), ends[0] + b"pop")


def _set_to_set(arguments: list[bytes], changes: list[Change]) -> Iterator[Event]:
    """SMOVE: first the set that has lost the member."""
    for change in sorted(changes, key=lambda change: change.key != arguments[1]):
        yield from _of(change, b"srem" if change.key == arguments[1] else b"sadd")


def _first_with_elements(arguments: list[bytes], changes: list[Change]) -> Iterator[Event]:
    """LMPOP, ZMPOP and those that wait: the end stands behind the keys."""
    place = 2 if arguments[0][:1] in b"bB" else 1
    end = arguments[place + 1 + (parse_integer(arguments[place]) or 0)].lower()
    yield from _of(changes[0], {b"left": b"lpop", b"right": b"rpop"}.get(end, b"zpop" + end))


def _zadd(arguments: list[bytes], changes: list[Change]) -> Iterator[Event]:
    is_increment = b"INCR" in map(bytes.upper, arguments[2:-2])
    yield from _of(changes[0], b"zincr" if is_increment else b"zadd")


def _xgroup(arguments: list[bytes], changes: list[Change]) -> Iterator[Event]:
    yield from _of(changes[0], b"xgroup-" + arguments[1].lower())


_SPECIAL: Final[dict[str, Callable[[list[bytes], list[Change]], Iterator[Event]]]] = {
    **dict.fromkeys(("set", "setex", "psetex"), _strings),
    **dict.fromkeys(("mset", "msetnx"), _several_strings),
    **dict.fromkeys(("move", "rename", "renamenx"), _moved),
    **dict.fromkeys(("blmove", "brpoplpush", "lmove", "rpoplpush"), _list_to_list),
    **dict.fromkeys(("blmpop", "bzmpop", "lmpop", "zmpop"), _first_with_elements),
    "copy": _made(b"copy_to"),
    "getex": _getex,
    "restore": _made(b"restore"),
    "smove": _set_to_set,
    "zadd": _zadd,
    "xgroup": _xgroup,
}


def events_of(command: str, arguments: list[bytes], changes: list[Change]) -> Iterator[Event]:
    """The events of a command that has changed these keys."""
    special = _SPECIAL.get(command)
    if special is not None:
        yield from special(arguments, changes)
        return
    name = _NAMES.get(command, command).encode()
    if name in CLASS_OF:
        for change in changes:
            yield from _of(change, name)
