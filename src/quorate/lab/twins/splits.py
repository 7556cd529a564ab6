"""Enumerates the two-way partitions (splits) of a group with twins, up to swapping the copies of a twin.

A process is a number: 0 to n - 1 are the replicas, the numbers after them the second copies of the twins. A split is a
bit mask over the processes; those with equal bits are on one side. Process 0 has bit 0, so no split has two masks.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import combinations, product
from typing import NamedTuple

WHOLE = 0
"""The split with all processes on one side: no partition."""


class Group(NamedTuple):
    """n replicas, some of which run twice."""

    replicas: int
    twins: tuple[int, ...]

    @property
    def identities(self) -> tuple[int, ...]:
        """The replica id of each process."""
        return (*range(self.replicas), *self.twins)

    @property
    def correct(self) -> frozenset[int]:
        """The replicas without a twin."""
        return frozenset(range(self.replicas)) - set(self.twins)

    def splits(self) -> range:
        """All two-way partitions of the processes, including the trivial one."""
        return range(0, 1 << len(self.identities), 2)

    def sides(self, split: int) -> tuple[tuple[int, ...], tuple[int, ...]]:
        """The processes on both sides. Process 0 is on the first one. The second one may be empty."""
        processes = range(len(self.identities))
        return (
            tuple(process for process in processes if not split >> process & 1),
            tuple(process for process in processes if split >> process & 1),
        )

    def has_quorum(self, side: tuple[int, ...], quorum: int) -> bool:
        """Whether one side of a partition has a quorum of distinct replicas."""
        return len({self.identities[process] for process in side}) >= quorum


def exchange(group: Group, split: int, pairs: tuple[int, ...]) -> int:
    """Return the partition with some twins' copies swapped. *pairs* indexes `group.twins`."""
    for pair in pairs:
        one, other = group.twins[pair], group.replicas + pair
        if (split >> one ^ split >> other) & 1:
            split ^= 1 << one | 1 << other
    return split ^ (1 << len(group.identities)) - 1 if split & 1 else split


def _exchanges(group: Group) -> list[tuple[int, ...]]:
    """Return every subset of twins to swap, including the empty one."""
    pairs = range(len(group.twins))
    return [chosen for size in range(len(pairs) + 1) for chosen in combinations(pairs, size)]


def sequences(group: Group, phases: int) -> Iterator[tuple[int, ...]]:
    """Yield all sequences of splits, one split per phase, up to symmetry. The copies of a twin start equal and run the
    same program, so swapping them throughout changes nothing. Only the smallest equivalent sequence is yielded."""
    exchanges = _exchanges(group)[1:]
    images = [{split: exchange(group, split, pairs) for split in group.splits()} for pairs in exchanges]
    for sequence in product(group.splits(), repeat=phases):
        if all(sequence <= tuple(image[split] for split in sequence) for image in images):
            yield sequence


def count_sequences(group: Group, phases: int) -> int:
    """Count `sequences` by Burnside's lemma: the mean number left unchanged by a swap of twins."""
    exchanges = _exchanges(group)
    fixed = [sum(1 for split in group.splits() if exchange(group, split, pairs) == split) for pairs in exchanges]
    total: int = sum(splits**phases for splits in fixed)
    return total // len(exchanges)


def groups(replicas: int, twins: int) -> list[Group]:
    """Return every way to choose *twins* replicas to duplicate."""
    return [Group(replicas, chosen) for chosen in combinations(range(replicas), twins)]
