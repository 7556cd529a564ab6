"""Builds the status report that answers INSPECT, outside the protocol core."""

from __future__ import annotations

import os
import platform
from collections.abc import Callable, Iterator, Mapping
from datetime import UTC, datetime
from hashlib import sha256
from itertools import islice
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import asdict, replace

import quorate
from quorate import native
from quorate.auth.authenticator import ReplicaAuthenticator
from quorate.config import ClusterConfiguration
from quorate.contract.hooks import unwrapped
from quorate.core.quorum import quorums_of
from quorate.core.replica import Replica
from quorate.core.sessions import connections_max
from quorate.folders.folder import ReplicaFolder
from quorate.messages.batch_report import BatchReport, asks_for_batch, nonce_for_batch
from quorate.messages.protocol import Inspect, Inspection
from quorate.messages.reasons import Code, Reason
from quorate.messages.report import CONNECTED, STRANGERS, ClientWork, Heard, Memory, Refused, Report
from quorate.native.replica import CompiledReplica
from quorate.net.handshake import OUTDATED, Refusal
from quorate.net.links import Dialer
from quorate.objects.code import libraries
from quorate.objects.engine.service import ObjectsService
from quorate.runtime.disk.durability import Found
from quorate.runtime.divergence.recorder import Recorder
from quorate.runtime.driver import Driver
from quorate.runtime.health.hearing import is_silent
from quorate.runtime.health.monitor import HealthChecker
from quorate.runtime.health.monitors import Monitors, without_data
from quorate.runtime.health.readiness import batches_behind, why_not_ready
from quorate.runtime.moving import may_save_configuration
from quorate.runtime.open_links import Roster
from quorate.runtime.ports import Clock, Link
from quorate.runtime.proof_handler import ProofHandler
from quorate.runtime.reception import Refusals
from quorate.runtime.runs import read_crashes, recent
from quorate.runtime.throttle import Throttle

_NAMES_MAX: Final = 16
_REPORT_US: Final = 10_000
"""Minimum time for which a report is cached."""
_CHECKSUM_US: Final = 20
"""Extra cache time per batch checksum, since a long window makes reports costlier."""
_BATCH_PAUSE_FACTOR: Final = 50
_BATCH_CREDIT_US: Final = 5_000_000
"""Time budget for batch reports: a fiftieth of the time, with bursts of 0.1 seconds."""
_BUSIEST_MAX: Final = 5
_HANDSHAKE_REASONS: Final = frozenset(refusal.text for refusal in Refusal if refusal is not Refusal.MOVED) | {OUTDATED}


class Parts(NamedTuple):
    """The components that a status report draws on."""

    folder: ReplicaFolder
    replica: Replica
    authenticator: ReplicaAuthenticator
    roster: Roster
    refusals: Refusals
    driver: Driver
    clock: Clock
    found: Found
    health: HealthChecker


