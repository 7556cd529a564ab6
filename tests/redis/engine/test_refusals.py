"""A command that answers with an error has changed nothing. Clients rely on it: they try again, or ask for less."""

from __future__ import annotations

from random import Random
from typing import Any

import pytest

from quorate.redis.engine import RedisService
from quorate.redis.engine.limits import Limits
from support.redis.random_commands import ALL_TEMPLATES, random_command

ROOM = 48
"""All replies to one operation may have so many bytes: enough for a number or an id."""
COMMANDS_OF_A_FAMILY = 2000


def _contents(service: RedisService, number: int) -> list[bytes]:
    """A digest of each database: all keys with their values, deadlines and versions."""
    digests = []
    for database in service._keyspace.databases:
        digests.append(database.table.checkpoint(number))
        database.table.release([])
    return digests


@pytest.mark.parametrize("family", ALL_TEMPLATES)
def test_a_command_that_is_refused_has_changed_nothing(
    family: str, new_subject: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Whether its arguments are wrong, or its reply has no room."""
    monkeypatch.setattr("quorate.redis.engine.interpreter.LONGEST_NUMBER", 0)
    choose = Random(family).choice
    subject = new_subject()
    subject.service = RedisService(Limits(largest_reply=ROOM))
    contents = _contents(subject.service, 0)
    wrong = set()
    for number in range(1, COMMANDS_OF_A_FAMILY):
        words = random_command(choose, family)
        reply = subject.ask(*[word.encode("latin-1") for word in words])
        before, contents = contents, _contents(subject.service, number)
        if contents != before and reply.startswith(b"-"):
            wrong.add(f"{words[0]}: {reply!r}")
    assert wrong == set()
