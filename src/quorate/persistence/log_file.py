"""The log file format: a header that identifies the owner, then commit groups in checksummed sectors."""

from __future__ import annotations

import os
import secrets
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from struct import Struct
from threading import Lock
from typing import Final, NamedTuple
from zlib import crc32

from quorate.errors import ConfigurationError, StorageDamaged
from quorate.host import system
from quorate.host.folder_sync import sync_folder
from quorate.persistence.sectors import (
    SECTOR,
    Extent,
    body_of,
    decode_sectors,
    encode_group,
    locate_groups,
    read_sectors,
)
from quorate.persistence.segments import decode_segments

FORMAT: Final = 3
"""The version of the files. The magic, the version and the checksum stay where they are in all versions."""
STATE_LOG_FORMAT: Final = 4
"""The version of `state-N.log`, which adds entries for changed rows to version 3."""
_OLDEST_FORMAT: Final = 2
"""The oldest readable format. Its vote log is append-only, without `persistence.segments`.

Format 1 predates the first release and has no access table in its checkpoints, so it is refused.
"""
_MAGIC: Final = b"\x89quorate"
_HEADER: Final = Struct(">8sII8s16s16s32sQI")
"""The file header: magic, checksum and version, then the version-specific kind, cluster, incarnation, public key,
segment number and random file id."""
_CHECKSUM: Final = slice(8, 12)
ROOM_BYTES: Final = 1 << 20
"""The file grows in steps of this size, so that most commits do not change its size. It is also the segment size of the
vote log."""


class Kind(NamedTuple):
    """A log file's content type and sector size."""

    name: str
    sector: int


VOTES: Final = Kind("votes", SECTOR)
STATE: Final = Kind("state", 8 * SECTOR)


class Owner(NamedTuple):
    """The replica, cluster and incarnation that own the files."""

    cluster: bytes
    incarnation: bytes
    public_key: bytes


