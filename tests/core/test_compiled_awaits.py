"""The native core tells waiting clients the same as Python's rules, at the same time (RO-9)."""

from random import Random

import pytest

from quorate.core.awaits import COMPARED_MAX, KEPT
from quorate.core.ports import Context
from support.core.awaits import shut_out_from, wait_for_another
from support.core.redis_group import RedisGroup, operation
from support.needs import needs_native
from support.samples import long_except

pytestmark = needs_native

QUESTIONS = [*map(operation, (b"GET a", b"GET large", b"LLEN b", b"TTL a", b"SET a 1")), b"no operation"]
WRITES = [b"INCR a", b"RPUSH b x", b"SET other 1", b"APPEND large " + bytes(100_000)]


def history(seed, *, is_compiled):
    draw, group, steps = Random(seed), RedisGroup(is_compiled), []
    for step in range(24):
        for _ in range(draw.choice((0, 1, 3, COMPARED_MAX + 5) if step % 8 == 0 else (0, 1))):
            question = draw.choice(QUESTIONS)
            known = group.replicas[0]._core.service.query(question, Context(b"", 0, b"", 0))
            wait_for_another(group, known or b"", draw.randrange(200), question, draw.randrange(2))
        if step == 20:
            shut_out_from(group, 2, 1)
        group.write(draw.choice(WRITES))
        group.advance(KEPT // 1000 if step == 12 else draw.choice((0, 3, 10)))
        steps.append((len(group.answers), [replica.next_deadline() for replica in group.replicas]))
    return steps, group.answers, [(len(core.awaits), core.incidents) for core in map(group.core, range(4))]


@pytest.mark.parametrize("seed", long_except(range(3), [0]))
def test_both_say_the_same(seed):
    steps, answers, tables = history(seed, is_compiled=True)
    assert {answer.answers for answer in answers} == {(), (None,)}
    assert (steps, answers, tables) == history(seed, is_compiled=False)
