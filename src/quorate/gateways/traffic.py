"""What a gateway has served, for monitoring."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import zip_longest


@dataclass
class Traffic:
    """Counts since the gateway started."""

    commands: int = 0
    seconds: float = 0.0
    sizes: list[int] = field(default_factory=list)
    """For each number of binary digits how many commands took so many microseconds."""
    timeouts: int = 0
    """Commands to which the cluster gave no answer."""
    errors: int | None = None
    connections: int | None = None
    """How many are open. None, as with `errors`: this gateway does not count them."""

    def note(self, seconds: float) -> None:
        """One command took so long."""
        digits = int(seconds * 1e6).bit_length()
        self.sizes += [0] * (digits + 1 - len(self.sizes))
        self.sizes[digits] += 1
        self.commands += 1
        self.seconds += seconds

    def add(self, seconds: float, sizes: Sequence[int]) -> None:
        """Add commands that were counted elsewhere, and took so long together."""
        self.sizes = [own + other for own, other in zip_longest(self.sizes, sizes, fillvalue=0)]
        self.commands += sum(sizes)
        self.seconds += seconds
