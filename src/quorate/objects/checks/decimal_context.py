"""Ends with a call what it has set in the context of `decimal`. No replica stores that context, so one that has
restarted would compute otherwise than one that has not."""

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
"""The context in force, its settings, those of `DefaultContext`, and the copies that own the memory of their traps."""


def note_context() -> Noted:
    """A call begins, without the flags that earlier ones have left."""
    context = getcontext()
    context.clear_flags()
    copies = [context.copy(), DefaultContext.copy()]
    return context, _settings(copies[0]), _settings(copies[1]), copies


def put_context_back(noted: Noted) -> bool:
    """The call has ended. Returns whether it has changed a setting."""
    context, own, default, _ = noted
    present = getcontext()
    has_changed = _settings(present) != own or _settings(DefaultContext) != default
    if has_changed or present is not context:
        setcontext(context)
        for name, value, default_value in zip(SETTINGS, own, default, strict=True):
            setattr(context, name, value)  # in place, as `objects.code.arithmetic` explains
            setattr(DefaultContext, name, default_value)
    return has_changed
