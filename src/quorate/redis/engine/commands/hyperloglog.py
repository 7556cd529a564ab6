"""HyperLogLog: estimates the number of distinct elements in a fixed 12 KiB.

Each element sets one of 16,384 registers to the length of a run of zeros in its hash, if that is longer than before.
The estimate follows from how many registers have which value (Ertl 2017). Hash and estimate are those of redis-server,
and so is the string in which the registers are kept. For few elements Redis has a sparse form. It is read since
format 3 of the state, and becomes dense when it changes.
"""

from __future__ import annotations

import re
from math import inf, sqrt
from typing import Final

from quorate import features
from quorate.redis.engine.command import ALL_KEYS, ONE_KEY, Call, Command, Kind
from quorate.redis.engine.errors import CommandError
from quorate.redis.engine.reply import OK, ONE, ZERO, integer

_REGISTERS: Final = 16384
_INDEX_BITS: Final = 14
_LONGEST_RUN: Final = 50
_HEADER: Final = b"HYLL" + bytes(11) + b"\x80"
"""Header of a dense HyperLogLog: the magic bytes, the encoding (0), and a cached cardinality marked as stale."""
_SIZE: Final = len(_HEADER) + _REGISTERS * 6 // 8
_DENSE: Final = b"HYLL\0"
_SPARSE: Final = b"HYLL\1"
_CORRUPTED: Final = "INVALIDOBJ Corrupted HLL object detected"
_A_CONVERSION: Final = 200_000
_A_RUN: Final = 300
"""Fixed and per-run costs of decoding a sparse counter."""
_ALPHA: Final = 0.721347520444481703680
_SEED: Final = 0xADC83B19
_FACTOR: Final = 0xC6A4A7935BD1E995
_MASK: Final = 2**64 - 1


def _hash(element: bytes) -> int:
    """MurmurHash64A."""
    result = _SEED ^ (len(element) * _FACTOR & _MASK)
    whole = len(element) // 8 * 8
    for place in range(0, whole, 8):
        block = int.from_bytes(element[place : place + 8], "little") * _FACTOR & _MASK
        block = (block ^ block >> 47) * _FACTOR & _MASK
        result = (result ^ block) * _FACTOR & _MASK
    if whole < len(element):
        result = (result ^ int.from_bytes(element[whole:], "little")) * _FACTOR & _MASK
    result = (result ^ result >> 47) * _FACTOR & _MASK
    return result ^ result >> 47


def _register_of(element: bytes) -> tuple[int, int]:
    """Return the register index and the run length for an element."""
    hashed = _hash(element)
    rest = hashed >> _INDEX_BITS | 1 << _LONGEST_RUN
    return hashed % _REGISTERS, (rest & -rest).bit_length()


def _read(call: Call, key: bytes) -> bytes | None:
    value = call.database.read(key, bytes)
    if value is None or _is_dense(value):
        return value
    if not is_sparse(value) or call.keyspace.clock.state_format < features.COMPATIBLE_HYPERLOGLOGS:
        raise CommandError("WRONGTYPE Key is not a valid HyperLogLog string value.")
    call.work.spend(_A_CONVERSION + _A_RUN * min(len(value), 2 * _REGISTERS))
    dense = dense_form(value)
    if dense is None:
        raise CommandError(_CORRUPTED)
    return dense


def _is_dense(value: bytes) -> bool:
    return len(value) == _SIZE and value.startswith(_DENSE)


def is_sparse(value: bytes) -> bool:
    """Whether a string has the header of a sparse counter."""
    return len(value) >= len(_HEADER) and value.startswith(_SPARSE)


_runs: Final = re.compile(rb"[\x40-\x7f].|.", re.DOTALL).findall
"""Splits the sparse encoding into runs. 00nnnnnn and 01nnnnnn nnnnnnnn: n + 1 registers are 0. 1vvvvvnn: n + 1
registers are v + 1."""
_SHORT_RUNS: Final = {
    **{bytes([byte]): bytes(byte + 1) for byte in range(64)},
    **{bytes([byte]): bytes([(byte >> 2 & 31) + 1]) * ((byte & 3) + 1) for byte in range(128, 256)},
}


def dense_form(value: bytes) -> bytes | None:
    """Return the counter in dense encoding without a cached cardinality, or None if it is invalid."""
    if _is_dense(value):
        return _HEADER + value[len(_HEADER) :]
    if not is_sparse(value) or len(value) > len(_HEADER) + 2 * _REGISTERS:
        return None
    registers = bytearray()
    for run in _runs(value, len(_HEADER)):
        # A run that is cut off counts as too long.
        registers += _SHORT_RUNS.get(run) or bytes((int.from_bytes(run) & 0x3FFF if run[1:] else _REGISTERS) + 1)
        if len(registers) > _REGISTERS:
            return None
    return _packed(b"".join(registers[place::4] for place in range(4))) if len(registers) == _REGISTERS else None


def without_wrong_estimate(value: bytes) -> bytes:
    """Mark a counter's cached cardinality as stale if it is wrong, for export to Redis.

    Redis trusts the cache, and before format 3 PFADD did not invalidate it.
    """
    if not _is_dense(value) or value[len(_HEADER) - 1] & 0x80:
        return value
    remembered, registers = int.from_bytes(value[8 : len(_HEADER)], "little"), _registers(value)
    return value if _is_countable(registers) and remembered == _estimate(registers) else _outdated(value)


def _outdated(value: bytes) -> bytes:
    last = len(_HEADER) - 1
    return value[:last] + bytes([value[last] | 0x80]) + value[last + 1 :]


