"""Streams file contents in bounded memory, with several blocks in flight."""

from __future__ import annotations

import re
import secrets
from collections import deque
from collections.abc import Generator, Iterator
from contextlib import closing, contextmanager, suppress
from hashlib import sha256
from itertools import islice
from typing import Final, NamedTuple

from msgspec.structs import replace

from quorate.client.client_thread import Job
from quorate.errors import RequestFailed
from quorate.files.client import R
from quorate.files.paths.connection import Connection, about, result_of
from quorate.files.protocol.limits import TRANSFER_BYTES_MAX, UNIT_BYTES
from quorate.files.protocol.operations import (
    FOUND,
    Create,
    GetDigests,
    Opened,
    Operation,
    Read,
    ReadBlocks,
    Rename,
    RenameFlag,
    SetAttributes,
    Unlink,
    Write,
)
from quorate.files.protocol.results import Attributes, Result, Written
from quorate.store import Store

_READS_MAX: Final = 16
WRITES_MAX: Final = 4
TIDYING_SECONDS: Final = 5
"""Timeout for cleaning up after a failure."""
_DRAFT_NAME: Final = re.compile(rb"\.quorate-[0-9a-f]{16}\.part")


def draft_name(final_name: bytes | None = None) -> bytes:
    """Return a temporary name for an incomplete file: a random one, or always the same for a *final_name*."""
    digits = secrets.token_hex(8) if final_name is None else sha256(final_name).hexdigest()[:16]
    return b".quorate-%s.part" % digits.encode()


def is_draft_name(name: bytes) -> bool:
    """Whether *name* is a temporary name from `draft_name`."""
    return _DRAFT_NAME.fullmatch(name) is not None


def is_hole(block: bytes) -> bool:
    """Whether a block has only zeros, so that a new file needs no room for it."""
    return block == bytes(len(block))


def pipelined(jobs: Iterator[Job[R]], most: int = _READS_MAX) -> Generator[R, None, None]:
    """Yield the results of *jobs* in order, with up to *most* in flight. Each starts when it is taken from *jobs*."""
    running: deque[Job[R]] = deque()
    try:
        while True:
            running.extend(islice(jobs, most - len(running)))
            if not running:
                return
            yield result_of(running[0])
            running.popleft()
    finally:
        for job in running:
            job.cancel()


def read(connection: Connection, inode: int, start: int, end: int) -> Iterator[bytes]:
    """Yield a range's blocks in order, stopping at end of file."""
    step = connection.read_bytes
    reads = (Read(inode, offset, min(step, end - offset)) for offset in range(start, end, step))
    with closing(pipelined(map(connection.start, reads))) as results:
        for result in results:
            yield result.data
            if len(result.data) < step:
                return


