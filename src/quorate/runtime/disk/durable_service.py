"""A service wrapper that writes each checkpoint to disk before reporting its digest."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import Future, wait
from itertools import islice
from typing import Final

from quorate.contract.hooks import ServiceWrapper
from quorate.core.ports import Service
from quorate.errors import require
from quorate.messages.rows import Change
from quorate.messages.tree import DIGEST_SIZE, EMPTY, NodeKind, Path, kind_of_node
from quorate.persistence.state import PARTIAL
from quorate.runtime.disk.changed_leaves import changed_leaves_of
from quorate.services.emptying import emptied, move_into

NODES_A_CALL: Final = 32
"""Maximum number of tree nodes visited per call of `digest`: about a millisecond's work."""
PIECE_WAIT_SECONDS: Final = 1.0
"""Maximum wait for the disk to take a piece of a fetched state. On a slower disk the pieces queue up in memory."""

KeepState = Callable[[int, Mapping[Path, Change]], Future[list[Path]]]


class DurableService(ServiceWrapper):
    """Wraps *inner* so that `digest` returns a digest only once the checkpoint is on disk.

    It satisfies `core.ports.Service`.
    """

    def __init__(self, inner: Service, keep: KeepState) -> None:
        super().__init__(inner)
        self.execute = inner.execute
        self.query = inner.query
        self.only_reads = inner.only_reads
        self.tick = inner.tick
        self.fetch = inner.fetch
        self.next_deadline = inner.next_deadline
        self.revert = inner.revert
        self.release = inner.release
        self._keep = keep
        self._version = 0
        """Sequence number of the newest checkpoint on disk; 0 for the initial, empty state."""
        self._changed = changed_leaves_of(inner)
        self._wanted: list[Path] = []
        """Paths of the leaves that the state log wants rewritten with the next checkpoint, changed or not."""
        self._copies: dict[Path, bytes] = {}
        self._search: Iterator[None] | None = None
        self._writing: Future[list[Path]] | None = None
        self._frozen = 0
        self._writes = 0
        self._pieces: list[Future[list[Path]]] = []
        """The writes of a partly installed state, since the last complete version."""

    def begin(self, sequence_number: int, leaves: dict[Path, bytes]) -> None:
        """Load checkpoint *sequence_number*, which is already on disk, by moving its *leaves* into the fresh inner
        service."""
        move_into(emptied(self.inner), sequence_number, leaves, self._changed.take)
        self._version = self._frozen = sequence_number
        self._changed.begin(sequence_number, leaves)

    def begin_empty(self, sequence_number: int, stored: Iterable[Path]) -> None:
        """Begin without the damaged checkpoint *sequence_number*. The next version on disk keeps none of its *stored*
        leaves."""
        self.begin(sequence_number, {})
        self._pieces.append(self._keep(PARTIAL, dict.fromkeys(stored, b"")))

    def checkpoint(self, sequence_number: int) -> bytes | None:
        """Freeze the state. Its digest is known at once only if it is on disk already."""
        require(self._search is None and self._writing is None, "a checkpoint is taken when the one before is kept")
        digest = self.inner.checkpoint(sequence_number)
        self._frozen = sequence_number
        return digest if sequence_number <= self._version else None

    def digest(self, sequence_number: int) -> bytes | None:
        """Do one step of hashing or writing a checkpoint. Returns its digest once it is on disk, or else None."""
        digest = self.inner.digest(sequence_number)
        if digest is None or sequence_number != self._frozen or sequence_number <= self._version:
            return digest
        if self._writing is None:
            self._search = self._search or self._find_changes(sequence_number, digest)
            if len(list(islice(self._search, NODES_A_CALL))) == NODES_A_CALL:
                return None
            self._search = None
            self._writing = self._hand_over(sequence_number)
        if not self._writing.done():
            return None
        self._wanted, self._writing = self._writing.result(), None
        self._version = sequence_number
        return digest

    def install(self, sequence_number: int, leaves: Mapping[Path, bytes]) -> None:
        """Install a fetched state, consuming *leaves*, and start writing it. Records that refer to it are written
        afterwards."""
        self._wanted, self._copies = [], {}
        move_into(self.inner, sequence_number, leaves if isinstance(leaves, dict) else dict(leaves), self._write_piece)
        digest = self.inner.digest(sequence_number)
        while digest is None:
            digest = self.inner.digest(sequence_number)
        for _ in self._find_changes(sequence_number, digest):
            pass
        self._hand_over(sequence_number)
        self._version = self._frozen = sequence_number

    async def write_again(self, is_needed: Callable[[], bool]) -> None:
        """Rewrite the leaves of damaged state files from the newest checkpoint. Stops if a new checkpoint starts."""
        number, writes, copies = self._version, self._writes, dict[Path, bytes]()
        while is_needed() and not self._pieces and (self._frozen, self._writes) == (number, writes):
            # Shielded, since records wait for every state that was announced.
            wanted, copies = await asyncio.shield(asyncio.wrap_future(self._keep(number, copies))), {}
            for start in range(0, len(wanted), NODES_A_CALL):
                if (self._frozen, self._writes) != (number, writes) or (root := self.inner.digest(number)) is None:
                    return
                copies |= {path: self._leaf(number, path, root) for path in wanted[start : start + NODES_A_CALL]}
                await asyncio.sleep(0)

    def _write_piece(self) -> None:
        """Queue the just-installed piece of a fetched state for writing. To bound memory, wait for the previous piece,
        unless the disk has already fallen behind."""
        self._writes += 1
        self._pieces.append(self._keep(PARTIAL, self._changed.take()))
        if all(write.done() for write in self._pieces[-3:-2]):
            wait(self._pieces[-2:-1], PIECE_WAIT_SECONDS)

    def _hand_over(self, sequence_number: int) -> Future[list[Path]]:
        self._writes += 1
        copies, self._copies, self._pieces = self._copies, {}, []
        return self._keep(sequence_number, {**self._changed.take(), **copies})

    def _find_changes(self, sequence_number: int, root: bytes) -> Iterator[None]:
        """Find the leaves that changed or need rewriting, one node per step."""
        yield from self._changed.search(sequence_number, root)
        for path in self._wanted:
            self._copies[path] = self._leaf(sequence_number, path, root)
            yield

    def _leaf(self, sequence_number: int, path: Path, root: bytes) -> bytes:
        """Fetch and verify a leaf that is written whole again, so that its old segment can be removed."""
        digest = root
        if path:
            start = path[-1] * DIGEST_SIZE
            digest = (self.inner.fetch(sequence_number, path[:-1]) or b"")[start : start + DIGEST_SIZE] or EMPTY
        data = self.inner.fetch(sequence_number, path) or b""
        require(kind_of_node(path, data, digest) is NodeKind.LEAF, f"the leaf {path} of the state has its digest")
        return data
