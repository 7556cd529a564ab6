"""The marker of a replica that has run from an old copy of its folder. It stays until the replica recovers.

Catching up hides such a replica from its peers, but does not bring back the votes that it has forgotten.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from quorate.errors import ConfigurationError
from quorate.host.writing import replace_file

OLD_COPY_FILE: Final = "old-copy"


def mark_old_copy(storage: Path, checkpoint: int) -> None:
    """Record that the replica had signed *checkpoint*, which its storage lacked. Raises ConfigurationError."""
    if not read_old_copy(storage):
        try:
            replace_file(storage / OLD_COPY_FILE, b"%d\n" % checkpoint, 0o600)
        except OSError as error:
            raise _refusal(storage, f"written ({error.strerror})") from error


def read_old_copy(storage: Path) -> int:
    """Return the checkpoint in the marker, or 0 without one. Raises ConfigurationError."""
    try:
        checkpoint = (storage / OLD_COPY_FILE).read_bytes().strip()
    except FileNotFoundError:
        return 0
    except OSError as error:
        raise _refusal(storage, f"read ({error.strerror})") from error
    if not checkpoint.isdigit() or not int(checkpoint):
        raise _refusal(storage, "read (it is damaged)")
    return int(checkpoint)


def _refusal(storage: Path, failed_to_be: str) -> ConfigurationError:
    return ConfigurationError(
        f"{storage / OLD_COPY_FILE} marks an old copy of a replica's folder, and cannot be {failed_to_be}: "
        "run `quorate recover` on that folder, and leave it out of backups until then"
    )
