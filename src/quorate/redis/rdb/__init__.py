"""The format in which Redis writes its data: RDB files, and what DUMP returns.

What Redis up to 8.8 and Valkey up to 9.1 write is read, or named as `Unsupported`. What is written, Redis 7.0 and later
read, and Valkey. Nothing here knows the service or a cluster. To read a file:

    with open("dump.rdb", "rb") as file:
        for item in read_snapshot(Source(more=file.read)):
            ...  # a Key or a Library

`restore(payload)` reads what DUMP of a live server returns, and `dump(value)` writes what its RESTORE takes.
"""

from quorate.redis.rdb.payload import WrongChecksum, dump, dump_libraries, restore, restore_libraries
from quorate.redis.rdb.snapshot import Key, Library, Skipped, SnapshotWriter, read_snapshot
from quorate.redis.rdb.source import MalformedData, Source, TooLarge, UnknownForm, Unsupported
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
    "Skipped",
    "SnapshotWriter",
    "SortedSet",
    "Source",
    "Stream",
    "TooLarge",
    "UnknownForm",
    "Unsupported",
    "Value",
    "WrongChecksum",
    "dump",
    "dump_libraries",
    "read_snapshot",
    "restore",
    "restore_libraries",
]
