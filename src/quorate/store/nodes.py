"""The nodes of all trees of a store. Each is checked when it is read, and can be read as soon as it is added."""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Final, NamedTuple, Protocol

from quorate.errors import NotReady
from quorate.messages.tree import EMPTY, Path, child_digests, kind_of_node
from quorate.store.engine import Changes, Engine, Unreadable
from quorate.store.layout import child_of, is_before, is_leaf, key_of

CACHED_MAX: Final = 8192
"""Maximum number of cached inner nodes (16 MiB)."""
BATCH_BYTES: Final = 8 << 20
"""Target size of a write transaction."""
UNWRITTEN_BYTES_MAX: Final = 32 << 20
"""Unwritten bytes above which adding nodes must wait for the disk."""
DAMAGED_MAX: Final = 4096
"""Maximum number of damaged paths remembered. Others are rediscovered after the repair."""
NODE_COST: Final = 8 << 10
"""Fixed cost of handling a node, in the unit of work: bytes hashed."""
_ENTRY_BYTES: Final = 200
_WAIT_SECONDS: Final = 0.05


class StoreDamaged(NotReady):
    """This replica's copy of the state is damaged. It is never the result of an operation (GUARD-2)."""


class Writing(Protocol):
    """A pending disk write: a `concurrent.futures.Future`."""

    def result(self, timeout: float) -> object:
        """Wait until the changes are on disk. Raises TimeoutError after *timeout* seconds."""


Writer = Callable[[Changes], Writing]
"""Schedules `Nodes.write` calls in order, and retries them on disk errors."""


class _Batch(NamedTuple):
    changes: Changes
    size: int
    writing: Writing


