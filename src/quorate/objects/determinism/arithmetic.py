"""Per-version `decimal` context settings, captured at import.

`getcontext().prec = 6` changes the whole process. A replica imports several versions, in an order that depends on
when it was started. So a version's settings hold only while it is in use, as its modules do (`objects.code.modules`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from contextvars import Context, copy_context
from decimal import DefaultContext, getcontext, setcontext
from typing import Any, Final

_NAMES: Final = ("prec", "rounding", "Emin", "Emax", "capitals", "clamp")
_Settings = dict[tuple[bool, str], Any]
"""Decimal settings, keyed by (whether they belong to `DefaultContext`, name)."""


class Arithmetic:
    """The `decimal` settings that one version changes on import. Most change none."""

    def __init__(self) -> None:
        self._other: _Settings = {}
        """The settings that the next `swap` installs: the version's own, or the ones they displaced."""

    def swap(self) -> None:
        """Toggle between this version's settings and the ones that they replaced."""
        if self._other:
            present = _settings()
            _change(self._other)
            self._other = {name: present[name] for name in self._other}

    @contextmanager
    def importing(self, import_again: Callable[[], object]) -> Iterator[None]:
        """Capture the `decimal` settings made while the block imports the version, and leave them active. A library's
        settings must stay process-wide, as it is imported only once. A second import, which runs only the version's own
        modules, tells the two apart."""
        # The context is created lazily from `DefaultContext`. These two lines must not trigger that.
        before, context = copy_context().run(_settings), copy_context().run(getcontext)
        try:
            yield
        finally:
            after = _settings()
            setcontext(context)
            _change(before)
        if after != before:
            with suppress(Exception, SystemExit):  # an older Quorate imported a version only once
                own = Context().run(_set_in_a_new_program, import_again)
                self._other, after = {name: before[name] for name in own}, after | own
            _change(after)


def _set_in_a_new_program(import_again: Callable[[], object]) -> _Settings:
    before = Context().run(_settings)
    import_again()
    return {name: value for name, value in _settings().items() if value != before[name]}


def _settings() -> _Settings:
    found: _Settings = {}
    for is_default, context in ((False, getcontext()), (True, DefaultContext)):
        found |= {(is_default, name): getattr(context, name) for name in _NAMES}
        found[is_default, "traps"] = dict(context.traps)
    return found


def _change(settings: _Settings) -> None:
    """Apply settings in place. A new context would be lost when the current event loop callback ends."""
    for (is_default, name), value in settings.items():
        setattr(DefaultContext if is_default else getcontext(), name, value)
