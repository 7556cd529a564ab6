"""The key of `quorate.once`. Only replicated classes honour it, so the calls of other services refuse it."""

from __future__ import annotations

from contextvars import ContextVar
from typing import Final

current_key: Final[ContextVar[tuple[str, int] | None]] = ContextVar("quorate.once", default=None)
"""The key of the innermost `once` block, and its retention in seconds."""


def refuse_key() -> None:
    """Raise TypeError in a `once` block."""
    if current_key.get() is not None:
        raise TypeError("`quorate.once` works only for replicated classes: make this write outside of its block")