class LogFile:
    """A file that is open for writing: by `append`, or as the medium of `persistence.segments`. After an OSError its
    contents are not certain, and it must not be used any more."""

    def __init__(self, path: Path, kind: Kind, owner: Owner, place: int = 0, room: int = ROOM_BYTES) -> None:
        """Create or truncate the file. It is durable after `sync`."""
        self.path: Final = path
        self._sector = kind.sector
        self._room = room
        self._closing = Lock()
        self.number = secrets.randbits(32)
        """A random file id stored in every sector, so that sectors of other files are rejected."""
        self._groups = 0
        self._known = 0
        self._size = 0
        self.used = 0
        """Bytes written, including the header but not preallocated space."""
        self._descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
        try:
            self._write(encode_header(kind.name, owner, place, self.number).ljust(kind.sector, b"\0"))
        except BaseException:
            self.close()
            raise

    def append(self, data: bytes) -> None:
        """Append a commit group. It survives a crash of the process. It survives a crash of the machine once `sync` has
        returned."""
        self._write(encode_group(self.number, self._groups + 1, self._known, data, self._sector))
        self._groups += 1

    def write_at(self, offset: int, sectors: bytes | memoryview) -> None:
        """Write sectors at *offset*, extending the file first if necessary."""
        lacking = offset + len(sectors) + self._sector - self._size
        if lacking > 0:
            # Extend the file durably before writing, since a missing final zero sector signals truncation.
            more = -(-lacking // self._room) * self._room
            system.allocate(self._descriptor, self._size, more)
            system.sync_data(self._descriptor)
            self._size += more
        view = memoryview(sectors)
        while view:
            written = os.pwrite(self._descriptor, view, offset)
            offset += written
            view = view[written:]

    def sync(self) -> None:
        """Flush all earlier writes to disk."""
        groups = self._groups
        with self._closing:
            if self._descriptor >= 0:
                system.sync_data(self._descriptor)
        self._known = groups

    def close(self) -> None:
        """Close the file, after a `sync` of another thread has ended."""
        with self._closing:
            if self._descriptor >= 0:
                os.close(self._descriptor)
                self._descriptor = -1

    def _write(self, sectors: bytes) -> None:
        self.write_at(self.used, sectors)
        self.used += len(sectors)


def read_log_file(path: Path, kind: Kind, owner: Owner, place: int = 0) -> tuple[list[bytes], str | None]:
    """Return a file's commit groups, and a description of any damage. Without damage, no committed group is missing.

    Raises FileNotFoundError, or ConfigurationError for wrong permissions or another version, kind or owner. These are
    not corruption, and need an operator.
    """
    try:
        data = path.read_bytes()
    except OSError as error:
        return [], _unreadable(path, error)
    number, damage = check_header(data[:SECTOR], data[SECTOR : kind.sector])
    if damage is not None:
        return [], damage
    version = _check_identity(path, data, kind, owner, place)
    data = data[kind.sector :]
    is_in_segments = kind == VOTES and version > _OLDEST_FORMAT
    contents = decode_segments(number, data) if is_in_segments else decode_sectors(number, data, kind.sector)
    return [group for _, group in contents.groups], contents.damage


class LogReader:
    """Reads an append-only file of any size, one commit group at a time. Raises what `read_log_file` raises."""

    def __init__(self, path: Path, kind: Kind, owner: Owner, place: int) -> None:
        self.path: Final = path
        self._sector = kind.sector
        self.extents: list[Extent] = []
        """The positions of the complete commit groups. Without damage, no committed group is missing."""
        try:
            with path.open("rb", buffering=16 * kind.sector) as file:
                header = file.read(kind.sector)
                self._number, self.damage = check_header(header[:SECTOR], header[SECTOR:])
                if self.damage is None:
                    _check_identity(path, header, kind, owner, place)
                    sectors = iter(partial(file.read, kind.sector), b"")
                    self.extents, self.damage = locate_groups(self._number, sectors, kind.sector)
        except OSError as error:
            self.damage = _unreadable(path, error)

    def read(self, extent: Extent) -> bytes | None:
        """Return a commit group's data. If it has become unreadable, set `damage` and return None."""
        try:
            with self.path.open("rb") as file:
                file.seek((1 + extent.start) * self._sector)
                data = file.read((extent.end - extent.start) * self._sector)
        except OSError as error:
            self.damage = _unreadable(self.path, error)
            return None
        sectors = list(filter(None, read_sectors(self._number, data, self._sector)[0]))
        if len(sectors) < extent.end - extent.start:
            self.damage = f"group {extent.group} changed while it was read"
            return None
        return body_of(sectors)


def _unreadable(path: Path, error: OSError) -> str:
    """Describe a read error as damage, or raise if it is not damage."""
    if isinstance(error, FileNotFoundError):
        raise error
    if isinstance(error, PermissionError):
        raise ConfigurationError(f"{path} cannot be read: {error.strerror}; give it to the user that runs it") from None
    return f"it cannot be read: {error.strerror}"


def _format_of(kind: str) -> int:
    return STATE_LOG_FORMAT if kind == STATE.name else FORMAT


def _check_identity(path: Path, header: bytes, kind: Kind, owner: Owner, place: int) -> int:
    """Return the version in an intact header. Raises ConfigurationError for another version, kind or owner."""
    _, _, version, *identity, _ = _HEADER.unpack_from(header)
    newest = _format_of(kind.name)
    if not _OLDEST_FORMAT <= version <= newest:
        remedy = _OLDER_REMEDY if version < newest else "use a newer version"
        older = ", ".join(map(str, range(_OLDEST_FORMAT, newest)))
        raise ConfigurationError(
            f"{path} has format {version}; this version of Quorate reads formats {older} and {newest}: {remedy}"
        )
    wanted = [kind.name.encode().ljust(8, b"\0"), *owner, place]
    if identity != wanted:
        raise ConfigurationError(f"{path} is not this replica's: {_difference(identity, wanted)}; {_FOREIGN_REMEDY}")
    return int(version)


def rename_durably(new: Path, path: Path) -> None:
    """Rename the already synced file *new* to *path*, and fsync the directory."""
    new.replace(path)
    sync_folder(path.parent)


def damaged(path: Path, damage: str) -> StorageDamaged:
    """Build a StorageDamaged error prefixed with *path*."""
    return StorageDamaged(f"{path}: {damage}")


_OLDER_REMEDY: Final = "use the version that wrote it, or begin with an empty cluster: quorate up --fresh"
_FOREIGN_REMEDY: Final = "move it away, and put back the file that belongs there"
_FIELDS: Final = ("its kind", "its cluster", "its incarnation", "its replica", "its place among such files")


def encode_header(kind: str, owner: Owner, place: int, number: int) -> bytes:
    """Encode a log file's header sector. *place* is the file's segment number, and *number* its random id."""
    fields = (_MAGIC, 0, _format_of(kind), kind.encode(), *owner, place, number)
    header = bytearray(_HEADER.pack(*fields).ljust(SECTOR, b"\0"))
    header[_CHECKSUM] = crc32(header).to_bytes(4, "big")
    return bytes(header)


def check_header(header: bytes, rest: bytes) -> tuple[int, str | None]:
    """Verify a file's header. Return (file id, None), or (0, description) if it is damaged. The checksum is computed
    with its own field zeroed, and *rest*, the remainder of the header's sector, must be zero."""
    if len(header) < SECTOR:
        return 0, "its end was cut off"
    stated = int.from_bytes(header[_CHECKSUM], "big")
    blank = header[: _CHECKSUM.start] + bytes(4) + header[_CHECKSUM.stop :]
    if header[:8] != _MAGIC or crc32(blank) != stated or any(rest):
        return 0, "its header is rotten, or it is no file of Quorate's"
    return _HEADER.unpack_from(header)[-1], None


def _difference(found: Sequence[object], wanted: Sequence[object]) -> str:
    return next(f"{field} is another" for field, one, other in zip(_FIELDS, found, wanted, strict=True) if one != other)
