"""Executes decided batches outside a replica: for a restore, a repair, and the simulator's checker.

It drives a real core through the replicas' own steps, including checkpoints and reconfigurations. A restored cluster
gets the result as a checkpoint, so it may have any other settings.
"""

from __future__ import annotations

import os
from array import array
from collections.abc import Callable, Collection, Iterator, MutableMapping
from contextlib import contextmanager, redirect_stdout
from functools import partial
from typing import NamedTuple

from quorate.auth.authenticator import ReplicaAuthenticator
from quorate.auth.keys import SEED_BYTES, KeyPair
from quorate.backup.classes import has_versions
from quorate.backup.differences import Difference, calls_in, is_settled
from quorate.backup.gathering import digest_of, nodes_of
from quorate.backup.supplement import Tail
from quorate.config import ClusterConfiguration, Settings
from quorate.core import checkpoints, execution, reconfiguration
from quorate.core.access import AccessTable
from quorate.core.agreed_time import AgreedTime
from quorate.core.context import Core
from quorate.core.guard import LocalFailure, Skipping
from quorate.core.log import OpenBatch, open_batch
from quorate.core.ports import Context, Service
from quorate.core.replay import Replay, ring_bytes
from quorate.core.state import ExecutedRequest, Frozen
from quorate.core.tables import ReplicatedTables, TablesSnapshot
from quorate.errors import BackupRefused, ConfigurationError, NotReady
from quorate.messages.access import Grant
from quorate.messages.leaves import LazyLeaves
from quorate.messages.members import Transition, decode_members
from quorate.messages.tree import NodeKind, Path
from quorate.runtime.lifetime import lacks_hash_seed
from quorate.runtime.method_output import logging_as_in_a_replica
from quorate.runtime.moving import keeps_service, tell_settings
from quorate.runtime.service_exits import WithoutExits
from quorate.services.emptying import emptied, move_into
from quorate.services.loading import load_service
from quorate.services.store import tree_of
from quorate.store.tree import Tree


class State(NamedTuple):
    """The whole replicated state after a sequence number."""

    sequence_number: int
    tables: TablesSnapshot
    service_digest: bytes
    leaves: MutableMapping[Path, bytes]
    tree: Tree | None = None
    """The store that holds the leaves, for a disk-backed service."""


def load_state(service: Service, state: State) -> Service:
    """Move a state into a new service, and return that."""
    if state.tree is None:
        move_into(emptied(service), state.sequence_number, state.leaves)
        state.leaves.clear()  # the service needs the memory now
    elif (tree := tree_of(service)) is not None and tree is not state.tree:
        tree.open(state.tree.nodes.engine, state.sequence_number, state.service_digest)
    return service


def first_tables(configuration: ClusterConfiguration) -> TablesSnapshot:
    """Return the initial replicated tables of a new, unrestored cluster."""
    access = AccessTable(configuration.grants())
    sessions = configuration.settings.sessions_per_client
    needed = configuration.approvals
    return ReplicatedTables(access, sessions, None, configuration.state_format, None, needed).snapshot()


def configuration_after(sequence_number: int, latest: ClusterConfiguration) -> ClusterConfiguration:
    """The configuration that ordered the next batch. A lagging replica's `cluster.toml` may be ahead of its state."""
    if sequence_number >= latest.border:
        return latest
    if (configuration := latest.first()) is None:
        raise BackupRefused(f"the settings at sequence number {sequence_number} are unknown: back up a newer folder")
    for transition in (decode_members(one, Transition) for one in latest.chain):
        if transition.border <= sequence_number:
            configuration = configuration.after(transition)
    return configuration


class _Notes(Replay):
    """The intact checksums in a replica's ring file, which may have a wrong size."""

    def __init__(self, ring: bytes, window: int, stored: array[int] | None) -> None:
        super().__init__(memoryview(bytearray(ring) + bytes(-len(ring) % ring_bytes(window))), stored=stored)

    def has_note(self, sequence_number: int, seed: bytes) -> bool:
        """Whether the replica recorded a result checksum for this batch."""
        return sequence_number in self._earlier and seed.startswith(self._earlier[sequence_number][0])


