"""The service beside a real redis-server: the same commands, the same bytes back, errors included.

`random_commands` makes the commands.
"""

from __future__ import annotations

from typing import Any

import hiredis
import pytest
from hypothesis import given, note, settings
from hypothesis import strategies as st

from support.redis.random_commands import TEMPLATES, one_command
from support.samples import short_and_long

# What Redis answers in an order of its own, or with a time that goes on between two questions.
_UNORDERED = {"KEYS", "HKEYS", "HVALS", "SMEMBERS", "SINTER", "SUNION", "SDIFF", "SPOP"}
_UNORDERED_PAIRS = {"HGETALL"}
_UNORDERED_SCAN = {"SCAN", "SSCAN", "HSCAN", "ZSCAN"}
_PASSING = {b"idle", b"seen-time", b"radix-tree-keys", b"radix-tree-nodes"}
"""Facts of XINFO that depend on the time, or on how redis-server keeps a stream."""
_TIMES = {"TTL": 60, "EXPIRETIME": 60, "PTTL": 60_000, "PEXPIRETIME": 60_000}


def _parsed(reply: bytes) -> Any:
    reader = hiredis.Reader(replyError=str, protocolError=str)
    reader.feed(reply)
    return reader.gets()


def _canonical(name: str, reply: bytes) -> Any:
    """What must be equal: the bytes, unless Redis is free to choose them."""
    if reply[:1] in b"-_+" or reply.startswith((b"$-1", b"*-1")):
        return reply
    parsed = _parsed(reply)
    if name in _UNORDERED and isinstance(parsed, list):
        return reply[:1], sorted(parsed)
    if name in _UNORDERED_PAIRS:
        return reply[:1], sorted(parsed.items() if isinstance(parsed, dict) else _pairs(parsed))
    if name in _UNORDERED_SCAN:
        cursor, elements = parsed
        if name == "ZSCAN":  # Redis spells a large score as it is stored, which depends on the set's encoding
            elements[1::2] = [float(score) if abs(float(score)) >= 1e17 else score for score in elements[1::2]]
        return cursor, sorted(elements if name in ("SCAN", "SSCAN") else _pairs(elements))
    if name == "XINFO" or (name == "XPENDING" and parsed and isinstance(parsed[0], list)):
        return reply[:1], _without_passing_facts(parsed)
    return reply


def _without_passing_facts(parsed: Any) -> Any:
    """The answer of XINFO or XPENDING, without what is another thing a moment later."""
    if isinstance(parsed, dict):
        parsed = [part for pair in parsed.items() for part in pair]
    if not isinstance(parsed, list):
        return parsed
    if len(parsed) == 4 and isinstance(parsed[1], bytes) and isinstance(parsed[2], int):
        return [parsed[0], parsed[1], parsed[3]]  # a pending entry: id, consumer, milliseconds, deliveries
    if len(parsed) == 3 and isinstance(parsed[1], int) and isinstance(parsed[2], int):
        return [parsed[0], parsed[2]]  # the same within a consumer
    before = [None, *parsed]
    return [
        _without_passing_facts(part)
        for name, part in zip(before, parsed, strict=False)
        if not (isinstance(name, bytes) and name in _PASSING)
    ]


def _pairs(flat: list[bytes]) -> list[tuple[bytes, bytes]]:
    return list(zip(flat[::2], flat[1::2], strict=True))


def _check(name: str, expected: bytes, actual: bytes) -> None:
    if name in _TIMES and expected[:1] == actual[:1] == b":" and (time := _parsed(expected)) > 0:
        assert abs(_parsed(actual) - time) < _TIMES[name]
        return
    if actual.startswith(b"-ERR string exceeds"):  # Quorate goes on to name the limit
        actual = actual.partition(b": the limit is")[0] + b"\r\n"
    assert _canonical(name, actual) == _canonical(name, expected)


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
        seconds, microseconds = _parsed(oracle.ask("TIME"))
        subject.time = int(seconds) * 1_000_000 + int(microseconds)
        database = 0
        for words in commands:
            arguments = [word.encode("latin-1") for word in words]
            note(f"{arguments}")
            expected, actual = oracle.ask(*arguments), subject.ask(*arguments, database=database)
            _check(words[0].upper(), expected, actual)
            if words[0].upper() == "SELECT" and actual == b"+OK\r\n":
                database = int(words[1])

    check()


def test_zscan_gives_the_value_of_a_large_score(oracle, subject):
    oracle.start_over(2)
    for words in (("ZADD", "a", "1e17", "x"), ("ZSCAN", "a", 0), ("ZADD", "a", "1e17", "y" * 99), ("ZSCAN", "a", 0)):
        _check(words[0], oracle.ask(*words), subject.ask(*words))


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
