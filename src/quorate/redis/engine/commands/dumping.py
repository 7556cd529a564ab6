"""DUMP and RESTORE: values in the format of Redis, which `quorate.redis.rdb` reads and writes."""

from __future__ import annotations

from collections import deque
from typing import Any, Final

from quorate import features
from quorate.redis import rdb
from quorate.redis.engine.arguments import integer_argument
from quorate.redis.engine.command import Call, Command, Kind
from quorate.redis.engine.commands.field_expiration import put_hash
from quorate.redis.engine.database import Database
from quorate.redis.engine.errors import SYNTAX, CommandError
from quorate.redis.engine.numbers import INTEGER_MAX
from quorate.redis.engine.paged.large_list import LargeList
from quorate.redis.engine.paged.large_records import LargeHash
from quorate.redis.engine.paged.large_string import LargeString
from quorate.redis.engine.reply import OK, bulk
from quorate.redis.engine.sorted_set import SortedSet
from quorate.redis.engine.stream import Group, Pending, Stream
from quorate.redis.engine.values import MemberSet
from quorate.redis.engine.work import A_NEW_BYTE, OutOfWork
from quorate.redis.rdb.payload import KNOWN, OF_REDIS, open_payload, value_in
from quorate.redis.rdb.source import TooSlow

WRONG_CHECKSUM: Final = "ERR DUMP payload version or checksum are wrong"
_A_STEP: Final = 450
"""Work charged per decoding step of `rdb.Source`. It lets RESTORE read whatever DUMP can write on the same budget."""
_FORMS_OF_FORMAT_2: Final = frozenset({*range(6), *range(10, 22)})
"""The RDB value types that state format 2 accepts. It also rejects Valkey 9 payloads."""


def as_plain(value: Any) -> rdb.Value:
    """Convert a keyspace value to its `quorate.redis.rdb` representation."""
    match value:
        case LargeString() | LargeHash():
            return as_plain(value.copy())
        case deque() | LargeList():
            return rdb.List(list(value))
        case MemberSet():
            return rdb.Set(value.members)
        case dict():
            return rdb.Hash(value)
        case SortedSet():
            return rdb.SortedSet({member: score for score, member in value.ordered})
        case Stream():
            entries = [(identity, value.entries[identity]) for identity in value.ids]
            groups = [_plain_group(name, value.groups[name]) for name in sorted(value.groups)]
            return rdb.Stream(entries, value.last, value.deleted, value.added, groups)
    text: bytes = value
    return text


def _plain_group(name: bytes, group: Group) -> rdb.Group:
    pending = [rdb.Pending(identity, *group.pending[identity]) for identity in sorted(group.pending)]
    return rdb.Group(name, group.last, group.read, dict(sorted(group.consumers.items())), pending)


def from_plain(value: rdb.Value) -> object:
    """Convert a `quorate.redis.rdb` value to its keyspace representation."""
    match value:
        case rdb.List(elements):
            return deque(elements)
        case rdb.Set(members):
            return MemberSet(members)
        case rdb.Hash(fields):
            return fields
        case rdb.SortedSet(scores):
            return SortedSet(scores.items())
        case rdb.Stream():
            return _stream(value)
    return value


def _stream(plain: rdb.Stream) -> Stream:
    stream = Stream()
    stream.entries = dict(plain.entries)
    stream.ids = list(stream.entries)
    stream.last, stream.deleted, stream.added = plain.last, plain.deleted, plain.added
    for name, last, read, consumers, pending in plain.groups:
        group = stream.groups[name] = Group(last, read)
        group.consumers = consumers
        group.pending = {each.identity: Pending(each.consumer, each.delivered, each.deliveries) for each in pending}
    return stream


def _shifted(value: rdb.Value, milliseconds: int) -> rdb.Value:
    """Convert the times of a hash's fields and a stream's consumer groups between Unix time and monotonic time."""
    if milliseconds and isinstance(value, rdb.Hash):
        return value._replace(deadlines={name: time + milliseconds for name, time in value.deadlines.items()})
    if not milliseconds or not isinstance(value, rdb.Stream):
        return value

    def shift(time: int) -> int:
        return min(max(time + milliseconds, 0), INTEGER_MAX)

    groups = [
        group._replace(
            consumers={name: shift(seen) for name, seen in group.consumers.items()},
            pending=[entry._replace(delivered=shift(entry.delivered)) for entry in group.pending],
        )
        for group in value.groups
    ]
    return value._replace(groups=groups)


