"""Fixtures for the whole suite."""

from __future__ import annotations

import asyncio
import os
import warnings
from collections.abc import Awaitable, Callable
from compileall import compile_dir
from pathlib import Path
from typing import Final

import pytest
import uvloop
from hypothesis import settings

import quorate
from quorate import native
from quorate.config import Settings
from quorate.folders.folder import ClusterFolder, create_cluster

settings.register_profile("quorate", deadline=None)
settings.load_profile("quorate")
"""How long an example takes says how busy the machine is, not whether it is right."""
SECONDS: Final = 300
"""The time limit of a test, with its fixtures. It is for tests that hang, so it has room for a busy machine. Those that
are marked as slow or long have four times as much."""


def pytest_configure(config: pytest.Config) -> None:
    """Refuse to skip the tests of the native extension unasked.

    Compile Quorate once, also where PYTHONDONTWRITEBYTECODE is set. Otherwise each of the hundreds of processes that
    the tests start would do it again, which takes half of its start."""
    if not native.is_used and os.environ.get("QUORATE_NATIVE") != "0":
        raise pytest.UsageError(
            f"the tests need the native extension, and {native.why_not}; "
            "`make native-checked` builds it, and QUORATE_NATIVE=0 tests without it"
        )
    if not hasattr(config, "workerinput"):
        compile_dir(Path(quorate.__file__).parent, quiet=2)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Tests that start a real cluster share one worker: a cluster for each worker would overload the machine.
    Long tests come first, so that none is left alone at the end."""
    items.sort(key=lambda item: item.get_closest_marker("slow") is None)
    for item in items:
        takes_long = item.get_closest_marker("slow") or item.get_closest_marker("long")
        item.add_marker(pytest.mark.timeout(4 * SECONDS if takes_long else SECONDS))  # a test's own one comes first
        if item.get_closest_marker("processes"):
            item.add_marker(pytest.mark.xdist_group("processes"))


@pytest.fixture
def cluster_folder(tmp_path: Path) -> ClusterFolder:
    """The folders of a new cluster of four; nothing listens on its ports."""
    return create_cluster(
        tmp_path / "cluster", [("127.0.0.1", 7100 + index) for index in range(4)], "redis", Settings()
    )


@pytest.fixture
def new_loop() -> Callable[[], asyncio.AbstractEventLoop]:
    """Makes the event loop of `run`."""
    return uvloop.new_event_loop


@pytest.fixture
def run(new_loop: Callable[[], asyncio.AbstractEventLoop]) -> Callable[[Awaitable[None]], None]:
    """Runs a coroutine, with a time limit."""

    def run_it(scenario: Awaitable[None]) -> None:
        async def limited() -> None:
            async with asyncio.timeout(20):
                await scenario

        with asyncio.Runner(loop_factory=new_loop) as runner:
            try:
                runner.run(limited())
            except BaseException:
                # What a failed test leaves open: closing uvloop would stop half-way at the warning, and hang.
                warnings.simplefilter("ignore", ResourceWarning)
                raise

    return run_it
