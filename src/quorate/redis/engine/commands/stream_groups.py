"""XGROUP: manages a stream's consumer groups."""

from __future__ import annotations

from typing import Final

from quorate import features
from quorate.redis.engine.arguments import integer_argument
from quorate.redis.engine.command import NO_KEYS, Call, Command, Kind, subcommand_of
from quorate.redis.engine.commands.streams import (
    id_argument,
    plain_id_argument,
    read_stream,
    unknown_group,
)
from quorate.redis.engine.errors import CommandError, NoSpace
from quorate.redis.engine.numbers import INTEGER_MIN
from quorate.redis.engine.reply import OK, ONE, integer, lines
from quorate.redis.engine.reply import ZERO as NONE
from quorate.redis.engine.sizes import PENDING_BYTES
from quorate.redis.engine.stream import ZERO, Group, Stream

_ARITIES: Final = {b"create": -5, b"createconsumer": 5, b"delconsumer": 5, b"destroy": 4, b"help": 2, b"setid": -5}
_MOST_ARGUMENTS: Final = {b"create": 8, b"setid": 7}
_NEEDS_KEY: Final = (
    "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM option "
    "to create an empty stream automatically."
)
_HELP: Final = (
    b"XGROUP <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    b"CREATE <key> <groupname> <id|$> [option]",
    b"    Create a new consumer group. Options are:",
    b"    * MKSTREAM",
    b"      Create the empty stream if it does not exist.",
    b"    * ENTRIESREAD entries_read",
    b"      Set the group's entries_read counter (internal use).",
    b"CREATECONSUMER <key> <groupname> <consumer>",
    b"    Create a new consumer in the specified group.",
    b"DELCONSUMER <key> <groupname> <consumer>",
    b"    Remove the specified consumer.",
    b"DESTROY <key> <groupname>",
    b"    Remove the specified group.",
    b"SETID <key> <groupname> <id|$> [ENTRIESREAD entries_read]",
    b"    Set the current group ID and entries_read counter.",
    b"HELP",
    b"    Prints this help.",
)


def now_of(call: Call) -> int:
    """The monotonic time in milliseconds."""
    return call.keyspace.clock.milliseconds


def counter(call: Call, number: int) -> bytes:
    """Encode a counter as a signed 64-bit integer, like Redis. A client can set it high enough to overflow."""
    is_wrapped = call.keyspace.clock.state_format >= features.INTEGER_WRAPAROUND
    return integer((number - INTEGER_MIN) % (1 << 64) + INTEGER_MIN if is_wrapped else number)


def change_stream(call: Call, key: bytes) -> Stream:
    """Return the stream for writing, creating it if needed."""
    return call.database.change_or_create(key, Stream)


def see_consumer(call: Call, key: bytes, group: Group, name: bytes) -> None:
    """Update a consumer's last-seen time, creating the consumer if needed."""
    if name not in group.consumers and call.keyspace.clock.watcher is not None:
        call.keyspace.clock.watcher.add(b"xgroup-createconsumer", call.database, key)
    group.consumers[name] = now_of(call)


def find_group(call: Call, key: bytes, name: bytes) -> tuple[Stream, Group]:
    """Return a stream and its group for reading. Raises CommandError if either is missing."""
    stream = read_stream(call, key)
    group = None if stream is None else stream.groups.get(name)
    if stream is None or group is None:
        raise CommandError(b"NOGROUP No such key '%b' or consumer group '%b'" % (key, name))
    return stream, group


def xgroup(call: Call, arguments: list[bytes]) -> bytes:
    """XGROUP CREATE | CREATECONSUMER | DELCONSUMER | DESTROY | HELP | SETID"""
    subcommand = subcommand_of(arguments, _ARITIES)
    if subcommand == b"help":
        return lines(_HELP)
    watcher = call.keyspace.clock.watcher
    if subcommand.startswith(b"create"):
        if watcher is not None and watcher.is_full and call.is_counted:
            raise NoSpace(watcher.why_full)
        call.work.grow(PENDING_BYTES + sum(map(len, arguments)))
    key, name = arguments[2:4]
    may_create, read = _group_options(arguments, subcommand) if _ARITIES[subcommand] < 0 else (False, None)
    stream = read_stream(call, key)
    if stream is None and not may_create:
        raise CommandError(_NEEDS_KEY)
    group = None if stream is None else stream.groups.get(name)
    if subcommand == b"create":
        return _create_group(call, arguments, stream, read)
    if subcommand == b"destroy":
        return NONE if group is None else _destroy_group(call, key, name)
    if group is None or stream is None:
        raise unknown_group(key, name)
    if subcommand == b"setid":
        if len(arguments) > _MOST_ARGUMENTS[subcommand]:
            raise _wrong_number(arguments[1])
        last = stream.last if arguments[4] == b"$" else plain_id_argument(arguments[4])
        changed = change_stream(call, key).groups[name]
        changed.last, changed.read = last, read
        return OK
    return _change_consumers(call, key, name, arguments[4], is_new=subcommand == b"createconsumer")


def _group_options(arguments: list[bytes], subcommand: bytes) -> tuple[bool, int | None]:
    """Parse XGROUP options. Return whether MKSTREAM is set, and ENTRIESREAD or None."""
    may_create, read = False, -1
    place = 5
    while place < len(arguments):
        option = arguments[place].upper()
        if option == b"MKSTREAM" and subcommand == b"create":
            may_create = True
        elif option == b"ENTRIESREAD" and place + 1 < len(arguments):
            place += 1
            if (read := integer_argument(arguments[place])) < -1:
                raise CommandError("ERR value for ENTRIESREAD must be positive or -1")
        else:
            raise _wrong_number(arguments[1])
        place += 1
    return may_create, None if read == -1 else read


def _wrong_number(subcommand: bytes) -> CommandError:
    return CommandError(b"ERR unknown subcommand or wrong number of arguments for '%b'. Try XGROUP HELP." % subcommand)


def _create_group(call: Call, arguments: list[bytes], stream: Stream | None, read: int | None) -> bytes:
    if len(arguments) > _MOST_ARGUMENTS[b"create"]:
        raise _wrong_number(arguments[1])
    _, _, key, name, text, *_ = arguments
    last = (ZERO if stream is None else stream.last) if text == b"$" else id_argument(text)
    if stream is not None and name in stream.groups:
        raise CommandError("BUSYGROUP Consumer Group name already exists")
    change_stream(call, key).add_group(name, Group(last, read))
    return OK


def _destroy_group(call: Call, key: bytes, name: bytes) -> bytes:
    change_stream(call, key).remove_group(name)
    return ONE


def _change_consumers(call: Call, key: bytes, name: bytes, consumer: bytes, is_new: bool) -> bytes:
    _, group = find_group(call, key, name)
    if is_new == (consumer in group.consumers):
        return NONE
    changed = change_stream(call, key).groups[name]
    if is_new:
        changed.consumers[consumer] = now_of(call)
        return ONE
    ids = list(changed.pending_from(ZERO, consumer))
    for identity in ids:
        del changed.pending[identity]
    del changed.consumers[consumer]
    return integer(len(ids))


COMMANDS: list[Command] = [
    Command("xgroup", xgroup, -2, Kind.WRITE, NO_KEYS, 2),
]
