"""Blocking commands, such as BLPOP and XREAD with BLOCK.

The service never blocks: it returns null. The gateway then waits until one of the keys has data (`waiting_room`), and
retries the command. A blocked client causes no work for the replicas.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from quorate.redis.engine.catalogue import COMMANDS, command_for
from quorate.redis.engine.commands.pops import milliseconds_to_wait
from quorate.redis.engine.commands.streams import reading_of
from quorate.redis.engine.errors import CommandError
from quorate.redis.engine.operation import Turn, encode_operation
from quorate.redis.engine.permission import keys_of
from quorate.redis.gateway import replies
from quorate.redis.gateway.operations import encode_question_for_tails
from quorate.redis.gateway.scanner import Command

_MOVING: Final = frozenset({b"blmove", b"brpoplpush"})
_READING: Final = frozenset({b"xread", b"xreadgroup"})
"""Commands that block only with the BLOCK option."""
_TIMEOUT_PLACES: Final = {
    **dict.fromkeys((b"blmpop", b"bzmpop"), 1),
    **dict.fromkeys((b"blmove", b"blpop", b"brpop", b"brpoplpush", b"bzpopmax", b"bzpopmin"), -1),
}
BLOCKING: Final = frozenset(_TIMEOUT_PLACES) | _READING
_WORDS_AT_ONCE: Final = 2000
"""Maximum arguments per command that puts popped elements back. It must fit the work budget and Lua's stack."""
_BYTES_AT_ONCE: Final = 512 << 10
"""Maximum size of a command that puts popped elements back, unless a single element is larger.

It fits the lowest allowed proto-max-bulk-len.
"""


class WaitCondition(NamedTuple):
    """The condition that a blocked client waits for. Clients with equal conditions share a wait queue."""

    question: bytes
    """The read-only operation that checks the condition."""
    group: bytes = b""
    """The consumer group, for XREADGROUP."""
    is_for_all: bool = False
    """Whether to wake all waiters at once, because the command consumes nothing."""
    database: int = 0
    keys: tuple[bytes, ...] = ()
    """The keys to pop from. Empty for stream reads, which are retried whenever the answer to `question` changes."""
    are_sorted: bool = False
    """Whether the keys are those of sorted sets, and not of lists."""

    def promises(self, answer: bytes, tried: bytes | None) -> bool:
        """Whether the blocked command should be retried, given the latest *answer* to the condition's query.

        *tried* is the answer that preceded the last unsuccessful retry.
        """
        return answer == Turn.NOW if self.keys else answer != tried

    def ask(self, line: bytes, since: int) -> bytes:
        """Return the query for the wait queue *line*, whose first client has been blocked since *since*."""
        return _ask_for_turn(self.keys, line, since, self.database, self.are_sorted) if self.keys else self.question


def _ask_for_turn(keys: tuple[bytes, ...], line: bytes, since: int, database: int, are_sorted: bool) -> bytes:
    return encode_operation(Turn(line, since, database, are_sorted, list(keys)))


class BlockingCommand(NamedTuple):
    """A parsed blocking command."""

    name: bytes
    arguments: list[bytes]

    @property
    def seconds(self) -> float:
        """The timeout, or 0 for none. Valid only after the service has accepted the command."""
        if self.name in _READING:
            return (reading_of(self.arguments).milliseconds or 0) / 1000
        return milliseconds_to_wait(self.arguments[_TIMEOUT_PLACES[self.name]]) / 1000

    @property
    def new_entries_of(self) -> list[bytes]:
        """The streams that XREAD reads with the id `$`, meaning new entries only."""
        if self.name != b"xread":
            return []
        reading = reading_of(self.arguments)
        return [key for key, text in zip(reading.keys, reading.ids, strict=True) if text == b"$"]

    def after(self, ids: list[bytes]) -> BlockingCommand:
        """Return a copy of the command with each `$` replaced by the corresponding id."""
        remaining = iter(ids)
        start = len(self.arguments) - len(reading_of(self.arguments).ids)
        texts = [next(remaining) if text == b"$" else text for text in self.arguments[start:]]
        return BlockingCommand(self.name, self.arguments[:start] + texts)

    def condition(self, database: int) -> WaitCondition:
        """Return the condition that the command waits for."""
        if self.name in _READING:
            reading = reading_of(self.arguments)
            question = encode_question_for_tails(database, reading.keys)
            return WaitCondition(
                question, group=reading.group[0] if reading.group else b"", is_for_all=reading.group is None
            )
        keys = tuple(dict.fromkeys(self.taken_from()))
        are_sorted = self.name.startswith(b"bz")
        question = _ask_for_turn(keys, b"", 1, database, are_sorted)
        return WaitCondition(question, database=database, keys=keys, are_sorted=are_sorted)

    @property
    def is_pop(self) -> bool:
        """Whether the command removes the elements that it returns."""
        return self.name not in _READING

    def taken_from(self) -> list[bytes]:
        """Return the keys that the command pops from."""
        return self.arguments[1:2] if self.name in _MOVING else keys_of(COMMANDS[self.name.decode()], self.arguments)

    def giving_back(self, reply: bytes) -> list[list[bytes]]:
        """Return the commands, if any, that restore the elements popped in *reply* to their original position."""
        parts = replies.split_array(reply) if reply.startswith(b"*") else None
        if parts is None or self.name in _MOVING | _READING:
            return []
        key, *taken = parts
        if self.name in (b"blmpop", b"bzmpop"):
            taken = replies.split_array(taken[0]) or []
        if self.name == b"bzmpop":
            taken = [part for pair in taken for part in replies.split_array(pair) or ()]
        words = [replies.text_of(part) for part in taken]
        if self.name.startswith(b"bz"):
            head = [b"ZADD", replies.text_of(key), b"NX"]  # a score that was set meanwhile is newer
            return _in_commands(head, zip(words[1::2], words[::2], strict=True))
        return _in_commands([b"LPUSH" if self._is_from_left() else b"RPUSH", replies.text_of(key)], zip(words[::-1]))

    def _is_from_left(self) -> bool:
        if self.name != b"blmpop":
            return self.name == b"blpop"
        return self.arguments[3 + int(self.arguments[2])].upper() == b"LEFT"


def _in_commands(head: list[bytes], elements: Iterable[tuple[bytes, ...]]) -> list[list[bytes]]:
    """Spread *elements* over size-limited commands that each start with *head*."""
    commands: list[list[bytes]] = []
    room = 0
    for words in elements:
        size = sum(map(len, words))
        if not commands or size > room or len(commands[-1]) >= len(head) + _WORDS_AT_ONCE:
            commands.append(list(head))
            room = _BYTES_AT_ONCE
        commands[-1] += words
        room -= size
    return commands


def parse_blocking(command: Command) -> BlockingCommand | None:
    """Parse a `BLOCKING` command. Return None if it does not block, or is invalid, which the service will report."""
    blocked = BlockingCommand(command.name, command.arguments())
    try:
        command_for(blocked.arguments)
        is_waiting = command.name not in _READING or reading_of(blocked.arguments).milliseconds is not None
    except CommandError:
        return None
    return blocked if is_waiting else None


def is_nothing(reply: bytes) -> bool:
    """Whether a reply is null, meaning that no data was available."""
    return reply in (b"*-1\r\n", b"$-1\r\n", b"_\r\n")