class Inspector:
    """Answers INSPECT."""

    def __init__(
        self,
        parts: Parts,
        heard: Callable[[], Mapping[int, Heard]],
        monitors: Monitors,
        throttle: Throttle,
        recorder: Recorder,
        proofs: ProofHandler,
    ) -> None:
        self._proofs = proofs
        self._recorder = recorder
        self._batches_paused_until = 0
        self._throttle = throttle
        self._parts = parts
        self._heard = heard
        self._monitors = monitors
        self._started = parts.clock.now()
        self._latest = b""
        self._latest_for_monitors = b""
        self._latest_until = self._started
        self._connections: Mapping[str, int] = {}
        self._dialers: Mapping[int, Dialer] = {}
        self.damaged_files: Callable[[], list[str]] = list
        self.lacking_versions: Callable[[], set[str]] = set
        self.unusable_version: Callable[[], str | None] = lambda: None
        self.duplicates: Callable[[], list[int]] = list
        self.memory: Callable[[], Memory | None] = lambda: None
        self._crashes = read_crashes(parts.folder.path)
        self._settings = settings_of(parts.folder.configuration)

    def watch(self, connections: Mapping[str, int], dialers: Mapping[int, Dialer]) -> None:
        """Include the connection counters and outgoing links in reports."""
        self._connections = connections
        self._dialers = dialers

    def answer(self, link: Link, inspect: Inspect) -> None:
        """Answer INSPECT. A monitor's report omits user data, and a removed monitor gets none."""
        is_client = self._parts.replica.core.tables.may_use(inspect.client)
        if not is_client and self._monitors.name_of(inspect.client) is None:
            link.close("its key may not ask any more")
            return
        if asks_for_batch(inspect.nonce):
            told = msgspec.json.encode({"batch": self._batch_report(inspect)})
        else:
            told = self._encoded_report(is_client)
        inspection = Inspection(inspect.nonce, told, self._parts.folder.replica_id)
        link.send(self._parts.authenticator.seal_inspection(inspection, inspect.client))

    def _batch_report(self, inspect: Inspect) -> BatchReport | None:
        """Report on the requested batch. Only administrators see data; other callers share a time budget."""
        nonce, began = inspect.nonce, self._parts.clock.now()
        is_administrator = self._parts.replica.core.tables.may_administer(inspect.client)
        if not is_administrator and began < self._batches_paused_until:
            return None
        number = next((one for one in self._recorder.numbers() if nonce_for_batch(nonce, one) == nonce), None)
        report = None if number is None else self._recorder.report(number, shows_data=is_administrator)
        if not is_administrator:
            pause = _BATCH_PAUSE_FACTOR * (self._parts.clock.now() - began)
            self._batches_paused_until = max(self._batches_paused_until, began - _BATCH_CREDIT_US) + pause
        return report

    def _encoded_report(self, is_client: bool) -> bytes:
        now = self._parts.clock.now()
        if now >= self._latest_until:
            report = replace(self.report(), batch_checksums=self._recorder.checksums())
            self._latest, self._latest_for_monitors = map(msgspec.json.encode, (report, without_data(report)))
            self._latest_until = now + _REPORT_US + _CHECKSUM_US * len(report.batch_checksums)
        return self._latest if is_client else self._latest_for_monitors

    def brief_report(self) -> Report:
        """Report only the protocol and the machine. They tell whether this replica votes, and need no system call."""
        parts = self._parts
        told = parts.replica.report()
        signed = {str(number): digest for number, digest in told.checkpoints.get(parts.folder.replica_id, {}).items()}
        fields = asdict(told)
        fields |= {"checkpoints": signed, "incidents": {**told.incidents, **parts.driver.damages}}
        if isinstance(service := unwrapped(parts.found.service), ObjectsService):
            fields["service_trouble"] = told.service_trouble or service.version_trouble
        fields |= {"memory": self.memory(), "crashes": recent(self._crashes)}
        return Report(**fields, storage_trouble=parts.driver.trouble, disk=parts.health.disk)

    def report(self) -> Report:
        """Build the full status report."""
        folder, replica, _, _, refusals, driver, clock, found, health = self._parts
        others = [other for other in range(folder.configuration.replica_count) if other != folder.replica_id]
        told = self._with_classes(self._with_clients(self._among_the_others(self.brief_report())))
        wall, (turns, native_turns) = clock.wall(), driver.turn_counts or (None, None)
        differs_at = replica.core.replay.differs_at
        return replace(
            told,
            replay_differs_at=differs_at if differs_at > told.last_executed else 0,
            replica_count=folder.configuration.replica_count,
            address=str(folder.member.address),
            durability=folder.configuration.settings.durability,
            pid=os.getpid(),
            uptime_seconds=(clock.now() - self._started) / 1_000_000,
            links={str(other): self._link_state(other) for other in others},
            duplicates=self.duplicates(),
            configuration_read_only=not may_save_configuration(folder.path),
            damaged_files=self.damaged_files()[:_NAMES_MAX],
            dropped_frames=driver.dropped_frames,
            votes_lost=found.votes_lost if replica.core.succession.has_lost_votes else None,
            refused=refusals.rows() + self._refused_handshakes(),
            version=quorate.__version__,
            python=platform.python_version(),
            core="compiled" if isinstance(replica, CompiledReplica) else "python",
            compiled_parts=native.why_not or "used",
            turns=turns,
            native_turns=native_turns,
            settings=self._settings,
            clock_us=wall,
            agreed_time_ahead_us=max(0, told.agreed_time - wall),
            stalled_seconds=health.stalled / 1_000_000,
            recent_view_changes=health.recent_view_changes,
            certificate_expires=health.certificate_expires,
            certificate_refused=health.certificate_refused,
            approvals_needed=replica.core.tables.approvals.policy.needed,
            approved_version=replica.core.tables.approvals.permitted_version or None,
            conditions=health.conditions,
            codes=self._codes(),
        )

    def _with_classes(self, told: Report) -> Report:
        if not isinstance(service := unwrapped(self._parts.found.service), ObjectsService):
            return told
        return replace(
            told,
            class_versions=_versions_of(service),
            class_version=_version_in_force(service, self._parts.replica),
            lacking_versions=sorted(self.lacking_versions())[:_NAMES_MAX],
            unusable_version=self.unusable_version(),
            libraries=dict(libraries.in_use),
            suspended_timers=service.suspended_timers()[:_NAMES_MAX],
            failed_timers=service.failed_timers()[:_NAMES_MAX],
            unfinished_indexes=service.unfinished_indexes()[:_NAMES_MAX],
            large_fields=service.large_fields()[:_NAMES_MAX],
            class_version_format=service.version_format(),
        )

    def _with_clients(self, told: Report) -> Report:
        return replace(
            self._proofs.add_to(told, self._parts.clock.now()),
            client_links=self._parts.roster.client_link_count(),
            full_clients=self._full_clients(),
            clients_before_0_7=self._outdated_clients(),
            busiest_clients=self._busiest_clients(),
            suspended_calls=list(islice(_suspended_calls(self._parts.replica, self._parts.clock.wall()), _NAMES_MAX)),
            dropped_calls=dict(islice(_dropped_calls(self._parts.replica, self._parts.clock.wall()), _NAMES_MAX)),
            access_percent=self._parts.replica.core.tables.access.percent_used(),
            throttled_messages=self._throttle.held_messages,
        )

    def _busiest_clients(self) -> list[ClientWork]:
        accounts, access = self._throttle.accounts, self._parts.replica.core.tables.access
        return [
            ClientWork(grant.name, round(share, 4), key in accounts.throttled)
            for key, share in accounts.busiest(_BUSIEST_MAX)
            if (grant := access.grant(key)) is not None
        ]

    def _codes(self) -> dict[str, str]:
        reasons = self._parts.refusals.reasons()
        reasons += [dialer.reason for dialer in self._dialers.values() if dialer.link is None]
        reasons += [Reason(text, Code.STORAGE_DAMAGED) for text in self._parts.driver.damages]
        if native.why_not is not None and native.CRASH in os.environ:
            reasons.append(Reason(native.why_not, Code.NATIVE_CRASHED))
        return {reason.text: reason.code for reason in reasons if reason.code is not Code.OTHER}

    def _full_clients(self) -> list[str]:
        limit = connections_max(self._parts.folder.configuration.settings.sessions_per_client)
        return self._parts.roster.clients_with(limit)[:_NAMES_MAX]

    def _outdated_clients(self) -> list[str]:
        names = {link.peer.name for link in self._parts.roster.outdated if link.peer.replica_id is None}
        return sorted(names)[:_NAMES_MAX]

    def _among_the_others(self, told: Report) -> Report:
        """Add the connected peers' status, and this replica's resulting lag and readiness."""
        configuration = self._parts.folder.configuration
        quorums, interval = quorums_of(configuration.replica_count), configuration.settings.status_interval_ms
        peers, lately = {}, []
        pings = {other: took / 1_000_000 for other, took in self._parts.replica.core.links.round_trips().items()}
        for other, heard in self._heard().items():
            if (link := self._parts.roster.replica(other)) is not None:
                peers[str(other)] = replace(
                    heard,
                    round_trip_seconds=link.round_trip,
                    brings_bytes=link.brings_bytes,
                    ping_seconds=pings.get(other),
                )
                if not is_silent(heard.silent_seconds, interval):
                    lately.append(heard)
        behind, not_ready = batches_behind(told, lately, quorums), why_not_ready(told, lately, quorums)
        return replace(told, peers=peers, batches_behind=behind, not_ready=not_ready)

    def _link_state(self, replica_id: int) -> str:
        """Return `connected`, or why the link is down."""
        if self._parts.roster.replica(replica_id) is not None:
            return CONNECTED
        dialer = self._dialers.get(replica_id)
        return "has not connected to us" if dialer is None else dialer.failure

    def _refused_handshakes(self) -> list[Refused]:
        """Return the counts of failed handshakes, by reason."""
        return [
            Refused(STRANGERS, reason, count)
            for reason, count in sorted(self._connections.items())
            if reason in _HANDSHAKE_REASONS
        ]


