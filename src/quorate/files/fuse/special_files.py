"""Remembers FIFOs, sockets and devices. The kernel opens them without a request, so the mount cannot hold them."""

from __future__ import annotations

from stat import S_ISDIR, S_ISLNK, S_ISREG
from typing import Final

from msgspec.structs import replace

from quorate.files.protocol.results import Attributes

KNOWN_MAX: Final = 65_536


class SpecialFiles:
    """The last reported attributes of special files. They serve `fstat` after `mkfifo p; exec 3<>p; rm p`."""

    def __init__(self) -> None:
        self._known: dict[int, Attributes] = {}

    def note(self, file: Attributes) -> Attributes:
        """Remember a file if it is special, and return it."""
        if not (S_ISREG(file.mode) or S_ISDIR(file.mode) or S_ISLNK(file.mode)):
            self._known.pop(file.inode, None)
            self._known[file.inode] = file
            if len(self._known) > KNOWN_MAX:
                del self._known[next(iter(self._known))]
        return file

    def removed(self, inode: int) -> Attributes | None:
        """Return the last known attributes of a deleted special file, or None if it is unknown."""
        file = self._known.get(inode)
        return None if file is None else replace(file, links=0)
