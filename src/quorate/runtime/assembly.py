"""The parts of one replica in one configuration. `runtime.bootstrap` runs them."""

from __future__ import annotations

import logging
import os
import secrets
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from typing import Final

from msgspec.structs import replace

from quorate import features
from quorate.auth.chain import follow
from quorate.auth.newcomer import authenticator_of
from quorate.contract.call_log import CallLog
from quorate.core.effects import Restart
from quorate.core.quorum import quorums_of
from quorate.core.replay import Replay, ring_bytes
from quorate.core.replica import Replica
from quorate.folders.folder import ReplicaFolder
from quorate.messages.members import Member, Membership, decode_members
from quorate.messages.reads import ADVICE_NONCE, ReadReply
from quorate.messages.records import RecoveryRecord
from quorate.messages.report import Disk, Heard
from quorate.native.replica import CompiledReplica, replica_for
from quorate.net.alarm import microseconds_now
from quorate.net.handshake import KEY_SHARE_BYTES, NO_KEY_SHARE, OUTDATED, Identity, carries_key_shares
from quorate.net.links import LinkHandler
from quorate.net.switchboard import switchboard_if_compiled
from quorate.net.tls import Credentials
from quorate.persistence.history import HISTORY_FOLDER, HistoryLog
from quorate.runtime.compiled_driver import CompiledDriver
from quorate.runtime.disk.attempts import Executing
from quorate.runtime.disk.compiled_writer import CompiledDiskWriter
from quorate.runtime.disk.durability import Found, find, go_on_with, storage_of
from quorate.runtime.disk.history_writer import HistoryWriter
from quorate.runtime.disk.old_copy import mark_old_copy, read_old_copy
from quorate.runtime.disk.results_file import ResultsFile
from quorate.runtime.disk.space_watch import SpaceWatch
from quorate.runtime.divergence.recorder import Recorder, attach_call_log
from quorate.runtime.driver import Driver
from quorate.runtime.exec_state import RestartNotes, hand_over, pass_on, read_passed, take_notes
from quorate.runtime.health.disk_probe import DiskProbe
from quorate.runtime.health.inspection import Inspector, Parts
from quorate.runtime.health.monitor import HealthChecker, Sources
from quorate.runtime.health.monitors import Monitors
from quorate.runtime.health.readiness import why_not_voting
from quorate.runtime.join_checks import JoinChecks
from quorate.runtime.logged_service import LoggedService
from quorate.runtime.moving import may_save_configuration
from quorate.runtime.node import Core, Node
from quorate.runtime.open_links import Roster
from quorate.runtime.ports import Clock, SystemClock
from quorate.runtime.proof_handler import ProofHandler
from quorate.runtime.reachability import Reachability
from quorate.runtime.reception import Reception, Refusals
from quorate.runtime.stepping_down import answer_step_down
from quorate.runtime.telemetry import Fields, Telemetry, is_watching
from quorate.runtime.throttle import Throttle


class Fittings:
    """The replaceable parts of a replica, with their production defaults. The laboratory overrides them."""

    def __init__(self) -> None:
        self.clock: Clock = SystemClock()
        self.tracing = is_watching()
        """Whether the core emits trace events for normal steps."""

    @property
    def are_ordinary(self) -> bool:
        """Whether no part is overridden, which lets native code run event loop turns without Python."""
        return type(self) is Fittings

    def may_recover(self) -> bool:
        """Whether scheduled proactive recovery is allowed."""
        return True

    def core_of(self, assembly: Assembly) -> Core:
        """Return the protocol core for the node to drive."""
        return assembly.replica

    def reception_of(self, assembly: Assembly, refusals: Refusals) -> Reception:
        """Create the decoder and authenticator of incoming frames."""
        return Reception(assembly.authenticator, refusals)

    def handler_of(self, assembly: Assembly) -> LinkHandler:
        """Return the handler of connection events."""
        return assembly.node

    @asynccontextmanager
    async def around(self, assembly: Assembly) -> AsyncIterator[None]:
        """Context manager that is active while the replica runs."""
        yield

    def has_started(self, assembly: Assembly) -> None:
        """Called once the replica has loaded its storage and is listening."""


