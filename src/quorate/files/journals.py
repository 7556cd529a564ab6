"""The files that SQLite keeps beside a database. They are valid only with one version of it, and corrupt any other."""

from __future__ import annotations

from typing import Final

ROLLBACK_SUFFIX: Final = b"-journal"
"""Marks the journal that exists during a transaction. Its removal is the commit."""
WAL_SUFFIX: Final = b"-wal"
SUFFIXES: Final = (ROLLBACK_SUFFIX, WAL_SUFFIX, b"-shm")


def database_of(name: bytes) -> bytes | None:
    """Return the name of the database whose journal would have this one, if any."""
    return name.rpartition(b"-")[0] or None if name.endswith(SUFFIXES) else None
