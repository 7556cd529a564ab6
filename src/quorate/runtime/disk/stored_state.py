"""Opens the store of a service at a replica's start, and lets the replica's disk writer write it."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from quorate.errors import ConfigurationError
from quorate.host import system
from quorate.host.folder_sync import sync_folder
from quorate.messages.records import CheckpointRecord, Record, StableRecord
from quorate.messages.tree import EMPTY
from quorate.messages.tree import Path as TreePath
from quorate.persistence.patrol import Damage
from quorate.persistence.votes import VOTES_FILE
from quorate.runtime.disk.disk_writer import DiskWriter
from quorate.store.engine import Changes
from quorate.store.lmdb_engine import STORE_FILE, LmdbEngine
from quorate.store.tree import Tree


class StoredStates:
    """The checkpoints of a store in *place*. It satisfies `runtime.disk.disk_writer.States`. Raises
    ConfigurationError."""

    def __init__(self, tree: Tree, place: Path, records: Sequence[Record], is_synced: bool) -> None:
        self._tree = tree
        self.passes = 0
        self.damaged: list[str] = []
        self.lacks_leaves = False
        self._place = place
        self._is_synced = is_synced
        stable = next((record.sequence_number for record in records if isinstance(record, StableRecord)), 0)
        roots = {one.sequence_number: one.service_digest for one in records if isinstance(one, CheckpointRecord)}
        if stable and not (place / STORE_FILE).exists() and any(place.glob("state-*.log")):
            raise ConfigurationError(
                f"{place} has the state of a service without a store: if `service` in cluster.toml or the base of its "
                "class was changed, set it back"
            )
        try:
            self._engine = LmdbEngine(place)
            tree.open(self._engine, stable, roots.get(stable, EMPTY))
        except OSError as error:
            tree.nodes.engine.close()
            raise ConfigurationError(
                f"{place / STORE_FILE} cannot be opened: {error.strerror}; a replica writes to its folder, and maps "
                "this file into memory"
            ) from error

    @property
    def spare_bytes(self) -> int:
        """Size of the reusable pages in the file, which never shrinks."""
        return self._engine.reusable_bytes

    def write_with(self, keeper: DiskWriter) -> None:
        """Route the store's writes through the disk writer's thread."""
        self._tree.nodes.writer = partial(keeper.keep_state, 0)

    def write(self, sequence_number: int, changes: Changes, /) -> list[TreePath]:
        """Add and remove tree nodes in the store. *sequence_number* is ignored, as nodes are shared between
        checkpoints. Always returns an empty list: nothing needs rewriting."""
        self._tree.nodes.write(changes)
        return []

    def stabilise(self, sequence_number: int) -> None:
        """Release earlier checkpoints for garbage collection, after making sure that this one's record is durable."""
        if not self._is_synced:
            with (self._place / VOTES_FILE).open("rb") as votes:
                system.sync_data(votes.fileno())
            sync_folder(self._place)
        self._tree.stabilise(sequence_number)

    def look(self, size: int) -> Damage | None:
        """Rewrite the file if it was deleted or replaced. The core scrubs the nodes, as only it can repair them."""
        self.passes += size > 0
        if not self._engine.is_unlinked():
            self.damaged = []
            return None
        is_new, self.damaged = not self.damaged, [STORE_FILE]
        with suppress(OSError):  # the replica goes on with the open file, so that a backup can still be made
            self._engine.write_again()
            self.damaged = []
        return Damage(self._engine.path, "was deleted or replaced") if is_new else None

    def close(self) -> None:
        """Close the store."""
        self._tree.nodes.engine.close()