def stored_blocks(connection: Connection, file: Attributes) -> Iterator[tuple[int, bytes]]:
    """Yield the blocks of a file as the service stores them, with their offsets. Holes are not read."""
    starts, unread = range(0, file.size, TRANSFER_BYTES_MAX), file.used
    maps = pipelined(connection.start(GetDigests(file.inode, start)) for start in starts)
    for start, found in zip(starts, maps, strict=True):
        indexes = [index for index, (number, _) in enumerate(found.blocks, start // Store.BLOCK_BYTES) if number]
        reads = pipelined(connection.start(ReadBlocks(file.inode, index)) for index in indexes)
        for index, [block] in zip(indexes, (one.blocks for one in reads), strict=True):
            yield index * Store.BLOCK_BYTES, block
            unread -= len(block) + -len(block) % UNIT_BYTES
        if unread < UNIT_BYTES:  # the rest is a hole
            return


def tidy(connection: Connection, removal: Operation[Result]) -> None:
    """Try to remove a temporary file after a failure."""
    with suppress(RequestFailed):
        connection.start(removal).wait(TIDYING_SECONDS)


class Source(NamedTuple):
    """A file that is open for reading, with the bytes that came with its attributes."""

    connection: Connection
    path: bytes
    file: Attributes
    first: bytes

    def read(self, start: int, end: int) -> bytes:
        """Return a range. Raises ESTALE if that needs a call, and the file was removed or replaced."""
        if (end := min(end, self.file.size)) <= len(self.first):
            return self.first[start:end]
        with about(self.path):
            return b"".join(read(self.connection, self.file.inode, start, end))


class Appender:
    """A buffered appender. A write of up to one block is atomic with respect to concurrent appends."""

    def __init__(self, connection: Connection, inode: int) -> None:
        self._connection = connection
        self._inode = inode
        self._gathered = bytearray()

    def write(self, data: bytes | memoryview) -> None:
        """Buffer *data*. Full blocks are sent one at a time, as concurrent calls may be executed in any order."""
        step = self._connection.write_bytes
        for offset in range(0, len(data), step):
            piece = data[offset : offset + step]
            if len(self._gathered) + len(piece) > step:
                self.flush()
            self._gathered += piece

    def flush(self) -> None:
        """Have the cluster commit what was written."""
        block, self._gathered = bytes(self._gathered), bytearray()
        if block:
            self._connection.run(Write(self._inode, None, block, Opened.YES))

    def commit(self) -> None:
        """Finish appending by flushing the buffer."""
        self.flush()

    def discard(self) -> None:
        """Discard unsent writes."""
        self._gathered.clear()


class Draft:
    """A new file that atomically replaces its target on `commit`. Until then the old contents stay visible.

    A file smaller than a block takes a single call. A larger one is written under a temporary name. After any failure
    that is removed, and the draft must not be used again.
    """

    def __init__(
        self, connection: Connection, directory: int, name: bytes, wanted: SetAttributes, flag: RenameFlag
    ) -> None:
        self._connection = connection
        self._wanted = wanted
        self._rename = Rename(directory, draft_name(), directory, name, flag)
        self._create = Create(directory, self._rename.name, 0o600, is_exclusive=True)
        self._inode = FOUND
        """The file's inode, or FOUND until it is created."""
        self._may_exist = False
        self.size = 0
        self._sent = 0
        """Upper bound on the end offset of all writes sent."""
        self._gathered = bytearray()
        self._start = 0
        """The file offset of the buffered bytes."""
        self._jobs: deque[Job[Written]] = deque()

    def write(self, data: bytes | memoryview, offset: int | None = None) -> None:
        """Write at an offset, or at the end. It may raise the error of an earlier write."""
        step, left = self._connection.write_bytes, memoryview(data)
        offset = self.size if offset is None else offset
        with self.or_discard():
            while left:
                if not 0 <= offset - self._start <= len(self._gathered):
                    self._send()
                    self._start = offset
                at = offset - self._start
                piece, left = left[: step - at], left[step - at :]
                self._gathered[at : at + len(piece)] = piece
                offset += len(piece)
                self.size = max(self.size, offset)
                if len(self._gathered) == step:
                    self._send()

    def truncate(self, size: int) -> None:
        """Cut the file, or lengthen it with zeros."""
        if size < self.size:
            self.settle()
            with self.or_discard():
                self._connection.run(SetAttributes(self._inode, size=size, opened=Opened.YES))
            self._start = self._sent = min(self._sent, size)
        self.size = size

    def settle(self) -> None:
        """Flush all writes and wait for them, without renaming the temporary file."""
        with self.or_discard():
            self._send()
            self._wait(until=0)

    def commit(self) -> None:
        """Write the remaining data, set the attributes, and rename the file into place."""
        with self.or_discard():
            self._wait(until=0)
            steps: list[Operation[Result]] = [self._create] if self._inode == FOUND else []
            steps.append(Write(self._inode, self._start, bytes(self._gathered), Opened.YES))
            steps.append(replace(self._wanted, inode=self._inode, size=self.size, opened=Opened.YES))
            self._connection.run(self._rename, steps)
            self._may_exist = False

    def discard(self) -> None:
        """Cancel pending writes, and try to remove the temporary file."""
        while self._jobs:
            self._jobs.pop().cancel()
        if self._may_exist:
            self._may_exist = False
            tidy(self._connection, Unlink(self._create.directory, self._create.name))

    @contextmanager
    def or_discard(self) -> Iterator[None]:
        """Discard the draft if the block raises."""
        try:
            yield
        except BaseException:
            self.discard()
            raise

    def _send(self) -> None:
        if self._inode == FOUND:
            self._may_exist = True
            self._inode = self._connection.run(self._create).file.inode
        block, self._gathered = bytes(self._gathered), bytearray()
        overwrites = bool(block) and self._start < self._sent
        if overwrites or not is_hole(block):
            self._wait(until=0 if overwrites else WRITES_MAX - 1)  # calls under way may be executed in any order
            self._jobs.append(self._connection.start(Write(self._inode, self._start, block, Opened.YES)))
        self._start += len(block)
        self._sent = max(self._sent, self._start)

    def _wait(self, until: int) -> None:
        while len(self._jobs) > until:
            result_of(self._jobs[0])
            self._jobs.popleft()
