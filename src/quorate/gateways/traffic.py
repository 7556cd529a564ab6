"""A gateway's traffic statistics, for monitoring."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import zip_longest


@dataclass
class Traffic:
    """Traffic counters since the gateway started."""

    commands: int = 0
    seconds: float = 0.0
    sizes: list[int] = field(default_factory=list)
    """Latency histogram: entry i counts the commands whose duration in microseconds has bit length i."""
    timeouts: int = 0
    """Commands to which the cluster gave no answer."""
    errors: int | None = None
    connections: int | None = None
    """Number of open connections. This and `errors` are None if the gateway does not count them."""

    def note(self, seconds: float) -> None:
        """Record the latency of one command."""
        digits = int(seconds * 1e6).bit_length()
        self.sizes += [0] * (digits + 1 - len(self.sizes))
        self.sizes[digits] += 1
        self.commands += 1
        self.seconds += seconds

    def add(self, seconds: float, sizes: Sequence[int]) -> None:
        """Merge another latency histogram, whose commands took *seconds* in total."""
        self.sizes = [own + other for own, other in zip_longest(self.sizes, sizes, fillvalue=0)]
        self.commands += sum(sizes)
        self.seconds += seconds
