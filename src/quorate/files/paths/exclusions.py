"""The patterns of `quorate files copy --exclude`, which are spelled as for rsync."""

from __future__ import annotations

import fnmatch
import os
import posixpath
import re
from collections.abc import Iterator, Sequence
from typing import Final

from quorate.errors import ConfigurationError
from quorate.files.journals import database_of
from quorate.files.paths.remote import Remote

_WILDCARDS: Final = {"/**/": "/(?:.*/)?", "**": ".*", "*": "[^/]*", "?": "[^/]"}
_PLAIN_TOKEN: Final = re.compile(r"/\*\*/|\*\*|.", re.DOTALL)
_TOKEN: Final = re.compile(rf"\[[!^]?\]?[^]]*\]|\\.|{_PLAIN_TOKEN.pattern}", re.DOTALL)


class Exclusions:
    """What *patterns* leave out of the trees *tops*, the first of which is PATH.

    Raises ConfigurationError for a pattern that matches nothing, since it would not protect what it was meant to.
    It also refuses to leave out a journal but copy its database: the journal may have the latest commits."""

    def __init__(self, patterns: Sequence[bytes], tops: Sequence[Remote]) -> None:
        top = tops[0]
        self._above = posixpath.dirname(top.path)
        readings = {pattern: list(_readings(pattern, top.path)) for pattern in map(os.fsdecode, patterns)}
        unmatched = {reading for some in readings.values() for reading in some}
        databases: dict[bytes, bytes] = {}
        for place in _walk(tops) if patterns else ():
            if (database := database_beside(place)) is not None:
                databases[place.path] = database.path
            subject = _subject(place.path, is_directory=place.is_directory)
            unmatched -= {reading for reading in unmatched if reading.fullmatch(subject)}
        self._chosen: list[re.Pattern[str]] = []
        for pattern, some in readings.items():
            if (reading := next((one for one in some if one not in unmatched), None)) is None:
                raise ConfigurationError(f"--exclude {pattern!r} matches nothing in PATH at FROM; correct or omit it")
            self._chosen.append(reading)
            if self.covers(top.path, is_directory=top.is_directory):
                raise ConfigurationError(f"--exclude {pattern!r} matches PATH itself, which leaves nothing to copy")
        for journal, its_database in databases.items():
            if self.covers(journal) and not self.covers(its_database):
                why = f"--exclude matches the journal {os.fsdecode(journal)!r}, which its database needs"
                raise ConfigurationError(f"{why}; exclude both or neither")

    def covers(self, path: bytes, *, is_directory: bool = False) -> bool:
        """Whether a pattern matches *path* or a directory above it. Those above PATH do not count."""
        while self._chosen and not (self._above + b"/").startswith(path.rstrip(b"/") + b"/"):
            subject = _subject(path, is_directory=is_directory)
            if any(reading.fullmatch(subject) for reading in self._chosen):
                return True
            path, is_directory = posixpath.dirname(path), True
        return False


def database_beside(place: Remote) -> Remote | None:
    """Return the database file that *place* is a journal of, or None."""
    if place.is_directory or (name := database_of(place.name)) is None:
        return None
    database = place.sibling(name)
    return None if database.file is None or database.is_directory else database


def _readings(pattern: str, top: bytes) -> Iterator[re.Pattern[str]]:
    """Yield what a pattern may mean, the likeliest first. Brackets may be part of a name that was pasted."""
    pattern = re.sub(r"/\*\*\*$", "/", pattern)
    path = "".join(f"/{name}" for name in pattern.split("/") if name not in ("", "."))
    starts = [".*"]
    if pattern.startswith(("/", "./")):
        bases = (b"", top, posixpath.dirname(top)) if pattern.startswith("/") else (top, posixpath.dirname(top), b"")
        starts = [re.escape(os.fsdecode(base.rstrip(b"/"))) for base in bases]
    end = "/" if pattern.endswith("/") else "/?"
    for start in starts if path else ():
        for tokens in (_PLAIN_TOKEN, _TOKEN):
            yield re.compile(f"{start}{''.join(map(_translated, tokens.findall(path)))}(?<!/){end}", re.DOTALL)


def _translated(token: str) -> str:
    if token in _WILDCARDS:
        return _WILDCARDS[token]
    if token.startswith("[") and token.endswith("]"):
        return "(?!/)" + fnmatch.translate(re.sub(r"^\[\^", "[!", token))[: -len(r"\Z")]
    return re.escape(token[-1])


def _subject(path: bytes, *, is_directory: bool) -> str:
    return os.fsdecode(path) + "/" * is_directory


def _walk(tops: Sequence[Remote]) -> Iterator[Remote]:
    stack = [iter(tops)]
    while stack:
        if (place := next(stack[-1], None)) is None:
            stack.pop()
        else:
            yield place
            if place.is_directory:
                stack.append(place.children())
