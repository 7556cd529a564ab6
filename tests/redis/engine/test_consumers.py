"""A stream's consumer is seen whenever it tries to get entries, as since Redis 7.2."""

import pytest

from support.redis.replies import check_reply, parsed_reply
from support.redis.subjects import Subject

ATTEMPTS = ["XREADGROUP GROUP g NAME STREAMS s >", "XCLAIM s g NAME 0 1-1", "XAUTOCLAIM s g NAME 0 0"]


def ask(server, line):
    return server.ask(*line.split())


def prepare(server):
    ask(server, "XGROUP CREATE s g $ MKSTREAM")
    ask(server, "XGROUP CREATECONSUMER s g old")


def idle_times(server):
    return {facts[1]: facts[5] for facts in parsed_reply(ask(server, "XINFO CONSUMERS s g"))}


@pytest.mark.parametrize("attempt", ATTEMPTS)
@pytest.mark.parametrize(("state_format", "expected"), [(6, {b"old": 6}), (7, {b"old": 0, b"new": 0})])
def test_idle_counts_from_the_last_attempt(attempt, state_format, expected):
    prepare(subject := Subject(state_format=state_format))
    subject.time += 6_000_000
    for name in ("old", "new"):
        ask(subject, attempt.replace("NAME", name))
    assert {name: idle // 1000 for name, idle in idle_times(subject).items()} == expected


def test_a_newer_redis_agrees(newer_server, subject):
    for server in (oracle := newer_server(), subject):
        prepare(server)
    for number, attempt in enumerate([*ATTEMPTS, "XREADGROUP GROUP g NAME STREAMS s missing > >"]):
        line = attempt.replace("NAME", f"c{number}")
        check_reply(line, ask(oracle, line), ask(subject, line))
        assert idle_times(subject).keys() == idle_times(oracle).keys()
