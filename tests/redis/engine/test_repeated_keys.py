"""A short command that names a large value again and again must not use up the memory of all replicas."""

from __future__ import annotations

import pytest

from quorate import Context
from quorate.redis.engine.operation import Pipeline, encode_command, encode_operation
from quorate.redis.engine.service import RedisService
from support.peak_memory import megabytes_needed_by

LARGE = "x" * 1_000_000
MEMBERS = " ".join(map(str, range(11_000)))
STREAM = [f"XADD k 1-1 f {LARGE}", "XGROUP CREATE k g 0", "XREADGROUP GROUP g c STREAMS k >"]
TOO_LARGE = b"-ERR the replies of one operation exceed the limit"
TIMES = 301
KEYS = " k" * TIMES
CASES = [
    ([f"SET k {LARGE}"], f"MGET{KEYS}", TOO_LARGE),
    ([f"SET k {LARGE}"], f"EVAL return(redis.call('mget',unpack(ARGV))) 0{KEYS}", TOO_LARGE),
    ([f"SET k {LARGE}"], f"BITOP XOR target{KEYS}", b":1000000"),
    ([f"SET k {LARGE}", f"RPUSH list{KEYS}"], "SORT list BY nosort GET *", TOO_LARGE),
    ([f"HSET hash k {LARGE}"], f"HMGET hash{KEYS}", TOO_LARGE),
    (STREAM, f"XREAD STREAMS{KEYS}" + " 0" * TIMES, TOO_LARGE),
    (STREAM, f"XREADGROUP GROUP g c STREAMS{KEYS}" + " 0" * TIMES, TOO_LARGE),
    (STREAM, "XCLAIM k g other 0" + " 1-1" * TIMES, TOO_LARGE),
    ([f"SADD k {MEMBERS}"], f"ZUNIONSTORE target {TIMES}{KEYS}", b":11000"),
    ([f"SADD k {MEMBERS}"], f"ZINTERCARD {TIMES}{KEYS}", b":11000"),
    (["PFADD k one"], "PFCOUNT" + KEYS * 30, b":1\r\n"),
]


@pytest.mark.parametrize(("before", "command", "expected"), CASES, ids=[case[1].split()[0] for case in CASES])
def test_a_value_that_is_named_often_is_not_copied_as_often(before: list[str], command: str, expected: bytes) -> None:
    """The size limit must apply while the reply is built, or one small command could exhaust every replica's memory."""
    service, replies = RedisService(), []

    def run(line: str) -> None:
        operation = encode_operation(Pipeline(0, 2, encode_command(line.encode().split())))
        replies.append(service.execute(operation, Context(bytes(32), 10**15, bytes(32), 1, (), 2)))

    for line in before:
        run(line)
    assert megabytes_needed_by(lambda: run(command)) < 100
    assert replies[-1].startswith(expected)
