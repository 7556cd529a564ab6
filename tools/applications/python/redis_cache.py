"""redis-py: its cache answers repeated reads, and is invalidated by a write and by a field that expires."""

import os
import time

from redis import Redis
from redis.cache import CacheConfig

writer = Redis.from_url(os.environ["STORE"], socket_timeout=60)
reader = Redis.from_url(os.environ["STORE"], socket_timeout=60, protocol=3, cache_config=CacheConfig())


def wait_for(value: bytes | None) -> None:
    while reader.hget("cached", "field") != value:
        time.sleep(0.01)


for number in range(20):
    if number == 10:
        print("working", flush=True)
    writer.hset("cached", "field", number)
    wait_for(b"%d" % number)

writer.config_resetstat()
assert [reader.hget("cached", "field") for _ in range(100)] == [b"19"] * 100
assert writer.info("commandstats").get("cmdstat_hget", {"calls": 0})["calls"] < 10

writer.hsetex("cached", "field", "brief", px=3000)
wait_for(b"brief")
wait_for(None)
