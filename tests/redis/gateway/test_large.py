"""Commands, transactions and replies that are too large for one message, through a gateway on the Redis engine."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from itertools import count
from typing import Any

import pytest
import redis

from quorate.errors import RequestRefused
from quorate.redis.engine import RedisService
from quorate.redis.engine.limits import Limits
from quorate.redis.engine.pieces import KEPT_MILLISECONDS, Fetch, Forget, decode_part, encode_part, is_part
from quorate.redis.gateway import GatewayLimits, ScanLimits, large
from quorate.redis.gateway.blocking import BLOCKING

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


WAITS = {  # how each blocking command waits, and what gives it a value
    "blmove": ("k other LEFT LEFT 0", "RPUSH k"),
    "blmpop": ("0 1 k LEFT", "RPUSH k"),
    "blpop": ("k 0", "RPUSH k"),
    "brpop": ("k 0", "LPUSH k"),
    "brpoplpush": ("k other 0", "LPUSH k"),
    "bzmpop": ("0 1 k MIN", "ZADD k 1"),
    "bzpopmax": ("k 0", "ZADD k 1"),
    "bzpopmin": ("k 0", "ZADD k 1"),
    "xread": ("BLOCK 0 STREAMS s 0", "XADD s * field"),
    "xreadgroup": ("GROUP g c BLOCK 0 STREAMS s >", "XADD s * field"),
}


@pytest.mark.parametrize("waits", [False, True])
@pytest.mark.parametrize("name", sorted(command.decode() for command in BLOCKING))
def test_a_blocking_command_gets_a_large_reply(gateway: Any, name: str, waits: bool) -> None:
    """If it were refused, one large job would stop all workers of its queue."""
    (arguments, give), client = WAITS[name], redis.Redis(port=gateway.port, socket_timeout=20)
    client.xgroup_create("s", "g", mkstream=True)
    if not waits:
        client.execute_command(*give.split(), VALUE)
    with ThreadPoolExecutor() as pool:
        reply = pool.submit(client.execute_command, name, *arguments.split())
        if waits:
            while not (client.info()["blocked_clients"] or reply.done()):
                time.sleep(0.01)
            client.execute_command(*give.split(), VALUE)
        assert repr(VALUE) in repr(reply.result())
    assert not client.exists("k")
    assert client.llen("other") == (name in ("blmove", "brpoplpush"))


def test_each_large_element_goes_to_one_blocked_client(gateway: Any) -> None:
    client, values = redis.Redis(port=gateway.port, socket_timeout=20), [b"%d" % at + VALUE for at in range(6)]
    with ThreadPoolExecutor(4) as pool:
        replies = [pool.submit(client.blpop, ["k"]) for _ in range(4)]
        while client.info()["blocked_clients"] < len(replies):
            time.sleep(0.01)
        client.rpush("k", *values)
        assert sorted(reply.result()[1] for reply in replies) == values[:4]
    assert client.lrange("k", 0, -1) == values[4:]


def before_each(kind, gateway, action):
    """Call *action* before each part of this kind is submitted."""
    submit = gateway.invoker.submit

    def watched(operation, timeout=None, *, only_reads=False):
        if is_part(operation) and isinstance(decode_part(operation), kind):
            action()
        return submit(operation, timeout, only_reads=only_reads)

    gateway.invoker.submit = watched


def pass_time(gateway, minutes):
    gateway.invoker._time += round(minutes * 1000 * KEPT_MILLISECONDS)
    gateway.invoker._execute(encode_part(Forget(b"none")))


def refuse():
    raise RequestRefused("no")


@pytest.mark.parametrize("trouble", ["expired", "refused"])
@pytest.mark.parametrize("command", ["GET", "GETDEL"])
def test_a_reply_that_lacks_a_piece_is_never_passed_on(gateway, command, trouble):
    client, fetches = redis.Redis(port=gateway.port, socket_timeout=20, retry=None), count()
    client.set("key", VALUE)
    happen = refuse if trouble == "refused" else lambda: pass_time(gateway, 2)
    before_each(Fetch, gateway, lambda: next(fetches) == 5 and happen())
    if (command, trouble) == ("GET", "expired"):
        assert client.get("key") == VALUE
    else:
        with pytest.raises(redis.ResponseError, match=r"TIMEOUT .* was executed"):
            client.execute_command(command, "key")
    assert client.ping()


def test_a_reply_outlasts_a_slow_link_and_a_failure_after_its_last_piece(gateway, monkeypatch):
    monkeypatch.setattr(large, "RENEW_SECONDS", 0)
    client = redis.Redis(port=gateway.port, socket_timeout=20)
    client.set("key", VALUE)
    before_each(Fetch, gateway, lambda: pass_time(gateway, 0.5))
    before_each(Forget, gateway, refuse)
    assert client.getdel("key") == VALUE


def test_a_pipeline_may_have_more_large_replies_than_one_operation(gateway):
    client, jobs = redis.Redis(port=gateway.port), [bytes([at]) * 900_000 for at in range(6)]
    client.config_set("proto-max-bulk-len", 1 << 20)
    with client.pipeline(transaction=False) as pipeline:
        for job in jobs:
            client.rpush("jobs", job)
            pipeline.lpop("jobs").incr("count")
        assert pipeline.execute() == [reply for at, job in enumerate(jobs, 1) for reply in (job, at)]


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
