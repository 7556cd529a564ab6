"""LINK-11, on an event loop whose clock jumps to the next timer."""

import asyncio
import selectors
from contextlib import suppress
from math import inf

import pytest

from quorate.client.large_answers import SECONDS_MAX, LargeAnswers

SECONDS = 2


class JumpingLoop(asyncio.SelectorEventLoop):
    now = 0.0

    def __init__(self):
        super().__init__(selector := selectors.SelectSelector())
        selector.select = self._jump

    def _jump(self, timeout):
        self.now += timeout
        return []

    def time(self):
        return self.now


def waits(*rounds, silent=()):
    """In each round all four replicas are asked, and their answers take so long. Returns the waits of the last."""

    async def ask(answers, replica, seconds):
        began = loop.time()
        with suppress(TimeoutError):
            async with answers.timeout(replica, SECONDS):
                await asyncio.sleep(min(seconds, 1000))
        return round(loop.time() - began, 3)

    async def play():
        answers = LargeAnswers(4, lambda replica: 0 if replica in silent else int(1000 * loop.time()))
        return [await asyncio.gather(*(ask(answers, *each) for each in enumerate(times))) for times in rounds][-1]

    with asyncio.Runner(loop_factory=JumpingLoop) as runner:
        loop = runner.get_loop()
        return runner.run(play())


@pytest.mark.parametrize("before", [[0.3] * 4, [5] * 4], ids=["a long line", "a narrow line"])
def test_link_11_an_answer_that_is_arriving_is_waited_for(before):
    assert waits(before, [3, 5, 7, 27]) == [3, 5, 7, 27]


def test_link_11_silence_earns_nothing():
    assert waits([5] * 4, [5, 5, 5, inf], silent=[3]) == [5, 5, 5, SECONDS]


@pytest.mark.parametrize(("usual", "most"), [(0.02, SECONDS), (0.49, 8), (9, SECONDS_MAX)])
def test_link_11_a_liar_that_keeps_sending_gains_only_what_the_others_need(usual, most):
    assert waits(*[[usual, usual, usual, inf]] * 3)[3] == most


def test_link_11_a_slow_time_is_forgotten():
    assert waits([9] * 4, *[[0.02] * 4] * 10, [0.02, 0.02, 0.02, inf])[3] == SECONDS
