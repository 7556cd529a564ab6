"""SESS-2 and SESS-3 with simulated processes that share a key."""

import pytest
from msgspec.structs import replace

from quorate import native
from quorate.core.sessions import SessionHistory
from quorate.lab.sim.random_plans import draw_plan
from quorate.lab.sim.world import World
from support.samples import long_except


@pytest.mark.parametrize("seed", long_except(list(range(10)), [0]))
def test_requests_of_expired_sessions_are_executed_once(seed):
    plan = draw_plan(seed, "shared-key", reads=False)
    outcome = World(replace(plan, rules="compared" if native.is_used else "python")).run()
    assert outcome.verdicts == ()
    assert outcome.happened["request sent again after its session expired"]


def test_a_retry_after_every_closed_session_would_execute_twice(monkeypatch):
    monkeypatch.setattr(SessionHistory, "was_never_executed", lambda *_: True)
    assert "exactly once" in str(World(draw_plan(0, "shared-key", reads=False)).run().verdicts)
