"""The wishes of commands that have not finished their change. Each command has a file in the client's folder.

So the same command goes on after an interruption, even if the ids that it names are other replicas' by then.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import Final

import msgspec

from quorate.auth.files import replace_file
from quorate.client.changes import Wish
from quorate.config import ClusterConfiguration, Member
from quorate.folder import client_folder_of

WISHES_MAX: Final = 64
_FILES: Final = "change-*.json"


class Kept(msgspec.Struct):
    """A wish, and the words of its command."""

    command: list[str]
    wish: Wish
    proposal: int = 0
    """The number of the proposal with which the command ended; 0: it was interrupted."""
    incarnation: str = ""
    """Newcomers that were made before a restore cannot join afterwards."""
    leaving: list[Member] = []
    """Their keys have to be destroyed, also if the change has ended between two runs."""
    number: int = 0
    """Of the configuration in which it was wished."""

    def is_overtaken(self, configuration: ClusterConfiguration) -> bool:
        """Whether a restore or another change has come first. The command's words may name other replicas now."""
        keys = {member.public_key for member in configuration.replicas}
        joining = {member.public_key for member in self.wish.joining}
        has_begun = joining <= keys if joining else not keys.issuperset(self.wish.leaving)
        return configuration.incarnation != self.incarnation or (configuration.number != self.number and not has_begun)

    def is_history(self, configuration: ClusterConfiguration) -> bool:
        """Whether it was fulfilled before the latest change."""
        if configuration.number < self.number + 2 or len(chain := configuration.memberships()) < 2:
            return False
        keys = {member.public_key for member in chain[-2].replicas}
        return keys.isdisjoint(self.wish.leaving) and all(one.public_key in keys for one in self.wish.joining)


class KeptWishes:
    """Those of one client. A folder that is read-only keeps none, and can still make changes."""

    def __init__(self, directory: Path) -> None:
        self._folder = client_folder_of(directory)

    def find(self, command: list[str]) -> Kept | None:
        """The wish of a command."""
        return _load(self._path_of(command))

    def keep(self, kept: Kept, proposal: int = 0) -> None:
        """Write a wish down. The oldest ones make room."""
        text = msgspec.json.encode(msgspec.structs.replace(kept, proposal=proposal)).decode()
        with suppress(OSError):
            replace_file(self._path_of(kept.command), text, 0o644)
            for path in sorted(self._folder.glob(_FILES), key=lambda one: one.stat().st_mtime_ns)[:-WISHES_MAX]:
                path.unlink()

    def forget(self, is_over: Callable[[Kept], bool]) -> None:
        """Let the commands of these wishes begin anew."""
        for path in list(self._folder.glob(_FILES)):
            if (kept := _load(path)) is not None and is_over(kept):
                with suppress(OSError):
                    path.unlink()

    def _path_of(self, command: list[str]) -> Path:
        return self._folder / _FILES.replace("*", sha256(ascii(command).encode()).hexdigest()[:16])


def _load(path: Path) -> Kept | None:
    try:
        return msgspec.json.decode(path.read_bytes(), type=Kept)
    except (OSError, msgspec.DecodeError):
        return None
