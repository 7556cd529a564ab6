"""The required interface of a service, and the context that it is called with. `contract.hooks` has the optional
parts."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import NamedTuple, Protocol

from quorate.messages.access import STATE_FORMAT
from quorate.messages.tree import Path


class Context(NamedTuple):
    """Everything that a service may know about the outside world while it executes an operation.

    It is the same at every correct replica, so a service that uses nothing else is deterministic."""

    client: bytes
    """The client's public key, 32 bytes."""
    time: int
    """The agreed time in microseconds since 1970. Each batch has a later one, except after `quorate reset-time`."""
    seed: bytes
    """32 bytes that follow from the order of execution. They are the same everywhere, but clients can predict and
    influence them. Never use them for secrets or lotteries."""
    sequence_number: int
    """The number of the batch that the operation is part of."""
    prefixes: tuple[bytes, ...] = ()
    """The client may use only keys that begin with one of these. Empty: it may use all keys. A service without keys
    can ignore it."""
    state_format: int = STATE_FORMAT
    """The format of the replicated state. Only Quorate's own services look at it: while a cluster is upgraded,
    replica after replica, they behave as its older replicas do."""
    is_administrator: bool = False
    """Whether the client is an administrator."""
    permitted_version: str | None = None
    """The version of the replicated classes that the administrators have approved, or an empty string if there is none.
    None if a single administrator may decide.
    """
    is_disk_full: bool = False
    """Whether the replicas have agreed that their disks are nearly full. The state should not grow then. It is always
    False in a query."""


class Service(Protocol):
    """A deterministic state machine. Calls come one at a time, from one thread.

    Equal operations with equal contexts, applied in equal order to equal states, give equal results, equal
    states and equal checkpoint digests at every replica. Iterate no sets, use no clock, no randomness and no
    floats whose results differ between machines. `quorate.services.conformance` checks a service.
    """

    def execute(self, operation: bytes, context: Context) -> bytes:
        """Apply *operation* and return its result. Answer bad input with a result that says what is wrong. An
        exception means that the service has a defect, and the client is told no more than that."""

    def query(self, operation: bytes, context: Context) -> bytes | None:
        """Answer *operation* from the current state, without changing it.

        Return None if the operation writes, or if its answer depends on the time or the seed. Then it is ordered.
        """

    def only_reads(self, operation: bytes) -> bool:
        """Whether *operation* changes nothing, whatever the state is. Decide by its bytes alone. A client that may
        only read can execute such operations (ACCESS-4). Their answers may depend on the time or the seed."""

    def tick(self, context: Context) -> None:
        """Run the work that is due, once the agreed time has reached `next_deadline`.

        It is called before the requests of a batch, and must be as deterministic as `execute`.
        """

    def checkpoint(self, sequence_number: int) -> bytes | None:
        """Freeze the present state under *sequence_number* until it is released. Return its 32-byte digest.

        The digest covers the contents in a canonical form: equal contents have equal digests, whatever their
        history. A service with much to hash may return None, and spread the work over the calls of `digest`."""

    def digest(self, sequence_number: int) -> bytes | None:
        """Return the digest of a held checkpoint, or None if it is not ready.

        Each call should do about a millisecond of hashing. Operations are executed between calls.
        """

    def revert(self) -> None:
        """Roll the state back to the newest checkpoint, even if its digest is not ready.

        This undoes a tentative execution whose batch did not commit. It must leave no trace of later operations.
        """

    def release(self, keep: Collection[int]) -> None:
        """Discard all checkpoints but the newest and those whose sequence numbers are in *keep*."""

    def fetch(self, sequence_number: int, path: Path) -> bytes | None:
        """The bytes of one node of a held checkpoint's tree (see `quorate.messages.tree`). For an inner node these
        are the 32-byte digests of its children, for a leaf its canonical contents. None if the checkpoint or the
        path is not held."""

    def install(self, sequence_number: int, leaves: Mapping[Path, bytes]) -> None:
        """Replace the contents of the given leaves, where b"" empties a leaf or a whole subtree. Keep the others,
        forget all held checkpoints, and hold the result as the checkpoint *sequence_number*. The caller has checked
        every leaf against the root."""

    def next_deadline(self) -> int | None:
        """Return the agreed time at which `tick` is next due, such as a key's expiry, or None if there is none."""


class StoredTree(Protocol):
    """The `stored_tree` interface of a service that keeps its own checkpoints on disk. A fetched checkpoint is written
    to it node by node, and not through `install`. See `core.staging`."""

    @property
    def damage(self) -> str | None:
        """A description of any damage found, or None. A damaged service executes nothing until `adopt`."""

    def scrub(self, sequence_number: int) -> None:
        """Verify the next few nodes of a held checkpoint."""

    def distrust(self) -> None:
        """Make the next transfer verify every node on disk."""

    def gather(self, root: bytes) -> None:
        """Start fetching the tree with digest *root*, replacing any earlier target."""

    def make_room(self) -> None:
        """Free disk space by discarding everything except the tree being fetched."""

    def find_lacking(self) -> Mapping[Path, bytes] | None:
        """Scan a few nodes, and return the paths and digests of those to fetch. Return None if there is nothing to do
        until nodes arrive or the disk catches up."""

    def stage(self, path: Path, digest: bytes, data: bytes) -> None:
        """Store a fetched node. The caller has checked it."""

    def is_gathered(self) -> bool:
        """Whether the whole tree is on disk."""

    def adopt(self, sequence_number: int) -> None:
        """Make the fetched tree the current state, and hold it as checkpoint *sequence_number* in place of all
        others."""


def digest_of(service: Service, sequence_number: int) -> bytes:
    """Checkpoint a service's state at *sequence_number*, hash it to completion, and return the digest."""
    digest = service.checkpoint(sequence_number)
    while digest is None:
        digest = service.digest(sequence_number)
    return digest
