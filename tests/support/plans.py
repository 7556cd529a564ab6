"""A plan for simulated worlds."""

from __future__ import annotations

from quorate.config import Settings
from quorate.lab.sim.plan import ClientPlan, NetworkPlan, Plan
from quorate.lab.sim.switches import without

PLAN = Plan(
    seed=1,
    profile="by hand",
    replicas=4,
    settings=Settings(
        checkpoint_interval=4,
        request_authentication="mac",
        view_change_timeout_ms=50,
        view_change_timeout_max_ms=400,
        status_interval_ms=20,
    ),
    network=NetworkPlan(),
    clients=(ClientPlan(requests=5), ClientPlan(requests=5)),
    safety=500_000,
    liveness=3_000_000,
)


def in_papers_form(plan: Plan) -> Plan:
    """The world that a seed gave when it found a defect, before there were early proposals and small budgets."""
    return without(plan, ["early-proposals", "small-budgets"])
