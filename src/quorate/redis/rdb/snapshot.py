"""RDB files: all keys of a Redis server, and its libraries of functions."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from enum import IntEnum
from typing import Final, NamedTuple

from quorate.redis.rdb.checksum import checksum
from quorate.redis.rdb.foreign import pass_module_data
from quorate.redis.rdb.objects import STRING, form_of, read_value, write_value
from quorate.redis.rdb.payload import LIBRARY, VERSION
from quorate.redis.rdb.source import MalformedData, Source, UnknownForm, Unsupported
from quorate.redis.rdb.values import Value
from quorate.redis.rdb.writing import write_length, write_string

_MAGIC: Final = b"REDIS"
_head: Final = re.compile(rb"(REDIS|VALKEY)([0-9]+)").fullmatch
_FIRST_CODE: Final = 240
"""The lowest opcode. Value types count up from 0, and opcodes count down from 255."""
_BLOCK: Final = 1 << 20
_APPEND_ONLY_FACTS: Final = ((b"aof-preamble", b"1"), (b"aof-base", b"1"))
_REMEDY: Final = "Import from the running server, or run SAVE there and import its dump.rdb"


class Code(IntEnum):
    """The RDB opcodes, which introduce records other than keys."""

    SLOT = 244
    LIBRARY = LIBRARY
    MODULE = 247
    IDLE = 248
    FREQUENCY = 249
    FACT = 250
    SIZES = 251
    MILLISECONDS = 252
    SECONDS = 253
    DATABASE = 254
    END = 255


class Key(NamedTuple):
    """A key with its value."""

    database: int
    name: bytes
    value: Value
    deadline: int | None = None
    """Expiry time, in Unix milliseconds."""


class Library(NamedTuple):
    """A library of functions, as FUNCTION LOAD takes it."""

    code: bytes


class Skipped(NamedTuple):
    """A key or record that was skipped because it is unsupported."""

    database: int
    name: bytes | None
    """The key, or None if the record does not belong to one."""
    reason: str
    """The skipped record's description, such as "a value of the type array"."""
    deadline: int | None = None

    def __str__(self) -> str:
        if self.name is None:
            return self.reason
        return f"the key {repr(self.name)[1:]} of database {self.database}: {self.reason}"


OTHER_NODES: Final = Skipped(0, None, "the keys of the other nodes of this Redis Cluster")
"""What the file of a node lacks. Redis before 7.4 does not mark such a file."""


def _refuse(skipped: Skipped) -> None:
    raise Unsupported(f"cannot keep {skipped}")


def read_snapshot(source: Source, skip: Callable[[Skipped], None] = _refuse) -> Iterator[Key | Library]:
    """Yield the keys and function libraries of an RDB file. `source.position` shows the progress.

    Unsupported items are passed to *skip*, which by default raises Unsupported. Raises MalformedData if the file is
    corrupt; a wrong checksum is detected only at the end.
    """
    version, is_valkey = _read_head(source)
    source.skips_damaged_streams = True
    database, deadline, is_append_only, slots = 0, None, False, 0
    while (code := source.byte()) != Code.END:
        source.begin_value()
        name, is_slot = None, code == Code.SLOT
        try:
            match code:
                case _ if code < _FIRST_CODE:
                    name = source.string()
                    yield Key(database, name, read_value(source, code, is_valkey), deadline)
                    deadline = None
                    for key, text in source.short_strings(STRING):
                        yield Key(database, key, text)
                case Code.DATABASE:
                    database = source.length()
                case Code.SECONDS:
                    deadline = 1000 * int.from_bytes(source.take(4), "little", signed=True)
                case Code.MILLISECONDS:
                    deadline = int.from_bytes(source.take(8), "little", signed=True)
                case Code.LIBRARY:
                    yield Library(source.string())
                case Code.FACT:
                    fact = source.string(), source.string()
                    is_append_only |= fact in _APPEND_ONLY_FACTS
                    is_slot = fact[0] == b"slot-info"
                case _:
                    _skip(source, code)
        except Unsupported as what:
            skip(Skipped(database, name, str(what), deadline))
            deadline = None
        except UnknownForm as what:
            raise UnknownForm(str(Skipped(database, name, str(what)))) from None
        if is_slot and (slots := slots + 1) == 1:
            skip(OTHER_NODES)
    _check_checksum(source, version)
    if is_append_only or not source.is_at_end():
        skip(_rest_of_file(is_append_only))


def _read_head(source: Source) -> tuple[int, bool]:
    """Return the file's version, and whether Valkey wrote it."""
    if (head := _head(source.take(9))) is None:
        raise MalformedData("this is no RDB file: it does not begin with REDIS or VALKEY and a version")
    return int(head[2]), head[1] != _MAGIC


def _check_checksum(source: Source, version: int) -> None:
    expected = source.checksum
    if version >= 5 and int.from_bytes(source.take(8), "little") not in (0, expected):  # 0: checksums disabled
        raise MalformedData("the checksum at the end of the RDB file is wrong: the file is damaged")


def _rest_of_file(is_append_only: bool) -> Skipped:
    rest = "the writes after the snapshot of an append-only file" if is_append_only else "data after the snapshot"
    return Skipped(0, None, f"{rest}, so any key may be out of date. {_REMEDY}")


def _skip(source: Source, code: int) -> None:
    """Skip a metadata record."""
    match code:
        case Code.SIZES:
            source.length(), source.length()
        case Code.SLOT:
            source.length(), source.length(), source.length()
        case Code.FREQUENCY:
            source.byte()
        case Code.IDLE:
            source.length()
        case Code.MODULE:
            pass_module_data(source)
        case _:
            raise UnknownForm(f"a record of the unknown kind {code}")


class SnapshotWriter:
    """Writes a file of an RDB *version*, passing blocks of about a megabyte to *write*."""

    def __init__(self, write: Callable[[bytes], object], version: int = VERSION) -> None:
        self._write = write
        self._parts = [_MAGIC + b"%04d" % version]
        self._size = 0
        self._checksum = 0
        self._database: int | None = None

    def add(self, item: Key | Library) -> None:
        """Write a key or a library. The keys of a database must be added consecutively."""
        if isinstance(item, Library):
            self._add(bytes([Code.LIBRARY]) + write_string(item.code))
            return
        if item.database != self._database:
            self._database = item.database
            self._add(bytes([Code.DATABASE]) + write_length(item.database))
        if item.deadline is not None:
            self._add(bytes([Code.MILLISECONDS]) + item.deadline.to_bytes(8, "little", signed=True))
        if type(item.value) is bytes:
            self._add(b"%c%b%b" % (STRING, write_string(item.name), write_string(item.value)))
            return
        self._add(bytes([form_of(item.value)]) + write_string(item.name))
        for part in write_value(item.value):
            self._add(part)

    def end(self) -> None:
        """Finish the file: flush the buffer, and write the end marker and the checksum."""
        self._add(bytes([Code.END]))
        self._flush()
        self._write(self._checksum.to_bytes(8, "little"))

    def _add(self, part: bytes) -> None:
        self._parts.append(part)
        self._size += len(part)
        if self._size >= _BLOCK:
            self._flush()

    def _flush(self) -> None:
        block = b"".join(self._parts)
        self._checksum = checksum(block, self._checksum)
        self._write(block)
        self._parts, self._size = [], 0
