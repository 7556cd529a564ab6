"""Large values, and data that move between a file and a real cluster."""

from __future__ import annotations

import json
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import redis
from redis.backoff import NoBackoff
from redis.cache import CacheConfig
from redis.retry import Retry

from support.redis.contents import UNSUPPORTED
from support.redis.migration import IN_2050

pytestmark = pytest.mark.processes


def test_data_move_out_and_in(shared_cluster: Any, helpers: Any, tmp_path: Path) -> None:
    cluster, file = str(shared_cluster.directory), tmp_path / "dump.rdb"
    client = redis.Redis(port=shared_cluster.redis_port)
    client.mset({f"user:{number}": number for number in range(700)})
    client.rpush("queue", *range(3000))
    client.set("user:0", large := b"x" * (5 << 20), ex=10_000)  # it is read in pieces
    client.hset("wide", mapping=dict.fromkeys(range(3000), "y" * 1000))

    exported = helpers.quorate("redis", "export", str(file), cluster)
    assert exported.returncode == 0, exported.stderr
    assert exported.stdout.startswith("702 keys copied and compared")
    assert helpers.quorate("redis", "export", str(file), cluster).returncode == 2

    assert helpers.quorate("client", "add", cluster, "exporter", "--out", str(tmp_path / "app")).returncode == 0
    denied = helpers.quorate("redis", "export", str(tmp_path / "other.rdb"), str(tmp_path / "app"))
    assert (denied.returncode, "administrator" in denied.stderr) == (1, True)

    client.delete("user:5", "user:0", "wide")
    refused = helpers.quorate("redis", "import", str(file), cluster)
    assert (refused.returncode, "--replace" in refused.stderr) == (2, True)
    imported = helpers.quorate("redis", "import", str(file), cluster, "--replace", "--json")
    assert imported.returncode == 0, imported.stderr
    assert json.loads(imported.stdout)["is_equal"]
    assert (client.get("user:5"), client.get("user:0") == large, client.hlen("wide")) == (b"5", True, 3000)
    assert client.ttl("user:0") > 0


def test_what_cannot_be_kept_is_named_and_may_be_skipped(shared_cluster: Any, helpers: Any) -> None:
    file = Path(__file__).parents[2] / "redis" / "rdb" / "redis-8.8.rdb"
    command = ("redis", "import", str(file), str(shared_cluster.directory), "--replace")
    client = redis.Redis(port=shared_cluster.redis_port)
    size = client.dbsize()

    refused = helpers.quorate(*command)
    assert (refused.returncode, client.dbsize()) == (1, size)
    assert all(part in refused.stderr for part in ("\n  the key 'released'", "'vectors'", "--skip-unsupported"))
    imported = helpers.quorate(*command, "--skip-unsupported", "--json")
    assert imported.returncode == 0, imported.stderr
    assert {each["key"] for each in json.loads(imported.stdout)["skipped_items"]} == {
        *map(bytes.decode, UNSUPPORTED["redis"])
    }
    assert (client.pfcount("visitors"), client.exists("released")) == (3, 0)
    assert client.hpexpiretime("expiring", "a", "b") == [-1, IN_2050]


def test_nothing_is_copied_from_a_truncated_file(shared_cluster: Any, helpers: Any, tmp_path: Path) -> None:
    file = tmp_path / "dump.rdb"
    file.write_bytes(b"REDIS0009" + b"".join(b"\0\7cut%04d\1x" % number for number in range(2000)))
    refused = helpers.quorate("redis", "import", str(file), str(shared_cluster.directory), "--replace")
    assert (refused.returncode, "ends too early" in refused.stderr) == (1, True)
    assert redis.Redis(port=shared_cluster.redis_port).keys("cut*") == []


def test_values_may_be_larger_than_a_message(shared_cluster: Any) -> None:
    """By default a request has room for 2 MiB."""
    client = redis.Redis(port=shared_cluster.redis_port)
    value = bytes(range(256)) * (5 << 12)

    assert client.set("large", value)
    assert client.get("large") == value
    for _ in range(10):  # the gateway serves such clients in compiled code, if it is there
        client.set("small", 1)
    with client.pipeline(transaction=False) as pipeline:
        assert pipeline.incr("small").get("large").get("large").get("large").get("large").incr("small").execute() == [
            *(2, value, value, value, value, 3)
        ]
    assert client.config_get("proto-max-bulk-len") == {"proto-max-bulk-len": str(64 << 20)}
    client.delete("large")


