"""Ends with a call what it has set in the context of `decimal`. No replica stores that context, so one that has
restarted would compute otherwise than one that has not."""

from __future__ import annotations

from decimal import Context, DefaultContext, getcontext, setcontext
from operator import attrgetter
from typing import Final

CHANGED_CONTEXT: Final = (
    "the call has changed the context of `decimal`, which would not be stored: use `with decimal.localcontext()`, or "
    "set it at the top of the module"
)
_NAMES: Final = ("prec", "rounding", "Emin", "Emax", "capitals", "clamp", "traps")
_settings: Final = attrgetter(*_NAMES)

Noted = tuple[Context, Context, Context]
"""The context in force, a copy of it, and a copy of `DefaultContext`."""


def note_context() -> Noted:
    """A call begins, without the flags that earlier ones have left."""
    context = getcontext()
    context.clear_flags()
    return context, context.copy(), DefaultContext.copy()


def put_context_back(noted: Noted) -> bool:
    """The call has ended. Returns whether it has changed a setting."""
    context, before, default = noted
    present = getcontext()
    has_changed = _settings(present) != _settings(before) or _settings(DefaultContext) != _settings(default)
    if has_changed or present is not context:
        setcontext(context)
        for name in _NAMES:  # in place, as `objects.code.arithmetic` explains
            setattr(context, name, getattr(before, name))
            setattr(DefaultContext, name, getattr(default, name))
    return has_changed
