"""The gateway's part in what Redis has gained since 7.0."""

from __future__ import annotations

import pytest

from quorate.redis.gateway import ClusterFacts
from support.redis.replies import parsed_reply
from support.redis.subjects import SINCE_7_4, command


@pytest.mark.parametrize(("durability", "expected"), [("sync", [1, 2]), ("async", [0, 0]), ("memory", [0, 0])])
def test_waitaof_counts_the_replicas_that_sync(start_gateway, talk, durability, expected):
    with start_gateway() as gateway:
        gateway.call(lambda: gateway.server.follow(ClusterFacts(4, 1, 3, durability), 1 << 20))
        assert parsed_reply(talk(gateway.port, b"WAITAOF 0 2 0\r\n")) == expected
        assert talk(gateway.port, b"WAITAOF 1 0 0\r\n").startswith(b"*2" if expected[0] else b"-ERR WAITAOF cannot")


def test_waitaof_reads_its_arguments_as_redis_does(gateway, talk, newer_server):
    oracle = newer_server()
    for line in ("0 0 0", "2 0 0", "x 0 0", "0 -1 0", "0 x 0", "0 0 -1", "0 0 x", "0 0"):
        assert talk(gateway.port, command("WAITAOF", *line.split())) == oracle.ask("WAITAOF", *line.split())


def test_new_commands_are_described_as_redis_does(gateway, talk, newer_server):
    oracle = newer_server()
    for name in {*SINCE_7_4, b"waitaof"} - {b"delifeq"}:
        words = ("COMMAND", "INFO", name)
        [ours], [theirs] = parsed_reply(talk(gateway.port, command(*words))), parsed_reply(oracle.ask(*words))
        assert ours[:8] == theirs[:8]
    words = ("COMMAND", "GETKEYSANDFLAGS", "MSETEX", 2, "a", 1, "b", 2, "EX", 3)
    assert talk(gateway.port, command(*words)) == oracle.ask(*words)
