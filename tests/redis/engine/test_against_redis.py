"""The service beside a real redis-server: the same commands, the same bytes back, errors included.

`random_commands` makes the commands.
"""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given, note, settings
from hypothesis import strategies as st

from support.redis.random_commands import TEMPLATES, one_command
from support.redis.replies import check_reply, parsed_reply
from support.redis.subjects import create_consumer
from support.samples import short_and_long


@pytest.mark.parametrize("family", TEMPLATES)
@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize("examples", short_and_long(30, 120))
def test_replies_are_those_of_redis(family: str, protocol: int, oracle: Any, new_subject: Any, examples: int) -> None:
    """Random sequences of commands of a family, and of those on keys, get byte for byte what Redis answers."""

    @settings(max_examples=examples, deadline=None)
    @given(st.lists(one_command(family), min_size=1, max_size=30))
    def check(commands: list[list[str]]) -> None:
        oracle.start_over(protocol)
        subject = new_subject(protocol)
        seconds, microseconds = parsed_reply(oracle.ask("TIME"))
        subject.time = int(seconds) * 1_000_000 + int(microseconds)
        database = 0
        for words in commands:
            arguments = [word.encode("latin-1") for word in words]
            note(f"{arguments}")
            expected, actual = oracle.ask(*arguments), subject.ask(*arguments, database=database)
            check_reply(words[0].upper(), expected, actual)
            if words[0].upper() == "SELECT" and actual == b"+OK\r\n":
                database = int(words[1])
            if not expected.startswith(b"-"):
                create_consumer(oracle, words)

    check()


def test_zscan_gives_the_value_of_a_large_score(oracle, subject):
    oracle.start_over(2)
    for words in (("ZADD", "a", "1e17", "x"), ("ZSCAN", "a", 0), ("ZADD", "a", "1e17", "y" * 99), ("ZSCAN", "a", 0)):
        check_reply(words[0], oracle.ask(*words), subject.ask(*words))


def test_a_range_of_ranks_ignores_the_offset_of_an_unbounded_limit(oracle, subject):
    oracle.start_over(2)
    for line in ("ZADD a 0 x", "ZRANGE a 0 0 LIMIT 1 -1", "ZRANGESTORE b a 0 0 REV LIMIT -1 -1"):
        assert subject.ask(*line.split()) == oracle.ask(*line.split()), line


def test_bitcount_of_an_empty_range_from_the_end_ignores_its_unit(oracle: Any, subject: Any) -> None:
    oracle.start_over(2)
    for words in (("SET", "a", "x"), ("BITCOUNT", "a", -1, -7, "bits"), ("BITCOUNT", "a", -7, -1, "bits")):
        assert subject.ask(*words) == oracle.ask(*words), words


def test_numbers_far_out_of_range_get_a_reply(oracle: Any, subject: Any) -> None:
    oracle.start_over(2)
    for words in (("XADD", "x", "9" * 5000, "f", "v"), ("XADD", "x", "9" * 5000 + "-*", "f", "v")):
        assert subject.ask(*words) == oracle.ask(*words)
    subject.ask("ZADD", "z", "inf", "a", "-1e308", "b", "-1", "c")
    assert subject.ask("GEOPOS", "z", "a", "b", "c").startswith(b"*3")  # what they are is not defined in Redis


def test_numbers_at_the_end_of_64_bits(oracle: Any, subject: Any) -> None:
    """MOST is 2**63 - 1. Only the facts in XINFO that are no estimates or times are compared."""
    story = """RPUSH l a a a | LPOS l a RANK -9223372036854775808 | LPOS l a RANK -MOST
        LPOS l a RANK -9223372036854775808 COUNT 2
        XADD s 1-1 f v | XSETID s 1-1 ENTRIESADDED MOST | XGROUP CREATE s g $ ENTRIESREAD MOST | XADD s MOST-MOST f v
        XADD s MOST-* f v | XADD s 18446744073709551615-5 f v | XADD s * f v | XRANGE s (MOST-MOST + | XINFO STREAM s
        XREADGROUP GROUP g c COUNT 1 STREAMS s > | XINFO GROUPS s | XCLAIM s g c 0 MOST-MOST RETRYCOUNT MOST
        XREADGROUP GROUP g c STREAMS s 0 | XPENDING s g - + 1"""
    for line in story.replace("MOST", str(2**63 - 1)).replace("\n", "|").split("|"):
        words = line.split()
        found, expected = (each.ask(*words) for each in (subject, oracle))
        if words[0] == "XPENDING" or words[:2] == ["XINFO", "STREAM"]:
            place = slice(-1, None) if words[0] == "XPENDING" else slice(expected.split().index(b"entries-added"), None)
            found, expected = found.split()[place], expected.split()[place]
        assert found == expected, words
