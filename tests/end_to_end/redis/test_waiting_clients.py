"""Clients that wait for others at another gateway, also while the primary is killed."""

from __future__ import annotations

import queue
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
import redis

from quorate.local.addresses import free_ports
from support.deadlines import scaled

pytestmark = pytest.mark.processes

PATIENCE = scaled(20)


def test_clients_of_two_gateways_reach_each_other(start_cluster: Any, helpers: Any) -> None:
    cluster = start_cluster().wait_until_up()
    port = free_ports(1)[0]
    second = helpers.quorate_in_background(
        "gateway", "redis", str(cluster.directory / "client"), "--listen", f"127.0.0.1:{port}"
    )
    here, there = cluster.redis(), redis.Redis(port=port)

    def answers() -> bool:
        try:
            return bool(there.ping())
        except redis.ConnectionError:
            return False

    helpers.eventually(answers, "the second gateway")
    with ThreadPoolExecutor(1) as pool, there.pubsub() as listener:
        listener.subscribe("news")
        assert listener.get_message(timeout=PATIENCE)["type"] == "subscribe"
        job = pool.submit(there.blpop, ["jobs"], 0)
        here.publish("news", "one")
        cluster.kill_replica(0)
        here.publish("news", "two")
        here.rpush("jobs", "work")
        assert job.result(PATIENCE)[1] == b"work"
        assert [listener.get_message(timeout=PATIENCE)["data"] for _ in range(2)] == [b"one", b"two"]
    hears_of_changes(redis.Redis(port=port, protocol=2), here)
    come_in_turn(here, there, second)


def come_in_turn(here: redis.Redis, there: redis.Redis, second: subprocess.Popen[bytes]) -> None:
    """Who came first is served first, at whatever gateway. One that dies does not keep the others waiting."""
    served: queue.Queue[int] = queue.Queue()

    def wait(number: int, client: redis.Redis) -> None:
        if client.blpop("turns", 0) is not None:
            served.put(number)

    with ThreadPoolExecutor(6) as pool:
        for number, client in enumerate((there, here, there, here, there, here)):
            pool.submit(wait, number, client)
            while sum(int(each.info("clients")["blocked_clients"]) for each in (here, there)) <= number:
                time.sleep(0.01)
        for number in range(4):
            here.rpush("turns", "x")
            assert served.get(timeout=PATIENCE) == number
        second.kill()
        here.rpush("turns", "x")
        assert served.get(timeout=PATIENCE) == 5


def hears_of_changes(there: redis.Redis, here: redis.Redis) -> None:
    """A client that keeps a value in its own memory learns that somebody has changed it at another gateway."""
    with there.pubsub() as listener, there.client() as reader:
        listener.subscribe("__redis__:invalidate")
        assert listener.get_message(timeout=PATIENCE)["type"] == "subscribe"
        number = there.client_list(_type="pubsub")[0]["id"]
        reader.execute_command("CLIENT", "TRACKING", "ON", "REDIRECT", number)
        reader.get("price")
        here.set("price", 5)
        assert listener.get_message(timeout=PATIENCE)["data"] == [b"price"]
