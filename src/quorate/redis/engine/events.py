"""Maps commands to Redis keyspace notifications.

Most commands emit an event of their own name for each changed key, followed by `del` if the key became empty. The
exceptions are in `_SPECIAL`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

from quorate.redis.engine.numbers import parse_integer


class Change(NamedTuple):
    """A key that a command has changed."""

    database: int
    """The database number that clients use."""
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
FIELDS_EXPIRED: Final = b"hexpired"

_CLASSES: Final = {
    "g": "copy_to del expire move_from move_to persist rename_from rename_to restore",
    "$": "append incrby incrbyfloat pfadd set setbit setrange",
    "l": "linsert lpop lpush lrem lset ltrim rpop rpush sortstore",
    "s": "sadd sdiffstore sinterstore spop srem sunionstore",
    "h": "hdel hexpire hexpired hincrby hincrbyfloat hpersist hset",
    "z": """geosearchstore georadiusstore zadd zdiffstore zincr zinterstore zpopmax zpopmin zrangestore zrem
        zremrangebylex zremrangebyrank zremrangebyscore zunionstore""",
    "t": """xadd xdel xgroup-create xgroup-createconsumer xgroup-delconsumer xgroup-destroy xgroup-setid xsetid
        xtrim""",
    "x": "expired",
    "e": "evicted",
    "n": "new",
}
CLASS_OF: Final = {name.encode(): ord(letter) for letter, names in _CLASSES.items() for name in names.split()}
"""The `notify-keyspace-events` letter that enables each event."""

_NAMES: Final = {
    **dict.fromkeys(("getset", "mset", "msetnx", "set", "setnx", "setex", "psetex", "bitop"), "set"),
    **dict.fromkeys(("incr", "decr", "decrby"), "incrby"),
    **dict.fromkeys(("hmset", "hsetnx"), "hset"),
    **dict.fromkeys(("unlink", "getdel", "delex", "delifeq"), "del"),
    **dict.fromkeys(("expireat", "pexpire", "pexpireat"), "expire"),
    **dict.fromkeys(("georadius", "georadiusbymember"), "georadiusstore"),
    "bitfield": "setbit",
    "blpop": "lpop",
    "brpop": "rpop",
    "bzpopmax": "zpopmax",
    "bzpopmin": "zpopmin",
    "geoadd": "zadd",
    "hgetdel": "hdel",
    "lpushx": "lpush",
    "pfmerge": "pfadd",
    "rpushx": "rpush",
    "sort": "sortstore",
    "zincrby": "zincr",
}
"""Event names that differ from their command's name."""
_DEADLINES: Final = frozenset({b"EX", b"PX", b"EXAT", b"PXAT"})
"""The options of SET that give a deadline."""
_TAKING: Final = frozenset(
    {
        *(b"hdel", b"lpop", b"lrem", b"ltrim", b"rpop", b"spop", b"srem", b"zpopmax", b"zpopmin", b"zrem"),
        *(b"zremrangebylex", b"zremrangebyrank", b"zremrangebyscore"),
    }
)
"""Events that remove elements. They are emitted even if the key is then gone; others are replaced by `del`."""


def _of(change: Change, name: bytes) -> Iterator[Event]:
    """Yield the event *name* for a key, with `new` or `del` if the key was created or removed."""
    database, key = change.database, change.key
    if change.exists and not change.existed:
        yield Event(NEW, database, key)
    if change.exists or name in _TAKING:
        yield Event(name, database, key)
    if change.existed and not change.exists:
        yield Event(b"del", database, key)


def _strings(arguments: list[bytes], changes: list[Change]) -> Iterator[Event]:
    """Events of SET, SETEX and PSETEX: `set`, and `expire` if a TTL is given."""
    for change in changes:
        yield from _of(change, b"set")
        if arguments[0].lower() != b"set" or _gives_deadline(arguments[3:]):
            yield Event(b"expire", change.database, change.key)


def _gives_deadline(options: list[bytes]) -> bool:
    rest = map(bytes.upper, options)
    for option in rest:
        if option in _DEADLINES:
            return True
        if option == b"IFEQ":
            next(rest)
    return False


def _several_strings(arguments: list[bytes], changes: list[Change]) -> Iterator[Event]:
    """Yield the keyspace events of MSET and MSETEX: one `set` for each occurrence of a key, after `expire` if any."""
    left = {change.key: change for change in changes}
    start, end = (2, 2 + 2 * int(arguments[1])) if arguments[0].lower() == b"msetex" else (1, len(arguments))
    has_deadline = _gives_deadline(arguments[end:])
    for key in arguments[start:end:2] if left else ():
        *creation, setting = _of(left[key], b"set")
        yield from (*creation, *[setting._replace(name=b"expire")] * has_deadline, setting)
        left[key] = left[key]._replace(existed=True)


def _getex(arguments: list[bytes], changes: list[Change]) -> Iterator[Event]:
    yield from _of(changes[0], b"persist" if arguments[2].upper() == b"PERSIST" else b"expire")


def _moved(arguments: list[bytes], changes: list[Change]) -> Iterator[Event]:
    """Yield the keyspace events of RENAME and MOVE: `new`, `*_from` for the source, `*_to` for the destination."""
    came_from, went_to = sorted(changes, key=lambda change: change.exists)
    name = b"move" if arguments[0].lower() == b"move" else b"rename"
    yield Event(NEW, went_to.database, went_to.key)
    yield Event(name + b"_from", came_from.database, came_from.key)
    yield Event(name + b"_to", went_to.database, went_to.key)


def _made(name: bytes) -> Callable[[list[bytes], list[Change]], Iterator[Event]]:
    """Return the event function of COPY or RESTORE, which emit `new` even for an existing key."""

    def events(arguments: list[bytes], changes: list[Change]) -> Iterator[Event]:
        for change in changes:
            yield from _of(change._replace(existed=change.existed and not change.exists), name)

    return events


def _list_to_list(arguments: list[bytes], changes: list[Change]) -> Iterator[Event]:
    """Events of LMOVE and similar commands: the push comes before the pop."""
    ends = [end.lower()[:1] for end in arguments[3:5]] if b"MOVE" in arguments[0].upper() else [b"r", b"l"]
    by_key = {change.key: change for change in changes}
    source, target = by_key[arguments[1]], by_key[arguments[2]]
    yield from _of(target._replace(exists=True), ends[1] + b"push")
    yield from _of(source._replace(existed=True), ends[0] + b"pop")


def _set_to_set(arguments: list[bytes], changes: list[Change]) -> Iterator[Event]:
    """Events of SMOVE: `srem` comes before `sadd`."""
    for change in sorted(changes, key=lambda change: change.key != arguments[1]):
        yield from _of(change, b"srem" if change.key == arguments[1] else b"sadd")


def _first_with_elements(arguments: list[bytes], changes: list[Change]) -> Iterator[Event]:
    """Events of LMPOP, ZMPOP and their blocking forms, named after the direction that follows the keys."""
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
    **dict.fromkeys(("mset", "msetex", "msetnx"), _several_strings),
    **dict.fromkeys(("move", "rename", "renamenx"), _moved),
    **dict.fromkeys(("blmove", "brpoplpush", "lmove", "rpoplpush"), _list_to_list),
    **dict.fromkeys(("blmpop", "bzmpop", "lmpop", "zmpop"), _first_with_elements),
    **dict.fromkeys(("hexpire", "hpersist"), lambda *_: iter(())),  # their handlers name the events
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