# Tables for `bytes.translate`, which changes all registers at once.
_AND = {mask: bytes(byte & mask for byte in range(256)) for mask in (3, 15, 63)}
_RIGHT = {bits: bytes(byte >> bits for byte in range(256)) for bits in (2, 4, 6)}
_LEFT = {bits: bytes(byte << bits & 255 for byte in range(256)) for bits in (2, 4, 6)}


def _either(one: bytes, other: bytes) -> bytes:
    """Return the bitwise OR of two byte strings."""
    return (int.from_bytes(one) | int.from_bytes(other)).to_bytes(len(one))


def _registers(value: bytes) -> bytes:
    """Unpack the 6-bit registers to one byte each, grouped by index modulo 4.

    The packed form holds four registers in three bytes, lowest bits first.
    """
    one, two, three = (value[len(_HEADER) + place :: 3] for place in range(3))
    return b"".join(
        (
            one.translate(_AND[63]),
            _either(one.translate(_RIGHT[6]), two.translate(_AND[15]).translate(_LEFT[2])),
            _either(two.translate(_RIGHT[4]), three.translate(_AND[3]).translate(_LEFT[4])),
            three.translate(_RIGHT[2]),
        )
    )


def _packed(registers: bytes) -> bytes:
    """Pack the output of `_registers` into a dense counter."""
    quarter = _REGISTERS // 4
    one, two, three, four = (registers[place : place + quarter] for place in range(0, _REGISTERS, quarter))
    contents = bytearray(_SIZE - len(_HEADER))
    contents[::3] = _either(one, two.translate(_LEFT[6]))
    contents[1::3] = _either(two.translate(_RIGHT[2]), three.translate(_LEFT[4]))
    contents[2::3] = _either(three.translate(_RIGHT[4]), four.translate(_LEFT[2]))
    return _HEADER + bytes(contents)


def _is_countable(registers: bytes) -> bool:
    """Whether the estimate fits in 63 bits. It always does if the registers come from real elements."""
    if 0 in registers:  # as in nearly all counters
        return True
    return min(registers) < _LONGEST_RUN and _estimate(registers) < 1 << 63


def _estimate(registers: bytes) -> int:
    counts = [registers.count(length) for length in range(_LONGEST_RUN + 2)]
    total = float(_REGISTERS)
    result = total * _tau((total - counts[_LONGEST_RUN + 1]) / total)
    for length in range(_LONGEST_RUN, 0, -1):
        result = (result + counts[length]) * 0.5
    result += total * _sigma(counts[0] / total)
    return int(_ALPHA * total * total / result + 0.5)


def _tau(share: float) -> float:
    if share in (0.0, 1.0):
        return 0.0
    result, before, weight = 1 - share, inf, 1.0
    while result != before:
        share = sqrt(share)
        weight *= 0.5
        before, result = result, result - (1 - share) * (1 - share) * weight
    return result / 3


def _sigma(share: float) -> float:
    if share == 1.0:
        return inf
    result, before, weight = share, inf, 1.0
    while result != before:
        share *= share
        before, result = result, result + share * weight
        weight += weight
    return result


def pfadd(call: Call, arguments: list[bytes]) -> bytes:
    """PFADD key [element [element ...]]"""
    key = arguments[1]
    present = _read(call, key)
    value = bytearray(_packed(bytes(_REGISTERS)) if present is None else present)
    is_changed = present is None
    for number, length in map(_register_of, arguments[2:]):
        place, shift = len(_HEADER) + number * 6 // 8, number * 6 % 8
        pair = int.from_bytes(value[place : place + 2], "little")
        if length > pair >> shift & 63:
            pair = pair & ~(63 << shift) | length << shift
            value[place : place + 2] = pair.to_bytes(2, "little")[: len(value) - place]
            is_changed = True
    if not is_changed:
        return ZERO
    is_marked = call.keyspace.clock.state_format >= features.COMPATIBLE_HYPERLOGLOGS
    _store(call, key, _outdated(bytes(value)) if is_marked else bytes(value))
    return ONE


def _union(call: Call, keys: list[bytes]) -> bytes:
    """Return the maximum of each register over the counters at *keys*."""
    found = [_registers(value) for key in dict.fromkeys(keys) if (value := _read(call, key)) is not None]
    return bytes(map(max, *found)) if len(found) > 1 else found[0] if found else bytes(_REGISTERS)


def pfcount(call: Call, arguments: list[bytes]) -> bytes:
    """PFCOUNT key [key ...]"""
    registers = _union(call, arguments[1:])
    if call.keyspace.clock.state_format >= features.COMPATIBLE_HYPERLOGLOGS and not _is_countable(registers):
        raise CommandError(_CORRUPTED)
    return integer(_estimate(registers))


def _store(call: Call, key: bytes, value: bytes) -> None:
    present = call.database.table.get(key)
    call.work.grow(len(value) - (0 if present is None else len(present.value)))
    call.database.replace(key, value)


def pfmerge(call: Call, arguments: list[bytes]) -> bytes:
    """PFMERGE destkey [sourcekey [sourcekey ...]]"""
    _store(call, arguments[1], _packed(_union(call, arguments[1:])))
    return OK


COMMANDS: list[Command] = [
    Command("pfadd", pfadd, -2, Kind.WRITE, ONE_KEY, 2),
    Command("pfcount", pfcount, -2, Kind.READ, ALL_KEYS, 2),
    Command("pfmerge", pfmerge, -2, Kind.WRITE, ALL_KEYS, 2),
]
