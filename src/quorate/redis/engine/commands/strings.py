"""String commands, including those that treat a string as a number."""

from __future__ import annotations

from fractions import Fraction

from quorate import features
from quorate.redis.engine.arguments import integer_argument, substring_of
from quorate.redis.engine.command import ALL_KEYS, NO_KEYS, Call, Command, Handler, Keys, Kind
from quorate.redis.engine.commands.expiration import (
    DEADLINE_OPTIONS,
    MILLISECONDS,
    SECONDS,
    TimeFormat,
    deadline_argument,
)
from quorate.redis.engine.errors import (
    NAN_OR_INFINITY,
    NOT_A_FLOAT,
    OVERFLOW,
    SYNTAX,
    WRONG_TYPE,
    CommandError,
    ReplyTooLarge,
    wrong_arity,
)
from quorate.redis.engine.limits import EXPIRED_KEYS_A_COMMAND
from quorate.redis.engine.numbers import (
    INTEGER_MAX,
    INTEGER_MIN,
    format_long_double,
    parse_integer,
    parse_long_double,
    round_long_double,
)
from quorate.redis.engine.paged.large_string import LargeString, Text
from quorate.redis.engine.reply import OK, ONE, ZERO, array, bulk, check_room, has_room, integer


def get(call: Call, arguments: list[bytes]) -> bytes:
    """GET key"""
    entry = call.database.find(arguments[1])
    if entry is None:
        return call.dialect.null
    value = entry.value
    if type(value) is not bytes and type(value) is not LargeString:
        raise CommandError(WRONG_TYPE)
    if len(value) > call.room and call.keyspace.clock.state_format >= features.PIECES:
        raise ReplyTooLarge  # fail early, to avoid copying a large value
    return bulk(value[:])


def _get_before_change(call: Call, arguments: list[bytes]) -> bytes:
    """Return the GET reply for a command that goes on to write. Raises ReplyTooLarge before anything changes."""
    reply = get(call, arguments)
    call.check_room(reply)
    return reply


def set_(call: Call, arguments: list[bytes]) -> bytes:
    """SET key value [NX | XX] [GET] [EX seconds | PX milliseconds | EXAT time | PXAT time | KEEPTTL]"""
    if len(arguments) == 3:
        call.database.put(arguments[1], arguments[2])
        return OK
    _, key, value, *rest = arguments
    is_old = call.keyspace.clock.state_format < features.REDIS_7_4
    options = _options(rest, _OLD_OPTIONS_OF_SET if is_old else _OPTIONS_OF_SET)
    deadline = _deadline_of(call, options, "set")
    if b"GET" in options:
        reply = refusal = _get_before_change(call, arguments)
    else:
        reply, refusal = OK, call.dialect.null
    is_present = call.database.find(key) is not None
    if (b"NX" in options and is_present) or (b"XX" in options and not is_present):
        return refusal
    if b"IFEQ" in options and not _is_equal(call.database.read_text(key), options[b"IFEQ"]):
        return refusal
    if b"KEEPTTL" in options:
        call.database.replace(key, value)
    else:
        call.database.put(key, value, deadline)
    return reply


def _is_equal(value: Text | None, expected: bytes) -> bool:
    return value is not None and len(value) == len(expected) and value[:] == expected


_OLD_OPTIONS_OF_SET = {b"NX", b"XX", b"GET", b"KEEPTTL"}
_OPTIONS_OF_SET = {*_OLD_OPTIONS_OF_SET, b"IFEQ"}
_EXCLUSIVE = [{b"NX", b"XX", b"IFEQ"}, {*DEADLINE_OPTIONS, b"KEEPTTL", b"PERSIST"}]


def _options(arguments: list[bytes], allowed: set[bytes]) -> dict[bytes, bytes]:
    """Parse the options of SET, MSETEX or GETEX. Each maps to its argument, or to empty bytes if it has none."""
    options: dict[bytes, bytes] = {}
    rest = iter(arguments)
    for argument in rest:
        name = argument.upper()
        takes_time = name in DEADLINE_OPTIONS
        value = next(rest, None) if takes_time or name == b"IFEQ" else b""
        if (name not in allowed and not takes_time) or value is None:
            raise CommandError(SYNTAX)
        if options and any(name in group and not (options.keys() & group) <= {name} for group in _EXCLUSIVE):
            raise CommandError(SYNTAX)
        options[name] = value
    return options


def _deadline_of(call: Call, options: dict[bytes, bytes], command: str) -> int:
    """Return the deadline that the options specify, or 0 if there is none."""
    for name, time in options.items():
        if name in DEADLINE_OPTIONS:
            return deadline_argument(call, time, DEADLINE_OPTIONS[name], command)
    return 0


