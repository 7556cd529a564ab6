"""The format in which Redis writes its data: RDB files, and what DUMP returns.

Every form that Redis 6 and 7 write is read. What is written, Redis 7.0 and later read. Nothing here knows the service
or a cluster. To read a file:

    with open("dump.rdb", "rb") as file:
        for item in read_snapshot(Source(more=file.read)):
            ...  # a Key or a Library

`restore(payload)` reads what DUMP of a live server returns, and `dump(value)` writes what its RESTORE takes.
"""

from quorate.redis.rdb.payload import WrongChecksum, dump, dump_libraries, restore, restore_libraries
from quorate.redis.rdb.snapshot import Key, Library, SnapshotWriter, read_snapshot
from quorate.redis.rdb.source import MalformedData, Source, TooLarge
from quorate.redis.rdb.values import Group, Hash, List, Pending, Set, SortedSet, Stream, Value

__all__ = [
    "Group",
    "Hash",
    "Key",
    "Library",
    "List",
    "MalformedData",
    "Pending",
    "Set",
    "SnapshotWriter",
    "SortedSet",
    "Source",
    "Stream",
    "TooLarge",
    "Value",
    "WrongChecksum",
    "dump",
    "dump_libraries",
    "read_snapshot",
    "restore",
    "restore_libraries",
]
