"""SORT: sorts a list, set or sorted set by its elements or by external keys."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from math import isinf, isnan
from typing import Any, Final, NamedTuple

from quorate.redis.engine.arguments import integer_argument
from quorate.redis.engine.command import ONE_KEY, Call, Command, Handler, Kind
from quorate.redis.engine.errors import SYNTAX, WRONG_TYPE, CommandError
from quorate.redis.engine.numbers import parse_double_loosely
from quorate.redis.engine.paged.large_list import LargeList
from quorate.redis.engine.reply import array, bulk, integer
from quorate.redis.engine.sorted_set import SortedSet
from quorate.redis.engine.values import MemberSet, kind_of
from quorate.redis.engine.work import A_NEW_BYTE

_A_LOOK: Final = 600
_A_SORTED_BYTE: Final = 4
"""Costs of a pattern lookup and of a sorted byte, which `costs` cannot charge in advance."""
_MOST_STORED: Final = 512 << 20
_AN_ELEMENT: Final = 8
"""Maximum size of a STORE result, and the overhead per element, in bytes."""


class _Request(NamedTuple):
    """The options of SORT."""

    by: bytes | None
    get: list[bytes]
    offset: int
    most: int
    """Maximum number of results. Negative means unlimited."""
    is_descending: bool
    is_text: bool
    target: bytes | None

    @property
    def is_sorting(self) -> bool:
        """Whether to sort. A BY pattern without `*`, such as `BY nosort`, disables sorting."""
        return self.by is None or b"*" in self.by


def _parse(call: Call, arguments: list[bytes], may_store: bool) -> _Request:
    by: bytes | None = None
    target: bytes | None = None
    get: list[bytes] = []
    offset, count, is_descending, is_text = 0, -1, False, False
    place = 2
    while place < len(arguments):
        option, values = arguments[place].upper(), arguments[place + 1 : place + 3]
        if option in (b"ASC", b"DESC"):
            is_descending = option == b"DESC"
        elif option == b"ALPHA":
            is_text = True
        elif option == b"LIMIT" and len(values) >= 2:
            offset, count = integer_argument(values[0]), integer_argument(values[1])
            place += 2
        elif option == b"STORE" and values and may_store:
            target = values[0]
            place += 1
        elif option in (b"BY", b"GET") and values:
            if call.prefixes and b"*" in values[0]:
                raise CommandError(b"ERR %b option of SORT denied due to insufficient ACL permissions." % option)
            if option == b"BY":
                by = values[0]
            else:
                get.append(values[0])
            place += 1
        else:
            raise CommandError(SYNTAX)
        place += 1
    return _Request(by, get, offset, count, is_descending, is_text, target)


def _elements(call: Call, key: bytes) -> tuple[list[bytes], bool]:
    """Return a key's elements, and whether its type is ordered."""
    entry = call.database.find(key)
    match None if entry is None else entry.value:
        case None:
            return [], True
        case (deque() | LargeList()) as values:
            return list(values), True
        case SortedSet() as members:
            return [member for _, member in members.ordered], True
        case MemberSet() as members:
            return members.members.copy(), False
    raise CommandError(WRONG_TYPE)


def _look_up(call: Call, pattern: bytes, element: bytes) -> bytes | None:
    """Resolve a BY or GET pattern, such as `weight_*` or `user_*->name`, for one element."""
    call.work.spend(_A_LOOK + len(pattern) + len(element))
    if pattern == b"#":
        return element
    before, star, after = pattern.partition(b"*")
    if not star:
        return None
    rest, arrow, field = after.partition(b"->")
    if not (arrow and field):
        rest, field = after, b""
    key = before + element + rest
    entry = call.database.find(key)
    value: Any = None if entry is None else entry.value
    call.work.spend(len(value) if kind_of(value) is bytes else 0)
    if field:
        return (call.database.live_fields(key) or value).get(field) if kind_of(value) is dict else None
    return value[:] if kind_of(value) is bytes else None


def _order(call: Call, request: _Request, elements: list[bytes]) -> Callable[[bytes], Any]:
    """Return the sort key function. Numeric ties are broken by the elements themselves."""
    weights = {each: each if request.by is None else _look_up(call, request.by, each) for each in elements}
    call.work.spend(_A_SORTED_BYTE * sum(len(weights[each] or b"") for each in elements))
    if request.is_text:
        return lambda element: (weights[element] is not None, weights[element] or b"")
    scores = {element: _score(weight) for element, weight in weights.items()}
    return lambda element: (scores[element], element)


def _score(weight: bytes | None) -> float:
    score = parse_double_loosely(weight or b"")
    if score is None or isnan(score) or (isinf(score) and b"inf" not in (weight or b"").lower()):
        raise CommandError("ERR One or more scores can't be converted into double")
    return score


def _to_store(call: Call, found: Iterable[bytes | None]) -> deque[bytes]:
    """Build the list for STORE. GET can repeat a large value, so the size is limited even without a work budget."""
    stored: deque[bytes] = deque()
    size = 0
    for value in (one or b"" for one in found):
        call.work.spend(A_NEW_BYTE * len(value))
        size += len(value) + _AN_ELEMENT
        if size > _MOST_STORED:
            raise CommandError(f"ERR SORT would store more than {_MOST_STORED >> 20} MB: use LIMIT, or fewer GETs")
        stored.append(value)
    return stored


def _sort(may_store: bool) -> Handler:
    def sort(call: Call, arguments: list[bytes]) -> bytes:
        """Sort the elements of a list, a set or a sorted set."""
        request = _parse(call, arguments, may_store)
        elements, has_order = _elements(call, arguments[1])
        if request.is_sorting:
            elements.sort(key=_order(call, request, elements), reverse=request.is_descending)
        elif not has_order and request.target is not None:
            elements.sort(reverse=request.is_descending)
        elif has_order and request.is_descending:
            elements.reverse()
        start = max(request.offset, 0)
        chosen = elements[start:] if request.most < 0 else elements[start : start + request.most]
        found = (_look_up(call, pattern, element) for element in chosen for pattern in request.get or [b"#"])
        if request.target is None:
            return array(call.dialect.null if value is None else bulk(value) for value in found)
        stored = _to_store(call, found)
        if stored:
            call.database.put_computed(request.target, stored)
        elif call.database.find(request.target) is not None:
            call.database.delete(request.target)
        return integer(len(stored))

    return sort


COMMANDS: list[Command] = [
    Command("sort", _sort(may_store=True), -2, Kind.WRITE, ONE_KEY, 2),
    Command("sort_ro", _sort(may_store=False), -2, Kind.READ, ONE_KEY, 2),
]
