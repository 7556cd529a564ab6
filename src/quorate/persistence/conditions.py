"""The file `conditions.log`: the settings and code versions under which a replica's storage was written.

A restart replays the log. This file records the inputs of that replay that are not in the log itself.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

import msgspec
from msgspec import Struct

from quorate.persistence.log_file import Kind, LogFile, Owner, read_log_file, rename_durably
from quorate.persistence.sectors import SECTOR

CONDITIONS_FILE: Final = "conditions.log"
_KIND: Final = Kind("terms", SECTOR)


class Period(Struct, frozen=True):
    """The code and the settings that executed the batches from one sequence number on."""

    since: int
    environment: dict[str, str]


class Conditions(Struct, frozen=True):
    """The settings and code versions that a replay depends on. Unknown fields are ignored."""

    settings: dict[str, str]
    """The values from `cluster.toml`, by name."""
    first_version: str | None = None
    """The version of the replicated classes that is in force while the state names none."""
    periods: tuple[Period, ...] = ()
    """The history of execution environments, oldest first. It is used only to explain why a replay gave different
    results."""


def read_conditions(folder: Path, owner: Owner) -> Conditions | None:
    """Read the file, or return None if it is missing or damaged. Raises ConfigurationError if it has another owner."""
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
