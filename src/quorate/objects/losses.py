"""What an upgrade would lose of what is stored. It is refused then."""

from __future__ import annotations

import inspect
from collections.abc import Iterator
from typing import Any, Final

from quorate.objects import timers
from quorate.objects.names import Names
from quorate.objects.rows import Rows
from quorate.objects.served import Served

_TIMERS_TRIED: Final = 10_000
"""An upgrade tries the arguments of so many timers. That takes a part of a second."""
_KEEP_IT: Final = "keep that method as it is until they have run, if only to call a new one"


def losses_of_upgrade(rows: Rows, before: Served, after: Served) -> Iterator[str]:
    """What would be lost if the classes *after* were put into force."""
    for name in (name for name in before.classes if name not in after.classes):
        if after.classes.keys() - before.classes.keys() and Names(rows, name).after(None, 1):
            yield f"{name} has objects, which do not move to a class of another name: keep it, or remove it by itself"
    methods = {}
    for (name, method, *parameters), count in timers.awaited(rows).items():
        cls: Any = after.classes[name].kind.cls if name in after.classes else None
        found = timers.method_named(cls, method) if inspect.isfunction(getattr(cls, method, None)) else None
        if found is None or not found.types.keys() - found.defaults.keys() <= set(parameters) <= found.types.keys():
            yield f"{count} timers wait for {name}.{method}({', '.join(parameters)}): {_KEEP_IT}"
            return
        methods[name, method] = found
    for timer in timers.some(rows, _TIMERS_TRIED):
        try:
            timers.arguments_of(timer, methods[timer.kind, timer.method], after.classes[timer.kind].scope)
        except TypeError as error:
            yield f"a timer that is set could not call {error}: {_KEEP_IT}"
            return
