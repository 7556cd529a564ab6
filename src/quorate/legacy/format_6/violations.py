"""Decides whether a changed value is any worse than the stored one, which may be older than a constraint."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final, NamedTuple

from quorate.legacy.format_6.validators import Limit, limits_in
from quorate.objects.values import codec
from quorate.objects.values.validation_errors import is_validation_error

_LOWER: Final = frozenset({"gt", "ge", "min_length"})
_UPPER: Final = frozenset({"lt", "le", "max_length"})

Run = Callable[[Any, frozenset[Limit]], object]
"""Validates a value without some limits."""


class _Violation(NamedTuple):
    kind: str
    place: tuple[Any, ...]
    """It has no indexes, which change when an item moves."""
    limits: frozenset[Limit]
    written: bytes


def errors_in(error: BaseException) -> list[dict[str, Any]]:
    """The entries of pydantic's `ValidationError`. Other exceptions have none."""
    is_pydantics = is_validation_error(type(error).__name__, type(error).__module__)
    return error.errors() if is_pydantics else []  # type: ignore[attr-defined]


def is_no_worse(run: Run, new: Callable[[], Any], old: Callable[[], Any]) -> bool:
    """Whether each violation has an old one of its own, with the same value or one that is further from its limit."""
    sizes: dict[_Violation, Any] = {}
    with suppress(TypeError, ValueError, AttributeError, ArithmeticError):  # what cannot be compared counts as worse
        present, former = _violations(run, new, sizes), _violations(run, old, sizes)
        added, gone = _by_limit(present - former, sizes), _by_limit(former - present, sizes)
        return all(
            _are_nearer(limits, added[kind, place, limits], gone[kind, place, limits]) for kind, place, limits in added
        )
    return False


def _violations(run: Run, make: Callable[[], Any], sizes: dict[_Violation, Any]) -> Counter[_Violation]:
    """Pydantic does not look at the items of a list that is too long, so it is asked again without broken limits."""
    found: Counter[_Violation] = Counter()
    dropped: frozenset[Limit] = frozenset()
    while True:
        try:
            run(make(), dropped)
        except ValueError as error:
            if not (errors := errors_in(error)):
                raise
            whole = make()
            found |= Counter(_violation(one, whole, sizes) for one in errors)
        if dropped == (dropped := dropped.union(*(one.limits for one in found))):
            return found


def _without_indexes(place: tuple[Any, ...], value: Any) -> Iterator[Any]:
    """Follow an error's location into the value, as only that tells an index from a key."""
    for step in place:
        if isinstance(value, Mapping):
            value = value.get(step, value)
        elif type(step) is int:
            value = value[step] if isinstance(value, Sequence) and step < len(value) else None
            continue
        else:
            value = getattr(value, step, value)  # or it names the member of a union
        yield step


def _violation(error: dict[str, Any], whole: Any, sizes: dict[_Violation, Any]) -> _Violation:
    value, limits = error["input"], limits_in(error.get("ctx", {}))
    place = tuple(_without_indexes(error["loc"], whole))
    violation = _Violation(error["type"], place, limits, codec.write(value))
    sizes[violation] = len(value) if any(key.endswith("length") for key, _ in limits) else value
    return violation


def _by_limit(violations: Counter[_Violation], sizes: dict[_Violation, Any]) -> dict[Any, list[Any]]:
    found = defaultdict(list)
    for one in violations.elements():
        found[one.kind, one.place, one.limits].append(sizes[one])
    return found


def _are_nearer(limits: frozenset[Limit], new: list[Any], old: list[Any]) -> bool:
    keys = {key for key, _ in limits}
    if len(new) > len(old) or not keys & (_LOWER | _UPPER) or any(one != one for one in (*new, *old)):
        return False
    is_upper = bool(keys & _UPPER)
    pairs = zip(sorted(new, reverse=is_upper), sorted(old, reverse=is_upper), strict=False)
    return all(one <= other if is_upper else one >= other for one, other in pairs)