def test_a_value_may_read_like_the_error_of_a_reply_that_is_too_large(shared_cluster: Any) -> None:
    client = redis.Redis(port=shared_cluster.redis_port)
    value = b"take fewer, ask for less at once"
    for _ in range(20):
        assert client.set("text", value)
        assert client.get("text") == value


def test_the_gateway_follows_the_longest_string_of_the_cluster(shared_cluster: Any, helpers: Any) -> None:
    client, value = redis.Redis(port=shared_cluster.redis_port), bytes((2 << 20) + 1)

    def is_taken() -> bool:
        with suppress(redis.ResponseError):
            return client.set("long", value)
        return False

    client.config_set("proto-max-bulk-len", "2mb")
    helpers.eventually(lambda: not is_taken(), "a longer string is refused")
    client.config_set("proto-max-bulk-len", "64mb")
    helpers.eventually(is_taken, "a longer string is taken")
    client.delete("long")


@pytest.mark.parametrize(
    ("count", "size"), [(2, 600_000), (5000, 1), pytest.param(1, 17 << 20, marks=pytest.mark.long)]
)
def test_a_burst_reaches_its_subscriber_and_disturbs_no_other(shared_cluster: Any, count: int, size: int) -> None:
    """The last message is larger than a reply of the replicas."""
    client = redis.Redis(port=shared_cluster.redis_port, socket_timeout=120, retry=Retry(NoBackoff(), 0))
    with client, client.pubsub() as busy, client.pubsub() as quiet, client.pipeline() as transaction:
        for subscriber, channel in ((busy, "busy"), (quiet, "quiet")):
            subscriber.subscribe(channel)
            assert subscriber.get_message(timeout=120)
        texts = [b"%d" % number + bytes(size) for number in range(count)]
        for text in texts:
            transaction.publish("busy", text)
        transaction.publish("quiet", "hello").execute()
        assert [busy.get_message(timeout=120)["data"] for _ in texts] == texts
        assert quiet.get_message(timeout=120)["data"] == b"hello"


def test_scripts_are_undone_postponed_and_denied(shared_cluster: Any, helpers: Any) -> None:
    cluster, client = str(shared_cluster.directory), redis.Redis(port=shared_cluster.redis_port)
    with client.pipeline(transaction=False) as pipeline:
        pipeline.incr("runs").eval("redis.call('incr', 'runs') string.rep('x', 1e9)", 0).incr("runs")
        first, refusal, last = pipeline.execute(raise_on_error=False)
    assert (first, "operation_work_ms" in str(refusal), last) == (1, True, 2)

    denied = helpers.quorate("redis", "scripts", cluster, "--deny", "client", "--json")
    assert {row["name"]: row["may_run_scripts"] for row in json.loads(denied.stdout)}["client"] is False, denied.stderr
    with pytest.raises(redis.exceptions.NoPermissionError):
        client.eval("return 1", 0)
    assert helpers.quorate("redis", "scripts", cluster, "--allow", "client").returncode == 0
    assert client.eval("return redis.call('del', 'runs')", 0) == 1


def test_redis_py_caches_and_hears_of_a_write_and_of_a_field_that_expires(start_cluster, helpers):
    port = start_cluster("--replicas", "1").wait_until_up().redis_port
    caching = partial(redis.Redis, port=port, protocol=3, retry=Retry(NoBackoff(), 0))
    with redis.Redis(port=port, protocol=3, single_connection_client=True) as writer:
        writer.hset("h", mapping={"brief": 1, "lasting": 2})
        assert writer.execute_command("HELLO", 3)[b"version"] == b"7.4.7"
        with caching(cache_config=CacheConfig()) as reader:
            assert (reader.hget("h", "lasting"), reader.get_cache().size) == (b"2", 1)
            writer.hset("h", "lasting", 3)
            helpers.eventually(lambda: reader.hget("h", "lasting") == b"3", "the invalidation after a write")
            writer.hpexpire("h", 1500, "brief")
            reader.hgetall("h")
            helpers.eventually(lambda: reader.hgetall("h") == {b"lasting": b"3"}, "the invalidation after the expiry")
