"""Tells the errors of bringing old data up to date from those of a method. A corrected version mends the former, so a
timer that meets one is tried again. The mark is a note, which the caller of a method sees too."""

from __future__ import annotations

from typing import Final

_NOTE: Final = "What an earlier version has stored could not be brought up to date. It is kept: correct the class."


def mark_outdated(error: Exception) -> None:
    """Note that reading or migrating what is stored has raised this."""
    if not is_outdated(error):
        error.add_note(_NOTE)


def is_outdated(error: Exception) -> bool:
    """Whether it was marked."""
    return _NOTE in getattr(error, "__notes__", ())
