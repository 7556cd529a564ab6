"""A store's Merkle tree: current leaves, checkpoints, scrubbing and state transfer."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from typing import Any, Final

from quorate.contract.headroom import new_headroom
from quorate.messages.tree import EMPTY, Path, leaf_digest
from quorate.store.changes import ChangedLeaves, rebuild
from quorate.store.engine import Engine, MemoryEngine
from quorate.store.garbage import Garbage
from quorate.store.gathering import Gathering, Whole
from quorate.store.layout import END, is_in_tree, is_leaf
from quorate.store.nodes import NODE_COST, Nodes, StoreDamaged
from quorate.store.pruning import Pruning
from quorate.store.roots import Roots

CHANGED_BYTES_MAX: Final = 16 << 20
"""Memory limit for changed leaves. Above it, they are written before their checkpoint."""
COST_A_CALL: Final = 512 << 10
"""Work per call of `digest`, in bytes hashed: about a millisecond."""
SCRUBBED_A_ROUND: Final = 4 << 20
RESTING_ROUNDS: Final = 240
"""Number of scrub rounds to skip between two passes over an unchanged tree: a minute by default."""
COLLECTED_A_ROUND: Final = 256
PRUNE_AFTER_BYTES: Final = 4 << 20
"""Minimum transfer size for pruning the old state. Smaller transfers fit into the disk reserve."""
_WAIT_SECONDS: Final = 0.0002
"""Time that `digest` waits for the disk, so that its polling caller does not spin."""
_MARK: Final = (END, leaf_digest(END, b"repair"), b"repair")
"""A marker node that is on disk during a repair. It tells a restart that the stable checkpoint may be incomplete
although its root exists."""


class Tree:
    """A copy-on-write Merkle tree with checkpoints. It is in memory until `open` is called.

    Reads consult the current changes, then the checkpoint being hashed, then the newest hashed checkpoint.

    It satisfies `core.ports.StoredTree`, and has the methods of a service for checkpoints.
    """

    def __init__(self) -> None:
        self._changed = ChangedLeaves()
        self._has_disk = False
        self.headroom: Final = new_headroom()
        self._begin(MemoryEngine(), None)

    def _begin(self, engine: Engine, stable: int | None) -> None:
        self.nodes = Nodes(engine)
        self._roots = Roots(stable)
        self._garbage = Garbage(self.nodes)
        self._root, self._newest = EMPTY, 0
        self._frozen: ChangedLeaves | None = None
        self._work: Iterator[int] | None = None
        self._gathering: Gathering | None = None
        self._is_trusted = True
        self._staged_bytes, self._prune_after = 0, PRUNE_AFTER_BYTES
        self._scrubbed: Path = ()
        self._scrubbed_root, self._rounds_to_rest = EMPTY, 0
        self._opened_at = stable

    def open(self, engine: Engine, sequence_number: int = 0, root: bytes = EMPTY) -> None:
        """Resume from a stable checkpoint in *engine*. Raises OSError.

        With sequence number 0, the leaves written so far become the initial checkpoint.
        """
        self._begin(engine, sequence_number)
        self._has_disk = True
        if sequence_number:
            self._start_from(sequence_number, root)
            with suppress(StoreDamaged):  # recorded in `nodes.damage`
                self.nodes.read((), root)
            if self.nodes.find(*_MARK[:2]):
                self.nodes.damage = "a repair of the store has not ended"
                self.distrust()
            return
        first = dict(self._changed.contents)
        self.nodes.keys_after(b"", 1)
        with suppress(StoreDamaged):
            self.write_checkpoint(0)
        if self.nodes.is_unreadable:  # nothing in it is needed
            engine.renew()
            self._begin(engine, 0)
            for path, data in first.items():
                self._changed.put(path, data)
            self.write_checkpoint(0)
        with suppress(StoreDamaged):  # checkpoint 0 has no certificate, so no peer could repair it
            self.nodes.spares = {digest: data for _, digest, data in self.nodes.walk(self._root)}

    @property
    def root(self) -> bytes:
        """The digest of the newest checkpoint that is on disk."""
        return self._root

    def stabilise(self, sequence_number: int) -> None:
        """Mark a checkpoint as durably stable, so that earlier ones can be collected. Thread-safe."""
        self._roots.stable = sequence_number

    def _start_from(self, sequence_number: int, root: bytes) -> None:
        self._changed, self._frozen, self._work = ChangedLeaves(), None, None
        self._root, self._newest = root, sequence_number
        self._roots.release(())
        self._roots.hold(sequence_number, root)
        if self._roots.stable is not None:  # a recovering replica may have discarded its stable checkpoint
            self._roots.stable = min(self._roots.stable, sequence_number)

    # ---------------------------------------------------------------------------------------------- leaves

    @property
    def memo(self) -> dict[bytes, Any]:
        """A cache for what a service derives from the leaves. It is empty again whenever they may have changed."""
        return self._changed.memo

    def read(self, path: Path) -> bytes:
        """The contents of a leaf. Raises StoreDamaged."""
        for changes in (self._changed, self._frozen):
            if changes is not None and path in changes.contents:
                return changes.contents[path]
            if changes is not None and path in changes.digests:
                return self.nodes.read(path, changes.digests[path])
        return self.nodes.read(path, self.nodes.digest_at(self._root, path))

    def digest_of_leaf(self, path: Path) -> bytes:
        """Return a leaf's current digest without reading the leaf. Raises StoreDamaged."""
        for changes in (self._changed, self._frozen):
            if changes is not None and path in changes.contents:
                return leaf_digest(path, changes.contents[path])
            if changes is not None and path in changes.digests:
                return changes.digests[path]
        return self.nodes.digest_at(self._root, path)

    def write(self, path: Path, data: bytes) -> None:
        """Change the contents of a leaf."""
        changed = self._changed
        if (before := changed.put(path, data)) is not None:
            self._garbage.suspect(path, before)
        if changed.size > CHANGED_BYTES_MAX and self._has_disk:
            while changed.contents:
                changed.add_one_to(self.nodes)
            self.nodes.wait_for_room()

    def count_growth(self, path: Path, length: int) -> None:
        """Subtract a written leaf's size from the state's remaining growth allowance."""
        self.headroom[0] -= self._changed.charge(path, length)

    def count_net_growth(self, path: Path, length: int, before: bytes, after: bytes) -> None:
        """Like `count_growth`, but a leaf that returns to its digest at the checkpoint counts as zero."""
        self.count_growth(path, 0 if self._changed.originals.setdefault(path, before) == after else length)

    def revert(self) -> None:
        """Roll back to the newest checkpoint."""
        for path, digest in self._changed.digests.items():
            self._garbage.suspect(path, digest)
        self._changed = ChangedLeaves()

    # ----------------------------------------------------------------------------------------- checkpoints

    def checkpoint(self, sequence_number: int) -> bytes | None:
        """Freeze the leaves. Returns the digest, if the checkpoint is on disk already."""
        while self._frozen is not None:
            self.digest(self._newest)
        self._newest = sequence_number
        if not self._changed:
            self._roots.hold(sequence_number, self._root)
            self._drop_roots()
            return self._root
        self._roots.held.pop(sequence_number, None)
        self._frozen, self._changed = self._changed, ChangedLeaves()
        return self.digest(sequence_number)

    def digest(self, sequence_number: int) -> bytes | None:
        """Do one step of writing the pending checkpoint. Return the digest of checkpoint *sequence_number* once it is
        on disk, or else None. Raises StoreDamaged, and OSError if there is no background writer."""
        if self._frozen is not None:
            work, self._work = self._work or self._steps(self._frozen), None  # after an error it begins again
            spent = 0
            for cost in work:
                spent += cost
                if spent >= COST_A_CALL or not self.nodes.has_room():
                    self._work = work
                    break
        return self._roots.held.get(sequence_number)

    def write_checkpoint(self, sequence_number: int) -> bytes:
        """Take a checkpoint, and wait for its digest."""
        digest = self.checkpoint(sequence_number)
        while digest is None:
            digest = self.digest(sequence_number)
        return digest

    def _steps(self, frozen: ChangedLeaves) -> Iterator[int]:
        nodes = self.nodes
        while not nodes.has_room():
            yield COST_A_CALL
        while frozen.contents:
            yield frozen.add_one_to(nodes)
        root = yield from rebuild(nodes, self._root, frozen.digests)
        # A changed leaf leaves at most one node of each level behind, so the garbage does not pile up.
        yield from self._collect(8 * len(frozen) + COLLECTED_A_ROUND, root)
        nodes.flush()
        while not nodes.is_written(_WAIT_SECONDS):
            yield COST_A_CALL
        nodes.raise_if_damaged()
        self._root, self._frozen = root, None
        self._roots.hold(self._newest, root)

    def release(self, keep: Collection[int]) -> None:
        """Discard all checkpoints but the newest and those whose sequence numbers are in *keep*."""
        self._roots.release({*keep, self._newest})

    def fetch(self, sequence_number: int, path: Path) -> bytes | None:
        """A node of a held checkpoint; None if it is not held, or damaged here."""
        root = self._roots.held.get(sequence_number)
        if root is None or not is_in_tree(path):
            return None
        try:
            return self.nodes.read(path, self.nodes.digest_at(root, path))
        except StoreDamaged:
            return None

    def install(self, sequence_number: int, leaves: Mapping[Path, bytes]) -> None:
        """Replace leaves or empty subtrees, as `Service.install` says. It is for states that fit into memory."""
        for path, data in leaves.items():
            if not is_in_tree(path) or (data and not is_leaf(path)):
                raise ValueError(f"a store has no leaf {list(path)}: this is the state of another service")
        if () in leaves:
            self.revert()
            self._start_from(sequence_number, EMPTY)
        for depth in sorted({len(path) for path in leaves if path and not is_leaf(path)}):
            self.write_checkpoint(sequence_number)
            self._changed.digests = {path: EMPTY for path in leaves if len(path) == depth and not is_leaf(path)}
            self.write_checkpoint(sequence_number)
        for path in filter(is_leaf, leaves):
            self.write(path, leaves[path])
        self._start_from(sequence_number, self.write_checkpoint(sequence_number))

    # ------------------------------------------------------------------------------- scrubbing and garbage

    @property
    def damage(self) -> str | None:
        """The corruption found, or None."""
        return self.nodes.damage

    def scrub(self, sequence_number: int) -> None:
        """Check the next nodes of a held checkpoint, and remove some garbage."""
        if self._is_busy():
            return
        root = self._roots.held.get(sequence_number, EMPTY)
        if self._rounds_to_rest and root == self._scrubbed_root:
            self._rounds_to_rest -= 1
        else:
            with suppress(StoreDamaged):  # recorded in `nodes.damage`
                self._scrubbed = self._check_from(self._scrubbed, root)
                self._scrubbed_root, self._rounds_to_rest = root, 0 if self._scrubbed else RESTING_ROUNDS
        self.collect_garbage()

    def collect_garbage(self) -> None:
        """Remove some nodes that no checkpoint needs."""
        if self._is_busy() or self.damage is not None:
            return
        with suppress(StoreDamaged):  # recorded in `nodes.damage`
            for _ in self._collect(COLLECTED_A_ROUND, self._root):
                pass
            self.nodes.flush()

    def _is_busy(self) -> bool:
        return self._frozen is not None or self._gathering is not None or not self.nodes.is_written(0)

    def _check_from(self, start: Path, root: bytes) -> Path:
        spent = 0
        for path, _, data in self.nodes.walk(root, start):
            spent += len(data) + NODE_COST
            if spent >= SCRUBBED_A_ROUND and path > start:
                return path
        return ()

    def _drop_roots(self) -> None:
        for root in self._roots.drop():
            self._garbage.suspect((), root)

    def _collect(self, steps: int, newest: bytes) -> Iterator[int]:
        self._drop_roots()
        if self._opened_at not in (None, self._roots.stable):
            # Not earlier: the previous process may have left a partial state transfer.
            self._opened_at = None
            self.nodes.spares.clear()
            self._garbage.sweep()
        roots = {*self._roots.kept(), self._root, newest}
        for _ in range(steps):
            if self._garbage.is_collected:
                return
            self._garbage.collect_one(roots, self._changed.digests)
            yield 2 * NODE_COST

    # -------------------------------------------------------------------------------------- state transfer

    def distrust(self) -> None:
        """Make the next transfer verify every node on disk."""
        self._is_trusted = False

    def gather(self, root: bytes) -> None:
        """Start fetching the tree with this root to disk. No garbage is removed until it is adopted."""
        if isinstance(self._gathering, Pruning):
            self._gathering = Pruning(self.nodes, root, self._gathering.after)
            return
        known = [Whole(END, self._root)] if self._is_trusted else []
        self._gathering = Gathering(self.nodes, root, known if self._gathering is None else self._gathering.known())
        if self.damage is not None:
            self.nodes.add(*_MARK)

    def make_room(self) -> None:
        """Free disk space during a state transfer, by discarding every node that is not in the tree being fetched.
        Until that tree is adopted, the store counts as damaged, even across a restart."""
        if self._gathering is None or isinstance(self._gathering, Pruning) or self._staged_bytes < self._prune_after:
            return
        self._prune_after = 2 * self._staged_bytes  # each time costs a pass over the disk, and the transfer has to end
        self.nodes.damage = self.damage or "the old state was removed to make room for the fetched one"
        self.nodes.spares.clear()
        self.nodes.add(*_MARK)
        for old in self._roots.kept() - {self._gathering.root}:
            self.nodes.remove((), old)  # root first, so that a restart cannot mistake the tree for complete
        self.nodes.flush()
        self._gathering = Pruning(self.nodes, self._gathering.root)

    def find_lacking(self) -> dict[Path, bytes] | None:
        """Scan a few nodes, and return the paths and digests of those to fetch. Return None while waiting for the disk
        or for peers."""
        assert self._gathering is not None
        if self.nodes.is_unreadable and not self._renew(self._gathering.root):
            return None
        if isinstance(self._gathering, Pruning):
            if not self._gathering.is_done:
                return self._gathering.step()
            self._gathering = Gathering(self.nodes, self._gathering.root, [])
        return self._gathering.look() if self.nodes.has_room() and self._gathering.may_look else None

    def _renew(self, root: bytes) -> bool:
        try:
            if not self.nodes.is_written(0):
                return False
            self.nodes.renew()
        except OSError:
            return False
        self._gathering = Gathering(self.nodes, root, [])
        self.nodes.add(*_MARK)
        return True

    def stage(self, path: Path, digest: bytes, data: bytes) -> None:
        """Store a fetched node that the caller has verified against *digest*."""
        assert self._gathering is not None
        self._gathering.add(path, digest, data)
        self._staged_bytes += len(data)

    def is_gathered(self) -> bool:
        """Whether the whole tree being fetched is on disk."""
        if self._gathering is None or isinstance(self._gathering, Pruning) or not self._gathering.is_complete:
            return False
        if self.nodes.find(*_MARK[:2]):
            self.nodes.remove(*_MARK[:2])
        self.nodes.flush()
        return self.nodes.is_written(_WAIT_SECONDS) and not self.nodes.is_unreadable

    def adopt(self, sequence_number: int) -> None:
        """Make the fetched tree the current state and the only checkpoint."""
        assert self._gathering is not None
        root, self._gathering = self._gathering.root, None
        self._start_from(sequence_number, root)
        self._roots.forget([old for old in self._roots.kept() - {root} if self.nodes.find((), old) is None])
        self._staged_bytes, self._prune_after = 0, PRUNE_AFTER_BYTES
        self.nodes.repaired()
        self.nodes.spares.clear()
        self._is_trusted, self._opened_at = True, None
        self._garbage.sweep()
