"""The command table: every command that the service knows, by name, and COMMAND, which tells clients about it."""

from __future__ import annotations

from quorate import features
from quorate.messages.access import STATE_FORMAT
from quorate.redis.engine.command import NO_KEYS, Call, Command, Kind, is_arity_right
from quorate.redis.engine.commands import (
    bitfields,
    bitmaps,
    common_text,
    dumping,
    expiration,
    field_expiration,
    functions,
    geo,
    hashes,
    hyperloglog,
    keys,
    lists,
    memory_command,
    pops,
    publish,
    scanning,
    scripting,
    server,
    sets,
    sorted_set_algebra,
    sorted_set_ranges,
    sorted_sets,
    sorting,
    stream_deliveries,
    stream_groups,
    stream_info,
    streams,
    strings,
)
from quorate.redis.engine.errors import (
    unknown_command,
    unknown_subcommand,
    wrong_arity,
)
from quorate.redis.engine.reply import EMPTY_ARRAY, array, bulk, bulks, integer


def command_for(arguments: list[bytes], state_format: int = STATE_FORMAT) -> Command:
    """Look up the command or subcommand in *arguments*. Raises CommandError if it is unknown or its arity is wrong.

    Gateways call this too, to reject such a command as soon as it is queued after MULTI.
    """
    known = _by_bytes if state_format >= features.REDIS_7_4 else _before_7_4  # `command_named`, without a call
    command = known.get(arguments[0]) or known.get(arguments[0].lower())
    if command is None:
        raise unknown_command(arguments)
    if not is_arity_right(command.arity, len(arguments)):
        raise wrong_arity(command.name)
    if command.subcommands is None or len(arguments) == 1:
        return command
    subcommand = command.subcommands.get(arguments[1].lower(), command)
    if not subcommand.accepts(len(arguments)):
        raise wrong_arity(subcommand.name)
    return subcommand


def command_named(name: bytes, state_format: int = STATE_FORMAT) -> Command | None:
    """Look up a command by name, ignoring case. Before format 6, its commands are as unknown as to older replicas."""
    known = _by_bytes if state_format >= features.REDIS_7_4 else _before_7_4
    return known.get(name) or known.get(name.lower())


def _command(call: Call, arguments: list[bytes]) -> bytes:
    """COMMAND [COUNT | LIST | INFO [name ...] | DOCS [name ...]]"""
    subcommand, names = (arguments[1].lower(), arguments[2:]) if len(arguments) > 1 else (b"info", [])
    state_format = call.keyspace.clock.state_format
    known = {name: command for name, command in COMMANDS.items() if command.state_format <= state_format}
    match subcommand:
        case b"count" if not names:
            return integer(len(known))
        case b"list" if not names:
            return bulks([name.encode() for name in known])
        case b"info":
            chosen = [known.get(name.lower().decode("latin-1")) for name in names] if names else known.values()
            return array(_information(command) if command else call.dialect.null for command in chosen)
        case b"docs":
            wanted = {name.lower().decode("latin-1") for name in names}
            shown = [command for name, command in known.items() if not names or name in wanted]
            parts = [part for command in shown for part in (bulk(command.name.encode()), _documentation(call, command))]
            return call.dialect.map_of_replies(parts)
        case b"count" | b"list":
            raise wrong_arity(f"command|{subcommand.decode()}")
        case _:
            raise unknown_subcommand("command", arguments[1])


def _information(command: Command) -> bytes:
    flag = _FLAGS.get(_groups[command.name]) or (b"readonly" if Kind.READ in command.kind else b"write")
    places = b"".join(map(integer, command.keys))
    # No ACL categories, tips, key specifications or subcommands.
    return b"*10\r\n%b%b*1\r\n+%b\r\n%b%b" % (
        bulk(command.name.encode()),
        integer(_ARITIES.get(command.name, command.arity)),
        flag,
        places,
        EMPTY_ARRAY * 4,
    )


def _documentation(call: Call, command: Command) -> bytes:
    # Replicas of version 0.1 have to give the same answer, so the first lines of old handlers' docstrings never change.
    summary = (command.handler.__doc__ or "").partition("\n")[0]
    return call.dialect.map([b"summary", summary.encode(), b"group", _groups[command.name].encode()])


_ARITIES = {"zrank": 3, "zrevrank": 3}
"""Arities that COMMAND INFO reports, as redis-server 7.0 does, for commands that accept a newer option here."""
_FLAGS = {"pubsub": b"pubsub", "scripting": b"noscript"}
"""COMMAND INFO flags by command group. Redis marks neither group as writing: that depends on the script."""

_FAMILIES = {
    "string": [*strings.COMMANDS, *common_text.COMMANDS],
    "bitmap": [*bitmaps.COMMANDS, *bitfields.COMMANDS],
    "generic": [
        *keys.COMMANDS,
        *expiration.COMMANDS,
        *scanning.COMMANDS,
        *sorting.COMMANDS,
        *dumping.COMMANDS,
    ],
    "geo": geo.COMMANDS,
    "hash": [*hashes.COMMANDS, *field_expiration.COMMANDS],
    "hyperloglog": hyperloglog.COMMANDS,
    "list": [*lists.COMMANDS, *pops.LIST_COMMANDS],
    "set": sets.COMMANDS,
    "sorted-set": [
        *sorted_sets.COMMANDS,
        *sorted_set_ranges.COMMANDS,
        *sorted_set_algebra.COMMANDS,
        *pops.SORTED_SET_COMMANDS,
    ],
    "pubsub": publish.COMMANDS,
    "stream": [
        *streams.COMMANDS,
        *stream_groups.COMMANDS,
        *stream_deliveries.COMMANDS,
        *stream_info.COMMANDS,
    ],
    "scripting": [*scripting.COMMANDS, *functions.COMMANDS],
    "server": [
        *server.COMMANDS,
        *memory_command.COMMANDS,
        Command("command", _command, -1, Kind.READ, NO_KEYS),
    ],
}

COMMANDS: dict[str, Command] = {command.name: command for family in _FAMILIES.values() for command in family}
_groups = {command.name: group for group, family in _FAMILIES.items() for command in family}
_by_bytes: dict[bytes, Command] = {
    spelling.encode(): command for name, command in COMMANDS.items() for spelling in (name, name.upper())
}
_before_7_4 = {name: command for name, command in _by_bytes.items() if command.state_format < features.REDIS_7_4}
