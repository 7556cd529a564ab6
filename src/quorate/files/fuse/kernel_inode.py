"""What the kernel has cached of one open file, and what each event has to invalidate. Pure.

Versions of a file are identified by their ctime. The kernel compares only size and mtime, which `cp -p` on another
mount can leave unchanged.
"""

from __future__ import annotations

from enum import Enum, Flag, auto

from quorate.files.protocol.results import Attributes


class Invalidate(Flag):
    """The parts of the kernel's cache, in the order in which they are invalidated."""

    NOTHING = 0
    SIZE = auto()
    """The file size. It needs a forced refresh, as the kernel ignores a GETATTR reply that races with other I/O."""
    ATTRIBUTES = auto()
    PAGES = auto()


class Reply(Enum):
    """How attributes are given to the kernel."""

    CACHED = auto()
    UNCACHED = auto()
    """Report attributes as uncacheable. The pages may be stale, so the kernel must ask again before reading them."""
    WRONG_MTIME = auto()
    """Report a false mtime, so that the kernel drops its pages."""


class KernelInode:
    """Tracks the kernel's cached view of a file, from its first `open` to its last `close`."""

    def __init__(self) -> None:
        self.attributes: Attributes | None = None
        """The attributes last sent to the kernel, or else those from the first `open`."""
        self._compared: tuple[int, int] | None = None
        """The size and mtime that the kernel uses to detect a change, or None if unknown."""
        self._has_hidden_change = False
        self._versions: dict[Invalidate, int] = {}
        """The ctime at which each part was last invalidated."""

    def on_create(self, file: Attributes) -> None:
        """Record a new file's attributes. The CREATE reply carries them, so nothing needs invalidating."""
        self.attributes, self._compared = file, (file.size, file.mtime)
        self._versions.setdefault(Invalidate.ATTRIBUTES, file.ctime)

    def on_open(self, file: Attributes, *, is_shared: bool, has_writers: bool) -> Invalidate:
        """Return what to invalidate so that `open` sees this version. The kernel drops the pages by itself."""
        self.attributes = self.attributes or file
        if not is_shared:
            self.invalidated(Invalidate.PAGES, file.ctime)
        if not is_shared or Invalidate.ATTRIBUTES not in self._versions:  # no program uses the file yet
            return Invalidate.ATTRIBUTES
        if has_writers or self.outdated(Invalidate.ATTRIBUTES, file.ctime):
            return Invalidate.ATTRIBUTES | self.outdated(Invalidate.SIZE, file.ctime)
        return Invalidate.NOTHING

    def on_lock(self, file: Attributes) -> Invalidate:
        """Return what to invalidate so that a new lock holder sees this version.

        This must cover mappings and `sendfile`, which do not request attributes.
        """
        return Invalidate.ATTRIBUTES | self.outdated(Invalidate.SIZE | Invalidate.PAGES, file.ctime)

    def on_attributes(self, file: Attributes, *, is_for_read: bool) -> Reply:
        """Record attributes requested for `stat` or before a read, and return how to report them to the kernel."""
        if self.attributes is not None and self.attributes.ctime != file.ctime:
            self._has_hidden_change |= self._compared in (None, (file.size, file.mtime))
        self.attributes, self._compared = file, (file.size, file.mtime)
        if not self._has_hidden_change:
            return Reply.CACHED
        self._has_hidden_change = not is_for_read
        return Reply.WRONG_MTIME if is_for_read else Reply.UNCACHED

    def outdated(self, parts: Invalidate, ctime: int) -> Invalidate:
        """Return those *parts* that may be older than version *ctime*."""
        for part, version in self._versions.items():
            if version >= ctime:
                parts &= ~part
        return parts

    def invalidated(self, part: Invalidate, ctime: int) -> None:
        """Record that a part of the cache is at least as new as *ctime*."""
        self._versions[part] = max(ctime, self._versions.get(part, ctime))