@contextmanager
def discarded_output() -> Iterator[None]:
    """Drop what replayed methods print. The replicas have printed it already, and it would garble a command's JSON."""
    with open(os.devnull, "w") as nowhere, redirect_stdout(nowhere):
        yield


class Executor:
    """Loads a state into a new *service*, and executes later batches on it.

    *new_service* creates its replacement if a reconfiguration changes its limits. By default it is loaded by name.
    Raises ConfigurationError under another hash seed than the replicas'. Simulated replicas have this process's."""

    def __init__(
        self,
        configuration: ClusterConfiguration,
        service: Service,
        state: State,
        new_service: Callable[[Settings], Service] | None = None,
        *,
        is_simulated: bool = False,
    ) -> None:
        if not is_simulated and lacks_hash_seed(configuration.service):
            raise ConfigurationError(
                f"{configuration.service} could give other results here than at its replicas: start Python with "
                "PYTHONHASHSEED=0"
            )
        self._new_service = new_service or partial(load_service, configuration.service)
        self.service = load_state(service, state)
        self._has_store = state.tree is not None
        self._start_core(configuration, state)

    def _start_core(self, configuration: ClusterConfiguration, state: State) -> None:
        silent = ReplicaAuthenticator(0, KeyPair(bytes(SEED_BYTES)), configuration)  # nothing is sent
        core = self._core = Core(0, configuration, WithoutExits(self.service), silent, tracing=False)
        core.replay = Replay(stored=core.hooks.stored_checksums)
        core.tables.restore(state.tables)  # after loading, which must not count as growth
        core.last_executed = core.log.low_watermark = state.sequence_number
        checkpoints.keep(core, state.sequence_number, Frozen(state.tables, state.tables.digest()), state.service_digest)
        reconfiguration.notice(core)

    @property
    def checkpoint(self) -> tuple[int, bytes]:
        """The sequence number and digest of the newest checkpoint."""
        number = self._core.log.low_watermark
        return number, self._core.checkpoints.held[number].digest

    @property
    def agreed_time(self) -> AgreedTime:
        """The agreed time, with that of the clocks."""
        return self._core.tables.agreed_time

    @property
    def settings(self) -> Settings:
        """The settings in force."""
        return self._core.settings

    @property
    def administrator(self) -> Context:
        """The execution context for the restore's own administrative operations."""
        tables, number = self._core.tables, self._core.last_executed
        return Context(b"", tables.time, tables.seed, number, (), tables.state_format, is_administrator=True)

    def execute(self, tail: Tail, skipped: Collection[int], tell: Callable[[int], None]) -> list[Difference]:
        """Execute the batches, except those in *skipped*. Call *tell* with each sequence number first.

        Returns the batches whose results may not be the ones that clients were told.
        """
        numbered = list(enumerate(tail.batches, self._core.last_executed + 1))
        attempts = Skipping({number: number in skipped or one.is_skipped for number, one in numbered})
        notes = self._notes_of(tail)
        different: list[Difference] = []
        for number, one in numbered:
            tell(number)
            if (transition := reconfiguration.due_transition(self._core)) is not None:
                self._reconfigure(transition)
                notes = self._notes_of(tail)
            core, batch = self._core, open_batch(one.batch)
            core.guard.attempts = attempts
            executions, seed = self._run(number, batch, f"mend that, or --skip {number}"), core.tables.seed
            agrees = [noted.note(number, seed, executions) is None for noted in notes if noted.has_note(number, seed)]
            if not is_settled(sum(agrees), len(agrees), core.quorums.faults):
                different.append(Difference(number, any(agrees), calls_in(batch.requests, core.configuration.service)))
            self._finish(number, batch, executions)
        return different

    def step(
        self, batch: OpenBatch, skips: Skipping, execute: Callable[[bytes, Context], bytes] | None = None
    ) -> list[ExecutedRequest]:
        """Execute the next batch. A debugger passes *execute* to replace the service's method from now on."""
        if (transition := reconfiguration.due_transition(self._core)) is not None:
            self._reconfigure(transition)
        core, number = self._core, self._core.last_executed + 1
        core.guard.attempts = skips
        if execute is not None:
            core.service.execute = execute  # type: ignore[method-assign, assignment]
        executions = self._run(number, batch, "mend that")
        self._finish(number, batch, executions)
        if number == core.log.low_watermark and (tree := tree_of(self.service)) is not None:
            tree.stabilise(number)  # or a long replay would keep every version of the store
        return executions

    def grant_of(self, client: bytes) -> Grant | None:
        """A client's name and organisation, even if it is revoked."""
        return self._core.tables.access.find(client)

    def _finish(self, number: int, batch: OpenBatch, executions: list[ExecutedRequest]) -> None:
        execution.finish(self._core, number, batch, executions)
        self._complete_checkpoint()
        self._core.outbox.clear()

    def _notes_of(self, tail: Tail) -> list[_Notes]:
        return [_Notes(ring, self._core.settings.window, self._core.replay.stored) for ring in tail.notes if ring]

    def _run(self, number: int, batch: OpenBatch, remedy: str) -> list[ExecutedRequest]:
        try:
            with logging_as_in_a_replica():
                return execution.run_batch(self._core, number, batch)
        except LocalFailure as error:
            # The replicas had what is missing here, so they may have answered this batch.
            is_missing = isinstance(error.__cause__, NotReady)
            remedy = self._remedy_for_missing() if is_missing else remedy
            raise ConfigurationError(
                f"batch {number} of the backup cannot be executed here: {error}; {remedy}"
            ) from error

    def _complete_checkpoint(self) -> None:
        """If the last batch has ended in a checkpoint, hash it, and release the one before."""
        core = self._core
        while core.checkpoints.hashing is not None:
            if core.guard.checkpoint is not None:
                raise ConfigurationError(core.guard.checkpoint.reason)
            checkpoints.hash_some(core)
        if (newest := max(core.checkpoints.held)) > core.log.low_watermark:
            checkpoints.stabilise(core, newest, ())

    def _reconfigure(self, transition: Transition) -> None:
        """MEMBER-8: switch to the next configuration, with a new core that starts from the old one's final
        checkpoint."""
        before, held = self._core.configuration, self._core.checkpoints.held[transition.border]
        after, state = before.after(transition), State(transition.border, held.tables, held.service_digest, {})
        if keeps_service(self.service, before, after):
            tell_settings(self.service, after.settings)
        else:
            self.service = load_state(self._new_service(after.settings), self._with_contents(state, transition.border))
        self._start_core(after, state)

    def _remedy_for_missing(self) -> str:
        service = self._core.configuration.service
        what = f"the folder `versions`, as {service}.versions," if has_versions(service) else "what is missing"
        return f"bring {what} from a replica's machine"

    def state(self) -> State:
        """The current state. Its leaves are read from the service, so no further batch may be executed."""
        core, frozen = self._core, self._core.last_executed + 1  # the service may hold the last number already
        state = State(core.last_executed, core.tables.snapshot(), digest_of(core.service, frozen), {})
        return self._with_contents(state, frozen)

    def _with_contents(self, state: State, frozen: int) -> State:
        """Return *state* with the service's data added: its store, or the leaves of its checkpoint *frozen*."""
        if self._has_store:
            return state._replace(tree=tree_of(self.service))
        nodes = nodes_of(self._core.service, frozen, state.service_digest)
        leaves = LazyLeaves({})
        paths = (node.path for node in nodes if node.kind is NodeKind.LEAF)
        leaves.read_from(partial(self._core.service.fetch, frozen), paths)
        return state._replace(leaves=leaves)
