"""Large hashes, sets and sorted sets, each stored as a paged array of (name, contents) records.

New records are appended, and a removed one is replaced by the last, so a change touches at most two pages. The indexes
by name and by rank exist only in memory.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from itertools import chain
from types import MappingProxyType
from typing import Any, Final

from sortedcontainers import SortedList

from quorate.redis.engine.paged.pages import Paged, same_as
from quorate.redis.engine.sorted_set import SortedSet
from quorate.redis.engine.values import MemberSet
from quorate.state.compaction import compact

RECORDS_A_PAGE = 16
_A_REMOVED_RECORD: Final = 2000
_A_KEPT_RECORD: Final = 500
"""Costs per record of a bulk removal: for removing one individually, and for keeping one in a rebuild."""
_A_LOOK_BY_RANK: Final = 2000


class Records(Paged):
    """A paged array of (name, contents) records. A subclass may add an index."""

    names: list[Any]
    positions: dict[Any, int]
    contents: dict[Any, Any]
    """The records by name. Never iterate: the order may differ between replicas."""
    index: Any

    def __len__(self) -> int:
        return len(self.names)

    def __contains__(self, name: object) -> bool:
        return name in self.positions

    # Changes

    def _set(self, name: Any, contents: Any) -> None:
        place = self.positions.get(name)
        if place is None:
            place = len(self.names)
            self._note((self._take_out, name), place // RECORDS_A_PAGE)
            self._put_in(place, name, contents)
        else:
            self._note((self._assign, name, self.contents[name]), place // RECORDS_A_PAGE)
            self._assign(name, contents)

    def _remove(self, name: Any) -> bool:
        place = self.positions.get(name)
        if place is None:
            return False
        self._note((self._put_in, place, name, self.contents[name]), place // RECORDS_A_PAGE)
        self.dirty.add((len(self.names) - 1) // RECORDS_A_PAGE)
        self._take_out(name)
        return True

    def _is_quicker_to_refill(self, removed: int) -> bool:
        """Whether rebuilding is cheaper than removing *removed* records individually.

        Charges for the cheaper method. If that is a rebuild, also logs its undo step and marks all pages dirty.
        """
        one_by_one, at_once = _A_REMOVED_RECORD * removed, _A_KEPT_RECORD * (len(self) - removed)
        self.store.work.owe(min(one_by_one, at_once))
        if at_once < one_by_one:
            self._note((self._use, self.names, self.positions, self.contents, self.index))
            self.dirty.update(self.page_numbers())
        return at_once < one_by_one

    # Changes that bypass the undo log

    def _put_in(self, place: int, name: Any, contents: Any) -> None:
        """Insert a record at index *place*, moving the record that was there to the end."""
        names, positions = self.names, self.positions
        names.append(name)
        if (other := names[place]) is not name:
            names[place], names[-1], positions[other] = name, other, len(names) - 1
        positions[name] = place
        self.contents[name] = contents
        self._has_come(name, contents)

    def _take_out(self, name: Any) -> None:
        self._has_gone(name, self.contents.pop(name))
        place, last = self.positions.pop(name), self.names.pop()
        if place < len(self.names):
            self.names[place], self.positions[last] = last, place
        compact(self.contents)
        compact(self.positions)

    def _assign(self, name: Any, contents: Any) -> None:
        self._has_gone(name, self.contents[name])
        self.contents[name] = contents
        self._has_come(name, contents)

    def _has_come(self, name: Any, contents: Any) -> None:
        self._add_to_index(name, contents)
        if self.element_bytes is not None:
            self.element_bytes += self._bytes_of(name, contents)

    def _has_gone(self, name: Any, contents: Any) -> None:
        self._remove_from_index(name, contents)
        if self.element_bytes is not None:
            self.element_bytes -= self._bytes_of(name, contents)

    def _bytes_of(self, name: Any, contents: Any) -> int:
        return len(name)

    def _fill(self, names: list[Any], contents: dict[Any, Any], index: Any = None) -> None:
        self._use(names, dict(zip(names, range(len(names)), strict=True)), contents, index)

    def _use(self, names: list[Any], positions: dict[Any, int], contents: dict[Any, Any], index: Any) -> None:
        self.names, self.positions, self.contents, self.index = names, positions, contents, index
        self.element_bytes = None

    def _add_to_index(self, name: Any, contents: Any) -> None:
        """Hook: update the index after a record is added."""

    def _remove_from_index(self, name: Any, contents: Any) -> None:
        """Hook: update the index when a record is removed."""

    # Pages

    def head(self) -> Any:
        """Return the header: the record count."""
        return len(self.names)

    def page_numbers(self) -> Iterable[int]:
        """Return the numbers of all pages."""
        return range(-(-len(self.names) // RECORDS_A_PAGE))

    def page(self, number: int) -> Any:
        """Return the names and the contents on a page, or None if it does not exist."""
        names = tuple(self.names[number * RECORDS_A_PAGE : (number + 1) * RECORDS_A_PAGE])
        return (names, tuple(map(self.contents.__getitem__, names))) if names else None

    def _stored(self, count: int) -> tuple[list[Any], list[Any]]:
        """Read the names and the contents of all *count* records from the table."""
        return _columns(self._pages(count))

    def _pages(self, count: int) -> list[Any]:
        return [self.store.row(self.number, page) for page in range(-(-count // RECORDS_A_PAGE))]


def _columns(pages: list[Any]) -> tuple[list[Any], list[Any]]:
    names, contents = (list(chain.from_iterable(page[column] for page in pages)) for column in (0, 1))
    return names, contents


class LargeHash(Records):
    """A paged hash with the `dict` methods that commands use.

    A page has a third column if one of its fields has a deadline. The index, a `SortedList` of (deadline, field),
    exists only while there are deadlines. Commands use such a hash through `fields.LiveFields`.
    """

    kind = dict
    deadlines: Mapping[bytes, int] = MappingProxyType({})
    """The deadlines of the fields that have one. Never iterate: the order may differ between replicas."""

    def __iter__(self) -> Iterator[Any]:
        return iter(self.names)

    def __getitem__(self, name: Any) -> Any:
        return self.contents[name]

    def __setitem__(self, name: Any, contents: Any) -> None:
        self._set(name, contents)

    def __delitem__(self, name: Any) -> None:
        self._remove(name)

    def get(self, name: Any, default: Any = None) -> Any:
        """Return a field's value, or *default* if it is absent."""
        return self.contents.get(name, default)

    def pop(self, name: Any, default: Any) -> Any:
        """Remove a field and return its value, or *default* if it is absent."""
        contents = self.contents.get(name, default)
        self._remove(name)
        return contents

    def update(self, pairs: Iterable[tuple[Any, Any]]) -> None:
        """Set fields from (name, value) pairs."""
        for name, contents in pairs:
            self._set(name, contents)

    def values(self) -> Iterator[Any]:
        """Iterate over the values, in storage order."""
        return map(self.contents.__getitem__, self.names)

    def items(self) -> Iterator[tuple[Any, Any]]:
        """Iterate over the (name, value) pairs, in storage order."""
        return zip(self.names, self.values(), strict=True)

    def between(self, start: int, stop: int) -> list[bytes]:
        """Return the fields at indexes [start, stop)."""
        return self.names[start:stop]

    def copy(self) -> dict[Any, Any]:
        """Return an unpaged copy."""
        return dict(self.items())

    @property
    def earliest(self) -> int:
        """The earliest deadline, or 0 if there is none."""
        return self.index[0][0] if self.deadlines else 0

    def count_expired(self, now: int) -> int:
        """Count the fields whose deadline is before *now*."""
        return self.index.bisect_left((now,)) if 0 < self.earliest < now else 0

    def set_deadline(self, name: bytes, deadline: int) -> None:
        """Set the deadline of an existing field, or clear it with 0. Clear it before removing the field."""
        self._note((self._assign_deadline, name, self.deadlines.get(name, 0)), self.positions[name] // RECORDS_A_PAGE)
        self._assign_deadline(name, deadline)

    def _assign_deadline(self, name: bytes, deadline: int) -> None:
        if not isinstance(self.deadlines, dict):
            self.deadlines, self.index = {}, SortedList()
        if name in self.deadlines:
            self.index.remove((self.deadlines.pop(name), name))
        if deadline:
            self.deadlines[name] = deadline
            self.index.add((deadline, name))
        elif not self.deadlines:
            self.deadlines, self.index = LargeHash.deadlines, None

    def page(self, number: int) -> Any:
        """Return the columns of a page, or None if it does not exist."""
        page = super().page(number)
        if page and self.deadlines and any(deadlines := tuple(self.deadlines.get(name, 0) for name in page[0])):
            return (*page, deadlines)
        return page

    def _bytes_of(self, name: bytes, contents: bytes) -> int:
        return len(name) + len(contents)

    def _take_over(self, whole: dict[Any, Any]) -> None:
        self._fill(list(whole), whole.copy())

    def _read(self, head: int) -> None:
        pages = self._pages(head)
        names, contents = _columns(pages)
        self._fill(names, dict(zip(names, contents, strict=True)))
        pairs = [pair for page in pages if len(page) > 2 for pair in zip(page[2], page[0], strict=True) if pair[0]]
        if pairs:
            self.deadlines, self.index = {name: deadline for deadline, name in pairs}, SortedList(pairs)


class LargeSet(Records, MemberSet):
    """A paged set. Its members are in the same order as in a `MemberSet` with the same history."""

    kind = MemberSet
    members = same_as("names")

    def add(self, member: bytes) -> bool:
        """Add a member, and return whether it is new."""
        if member in self.positions:
            return False
        self._set(member, None)
        return True

    def remove(self, member: bytes) -> bool:
        """Remove a member, and return whether it was present."""
        return self._remove(member)

    def copy(self) -> MemberSet:
        """Return an unpaged copy."""
        return MemberSet.copy(self)

    def _take_over(self, whole: MemberSet) -> None:
        self._use(whole.members.copy(), whole.positions.copy(), dict.fromkeys(whole.positions), None)

    def _read(self, head: int) -> None:
        names, _ = self._stored(head)
        self._fill(names, dict.fromkeys(names))


class LargeSortedSet(Records, SortedSet):
    """A paged sorted set. The index is a `SortedList`, so an insertion or removal shifts few members."""

    kind = SortedSet
    scores, ordered = same_as("contents"), same_as("index")

    def set(self, member: bytes, score: float) -> None:
        """Add a member, or update its score."""
        self._set(member, score + 0.0)

    def remove(self, member: bytes) -> bool:
        """Remove a member, and return whether it was present."""
        return self._remove(member)

    def remove_range(self, start: int, stop: int) -> int:
        """Remove the members with ranks in [start, stop), and return their number."""
        count = len(range(len(self))[start:stop])
        if count and self._is_quicker_to_refill(count):
            kept = self.index[:start] + self.index[stop:]
            contents = {member: score for score, member in kept}
            self._fill(list(contents), contents, SortedList(kept))
        else:
            for _, member in self.index[start:stop]:
                self._remove(member)
        return count

    def count_before(self, bound: tuple[float, bytes]) -> int:
        """Count the members that sort before the (score, member) *bound*."""
        count: int = self.index.bisect_left(bound)
        return count

    def count_names_before(self, member: bytes) -> int:
        """Count the members that sort before *member* by name. Meaningful only if all scores are equal."""
        if self.index and self.index[0][0] == self.index[-1][0]:
            return self.count_before((self.index[0][0], member))
        self.store.work.owe(_A_LOOK_BY_RANK * len(self).bit_length())
        return super().count_names_before(member)

    def copy(self) -> SortedSet:
        """Return an unpaged copy."""
        clone = SortedSet()
        clone.scores, clone.ordered = self.contents.copy(), list(self.index)
        return clone

    def _add_to_index(self, name: bytes, contents: float) -> None:
        self.index.add((contents, name))

    def _remove_from_index(self, name: bytes, contents: float) -> None:
        self.index.remove((contents, name))

    def _take_over(self, whole: SortedSet) -> None:
        self._fill([member for _, member in whole.ordered], whole.scores.copy(), SortedList(whole.ordered))

    def _read(self, head: int) -> None:
        names, scores = self._stored(head)
        self._fill(names, dict(zip(names, scores, strict=True)), SortedList(zip(scores, names, strict=True)))