def getex(call: Call, arguments: list[bytes]) -> bytes:
    """GETEX key [EX seconds | PX milliseconds | EXAT time | PXAT time | PERSIST]"""
    key = arguments[1]
    options = _options(arguments[2:], {b"PERSIST"})
    reply = _get_before_change(call, arguments)
    entry = call.database.find(key)
    if entry is None or not options:
        return reply
    deadline = _deadline_of(call, options, "getex")
    if deadline and deadline <= call.keyspace.clock.milliseconds:
        call.database.delete(key)
    elif deadline or entry.deadline:
        call.database.set_deadline(key, deadline)
    return reply


def getset(call: Call, arguments: list[bytes]) -> bytes:
    """GETSET key value"""
    reply = _get_before_change(call, arguments)
    call.database.put(arguments[1], arguments[2])
    return reply


def getdel(call: Call, arguments: list[bytes]) -> bytes:
    """GETDEL key"""
    reply = _get_before_change(call, arguments)
    call.database.delete(arguments[1])
    return reply


def delex(call: Call, arguments: list[bytes]) -> bytes:
    """DELEX key [IFEQ value]"""
    if len(arguments) not in (2, 4):
        raise wrong_arity("delex")
    _, key, *condition = arguments
    entry = call.database.find(key)
    if entry is None:
        return ZERO
    if condition and not isinstance(entry.value, Text):
        raise CommandError("ERR Key should be of string type if conditions are specified")
    if condition and condition[0].upper() != b"IFEQ":
        raise CommandError("ERR Invalid condition. Use IFEQ")
    return integer((not condition or _is_equal(entry.value, condition[1])) and call.database.delete(key))


def delifeq(call: Call, arguments: list[bytes]) -> bytes:
    """DELIFEQ key value"""
    _, key, expected = arguments
    return integer(_is_equal(call.database.read_text(key), expected) and call.database.delete(key))


def setnx(call: Call, arguments: list[bytes]) -> bytes:
    """SETNX key value"""
    if call.database.find(arguments[1]) is not None:
        return ZERO
    call.database.put(arguments[1], arguments[2])
    return ONE


def _set_with_deadline(name: str, time_format: TimeFormat) -> Handler:
    def set_with_deadline(call: Call, arguments: list[bytes]) -> bytes:
        """Set a value and how long it lives."""
        _, key, time, value = arguments
        call.database.put(key, value, deadline_argument(call, time, time_format, name))
        return OK

    return set_with_deadline


def mget(call: Call, arguments: list[bytes]) -> bytes:
    """MGET key [key ...]"""
    keys = arguments[1:]
    found, size = {}, 0
    for key in dict.fromkeys(keys):  # each lookup may copy the value
        entry = call.database.find(key)
        if entry is not None and isinstance(entry.value, Text):
            size += len(entry.value)
            if has_room(size):
                found[key] = bulk(entry.value[:])
    check_room(0, size)
    null = call.dialect.null
    return array(found.get(key, null) for key in keys)


def mset(call: Call, arguments: list[bytes]) -> bytes:
    """MSET key value [key value ...]"""
    if len(arguments) % 2 == 0:
        raise wrong_arity("mset")
    put = call.database.put
    for key, value in zip(arguments[1::2], arguments[2::2], strict=True):
        put(key, value)
    return OK


def msetnx(call: Call, arguments: list[bytes]) -> bytes:
    """MSETNX key value [key value ...]"""
    if len(arguments) % 2 == 0:
        raise wrong_arity("msetnx")
    if any(call.database.find(key) is not None for key in arguments[1::2]):
        return ZERO
    mset(call, arguments)
    return ONE


def msetex(call: Call, arguments: list[bytes]) -> bytes:
    """MSETEX numkeys key value [key value ...] [NX | XX] [EX seconds | PX ms | EXAT time | PXAT time | KEEPTTL]"""
    count = parse_integer(arguments[1]) or 0
    if not 0 < count < 1 << 31:
        raise CommandError("ERR invalid numkeys value")
    end, database = 2 + 2 * count, call.database
    if end > len(arguments):
        raise CommandError("ERR wrong number of key-value pairs")
    options = _options(arguments[end:], {b"NX", b"XX", b"KEEPTTL"})
    deadline = _deadline_of(call, options, "msetex")
    are_present = [database.find(key) is not None for key in dict.fromkeys(arguments[2:end:2])]
    if (b"NX" in options and any(are_present)) or (b"XX" in options and not all(are_present)):
        return ZERO
    if deadline:
        call.keyspace.purge(EXPIRED_KEYS_A_COMMAND * count)
    for key, value in zip(arguments[2:end:2], arguments[3:end:2], strict=True):
        database.put(key, value, database.deadlines.get(key, 0) if b"KEEPTTL" in options else deadline)
    return ONE


def append(call: Call, arguments: list[bytes]) -> bytes:
    """APPEND key value"""
    _, key, suffix = arguments
    value = call.database.read_text(key) or b""
    call.check_length(length := len(value) + len(suffix))
    call.database.overwrite(key, value, [(len(value), suffix)])
    return integer(length)


