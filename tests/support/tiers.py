"""A pytest plugin that divides the tests into tiers by their cost, and distributes them among the workers."""

import os
import time
from collections import Counter, defaultdict
from pathlib import Path
from statistics import mean
from zlib import crc32

import pytest

TIERS = ("quick", "full", "long")
ALWAYS_QUICK = ("tests/repository/", "tests/paper/")
COSTS = Path(__file__).parents[1] / "costs.txt"
CHEAP_SECONDS = 0.05
"""Maximum CPU time per case for the quick tier. COSTS lists the test functions that need more."""
CLUSTER_WORKERS = 2
"""Number of workers that run real clusters. More clusters would starve each other on two cores."""
CLUSTER_SECONDS = 5.0
"""Assumed CPU time of a test with real processes that was never measured."""
PARTS = 20
"""Each run of CI takes one of so many parts of the long tier."""


def read_costs():
    rows = (line.split() for line in COSTS.read_text().splitlines() if not line.startswith("#"))
    return {function: float(seconds) for function, seconds in rows}


def function_of(item):
    return f"{item.parent.nodeid}::{item.originalname}"


def tier_of(item, costs):
    if item.get_closest_marker("long"):
        return "long"
    if item.get_closest_marker("quick"):
        return "quick"
    if item.get_closest_marker("processes") or item.get_closest_marker("full"):
        return "full"
    return "quick" if item.nodeid.startswith(ALWAYS_QUICK) or function_of(item) not in costs else "full"


def part_named(digits):
    """The part that a commit's hash, or any hexadecimal number, chooses."""
    return int(digits, 16) % PARTS


def part_of(item):
    """It depends on the name alone, so a part stays the same if only some files are collected."""
    return crc32(item.nodeid.encode()) % PARTS


def pytest_addoption(parser):
    parser.addoption(
        "--part", type=part_named, metavar="HASH", help=f"run one of {PARTS} parts, chosen by a commit's hash"
    )
    parser.addoption("--tier", choices=TIERS, help="run only the tests of `make test`, `test-full` or `test-long`")
    parser.addoption("--record-costs", action="store_true", help="update tests/costs.txt for the tests that pass")


def pytest_configure(config):
    if config.option.record_costs:
        config.pluginmanager.register(CostRecorder())


@pytest.hookimpl(tryfirst=True)  # before xdist reads the groups
def pytest_collection_modifyitems(config, items):
    costs = read_costs()
    tier, part = config.option.tier, config.option.part

    def is_chosen(item):
        return tier in (None, tier_of(item, costs)) and part in (None, part_of(item))

    config.hook.pytest_deselected(items=[item for item in items if not is_chosen(item)])
    items[:] = filter(is_chosen, items)
    if hasattr(config, "workerinput"):
        distribute(items, costs)


def distribute(items, costs):
    """Keep the tests of a file on one worker, so that they share its fixtures. Clusters start first, then the checks
    of the repository, then the costliest files."""
    clusters, others = Counter(), Counter()
    for item in items:
        if item.get_closest_marker("processes"):
            clusters[item.path] += costs.get(function_of(item), CLUSTER_SECONDS)
        else:
            others[item.path] += costs.get(function_of(item), 0)
    loads, workers = [0] * CLUSTER_WORKERS, {}
    for path, seconds in clusters.most_common():
        workers[path] = loads.index(min(loads))
        loads[workers[path]] += seconds
    files = sorted(others, key=lambda path: (path.parent.name != "repository", -others[path]))
    ranks = {path: rank for rank, path in enumerate(files, start=CLUSTER_WORKERS)}

    def group_of(item):
        return (workers if item.get_closest_marker("processes") else ranks)[item.path]

    items.sort(key=group_of)
    for item in items:
        item.add_marker(pytest.mark.xdist_group(str(group_of(item))))


def cpu_seconds():
    """The CPU time of this process and of its children that have ended."""
    times = os.times()
    return time.process_time() + times.children_user + times.children_system


class CostRecorder:
    """Measures each test in its worker, and writes COSTS in the controller."""

    def __init__(self):
        self.started = 0.0
        self.measured = defaultdict(list)
        self.incomplete = set()

    def pytest_runtest_logstart(self):
        self.started = cpu_seconds()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, item, call):
        report = yield
        if call.when == "teardown" and not item.get_closest_marker("long"):
            report.cost = function_of(item), cpu_seconds() - self.started
        return report

    def pytest_runtest_logreport(self, report):
        if not report.passed:
            self.incomplete.add(report.nodeid)
        elif hasattr(report, "cost") and report.nodeid not in self.incomplete:
            function, seconds = report.cost
            self.measured[function].append(seconds)

    def pytest_sessionfinish(self, session):
        if hasattr(session.config, "workerinput"):
            return
        costs = read_costs() | {function: mean(seconds) for function, seconds in self.measured.items()}
        rows = [f"{function} {seconds:.2f}\n" for function, seconds in costs.items() if seconds >= CHEAP_SECONDS]
        COSTS.write_text("# CPU seconds per case. Generated by `pytest --record-costs`.\n" + "".join(sorted(rows)))
