"""A gateway resends a command whose reply says that it was not executed, so no script may give such a reply."""

import pytest

import quorate
from quorate.redis.engine.errors import REPLY_TOO_LARGE
from quorate.redis.engine.service import RedisService
from quorate.redis.engine.work import POSTPONED
from quorate.redis.tools import redis_operation


@pytest.mark.parametrize("text", [REPLY_TOO_LARGE, POSTPONED], ids=["too large", "postponed"])
@pytest.mark.parametrize(("state_format", "suffix"), [(3, ""), (4, " (returned by the script)")])
def test_a_script_cannot_claim_that_it_was_not_executed(text, state_format, suffix):
    operation = redis_operation([b"EVAL", b"return {err=ARGV[1]}", b"0", text.encode()])
    reply = RedisService().execute(operation, quorate.Context(b"c", 1, b"", 1, state_format=state_format))
    assert reply.decode() == f"-{text}{suffix}\r\n"
