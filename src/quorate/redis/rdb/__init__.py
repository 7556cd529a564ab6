"""Reads and writes RDB, the format of Redis snapshots and DUMP payloads.

Data from Redis up to 8.8 and Valkey up to 9.1 is either read or reported as `Unsupported`. The output is readable by
Redis 7.0 and later, and by Valkey; with fields that expire, by Redis 7.4 and later. This package is independent of the
service and the cluster. To read a file:

    with open("dump.rdb", "rb") as file:
        for item in read_snapshot(Source(more=file.read)):
            ...  # a Key or a Library

`restore(payload)` decodes the result of DUMP, and `dump(value)` encodes a payload for RESTORE.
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
