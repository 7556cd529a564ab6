"""Commands on the deadlines of a hash's fields. Syntax and errors are those of Redis 8.8.

Their keyspace notifications depend on what happens to each field, so the handlers name them.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from quorate import features
from quorate.redis.engine.arguments import integer_argument
from quorate.redis.engine.command import Call, Command, Handler, Kind
from quorate.redis.engine.commands.expiration import (
    DEADLINE_OPTIONS,
    FORMATS,
    NO_DEADLINE,
    TimeFormat,
    invalid_time,
    is_wanted,
)
from quorate.redis.engine.commands.hashes import fields_argument, values_before_change
from quorate.redis.engine.database import Database
from quorate.redis.engine.errors import CommandError, wrong_arity
from quorate.redis.engine.events import NEW
from quorate.redis.engine.fields import LiveFields, replace_field
from quorate.redis.engine.numbers import parse_integer
from quorate.redis.engine.reply import ONE, ZERO, integers
from quorate.redis.engine.values import Hash
from quorate.redis.engine.work import A_DEADLINE
from quorate.redis.rdb.values import LATEST_FIELD_DEADLINE

_NO_FIELD, _UNWANTED, _CHANGED, _DELETED = -2, 0, 1, 2
"""The replies for a field."""
_CONDITIONS: Final = frozenset({b"NX", b"XX", b"GT", b"LT"})
_TIMES: Final = tuple(DEADLINE_OPTIONS)
_GROUPS: Final = {"hgetex": [(*_TIMES, b"PERSIST")], "hsetex": [(*_TIMES, b"KEEPTTL"), (b"FXX", b"FNX")]}
"""The options of HGETEX and HSETEX, in groups that allow one each. The HEXPIRE family has `_CONDITIONS`."""


class _Request(NamedTuple):
    """The arguments of a command that changes deadlines."""

    words: list[bytes]
    """The fields; for HSETEX, each followed by its value."""
    options: set[bytes]
    deadline: int | None = None


def _deadline(call: Call, text: bytes, time_format: TimeFormat, command: str) -> int:
    """Parse a time into a deadline in monotonic milliseconds. It is never 0, which means that there is none."""
    clock, time = call.keyspace.clock, integer_argument(text)
    if time < 0:
        raise CommandError("ERR invalid expire time, must be >= 0")
    deadline = time * time_format.unit + (clock.milliseconds if time_format.relative else clock.offset)
    if deadline - clock.offset > LATEST_FIELD_DEADLINE:
        raise invalid_time(command)
    return max(deadline, 1)


def _parse(call: Call, arguments: list[bytes], place: int, command: str) -> _Request:
    """Parse FIELDS and the options, which may stand before or after it, from index *place* on."""
    words: list[bytes] = []
    options: set[bytes] = set()
    deadline = None
    while place < len(arguments):
        option, place = arguments[place].upper(), place + 1
        if option == b"FIELDS":
            if words:
                raise CommandError("ERR FIELDS keyword specified multiple times")
            words = _counted(arguments, place, command)
            place += 1 + len(words)
            continue
        group = next((each for each in _GROUPS.get(command, ()) if option in each), ())
        if option not in (group if command in _GROUPS else _CONDITIONS):
            raise CommandError(b"ERR unknown argument: " + arguments[place - 1].partition(b"\0")[0][:128])
        if not options.isdisjoint(group):
            names = b"%b or %b" % (b", ".join(group[:-1]), group[-1])
            raise CommandError(b"ERR Only one of %b arguments can be specified" % names)
        options.add(option)
        if option in DEADLINE_OPTIONS:
            if place == len(arguments):
                raise CommandError("ERR missing expire time")
            deadline, place = _deadline(call, arguments[place], DEADLINE_OPTIONS[option], command), place + 1
    if not words:
        raise CommandError("ERR missing FIELDS argument")
    if len(options & _CONDITIONS) > 1:
        raise CommandError("ERR Multiple condition flags specified")
    return _Request(words, options, deadline)


def _counted(arguments: list[bytes], place: int, command: str) -> list[bytes]:
    """Return the fields whose number stands at index *place*."""
    if command not in _GROUPS and place + 1 >= len(arguments):
        raise CommandError("ERR FIELDS requires at least numfields and one field argument")
    if place == len(arguments):
        raise wrong_arity(command)
    count = parse_integer(arguments[place]) or 0
    if not 0 < count < 1 << 31:
        what = "invalid number of fields" if command in _GROUPS else "Parameter `numFields` should be greater than 0"
        raise CommandError("ERR " + what)
    end = place + 1 + count * (2 if command == "hsetex" else 1)
    if end > len(arguments):
        raise CommandError("ERR wrong number of arguments")
    return arguments[place + 1 : end]


def _deadline_in(fields: Hash | LiveFields, name: bytes) -> int:
    return fields.deadline(name) if isinstance(fields, LiveFields) else 0


def _notify(call: Call, key: bytes, *events: bytes) -> None:
    if (watcher := call.keyspace.clock.watcher) is not None:
        for event in events:
            watcher.add(event, call.database, key)


def _apply(call: Call, key: bytes, names: Iterable[bytes], deadline: int) -> None:
    """Give existing fields a deadline. One that has passed removes them, and 0 lets them stay."""
    if not (unique := dict.fromkeys(names)):
        return
    if 0 < deadline <= call.keyspace.clock.milliseconds:
        left = call.database.change_or_create(key, dict)
        for name in unique:
            del left[name]
        _notify(call, key, b"hdel", *([] if left else [b"del"]))
        call.database.delete_if_empty(key, left)
        return
    fields = call.database.change_fields(key)
    for name in unique:
        fields.set_deadline(name, deadline)
    _notify(call, key, b"hexpire" if deadline else b"hpersist")
    if deadline:
        call.keyspace.purge_fields(len(unique))  # so that expired fields do not pile up at any write rate


def put_hash(
    call: Call, database: Database, key: bytes, fields: Hash, deadlines: Mapping[bytes, int], deadline: int
) -> None:
    """Set a key to a computed hash whose fields have *deadlines*. *deadline* is that of the key."""
    call.work.spend(A_DEADLINE * len(deadlines))
    database.put_computed(key, fields, deadline)
    if deadlines:
        stored = database.change_fields(key)
        for name, time in deadlines.items():
            stored.set_deadline(name, time)
        call.keyspace.purge_fields(len(deadlines))


def _expire(command: str, time_format: TimeFormat) -> Handler:
    def hexpire(call: Call, arguments: list[bytes]) -> bytes:
        """Set the deadline of fields; one that has passed removes them."""
        fields = call.database.read(arguments[1], dict) or {}
        deadline = _deadline(call, arguments[2], time_format, command)
        names, options, _ = _parse(call, arguments, 3, command)
        has_passed = deadline <= call.keyspace.clock.milliseconds
        results, chosen = [], dict[bytes, int]()
        for name in names:
            if name not in fields or (has_passed and name in chosen):
                results.append(_NO_FIELD)
            elif is_wanted(options, chosen.get(name) or _deadline_in(fields, name), deadline):
                results.append(_DELETED if has_passed else _CHANGED)
                chosen[name] = deadline
            else:
                results.append(_UNWANTED)
        call.check_room(reply := integers(results))
        _apply(call, arguments[1], chosen, deadline)
        return reply

    return hexpire


def _time_left(time_format: TimeFormat) -> Handler:
    def httl(call: Call, arguments: list[bytes]) -> bytes:
        """Tell the deadlines of fields."""
        fields, clock = call.database.read(arguments[1], dict) or {}, call.keyspace.clock
        now = clock.milliseconds if time_format.relative else clock.offset

        def time_of(name: bytes) -> int:
            if deadline := _deadline_in(fields, name):
                return -((now - deadline) // time_format.unit)  # rounded up
            return NO_DEADLINE if name in fields else _NO_FIELD

        return integers(map(time_of, fields_argument(arguments)))

    return httl


def hpersist(call: Call, arguments: list[bytes]) -> bytes:
    """HPERSIST key FIELDS numfields field [field ...]"""
    fields = call.database.read(arguments[1], dict) or {}
    results, chosen = [], dict[bytes, None]()
    for name in fields_argument(arguments):
        if _deadline_in(fields, name) and name not in chosen:
            results.append(_CHANGED)
            chosen[name] = None
        else:
            results.append(NO_DEADLINE if name in fields else _NO_FIELD)
    call.check_room(reply := integers(results))
    _apply(call, arguments[1], chosen, 0)
    return reply


def hgetex(call: Call, arguments: list[bytes]) -> bytes:
    """HGETEX key [EX seconds | PX milliseconds | EXAT time | PXAT time | PERSIST] FIELDS numfields field [field ...]"""
    key = arguments[1]
    fields = call.database.read(key, dict) or {}
    names, options, deadline = _parse(call, arguments, 2, "hgetex")
    has_passed = deadline is not None and deadline <= call.keyspace.clock.milliseconds
    reply = values_before_change(call, fields, names, has_passed)
    if deadline is not None:
        _apply(call, key, (name for name in names if name in fields), deadline)
    elif b"PERSIST" in options:
        _apply(call, key, (name for name in names if _deadline_in(fields, name)), 0)
    return reply


def hsetex(call: Call, arguments: list[bytes]) -> bytes:
    """HSETEX key [FNX | FXX] [EX seconds | PX ms | EXAT time | PXAT time | KEEPTTL] FIELDS numfields field value ..."""
    key = arguments[1]
    words, options, deadline = _parse(call, arguments, 2, "hsetex")
    present, pairs = call.database.read(key, dict) or {}, dict(zip(words[::2], words[1::2], strict=True))
    are_present = [name in present for name in pairs]
    if (b"FNX" in options and any(are_present)) or (b"FXX" in options and not all(are_present)):
        return ZERO
    _notify(call, key, *([] if present else [NEW]), b"hset")
    fields = call.database.change_or_create(key, dict)
    if b"KEEPTTL" in options or deadline is not None:
        for name, value in pairs.items():
            replace_field(fields, name, value)
    else:
        fields.update(pairs.items())
    if deadline is not None:
        _apply(call, key, pairs, deadline)
    return ONE


COMMANDS: list[Command] = [
    Command(name, handler, arity, kind, state_format=features.REDIS_7_4)
    for name, handler, arity, kind in (
        *(("h" + name, _expire("h" + name, used), -6, Kind.WRITE) for (name, _), used in FORMATS.items()),
        *(("h" + name, _time_left(used), -5, Kind.READ) for (_, name), used in FORMATS.items()),
        ("hgetex", hgetex, -5, Kind.WRITE),
        ("hpersist", hpersist, -5, Kind.WRITE),
        ("hsetex", hsetex, -6, Kind.WRITE),
    )
]
