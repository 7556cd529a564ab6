"""BITFIELD: integers of any size within a string."""

from __future__ import annotations

from typing import Final, NamedTuple

from quorate.redis.engine.arguments import integer_argument
from quorate.redis.engine.command import ONE_KEY, Call, Command, Kind
from quorate.redis.engine.errors import SYNTAX, CommandError
from quorate.redis.engine.numbers import INTEGER_MAX, parse_integer
from quorate.redis.engine.paged.large_string import Text
from quorate.redis.engine.reply import array, integer

_TYPE: Final = "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is."
_OFFSET: Final = "ERR bit offset is not an integer or out of range"
_LARGEST: Final = {b"i": 64, b"u": 63}


class _Draft:
    """A string with buffered writes, which are applied to the key only if the reply fits the size limit."""

    def __init__(self, value: Text) -> None:
        self._value = value
        self._changed: dict[int, int] = {}
        self.parts: list[tuple[int, bytes]] = []
        """The buffered writes as (offset, bytes) pairs, for `Database.overwrite`."""

    def read(self, first: int, stop: int) -> bytes:
        """Return the bytes in [first, stop), padded with zeros past the end of the string."""
        stored = self._value[first:stop].ljust(stop - first, b"\0")
        return bytes(map(self._changed.get, range(first, stop), stored)) if self._changed else stored

    def write(self, first: int, part: bytes) -> None:
        """Buffer a write of *part* at byte offset *first*."""
        self._changed.update(enumerate(part, first))
        self.parts.append((first, part))


class _Field(NamedTuple):
    """A bit field within a string: its signedness, width and bit offset."""

    is_signed: bool
    bits: int
    offset: int

    def read(self, value: _Draft) -> int:
        """Read this field's integer from the string."""
        first, stop = self.offset // 8, -(-(self.offset + self.bits) // 8)
        whole = int.from_bytes(value.read(first, stop))
        number = (whole >> -(self.offset + self.bits) % 8) & ((1 << self.bits) - 1)
        return number - (1 << self.bits) if self.is_signed and number >> (self.bits - 1) else number

    def write(self, value: _Draft, number: int) -> None:
        """Put the integer into the string."""
        first, stop = self.offset // 8, -(-(self.offset + self.bits) // 8)
        behind = -(self.offset + self.bits) % 8
        mask = ((1 << self.bits) - 1) << behind
        whole = int.from_bytes(value.read(first, stop)) & ~mask
        value.write(first, (whole | ((number << behind) & mask)).to_bytes(stop - first))

    def fitted(self, number: int, overflow: bytes) -> int | None:
        """Wrap or saturate *number* to fit the field. Return None if it overflows in FAIL mode."""
        lowest = -(1 << (self.bits - 1)) if self.is_signed else 0
        highest = lowest + (1 << self.bits) - 1
        if lowest <= number <= highest:
            return number
        if overflow == b"FAIL":
            return None
        if overflow == b"SAT":
            return min(max(number, lowest), highest)
        return (number - lowest) % (1 << self.bits) + lowest


class _Step(NamedTuple):
    """One subcommand of BITFIELD."""

    name: bytes
    field: _Field
    number: int
    overflow: bytes


def _field(call: Call, kind: bytes, place: bytes) -> _Field:
    bits = parse_integer(kind[1:])
    if kind[:1] not in _LARGEST or bits is None or not 1 <= bits <= _LARGEST[kind[:1]]:
        raise CommandError(_TYPE)
    offset = parse_integer(place.removeprefix(b"#"))
    if offset is not None and place.startswith(b"#"):
        offset *= bits
    if offset is None or not 0 <= offset < call.longest_string * 8:
        raise CommandError(_OFFSET)
    return _Field(kind[:1] == b"i", bits, offset)


def _steps(call: Call, arguments: list[bytes]) -> list[_Step]:
    steps = []
    overflow = b"WRAP"
    place = 0
    while place < len(arguments):
        name, rest = arguments[place].upper(), arguments[place + 1 : place + 4]
        if name == b"OVERFLOW" and rest:
            overflow = rest[0].upper()
            if overflow not in (b"WRAP", b"SAT", b"FAIL"):
                raise CommandError("ERR Invalid OVERFLOW type specified")
            place += 2
        elif name == b"GET" and len(rest) >= 2:
            steps.append(_Step(name, _field(call, *rest[:2]), 0, overflow))
            place += 3
        elif name in (b"SET", b"INCRBY") and len(rest) >= 3:
            steps.append(_Step(name, _field(call, *rest[:2]), integer_argument(rest[2]), overflow))
            place += 4
        else:
            raise CommandError(SYNTAX)
    return steps


def bitfield(call: Call, arguments: list[bytes]) -> bytes:
    """BITFIELD key [GET type offset | [OVERFLOW WRAP | SAT | FAIL] SET | INCRBY type offset number ...]"""
    steps = _steps(call, arguments[2:])
    present = call.database.read_text(arguments[1]) or b""
    value = _Draft(present)
    ends = [step.field.offset + step.field.bits for step in steps if step.name != b"GET"]
    reply = array([_perform(call, value, step) for step in steps])
    if ends:
        call.check_room(reply)
        call.database.overwrite(arguments[1], present, [(-(-max(ends) // 8), b""), *value.parts])
    return reply


def _perform(call: Call, value: _Draft, step: _Step) -> bytes:
    before = step.field.read(value)
    if step.name == b"GET":
        return integer(before)
    wanted = before + step.number if step.name == b"INCRBY" else step.number
    if step.name == b"SET" and not step.field.is_signed:
        wanted %= 1 << 64  # redis-server casts a negative number to unsigned
    elif step.name == b"SET" and step.overflow == b"SAT" and wanted < (1 << (step.field.bits - 1)) - 1 - INTEGER_MAX:
        wanted = INTEGER_MAX  # redis-server overflows if the distance to the maximum exceeds 64 bits
    number = step.field.fitted(wanted, step.overflow)
    if number is None:
        return call.dialect.null
    step.field.write(value, number)
    return integer(before if step.name == b"SET" else number)


def bitfield_ro(call: Call, arguments: list[bytes]) -> bytes:
    """BITFIELD_RO key [GET type offset ...]"""
    steps = _steps(call, arguments[2:])
    if any(step.name != b"GET" for step in steps):
        raise CommandError("ERR BITFIELD_RO only supports the GET subcommand")
    value = _Draft(call.database.read_text(arguments[1]) or b"")
    return array(integer(step.field.read(value)) for step in steps)


COMMANDS: list[Command] = [
    Command("bitfield", bitfield, -2, Kind.WRITE, ONE_KEY, 2),
    Command("bitfield_ro", bitfield_ro, -2, Kind.READ, ONE_KEY, 2),
]
