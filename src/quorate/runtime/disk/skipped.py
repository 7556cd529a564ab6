"""The file `skipped` in a replica's folder: the batches and operations that are not executed.

A line for each: the incarnation of the cluster, the sequence number and the digest of the batch. Only the batch of that
digest is skipped, so a number that was mistyped does nothing. If positions follow, only these operations are skipped.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final, NamedTuple

from quorate.auth.files import read_text
from quorate.errors import ConfigurationError
from quorate.host.folder_sync import sync_folder
from quorate.host.writing import replace_file
from quorate.messages.skips import Skip, merged

FILE: Final = "skipped"
_LINE: Final = re.compile(r"([0-9a-f]{32}) ([0-9]{1,19}) ([0-9a-f]{64})((?: -?[0-9]{1,15})*)")


class Batch(NamedTuple):
    """A batch's identity: sequence number and digest."""

    sequence_number: int
    digest: bytes


def read_skipped(folder: Path, incarnation: str) -> dict[Batch, Skip]:
    """What is skipped of each batch in this incarnation."""
    path = folder / FILE
    try:
        lines = read_text(path, "remove it and use `quorate skip` again").splitlines()
    except FileNotFoundError:
        return {}
    except OSError as error:
        raise ConfigurationError(f"{path} cannot be read: {error.strerror}") from error
    found: dict[Batch, Skip] = {}
    for number, line in enumerate(lines, 1):
        match = _LINE.fullmatch(line.strip())
        if match is None:
            raise ConfigurationError(f"{path}, line {number}, names no batch; `quorate skip` writes this file")
        if match[1] == incarnation:
            found[Batch(int(match[2]), bytes.fromhex(match[3]))] = tuple(map(int, match[4].split())) or True
    return found


def add_skipped(folder: Path, incarnation: str, batch: Batch, skip: Skip) -> None:
    """Add to what is skipped of a batch."""
    skipped = read_skipped(folder, incarnation)
    write_skipped(folder, incarnation, {**skipped, batch: merged(skipped.get(batch, False), skip)})


def write_skipped(folder: Path, incarnation: str, batches: Mapping[Batch, Skip]) -> None:
    """Replace the file. It is on disk when this returns. Lines of earlier incarnations are removed."""
    path = folder / FILE
    lines = []
    for (number, digest), skip in sorted(batches.items()):
        positions = "" if isinstance(skip, bool) else "".join(f" {position}" for position in skip)
        lines.append(f"{incarnation} {number} {digest.hex()}{positions}\n")
    try:
        replace_file(path, "".join(lines), 0o600)
        sync_folder(folder)
    except OSError as error:
        raise ConfigurationError(f"{path} cannot be written: {error.strerror}") from error
