"""Pending membership changes, each saved in a file in the client's folder.

Adding or removing replicas is not idempotent, because replica ids shift. So a command saves each step before submitting
it, and a rerun looks for those steps in the configuration chain.
"""

from __future__ import annotations

from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import Final

import msgspec

from quorate.client.changes import DesiredChange, is_same_step, replica_named
from quorate.config import ClusterConfiguration, Member
from quorate.folders.folder import client_folder_of
from quorate.host.writing import replace_file
from quorate.messages.members import Membership

PENDING_MAX: Final = 64
_FILES: Final = "change-*.json"


class PendingChange(msgspec.Struct):
    """A requested membership change and its progress."""

    wish: DesiredChange
    wished_in: bytes
    """Identity of the configuration that the command's replica ids refer to."""
    leaving: dict[str, Member]
    """The replicas that are to leave, by the ids or names that the command gave."""
    steps: dict[int, Membership] = {}
    """The configurations submitted so far, by number."""
    accepted_at: int = 0
    """The sequence number at which the last step was accepted, or 0."""
    proposal: int = 0
    """The number of the proposal in which the last step awaits approval, or 0."""

    def last_made(self, configuration: ClusterConfiguration) -> int:
        """Return the configuration number of the last step that took effect, or 0."""
        begun = (one for one in configuration.memberships() if one.number in self.steps)
        return max((one.number for one in begun if is_same_step(one, self.steps[one.number])), default=0)

    def means_the_same(self, configuration: ClusterConfiguration) -> bool:
        """Whether the command's arguments still name the same replicas, and none of its newcomers has joined."""
        named = ((replica_named(configuration, word), meant) for word, meant in self.leaving.items())
        are_the_same = all(one is not None and one.public_key == meant.public_key for one, meant in named)
        keys = {one.public_key for one in configuration.replicas}
        return are_the_same and keys.isdisjoint(one.public_key for one in self.wish.joining)


class PendingChangeFile:
    """The progress file of one command line. Write errors are ignored, so read-only folders can make changes too."""

    def __init__(self, directory: Path, command: list[str]) -> None:
        name = _FILES.replace("*", sha256(ascii(command).encode()).hexdigest()[:16])
        self._path = client_folder_of(directory) / name

    def load(self) -> PendingChange | None:
        """Return the saved progress, or None if it is missing or unreadable."""
        return _load(self._path)

    def save(self, pending: PendingChange) -> None:
        """Save the progress, evicting the oldest files. Moves and settings are idempotent, and are not saved."""
        if not (pending.wish.leaving or pending.wish.joining):
            return
        with suppress(OSError):
            replace_file(self._path, msgspec.json.encode(pending).decode(), 0o644)
            for path in sorted(self._path.parent.glob(_FILES), key=lambda one: one.stat().st_mtime_ns)[:-PENDING_MAX]:
                path.unlink()

    def remove(self) -> None:
        """Delete the file, so that the next run starts a new change."""
        with suppress(OSError):
            self._path.unlink()


def forget_proposal(directory: Path, number: int) -> None:
    """Delete the saved change that awaits this proposal, even if some of its steps have taken effect."""
    for path in list(client_folder_of(directory).glob(_FILES)):
        if (pending := _load(path)) is not None and pending.proposal == number:
            with suppress(OSError):
                path.unlink()


def _load(path: Path) -> PendingChange | None:
    try:
        return msgspec.json.decode(path.read_bytes(), type=PendingChange)
    except (OSError, msgspec.DecodeError):
        return None
