"""Replicas with compiled tables and commands, and replicas without, in one cluster: nobody can tell them apart."""

from __future__ import annotations

from itertools import count
from random import Random
from typing import Any

import pytest

from quorate.config import Settings
from quorate.redis.engine import Pipeline, RedisService, encode_operation
from support.core.group import Group
from support.redis.kinds import python_service
from support.redis.subjects import command

KEYS = [b"key%d" % number for number in range(30)]


def table_of(service: Any) -> Any:
    return service._keyspace.databases[0].table


@pytest.mark.parametrize("kinds", [(RedisService, python_service), (python_service, RedisService)])
def test_replicas_with_and_without_compiled_parts_are_equal(kinds: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each kind also finds that its memory is damaged, and fetches the state from the others."""
    made = count()
    monkeypatch.setattr("support.core.group.KeptCounter", lambda kept: kinds[next(made) % 2]())
    group = Group(4, Settings(checkpoint_interval=4))
    random, session = Random(1), group.open_session()
    commands = [("SET", b"value"), ("INCR",), ("HSET", b"field", b"value"), ("RPUSH", b"a"), ("DEL",), ("SET", b"7")]
    for timestamp in range(1, 81):
        chosen = [(name, random.choice(KEYS), *rest) for name, *rest in random.choices(commands, k=5)]
        operation = encode_operation(Pipeline(0, 2, b"".join(command(*words) for words in chosen)))
        group.submit(group.request((operation,), session, timestamp), 0)
    group.advance(200)
    table = table_of(group.services[1])
    table.damage_value(next(iter(table)), None)
    for _ in range(20):
        group.advance(3000)
    assert [trace.event for trace in group.traces[1]].count("state-fetched") == 1
    assert len({replica.report().state_digest for replica in group.replicas}) == 1
    assert len({tuple(table_of(service)) for service in group.services}) == 1
