"""The file `conditions.log`: what a replica's votes and results were written under.

A replica that starts again executes its log again. Whatever that depends on, and the log does not hold, is here.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

import msgspec
from msgspec import Struct

from quorate.storage.log_file import Kind, LogFile, Owner, read_log_file, rename_durably
from quorate.storage.sectors import SECTOR

CONDITIONS_FILE: Final = "conditions.log"
_KIND: Final = Kind("terms", SECTOR)


class Period(Struct, frozen=True):
    """The code and the settings that executed the batches from one sequence number on."""

    since: int
    environment: dict[str, str]


class Conditions(Struct, frozen=True):
    """What storage was written under. Fields that a newer version adds are ignored."""

    settings: dict[str, str]
    """By name the values, as `cluster.toml` has them."""
    first_version: str | None = None
    """The version of the replicated classes that is in force while the state names none."""
    periods: tuple[Period, ...] = ()
    """The oldest first. They only help to explain why a replay differs."""


def read_conditions(folder: Path, owner: Owner) -> Conditions | None:
    """None: nothing was recorded, or the file is damaged. Raises ConfigurationError if it is another replica's."""
    try:
        groups, damage = read_log_file(folder / CONDITIONS_FILE, _KIND, owner)
        return None if damage or not groups else msgspec.json.decode(groups[0], type=Conditions)
    except (FileNotFoundError, NotADirectoryError, msgspec.DecodeError):
        return None


def write_conditions(folder: Path, owner: Owner, conditions: Conditions) -> None:
    """Replace the file. It is on disk when this returns. Raises OSError."""
    path = folder / CONDITIONS_FILE
    file = LogFile(path.with_suffix(".new"), _KIND, owner, room=8 * SECTOR)
    try:
        file.append(msgspec.json.encode(conditions))
        file.sync()
    finally:
        file.close()
    rename_durably(file.path, path)
