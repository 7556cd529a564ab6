"""Generic commands, which work on keys of any type."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable

from quorate.contract.tracking import UNTRACKED
from quorate.redis.engine.arguments import range_argument
from quorate.redis.engine.command import ALL_KEYS, NO_KEYS, TWO_KEYS, Call, Command, Kind
from quorate.redis.engine.commands.field_expiration import put_hash
from quorate.redis.engine.database import Database
from quorate.redis.engine.errors import (
    DATABASE_OUT_OF_RANGE,
    NO_SUCH_KEY,
    SAME_OBJECT,
    SYNTAX,
    CommandError,
    unknown_subcommand,
    wrong_arity,
)
from quorate.redis.engine.numbers import parse_integer
from quorate.redis.engine.operation import DATABASES
from quorate.redis.engine.paged.large_records import LargeHash
from quorate.redis.engine.reply import OK, ONE, ZERO, bulk, bulks, integer
from quorate.redis.engine.settings import POLICY
from quorate.redis.engine.sorted_set import SortedSet
from quorate.redis.engine.stream import Stream
from quorate.redis.engine.values import Entry, MemberSet, kind_of, type_name

_CANDIDATES = 16
"""Number of keys, adjacent in hash order, that RANDOMKEY picks from. Taking the first would bias the choice."""


def delete(call: Call, arguments: list[bytes]) -> bytes:
    """DEL key [key ...]"""
    database, removed = call.database, 0
    for key in arguments[1:]:
        removed += database.find(key) is not None and database.delete(key)
    return integer(removed)


def exists(call: Call, arguments: list[bytes]) -> bytes:
    """EXISTS key [key ...]"""
    return integer(sum(call.database.find(key) is not None for key in arguments[1:]))


def type_(call: Call, arguments: list[bytes]) -> bytes:
    """TYPE key"""
    entry = call.database.find(arguments[1])
    return b"+%b\r\n" % (type_name(entry.value) if entry else b"none")


def rename(call: Call, arguments: list[bytes]) -> bytes:
    """RENAME key newkey"""
    _, source, target = arguments
    if call.database.find(source) is None:
        raise CommandError(NO_SUCH_KEY)
    if source != target:
        call.work.grow(len(target) - len(source))
        _move(call.database, source, call.database, target)
    return OK


def renamenx(call: Call, arguments: list[bytes]) -> bytes:
    """RENAMENX key newkey"""
    _, source, target = arguments
    if call.database.find(source) is None:
        raise CommandError(NO_SUCH_KEY)
    if call.database.find(target) is not None:
        return ZERO
    call.work.grow(len(target) - len(source))
    _move(call.database, source, call.database, target)
    return ONE


def _move(source: Database, key: bytes, target: Database, new_key: bytes) -> None:
    entry = source.take(key)
    if entry is not None:
        target.put(new_key, entry.value, entry.deadline)


def move(call: Call, arguments: list[bytes]) -> bytes:
    """MOVE key db"""
    _, key, number = arguments
    target = database_argument(call, number)
    if target is call.database:
        raise CommandError(SAME_OBJECT)
    if call.database.find(key) is None or target.find(key) is not None:
        return ZERO
    _move(call.database, key, target, key)
    return ONE


def database_argument(call: Call, text: bytes) -> Database:
    """Parse a database index and return that database."""
    number = range_argument(text, -(1 << 31), (1 << 31) - 1)
    if not 0 <= number < DATABASES:
        raise CommandError(DATABASE_OUT_OF_RANGE)
    return call.keyspace.databases[number]


def swapdb(call: Call, arguments: list[bytes]) -> bytes:
    """SWAPDB index1 index2"""
    call.keyspace.denied_scripts.check_erasing(call.client)
    numbers = []
    for text, name in zip(arguments[1:], ("first", "second"), strict=True):
        number = parse_integer(text)
        if number is None or not -(1 << 31) <= number < 1 << 31:
            raise CommandError(f"ERR invalid {name} DB index")
        numbers.append(number)
    if not all(0 <= number < DATABASES for number in numbers):
        raise CommandError(DATABASE_OUT_OF_RANGE)
    one, other = numbers
    if one != other:
        call.keyspace.denied_scripts.use_permit(call.client, f"SWAPDB {one} {other}", call.microseconds)
        databases = call.keyspace.databases
        chosen = databases.index(call.database)
        call.keyspace.exchange(one, other)
        call.database = databases[chosen]
    return OK


def copy(call: Call, arguments: list[bytes]) -> bytes:
    """COPY source destination [DB number] [REPLACE]"""
    _, source, target, *rest = arguments
    database, replace = call.database, False
    options = iter(rest)
    for option in options:
        if option.upper() == b"REPLACE":
            replace = True
        elif option.upper() == b"DB" and (number := next(options, None)) is not None:
            database = database_argument(call, number)
        else:
            raise CommandError(SYNTAX)
    if database is call.database and source == target:
        raise CommandError(SAME_OBJECT)
    entry = call.database.find(source)
    if entry is None or (database.find(target) is not None and not replace):
        return ZERO
    if (fields := call.database.live_fields(source)) is not None:
        put_hash(call, database, target, dict(fields.items()), fields.deadlines(), entry.deadline)
    else:
        database.put_computed(target, entry.value if type(entry.value) is bytes else entry.value.copy(), entry.deadline)
    return ONE


def randomkey(call: Call, arguments: list[bytes]) -> bytes:
    """RANDOMKEY"""
    call.database.settle()
    database = call.database
    found = database.table.sample(call.choices.below(1 << 64), _CANDIDATES)
    found = database.visible(found) or database.visible(list(database.table))
    return bulk(found[call.choices.below(len(found))]) if found else call.dialect.null


def object_(call: Call, arguments: list[bytes]) -> bytes:
    """OBJECT ENCODING | FREQ | IDLETIME | REFCOUNT key"""
    subcommand = arguments[1].lower()
    if subcommand == b"help":
        return bulks([b"OBJECT ENCODING | FREQ | IDLETIME | REFCOUNT key"])
    if subcommand not in (b"encoding", b"freq", b"idletime", b"refcount"):
        raise unknown_subcommand("object", arguments[1])
    if len(arguments) != 3:
        raise wrong_arity(f"object|{subcommand.decode()}")
    entry = call.database.find(arguments[2])
    if entry is None:
        return call.dialect.null
    match subcommand:
        case b"encoding":
            return bulk(_encoding(entry))
        case b"refcount":
            return ONE
        case b"idletime" if not _counts_frequency(call):
            return ZERO  # access times are not replicated
        case b"freq" if _counts_frequency(call):
            call.keyspace.tracker.read(UNTRACKED)
            frequencies = call.keyspace.memory.frequencies
            return ZERO if frequencies is None else integer(frequencies.of(arguments[2]))
    other = "not selected, access frequency" if subcommand == b"freq" else "selected, idle time"
    raise CommandError(
        f"ERR An LFU maxmemory policy is {other} not tracked. Please note that when switching between policies at "
        "runtime LRU and LFU data will take some time to adjust."
    )


def _counts_frequency(call: Call) -> bool:
    return call.keyspace.settings.get(POLICY).endswith(b"lfu")


_SHORT_STRING, _EMBEDDED_STRING = 20, 44
_LISTPACK_VALUE = 64
_HASH_LISTPACK_ENTRIES, _SORTED_SET_LISTPACK_ENTRIES = 512, 128
_INTSET_ENTRIES = 512


def _encoding(entry: Entry) -> bytes:
    """Return the encoding that redis-server would choose for a new value with these contents."""
    value = entry.value
    if kind_of(value) is bytes:
        if len(value) <= _SHORT_STRING and parse_integer(value[:]) is not None:
            return b"int"
        return b"embstr" if len(value) <= _EMBEDDED_STRING else b"raw"
    if kind_of(value) is deque:
        return b"quicklist"
    if isinstance(value, MemberSet):
        is_small = len(value) <= _INTSET_ENTRIES
        return b"intset" if is_small and all(map(_is_integer, value.members)) else b"hashtable"
    if isinstance(value, Stream):
        return b"stream"
    if isinstance(value, SortedSet):
        is_small = len(value) <= _SORTED_SET_LISTPACK_ENTRIES and _are_short(value.scores)
        return b"listpack" if is_small else b"skiplist"
    is_small = len(value) <= _HASH_LISTPACK_ENTRIES and _are_short(value) and _are_short(value.values())
    if is_small and isinstance(value, LargeHash) and value.deadlines:
        return b"listpackex"
    return b"listpack" if is_small else b"hashtable"


def _is_integer(text: bytes) -> bool:
    return parse_integer(text) is not None


def _are_short(texts: Iterable[bytes]) -> bool:
    return max(map(len, texts), default=0) <= _LISTPACK_VALUE


COMMANDS: list[Command] = [
    Command("copy", copy, -3, Kind.WRITE, TWO_KEYS),
    Command("del", delete, -2, Kind.WRITE, ALL_KEYS),
    Command("exists", exists, -2, Kind.READ, ALL_KEYS),
    Command("move", move, 3, Kind.WRITE),
    Command("object", object_, -2, Kind.READ, NO_KEYS),
    Command("randomkey", randomkey, 1, Kind.READ | Kind.UNSTEADY, NO_KEYS),
    Command("rename", rename, 3, Kind.WRITE, TWO_KEYS),
    Command("renamenx", renamenx, 3, Kind.WRITE, TWO_KEYS),
    Command("swapdb", swapdb, 3, Kind.WRITE, NO_KEYS, 2),
    Command("touch", exists, -2, Kind.READ, ALL_KEYS),
    Command("type", type_, 2, Kind.READ),
    Command("unlink", delete, -2, Kind.WRITE, ALL_KEYS),
]
