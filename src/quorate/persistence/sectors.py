"""Groups of bytes in checksummed sectors. A reader can tell an interrupted write from damage. Pure.

A file is a row of sectors that are zero until they are written, each once. A group, which one commit writes, fills
whole sectors. Each sector carries its own checksum, the numbers of the file and of the group, its place in the
group, and up to which group everything was known to be on disk. So after a crash there are four cases:

- The last group was *torn*: some of its sectors are still zero. Its commit had not ended, so nothing depends on it.
- A sector is *rotten*: it is neither zero nor what its checksum says.
- A group was *lost*: it is not whole, although a later one says that it was on disk.
- The file was *cut off*: it does not end in a zero sector. Room is made before a group is written, with one sector
  to spare.

A disk writes 512 bytes as a whole or not at all, so a sector of that size is never half written. Larger sectors cost
less to read and write. They may be half written, and then count as rotten.

`persistence.segments` has the same sectors in a file that is written again and again.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from struct import Struct, iter_unpack
from typing import TYPE_CHECKING, Final, NamedTuple

from quorate import native

if TYPE_CHECKING or native.is_used:
    from quorate_native import crc32
else:
    from zlib import crc32

SECTOR: Final = 512
_HEADER: Final = Struct(">IIQQII")
_CHECKSUM_BYTES: Final = 4
_LENGTH_BYTES: Final = 4
CUT_OFF: Final = "its end was cut off"


class Sector(NamedTuple):
    """One sector as it was written."""

    group: int
    known: int
    """The last commit group known to be durable when this sector was written."""
    place: int
    """The index of this sector in its group."""
    left: int
    """Number of later sectors in the group."""
    data: bytes


class Contents(NamedTuple):
    """The decoded contents of a file."""

    groups: list[tuple[int, bytes]]
    """The complete commit groups, as (number, data). Without damage, they include every committed group, with no
    gap."""
    damage: str | None
    """A description of the damage, or None if no committed data is missing."""


class Extent(NamedTuple):
    """The position of a complete commit group, in sectors after the file's header."""

    group: int
    start: int
    end: int


def encode_group(file: int, group: int, known: int, data: bytes, size: int = SECTOR) -> bytes:
    """Encode commit group number *group* as sectors of *size* bytes. *file* is the file's id, and *known* the last
    group known to be durable."""
    body = len(data).to_bytes(_LENGTH_BYTES, "big") + data
    room = size - _HEADER.size
    last = (len(body) - 1) // room
    parts: list[bytes] = []
    for index in range(last + 1):
        header = _HEADER.pack(0, file, group, known, index, last - index)
        covered = header[_CHECKSUM_BYTES:] + body[index * room : (index + 1) * room].ljust(room, b"\0")
        parts += (crc32(covered).to_bytes(_CHECKSUM_BYTES, "big"), covered)
    return b"".join(parts)


def group_size(size: int) -> int:
    """Return the encoded size of a group with *size* bytes of data, in whole sectors."""
    return -(-(_LENGTH_BYTES + size) // (SECTOR - _HEADER.size)) * SECTOR


def read_sectors(file: int, data: bytes, size: int = SECTOR) -> tuple[list[Sector | None], str | None]:
    """Decode *data*. Return its sectors, with None for zero or corrupt ones, and a description of any corruption."""
    return _read((data[start : start + size] for start in range(0, len(data), size)), file, size, with_data=True)


def _read(raws: Iterable[bytes], file: int, size: int, with_data: bool) -> tuple[list[Sector | None], str | None]:
    sectors: list[Sector | None] = []
    rotten: list[int] = []
    zeros = bytes(size)
    for raw in raws:
        sector = None if raw == zeros else decode_sector(file, raw, size, with_data)
        if sector is None and raw != zeros:
            rotten.append(len(sectors))
        sectors.append(sector)
    return sectors, f"{len(rotten)} rotten sectors, the first is number {rotten[0] + 1}" if rotten else None


def decode_sectors(file: int, data: bytes, size: int = SECTOR) -> Contents:
    """Decode the commit groups in *data*, the contents of a file after its header, and report any damage."""
    sectors, damage = read_sectors(file, data, size)
    extents, damage = _committed(sectors, damage)
    return Contents([(group, body_of(filter(None, sectors[start:end]))) for group, start, end in extents], damage)


def locate_groups(file: int, raws: Iterable[bytes], size: int) -> tuple[list[Extent], str | None]:
    """Like `decode_sectors`, for a stream of sectors. Return the commit groups' positions instead of their data, and
    any damage."""
    return _committed(*_read(raws, file, size, with_data=False))


def _committed(sectors: list[Sector | None], damage: str | None) -> tuple[list[Extent], str | None]:
    extents = list(_whole_groups(sectors))
    damage = damage or _what_is_missing(sectors, [extent.group for extent in extents])
    if damage is None and (not sectors or sectors[-1] is not None):
        damage = CUT_OFF
    if damage is None:
        # Unsynced groups may survive after a missing one. They depend on it, so drop them.
        extents = [extent for place, extent in enumerate(extents, 1) if extent.group == place]
    return extents, damage


def decode_sector(file: int, raw: bytes, size: int, with_data: bool = True) -> Sector | None:
    """Decode one sector. Return None if it is corrupt or from another file."""
    if len(raw) < size or crc32(raw[_CHECKSUM_BYTES:]) != int.from_bytes(raw[:_CHECKSUM_BYTES], "big"):
        return None
    _, own, group, known, place, left = _HEADER.unpack_from(raw)
    return Sector(group, known, place, left, raw[_HEADER.size :] if with_data else b"") if own == file else None


def group_numbers(file: int, data: bytes, size: int) -> list[int | None]:
    """Return the commit group number of each sector in *data*, or None for an invalid sector. Unlike `decode_sector`,
    it builds no `Sector` objects."""
    count, partial = divmod(len(data), size)
    whole = data[: count * size]
    bodies, headers = iter_unpack(f">I{size - _CHECKSUM_BYTES}s", whole), iter_unpack(f">4xIQ{size - 16}x", whole)
    return [
        group if own == file and crc32(covered) == checksum else None
        for (checksum, covered), (own, group) in zip(bodies, headers, strict=True)
    ] + [None] * bool(partial)


def body_of(group: Iterable[Sector]) -> bytes:
    """Extract a group's payload from its sectors, given in order."""
    body = b"".join(sector.data for sector in group)
    length = int.from_bytes(body[:_LENGTH_BYTES], "big")
    return body[_LENGTH_BYTES : _LENGTH_BYTES + length]


def _whole_groups(sectors: list[Sector | None]) -> Iterator[Extent]:
    """Return the commit groups whose sectors are all present and in place."""
    for start, first in enumerate(sectors):
        if first is None or first.place > 0:
            continue
        row = sectors[start : start + first.left + 1]
        places = [(sector.group, sector.place, sector.left) for sector in row if sector is not None]
        if places == [(first.group, place, first.left - place) for place in range(first.left + 1)]:
            yield Extent(first.group, start, start + len(row))


def _what_is_missing(sectors: list[Sector | None], whole: list[int]) -> str | None:
    """Describe a commit group that was durable but is now incomplete."""
    found = [sector for sector in sectors if sector is not None]
    known = max((sector.known for sector in found), default=0)
    if whole != sorted(set(whole)):
        return "groups stand where they do not belong"
    there = set(whole)
    missing = next((number for number in range(1, known + 1) if number not in there), None)
    return None if missing is None else f"group {missing} is not whole, though it had been written"
