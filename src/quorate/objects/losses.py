"""Finds the objects, values and timers that an upgrade would lose. `quorate upgrade` refuses such a version."""

from __future__ import annotations

import inspect
from collections.abc import Iterable, Iterator
from typing import Any, Final

from quorate.objects import timers
from quorate.objects.hints import classes_of
from quorate.objects.instances import Layout, layout_of
from quorate.objects.methods import Method
from quorate.objects.names import Names
from quorate.objects.rows import Rows
from quorate.objects.served import Served
from quorate.objects.stored import StoredClass

_TIMERS_TRIED: Final = 10_000
"""An upgrade tries the arguments of so many timers. That takes a part of a second. One of the others that does not
fit waits for a later version (`objects.outdated`)."""
_KEEP_IT: Final = "keep that method as it is until they have run, if only to call a new one"


def losses_of_upgrade(rows: Rows, before: Served, after: Served) -> Iterator[str]:
    """What would be lost if the classes *after* were put into force."""
    yield from _renamed_classes(rows, before, after)
    if before.began_in_format_2:
        yield from _reordered_tuples(before, after)
    yield from _stranded_timers(rows, before, after)


def _renamed_classes(rows: Rows, before: Served, after: Served) -> Iterator[str]:
    for name in (name for name in before.classes if name not in after.classes):
        if after.classes.keys() - before.classes.keys() and Names(rows, name).after(None, 1):
            yield f"{name} has objects, which do not move to a class of another name: keep it, or remove it by itself"


def _reordered_tuples(before: Served, after: Served) -> Iterator[str]:
    for stored in after.classes.values():
        for old, new in _changed_records(before.classes.get(stored.name), stored.kind.classes):
            if new.base is tuple and list(new.fields)[: len(old.fields)] != list(old.fields):
                yield f"state format 2 stored a {new.name} by position: keep its fields in order, and add to the end"


def _stranded_timers(rows: Rows, before: Served, after: Served) -> Iterator[str]:
    methods = {}
    for (name, method, *parameters), count in timers.awaited(rows).items():
        cls: Any = after.classes[name].kind.cls if name in after.classes else None
        found = timers.method_named(cls, method) if inspect.isfunction(getattr(cls, method, None)) else None
        if found is None or not found.types.keys() - found.defaults.keys() <= set(parameters) <= found.types.keys():
            yield f"{count} timers wait for {name}.{method}({', '.join(parameters)}): {_KEEP_IT}"
            return
        methods[name, method] = found
        for problem in _renamed_fields(before.classes.get(name), found):
            yield f"{count} timers wait for {name}.{method}, and {problem}: keep both fields until they have run"
    for timer in timers.some(rows, _TIMERS_TRIED):
        try:
            timers.arguments_of(timer, methods[timer.kind, timer.method], after.classes[timer.kind].scope)
        except TypeError as error:
            yield f"a timer that is set could not call {error}: {_KEEP_IT}"
            return


def _renamed_fields(before: StoredClass | None, method: Method) -> Iterator[str]:
    """Timers have no migrations. The new field of a record would have its default, and not the old one's value."""
    for old, new in _changed_records(before, classes_of(method.types.values())):
        lost, gained = old.fields.keys() - new.fields.keys(), new.fields.keys() - old.fields.keys()
        if lost and gained:
            yield f"{new.name} has lost `{min(lost)}` and gained `{min(gained)}`"


def _changed_records(before: StoredClass | None, classes: Iterable[type]) -> Iterator[tuple[Layout, Layout]]:
    """Those of these classes whose fields have changed, as they were and as they are."""
    for new in filter(None, map(layout_of, dict.fromkeys(classes))):
        old = None if before is None else before.scope.find(new.name, new.module)
        if old is not None and list(old.fields) != list(new.fields):
            yield old, new
