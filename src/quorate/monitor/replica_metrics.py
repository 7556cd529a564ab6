"""The metrics of a replica, made of its answer to INSPECT. Labels come from closed sets: never a client, a key or an
address."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from typing import Final

from prometheus_client.metrics_core import Metric

from quorate.config import ClusterConfiguration
from quorate.core.quorum import quorums_of
from quorate.messages.report import CHANGING_VIEW, JOINING, LOST_VOTES, NORMAL, RECOVERING, STRANGERS, Disk, Report
from quorate.monitor.families import Families
from quorate.monitor.pulse import Pulse
from quorate.proofs import observations
from quorate.runtime.health.hearing import is_silent
from quorate.runtime.health.readiness import hangs
from quorate.runtime.queued_output import dropped_lines

_GAUGES: Final = {
    "view": ("view", "The view that it is in, or asks for."),
    "is_primary": ("is_primary", "1 if it is the primary of its view."),
    "sequence_number": ("last_executed", "The last batch that it has executed."),
    "low_watermark": ("low_watermark", "Its stable checkpoint."),
    "batches_behind": ("batches_behind", "How many more batches f + 1 other replicas have executed."),
    "waiting_requests": ("waiting_requests", "Requests that wait to be executed."),
    "stalled_seconds": ("stalled_seconds", "For how long nothing was executed although something waits."),
    "needs_state": ("needs_state", "1 while it has to fetch a checkpoint from the others."),
    "state_format": ("state_format", "The format of the replicated state."),
    "disk_alarm": ("disk_alarm", "1 while the cluster refuses new data, because disks or memory are nearly full."),
    "uptime_seconds": ("uptime_seconds", "Time since it started, restarted itself, or entered its configuration."),
    "access_table_percent": ("access_percent", "How full the table of clients is."),
    "client_links": ("client_links", "Open connections of clients."),
}
_COUNTERS: Final = {
    "view_changes": ("view_changes", "Views that it has left."),
    "hand_overs": ("hand_overs", "Views that it has left because the primary stepped down while nothing was late."),
    "dropped_frames": ("dropped_frames", "Messages that found no open link, or a full queue."),
    "throttled_messages": ("throttled_messages", "Messages of heavy clients that it has held back."),
    "turns": ("turns", "Turns of the protocol, if it has the native extension."),
    "native_turns": ("native_turns", "Turns that needed none of Python's rules."),
}
"""The report field and help text of each metric."""
_CONDITIONS: Final = {
    "storage_trouble": ("storage-trouble", "1 while its disk refuses writes."),
    "state_differs": ("states-differ", "1 while it sees replicas sign different states."),
    "clock_behind": ("agreed-time-ahead", "1 while the agreed time is seconds ahead of its clock."),
    "invariant_broken": ("invariant-broken", "1 while an invariant of the protocol does not hold."),
}
"""The log event and help text of each condition metric."""


class ReplicaMetrics:
    """A replica's metrics and readiness, for `monitor.endpoint`."""

    def __init__(
        self, configuration: ClusterConfiguration, replica_id: int, pulse: Pulse[Report], disk: Callable[[], Disk]
    ) -> None:
        self.pulse: Final = pulse
        self._configuration = configuration
        self._replica_id, self._replica_count = replica_id, configuration.replica_count
        self._disk = disk

    def why_not_ready(self) -> str | None:
        """Return why the replica is not ready, or None if it votes with a quorum and has caught up."""
        report = self.pulse.ask()
        if report is None and hangs(self._disk()):
            return "its disk hangs"
        if report is None:
            return "it does not answer in time" if self.pulse.has_started else "it is starting"
        return report.not_ready

    def collect(self) -> list[Metric]:
        """Return the metrics. If the event loop is unresponsive, omit those that need it."""
        report = self.pulse.ask()
        if report is not None:  # a reconfiguration may have changed the id and count
            self._replica_id, self._replica_count = report.replica_id, report.replica_count
        families = Families(self._configuration, replica=str(self._replica_id))
        families.counter("output_dropped_lines", "Lines of output dropped because nobody read them.", dropped_lines())
        quorums = quorums_of(self._replica_count)
        families.gauge("replicas", "How many replicas the cluster has.", quorums.replica_count)
        families.gauge("quorum", "How many replicas make a quorum.", quorums.quorum)
        is_working = report is not None and report.not_ready is None
        families.gauge("working", "1 if it votes with a quorum, and has caught up; as /readyz.", is_working)
        families.gauge("standstill_seconds", "By how much its event loop is late.", self.pulse.standstill)
        _add_disk(families, self._disk())
        if report is not None:
            _add_standing(families, report)
            _add_trouble(families, report)
            if report.certificate_expires is not None:
                families.certificate(report.certificate_expires, report.certificate_refused is not None)
            self._add_links(families, report)
            _add_suspects(families, report)
        return families.all()

    def _add_links(self, families: Families, report: Report) -> None:
        interval = int(report.settings["status_interval_ms"])
        for peer in report.links:
            heard = (report.peers or {}).get(peer)
            is_up = heard is not None and not is_silent(heard.silent_seconds, interval)
            families.gauge("link_up", "1 if it is connected to the peer, and hears it.", is_up, peer=peer)
            seconds = None if heard is None else heard.round_trip_seconds
            families.gauge("link_round_trip_seconds", "The shortest recent round trip of TCP.", seconds, peer=peer)


