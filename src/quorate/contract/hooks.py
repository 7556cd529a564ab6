"""The optional parts of a service, and the base class of wrappers.

A service offers each part as an attribute. `hooks_of` collects them into one record, which wrappers pass on whole. So a
replica, a restore and the simulator cannot disagree on which parts a service has.
"""

from __future__ import annotations

from array import array
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, fields
from typing import Any, Final, Protocol

from quorate.contract.authority import Authority
from quorate.contract.budget import Budget
from quorate.contract.headroom import Headroom
from quorate.contract.service import Context, Service, StoredTree
from quorate.contract.tracking import Tracker
from quorate.messages.tree import Path


class Positions(Protocol):
    """Where the core is in the batch that it executes (`messages.skips`)."""

    @property
    def position(self) -> int:
        """The position of the running operation or timer."""

    def begin_timer(self, index: int, client: bytes) -> bool:
        """Give the tick's timer with this index a position of its own. Return False if that is dropped (GUARD-4)."""

    def postpones_timer(self, context: Context) -> bool:
        """STUCK-8: whether the timer that has begun must wait for the next tick."""

    def ask_for_restart(self, cause: str) -> None:
        """Let the running query be the last call of the service in this process (GUARD-8)."""


class NoPositions:
    """The `Positions` of a service without a core, which executes each operation in a batch of its own."""

    position = 0

    def begin_timer(self, index: int, client: bytes) -> bool:
        """Return True: nothing is dropped."""
        self.position = index
        return True

    def postpones_timer(self, context: Context) -> bool:
        """Return False: there is no limit."""
        return False

    def ask_for_restart(self, cause: str) -> None:
        """Do nothing: the process is not a replica's."""


@dataclass(frozen=True, slots=True)
class Hooks:
    """A service's optional methods and attributes. Each field is None if the service has no attribute of that name."""

    # Methods that the core calls during execution. They must be deterministic.

    only_reads_in: Callable[[bytes, int], bool] | None
    """Replaces `only_reads`, and also gets the state format. A newer release may know more operations, but must answer
    like the older replicas until the format is switched."""
    runs_on_full_disk: Callable[[bytes], bool] | None
    """Whether a write is executed during the disk alarm (SPACE-3)."""
    fit_to_disks: Callable[[int], None] | None
    """Fit the limits of a new cluster to the agreed disk capacity, in bytes (SPACE-5)."""
    skip_tick: Callable[[Context], None] | None
    """Replaces `tick` in a skipped batch. It sets aside the work that is due, as that may have caused the crash
    (GUARD-4)."""
    methods_of: Callable[[bytes], Sequence[str]] | None
    """Name the methods that an operation calls, from its bytes alone. A key that repeats dropped operations is
    suspended from them (STUCK-9). If there are none, it is suspended from all reads or all writes."""
    time_set_back: Callable[[int], None] | None
    """Move stored deadlines after the agreed time was set back by this many microseconds (TIME-4)."""
    reader_added: Callable[[bytes], None] | None
    """Restrict a read-only key that was just added (ACCESS-13)."""
    state_was_repaired: Callable[[], None] | None
    """Recompute all that is derived from the state. It follows an `install` that has repaired a damaged state."""

    # Methods that the runtime calls

    for_settings: Callable[..., Service] | None
    """Create the service from the cluster's settings. It is created again when a reconfiguration changes its limits."""
    promised_disk_bytes: Callable[[], int] | None
    """The disk space that the service's quotas allow."""
    stored_row_count: Callable[[], int] | None
    """The number of rows that the service holds in memory, for an estimate of its size."""
    record_changes: Callable[[dict[Path, bytes]], None] | None
    """From now on, put each changed leaf into this dictionary. That saves searching the tree at a checkpoint."""

    add_denials: Callable[[Sequence[bytes]], None] | None
    """In a restore, deny again what was denied to keys after the backup (`Description.read_denials`)."""

    forget_clients: Callable[[], None] | None
    """End all that is held or reserved for clients. A restore calls it for a private copy, which the old clients cannot
    reach, and whose clock ends nothing."""

    class_sources: Callable[[], Mapping[str, bytes]] | None
    """The archived files of the class versions, by name, for backups (BACKUP-5)."""

    # State that the service shares with the core

    follow_positions: Callable[[Positions], None] | None
    """Called by each new core."""
    authority: Authority | None
    request_budget: Budget | None
    disk_headroom: Headroom | None
    read_tracker: Tracker | None
    stored_checksums: array[int] | None
    """One 32-bit sum of the checksums of the service's writes, for the replay check (DISK-7)."""
    stored_tree: StoredTree | None

    # Shortcuts for the native core, which ignores objects of other types

    compiled: object
    """Native Redis commands. They bypass `execute`, so a wrapper that must see every operation clears this field."""
    execution: object
    """The native `runtime.logged_service.OperationRunner`, which records the native Redis commands in case the process
    dies."""


class ServiceWrapper:
    """Base class of a service that delegates to another one, and has the same hooks."""

    def __init__(self, inner: Service) -> None:
        self.inner: Final = inner
        self.hooks: Hooks = hooks_of(inner)


_NOT_PROXIED: Final = ("request_budget", "read_tracker")
"""Hooks that are never looked up through `__getattr__`. A user's proxy service may cache reads, which would make the
wrapped service's counts wrong."""


def hooks_of(service: Service) -> Hooks:
    """Return the optional parts of a service."""
    if isinstance(service, ServiceWrapper):
        return service.hooks
    return Hooks(*(_attribute(service, field.name) for field in fields(Hooks)))


def _attribute(service: Service, name: str) -> Any:
    try:
        return object.__getattribute__(service, name) if name in _NOT_PROXIED else getattr(service, name)
    except AttributeError:
        return None


def unwrapped(service: Service) -> Service:
    """Return the service inside all wrappers."""
    return unwrapped(service.inner) if isinstance(service, ServiceWrapper) else service
