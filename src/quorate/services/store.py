"""`StoreService`: the base class for a service of your own, whose state is on disk and may be larger than memory."""

from __future__ import annotations

from array import array
from collections.abc import Callable, Collection, Mapping
from functools import wraps
from typing import ClassVar, ParamSpec, Self, TypeVar

from quorate.contract.budget import Budget, has_deterministic_access
from quorate.contract.headroom import Headroom
from quorate.contract.hooks import hooks_of
from quorate.contract.tracking import Tracker, has_own_state
from quorate.core.ports import Context, Service
from quorate.messages.tree import Path
from quorate.services.table import _NeedsOrder, _QueryContext
from quorate.store import Store
from quorate.store.tree import Tree

P = ParamSpec("P")
R = TypeVar("R")


class StoreService:
    """A service whose whole state is `self.store`. Derive from it, and write `execute` and `only_reads`.

    State in other places, for example in an attribute, is not part of checkpoints. It is lost when a replica
    restarts, and then the replicas' answers differ."""

    store: Store
    """The state: rows by their keys, and numbered blocks."""
    deterministic_access: ClassVar[bool] = False
    """Set it to True if an operation makes the same calls to the store at every replica, which rules out a cache. Then
    reads count towards the budget of a request too. Subclasses do not inherit it."""

    def __new__(cls, *arguments: object, **named: object) -> Self:
        """Create the instance and its store. This is done in `__new__` so that subclasses need not call
        `super().__init__()`."""
        service = super().__new__(cls)
        store = service.store = Store()
        store.deterministic_access = has_deterministic_access(service)
        vars(service).update({name: _guarded(getattr(service, name), store) for name in ("execute", "query", "tick")})
        if cls.next_deadline is not StoreService.next_deadline:
            vars(service)["next_deadline"] = _due_if_damaged(service.next_deadline, store.tree)
        return service

    # Methods to override

    def execute(self, operation: bytes, context: Context) -> bytes:
        """Apply *operation* and return its result as bytes. Subclasses must implement this deterministically."""
        raise NotImplementedError(f"{type(self).__name__} has no method `execute(self, operation, context)`")

    def only_reads(self, operation: bytes) -> bool:
        """Return whether *operation* is read-only in every state. The default is False."""
        return False

    def runs_on_full_disk(self, operation: bytes) -> bool:
        """Whether a write is executed while the disks are nearly full. Return True for those that delete, or that check
        `context.is_disk_full` themselves. The others fail with `DiskFull`."""
        return False

    def query(self, operation: bytes, context: Context) -> bytes | None:
        """Execute a read-only *operation* on the current state without ordering it, and return its result.

        Returns None, so that it is ordered instead, if it is not read-only or uses the context's time, seed or sequence
        number.
        """
        if not self.only_reads(operation):
            return None
        self.store.is_asked = True
        try:
            return self.execute(operation, _QueryContext(*context))
        except _NeedsOrder:
            return None
        finally:
            self.store.is_asked = False

    def next_deadline(self) -> int | None:
        """Return when `tick` is next due, in microseconds since 1970, or None. Compute it from the store."""
        return None

    def tick(self, context: Context) -> None:
        """Run the work that is due once the agreed time reaches `next_deadline`. It must advance that deadline."""

    # Checkpoints and hooks, shared by all subclasses

    @property
    def stored_tree(self) -> Tree:
        """The store's Merkle tree, which the replica opens, scrubs and uses for state transfer."""
        return self.store.tree

    @property
    def stored_checksums(self) -> array[int]:
        """A checksum of the writes, with which a replica checks its replay."""
        return self.store.checksums

    @property
    def disk_headroom(self) -> Headroom:
        """The number of bytes by which the state may still grow (`quorate.contract.headroom`)."""
        return self.store.tree.headroom

    @property
    def read_tracker(self) -> Tracker | None:
        """Tracks the keys that watches read (`quorate.contract.tracking`). None if a subclass keeps state outside the
        store."""
        return None if has_own_state(self, StoreService) else self.store.tracker

    @property
    def request_budget(self) -> Budget:
        """The work that the current request may still do (`quorate.contract.budget`)."""
        return self.store.budget

    def checkpoint(self, sequence_number: int) -> bytes | None:
        """Freeze the store under *sequence_number*. Returns its digest, or None if it is not on disk yet."""
        return self.store.tree.checkpoint(sequence_number)

    def digest(self, sequence_number: int) -> bytes | None:
        """The digest of a held checkpoint; None if it is not on disk yet. Each call does a little of the work."""
        return self.store.tree.digest(sequence_number)

    def revert(self) -> None:
        """Roll back to the newest checkpoint."""
        self.store.tree.revert()

    def release(self, keep: Collection[int]) -> None:
        """Discard all checkpoints but the newest and those whose sequence numbers are in *keep*."""
        self.store.tree.release(keep)

    def fetch(self, sequence_number: int, path: Path) -> bytes | None:
        """The bytes of a node of a held checkpoint."""
        return self.store.tree.fetch(sequence_number, path)

    def install(self, sequence_number: int, leaves: Mapping[Path, bytes]) -> None:
        """Replace the contents with those of another replica's checkpoint."""
        self.store.tree.install(sequence_number, leaves)


def tree_of(service: Service) -> Tree | None:
    """Return the Merkle tree of a disk-backed service, or None for any other service."""
    tree = hooks_of(service).stored_tree
    return tree if isinstance(tree, Tree) else None


def _guarded(method: Callable[P, R], store: Store) -> Callable[P, R]:
    """Wrap a method so that it raises if the store is damaged, even if the service caught the error (GUARD-2).

    The call is also charged to the request's budget (EXEC-3).
    """

    @wraps(method)
    def guarded(*arguments: P.args, **named: P.kwargs) -> R:
        context = arguments[-1] if arguments else None  # the core passes it last, but a test need not
        try:
            with store.operation(context.state_format if isinstance(context, Context) else 1):
                return method(*arguments, **named)
        finally:
            store.tree.nodes.raise_if_damaged()

    return guarded


def _due_if_damaged(next_deadline: Callable[[], int | None], tree: Tree) -> Callable[[], int | None]:
    """Wrap `next_deadline` so that a damaged store requests a tick, which stops the batch.

    The core treats an exception as "no deadline", and would omit a tick that the other replicas run.
    """

    @wraps(next_deadline)
    def guarded() -> int | None:
        try:
            deadline = next_deadline()
        except Exception:
            if tree.damage is None:
                raise
            return 0
        return deadline if tree.damage is None else 0

    return guarded
