"""Redis command metadata: flags, ACL categories and key positions.

`commands.txt` has a line for each command and subcommand of redis-server 7.0.15, and for the newer ones that Quorate
has, as COMMAND reports them: name, arity, key positions, flags, categories, key specifications, tips.
"""

from __future__ import annotations

from collections import Counter
from functools import cache
from pathlib import Path
from typing import Final, NamedTuple

from quorate.redis.engine.catalogue import COMMANDS
from quorate.redis.engine.command import is_arity_right
from quorate.redis.engine.errors import CommandError
from quorate.redis.engine.permission import keys_of

CATEGORIES: Final = (
    *("keyspace", "read", "write", "set", "sortedset", "list", "hash", "string", "bitmap", "hyperloglog", "geo"),
    *("stream", "pubsub", "admin", "fast", "slow", "blocking", "dangerous", "connection", "transaction", "scripting"),
)
"""All ACL categories, in the order of ACL CAT."""
_UNKNOWN: Final = "?"


class KeySpecification(NamedTuple):
    """A Redis key specification: which arguments are keys, and how they are accessed.

    *begin* is an index, or `KEYWORD:index` if the keys follow a keyword. *find* is `last:step:limit`, or
    `#number:first:step` if an argument gives the number of keys.
    """

    flags: tuple[str, ...]
    begin: str
    find: str

    def places(self, words: list[bytes]) -> range:
        """Return the indexes of the keys in *words*. Raises ValueError if the key count is not a number."""
        start = self._start(words)
        if not start or self.find == _UNKNOWN:
            return range(0)
        if self.find.startswith("#"):
            number, first, step = map(int, self.find[1:].split(":"))
            count = int(words[start + number])
            return range(start + first, start + first + count * step, step)
        last, step, limit = map(int, self.find.split(":"))
        end = start + last if last >= 0 else len(words) + last
        if limit > 1:
            end = start + (len(words) - start) // limit - 1
        return range(start, end + 1, step)

    def _start(self, words: list[bytes]) -> int:
        """Return the index of the first key or of the key count, or 0 if there is none."""
        keyword, _, place = self.begin.rpartition(":")
        if not keyword:
            return 0 if self.begin == _UNKNOWN else int(self.begin)
        upper = [word.upper() for word in words]
        places = range(int(place), len(words)) if int(place) > 0 else range(len(words) + int(place), 0, -1)
        return next((at + 1 for at in places if upper[at] == keyword.encode()), 0)


class CommandFacts(NamedTuple):
    """The metadata of one command: a line of `commands.txt`."""

    name: str
    """The command name; `config|get` for a subcommand."""
    arity: int
    keys: tuple[int, ...]
    """The indexes of the first and the last key, and the step."""
    flags: tuple[str, ...]
    categories: tuple[str, ...]
    key_specifications: tuple[KeySpecification, ...]
    tips: tuple[str, ...]


@cache
def facts_of_redis() -> dict[str, CommandFacts]:
    """All commands and subcommands of `commands.txt` by name."""
    text = Path(__file__).with_name("commands.txt").read_text(encoding="ascii")
    return {facts.name: facts for facts in map(_read, text.splitlines())}


def _read(line: str) -> CommandFacts:
    name, arity, keys, *lists = line.split(" ")
    flags, categories, specifications, tips = (tuple(part.split(",")) if part != "-" else () for part in lists)
    first, last, step = map(int, keys.split(":"))
    return CommandFacts(
        name, int(arity), (first, last, step), flags, categories, tuple(map(_read_specification, specifications)), tips
    )


def _read_specification(text: str) -> KeySpecification:
    flags, _, places = text.partition("@")
    begin, _, find = places.partition("/")
    return KeySpecification(tuple(flags.split("+")), begin, find)


_OF_GATEWAYS: Final = (
    *("acl", "asking", "auth", "bgrewriteaof", "bgsave", "client", "cluster", "command", "config", "debug", "discard"),
    *("exec", "failover", "hello", "info", "lastsave", "latency", "lolwut", "migrate", "module", "monitor", "multi"),
    *("psubscribe", "psync", "pubsub", "punsubscribe", "quit", "readonly", "readwrite", "replconf", "replicaof"),
    *("reset", "save", "select", "shutdown", "slaveof", "slowlog", "ssubscribe", "subscribe", "sunsubscribe", "sync"),
    *("unsubscribe", "unwatch", "wait", "waitaof", "watch"),
)
"""Commands that a gateway answers, alone or with the replicas."""
KNOWN: Final = frozenset({*_OF_GATEWAYS, *COMMANDS})
"""The names of all commands that a client of a gateway can use."""


@cache
def known_facts() -> dict[str, CommandFacts]:
    """Return the metadata of all supported commands and subcommands, by name."""
    return {name: facts for name, facts in facts_of_redis().items() if name.partition("|")[0] in KNOWN}


def facts_of(words: list[bytes]) -> CommandFacts | None:
    """Return the metadata of the command or subcommand in *words*, or None if it is unknown."""
    name = words[0].lower().decode(errors="replace")
    facts = known_facts().get(name)
    if len(words) == 1:
        return facts
    return known_facts().get(f"{name}|{words[1].lower().decode(errors='replace')}", facts)


def keys_and_flags(words: list[bytes]) -> list[tuple[bytes, tuple[str, ...]]]:
    """Return a command's keys with their access flags. Raises CommandError."""
    facts = facts_of(words)
    if facts is None:
        raise CommandError("ERR Invalid command specified")
    if not is_arity_right(facts.arity, len(words)):
        raise CommandError("ERR Invalid number of arguments specified for command")
    if not facts.key_specifications:
        raise CommandError("ERR The command has no key arguments")
    name = words[0].lower().decode(errors="replace")
    try:
        places = [(place, _flags_of(each, words)) for each in facts.key_specifications for place in each.places(words)]
        found = [(words[place], flags) for place, flags in places]
        named = keys_of(COMMANDS[name], words) if name in COMMANDS else []
    except (ValueError, IndexError):
        raise CommandError("ERR Invalid arguments specified for command") from None
    # Keys without a fixed position, such as the target of SORT, use the last specification. A key that is named twice
    # has both roles.
    others = Counter(named) - Counter(key for key, _ in found)
    return found + [(key, facts.key_specifications[-1].flags) for key in others.elements()]


def _flags_of(specification: KeySpecification, words: list[bytes]) -> tuple[str, ...]:
    """Return the access flags of a command's keys. For SET and BITFIELD they depend on the options."""
    if "variable_flags" not in specification.flags:
        return specification.flags
    options = {word.upper() for word in words[2:]}
    if words[0].upper() == b"SET":
        return ("RW", "access", "update") if b"GET" in options else ("OW", "update")
    return ("RW", "access", "update") if options & {b"SET", b"INCRBY"} else ("RO", "access")
