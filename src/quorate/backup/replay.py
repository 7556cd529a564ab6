"""The state that a restored cluster begins with: the backup's checkpoint, with its batches executed on it.

They are executed by the replicas' own rules, under the configuration of the cluster that answered them. The restored
cluster gets the result as a checkpoint, so it may have any other settings.
"""

from __future__ import annotations

from array import array
from collections.abc import Callable, Collection
from typing import NamedTuple

from quorate.auth.authenticator import ReplicaAuthenticator
from quorate.auth.keys import SEED_BYTES, KeyPair
from quorate.backup.classes import has_versions
from quorate.backup.gathering import digest_of, nodes_of
from quorate.backup.supplement import Tail
from quorate.config import ClusterConfiguration
from quorate.core.access import AccessTable
from quorate.core.context import Core
from quorate.core.execution import run_batch
from quorate.core.guard import NoAttempts, OwnTrouble
from quorate.core.log import open_batch
from quorate.core.ports import Context, Service
from quorate.core.replay import Replay, ring_bytes
from quorate.core.tables import ReplicatedTables, TablesSnapshot
from quorate.errors import ConfigurationError, NotReady
from quorate.messages.tree import NodeKind, Path
from quorate.runtime.service_exits import WithoutExits
from quorate.services.emptying import emptied
from quorate.services.store import tree_of
from quorate.store.tree import Tree


class State(NamedTuple):
    """The whole replicated state after a sequence number."""

    sequence_number: int
    tables: TablesSnapshot
    service_digest: bytes
    leaves: dict[Path, bytes]
    tree: Tree | None = None
    """The store that has the leaves instead, if the service has one."""


class _Skipping(NoAttempts):
    def __init__(self, numbers: Collection[int]) -> None:
        self._numbers = numbers

    def is_skipped(self, sequence_number: int, digest: bytes) -> bool:
        return sequence_number in self._numbers


def first_tables(configuration: ClusterConfiguration) -> TablesSnapshot:
    """The tables with which a cluster begins that was not restored."""
    access = AccessTable(configuration.grants())
    sessions = configuration.settings.sessions_per_client
    needed = configuration.approvals
    return ReplicatedTables(access, sessions, None, configuration.state_format, None, needed).snapshot()


class Difference(NamedTuple):
    """A batch whose results are not the ones that replicas noted."""

    sequence_number: int
    is_disputed: bool
    """Whether others noted just these results."""


class _Notes(Replay):
    """The notes that are whole in a folder's ring, which may have been damaged to any size."""

    def __init__(self, ring: bytes, window: int, stored: array[int] | None) -> None:
        super().__init__(memoryview(bytearray(ring) + bytes(-len(ring) % ring_bytes(window))), stored=stored)

    def has_note(self, sequence_number: int, seed: bytes) -> bool:
        """Whether the replica noted any results for this batch."""
        return sequence_number in self._earlier and seed.startswith(self._earlier[sequence_number][0])


class Executor:
    """Takes a state into a service, so that it can be changed."""

    def __init__(self, configuration: ClusterConfiguration, service: Service, state: State) -> None:
        silent = ReplicaAuthenticator(0, KeyPair(bytes(SEED_BYTES)), configuration)  # nothing is sent
        self._core = Core(0, configuration, WithoutExits(service), silent, tracing=False)
        self._core.replay = Replay(stored=self._core.hooks.stored_checksums)
        self._service_name = configuration.service
        self._number = state.sequence_number
        self._tree = state.tree
        if state.tree is None:
            emptied(service).install(self._number, state.leaves)
        state.leaves.clear()  # the service needs the memory now
        self._core.tables.restore(state.tables)  # last, so that installing does not count as growth

    @property
    def time(self) -> int:
        """The agreed time."""
        return self._core.tables.time

    @property
    def administrator(self) -> Context:
        """The context of an operation by whoever restores."""
        tables = self._core.tables
        return Context(b"", tables.time, tables.seed, self._number, (), tables.state_format, is_administrator=True)

    def execute(self, tail: Tail, skipped: Collection[int], tell: Callable[[int], None]) -> list[Difference]:
        """Execute the batches, but for the numbers *skipped*. *tell* is given each number before its turn.

        Returns those whose results may not be the ones that clients were told. Up to f replicas may have noted others
        if f + 1 noted these: one of them is correct."""
        notes = [_Notes(ring, self._core.settings.window, self._core.replay.stored) for ring in tail.notes if ring]
        different: list[Difference] = []
        numbered = list(enumerate(tail.batches, self._number + 1))
        self._core.guard.attempts = _Skipping({*skipped, *(number for number, one in numbered if one.is_skipped)})
        for number, one in numbered:
            tell(number)
            try:
                executions = run_batch(self._core, number, open_batch(one.batch))
            except OwnTrouble as error:
                # The replicas had what is missing here, so they may have answered this batch.
                is_missing = isinstance(error.__cause__, NotReady)
                remedy = self._remedy_for_missing() if is_missing else f"mend that, or --skip {number}"
                raise ConfigurationError(
                    f"batch {number} of the backup cannot be executed here: {error}; {remedy}"
                ) from error
            seed = self._core.tables.seed
            agrees = [noted.note(number, seed, executions) is None for noted in notes if noted.has_note(number, seed)]
            if not all(agrees) and not agrees.count(False) <= self._core.quorums.faults < agrees.count(True):
                different.append(Difference(number, any(agrees)))
            if number % self._core.settings.checkpoint_interval == 0 and (tree := tree_of(self._core.service)):
                tree.skip_checkpoint()
            self._core.outbox.clear()
            self._number = number
        return different

    def _remedy_for_missing(self) -> str:
        service = self._service_name
        what = f"the folder `versions`, as {service}.versions," if has_versions(service) else "what is missing"
        return f"bring {what} from a replica's machine"

    def state(self) -> State:
        """The state as it is now."""
        service, frozen = self._core.service, self._number + 1  # the service may hold this very number already
        digest = digest_of(service, frozen)
        if self._tree is not None:
            return State(self._number, self._core.tables.snapshot(), digest, {}, self._tree)
        leaves = {node.path: node.data for node in nodes_of(service, frozen, digest) if node.kind is NodeKind.LEAF}
        return State(self._number, self._core.tables.snapshot(), digest, leaves)
