"""MEMORY: reports estimated memory usage, which is the same at all replicas (see `memory`)."""

from __future__ import annotations

from typing import Final

from quorate.contract.tracking import UNTRACKED
from quorate.redis.engine.arguments import integer_argument
from quorate.redis.engine.command import NO_KEYS, Call, Command, Kind, subcommand_of
from quorate.redis.engine.errors import SYNTAX, CommandError
from quorate.redis.engine.memory import size_of
from quorate.redis.engine.reply import OK, bulk, integer, lines

_ARITIES: Final = {b"doctor": 2, b"help": 2, b"malloc-stats": 2, b"purge": 2, b"stats": 2, b"usage": -3}
_HELP: Final = (
    b"MEMORY <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    b"DOCTOR",
    b"    Say where to look for problems.",
    b"MALLOC-STATS",
    b"    Nothing is known: each replica has an allocator of its own.",
    b"PURGE",
    b"    Nothing is to be done: each replica looks after its own memory.",
    b"STATS",
    b"    Return about how much memory the keys take.",
    b"USAGE <key> [SAMPLES <count>]",
    b"    Return about how much memory a key takes.",
    b"HELP",
    b"    Prints this help.",
)


def memory(call: Call, arguments: list[bytes]) -> bytes:
    """MEMORY DOCTOR | HELP | MALLOC-STATS | PURGE | STATS | USAGE"""
    match subcommand_of(arguments, _ARITIES):
        case b"usage":
            return _usage(call, arguments[2], arguments[3:])
        case b"stats":
            return _stats(call)
        case b"doctor":
            return call.dialect.text(
                b"Each replica has a memory of its own. `quorate status` says how the replicas are."
            )
        case b"malloc-stats":
            return bulk(b"Stats not supported for the current allocator")
        case b"purge":
            return OK
    return lines(_HELP)


def _stats(call: Call) -> bytes:
    count = sum(len(database.table) for database in call.keyspace.databases)
    call.keyspace.tracker.read(UNTRACKED)
    size = call.keyspace.memory.estimate()
    facts = {
        b"total.allocated": integer(size),
        b"keys.count": integer(count),
        b"keys.bytes-per-key": integer(size // max(count, 1)),
        b"dataset.bytes": integer(size),
        b"dataset.percentage": call.dialect.double(100),
    }
    return call.dialect.map_of_replies([part for name, fact in facts.items() for part in (bulk(name), fact)])


def _usage(call: Call, key: bytes, options: list[bytes]) -> bytes:
    if options:
        if len(options) != 2 or options[0].upper() != b"SAMPLES":
            raise CommandError(SYNTAX)
        if integer_argument(options[1]) < 0:
            raise CommandError(SYNTAX)
    entry = call.database.find(key)
    return call.dialect.null if entry is None else integer(size_of(key, entry.value))


COMMANDS: list[Command] = [Command("memory", memory, -2, Kind.READ, NO_KEYS, 2)]
