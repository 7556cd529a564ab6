"""XINFO: describes streams, their groups and their consumers."""

from __future__ import annotations

from itertools import islice
from typing import Final

from quorate.redis.engine.arguments import integer_argument
from quorate.redis.engine.command import NO_KEYS, Call, Command, Kind, subcommand_of
from quorate.redis.engine.commands.stream_groups import counter
from quorate.redis.engine.commands.streams import entries_reply, entry_reply, read_stream, unknown_group
from quorate.redis.engine.errors import NO_SUCH_KEY, CommandError
from quorate.redis.engine.reply import array, bulk, integer, lines
from quorate.redis.engine.stream import ZERO, Group, Stream, text_of

_SHOWN: Final = 10
_ENTRIES_A_NODE: Final = 100
_ARITIES: Final = {b"consumers": 4, b"groups": 3, b"help": 2, b"stream": -3}
_HELP: Final = (
    b"XINFO <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    b"CONSUMERS <key> <groupname>",
    b"    Show consumers of <groupname>.",
    b"GROUPS <key>",
    b"    Show the stream consumer groups.",
    b"STREAM <key> [FULL [COUNT <count>]",
    b"    Show information about the stream.",
    b"HELP",
    b"    Prints this help.",
)


def _unix_time(call: Call, monotonic: int) -> bytes:
    return integer(monotonic - call.keyspace.clock.offset)


def xinfo(call: Call, arguments: list[bytes]) -> bytes:
    """XINFO CONSUMERS | GROUPS | HELP | STREAM"""
    subcommand = subcommand_of(arguments, _ARITIES)
    if subcommand == b"help":
        return lines(_HELP)
    stream = read_stream(call, arguments[2])
    if stream is None:
        raise CommandError(NO_SUCH_KEY)
    if subcommand == b"groups":
        return array(_map(call, _group(call, stream, name)) for name in sorted(stream.groups))
    if subcommand == b"consumers":
        return _consumers(call, stream, arguments[2], arguments[3])
    return _stream(call, stream, arguments[3:])


def _map(call: Call, facts: dict[str, bytes]) -> bytes:
    return call.dialect.map_of_replies([part for name, fact in facts.items() for part in (bulk(name.encode()), fact)])


def _lag(call: Call, stream: Stream, group: Group) -> bytes:
    """Encode the number of entries that the group has yet to read, or null if it is unknown."""
    read = group.read
    if not stream.added:
        read = 0
    elif read is None or stream.has_gap_after(group.last):
        read = stream.read_until(group.last)
    return call.dialect.null if read is None else counter(call, stream.added - read)


def _group(call: Call, stream: Stream, name: bytes) -> dict[str, bytes]:
    group = stream.groups[name]
    return {
        "name": bulk(name),
        "consumers": integer(len(group.consumers)),
        "pending": integer(len(group.pending)),
        "last-delivered-id": bulk(text_of(group.last)),
        "entries-read": call.dialect.null if group.read is None else counter(call, group.read),
        "lag": _lag(call, stream, group),
    }


def _consumers(call: Call, stream: Stream, key: bytes, name: bytes) -> bytes:
    group = stream.groups.get(name)
    if group is None:
        raise unknown_group(key, name)
    now, counts = call.keyspace.clock.milliseconds, group.pending_counts()
    return array(
        _map(
            call,
            {
                "name": bulk(consumer),
                "pending": integer(counts.get(consumer, 0)),
                "idle": integer(max(now - group.consumers[consumer], 0)),
            },
        )
        for consumer in sorted(group.consumers)
    )


def _stream(call: Call, stream: Stream, options: list[bytes]) -> bytes:
    nodes = -(-len(stream) // _ENTRIES_A_NODE)
    first = stream.ids[0] if stream.ids else ZERO
    facts = {
        "length": integer(len(stream)),
        "radix-tree-keys": integer(nodes),
        "radix-tree-nodes": integer(nodes + 1),
        "last-generated-id": bulk(text_of(stream.last)),
        "max-deleted-entry-id": bulk(text_of(stream.deleted)),
        "entries-added": counter(call, stream.added),
        "recorded-first-entry-id": bulk(text_of(first)),
    }
    if not options:
        ends = [entry_reply(stream, stream.ids[place]) if stream.ids else call.dialect.null for place in (0, -1)]
        facts |= {"groups": integer(len(stream.groups)), "first-entry": ends[0], "last-entry": ends[1]}
        return _map(call, facts)
    names = [option.upper() for option in options[:2]]
    if len(options) not in (1, 3) or names not in ([b"FULL"], [b"FULL", b"COUNT"]):
        raise CommandError("ERR unknown subcommand or wrong number of arguments for 'STREAM'. Try XINFO HELP.")
    count = integer_argument(options[2]) if len(options) > 1 else _SHOWN
    shown = _SHOWN if count < 0 else count or None
    facts["entries"] = entries_reply(stream, stream.ids[:shown])
    facts["groups"] = array(_map(call, _full_group(call, stream, name, shown)) for name in sorted(stream.groups))
    return _map(call, facts)


def _full_group(call: Call, stream: Stream, name: bytes, shown: int | None) -> dict[str, bytes]:
    group = stream.groups[name]
    known = _group(call, stream, name)
    pending, counts = [], group.pending_counts()
    for identity in islice(group.pending_from(), shown):
        entry = group.pending[identity]
        numbers = (_unix_time(call, entry.delivered), counter(call, entry.deliveries))
        pending.append(array((bulk(text_of(identity)), bulk(entry.consumer), *numbers)))
    return {
        **{name: known[name] for name in ("name", "last-delivered-id", "entries-read", "lag")},
        "pel-count": known["pending"],
        "pending": array(pending),
        "consumers": array(
            _map(call, _full_consumer(call, group, each, counts.get(each, 0), shown))
            for each in sorted(group.consumers)
        ),
    }


def _full_consumer(call: Call, group: Group, consumer: bytes, count: int, shown: int | None) -> dict[str, bytes]:
    pending = []
    for identity in islice(group.pending_from(ZERO, consumer), shown):
        entry = group.pending[identity]
        pending.append(
            array((bulk(text_of(identity)), _unix_time(call, entry.delivered), counter(call, entry.deliveries)))
        )
    return {
        "name": bulk(consumer),
        "seen-time": _unix_time(call, group.consumers[consumer]),
        "pel-count": integer(count),
        "pending": array(pending),
    }


COMMANDS: list[Command] = [Command("xinfo", xinfo, -2, Kind.READ | Kind.UNSTEADY, NO_KEYS, 2)]
