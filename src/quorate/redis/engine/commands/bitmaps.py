"""Commands on strings as arrays of bits, the most significant bit of the first byte first."""

from __future__ import annotations

from quorate import features
from quorate.redis.engine.arguments import integer_argument, substring_of
from quorate.redis.engine.command import ONE_KEY, Call, Command, Keys, Kind
from quorate.redis.engine.errors import SYNTAX, CommandError
from quorate.redis.engine.numbers import parse_integer
from quorate.redis.engine.reply import ONE, ZERO, integer

_BIT_OFFSET = "ERR bit offset is not an integer or out of range"
_BIT_VALUE = "ERR bit is not an integer or out of range"


def _offset_argument(call: Call, text: bytes) -> int:
    offset = parse_integer(text)
    if offset is None or not 0 <= offset < call.longest_string * 8:
        raise CommandError(_BIT_OFFSET)
    return offset


def setbit(call: Call, arguments: list[bytes]) -> bytes:
    """SETBIT key offset value"""
    _, key, place, bit = arguments
    offset = _offset_argument(call, place)
    if bit not in (b"0", b"1"):
        raise CommandError(_BIT_VALUE)
    present = call.database.read_text(key) or b""
    at, mask = offset // 8, 0x80 >> offset % 8
    before = int.from_bytes(present[at : at + 1])
    after = before | mask if bit == b"1" else before & ~mask
    if after != before or at >= len(present) or call.keyspace.clock.state_format < features.BITMAP_EDGE_CASES:
        call.database.overwrite(key, present, [(at, after.to_bytes())])
    return ONE if before & mask else ZERO


def getbit(call: Call, arguments: list[bytes]) -> bytes:
    """GETBIT key offset"""
    offset = _offset_argument(call, arguments[2])
    value = call.database.read_text(arguments[1]) or b""
    is_set = int.from_bytes(value[offset // 8 : offset // 8 + 1]) & (0x80 >> offset % 8)
    return ONE if is_set else ZERO


def bitcount(call: Call, arguments: list[bytes]) -> bytes:
    """BITCOUNT key [start end [BYTE | BIT]]"""
    value = call.database.read_text(arguments[1])
    if value is None:
        return ZERO
    if len(arguments) == 2:
        return integer(_ones(value[:]))
    if len(arguments) not in (4, 5):
        raise CommandError(SYNTAX)
    start, end = integer_argument(arguments[2]), integer_argument(arguments[3])
    if end < start < 0 and call.keyspace.clock.state_format >= features.BITMAP_EDGE_CASES:
        return ZERO  # Redis answers this before it looks at the unit
    unit = arguments[4].upper() if len(arguments) == 5 else b"BYTE"
    if unit not in (b"BYTE", b"BIT"):
        raise CommandError(SYNTAX)
    if unit == b"BYTE":
        return integer(_ones(value[slice(*substring_of(start, end, len(value)))]))
    first, stop = substring_of(start, end, len(value) * 8)
    whole = int.from_bytes(value[first // 8 : -(-stop // 8)])
    behind = -stop % 8
    return integer(((whole >> behind) & ((1 << (stop - first)) - 1)).bit_count())


def _ones(value: bytes) -> int:
    return int.from_bytes(value).bit_count()


_INVERSE = bytes(255 - byte for byte in range(256))


def bitop(call: Call, arguments: list[bytes]) -> bytes:
    """BITOP AND | OR | XOR | NOT destination key [key ...]"""
    _, name, target, *keys = arguments
    operation = name.upper()
    if operation not in (b"AND", b"OR", b"XOR", b"NOT"):
        raise CommandError(SYNTAX)
    if operation == b"NOT" and len(keys) != 1:
        raise CommandError("ERR BITOP NOT must be called with a single source key.")
    values = {key: call.database.read(key, bytes) or b"" for key in dict.fromkeys(keys)}
    length = max(map(len, values.values()))
    if not length:
        if call.database.find(target) is not None:
            call.database.delete(target)
        return ZERO
    numbers = (int.from_bytes(values[key].ljust(length, b"\0")) for key in keys)
    result = next(numbers)
    for other in numbers:
        result = _COMBINE[operation](result, other)
    combined = result.to_bytes(length)
    call.database.put_computed(target, combined.translate(_INVERSE) if operation == b"NOT" else combined)
    return integer(length)


_COMBINE = {b"AND": int.__and__, b"OR": int.__or__, b"XOR": int.__xor__}


def bitpos(call: Call, arguments: list[bytes]) -> bytes:
    """BITPOS key bit [start [end [BYTE | BIT]]]"""
    bit = integer_argument(arguments[2])
    if bit not in (0, 1):
        raise CommandError("ERR The bit argument must be 1 or 0.")
    value = call.database.read_text(arguments[1])
    if value is None:
        return integer(-1 if bit else 0)
    if len(arguments) > 6:
        raise CommandError(SYNTAX)
    start = integer_argument(arguments[3]) if len(arguments) > 3 else 0
    unit = arguments[5].upper() if len(arguments) == 6 else b"BYTE"
    if unit not in (b"BYTE", b"BIT"):
        raise CommandError(SYNTAX)
    end = integer_argument(arguments[4]) if len(arguments) > 4 else -1
    size = 1 if unit == b"BIT" else 8
    units = len(value) * 8 // size
    start, end = (max(place + units, 0) if place < 0 else place for place in (start, end))
    first, stop = start * size, (min(end, units - 1) + 1) * size
    if first >= stop:
        return integer(-1)
    whole = int.from_bytes(value[first // 8 : -(-stop // 8)])
    wanted = (whole >> -stop % 8) & ((1 << (stop - first)) - 1)
    if not bit:
        wanted ^= (1 << (stop - first)) - 1
    if wanted:
        return integer(stop - wanted.bit_length())
    # Without an end argument, the string is treated as padded with zeros.
    return integer(-1 if bit or len(arguments) > 4 else stop)


COMMANDS: list[Command] = [
    Command("bitcount", bitcount, -2, Kind.READ),
    Command("bitop", bitop, -4, Kind.WRITE, Keys(2, -1, 1), 2),
    Command("bitpos", bitpos, -3, Kind.READ, ONE_KEY, 2),
    Command("getbit", getbit, 3, Kind.READ),
    Command("setbit", setbit, 4, Kind.WRITE),
]
