"""The value of a sorted set: scores by member, and members by (score, member)."""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Iterable
from operator import itemgetter


class SortedSet:
    """A sorted set with O(1) score lookup and O(log n) rank lookup.

    Adding, moving or removing a member shifts a part of a list. With a hundred thousand members that takes 5 us.
    Since format 3 of the state a large one is a `LargeSortedSet`, which shifts less.
    """

    __slots__ = ("ordered", "scores")

    def __init__(self, members: Iterable[tuple[bytes, float]] = ()) -> None:
        # Adding zero normalizes -0.0, so that equal scores have one encoding.
        self.scores = {member: score + 0.0 for member, score in members}
        """The scores by member. Never iterate over it, since its order may differ between replicas."""
        self.ordered = sorted((score, member) for member, score in self.scores.items())

    def __len__(self) -> int:
        return len(self.ordered)

    def __contains__(self, member: bytes) -> bool:
        return member in self.scores

    def copy(self) -> SortedSet:
        """Return an independent copy."""
        clone = SortedSet.__new__(SortedSet)
        clone.scores = self.scores.copy()
        clone.ordered = self.ordered.copy()
        return clone

    def set(self, member: bytes, score: float) -> None:
        """Add a member, or update its score."""
        self.remove(member)
        score += 0.0
        self.scores[member] = score
        insort(self.ordered, (score, member))

    def remove(self, member: bytes) -> bool:
        """Remove a member, and return whether it was present."""
        score = self.scores.pop(member, None)
        if score is None:
            return False
        del self.ordered[bisect_left(self.ordered, (score, member))]
        return True

    def remove_range(self, start: int, stop: int) -> int:
        """Remove the members with ranks in [start, stop), and return their number."""
        removed = self.ordered[start:stop]
        del self.ordered[start:stop]
        for _, member in removed:
            del self.scores[member]
        return len(removed)

    def rank(self, member: bytes) -> int | None:
        """Return a member's zero-based rank, or None if it is absent."""
        score = self.scores.get(member)
        return None if score is None else self.count_before((score, member))

    def count_before(self, bound: tuple[float, bytes]) -> int:
        """Count the members that sort before the (score, member) *bound*."""
        return bisect_left(self.ordered, bound)

    def count_names_before(self, member: bytes) -> int:
        """Count the members that sort before *member* by name. Meaningful only if all scores are equal."""
        return bisect_left(self.ordered, member, key=itemgetter(1))