def dump(call: Call, arguments: list[bytes]) -> bytes:
    """DUMP key"""
    entry = call.database.find(arguments[1])
    if entry is None:
        return call.dialect.null
    return bulk(rdb.dump(exported(call.database, arguments[1], entry.value, call.keyspace.clock.offset)))


def exported(database: Database, key: bytes, value: object, offset: int) -> rdb.Value:
    """Convert the value of a key that was just found, with its times in Unix time. *offset* is the clock's."""
    if type(value) is bytes:
        return value
    fields = database.live_fields(key)
    return _shifted(as_plain(value) if fields is None else rdb.Hash(dict(fields.items()), fields.deadlines()), -offset)


def restore(call: Call, arguments: list[bytes]) -> bytes:
    """RESTORE key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]"""
    _, key, time, payload, *rest = arguments
    options = _options(rest)
    present = call.database.find(key)
    if present is not None and b"REPLACE" not in options:
        raise CommandError("BUSYKEY Target key name already exists.")
    deadline = integer_argument(time)
    if deadline < 0:
        raise CommandError("ERR Invalid TTL value, must be >= 0")
    now = call.keyspace.clock.milliseconds
    if deadline:
        deadline += call.keyspace.clock.offset if b"ABSTTL" in options else now
    if deadline > INTEGER_MAX:
        raise CommandError("ERR invalid expire time in 'restore' command")
    value = _value_in(payload, call)
    if isinstance(value, rdb.Hash):
        value = value.after(now)
    if 0 < deadline <= now or (isinstance(value, rdb.Hash) and not value.fields):
        if present is not None:
            call.database.delete(key)
    elif isinstance(value, rdb.Hash) and value.deadlines:
        put_hash(call, call.database, key, value.fields, value.deadlines, deadline)
    else:
        call.database.put_computed(key, from_plain(value), deadline)
    return OK


def _read(payload: bytes, call: Call) -> rdb.Value:
    """Decode a DUMP payload. Its cost is not known in advance, so each step is charged, even if it is corrupt."""
    source = open_payload(payload, call.longest_string, KNOWN)
    source.has_field_deadlines = call.keyspace.clock.state_format >= features.REDIS_7_4
    source.steps = steps = call.work.left // _A_STEP
    try:
        value = value_in(payload, source)
    except TooSlow:
        raise OutOfWork from None
    finally:
        call.work.owe(_A_STEP * (steps - source.steps))
    if isinstance(value, rdb.Stream):  # names that the payload has once are stored with each entry
        size = sum(sum(map(len, fields)) for _, fields in value.entries)
        size += sum(len(each.consumer) for group in value.groups for each in group.pending)
        call.work.spend(A_NEW_BYTE * max(0, size - len(payload)))
    return value


def _value_in(payload: bytes, call: Call) -> rdb.Value:
    longest = call.longest_string
    try:
        if not call.is_counted and open_payload(payload, longest, OF_REDIS).byte() not in _FORMS_OF_FORMAT_2:
            raise rdb.MalformedData
        return _shifted(_read(payload, call), call.keyspace.clock.offset)
    except rdb.WrongChecksum:
        raise CommandError(WRONG_CHECKSUM) from None
    except rdb.TooLarge:
        raise CommandError(f"ERR quorate: the value in the payload is larger than {longest} bytes") from None
    except rdb.Unsupported as what:
        raise CommandError(f"ERR quorate: cannot keep {what}") from None
    except rdb.MalformedData:
        raise CommandError("ERR Bad data format") from None


def _options(arguments: list[bytes]) -> set[bytes]:
    """Parse the options of RESTORE. IDLETIME and FREQ are validated, then ignored."""
    options: set[bytes] = set()
    rest = iter(arguments)
    for argument in rest:
        name = argument.upper()
        others = {b"IDLETIME": b"FREQ", b"FREQ": b"IDLETIME"}
        if name in others and others[name] not in options and (text := next(rest, None)) is not None:
            number = integer_argument(text)
            if number < 0 or (name == b"FREQ" and number > 255):
                end = " and <= 255" if name == b"FREQ" else ""
                raise CommandError(f"ERR Invalid {name.decode()} value, must be >= 0{end}")
        elif name not in (b"REPLACE", b"ABSTTL"):
            raise CommandError(SYNTAX)
        options.add(name)
    return options


COMMANDS: list[Command] = [
    Command("dump", dump, 2, Kind.READ, state_format=features.EXTENDED_COMMANDS),
    Command("restore", restore, -4, Kind.WRITE, state_format=features.EXTENDED_COMMANDS),
]
