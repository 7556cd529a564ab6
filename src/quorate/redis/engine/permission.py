"""Key permissions: a client may use only keys that begin with one of its `Context.prefixes`, as with Redis ACLs.

Unlike in Redis, a client with prefixes may not run commands that affect all keys: KEYS, SCAN, RANDOMKEY, FLUSHALL,
FLUSHDB, SWAPDB, CONFIG SET, changes to function libraries, and SCRIPT FLUSH (checked in `scripting.script`). DBSIZE and
INFO only count keys, and are allowed.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import pairwise
from typing import Final

from quorate.redis.engine.command import NO_KEYS, Command
from quorate.redis.engine.commands.streams import reading_of
from quorate.redis.engine.errors import NO_PERMISSION_FOR_KEY, CommandError, no_permission_for
from quorate.redis.engine.numbers import parse_integer

SUBCOMMANDS_ON_KEYS: Final = frozenset({"memory", "object", "xgroup", "xinfo"})
OF_ALL_KEYS: Final = frozenset(
    {
        *("config|set", "flushall", "flushdb", "keys", "randomkey", "scan", "swapdb"),
        *("function|delete", "function|flush", "function|load", "function|restore"),
    }
)
COUNTED_KEYS: Final = {
    **dict.fromkeys(("lmpop", "sintercard", "zdiff", "zinter", "zintercard", "zmpop", "zunion"), (1, ())),
    **dict.fromkeys(("blmpop", "bzmpop", "eval", "eval_ro", "evalsha", "evalsha_ro", "fcall", "fcall_ro"), (2, ())),
    **dict.fromkeys(("zdiffstore", "zinterstore", "zunionstore"), (2, (1,))),
}
"""For commands with a `numkeys` argument: its index, and the indexes of any other keys."""


def check_command(command: Command, arguments: list[bytes], prefixes: tuple[bytes, ...]) -> None:
    """Raise CommandError unless a client with these *prefixes* may run the command. Without prefixes it may run all."""
    if not prefixes:
        return
    if command.name in OF_ALL_KEYS:
        raise no_permission_for(command.name)
    check_keys(keys_of(command, arguments), prefixes)


def check_keys(keys: Iterable[bytes], prefixes: tuple[bytes, ...]) -> None:
    """Raise CommandError unless all keys begin with one of the prefixes. Without prefixes all keys are allowed."""
    if prefixes and not all(key.startswith(prefixes) for key in keys):
        raise CommandError(NO_PERMISSION_FOR_KEY)


def keys_of(command: Command, arguments: list[bytes]) -> list[bytes]:
    """Return a command's key arguments. Empty if the key count is malformed, as the command then fails before touching
    a key."""
    if command.name in SUBCOMMANDS_ON_KEYS:
        return arguments[2:3]
    if command.name in ("sort", "georadius", "georadiusbymember"):
        targets = (value for option, value in pairwise(arguments[2:]) if option.upper() in (b"STORE", b"STOREDIST"))
        return [arguments[1], *targets]
    if command.name in ("xread", "xreadgroup"):
        return _keys_behind_streams(arguments)
    if command.name == "msetex":
        return arguments[2 : 2 + 2 * max(parse_integer(arguments[1]) or 0, 0) : 2]
    if command.name in COUNTED_KEYS:
        place, others = COUNTED_KEYS[command.name]
        number = parse_integer(arguments[place]) or 0
        return [arguments[other] for other in others] + arguments[place + 1 : place + 1 + max(number, 0)]
    if command.keys == NO_KEYS:
        return []
    first, last, step = command.keys
    end = last + 1 if last >= 0 else len(arguments) + last + 1
    return arguments[first:end:step]


def _keys_behind_streams(arguments: list[bytes]) -> list[bytes]:
    """The keys of XREAD and XREADGROUP: the first half of what follows STREAMS."""
    try:
        return reading_of(arguments).keys
    except CommandError:
        return []  # the command fails without looking at any
