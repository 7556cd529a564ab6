"""The metrics of a gateway."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Final, NamedTuple

from prometheus_client.metrics_core import Metric

import quorate
from quorate.config import ClusterConfiguration
from quorate.core.quorum import quorums_of
from quorate.gateways.traffic import Traffic
from quorate.monitor.families import Families
from quorate.monitor.pulse import Pulse
from quorate.runtime.queued_output import dropped_lines

_DIGITS: Final = range(4, 26)
"""Base-2 exponents of the latency buckets' upper bounds, in microseconds: 16 microseconds to 34 seconds."""


class CertificateFacts(NamedTuple):
    """The status of the TLS certificates that a gateway uses towards the replicas, or towards its own clients."""

    purpose: str
    """`cluster` for connections to the replicas, or `listener` for connections from the gateway's clients."""
    expires: int
    """The earliest expiry, in seconds since 1970."""
    is_refused: bool


class GatewayFacts(NamedTuple):
    """A snapshot of a gateway's status."""

    traffic: Traffic
    heard: Collection[int]
    """The replicas that are connected, and answer."""
    voting: Collection[int]
    """The answering replicas that can vote."""
    waiting_operations: int
    certificates: Sequence[CertificateFacts] = ()
    replica_count: int | None = None
    """The current number of replicas. None means the number at startup."""
    outvoted: Mapping[int, int] = {}


class GatewayMetrics:
    """A gateway's metrics and readiness, for `monitor.endpoint`."""

    def __init__(self, configuration: ClusterConfiguration, protocol: str) -> None:
        self.pulse: Final[Pulse[GatewayFacts]] = Pulse()
        self._configuration = configuration
        self._protocol = protocol

    def why_not_ready(self) -> str | None:
        """Return why the gateway is not ready, or None if it is listening and reaches a voting quorum."""
        return self._why_not(self.pulse.ask())

    def _why_not(self, facts: GatewayFacts | None) -> str | None:
        if facts is None:
            return "it does not answer in time" if self.pulse.has_started else "it is starting"
        heard, voting, needed = len(facts.heard), len(facts.voting), quorums_of(self._replica_count(facts)).quorum
        if heard < needed:
            return f"it hears from {heard} replicas, and needs {needed}"
        return f"of the replicas that it hears {voting} vote, and it needs {needed}" if voting < needed else None

    def _replica_count(self, facts: GatewayFacts) -> int:
        return facts.replica_count or self._configuration.replica_count

    def collect(self) -> list[Metric]:
        """Return the metrics. If the event loop is unresponsive, omit those that need it."""
        facts = self.pulse.ask()
        families = Families(self._configuration, protocol=self._protocol)
        families.counter("output_dropped_lines", "Lines of output dropped because nobody read them.", dropped_lines())
        families.gauge("gateway_build_info", "Its version of Quorate.", 1, version=quorate.__version__)
        families.gauge("gateway_ready", "1 if it hears a quorum that votes; as /readyz.", self._why_not(facts) is None)
        if facts is not None:
            families.gauge("gateway_connected_replicas", "Replicas that it is connected to.", len(facts.heard))
            for peer in range(self._replica_count(facts)):
                families.gauge("gateway_link_up", "1 if it hears that replica.", peer in facts.heard, peer=str(peer))
                text = "Sampled requests in which a quorum has outvoted that replica's answer."
                families.counter("gateway_outvoted", text, facts.outvoted.get(peer, 0), peer=str(peer))
            families.gauge("gateway_waiting_operations", "Operations that wait to be sent.", facts.waiting_operations)
            _add_traffic(families, facts.traffic)
            for purpose, expires, is_refused in facts.certificates:
                families.certificate(expires, is_refused, certificate=purpose)
        return families.all()


def _add_traffic(families: Families, traffic: Traffic) -> None:
    families.gauge("gateway_connections", "Open connections of Redis or HTTP clients.", traffic.connections)
    families.counter("gateway_commands", "Commands, NFS calls or HTTP requests.", traffic.commands)
    families.counter("gateway_errors", "Redis commands or HTTP requests that got an error.", traffic.errors)
    families.counter("gateway_timeouts", "Commands to which the cluster gave no answer.", traffic.timeouts)
    at_most = {(1 << digits) / 1e6: sum(traffic.sizes[: digits + 1]) for digits in _DIGITS}
    text = "How long commands took. Those of a pipeline each count an equal part of its time."
    families.histogram("gateway_command_seconds", text, at_most, traffic.commands, traffic.seconds)
