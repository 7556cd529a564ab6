"""SLOWLOG and LATENCY: which commands took long, and when."""

from __future__ import annotations

from collections import deque
from typing import Final, NamedTuple

from quorate.redis.engine.command import subcommand_of
from quorate.redis.engine.errors import CommandError
from quorate.redis.engine.numbers import parse_integer
from quorate.redis.gateway import replies

ARGUMENTS_SHOWN: Final = 32
ARGUMENT_BYTES_SHOWN: Final = 128
"""Limits on the arguments stored per entry, as in Redis."""
SAMPLES_MAX: Final = 160
"""Maximum number of samples in LATENCY HISTORY, as in Redis."""
_DEFAULT_COUNT: Final = 10
_ARITIES: Final = {b"get": -2, b"len": 2, b"reset": 2, b"help": 2}
_HELP: Final = (
    b"SLOWLOG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    b"GET [<count>]",
    b"    Return top <count> entries from the slowlog (default: 10, -1 mean all).",
    b"    Entries are made of:",
    b"    id, timestamp, time in microseconds, arguments array, client IP and port,",
    b"    client name",
    b"LEN",
    b"    Return the length of the slowlog.",
    b"RESET",
    b"    Reset the slowlog.",
    b"HELP",
    b"    Prints this help.",
)


class SlowCommand(NamedTuple):
    """An entry of the slow log."""

    number: int
    began_at: int
    """When the command began, in Unix seconds."""
    microseconds: int
    words: list[bytes]
    address: bytes
    client_name: bytes


class SlowLog:
    """Recent slow commands, and per-second latency samples."""

    def __init__(self) -> None:
        self.entries: deque[SlowCommand] = deque()
        self._next_number = 0
        self.samples: dict[int, int] = {}
        """Maps a Unix second to the highest latency, in milliseconds, of the commands that ended in it."""
        self.slowest = 0
        """The highest latency sampled, in milliseconds."""

    def add(self, words: list[bytes], now: float, seconds: float, address: str, client_name: bytes) -> None:
        """Add an entry for a command that ended at *now* and took *seconds*."""
        entry = SlowCommand(
            self._next_number, int(now - seconds), int(seconds * 1e6), _shortened(words), address.encode(), client_name
        )
        self._next_number += 1
        self.entries.appendleft(entry)

    def shorten(self, length: int) -> None:
        """Drop all but the newest *length* entries."""
        while len(self.entries) > length:
            self.entries.pop()

    def sample(self, now: float, seconds: float) -> None:
        """Record a latency sample for the second *now*."""
        second, milliseconds = int(now), int(seconds * 1000)
        self.samples[second] = max(milliseconds, self.samples.pop(second, 0))
        self.slowest = max(self.slowest, milliseconds)
        if len(self.samples) > SAMPLES_MAX:
            del self.samples[next(iter(self.samples))]

    def forget_samples(self) -> None:
        """Discard all latency samples (LATENCY RESET)."""
        self.samples.clear()
        self.slowest = 0

    def answer(self, arguments: list[bytes]) -> bytes:
        """The reply to SLOWLOG."""
        match subcommand_of(arguments, _ARITIES):
            case b"len":
                return replies.integer(len(self.entries))
            case b"reset":
                self.entries.clear()
                return replies.OK
            case b"help":
                return replies.lines(_HELP)
        count = parse_integer(arguments[2]) if len(arguments) == 3 else _DEFAULT_COUNT
        if count is None or len(arguments) > 3 or count < -1:
            raise CommandError("ERR count should be greater than or equal to -1")
        shown = list(self.entries) if count == -1 else list(self.entries)[:count]
        return replies.array([_described(entry) for entry in shown])


def _shortened(words: list[bytes]) -> list[bytes]:
    """Truncate a command's arguments for the slow log."""
    kept = words if len(words) <= ARGUMENTS_SHOWN else words[: ARGUMENTS_SHOWN - 1]
    shown = [
        word
        if len(word) <= ARGUMENT_BYTES_SHOWN
        else b"%b... (%d more bytes)" % (word[:ARGUMENT_BYTES_SHOWN], len(word) - ARGUMENT_BYTES_SHOWN)
        for word in kept
    ]
    if len(kept) < len(words):
        shown.append(b"... (%d more arguments)" % (len(words) - len(kept)))
    return shown


def _described(entry: SlowCommand) -> bytes:
    return replies.array(
        [
            *map(replies.integer, (entry.number, entry.began_at, entry.microseconds)),
            replies.array([replies.bulk(word) for word in entry.words]),
            replies.bulk(entry.address),
            replies.bulk(entry.client_name),
        ]
    )
