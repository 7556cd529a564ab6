"""The HTTP server of a process that starts, works and gets stuck."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

import pytest

from quorate.errors import ConfigurationError
from quorate.folders.folder import ClusterFolder
from quorate.gateways.traffic import Traffic
from quorate.local.addresses import LOOPBACK
from quorate.messages.report import Disk
from quorate.monitor.endpoint import serving
from quorate.monitor.gateway_metrics import GatewayFacts, GatewayMetrics
from quorate.monitor.pulse import BEAT_SECONDS, LIVE_SECONDS, Pulse
from quorate.monitor.replica_metrics import ReplicaMetrics
from support.scraping import get, value

Run = Callable[[Awaitable[None]], None]


def test_a_replica_that_reads_its_state_is_live_and_not_ready(cluster_folder: ClusterFolder) -> None:
    with serving(ReplicaMetrics(cluster_folder.configuration, 2, Pulse(), Disk), LOOPBACK, 0) as port:
        assert get(port, "/livez") == (200, "ok\n")
        assert get(port, "/readyz?verbose") == (503, "it is starting\n")
        assert value(port, "quorate_working", replica="2") == 0
        assert get(port, "/")[0] == 404


def test_a_replica_that_is_stuck_on_its_disk_still_says_so(cluster_folder: ClusterFolder, run: Run) -> None:
    now = [0.0]
    pulse: Pulse[Any] = Pulse(lambda: now[0])
    pulse.ask = partial(pulse.ask, 0.01)  # type: ignore[method-assign]
    metrics = ReplicaMetrics(cluster_folder.configuration, 0, pulse, lambda: Disk(5, 10, 0.001, 11.0))

    async def scenario() -> None:
        pulse.start(dict)
        with serving(metrics, LOOPBACK, 0) as port:  # nothing is awaited here, so the event loop is stuck
            assert get(port, "/livez")[0] == 200
            now[0] += BEAT_SECONDS + LIVE_SECONDS
            assert get(port, "/livez") == (503, "it has stood still for 10 seconds\n")
            assert get(port, "/readyz") == (503, "its disk hangs\n")
            assert (value(port, "quorate_working"), value(port, "quorate_disk_sync_seconds")) == (0, 11)

    run(scenario())


def test_questions_to_a_stuck_event_loop_do_not_pile_up(run: Run) -> None:
    asked: list[int] = []

    async def scenario() -> None:
        pulse: Pulse[None] = Pulse()
        pulse.start(lambda: asked.append(1))
        for _ in range(100):
            pulse.ask(0)
        await asyncio.sleep(0)
        await asyncio.sleep(0)

    run(scenario())
    assert asked == [1]


def test_a_gateway_has_a_histogram_and_needs_a_quorum(cluster_folder: ClusterFolder, run: Run) -> None:
    traffic = Traffic()
    for seconds in (0.001, 0.001, 0.003, 100):
        traffic.note(seconds)
    metrics = GatewayMetrics(cluster_folder.configuration, "nfs")

    def look() -> None:
        with serving(metrics, LOOPBACK, 0) as port:
            bucket = partial(value, port, "quorate_gateway_command_seconds_bucket", protocol="nfs")
            assert [bucket(le=le) for le in ("0.000512", "0.001024", "33.554432", "+Inf")] == [0, 2, 3, 4]
            assert value(port, "quorate_gateway_connections") is None
            assert get(port, "/readyz") == (503, "it hears from 2 replicas, and needs 3\n")

    async def scenario() -> None:
        metrics.pulse.start(lambda: GatewayFacts(traffic, {0, 2}, {0, 2}, 0))
        await asyncio.to_thread(look)

    run(scenario())


def test_a_port_that_is_taken_is_named(cluster_folder: ClusterFolder) -> None:
    with socket.create_server((LOOPBACK, 0)) as other:
        port = other.getsockname()[1]
        with (
            pytest.raises(ConfigurationError, match=f"--metrics {LOOPBACK}:{port}: .* in use; name another"),
            serving(GatewayMetrics(cluster_folder.configuration, "redis"), LOOPBACK, port),
        ):
            pass
