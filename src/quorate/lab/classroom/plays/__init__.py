"""The bundled lessons. Each file is a script with its expected output."""

from __future__ import annotations

from importlib.resources import files
from typing import Final

ORDER: Final = (
    "figure-1",
    "read-only",
    "exactly-once",
    "lost-message",
    "checkpoint",
    "view-change",
    "digest-survives",
    "null-request",
    "equivocation",
    "two-traitors",
)
"""The scripted lessons, in teaching order."""


def script_of(name: str) -> str:
    """The script of a play."""
    return (files(__name__) / f"{name}.txt").read_text(encoding="utf-8")
