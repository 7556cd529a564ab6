"""Commands on hashes."""

from __future__ import annotations

from collections.abc import Iterable

from quorate import features
from quorate.redis.engine.arguments import integer_argument, random_count_argument
from quorate.redis.engine.command import Call, Command, Kind
from quorate.redis.engine.commands.strings import add_long_double
from quorate.redis.engine.errors import (
    NOT_A_FLOAT,
    OVERFLOW,
    CommandError,
    wrong_arity,
)
from quorate.redis.engine.fields import LiveFields, replace_field
from quorate.redis.engine.numbers import INTEGER_MAX, INTEGER_MIN, parse_integer, parse_long_double
from quorate.redis.engine.paged.large_records import LargeHash
from quorate.redis.engine.reply import EMPTY_ARRAY, OK, ONE, ZERO, array, bulk, bulks, check_room, integer
from quorate.redis.engine.values import Hash, between


def _read(call: Call, key: bytes) -> Hash:
    """Return the hash for reading, or an empty one if the key is absent."""
    return call.database.read(key, dict) or {}


def _set(call: Call, arguments: list[bytes], command: str) -> int:
    """Set fields, and return the number of new ones."""
    if len(arguments) % 2:
        raise wrong_arity(command)
    fields = call.database.change_or_create(arguments[1], dict)
    before = len(fields)
    fields.update(zip(arguments[2::2], arguments[3::2], strict=True))
    return len(fields) - before


def hset(call: Call, arguments: list[bytes]) -> bytes:
    """HSET key field value [field value ...]"""
    return integer(_set(call, arguments, "hset"))


def hmset(call: Call, arguments: list[bytes]) -> bytes:
    """HMSET key field value [field value ...]"""
    _set(call, arguments, "hmset")
    return OK


def hsetnx(call: Call, arguments: list[bytes]) -> bytes:
    """HSETNX key field value"""
    _, key, field, value = arguments
    if field in _read(call, key):
        return ZERO
    call.database.change_or_create(key, dict)[field] = value
    return ONE


def hget(call: Call, arguments: list[bytes]) -> bytes:
    """HGET key field"""
    value = _read(call, arguments[1]).get(arguments[2])
    return call.dialect.null if value is None else bulk(value)


def hmget(call: Call, arguments: list[bytes]) -> bytes:
    """HMGET key field [field ...]"""
    values = map(_read(call, arguments[1]).get, arguments[2:])
    null = call.dialect.null
    return array(null if value is None else bulk(value) for value in values)


def hgetall(call: Call, arguments: list[bytes]) -> bytes:
    """HGETALL key"""
    fields = _read(call, arguments[1])
    check_room(2 * len(fields))
    return call.dialect.map(_flat(fields.items()))


def _flat(pairs: Iterable[tuple[bytes, bytes]]) -> list[bytes]:
    return [part for pair in pairs for part in pair]


def hkeys(call: Call, arguments: list[bytes]) -> bytes:
    """HKEYS key"""
    return bulks(list(_read(call, arguments[1])))


def hvals(call: Call, arguments: list[bytes]) -> bytes:
    """HVALS key"""
    return bulks(list(_read(call, arguments[1]).values()))


def hlen(call: Call, arguments: list[bytes]) -> bytes:
    """HLEN key"""
    return integer(len(_read(call, arguments[1])))


def hexists(call: Call, arguments: list[bytes]) -> bytes:
    """HEXISTS key field"""
    return ONE if arguments[2] in _read(call, arguments[1]) else ZERO


def hstrlen(call: Call, arguments: list[bytes]) -> bytes:
    """HSTRLEN key field"""
    return integer(len(_read(call, arguments[1]).get(arguments[2], b"")))


def hdel(call: Call, arguments: list[bytes]) -> bytes:
    """HDEL key field [field ...]"""
    return integer(_delete(call, arguments[1], arguments[2:]))


def _delete(call: Call, key: bytes, names: list[bytes]) -> int:
    present = _read(call, key)
    doomed = {field: None for field in names if field in present}
    if doomed and (fields := call.database.change(key, dict)) is not None:
        for field in doomed:
            del fields[field]
        call.database.delete_if_empty(key, fields)
    return len(doomed)


