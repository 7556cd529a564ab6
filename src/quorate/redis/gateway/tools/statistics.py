"""Command statistics for INFO and LATENCY HISTOGRAM.

A command's duration is the time that the gateway waited for the cluster. A pipeline's duration is divided equally among
its commands.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from itertools import accumulate
from typing import Final

import hiredis

from quorate.redis.gateway import replies

ERRORS_MAX: Final = 128
"""Maximum number of distinct error codes counted. Scripts can return arbitrary ones."""
_SIZES: Final = 40
"""Number of power-of-two latency buckets, enough for any command."""


class Usage:
    """How often a command was used, and how long it took."""

    __slots__ = ("calls", "failures", "seconds", "sizes")

    def __init__(self) -> None:
        self.calls = 0
        self.failures = 0
        self.seconds = 0.0
        self.sizes = [0] * _SIZES
        """Call counts, indexed by the bit length of the duration in microseconds."""

    def add(self, calls: int, seconds: float) -> None:
        """Record *calls* calls of *seconds* each."""
        self.calls += calls
        self.seconds += calls * seconds
        self.sizes[min(int(seconds * 1e6).bit_length(), _SIZES - 1)] += calls

    def histogram(self) -> dict[int, int]:
        """Return cumulative call counts, keyed by power-of-two upper bounds in microseconds."""
        totals = dict(enumerate(accumulate(self.sizes)))
        first = next(digits for digits, total in totals.items() if total)
        last = next(digits for digits, total in totals.items() if total == self.calls)
        return {1 << digits: totals[digits] for digits in range(first, last + 1)}


class Statistics:
    """The gateway's counters since startup or the last CONFIG RESETSTAT."""

    def __init__(self, clock: Callable[[], float], names: Iterable[bytes]) -> None:
        self._clock = clock
        self._names = frozenset(names)
        """The known command names. Only these are counted, which bounds memory use."""
        self._spellings: dict[bytes, Usage] = {}
        """Cache of `usage` entries by command name as sent, in upper or lower case."""
        self.reset()

    def reset(self) -> None:
        """Reset all counters."""
        self.usage: dict[bytes, Usage] = {}
        """Usage by lowercase command name."""
        self._spellings.clear()
        self.errors: dict[bytes, int] = {}
        """Counts by error code, such as WRONGTYPE."""
        self.commands = self.connections = self.refused_connections = 0
        self.native_commands = 0
        """Number of commands that the native extension has read and answered. `commands` includes them."""
        self._counted_at = self._clock()
        self._counted = 0
        """The value of `commands` when the rate was last computed."""
        self._rate = 0

    def known_name(self, spelling: bytes) -> bytes:
        """Return the lowercase command name, or empty bytes if it is unknown."""
        name = spelling.lower()
        return name if name in self._names else b""

    def note(self, names: list[bytes], seconds: float) -> None:
        """Record commands that took *seconds* in total."""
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
        """Merge the fast path's counters: (name, calls, total seconds, latency buckets) for each command."""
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
        """Return the command rate since it was last computed. It is recomputed at most once a second."""
        elapsed = self._clock() - self._counted_at
        if elapsed >= 1.0:
            self._rate = round((self.commands - self._counted) / elapsed)
            self._counted_at, self._counted = self._clock(), self.commands
        return self._rate

    def _learn(self, spelling: bytes) -> Usage | None:
        """Return the `Usage` for a spelling of a command name, and cache it. Return None for an unknown command."""
        name = self.known_name(spelling)
        if not name:
            return None
        usage = self.usage.setdefault(name, Usage())
        if spelling in (name, name.upper()):  # do not cache mixed-case spellings
            self._spellings[spelling] = usage
        return usage


def names_of(commands: bytes) -> list[bytes]:
    """Return the name of each RESP-encoded command in *commands*, in its original case."""
    if b"\r\n*" not in commands:  # a single command
        start = commands.index(b"\n", commands.index(b"\n") + 1) + 1
        return [commands[start : commands.index(b"\r", start)]]
    return [words[0] for words in words_of(commands)]


def words_of(commands: bytes) -> Iterator[list[bytes]]:
    """Yield the arguments of each RESP-encoded command in *commands*, the name first."""
    reader = hiredis.Reader()
    reader.feed(commands)
    while (words := reader.gets()) is not False:
        yield words


def results_of(result: bytes) -> Iterator[bytes]:
    """Split a pipeline's *result* into its encoded replies."""
    position = 0
    while position < len(result):
        end = replies.end_of_reply(result, position)
        yield result[position:end]
        position = end