def strlen(call: Call, arguments: list[bytes]) -> bytes:
    """STRLEN key"""
    return integer(len(call.database.read_text(arguments[1]) or b""))


def getrange(call: Call, arguments: list[bytes]) -> bytes:
    """GETRANGE key start end"""
    _, key, first, last = arguments
    start, end = integer_argument(first), integer_argument(last)
    value = call.database.read_text(key) or b""
    return bulk(value[slice(*substring_of(start, end, len(value)))])


def setrange(call: Call, arguments: list[bytes]) -> bytes:
    """SETRANGE key offset value"""
    _, key, place, part = arguments
    offset = integer_argument(place)
    if offset < 0:
        raise CommandError("ERR offset is out of range")
    value = call.database.read_text(key) or b""
    if not part:
        return integer(len(value))
    call.check_length(offset + len(part))
    call.database.overwrite(key, value, [(offset, part)])
    return integer(max(len(value), offset + len(part)))


def _add(call: Call, key: bytes, amount: int) -> bytes:
    """Add to the integer in a string."""
    text = call.database.read(key, bytes)
    value = amount if text is None else integer_argument(text) + amount
    if not INTEGER_MIN <= value <= INTEGER_MAX:
        raise CommandError(OVERFLOW)
    call.database.replace(key, b"%d" % value)
    return integer(value)


def incr(call: Call, arguments: list[bytes]) -> bytes:
    """INCR key"""
    return _add(call, arguments[1], 1)


def decr(call: Call, arguments: list[bytes]) -> bytes:
    """DECR key"""
    return _add(call, arguments[1], -1)


def incrby(call: Call, arguments: list[bytes]) -> bytes:
    """INCRBY key increment"""
    return _add(call, arguments[1], integer_argument(arguments[2]))


def decrby(call: Call, arguments: list[bytes]) -> bytes:
    """DECRBY key decrement"""
    amount = integer_argument(arguments[2])
    if amount == INTEGER_MIN:
        raise CommandError("ERR decrement would overflow")
    return _add(call, arguments[1], -amount)


def add_long_double(present: bytes, amount: bytes, not_a_float: str) -> bytes:
    """Add two numbers given as text in long double precision, and return the sum as text (INCRBYFLOAT)."""
    numbers = []
    for text, error in ((present, not_a_float), (amount, NOT_A_FLOAT)):
        number = parse_long_double(text)
        if number is None:
            raise CommandError(error)
        numbers.append(number)
    if not all(isinstance(number, Fraction) for number in numbers):
        raise CommandError(NAN_OR_INFINITY)
    total = round_long_double(Fraction(numbers[0]) + Fraction(numbers[1]))
    if total is None:
        raise CommandError(NAN_OR_INFINITY)
    return format_long_double(total)


def incrbyfloat(call: Call, arguments: list[bytes]) -> bytes:
    """INCRBYFLOAT key increment"""
    _, key, amount = arguments
    present = call.database.read(key, bytes)
    value = add_long_double(b"0" if present is None else present, amount, NOT_A_FLOAT)
    reply = bulk(value)
    call.check_room(reply)
    call.database.replace(key, value)
    return reply


_PAIRS = Keys(1, -1, 2)

COMMANDS: list[Command] = [
    Command("append", append, 3, Kind.WRITE),
    Command("decr", decr, 2, Kind.WRITE),
    Command("decrby", decrby, 3, Kind.WRITE),
    Command("delex", delex, -2, Kind.WRITE, state_format=features.REDIS_7_4),
    Command("delifeq", delifeq, 3, Kind.WRITE, state_format=features.REDIS_7_4),
    Command("get", get, 2, Kind.READ),
    Command("getdel", getdel, 2, Kind.WRITE),
    Command("getex", getex, -2, Kind.WRITE),
    Command("getrange", getrange, 4, Kind.READ),
    Command("getset", getset, 3, Kind.WRITE),
    Command("incr", incr, 2, Kind.WRITE),
    Command("incrby", incrby, 3, Kind.WRITE),
    Command("incrbyfloat", incrbyfloat, 3, Kind.WRITE),
    Command("mget", mget, -2, Kind.READ, ALL_KEYS),
    Command("mset", mset, -3, Kind.WRITE, _PAIRS),
    Command("msetex", msetex, -4, Kind.WRITE, NO_KEYS, features.REDIS_7_4),
    Command("msetnx", msetnx, -3, Kind.WRITE, _PAIRS),
    Command("psetex", _set_with_deadline("psetex", MILLISECONDS), 4, Kind.WRITE),
    Command("set", set_, -3, Kind.WRITE),
    Command("setex", _set_with_deadline("setex", SECONDS), 4, Kind.WRITE),
    Command("setnx", setnx, 3, Kind.WRITE),
    Command("setrange", setrange, 4, Kind.WRITE),
    Command("strlen", strlen, 2, Kind.READ),
    Command("substr", getrange, 4, Kind.READ),
]
