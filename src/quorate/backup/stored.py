"""Restores the state of a disk-backed service node by node, without holding it in memory."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path as FilePath
from tempfile import TemporaryDirectory
from typing import Final

from quorate.backup.classes import has_versions
from quorate.config import ClusterConfiguration
from quorate.core.ports import Service
from quorate.errors import BackupRefused, ConfigurationError
from quorate.messages.tree import Path
from quorate.services.loading import load_service
from quorate.services.store import tree_of
from quorate.store.lmdb_engine import LmdbEngine
from quorate.store.nodes import Nodes, StoreDamaged
from quorate.store.tree import Tree

_LEAVES_A_CHECKPOINT: Final = 4096
"""Leaves written between checkpoints. This bounds memory, as a store keeps their digests until then."""


class Filling:
    """Loads the leaves of a backup into a service's store."""

    def __init__(self, service: Service, tree: Tree) -> None:
        self.service: Final = service
        self.tree: Final = tree
        self._count = 0
        tree.install(0, {(): b""})  # drop the rows written by the service's constructor

    def take(self, path: Path, data: bytes) -> None:
        """Write one leaf to the store."""
        self.tree.write(path, data)
        self._count += 1
        if self._count % _LEAVES_A_CHECKPOINT == 0:
            self._write(self._count)

    def end(self, digest: bytes) -> None:
        """Finish loading. Raises BackupRefused unless the root digest equals *digest*."""
        if self._write(self._count + 1) != digest:
            raise BackupRefused("the backup's state is not that of a store: restore it with the service that made it")

    def _write(self, number: int) -> bytes:
        digest = self.tree.write_checkpoint(number)
        self.tree.release(())
        self.tree.stabilise(number)
        return digest


@contextmanager
def filling(configuration: ClusterConfiguration, near: FilePath) -> Iterator[Filling | None]:
    """Open the service on a temporary store on the disk of *near*. Yields None for an in-memory service."""
    service = None
    if not has_versions(configuration.service):
        with suppress(ConfigurationError):  # reported after the backup is verified
            service = load_service(configuration.service, configuration.settings)
    tree = None if service is None else tree_of(service)
    if service is None or tree is None:
        yield None
        return
    above = next(folder for folder in (near.absolute(), *near.absolute().parents) if folder.is_dir())
    try:
        with ExitStack() as stack:
            folder = stack.enter_context(TemporaryDirectory(prefix=".restoring-", dir=above))
            tree.open(stack.enter_context(closing(LmdbEngine(FilePath(folder)))))
            yield Filling(service, tree)
    except (OSError, StoreDamaged) as error:
        raise ConfigurationError(
            f"the state cannot be written to {above}: {error}; it needs room for one copy more than there are replicas"
        ) from error


def copy_tree(source: Tree, root: bytes, place: FilePath) -> None:
    """Create a store in *place* with a copy of the tree *root*, and verify it. Raises OSError and StoreDamaged."""
    with closing(LmdbEngine(place)) as engine:
        nodes = Nodes(engine)
        for node in source.nodes.walk(root):
            nodes.add(*node)
            nodes.has_room()
        nodes.flush()
        for _ in nodes.walk(root):
            pass
