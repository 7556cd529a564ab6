"""Switches that enable or disable optimisations in a plan, overriding the seed's choice."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from random import Random
from typing import Any, Final

from msgspec.structs import replace

from quorate.config import OPERATION_WORK_MS
from quorate.errors import ConfigurationError
from quorate.lab.sim.plan import Plan

EARLY_SHARE: Final = 0.7
"""Fraction of runs with early proposals. The others follow the paper, as older clusters do."""
SMALL_BUDGET_SHARE: Final = 0.5
"""Fraction of the runs with random settings that get a small execution budget per request."""

OFF: Final[Mapping[str, Mapping[str, Any]]] = {
    "tentative-execution": {"tentative_execution": False},
    "piggybacked-commits": {"commit_delay_ms": 0},
    "digest-replies": {"digest_replies": False},
    "separate-transmission": {"separate_requests": False},
    "early-proposals": {"early_proposals": False},
    "small-budgets": {"operation_work_ms": OPERATION_WORK_MS},
    "read-only-path": {"read_only_path": False},
    "pace-of-primary": {"slow_primary_factor": 0},
    "batching": {"batch_requests_max": 1},
    "request-macs": {"request_authentication": "signature"},
    "replica-macs": {"replica_authentication": "signature"},
}
"""Maps each feature switch to the settings that disable it."""


def check_switches(names: Sequence[str]) -> None:
    """Raise ConfigurationError if there is no such switch."""
    for name in names:
        if name not in OFF:
            raise ConfigurationError(f"--without {name}: there is no such switch; there are {', '.join(OFF)}")


def with_early_proposals(plan: Plan, random: Random) -> Plan:
    """Enable early proposals in the plan. Its reconfigurations may toggle them."""
    changes = tuple(
        replace(change, settings=change.settings | {"early_proposals": random.random() < 0.5})
        for change in plan.changes
    )
    return replace(plan, settings=replace(plan.settings, early_proposals=True), changes=changes)


def with_small_budgets(plan: Plan, random: Random) -> Plan:
    """Return the plan with an execution budget so small that requests exceed it (EXEC-3).

    Each of the plan's reconfigurations sets a new random budget.
    """
    changes = tuple(
        replace(change, settings=change.settings | {"operation_work_ms": random.choice((1, 2, OPERATION_WORK_MS))})
        for change in plan.changes
    )
    return replace(plan, settings=replace(plan.settings, operation_work_ms=random.choice((1, 2))), changes=changes)


def without(plan: Plan, names: Sequence[str]) -> Plan:
    """Disable these switches in the plan and its reconfigurations."""
    off = {setting: value for name in names for setting, value in OFF[name].items()}
    changes = tuple(
        replace(change, settings={name: value for name, value in change.settings.items() if name not in off})
        for change in plan.changes
    )
    return replace(plan, settings=replace(plan.settings, **off), changes=changes)