def fields_argument(arguments: list[bytes]) -> list[bytes]:
    """Parse `FIELDS numfields field [field ...]`, which follows the key and ends the command."""
    if arguments[2].upper() != b"FIELDS":
        raise CommandError("ERR Mandatory argument FIELDS is missing or not at the right position")
    count = parse_integer(arguments[3]) or 0
    if count < 1:
        raise CommandError("ERR Number of fields must be a positive integer")
    if count != len(arguments) - 4:
        raise CommandError("ERR The `numfields` parameter must match the number of arguments")
    return arguments[4:]


def values_before_change(call: Call, fields: Hash, names: list[bytes], are_removed: bool) -> bytes:
    """Return the reply of a command that reads fields and then changes them. A removed one is shown only once."""
    left = {name: fields.get(name) for name in names}
    values = (left.pop(name, None) if are_removed else left[name] for name in names)
    reply = array(call.dialect.null if value is None else bulk(value) for value in values)
    call.check_room(reply)
    return reply


def hgetdel(call: Call, arguments: list[bytes]) -> bytes:
    """HGETDEL key FIELDS numfields field [field ...]"""
    fields, names = _read(call, arguments[1]), fields_argument(arguments)
    reply = values_before_change(call, fields, names, are_removed=True)
    _delete(call, arguments[1], names)
    return reply


def hincrby(call: Call, arguments: list[bytes]) -> bytes:
    """HINCRBY key field increment"""
    _, key, field, amount = arguments
    increment = integer_argument(amount)
    present = (call.database.read(key, dict) or {}).get(field, b"0")
    value = integer_argument(present, "ERR hash value is not an integer") + increment
    if not INTEGER_MIN <= value <= INTEGER_MAX:
        raise CommandError(OVERFLOW)
    replace_field(call.database.change_or_create(key, dict), field, b"%d" % value)
    return integer(value)


def hincrbyfloat(call: Call, arguments: list[bytes]) -> bytes:
    """HINCRBYFLOAT key field increment"""
    _, key, field, amount = arguments
    increment = parse_long_double(amount)
    if increment is None:
        raise CommandError(NOT_A_FLOAT)
    if isinstance(increment, float):
        raise CommandError("ERR value is NaN or Infinity")
    present = _read(call, key).get(field, b"0")
    value = add_long_double(present, amount, "ERR hash value is not a float")
    reply = bulk(value)
    call.check_room(reply)
    replace_field(call.database.change_or_create(key, dict), field, value)
    return reply


def hrandfield(call: Call, arguments: list[bytes]) -> bytes:
    """HRANDFIELD key [count [WITHVALUES]]"""
    key = arguments[1]
    if len(arguments) == 2:
        fields = _read(call, key)
        place = call.choices.below(len(fields)) if fields else 0
        return bulk(between(fields, place, place + 1)[0]) if fields else call.dialect.null
    count, with_values = random_count_argument(arguments[2], arguments[3:], b"WITHVALUES")
    fields = _read(call, key)
    if not fields:
        return EMPTY_ARRAY
    names = _names(fields)
    chosen = [names[place] for place in call.choices.places(len(names), count)]
    if with_values:
        return call.dialect.pairs(_flat((field, fields[field]) for field in chosen))
    return bulks(chosen)


def _names(fields: Hash | LargeHash | LiveFields) -> list[bytes]:
    return fields.names if isinstance(fields, (LargeHash, LiveFields)) else list(fields)


COMMANDS: list[Command] = [
    Command("hdel", hdel, -3, Kind.WRITE),
    Command("hexists", hexists, 3, Kind.READ),
    Command("hget", hget, 3, Kind.READ),
    Command("hgetall", hgetall, 2, Kind.READ),
    Command("hgetdel", hgetdel, -5, Kind.WRITE, state_format=features.REDIS_7_4),
    Command("hincrby", hincrby, 4, Kind.WRITE),
    Command("hincrbyfloat", hincrbyfloat, 4, Kind.WRITE),
    Command("hkeys", hkeys, 2, Kind.READ),
    Command("hlen", hlen, 2, Kind.READ),
    Command("hmget", hmget, -3, Kind.READ),
    Command("hmset", hmset, -4, Kind.WRITE),
    Command("hrandfield", hrandfield, -2, Kind.READ | Kind.UNSTEADY),
    Command("hset", hset, -4, Kind.WRITE),
    Command("hsetnx", hsetnx, 4, Kind.WRITE),
    Command("hstrlen", hstrlen, 3, Kind.READ),
    Command("hvals", hvals, 2, Kind.READ),
]
