"""The folder `evidence` of a replica. It outlasts restarts, recoveries and changes of members."""

from __future__ import annotations

import re
from contextlib import suppress
from pathlib import Path
from typing import Final

from quorate.config import ClusterConfiguration
from quorate.errors import QuorateError
from quorate.host.folder_sync import sync_folder
from quorate.messages.proofs import EVIDENCE_MAX, NAME_PATTERN, PIECE_BYTES
from quorate.proofs.evidence import KIND, Evidence, prefix_of, verify
from quorate.proofs.files import read_file, write_file

FOLDER: Final = "evidence"


class EvidenceStore:
    """The evidence of one incarnation in a replica's folder. An operator may delete files at any time."""

    def __init__(self, replica_folder: Path, configuration: ClusterConfiguration) -> None:
        self._path = replica_folder / FOLDER
        self._configuration = configuration

    def path_of(self, name: str) -> Path:
        """Return the path of the named evidence file."""
        return self._path / f"{name}.json"

    def names(self) -> list[str]:
        """Return the sorted names of this incarnation's evidence, at most `EVIDENCE_MAX`."""
        with suppress(OSError):
            names = (path.stem for path in self._path.iterdir() if path.suffix == ".json")
            prefix = prefix_of(self._configuration)
            own = sorted(name for name in names if name.startswith(prefix) and re.match(NAME_PATTERN, name))
            return own[:EVIDENCE_MAX]
        return []

    def keep(self, evidence: Evidence) -> bool:
        """Store *evidence*, unless it is a duplicate or the folder is full. Return whether it did. Raises OSError."""
        names = self.names()
        if evidence.name in names or len(names) >= EVIDENCE_MAX:
            return False
        self._path.mkdir(mode=0o700, exist_ok=True)
        sync_folder(self._path.parent)
        write_file(self.path_of(evidence.name), evidence.to_bytes())
        return True

    def piece(self, name: str, offset: int) -> bytes:
        """Read up to `PIECE_BYTES` of a file, or nothing if it is missing. *name* is untrusted client input."""
        if name not in self.names():
            return b""
        try:
            with self.path_of(name).open("rb") as file:
                file.seek(offset)
                return file.read(PIECE_BYTES)
        except OSError:
            return b""

    def verified(self, name: str) -> Evidence | None:
        """Load and verify the named evidence. Return None if it is missing or invalid."""
        try:
            return verify(read_file(KIND, self.path_of(name)), self._configuration)
        except QuorateError:
            return None
