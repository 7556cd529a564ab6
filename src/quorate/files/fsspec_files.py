"""The open files of `quorate://`."""

from __future__ import annotations

import errno
import io
import logging
import operator
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import IO, Any, Final, NoReturn
from weakref import WeakSet

from fsspec.spec import AbstractBufferedFile, AbstractFileSystem

from quorate.client.sync import last_calls
from quorate.files.client import refusal
from quorate.files.paths.connection import about, detached
from quorate.files.paths.remote import Remote
from quorate.files.paths.streams import Appender, Draft, Source

_LINE_BYTES: Final = 4096
_FAILED: Final = "quorate: writing %s has failed: %s"
_log: Final = logging.getLogger("quorate")
_writers: Final[WeakSet[Writer]] = WeakSet()


class Reader(AbstractBufferedFile):  # type: ignore[misc]
    """A file open for reading. If it is replaced, reads return the old version or raise ESTALE, but never mix two."""

    def __init__(
        self, fs: AbstractFileSystem, source: Source, details: dict[str, Any], options: dict[str, Any]
    ) -> None:
        self._source = source
        self.details = details
        super().__init__(fs, details["name"], "rb", **options)

    def _fetch_range(self, start: int, end: int) -> bytes:
        return self._source.read(start, end)

    def readline(self, size: int | None = -1) -> bytes:
        """Read one line. fsspec's default copies a whole block per line, and has no *size*."""
        start = self.tell()
        line: bytes = self.readuntil(b"\n", _LINE_BYTES)
        if size is not None and 0 <= size < len(line):
            self.seek(start + size)
            return line[:size]
        return line

    def readlines(self) -> list[bytes]:
        """Return all remaining lines. fsspec's default adds an empty one at the end of the file."""
        return list(self)


class Writer(AbstractBufferedFile):  # type: ignore[misc]
    """A file open for writing. Any failure closes it, so that partial contents cannot pass for a complete file."""

    closed: bool
    _last_commit: _CommitWhenFreed | None = None

    def __init__(
        self, fs: AbstractFileSystem, place: Remote, mode: str, sink: Draft | Appender, options: dict[str, Any]
    ) -> None:
        self._path = place.path
        self._sink = sink
        self._pid = os.getpid()
        self._failure: BaseException | None = None
        super().__init__(fs, place.path.decode("utf-8", "surrogateescape"), mode, **options)
        self.loc = place.file.size if mode == "ab" and place.file else 0
        _writers.add(self)

    def __hash__(self) -> int:
        return id(self)

    def __del__(self) -> None:
        # The garbage collector finalizes a cycle in any order, so a wrapper such as TextIOWrapper may have yet to
        # flush. It frees this object only after all finalizers have run.
        if not self.closed and self.autocommit and self._pid == os.getpid():
            self._last_commit = _CommitWhenFreed(self._sink, self.path)

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is not None and isinstance(self._sink, Draft):
            self.discard()
        self.close()

    def seekable(self) -> bool:
        """Return True, even in append mode, which cannot seek.

        Otherwise Python's text layer would not check the position, and would repeat the byte order mark.
        """
        return True

    def seek(self, loc: int, whence: int = os.SEEK_SET) -> int:
        self._need_open()
        end = self._sink.size if isinstance(self._sink, Draft) else self.loc
        if whence not in (os.SEEK_SET, os.SEEK_CUR, os.SEEK_END):
            raise ValueError(f"invalid whence ({whence}, should be 0, 1 or 2)")
        offset = self._checked((0, self.loc, end)[whence] + operator.index(loc))
        if offset != self.loc and isinstance(self._sink, Appender):
            self._end_append("an append always goes to the end, and cannot seek")
        self.loc = offset
        return offset

    def truncate(self, size: int | None = None) -> int:
        self._need_open()
        if isinstance(self._sink, Appender):
            self._end_append("an append cannot truncate: open the file with mode 'w'")
        size = self._checked(self.loc if size is None else operator.index(size))
        with self._sending():
            self._sink.truncate(size)
        return size

    def write(self, data: Any) -> int:
        view = memoryview(data)
        view = view.cast("B") if view.c_contiguous and view.nbytes else memoryview(view.tobytes())
        self._need_open()
        with self._sending():
            if isinstance(self._sink, Draft):
                self._sink.write(view, self.loc)
            else:
                self._sink.write(view)
        self.loc += len(view)
        return len(view)

    def flush(self, force: bool = False) -> None:
        """Commit buffered appends. In other modes, the contents appear only when the file is closed."""
        self._need_open()
        if isinstance(self._sink, Appender):
            with self._sending():
                self._sink.flush()

    def close(self) -> None:
        """Close the file, and commit it unless in a transaction. A forked child leaves that to its parent."""
        was_open, self.closed = not self.closed, True
        if was_open and self._pid == os.getpid():
            if self.autocommit:
                self.commit()
            elif isinstance(self._sink, Draft):
                with self._sending():
                    self._sink.settle()

    def commit(self) -> None:
        self._end()
        with self._sending():
            self._sink.commit()

    def discard(self) -> None:
        self._end()
        self._failure = self._failure or ValueError(f"{self.path} was discarded")
        if self._pid == os.getpid():
            self._sink.discard()

    def _end(self) -> None:
        self.closed = True
        if self._last_commit is not None:
            self._last_commit.is_wanted = False

    def _end_append(self, reason: str) -> NoReturn:
        """Flush, close and raise UnsupportedOperation. If left open, zipfile would go on and corrupt its archive."""
        self.flush()
        with self._sending():
            raise io.UnsupportedOperation(reason)

    def _checked(self, offset: int) -> int:
        if not 0 <= offset <= sys.maxsize:
            raise refusal(errno.EINVAL, self._path)
        return offset

    def _need_open(self) -> None:
        if self._pid != os.getpid():
            raise ValueError(f"{self.path} was opened for writing before a fork: open it in this process")
        if self.closed:
            raise detached(self._failure or ValueError("I/O operation on closed file."))

    @contextmanager
    def _sending(self) -> Iterator[None]:
        if self._failure is not None:
            raise detached(self._failure)
        try:
            with about(self._path):
                yield
        except BaseException as error:
            self._failure = detached(error)
            if isinstance(error, Exception):  # the finalizer of a text file that is not closed swallows it
                _log.warning(_FAILED, self.path, str(error))
            self.discard()
            raise