def _add_disk(families: Families, disk: Disk) -> None:
    families.gauge("disk_free_bytes", "Free space on the replica's disk.", disk.free_bytes)
    families.gauge("disk_size_bytes", "Size of the replica's disk.", disk.size_bytes)
    families.gauge("disk_room_bytes", "Disk space left for the state, excluding the reserve.", disk.room_bytes)
    families.gauge("disk_promised_bytes", "Additional disk space needed to fill all volumes.", disk.promised_bytes)
    seconds = None if disk.sync_seconds is None else max(disk.sync_seconds, disk.waiting_seconds)
    text = "How long a test write takes to reach the disk: the median of a minute, or the one that hangs."
    families.gauge("disk_sync_seconds", text, seconds)


def _add_standing(families: Families, report: Report) -> None:
    text = "Its version of Quorate, and whether its core is compiled."
    families.gauge("build_info", text, 1, version=report.version or "", core=report.core or "")
    for status in (NORMAL, CHANGING_VIEW, RECOVERING, LOST_VOTES, JOINING):
        families.gauge("status", "1 for its present status.", report.status == status, status=status)
    for name, (field, text) in _GAUGES.items():
        families.gauge(name, text, getattr(report, field))
    families.gauge("clock_timestamp_seconds", "The time on the replica's clock.", (report.clock_us or 0) / 1e6)
    if (memory := report.memory) is not None:
        families.gauge("memory_limit_bytes", "The memory that the replica may use.", memory.limit_bytes)
        families.gauge("memory_room_bytes", "By how much the state may still grow in memory.", memory.room_bytes)
    for name, (field, text) in _COUNTERS.items():
        families.counter(name, text, getattr(report, field))


def _add_trouble(families: Families, report: Report) -> None:
    for name, (event, text) in _CONDITIONS.items():
        families.gauge(name, text, event in report.conditions)
    families.gauge("service_trouble", "1 while it is stopped by its service.", report.service_trouble is not None)
    if report.crashes is not None:
        families.gauge("recent_crashes", "Starts after a crash within 15 minutes.", report.crashes.count)
        families.gauge("crashed_size_bytes", "The size of the process at its last crash.", report.crashes.size_bytes)
    dropped, suspended = sum((report.dropped_calls or {}).values()), [*report.suspended_calls, *report.suspended_timers]
    families.gauge("dropped_calls", "Dropped calls that still count against their keys.", dropped)
    families.gauge("suspensions", "Methods that are suspended for a key, or whose timers are.", len(suspended))
    text = "Timers that have raised or were dropped."
    for method, exception, count in report.failed_timers or [("", "", 0)]:
        families.gauge("failed_timers", text, count, method=method, exception=exception)
    text = "What it noticed that correct members do not send, and damage to its files."
    families.counter("incidents", text, sum(report.incidents.values()))
    senders = {f"replica {peer}": peer for peer in report.links} | {STRANGERS: STRANGERS}
    refused = Counter(dict.fromkeys((*senders.values(), "clients"), 0))
    for refusal in report.refused:
        refused[senders.get(refusal.peer, "clients")] += refusal.count
    for peer, count in refused.items():
        families.counter("refused", "Messages and handshakes that it refused, by sender.", count, peer=peer)


def _add_suspects(families: Families, report: Report) -> None:
    families.gauge("evidence", "Pieces of evidence against replicas that it keeps.", len(report.evidence))
    for peer in report.links:
        refuses = observations.refuses(report, int(peer), observations.changes_keys(report))
        families.gauge("peer_refused", "1 if it has refused many of the peer's own messages.", refuses, peer=peer)
        clients = len(observations.complainants(report, int(peer)))
        families.gauge("peer_outvoted", "Client keys that say that they outvote the peer.", clients, peer=peer)
