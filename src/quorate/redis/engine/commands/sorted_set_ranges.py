"""Commands on ranges of sorted sets: by rank, by score, by member."""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum
from math import inf, nextafter
from typing import Final, NamedTuple

from quorate import features
from quorate.redis.engine.arguments import integer_argument, slice_of
from quorate.redis.engine.command import TWO_KEYS, Call, Command, Handler, Kind
from quorate.redis.engine.commands.sorted_sets import read
from quorate.redis.engine.errors import SYNTAX, CommandError
from quorate.redis.engine.numbers import parse_double_loosely
from quorate.redis.engine.reply import bulks, integer
from quorate.redis.engine.sorted_set import SortedSet
from quorate.redis.engine.work import A_NEW_BYTE

_A_STORED_MEMBER: Final = 1000

Find = Callable[[SortedSet], tuple[int, int]]
"""A function that returns the start and stop ranks of a range in a sorted set."""


class By(Enum):
    """The kind of bounds that a range has."""

    RANK = "rank"
    SCORE = "score"
    MEMBER = "member"


def _score_end(text: bytes) -> tuple[float, bool]:
    """Parse a score bound. Return the score, and whether the bound is exclusive."""
    is_open = text.startswith(b"(")
    score = parse_double_loosely(text[1:] if is_open else text)
    if score is None:
        raise CommandError("ERR min or max is not a float")
    return score, is_open


def score_range(low: bytes, high: bytes) -> Find:
    """Return a `Find` for the scores from *low* to *high*."""
    (first, first_open), (last, last_open) = _score_end(low), _score_end(high)

    def find(members: SortedSet) -> tuple[int, int]:
        start, stop = _count_below(members, first, first_open), _count_below(members, last, not last_open)
        return start, max(start, stop)

    return find


def _count_below(members: SortedSet, score: float, or_equal: bool) -> int:
    if or_equal and score == inf:
        return len(members)
    return members.count_before((nextafter(score, inf) if or_equal else score, b""))


def _member_end(text: bytes) -> tuple[int, bytes, bool]:
    """Parse a lexicographic bound into (side, member, is_exclusive). Side is -1 for `-`, 1 for `+`, and else 0."""
    match text[:1], text[1:]:
        case b"-", b"":
            return -1, b"", False
        case b"+", b"":
            return 1, b"", False
        case b"[", member:
            return 0, member, False
        case b"(", member:
            return 0, member, True
    raise CommandError("ERR min or max not valid string range item")


def member_range(low: bytes, high: bytes) -> Find:
    """Return a `Find` for the lexicographic range from *low* to *high*. It assumes that all scores are equal."""
    first, last = _member_end(low), _member_end(high)

    def find(members: SortedSet) -> tuple[int, int]:
        def place(end: tuple[int, bytes, bool], behind: bool) -> int:
            side, member, _ = end
            if side:
                return len(members) if side > 0 else 0
            return members.count_names_before(member + b"\0" if behind else member)

        start = place(first, first[2])
        return start, max(start, place(last, not last[2]))

    return find


def rank_range(low: bytes, high: bytes, reverse: bool = False) -> Find:
    """Return a `Find` for the ranks from *low* to *high*, counted from the highest score if *reverse* is set."""
    first, last = integer_argument(low), integer_argument(high)

    def find(members: SortedSet) -> tuple[int, int]:
        start, stop = slice_of(first, last, len(members))
        return (len(members) - stop, len(members) - start) if reverse else (start, stop)

    return find


class _Range(NamedTuple):
    """The parsed arguments of a range command."""

    find: Find
    reverse: bool
    offset: int
    limit: int
    with_scores: bool

    def select(self, members: SortedSet) -> list[tuple[float, bytes]]:
        """Return the (score, member) pairs in the range, with REV and LIMIT applied."""
        start, stop = self.find(members)
        if self.offset < 0:
            return []
        count = stop - start - self.offset
        if self.limit >= 0:
            count = min(count, self.limit)
        if count <= 0:
            return []
        if not self.reverse:
            return members.ordered[start + self.offset : start + self.offset + count]
        end = stop - self.offset
        return members.ordered[end - count : end][::-1]


_LIMIT_NEEDS_BY = "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX"
_NO_SCORES_BY_MEMBER = "ERR syntax error, WITHSCORES not supported in combination with BYLEX"