def _discard_open_files() -> None:
    """Report the files that are open at exit. Storing one could replace a whole file by a truncated one, as a wrapper
    such as pyarrow's writes its end only when Python frees it, after the client's thread has ended."""
    for writer in [one for one in _writers if not one.closed and one._pid == os.getpid()]:
        _log.warning(_FAILED, writer.path, "it was still open at exit, and may be incomplete. Close it to store it")
        writer.discard()


last_calls.append(_discard_open_files)


class _CommitWhenFreed:
    """Commits a file that was never closed."""

    def __init__(self, sink: Draft | Appender, path: str) -> None:
        self._sink = sink
        self._path = path
        self.is_wanted = True

    def __del__(self) -> None:
        try:
            if self.is_wanted:
                self._sink.commit()
        except Exception as error:  # noqa: BLE001 (a finalizer cannot raise)
            _log.warning(_FAILED, self._path, str(error))


class Compressed(io.BufferedIOBase):
    """A compressing writer that also closes the underlying file. A finalizer would swallow a failed commit."""

    def __init__(self, compressor: IO[bytes], file: Writer) -> None:
        self._compressor = compressor
        self._file = file

    def __exit__(self, kind: type[BaseException] | None, *details: object) -> None:
        if kind is not None:
            with suppress(OSError, ValueError):  # do not mask the block's exception
                self._compressor.close()
            self._file.__exit__(kind, *details)
        self.close()

    def writable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return self._compressor.seekable()

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        return self._compressor.seek(offset, whence)

    def tell(self) -> int:
        return self._compressor.tell()

    def write(self, data: Any) -> int:
        return self._compressor.write(data)

    def flush(self) -> None:
        if not self._file.closed:
            self._compressor.flush()

    def close(self) -> None:
        try:
            self._compressor.close()
        finally:
            try:
                self._file.close()
            finally:
                super().close()
