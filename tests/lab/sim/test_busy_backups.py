"""TIMER-5 with backups that are short of CPU."""

import pytest
from msgspec.structs import replace

from quorate import native
from quorate.lab.sim.plan import TraitorPlan
from quorate.lab.sim.random_plans import draw_plan
from quorate.lab.sim.world import World
from support.samples import long_except


@pytest.mark.parametrize("seed", long_except(list(range(20)), [0]))
def test_timer_5_busy_backups_end_no_healthy_view(seed):
    plan = draw_plan(seed, "busy-backups", reads=False, defaults=False)
    outcome = World(replace(plan, rules="compared" if native.is_used else "python")).run()
    assert (outcome.verdicts, outcome.views) == ((), 0)


def test_timer_5_a_busy_backup_does_not_protect_a_slow_primary():
    plan = draw_plan(0, "busy-backups", reads=False, defaults=False)
    traitors = (TraitorPlan(0, ("slow-primary",)),)
    outcome = World(replace(plan, faults=plan.faults[:1], traitors=traitors, safety=30_000_000)).run()
    assert (outcome.verdicts, outcome.views) == ((), 1)
