"""The evidence that the replicas of a running laboratory have kept, for the lab page."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from quorate.config import ClusterConfiguration
from quorate.lab.run_file.lines import Line
from quorate.proofs.evidence import Evidence
from quorate.proofs.store import EvidenceStore


class Proofs:
    """Reads evidence of misbehaviour from the replicas' folders.

    A folder may belong to a Byzantine replica, so each file is verified when it is first seen.
    """

    def __init__(self, folders: Iterable[Path], configuration: ClusterConfiguration) -> None:
        self._stores = [EvidenceStore(folder, configuration) for folder in folders]
        self._keys = [member.public_key for member in configuration.replicas]
        self._checked: dict[tuple[EvidenceStore, str], Evidence | None] = {}

    def now(self) -> list[Line]:
        """Return the evidence against current members: each one's id and key, and what it signed."""
        files = [(store, name) for store in self._stores for name in store.names()]
        self._checked = {
            file: self._checked[file] if file in self._checked else file[0].verified(file[1]) for file in files
        }
        pieces = {one.name: one for one in self._checked.values() if one is not None and one.key in self._keys}
        return [
            {"who": self._keys.index(one.key), "key": one.key, "signed": one.charge.text}
            for _, one in sorted(pieces.items())
        ]
