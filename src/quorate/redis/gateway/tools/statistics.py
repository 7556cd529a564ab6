"""Counts what the clients of the gateway do: INFO, LATENCY HISTOGRAM, and what else is asked about the past.

The time of a command is what the gateway waited for the cluster. The commands of a pipeline travel together, and each
counts an equal part of that time.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from itertools import accumulate
from typing import Final

import hiredis

from quorate.redis.gateway import replies

ERRORS_MAX: Final = 128
"""How many kinds of errors are counted by name. Scripts may invent as many as they like."""
_SIZES: Final = 40
"""More than the binary digits of the microseconds of any command."""


class Usage:
    """How often a command was used, and how long it took."""

    __slots__ = ("calls", "failures", "seconds", "sizes")

    def __init__(self) -> None:
        self.calls = 0
        self.failures = 0
        self.seconds = 0.0
        self.sizes = [0] * _SIZES
        """For each number of binary digits how many calls took so many microseconds."""

    def add(self, calls: int, seconds: float) -> None:
        """The command was used so often, and each call took so long."""
        self.calls += calls
        self.seconds += calls * seconds
        self.sizes[min(int(seconds * 1e6).bit_length(), _SIZES - 1)] += calls

    def histogram(self) -> dict[int, int]:
        """How many calls took at most so many microseconds, for powers of two."""
        totals = dict(enumerate(accumulate(self.sizes)))
        first = next(digits for digits, total in totals.items() if total)
        last = next(digits for digits, total in totals.items() if total == self.calls)
        return {1 << digits: totals[digits] for digits in range(first, last + 1)}


class Statistics:
    """What happened since the gateway started, or since CONFIG RESETSTAT."""

    def __init__(self, clock: Callable[[], float], names: Iterable[bytes]) -> None:
        self._clock = clock
        self._names = frozenset(names)
        """All commands. Others are not counted, so nobody can fill the memory with names."""
        self._spellings: dict[bytes, Usage] = {}
        """The same as `usage`, by name as clients write it."""
        self.reset()

    def reset(self) -> None:
        """Begin anew."""
        self.usage: dict[bytes, Usage] = {}
        """By name of a command, in small letters."""
        self._spellings.clear()
        self.errors: dict[bytes, int] = {}
        """By the first word of an error, such as WRONGTYPE."""
        self.commands = self.connections = self.refused_connections = 0
        self.native_commands = 0
        """Those of `commands` that the native extension has read and answered."""
        self._counted_at = self._clock()
        self._counted = 0
        """How many commands there had been when somebody asked for the rate last."""
        self._rate = 0

    def known_name(self, spelling: bytes) -> bytes:
        """The name of a command in small letters. Empty: there is no such command."""
        name = spelling.lower()
        return name if name in self._names else b""

    def note(self, names: list[bytes], seconds: float) -> None:
        """Commands were executed, which took so long together."""
        count = len(names)
        self.commands += count
        if count == 1:
            if usage := self._spellings.get(names[0]) or self._learn(names[0]):
                usage.add(1, seconds)
            return
        for name, calls in Counter(names).items():
            if usage := self._spellings.get(name) or self._learn(name):
                usage.add(calls, seconds / count)

    def add(self, used: Iterable[tuple[bytes, int, float, list[int]]]) -> None:
        """Add what was counted elsewhere: for each command the calls, the seconds, and the calls by binary digits."""
        for name, calls, seconds, sizes in used:
            self.commands += calls
            self.native_commands += calls
            if usage := self._learn(name):
                usage.calls += calls
                usage.seconds += seconds
                usage.sizes = [sum(both) for both in zip(usage.sizes, sizes, strict=True)]

    def note_errors(self, names: list[bytes], results: Iterable[bytes]) -> None:
        """Count the errors among the replies to these commands."""
        for name, result in zip(names, results, strict=False):
            if not result.startswith(b"-"):
                continue
            code = result[1:-2].partition(b" ")[0]
            if code in self.errors or len(self.errors) < ERRORS_MAX:
                self.errors[code] = self.errors.get(code, 0) + 1
            if usage := self._spellings.get(name) or self._learn(name):
                usage.failures += 1

    def commands_a_second(self) -> int:
        """The average since somebody asked last. Who asks again within a second gets the same answer."""
        elapsed = self._clock() - self._counted_at
        if elapsed >= 1.0:
            self._rate = round((self.commands - self._counted) / elapsed)
            self._counted_at, self._counted = self._clock(), self.commands
        return self._rate

    def _learn(self, spelling: bytes) -> Usage | None:
        """The usage of a command that was written like this for the first time."""
        name = self.known_name(spelling)
        if not name:
            return None
        usage = self.usage.setdefault(name, Usage())
        if spelling in (name, name.upper()):  # not all mixtures of small and capital letters
            self._spellings[spelling] = usage
        return usage


def names_of(commands: bytes) -> list[bytes]:
    """The names of canonical commands, as they were written."""
    if b"\r\n*" not in commands:  # there is only one
        start = commands.index(b"\n", commands.index(b"\n") + 1) + 1
        return [commands[start : commands.index(b"\r", start)]]
    return [words[0] for words in words_of(commands)]


def words_of(commands: bytes) -> Iterator[list[bytes]]:
    """The arguments of each canonical command, its name first."""
    reader = hiredis.Reader()
    reader.feed(commands)
    while (words := reader.gets()) is not False:
        yield words


def results_of(result: bytes) -> Iterator[bytes]:
    """The replies to the commands of a pipeline."""
    position = 0
    while position < len(result):
        end = replies.end_of_reply(result, position)
        yield result[position:end]
        position = end