class Nodes:
    """Reads and writes nodes by their paths and digests. Only `write` may be called from another thread."""

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self.writer: Writer | None = None
        """The background writer. If None, `flush` writes synchronously and raises disk errors."""
        self.damage: str | None = None
        """The first corruption found. Nothing is executed until it is repaired."""
        self.damaged: set[Path] = set()
        """The paths of damaged nodes, and of their ancestors."""
        self.lost: set[Path] = set()
        """The paths of the damaged nodes themselves."""
        self.is_unreadable = False
        self.spares: dict[bytes, bytes] = {}
        """In-memory copies of the nodes of checkpoint 0, by digest. No peer could supply them if they were damaged."""
        self._is_refused = False
        self._cache: OrderedDict[bytes, bytes] = OrderedDict()
        self._changes: dict[bytes, bytes] = {}
        self._size = 0
        self._unwritten: deque[_Batch] = deque()

    # --------------------------------------------------------------------------------------------- reading

    def find(self, path: Path, digest: bytes) -> bytes | None:
        """Return a verified node from pending writes or disk, or None if it is missing or damaged."""
        if digest == EMPTY:
            return b""
        data = self._get(key_of(path, digest))
        return data if data and kind_of_node(path, data, digest) is not None else None

    def read(self, path: Path, digest: bytes) -> bytes:
        """Like `find`, but record the damage and raise StoreDamaged if the node is unavailable."""
        data = self.find(path, digest)
        if data is None and digest in self.spares:
            data = self.spares[digest]
            self.add(path, digest, data)
        if data is None:
            self.damage = self.damage or f"the node {list(path)} of the store is damaged or missing"
            if len(self.damaged) < DAMAGED_MAX:
                self.damaged.update(path[:length] for length in range(len(path) + 1))
                self.lost.add(path)
            raise StoreDamaged(self.damage)
        return data

    def inner(self, path: Path, digest: bytes) -> bytes:
        """Like `read`, through the cache of inner nodes."""
        data = self._cache.get(digest)
        if data is None:
            data = self.read(path, digest)
        self._remember(digest, data)
        return data

    def peek(self, path: Path, digest: bytes) -> bytes:
        """Return an inner node, or empty bytes if it is unavailable. Absence does not count as damage."""
        return self._cache.get(digest) or self.find(path, digest) or b""

    def digest_at(self, root: bytes, path: Path) -> bytes:
        """The digest of the node at *path* in the tree with this root."""
        digest = root
        for depth, child in enumerate(path):
            if digest == EMPTY:
                break
            digest = child_of(self.inner(path[:depth], digest), child)
        return digest

    def walk(self, root: bytes, start: Path = ()) -> Iterator[tuple[Path, bytes, bytes]]:
        """Path, digest and bytes of a tree's nodes in the order of their paths, without subtrees before *start*."""
        unread: list[tuple[Path, bytes]] = [] if root == EMPTY else [((), root)]
        while unread:
            path, digest = unread.pop()
            data = self.read(path, digest)
            yield path, digest, data
            if not is_leaf(path):
                below = [((*path, child), part) for child, part in enumerate(child_digests(data)) if part != EMPTY]
                unread += [node for node in reversed(below) if not is_before(node[0], start)]

    def keys_after(self, key: bytes, count: int) -> list[bytes]:
        """Return up to *count* keys after *key*; none if the disk is unreadable."""
        try:
            return self.engine.keys_after(key, count)
        except Unreadable as error:
            self._give_up(error)
        except OSError:
            pass
        return []

    def raise_if_damaged(self) -> None:
        """Raise StoreDamaged if damage was found."""
        if self.damage is not None:
            raise StoreDamaged(self.damage)

    def repaired(self) -> None:
        """Forget the damage that was found."""
        self.damage = None
        self.damaged.clear()
        self.lost.clear()

    def _get(self, key: bytes) -> bytes | None:
        if key in self._changes:
            return self._changes[key]
        for batch in reversed(self._unwritten):
            if key in batch.changes:
                return batch.changes[key]
        try:
            return self.engine.get(key)
        except Unreadable as error:
            self._give_up(error)
        except OSError:
            pass  # an unreadable node is refetched like a corrupt one
        return None

    def _remember(self, digest: bytes, data: bytes) -> None:
        self._cache[digest] = data  # the digest covers the path, so it is a unique key
        self._cache.move_to_end(digest)
        if len(self._cache) > CACHED_MAX:
            self._cache.popitem(last=False)

    def _give_up(self, error: Unreadable) -> None:
        self.damage = f"the store cannot be read ({error})"
        self.is_unreadable = True

    # --------------------------------------------------------------------------------------------- writing

    def add(self, path: Path, digest: bytes, data: bytes) -> None:
        """Add a node. It is written by the next `flush`."""
        if digest != EMPTY:
            self._change(key_of(path, digest), data)
            if not is_leaf(path):
                self._remember(digest, data)

    def remove(self, path: Path, digest: bytes) -> None:
        """Remove a node that no tree needs."""
        self._change(key_of(path, digest), b"")

    def flush(self) -> None:
        """Submit the pending additions and removals for writing."""
        if not self._changes:
            return
        if self.writer is None:
            self.write(self._changes)
        else:
            self._unwritten.append(_Batch(self._changes, self._size, self.writer(self._changes)))
        self._changes, self._size = {}, 0

    def has_room(self) -> bool:
        """Flush if a batch is full, and return whether more may be added."""
        if self._size >= BATCH_BYTES:
            self.flush()
        return self.is_written(0) or sum(batch.size for batch in self._unwritten) <= UNWRITTEN_BYTES_MAX

    def wait_for_room(self) -> None:
        """Block until the write backlog has room. Return early on a disk error: the replica pauses after this event
        loop turn."""
        with suppress(OSError):  # without a writer the next checkpoint raises it
            while not self.has_room() and not self._is_refused:
                self.is_written(_WAIT_SECONDS)

    def is_written(self, seconds: float) -> bool:
        """Whether all flushed changes are on disk, waiting up to *seconds* for each batch."""
        try:
            while self._unwritten:
                self._unwritten[0].writing.result(seconds)
                self._unwritten.popleft()
        except TimeoutError:
            return False
        return True

    def write(self, changes: Changes) -> None:
        """Write changes to the engine. Raises OSError. They are dropped if the database is unreadable, as it will be
        replaced."""
        try:
            if not self.is_unreadable:
                self.engine.write(changes)
        except Unreadable as error:
            self._give_up(error)
        except OSError:
            self._is_refused = True
            raise
        self._is_refused = False

    def renew(self) -> None:
        """Replace an unreadable database by an empty one, while nothing is being written. Raises OSError."""
        self.engine.renew()
        self._cache.clear()
        self._changes, self._size, self.is_unreadable = {}, 0, False

    def _change(self, key: bytes, data: bytes) -> None:
        self._changes[key] = data
        self._size += len(data) + _ENTRY_BYTES
