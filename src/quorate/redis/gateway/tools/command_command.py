"""COMMAND: which commands there are, and which of their arguments are keys."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from quorate.redis.engine.command import subcommand_of
from quorate.redis.engine.errors import SYNTAX, CommandError
from quorate.redis.engine.glob import matcher
from quorate.redis.gateway import replies
from quorate.redis.gateway.tools.command_facts import CommandFacts, KeySpecification, keys_and_flags, known_facts

ARITIES: Final = {
    b"count": 2,
    b"docs": -2,
    b"getkeys": -4,
    b"getkeysandflags": -4,
    b"help": 2,
    b"info": -2,
    b"list": -2,
}
_COUNTED: Final = (b"keynumidx", b"firstkey", b"keystep")
_RANGE: Final = (b"lastkey", b"keystep", b"limit")
"""The field names of the numbers in `KeySpecification.find`."""
_HELP: Final = (
    b"COMMAND <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    b"(no subcommand)",
    b"    Return details about all commands.",
    b"COUNT",
    b"    Return the total number of commands.",
    b"LIST [FILTERBY (MODULE <name>|ACLCAT <category>|PATTERN <pattern>)]",
    b"    Return a list of all commands.",
    b"INFO [<command-name> ...]",
    b"    Return details about multiple commands.",
    b"DOCS [<command-name> ...]",
    b"    Return documentation details about multiple commands.",
    b"GETKEYS <full-command>",
    b"    Return the keys from a full command.",
    b"GETKEYSANDFLAGS <full-command>",
    b"    Return the keys and the access flags from a full command.",
    b"HELP",
    b"    Prints this help.",
)


def answer_command(protocol: int, arguments: list[bytes]) -> bytes:
    """Return the reply to COMMAND, except COMMAND DOCS, which the replicas answer. Raises CommandError."""
    if len(arguments) == 1:
        return replies.array([_described(facts, protocol) for facts in _top_level()])
    rest = arguments[2:]
    match subcommand_of(arguments, ARITIES):
        case b"count":
            return replies.integer(len(_top_level()))
        case b"info":
            if not rest:
                return replies.array([_described(facts, protocol) for facts in _top_level()])
            found = [known_facts().get(name.lower().decode(errors="replace")) for name in rest]
            return replies.array([_described(facts, protocol) if facts else replies.null(protocol) for facts in found])
        case b"list":
            return replies.array([replies.bulk(name.encode()) for name in _filtered(rest)])
        case b"getkeys":
            return replies.array([replies.bulk(key) for key, _ in keys_and_flags(rest)])
        case b"getkeysandflags":
            return replies.array(
                [replies.array([replies.bulk(key), _statuses(flags, protocol)]) for key, flags in keys_and_flags(rest)]
            )
    return replies.lines(_HELP)


def _top_level() -> list[CommandFacts]:
    return [facts for name, facts in known_facts().items() if "|" not in name]


def _filtered(words: list[bytes]) -> list[str]:
    if not words:
        return list(known_facts())
    if len(words) != 3 or words[0].upper() != b"FILTERBY":
        raise CommandError(SYNTAX)
    value = words[2]
    match words[1].upper():
        case b"MODULE":
            return []
        case b"ACLCAT":
            category = value.lower().decode(errors="replace")
            return [name for name, facts in known_facts().items() if category in facts.categories]
        case b"PATTERN":
            matches = matcher(value.lower())
            return [name for name in known_facts() if matches(name.encode())]
    raise CommandError(SYNTAX)


def _described(facts: CommandFacts, protocol: int) -> bytes:
    """Encode a command's entry for COMMAND INFO."""
    subcommands = [each for name, each in known_facts().items() if name.startswith(facts.name + "|")]
    return replies.array(
        [
            replies.bulk(facts.name.encode()),
            replies.integer(facts.arity),
            _statuses(facts.flags, protocol),
            *map(replies.integer, facts.keys),
            _statuses(["@" + category for category in facts.categories], protocol),
            replies.set_of([replies.bulk(tip.encode()) for tip in facts.tips], protocol),
            replies.set_of([_described_keys(each, protocol) for each in facts.key_specifications], protocol),
            replies.set_of([_described(each, protocol) for each in subcommands], protocol),
        ]
    )


def _statuses(words: Iterable[str], protocol: int) -> bytes:
    return replies.set_of([b"+%b\r\n" % word.encode() for word in words], protocol)


def _described_keys(specification: KeySpecification, protocol: int) -> bytes:
    """Encode a key specification as the nested maps of COMMAND INFO."""
    keyword, _, place = specification.begin.rpartition(":")
    if place == "?":
        begin = _typed(b"unknown", {}, protocol)
    elif keyword:
        facts = {b"keyword": replies.bulk(keyword.encode()), b"startfrom": replies.integer(int(place))}
        begin = _typed(b"keyword", facts, protocol)
    else:
        begin = _typed(b"index", {b"index": replies.integer(int(place))}, protocol)
    if specification.find == "?":
        find = _typed(b"unknown", {}, protocol)
    else:
        is_counted = specification.find.startswith("#")
        kind, names = (b"keynum", _COUNTED) if is_counted else (b"range", _RANGE)
        numbers = map(replies.integer, map(int, specification.find.removeprefix("#").split(":")))
        find = _typed(kind, dict(zip(names, numbers, strict=True)), protocol)
    description = {b"flags": _statuses(specification.flags, protocol), b"begin_search": begin, b"find_keys": find}
    return replies.mapping(description, protocol)


def _typed(kind: bytes, facts: dict[bytes, bytes], protocol: int) -> bytes:
    return replies.mapping({b"type": replies.bulk(kind), b"spec": replies.mapping(facts, protocol)}, protocol)
