"""The marker of a replica that has run from an old copy of its folder. It stays until the replica recovers.

Catching up hides such a replica from its peers, but does not bring back the votes that it has forgotten.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import Final

from quorate.host.folder_sync import write_durably

OLD_COPY_FILE: Final = "old-copy"


def mark_old_copy(storage: Path, checkpoint: int) -> None:
    """Record that the replica had signed *checkpoint*, which its storage lacked. Call it again after a failure."""
    if not read_old_copy(storage):
        with suppress(OSError):
            write_durably(storage / OLD_COPY_FILE, b"%d\n" % checkpoint)


def read_old_copy(storage: Path) -> int:
    """Return the checkpoint in the marker, or 0 without one."""
    try:
        return int((storage / OLD_COPY_FILE).read_bytes())
    except (OSError, ValueError):
        return 0
