"""The file `skipped` in a replica's folder: the batches that an operator has skipped, with `quorate skip`.

A line for each: the incarnation of the cluster, the sequence number and the digest of the batch. Only the batch of that
digest is skipped, so a number that was mistyped does nothing.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final, NamedTuple

from quorate.auth.files import read_text, replace_file
from quorate.errors import ConfigurationError
from quorate.host.folder_sync import sync_folder

FILE: Final = "skipped"
_LINE: Final = re.compile(r"([0-9a-f]{32}) ([0-9]{1,19}) ([0-9a-f]{64})")


class Batch(NamedTuple):
    """A batch's identity: sequence number and digest."""

    sequence_number: int
    digest: bytes


def read_skipped(folder: Path, incarnation: str) -> frozenset[Batch]:
    """The batches that an operator has skipped in this incarnation."""
    path = folder / FILE
    try:
        lines = read_text(path, "remove it and use `quorate skip` again").splitlines()
    except FileNotFoundError:
        return frozenset()
    except OSError as error:
        raise ConfigurationError(f"{path} cannot be read: {error.strerror}") from error
    found = set()
    for number, line in enumerate(lines, 1):
        match = _LINE.fullmatch(line.strip())
        if match is None:
            raise ConfigurationError(f"{path}, line {number}, names no batch; `quorate skip` writes this file")
        if match[1] == incarnation:
            found.add(Batch(int(match[2]), bytes.fromhex(match[3])))
    return frozenset(found)


def write_skipped(folder: Path, incarnation: str, batches: frozenset[Batch]) -> None:
    """Replace the file. It is on disk when this returns. Lines of earlier incarnations are removed."""
    path = folder / FILE
    lines = [f"{incarnation} {number} {digest.hex()}\n" for number, digest in sorted(batches)]
    try:
        replace_file(path, "".join(lines), 0o600)
        sync_folder(folder)
    except OSError as error:
        raise ConfigurationError(f"{path} cannot be written: {error.strerror}") from error
