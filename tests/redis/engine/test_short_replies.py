"""A gateway lets any number of transactions be in progress whose replies cannot be large."""

from __future__ import annotations

from random import Random

import pytest

from quorate.redis.engine.catalogue import COMMANDS
from quorate.redis.engine.limits import LONGEST_NUMBER
from quorate.redis.gateway.scanner import Command
from quorate.redis.gateway.session import Queue
from quorate.redis.gateway.transaction import SHORT_REPLIES, enqueue, may_have_large_reply
from support.redis.random_commands import ALL_TEMPLATES, random_command
from support.redis.subjects import command


def is_large(*commands):
    queue = Queue()
    for words in commands:
        enqueue(queue, Command(words[0].lower().encode(), len(words), command(*words)), 1 << 20)
    return may_have_large_reply(queue)


@pytest.mark.parametrize(
    ("transaction", "expected"),
    [
        ("ZADD unacked_index 1 tag | HSET unacked tag message", False),
        ("INCR n | EXPIRE n 60 | SET get get NX", False),
        ("INCR n | SET a 1 nx get", True),
        ("LRANGE l 0 -1 | DEL l", True),
        ("EVAL script 0", True),
    ],
)
def test_what_counts_as_large(transaction, expected):
    assert is_large(*(each.split() for each in transaction.split("|"))) == expected


def test_what_counts_as_short_is_short(subject):
    assert {name.decode() for name in SHORT_REPLIES} <= set(COMMANDS)
    random = Random(1)
    for family in sorted(ALL_TEMPLATES):
        for _ in range(500):
            words = random_command(random.choice, family)
            reply = subject.ask(*words)
            assert is_large(words) or reply.startswith(b"-") or len(reply) <= LONGEST_NUMBER, words
