"""The pytest plugin with the `quorate_cluster` fixture. Imports are lazy, as pytest loads it in every run."""

from __future__ import annotations

import sys
import warnings
from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from quorate.testing import LocalCluster

_REMEDY = "replicas would diverge. Keep the value in a field, or pass it as an argument"
_CLUSTER = "_quorate_cluster"


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add `--quorate-determinism`."""
    parser.getgroup("quorate").addoption(
        "--quorate-determinism",
        choices=("warn", "error", "off"),
        default="error",
        help="What to do if a call on quorate_cluster differs when it is executed twice. Default: error. "
        "Unless it is off, classes that `quorate up` refuses fail the test.",
    )


@pytest.hookimpl(trylast=True)
def pytest_runtest_call(item: pytest.Item) -> None:
    """Look for non-determinism once the test has passed, while its fixtures are still in place."""
    mode = item.config.getoption("quorate_determinism")
    cluster = getattr(item, _CLUSTER, None)
    if cluster is None or mode == "off":
        return
    if mistakes := cluster.clock.service.find_mistakes():
        pytest.fail("\n".join(["`quorate up` would refuse these classes:", *mistakes]), pytrace=False)
    problems = [f"{difference}: {_REMEDY}" for difference in cluster.find_nondeterminism()]
    if problems and mode == "error":
        pytest.fail("\n".join(problems), pytrace=False)
    file, line, _ = item.location
    with warnings.catch_warnings(action="always"):  # only the option above fails a test, not `-W error`
        for problem in problems:
            warnings.warn_explicit(problem, RuntimeWarning, file, (line or 0) + 1)


def pytest_runtest_teardown() -> None:
    """Restore the standard library, which stays patched if a test has run a service without the fixture."""
    if (module := sys.modules.get("quorate.objects.determinism.agreed_values")) is not None:
        module.PATCHES.remove()


@pytest.fixture
def quorate_cluster(request: pytest.FixtureRequest) -> Iterator[LocalCluster]:
    """A new, empty `quorate.testing.LocalCluster`: a cluster inside this process, whose clock the test moves."""
    from quorate.testing import LocalCluster

    setattr(request.node, _CLUSTER, cluster := LocalCluster())
    yield cluster
    delattr(request.node, _CLUSTER)
