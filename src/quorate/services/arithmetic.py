"""What a version of a service sets in the context of `decimal` when it is imported.

`getcontext().prec = 6` changes the whole process. A replica imports several versions, in an order that depends on
when it was started. So a version's settings hold only while it is in use, as its modules do (`services.modules`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from decimal import getcontext, localcontext, setcontext
from typing import Any, Final

_NAMES: Final = ("prec", "rounding", "Emin", "Emax", "capitals", "clamp")


class Arithmetic:
    """The settings of one version. Most have none."""

    def __init__(self) -> None:
        self._other: dict[str, Any] = {}
        """The settings; while they are in force, those that they have replaced."""

    def swap(self) -> None:
        """Put the settings into force, or take them back."""
        if self._other:
            present = _settings()
            _change(self._other)
            self._other = {name: present[name] for name in self._other}

    @contextmanager
    def importing(self, import_again: Callable[[], object]) -> Iterator[None]:
        """Learn the settings from a block that imports the version. They are in force afterwards.

        What a library sets has to stay in the process, since no later version will import it again. A second import
        tells the two apart: it runs only the version's own modules."""
        context, before = getcontext(), _settings()
        try:
            yield
        finally:
            after = _settings()
            setcontext(context)
            _change(before)
        if after != before:
            with localcontext(), suppress(Exception, SystemExit):  # an older Quorate imported a version only once
                import_again()
                self._other = {name: before[name] for name, value in _settings().items() if value != before[name]}
            _change(after)


def _settings() -> dict[str, Any]:
    context = getcontext()
    return {"traps": dict(context.traps), **{name: getattr(context, name) for name in _NAMES}}


def _change(settings: dict[str, Any]) -> None:
    """The context is changed in place: another one would be forgotten when this callback of the event loop ends."""
    for name, value in settings.items():
        setattr(getcontext(), name, value)
