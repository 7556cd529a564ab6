"""The text of a position in a `quorate.Log`."""

from __future__ import annotations

import re
from typing import Final, NamedTuple, NewType

from quorate.errors import CursorExpired

Cursor = NewType("Cursor", str)
"""A position in a `Log` or an `Index`. It is a `str`, so it can be stored and sent as it is."""
_TEXT: Final = re.compile(r"([0-9a-f]{1,20})-([0-9a-f]{1,20})-([0-9a-f]{1,20})-([0-9a-f]{1,20})")


class Position(NamedTuple):
    """What a cursor says."""

    history: int
    """Changes at each restore of the cluster."""
    log: int
    """Tells a log from all others, also from that of a deleted object. It is 0 until the first item."""
    reorderings: int
    number: int
    """The number of the next item."""

    def cursor(self) -> Cursor:
        """Return the text."""
        return Cursor("-".join(f"{part:x}" for part in self))


def resume(cursor: Cursor | None, start: Position, end: int, title: str) -> int:
    """Return the number of the item after *cursor*, in a log from *start* to *end*. Raises CursorExpired."""
    if cursor is None:
        old = start._replace(number=0)
    elif match := _TEXT.fullmatch(cursor):
        old = Position(*(int(part, 16) for part in match.groups()))
    else:
        raise ValueError(f"this is no cursor of {title}: pass None, or one that `since` has returned")
    if old.history != start.history:
        why = "the cluster was restored since"
    elif old.log not in (0, start.log):
        why = "it is of another log, or the object was deleted since"
    elif old.reorderings != start.reorderings or old.number > end:
        why = "the order of the items has changed"
    elif cursor is None and start.number:
        raise CursorExpired(f"the first items of {title} are gone: begin at its `cursor(0)` or `cursor()`, not None")
    elif old.number < start.number:
        why = f"{start.number - old.number:,} items after it were removed"
    else:
        return old.number
    raise CursorExpired(f"{title} cannot be followed from this cursor, as {why}: rebuild what you have made from it")
