"""The file `stuck` in a replica's folder: its reports and votes on operations that it could not finish (STUCK-1)."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import msgspec

from quorate.errors import ConfigurationError
from quorate.host.folder_sync import sync_folder
from quorate.host.writing import replace_file
from quorate.messages.skips import StuckRecord, merged
from quorate.runtime.disk.skipped import Batch, read_skipped, write_skipped

FILE: Final = "stuck"


def read_stuck(folder: Path, incarnation: str) -> tuple[StuckRecord, ...]:
    """Return the records of this incarnation."""
    path = folder / FILE
    try:
        owner, records = msgspec.json.decode(path.read_bytes(), type=tuple[str, tuple[StuckRecord, ...]])
    except FileNotFoundError:
        return ()
    except (OSError, ValueError, msgspec.DecodeError) as error:
        remedy = f"if it is damaged, remove it and run `quorate recover {folder}`, as it held votes"
        raise ConfigurationError(f"{path} cannot be read: {error}; {remedy}") from error
    return records if owner == incarnation else ()


def write_stuck(folder: Path, incarnation: str, records: tuple[StuckRecord, ...]) -> None:
    """Replace the records, and mirror their drops in the file `skipped`. Both are on disk when this returns."""
    before = read_skipped(folder, incarnation)
    forgotten = {one[:2] for one in read_stuck(folder, incarnation)} - {one[:2] for one in records}
    skipped = {batch: skip for batch, skip in before.items() if batch not in forgotten}
    for record in records:
        if record.is_dropped:
            batch = Batch(record.sequence_number, record.digest)
            skipped[batch] = merged(skipped.get(batch, False), (record.position,))
    if skipped != before:  # first, as a final record no longer blocks the operation
        write_skipped(folder, incarnation, skipped)
    replace_file(folder / FILE, msgspec.json.encode((incarnation, records)).decode(), 0o600)
    sync_folder(folder)
