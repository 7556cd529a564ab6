"""The wishes of commands that have not finished adding or removing replicas, each in a file in the client's folder.

Such a command cannot simply run twice: the ids that it names are other replicas' by then. So it writes each step down
before it submits it, and a later run looks these up in the chain of configurations.
"""

from __future__ import annotations

from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import Final

import msgspec

from quorate.auth.files import replace_file
from quorate.client.changes import Wish, is_same_step, replica_named
from quorate.config import ClusterConfiguration, Member
from quorate.folders.folder import client_folder_of
from quorate.messages.members import Membership

WISHES_MAX: Final = 64
_FILES: Final = "change-*.json"


class Kept(msgspec.Struct):
    """A wish, and how far its command got."""

    wish: Wish
    wished_in: bytes
    """The identity of the configuration whose ids the command named."""
    leaving: dict[str, Member]
    """The replicas that are to leave, by the ids or names that the command gave."""
    steps: dict[int, Membership] = {}
    """The configurations that it has submitted, by their numbers."""
    accepted_at: int = 0
    """The sequence number at which the last of these was accepted, if that was the answer."""
    proposal: int = 0
    """The proposal that the last of these became, if that was the answer."""

    def last_made(self, configuration: ClusterConfiguration) -> int:
        """The number of its last step that is in the chain; 0: none is."""
        begun = (one for one in configuration.memberships() if one.number in self.steps)
        return max((one.number for one in begun if is_same_step(one, self.steps[one.number])), default=0)

    def means_the_same(self, configuration: ClusterConfiguration) -> bool:
        """Whether the command would still do what was wished: it names the same replicas, and no newcomer is in."""
        named = ((replica_named(configuration, word), meant) for word, meant in self.leaving.items())
        are_the_same = all(one is not None and one.public_key == meant.public_key for one, meant in named)
        keys = {one.public_key for one in configuration.replicas}
        return are_the_same and keys.isdisjoint(one.public_key for one in self.wish.joining)


class WishFile:
    """The file of the command with these words. A folder that is read-only has none, and can still make changes."""

    def __init__(self, directory: Path, command: list[str]) -> None:
        name = _FILES.replace("*", sha256(ascii(command).encode()).hexdigest()[:16])
        self._path = client_folder_of(directory) / name

    def load(self) -> Kept | None:
        """What an earlier run has written."""
        return _load(self._path)

    def save(self, kept: Kept) -> None:
        """Write a wish down, unless it is safe to repeat, as moves and settings are. The oldest files make room."""
        if not (kept.wish.leaving or kept.wish.joining):
            return
        with suppress(OSError):
            replace_file(self._path, msgspec.json.encode(kept).decode(), 0o644)
            for path in sorted(self._path.parent.glob(_FILES), key=lambda one: one.stat().st_mtime_ns)[:-WISHES_MAX]:
                path.unlink()

    def remove(self) -> None:
        """Let the command begin anew."""
        with suppress(OSError):
            self._path.unlink()


def forget_proposal(directory: Path, number: int) -> None:
    """Give up the wish that ended with this proposal, also if some of its steps are made."""
    for path in list(client_folder_of(directory).glob(_FILES)):
        if (kept := _load(path)) is not None and kept.proposal == number:
            with suppress(OSError):
                path.unlink()


def _load(path: Path) -> Kept | None:
    try:
        return msgspec.json.decode(path.read_bytes(), type=Kept)
    except (OSError, msgspec.DecodeError):
        return None
