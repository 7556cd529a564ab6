"""Replicas with compiled rules answer READs as Python's do, in the same order."""

from __future__ import annotations

import pytest

from quorate.messages.reads import READ_OPERATIONS_MAX
from support.core.redis_group import RedisGroup, operation
from support.needs import needs_native
from support.peak_memory import megabytes_needed_by

pytestmark = needs_native


GET = operation(b"GET name")


def answers_of(is_compiled: bool) -> list[object]:
    """What replicas say when clients read in many ways."""
    group = RedisGroup(is_compiled)
    group.write(b"SET name quorate", b"HSET hash field value", b"SET large " + 100_000 * b"x")
    group.ask((0, (GET,)), (0, (GET, operation(b"HGET hash field"))), (1, (GET,)), (0, (operation(b"GET nothing"),)))
    group.ask((0, (GET,)), (1, (operation(b"HGETALL hash"),)), (0, (GET,)))  # the second needs Python
    group.ask((0, (operation(b"SET name other"),)), (0, (operation(b"GET"),)), (0, (b"no operation",)))
    group.ask(*[(number % 2, (GET,)) for number in range(100)])
    group.ask((0, READ_OPERATIONS_MAX * (GET,)), (0, (GET,)), (1, (GET,)))
    group.ask(*[(0, (operation(b"GET large"),)) for _ in range(4)], (1, (GET,)))  # more than one turn answers
    group.advance(50)
    return [*group.answers, *group.sent]


def test_both_give_the_same_answers():
    answers = answers_of(is_compiled=True)
    assert len(answers) > 4 * 115
    assert answers == answers_of(is_compiled=False)


@pytest.mark.parametrize("is_compiled", [False, True])
def test_a_read_waits_until_what_was_executed_is_committed(is_compiled):
    """RO-2: the others might never have seen the new value."""
    group = RedisGroup(is_compiled, holds_commits=True)
    group.write(b"SET name old")
    group.advance(50)
    group.reaches = lambda sender, receiver, message: type(message).__name__ != "Commit"
    group.write(b"SET name new")
    group.ask((0, (GET,)))
    assert not group.answers
    group.reaches = lambda sender, receiver, message: True
    group.advance(2000)
    assert [reply.answers[0].result for reply in group.answers] == 4 * [b"$3\r\nnew\r\n"]


@pytest.mark.parametrize("is_compiled", [False, True])
def test_a_read_is_not_answered_further_once_its_results_have_no_room(is_compiled):
    """RO-8: all results of this READ would have 512 MB."""
    group = RedisGroup(is_compiled)
    group.write(b"SET name " + 1_000_000 * b"x")
    assert megabytes_needed_by(lambda: group.ask((0, READ_OPERATIONS_MAX * (GET,)))) < 100
    assert [sum(answer is not None for answer in reply.answers) for reply in group.answers] == 4 * [0]