class FrozenFittings(Fittings):
    """For a copy of a past state: its wall clock stays at *time*, so nothing expires and no timer becomes due."""

    def __init__(self, time: int) -> None:
        super().__init__()
        self.clock.wall = lambda: time  # type: ignore[method-assign]


class Assembly:
    """The components of one replica, wired together but not started."""

    def __init__(self, folder: ReplicaFolder, fittings: Fittings | None = None, ended: Assembly | None = None) -> None:
        """Build the components. Pass the previous configuration's assembly as *ended* to reuse its service and open
        storage."""
        fittings = fittings or Fittings()
        clock, configuration, notes = fittings.clock, folder.configuration, take_notes()
        self.folder: Final = folder
        found = find(folder) if ended is None else go_on_with(ended.found, folder, ended.has_lost_votes)
        self.found: Found = found
        self.has_read_its_state: Final = ended is None
        self.authenticator: Final = authenticator_of(folder.key_pair, configuration)
        greet = self.authenticator.greet_clients
        share = greet(secrets.token_bytes(KEY_SHARE_BYTES)) if carries_key_shares(configuration) else NO_KEY_SHARE
        self.identity: Final = Identity(folder.key_pair, configuration, self.name_of_client, share, self.hear_of)
        self.telemetry: Final = Telemetry(folder.replica_id, clock.now, lambda: _standing(self.replica))
        attempts = self.attempts = Executing(folder.path, configuration.incarnation)  # GUARD-4
        calls = attach_call_log(found.service, configuration.service, configuration.settings.window)
        self.service: Final = LoggedService(found.service, self.telemetry, attempts.words, calls)
        self.replica: Replica = self._replica(attempts, fittings.tracing, ended)
        self.results: Final = self._note_results(calls, notes)
        self.recorder: Final = Recorder(folder, self.replica, found.service)
        self.switchboard: Final = switchboard_if_compiled()
        roster = self.roster = Roster(None if self.switchboard is None else self.switchboard.route)
        self.reachability: Final = self._check_newcomers(clock)
        refusals = Refusals(self.telemetry.refused)
        driver = self.driver = self._driver(fittings)
        self.credentials: Credentials | None = None
        """The TLS credentials, once the replica listens."""
        self.disk_probe: Final = DiskProbe(storage_of(folder))
        self.history: HistoryLog = self._keep_history(ended)
        self.space_watch: Final = SpaceWatch(folder, found, self.replica, self.history)
        self.health: Final = self._health_checker(clock)
        self.proofs: Final = ProofHandler(folder, self.replica, self.authenticator, driver, self.telemetry)
        parts = Parts(folder, self.replica, self.authenticator, roster, refusals, driver, clock, found, self.health)
        self._monitors: Final = Monitors(folder.path, clock.now, self.telemetry.say)
        meter = self.replica.core.meter
        meter.clock = microseconds_now
        self.throttle: Final = Throttle(meter, roster.origin, self.replica.parked_requests, self._advice)
        self.inspector: Final = Inspector(parts, self._heard, self._monitors, self.throttle, self.recorder, self.proofs)
        self.node: Final = self._node(fittings, refusals)
        self.handler: Final = fittings.handler_of(self)
        self._resume(notes, clock)
        self._shut_out_outdated_peers()

    def _resume(self, notes: RestartNotes, clock: Clock) -> None:
        """Report the call that has ended the previous process, and continue that process's waits."""
        self.attempts.resume(self.replica.core, was_overdue=notes.was_overdue)
        if notes.was_overdue:
            self.telemetry.say(logging.WARNING, "restarting", {"why": notes.restart.cause})
            if self.attempts.fatal_reader is not None:
                notes.restart.declined[self.attempts.fatal_reader] = 0
        self.replica.resume(notes.restart, clock.now(), microseconds_now() - notes.ended_at)

    def environment_of_watchdog(self) -> dict[str, str] | None:
        """Return the environment with which the native watchdog replaces the process, or None if the state would be
        lost."""
        restart = Restart("a call ignored its interrupt", None, self.replica.declined_readers())
        notes = RestartNotes(restart, 0, was_overdue=True)
        return None if self.found.keeper is None else os.environ | notes.variable()

    def hand_over(self, restart: Restart | None = None) -> None:
        """Prepare for `exec`. A replica without a disk passes on its votes and its state, unless the votes are lost. If
        that fails, the next process has to recover."""
        is_in_memory = self.found.keeper is None
        try:
            if restart is not None:
                ring = self.replica.core.replay.ring
                checksums = pass_on(ring) if is_in_memory and ring is not None else None
                notes = RestartNotes(restart, microseconds_now(), checksums)
                os.environ |= notes.variable()
            records = [*self.found.records, *self.driver.records()] if is_in_memory else []
            if is_in_memory and (self.found.votes_lost is None or RecoveryRecord(True) in records):
                hand_over(self.replica, self.service, records, self.found.service)
        except Exception as error:
            logging.getLogger("quorate").error("votes-not-handed-over", exc_info=error)

    @property
    def has_lost_votes(self) -> bool:
        """Whether the replica has lost its votes, and must recover before it votes again."""
        return self.replica.core.succession.has_lost_votes

    def disk(self) -> Disk:
        """Return the disk's health and free space. Thread-safe."""
        disk, space = self.disk_probe.disk, self.space_watch.space
        if space is None or self.found.keeper is None:
            return disk
        return replace(disk, room_bytes=self.replica.usable_room(space, space.room), promised_bytes=space.promised)

    def retire(self) -> None:
        """Break reference cycles when the configuration ends. The garbage collector cannot see through native code."""
        self.telemetry.standing = dict
        self.replica.core.succession.learning.join_obstacle = int

    def hear_of(self, chain: tuple[bytes, ...]) -> None:
        """Verify a peer's configuration chain, and move to its latest configuration if that is newer."""
        present = self.folder.configuration
        latest = follow(present, chain)
        if latest.number > present.number:
            self.node.in_next_turn(partial(self.replica.move, latest))

    def _check_newcomers(self, clock: Clock) -> Reachability:
        """Install the readiness check that a newcomer must pass before it joins."""
        reachability = Reachability(self.folder, self._next_replicas, self.roster, clock.now)
        join_checks = JoinChecks(self.folder, self.found.service, reachability, self.telemetry, clock.now)
        self.replica.core.succession.learning.join_obstacle = lambda: join_checks.obstacle(self.has_lost_votes)
        return reachability

    def could_vote(self) -> bool:
        """Whether this replica could vote in the next configuration. Always true for a joining replica, as the change
        waits for its readiness anyway."""
        why = why_not_voting(self.inspector.brief_report())
        return not self.folder.is_member or (why is None and may_save_configuration(self.folder.path))

    def _next_replicas(self) -> tuple[Member, ...]:
        change = self.replica.pending_change
        return () if change is None or change.border else decode_members(change.membership, Membership).replicas

    def _health_checker(self, clock: Clock) -> HealthChecker:
        replica, configuration = self.replica, self.folder.configuration
        sources = Sources(
            replica.report,
            lambda: self.driver.trouble,
            self._certificate_expires,
            replica.check_invariants,
            self.disk,
            lambda: None if self.credentials is None else self.credentials.refused,
            partial(mark_old_copy, storage_of(self.folder)),
        )
        return HealthChecker(
            sources, quorums_of(configuration.replica_count), clock, self.telemetry, configuration.service
        )

    def _note_results(self, calls: CallLog | None, notes: RestartNotes) -> ResultsFile | None:
        """Keep a checksum of each batch, to compare with a replay (DISK-7) and with other replicas."""
        window = self.folder.configuration.settings.window
        stored = self.service.hooks.stored_checksums
        ring = bytearray(ring_bytes(window) if notes.checksums is None else read_passed(notes.checksums))
        results, replay = None, Replay(memoryview(ring), stored=stored)
        if self.found.conditions is not None:
            results = ResultsFile(storage_of(self.folder), window, self.found.conditions.periods, stored)
            replay = results.replay
        replay.calls = calls
        self.replica.core.replay = replay
        return results

    def _keep_history(self, ended: Assembly | None) -> HistoryLog:
        log = HistoryLog(storage_of(self.folder) / HISTORY_FOLDER) if ended is None else ended.history
        if (limit := self.folder.configuration.settings.history_bytes) and self.found.keeper is not None:
            self.replica.core.history = HistoryWriter(log, limit, self.found.keeper, self.telemetry)
        return log

    def _driver(self, fittings: Fittings) -> Driver:
        """Create the driver that performs the core's effects."""
        if fittings.are_ordinary and self.switchboard is not None and isinstance(self.replica, CompiledReplica):
            keeper = self.found.keeper if isinstance(self.found.keeper, CompiledDiskWriter) else None
            return CompiledDriver(self.replica, self.switchboard, keeper, self.roster, self.telemetry.trace)
        return self.found.driver(self.roster, self.telemetry.trace)

    def _replica(self, attempts: Executing, tracing: bool, ended: Assembly | None) -> Replica:
        """Create the protocol core from the stored records."""
        configuration = self.folder.configuration
        replica = replica_for(
            configuration,
            self.authenticator,
            replica_id=self.folder.replica_id,
            service=self.service,
            records=self.found.records,
            lost_votes=self.found.votes_lost is not None,
            tracing=tracing,
            entropy=secrets.token_bytes,
            predecessor=None if ended is None else ended.replica,
        )
        replica.core.guard.attempts = attempts
        replica.core.checkpoints.forgotten = read_old_copy(storage_of(self.folder))
        return replica

    def _node(self, fittings: Fittings, refusals: Refusals) -> Node:
        node = Node(
            fittings.core_of(self),
            self.driver,
            self.roster,
            fittings.reception_of(self, refusals),
            self.inspector.answer,
            self.telemetry,
            fittings.clock,
            self.throttle,
            self.switchboard,
        )
        node.proofs = self.proofs
        node.answer_step_down = partial(answer_step_down, self.replica, self.authenticator, node)
        node.when_settled = self._shut_out_outdated_peers
        node.when_charged = self._bound_replay
        return node

    def _bound_replay(self) -> None:
        if self.replica.must_end_interval():
            self.node.with_next_time("end interval", self.replica.end_interval)

    def _shut_out_outdated_peers(self) -> None:
        """From state format 7 on, refuse releases that cannot encrypt their links, and close the links to them."""
        self.identity.refuses_outdated |= self.replica.state_format >= features.ENCRYPTED_LINKS
        if self.identity.refuses_outdated:
            for link in list(self.roster.outdated):
                link.abort(OUTDATED)

    def _advice(self, client: bytes, operations: int) -> bytes:
        return self.authenticator.seal(ReadReply(client, ADVICE_NONCE, operations, (), self.folder.replica_id))

    def _heard(self) -> dict[int, Heard]:
        return self.node.heard()

    def _certificate_expires(self) -> int | None:
        return None if self.credentials is None else self.credentials.expires

    def name_of_client(self, public_key: bytes) -> str | None:
        """Return the name of the client, joining replica or monitor with this key, or None if it is unknown. A replica
        that is not a member yet recognises only its own key."""
        core = self.replica.core
        if not self.folder.is_member:
            return "newcomer" if public_key == self.authenticator.public_key else None
        if public_key in core.succession.newcomers:
            return f"newcomer {public_key.hex()[:8]}"
        grant = core.tables.access.grant(public_key)
        return self._monitors.name_of(public_key) if grant is None else grant.name


def _standing(replica: Replica) -> Fields:
    return {"view": replica.core.view, "status": replica.core.mode.value}
