"""The engine of a store on disk: one file of LMDB. No error of that library gets past this module."""

from __future__ import annotations

import errno
import os
from collections import deque
from itertools import islice
from pathlib import Path
from shutil import disk_usage
from threading import Lock
from typing import Final

import lmdb

from quorate.host import system
from quorate.host.folder_sync import sync_folder
from quorate.host.system import close_on_exec
from quorate.store.engine import Changes, Unreadable

STORE_FILE: Final = "store.mdb"
DAMAGED_FILE: Final = "store.damaged"
"""File name under which an unreadable database is set aside. It may be the last copy, so it is kept."""
_MAP_STEP_MIN: Final = 64 << 20
_MAP_BYTES_MAX: Final = 1 << 44
_HELD_TRANSACTIONS: Final = 3
"""Number of recent transactions whose pages LMDB does not reuse."""


class LmdbEngine:
    """A `store.engine.Engine` on the LMDB file in *folder*. The file is created unless *is_read_only* is set.

    Raises OSError if it cannot be opened. Corruption is reported only when the database is used.
    """

    def __init__(self, folder: Path, *, is_read_only: bool = False) -> None:
        self.path: Final = folder / STORE_FILE
        self._is_read_only = is_read_only
        self._database: lmdb.Environment | None = None
        self._why_closed = "it is closed"
        self._map_lock = Lock()
        """Keeps the reading thread out while the writing one replaces the map."""
        self._copy_lock = Lock()
        """Keeps `renew` from closing the database while it is copied."""
        self._recently_used: deque[int] = deque(maxlen=_HELD_TRANSACTIONS)
        self._file_bytes = self._inode = 0
        self._overhead = 1.0
        self.reusable_bytes = 0
        """An estimate of how much can be written before the file grows."""
        try:
            self._open()
        except Unreadable as error:
            self.close()
            self._why_closed = str(error)

    def get(self, key: bytes) -> bytes | None:
        """Return the value of *key*, or None."""
        try:
            with self._map_lock, self._begin_reading() as transaction:
                return transaction.get(key)
        except (lmdb.Error, MemoryError) as error:
            raise self._translated(error) from error

    def keys_after(self, key: bytes, count: int) -> list[bytes]:
        """Return up to *count* keys after *key*, in order."""
        try:
            with self._map_lock, self._begin_reading() as transaction:
                cursor = transaction.cursor()
                is_found = cursor.set_range(key + b"\0")
                return list(islice(cursor.iternext(keys=True, values=False), count)) if is_found else []
        except lmdb.Error as error:
            raise self._translated(error) from error

    def write(self, changes: Changes) -> None:
        """Make the changes in one transaction, and sync it."""
        try:
            while not self._try_to_write(changes):
                if self.is_unlinked():  # growing opens the file by its name
                    self.write_again()
                with self._map_lock:
                    self._grow_map()
            self._count_pages()
        except (lmdb.Error, MemoryError) as error:
            raise self._translated(error) from error

    def is_unlinked(self) -> bool:
        """Whether the open file is no longer the one at its path."""
        try:
            return self._database is not None and self.path.stat().st_ino != self._inode
        except FileNotFoundError:
            return True

    def write_again(self) -> None:
        """Recreate a deleted or replaced database file from the open one, and switch to the copy. Call this from the
        writing thread. Raises OSError."""
        new = self.path.with_suffix(".new")
        try:
            if disk_usage(new.parent).free < self._file_bytes:
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), os.fspath(new))
            with self._copy_lock, open(os.open(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file:
                self._opened().copyfd(file.fileno())
                system.sync_file(file.fileno())
                new.replace(self.path)
                with self._map_lock:
                    self.close()
                    self._open()
        except (lmdb.Error, Unreadable) as error:
            raise OSError(errno.EIO, str(error), os.fspath(new)) from error
        finally:
            new.unlink(missing_ok=True)

    def renew(self) -> None:
        """Put the file aside, and begin a new one."""
        with self._copy_lock:
            self.close()
            put_aside(self.path.parent)
            self._open()

    def close(self) -> None:
        """Close the database."""
        database, self._database = self._database, None
        if database is not None:
            database.close()

    def _begin_reading(self) -> lmdb.Transaction[bytes]:
        while True:
            try:
                return self._opened().begin()
            except lmdb.MapResizedError:  # by the replica, if this is another process
                self._grow_map()

    def _try_to_write(self, changes: Changes) -> bool:
        try:
            with self._opened().begin(write=True) as transaction:
                for key, value in sorted(changes.items()):
                    if value:
                        transaction.put(key, value)
                    else:
                        transaction.delete(key)
        except lmdb.MapFullError:
            return False
        return True

    def _grow_map(self) -> None:
        """Enlarge the memory map by reopening the file. `set_mapsize` is avoided, as its failure leaves the database
        without any map."""
        size = self._opened().info()["map_size"]
        if size >= _MAP_BYTES_MAX:
            raise OSError(errno.ENOSPC, "the store has reached its largest size", os.fspath(self.path))
        self.close()
        try:
            self._map(_larger_map(size))
        except (lmdb.Error, MemoryError):
            self._map(size)
            raise

    def _count_pages(self) -> None:
        """Update `reusable_bytes`.

        Large values need adjacent pages, so not all free pages are usable. Those that were free when the file last grew
        count as overhead.
        """
        database = self._opened()
        stat = database.stat()
        used = (stat["branch_pages"] + stat["leaf_pages"] + stat["overflow_pages"]) * stat["psize"]
        size = (database.info()["last_pgno"] + 1) * stat["psize"]
        self._recently_used.append(used)
        if size > self._file_bytes and len(self._recently_used) == _HELD_TRANSACTIONS:
            self._overhead = size / max(1, *self._recently_used)
        self._file_bytes = size
        self.reusable_bytes = max(0, size - int(used * self._overhead))

    def _map(self, size: int) -> None:
        self._database = lmdb.open(
            os.fspath(self.path),
            map_size=size,
            subdir=False,
            readonly=self._is_read_only,
            lock=not self._is_read_only,
            readahead=False,  # readahead evicts useful pages once the file exceeds memory
            mode=0o600,
        )
        self._inode = self.path.stat().st_ino
        close_on_exec(self.path)

    def _open(self) -> None:
        try:
            self._map(_larger_map(self.path.stat().st_size if self.path.exists() else 0))
            self._count_pages()
        except lmdb.Error as error:
            raise self._translated(error) from error
        if self._file_bytes > _MAP_BYTES_MAX:
            raise Unreadable(f"{self.path}: its header is rotten")
        if self.path.stat().st_size < self._file_bytes:
            # Reading behind the end of a mapped file kills the process. Zeros are found to be damage, if they are read.
            os.truncate(self.path, self._file_bytes)
        sync_folder(self.path.parent)

    def _opened(self) -> lmdb.Environment:
        if self._database is None:
            raise Unreadable(self._why_closed)
        return self._database

    def _translated(self, error: Exception) -> Exception:
        """Convert an LMDB error to OSError if its code is an errno, or to Unreadable if it is LMDB's own (negative)."""
        if isinstance(error, MemoryError):
            code = errno.ENOMEM
        elif isinstance(error, lmdb.PanicError):  # the disk has refused the header; the file is as it was
            return OSError(errno.EIO, "a write has failed; restart the replica", os.fspath(self.path))
        else:
            code = getattr(error, "code", 0)
        if code == errno.EIO and not disk_usage(self.path).free:  # how LMDB reports a short write
            code = errno.ENOSPC
        if code > 0:
            return OSError(code, os.strerror(code), os.fspath(self.path))
        return Unreadable(f"{self.path}: {str(error).removeprefix(f'{self.path}: ')}")


def put_aside(folder: Path) -> None:
    """Rename the database in *folder*, if any, so that no later start uses it. Raises OSError."""
    path = folder / STORE_FILE
    if path.exists():
        path.replace(folder / DAMAGED_FILE)
        sync_folder(folder)
    path.with_name(f"{STORE_FILE}-lock").unlink(missing_ok=True)


def _larger_map(size: int) -> int:
    """Return the next map size. It stays close to the file size, because address space may be limited."""
    return min(size + max(size // 4, _MAP_STEP_MIN), _MAP_BYTES_MAX)
