"""Commands, transactions and replies that are too large for one message, through a gateway on the Redis engine."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from typing import Any

import pytest
import redis

from quorate.redis.engine import RedisService
from quorate.redis.engine.limits import Limits
from quorate.redis.gateway import GatewayLimits, ScanLimits

MESSAGE_BYTES = 5000
VALUE = bytes(range(256)) * 200


@pytest.fixture
def gateway(start_gateway: Callable[..., AbstractContextManager[Any]]) -> Iterator[Any]:
    """A gateway to a cluster whose messages have room for a few kilobytes."""
    scan = ScanLimits()
    scan.allow(1 << 20)
    with start_gateway(limits=GatewayLimits(scan=scan, message_bytes=MESSAGE_BYTES)) as running:
        running.invoker._service = RedisService(Limits(largest_reply=MESSAGE_BYTES))
        yield running


def test_everything_large_works_and_every_message_is_small(gateway: Any) -> None:
    client = redis.Redis(port=gateway.port)
    assert client.set("key", VALUE)
    assert client.get("key") == VALUE
    assert client.getset("key", "small") == VALUE
    assert client.mset({f"{number}": b"x" * 1000 for number in range(20)})
    assert client.mget(map(str, range(20))) == [b"x" * 1000] * 20
    with client.pipeline(transaction=True) as pipeline:
        pipeline.incr("count").set("key", VALUE).get("key").incr("count")
        assert pipeline.execute() == [1, True, VALUE, 2]
    assert max(map(len, gateway.invoker.operations)) <= MESSAGE_BYTES


def test_a_pipeline_goes_on_where_a_reply_had_no_room(gateway: Any) -> None:
    """Each command is executed once, and in its turn."""
    client = redis.Redis(port=gateway.port)
    client.set("key", VALUE)
    with client.pipeline(transaction=False) as pipeline:
        pipeline.incr("count").get("key").delete("key").incr("count").get("key")
        assert pipeline.execute() == [1, VALUE, 1, 2, None]


def test_a_pipeline_goes_on_where_its_work_was_used_up(gateway: Any) -> None:
    gateway.invoker._service = RedisService(Limits(work=1_000_000))
    with redis.Redis(port=gateway.port).pipeline(transaction=False) as pipeline:
        for _ in range(50):
            pipeline.eval("for i = 1, 20 do redis.call('incr', 'n') end return redis.call('incr', 'count')", 0)
        pipeline.eval("redis.call('incr', 'count') while true do end", 0).incr("count")
        *counts, refusal, last = pipeline.execute(raise_on_error=False)
    assert [*counts, last] == list(range(1, 52))
    assert "operation_work_ms = 1 allows" in str(refusal)


def test_beyond_the_limit_the_error_names_it_and_the_setting(gateway: Any) -> None:
    client = redis.Redis(port=gateway.port)
    with pytest.raises(redis.ResponseError, match="1048576 bytes, and CONFIG SET proto-max-bulk-len"):
        client.set("key", bytes((1 << 20) + 1))
    assert client.ping()
