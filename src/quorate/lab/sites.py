"""Pure models of wide-area links, for the simulator, chaos tests and benchmarks.

Nodes are numbered: first the replicas, then the clients. Round trips are 20 to 300 ms, and a client stands beside one
of the replicas.
"""

from __future__ import annotations

from itertools import permutations
from random import Random
from typing import Final, NamedTuple

MILLISECOND: Final = 1_000
MEGABIT: Final = 125_000
"""Bytes per megabit."""
SHAPES: Final = {
    "long": "round trips of 20 to 300 ms",
    "narrow": "round trips of 40 ms, and 20 Mbit/s",
    "one-way": "round trips of 20 ms; what one replica sends takes 140 ms more, at 20 Mbit/s",
    "uneven": "round trips of 20 ms, and of 300 ms to one replica",
}

Path = tuple[int, int]
"""A directed link: (sender, receiver)."""


class Line(NamedTuple):
    """Latency and bandwidth of one direction of a link. Times are in microseconds."""

    delay: int = 0
    jitter: int = 0
    """Maximum random extra delay."""
    bytes_a_second: int = 0
    """Bandwidth, or 0 for unlimited."""


def line_of(milliseconds: float, megabits: float = 0) -> Line:
    """Return a link with this one-way latency, 15 % jitter either way, and a bandwidth in Mbit/s."""
    delay = milliseconds * MILLISECOND
    return Line(round(0.85 * delay), round(0.3 * delay), round(megabits * MEGABIT))


def draw_lines(random: Random, shape: str, replicas: int, nodes: int) -> dict[Path, Line]:
    """Generate the links for one of the `SHAPES`. Nodes at the same site get none."""
    sites = [*range(replicas), *(random.randrange(replicas) for _ in range(replicas, nodes))]
    odd = random.choice((0, random.randrange(replicas)))  # often the first primary
    places = [random.uniform(0, 140) for _ in range(replicas)]

    def between(here: int, there: int) -> Line:
        if shape == "long":
            return line_of(10 + abs(places[here] - places[there]))
        if shape == "narrow":
            return line_of(20, 20)
        if shape == "one-way":
            return line_of(150, 20) if here == odd else line_of(10)
        return line_of(150 if odd in (here, there) else 10)

    ends = {(one, other): (sites[one], sites[other]) for one, other in permutations(range(nodes), 2)}
    return {path: between(here, there) for path, (here, there) in ends.items() if here != there}
