"""Clients recognise some results by their words, which therefore must not change."""

import pytest

from quorate.messages.access import NO_OPERATION
from quorate.messages.error_texts import code_of_text
from quorate.messages.reasons import Code
from quorate.redis.engine.errors import REPLY_TOO_LARGE, CommandError
from quorate.redis.engine.work import POSTPONED
from quorate.redis.gateway.replies import last_code


def test_an_unknown_administrative_operation():
    assert code_of_text(NO_OPERATION) is Code.UNKNOWN_OPERATION


@pytest.mark.parametrize("before", [b"", b":-1\r\n"])
@pytest.mark.parametrize(
    ("text", "code"),
    [
        (REPLY_TOO_LARGE, Code.REPLY_TOO_LARGE),
        (POSTPONED, Code.POSTPONED),
        (f"{POSTPONED} (returned by the script)", Code.OTHER),
    ],
    ids=["too large", "postponed", "of a script"],
)
def test_the_last_reply_of_a_pipeline(before, text, code):
    result = before + CommandError(text).reply
    assert last_code(result) is code
    assert last_code(result + b"+OK\r\n") not in (Code.REPLY_TOO_LARGE, Code.POSTPONED)
