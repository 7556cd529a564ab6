"""Clusters of real processes. Whatever a test does, its processes end with it."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from end_to_end.calling import Caller
from quorate.local.addresses import free_ports
from support.clusters import Helpers, RunningCluster, create_for_up

Start = Callable[..., RunningCluster]
SETTINGS = {"view_change_timeout_ms": 3000}
"""With the default timeout, a busy machine causes view changes that the test does not expect."""


def _starter(folder: Path, request: pytest.FixtureRequest) -> Iterator[Start]:
    marker = request.node.get_closest_marker("cluster_settings")
    settings = SETTINGS | (marker.kwargs if marker else {})
    running: list[RunningCluster] = []

    def start(
        *options: str, with_redis: bool = True, directory: Path | None = None, with_metrics: bool = False
    ) -> RunningCluster:
        port = free_ports(1)[0] if with_redis else None
        place = directory or folder / f"cluster-{len(running)}"
        if not (place.exists() or "--lab" in options or request.node.get_closest_marker("default_settings")):
            create_for_up(place, options, **settings)
        cluster = RunningCluster(place, *options, redis_port=port, with_metrics=with_metrics)
        running.append(cluster)
        return cluster

    yield start
    for cluster in running:
        cluster.destroy()
    for cluster in running:  # a replica goes on in Python after a panic, so its test may have passed all the same
        assert not re.search(r"attempt to \w+ with overflow", cluster.output), cluster.output


@pytest.fixture
def start_cluster(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Start]:
    """Starts clusters that end with the test."""
    yield from _starter(tmp_path, request)


@pytest.fixture(scope="module")
def shared_cluster(
    tmp_path_factory: pytest.TempPathFactory, request: pytest.FixtureRequest
) -> Iterator[RunningCluster]:
    """A cluster of four with a gateway, for tests that leave it whole."""
    starter = _starter(tmp_path_factory.mktemp("shared"), request)
    yield next(starter)("--replicas", "4").wait_until_up()
    next(starter, None)


@pytest.fixture
def helpers() -> Iterator[Helpers]:
    """Ends the commands that the test started in the background."""
    helpers = Helpers()
    yield helpers
    for process in helpers.background:
        process.kill()
        process.wait()


@pytest.fixture
def callers() -> Iterator[list[Caller]]:
    """Client processes that end with the test."""
    started: list[Caller] = []
    yield started
    for caller in started:
        caller.destroy()
