"""Fixtures for the whole suite."""

from __future__ import annotations

import asyncio
import gc
import os
import sys
import warnings
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from compileall import compile_dir
from pathlib import Path
from types import BuiltinFunctionType, ModuleType
from typing import Final

import pytest
import uvloop
from hypothesis import settings

import quorate
from quorate import native
from quorate.config import Settings
from quorate.folders.creation import create_cluster
from quorate.folders.folder import ClusterFolder
from quorate.objects.code.modules import Modules
from quorate.objects.determinism import agreed_values, interception
from support.deadlines import scaled

pytest_plugins = ["support.tiers", "support.forking"]
pytest.register_assert_rewrite("support.clusters", "support.core", "support.members", "support.redis.replies")

settings.register_profile("quorate", deadline=None)
settings.load_profile("quorate")
"""How long an example takes says how busy the machine is, not whether it is right."""
SECONDS: Final = 100
"""The time limit of a test, with its fixtures. It is for tests that hang, so it has room for a busy machine. Those that
are marked as slow or long have four times as much."""


def pytest_configure(config: pytest.Config) -> None:
    """Refuse to skip the tests of the native extension unasked.

    Compile Quorate once, also where PYTHONDONTWRITEBYTECODE is set. Otherwise each of the hundreds of processes that
    the tests start would do it again, which takes half of its start."""
    if not native.is_used and os.environ.get("QUORATE_NATIVE") != "0":
        raise pytest.UsageError(
            f"the tests need the native extension, and {native.why_not}; "
            "`make native` builds it, and QUORATE_NATIVE=0 tests without it"
        )
    os.environ.pop("QUORATE_DIR", None)  # it would name a cluster of the developer
    if not hasattr(config, "workerinput"):
        compile_dir(Path(quorate.__file__).parent, quiet=2)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Iterator[None]:
    """The collected tests live to the end, so the garbage collector need not scan them again and again."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.collect()
        gc.freeze()
        gc.enable()


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    usual, long = pytest.mark.timeout(scaled(SECONDS)), pytest.mark.timeout(scaled(4 * SECONDS))
    for item in items:
        takes_long = item.get_closest_marker("slow") or item.get_closest_marker("long")
        item.add_marker(long if takes_long else usual)  # a test's own limit comes first


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """One line for each reason to skip. pytest would print one for each test."""
    skipped = terminalreporter.stats.get("skipped", [])
    for reason, count in Counter(report.longrepr[2].removeprefix("Skipped: ") for report in skipped).most_common():
        terminalreporter.line(f"{count:5} skipped: {reason}", yellow=True)


@pytest.fixture(scope="module", autouse=True)
def without_temporary_modules(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Forget the modules that a file's tests have written, and their finder: other files use the same names."""
    yield
    sys.meta_path[:] = [finder for finder in sys.meta_path if not isinstance(finder, Modules)]
    temporary = str(tmp_path_factory.getbasetemp())
    for name, module in list(sys.modules.items()):
        if isinstance(module, ModuleType) and str(vars(module).get("__file__")).startswith(temporary):
            del sys.modules[name]


@pytest.fixture(scope="module", autouse=True)
def short_searches_of_the_heap() -> Iterator[None]:
    """After an import, the next call of a replicated method searches the whole heap for clocks, and most tests of
    classes import a module. So what exists at a file's first search is frozen, and searched only then."""
    old: list[BuiltinFunctionType] | None = None

    def search(*classes: type) -> list[BuiltinFunctionType]:
        nonlocal old
        if old is None:
            gc.collect()
            gc.freeze()
            old = interception.bound_builtins(*classes)
        return old + [one for one in gc.get_referrers(*classes) if type(one) is BuiltinFunctionType]

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(agreed_values, "bound_builtins", search)
        yield


@pytest.fixture
def cluster_folder(tmp_path: Path) -> ClusterFolder:
    """The folders of a new cluster of four; nothing listens on its ports."""
    return create_cluster(
        tmp_path / "cluster", [("127.0.0.1", 7100 + index) for index in range(4)], "redis", Settings()
    )


@pytest.fixture
def replicas_in_process(monkeypatch: pytest.MonkeyPatch) -> None:
    """Allows a replay of a user's service in this process, whose hash seed the test's replicas share."""
    monkeypatch.setattr("quorate.backup.replay.lacks_hash_seed", lambda service: False)


@pytest.fixture
def new_loop() -> Callable[[], asyncio.AbstractEventLoop]:
    """Makes the event loop of `run`."""
    return uvloop.new_event_loop


@pytest.fixture
def run(new_loop: Callable[[], asyncio.AbstractEventLoop]) -> Callable[[Awaitable[None]], None]:
    """Runs a coroutine, with a time limit."""

    def run_it(scenario: Awaitable[None]) -> None:
        async def limited() -> None:
            async with asyncio.timeout(scaled(20)):
                await scenario

        with asyncio.Runner(loop_factory=new_loop) as runner:
            try:
                runner.run(limited())
            except BaseException:
                # What a failed test leaves open: closing uvloop would stop half-way at the warning, and hang.
                warnings.simplefilter("ignore", ResourceWarning)
                raise

    return run_it
