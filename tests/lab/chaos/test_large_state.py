"""The final check of a large state finds lost writes, and accepts both outcomes of unanswered ones."""

import asyncio

import pytest

from lab.chaos.engine import Engine
from quorate.errors import QuorateError
from quorate.lab.attack.callers import now
from quorate.lab.chaos.large_state import LargeState
from quorate.lab.chaos.workload import DialectCaller
from quorate.redis.lab.dialect import RedisStrings


def state_on(engine):
    return LargeState(DialectCaller(engine, RedisStrings(), 1), 95, 33, 1, print)


@pytest.mark.parametrize("fault", ["", "timeout before", "timeout after", "forget"])
def test_only_lost_writes_are_problems(fault, run):
    engine = Engine(share=0.5)
    state = state_on(engine)

    async def scenario():
        await state.fill()
        engine.fault = fault
        state.start()
        for _ in range(2):
            assert await state.all_served_since(now(), 60, state.patient)
        await state.stop(60)
        engine.is_over = True
        await state.read_all()

    run(scenario())
    assert bool(state.problems) == (fault == "forget")


def test_a_cluster_that_does_not_take_the_entries_ends_the_run():
    with pytest.raises(QuorateError, match="initial entries"):
        asyncio.run(state_on(Engine("timeout before", 1)).fill())
