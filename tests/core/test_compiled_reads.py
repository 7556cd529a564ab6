"""Replicas with compiled rules answer READs as Python's do, in the same order."""

from __future__ import annotations

import pytest

from quorate.core import reads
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
    group.ask(*[(client, 300 * (GET,)) for client in (0, 0, 0, 0, 1, 1, 1)])
    group.ask((1, (GET,)), (0, 2 * (operation(b"GET large"),)), (1, 2 * (operation(b"GET large"),)))  # behind the rest
    group.advance(50)
    return [*group.answers, *group.sent]


def test_both_give_the_same_answers():
    answers = answers_of(is_compiled=True)
    assert len(answers) > 4 * 115
    assert answers == answers_of(is_compiled=False)


@pytest.mark.parametrize(("count", "size"), [(READ_OPERATIONS_MAX // 2, 1), (1, 200_000)])
def test_reads_that_are_too_much_for_one_turn_need_no_python(count, size, monkeypatch):
    group = RedisGroup(is_compiled=True)
    group.write(b"SET name " + size * b"x")
    monkeypatch.setattr("support.core.group.NATIVE_TURNS", 1000)
    monkeypatch.setattr(reads, "answer", lambda *_: pytest.fail("Python has answered"))
    group.ask(*3 * [(0, count * (GET,))])
    assert len(group.answers) == 4 * 2
    group.advance(10)
    assert len(group.answers) == 4 * 3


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
