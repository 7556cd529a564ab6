"""Restores the `decimal` context after each call. The context is not stored, so a change would make a restarted replica
diverge."""

from __future__ import annotations

from decimal import Context, DefaultContext, getcontext, setcontext
from operator import attrgetter
from typing import Any, Final

CHANGED_CONTEXT: Final = (
    "the call has changed the context of `decimal`, which would not be stored: use `with decimal.localcontext()`, or "
    "set it at the top of the module"
)
SETTINGS: Final = ("prec", "rounding", "Emin", "Emax", "capitals", "clamp", "traps")
_settings: Final = attrgetter(*SETTINGS)

Noted = tuple[Context, tuple[Any, ...], tuple[Any, ...], list[Context]]
"""A snapshot: the current context, its settings, those of `DefaultContext`, and the copies that keep their traps
alive."""


def note_context() -> Noted:
    """Clear the `decimal` flags and snapshot the context, before a call."""
    context = getcontext()
    context.clear_flags()
    copies = [context.copy(), DefaultContext.copy()]
    return context, _settings(copies[0]), _settings(copies[1]), copies


def put_context_back(noted: Noted) -> bool:
    """Restore the `decimal` context after a call. Return whether a setting had changed."""
    context, own, default, _ = noted
    present = getcontext()
    has_changed = _settings(present) != own or _settings(DefaultContext) != default
    if has_changed or present is not context:
        setcontext(context)
        for name, value, default_value in zip(SETTINGS, own, default, strict=True):
            setattr(context, name, value)  # in place, as `objects.determinism.arithmetic` explains
            setattr(DefaultContext, name, default_value)
    return has_changed
