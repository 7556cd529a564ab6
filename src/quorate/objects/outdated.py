"""Marks the exceptions that come from reading or migrating data of an earlier version.

A timer whose method raises is dropped. One that fails on such data is tried again, because a corrected version can read
it. The mark is a note on the exception, so a caller sees it too.
"""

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