def settings_of(configuration: ClusterConfiguration) -> dict[str, object]:
    """The settings that have to be equal at all members, so that `quorate status` can name those that differ. For
    the addresses and clients, which are many, there is a digest."""
    clients = [client.stated() for client in configuration.clients]
    return {
        **asdict(configuration.settings),
        "service": configuration.service,
        "replicas": _digest_of(configuration.replicas),
        "clients": _digest_of(() if configuration.chain else clients),  # a newcomer may list others
    }


def _suspended_calls(replica: Replica, wall: int) -> Iterator[str]:
    tables = replica.core.tables
    for grant in filter(None, map(tables.access.grant, tables.penalties.rows)):
        for name, ends in tables.penalties.suspensions(grant.public_key, max(tables.time, wall)).items():
            until = datetime.fromtimestamp(ends // 1_000_000, UTC).isoformat()
            yield f"client {grant.name} is suspended from {name} until {until}"


def _dropped_calls(replica: Replica, wall: int) -> Iterator[tuple[str, int]]:
    tables = replica.core.tables
    for key, row in reversed(tables.penalties.rows.items()):
        if (grant := tables.access.grant(key)) is not None and max(tables.time, wall) < row.forgotten_at:
            yield grant.name, row.drops


def _versions_of(service: ObjectsService) -> list[str]:
    """Return the class versions stored on this machine. They are not test-loaded, so one that was copied here may not
    work."""
    if service.versions is None:
        return []
    try:
        return sorted({path.stem for path in service.versions.archive.paths()})
    except OSError:
        return []


def _version_in_force(service: ObjectsService, replica: Replica) -> str | None:
    """The version of the replicated classes that executes the next call. None if the service has no versions, or a
    tentative batch has changed it."""
    if service.active.switched_at > replica.last_executed:
        return None
    return service.version_in_force or service.first_version


def _digest_of(entries: object) -> str:
    return sha256(msgspec.json.encode(entries)).hexdigest()[:16]