def _parse(
    call: Call, ends: list[bytes], options: list[bytes], by: By | None, reverse: bool | None, store: bool
) -> _Range:
    """Parse a range's bounds and options. *by* and *reverse* are None unless the command's name implies them."""
    chosen_by, chosen_reverse = by, reverse
    offset, limit, with_scores = 0, -1, False
    rest = iter(range(len(options)))
    for place in rest:
        match options[place].upper():
            case b"WITHSCORES" if not store:
                with_scores = True
            case b"LIMIT" if len(options) - place > 2:
                offset, limit = integer_argument(options[place + 1]), integer_argument(options[place + 2])
                next(rest)
                next(rest)
            case b"REV" if chosen_reverse is None:
                chosen_reverse = True
            case b"BYSCORE" if chosen_by is None:
                chosen_by = By.SCORE
            case b"BYLEX" if chosen_by is None:
                chosen_by = By.MEMBER
            case _:
                raise CommandError(SYNTAX)
    if limit != -1 and chosen_by in (None, By.RANK):
        raise CommandError(_LIMIT_NEEDS_BY)
    if chosen_by in (None, By.RANK) and call.keyspace.clock.state_format >= features.RANK_RANGES_IGNORE_OFFSET:
        offset = 0
    if with_scores and chosen_by is By.MEMBER:
        raise CommandError(_NO_SCORES_BY_MEMBER)
    return _Range(_finder(ends, chosen_by, bool(chosen_reverse)), bool(chosen_reverse), offset, limit, with_scores)


def _finder(ends: list[bytes], by: By | None, reverse: bool) -> Find:
    if by in (None, By.RANK):
        return rank_range(ends[0], ends[1], reverse)
    low, high = reversed(ends) if reverse else ends
    return score_range(low, high) if by is By.SCORE else member_range(low, high)


def _range(by: By | None = None, reverse: bool | None = None) -> Handler:
    def range_(call: Call, arguments: list[bytes]) -> bytes:
        """Give the members of a range."""
        asked = _parse(call, arguments[2:4], arguments[4:], by, reverse, store=False)
        selected = asked.select(read(call, arguments[1]))
        if asked.with_scores:
            return call.dialect.scored(selected)
        return bulks([member for _, member in selected])

    return range_


def zrangestore(call: Call, arguments: list[bytes]) -> bytes:
    """ZRANGESTORE destination source min max [BYSCORE | BYLEX] [REV] [LIMIT offset count]"""
    asked = _parse(call, arguments[3:5], arguments[5:], None, None, store=True)
    selected = asked.select(read(call, arguments[2]))
    call.work.spend(_A_STORED_MEMBER * len(selected))
    call.work.spend(A_NEW_BYTE * sum(len(member) for _, member in selected))
    store(call, arguments[1], [(member, score) for score, member in selected])
    return integer(len(selected))


def store(call: Call, key: bytes, members: list[tuple[bytes, float]]) -> None:
    """Store members under a key. If there are none, remove the key."""
    if members:
        call.database.put_computed(key, SortedSet(members))
    elif call.database.find(key) is not None:
        call.database.delete(key)


def _count(finder: Callable[[bytes, bytes], Find]) -> Handler:
    def count(call: Call, arguments: list[bytes]) -> bytes:
        """Count the members of a range."""
        start, stop = finder(arguments[2], arguments[3])(read(call, arguments[1]))
        return integer(stop - start)

    return count


def _remove(finder: Callable[[bytes, bytes], Find]) -> Handler:
    def remove(call: Call, arguments: list[bytes]) -> bytes:
        """Remove the members of a range."""
        key = arguments[1]
        start, stop = finder(arguments[2], arguments[3])(read(call, key))
        if stop > start:
            members = call.database.change_or_create(key, SortedSet)
            members.remove_range(start, stop)
            call.database.delete_if_empty(key, members)
        return integer(stop - start)

    return remove


COMMANDS: list[Command] = [
    Command("zcount", _count(score_range), 4, Kind.READ),
    Command("zlexcount", _count(member_range), 4, Kind.READ),
    Command("zrange", _range(), -4, Kind.READ),
    Command("zrangebylex", _range(By.MEMBER, False), -4, Kind.READ),
    Command("zrangebyscore", _range(By.SCORE, False), -4, Kind.READ),
    Command("zrangestore", zrangestore, -5, Kind.WRITE, TWO_KEYS),
    Command("zremrangebylex", _remove(member_range), 4, Kind.WRITE),
    Command("zremrangebyrank", _remove(rank_range), 4, Kind.WRITE),
    Command("zremrangebyscore", _remove(score_range), 4, Kind.WRITE),
    Command("zrevrange", _range(By.RANK, True), -4, Kind.READ),
    Command("zrevrangebylex", _range(By.MEMBER, True), -4, Kind.READ),
    Command("zrevrangebyscore", _range(By.SCORE, True), -4, Kind.READ),
]
