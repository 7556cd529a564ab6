"""Lets pydantic's `FutureDate` and its like compare with the agreed time. Their own comparison is compiled code that
reads the machine's clock."""

from __future__ import annotations

import re
from collections.abc import Iterable
from datetime import date, datetime
from functools import cache, partial
from importlib import import_module
from typing import Any, Final

from quorate.objects.call_context import current_call_context
from quorate.objects.validation.releases import release_problem
from quorate.objects.values.annotations import hints_within, is_pydantic_class, notes_of
from quorate.objects.values.records import is_model

CLOCKS: Final = ("FutureDate", "PastDate", "FutureDatetime", "PastDatetime")
_NAMED: Final = re.compile("|".join(CLOCKS).encode())


def names_clock(sources: Iterable[bytes]) -> bool:
    """Whether importing these files may build a validator with such a type, as `validate_call` does."""
    return any(map(_NAMED.search, sources))


@cache
def replace_clocks() -> None:
    """Give the agreed time to the validators that are built from now on."""
    for name in () if release_problem() else CLOCKS:
        getattr(import_module("pydantic"), name).__get_pydantic_core_schema__ = staticmethod(partial(_schema, name))


def agree_on_time(hints: Iterable[Any]) -> None:
    """Give the agreed time to these annotations, also to the classes in them that were built before."""
    for hint in filter(_has_clock, hints):
        replace_clocks()
        for cls in filter(is_pydantic_class, hints_within(hint, is_deep=True)):
            _rebuild(cls)


def _has_clock(hint: Any) -> bool:
    parts = (part for one in hints_within(hint, is_deep=True) for part in (one, *notes_of(one)))
    return any(getattr(part, "__name__", type(part).__name__) in CLOCKS for part in parts)


_rebuilt: Final[set[type]] = set()


def _rebuild(cls: Any) -> None:
    if cls in _rebuilt or not _has_clock(cls):
        return
    _rebuilt.add(cls)
    for inner in filter(is_pydantic_class, hints_within(cls, is_deep=True)):  # first, as pydantic copies their schemas
        _rebuild(inner)
    if is_model(cls):
        cls.model_rebuild(force=True)
    else:
        import_module("pydantic.dataclasses").rebuild_dataclass(cls, force=True)


def _schema(name: str, source: Any, handler: Any) -> Any:
    kind, tense = datetime if name.endswith("time") else date, "future" if name.startswith("Future") else "past"
    inner = handler(kind if getattr(source, "__name__", "") == name else source)
    after = import_module("pydantic_core").core_schema.no_info_after_validator_function
    # `Layout.validate` looks for this mark, as a process may go back to an older state format.
    return after(partial(_compare_with_now, kind.__name__, tense), inner, metadata={"now_op": tense})


def _compare_with_now(kind: str, tense: str, value: date) -> date:
    running = current_call_context()
    now = datetime.now().astimezone() if running is None else running.now()
    present = now.date() if not isinstance(value, datetime) else now if value.tzinfo else now.replace(tzinfo=None)
    if not (value > present if tense == "future" else value < present):
        raise import_module("pydantic_core").PydanticKnownError(f"{kind}_{tense}")
    return value
