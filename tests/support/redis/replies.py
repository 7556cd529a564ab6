"""Compares the replies of the service with those of a real server."""

from __future__ import annotations

from typing import Any

import hiredis

# What Redis answers in an order of its own, or with a time that goes on between two questions.
_UNORDERED = {"KEYS", "HKEYS", "HVALS", "SMEMBERS", "SINTER", "SUNION", "SDIFF", "SPOP"}
_UNORDERED_PAIRS = {"HGETALL"}
_UNORDERED_SCAN = {"SCAN", "SSCAN", "HSCAN", "HSCAN NOVALUES", "ZSCAN"}
_PASSING = {b"idle", b"seen-time", b"radix-tree-keys", b"radix-tree-nodes"}
"""Facts of XINFO that depend on the time, or on how redis-server keeps a stream."""
_TIMES = {"TTL": 60, "EXPIRETIME": 60, "PTTL": 60_000, "PEXPIRETIME": 60_000}
_FIXED = {"TTL": 1 << 63, "EXPIRETIME": 4_000_000_000, "PTTL": 1 << 63, "PEXPIRETIME": 4_000_000_000_000}
"""From these answers on, a deadline was given as a date, and has to be exact."""


def parsed_reply(reply: bytes) -> Any:
    reader = hiredis.Reader(replyError=str, protocolError=str)
    reader.feed(reply)
    return reader.gets()


def _canonical(name: str, reply: bytes) -> Any:
    """What must be equal: the bytes, unless Redis is free to choose them."""
    if reply[:1] in b"-_+" or reply.startswith((b"$-1", b"*-1")):
        return reply
    parsed = parsed_reply(reply)
    if name in _UNORDERED and isinstance(parsed, list):
        return reply[:1], sorted(parsed)
    if name in _UNORDERED_PAIRS:
        return reply[:1], sorted(parsed.items() if isinstance(parsed, dict) else _pairs(parsed))
    if name in _UNORDERED_SCAN:
        cursor, elements = parsed
        if name == "ZSCAN":  # Redis spells a large score as it is stored, which depends on the set's encoding
            elements[1::2] = [float(score) if abs(float(score)) >= 1e17 else score for score in elements[1::2]]
        return cursor, sorted(elements if name in ("SCAN", "SSCAN", "HSCAN NOVALUES") else _pairs(elements))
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


def check_reply(name: str, expected: bytes, actual: bytes, words: object = None) -> None:
    if name in _TIMES and expected[:1] == actual[:1] == b":" and (time := parsed_reply(expected)) > 0:
        assert abs(parsed_reply(actual) - time) < _TIMES[name], words
        return
    if name[:1] == "H" and name[1:] in _TIMES and expected[:1] == actual[:1] == b"*":
        for ours, theirs in zip(parsed_reply(actual), parsed_reply(expected), strict=True):
            assert abs(ours - theirs) < (_TIMES[name[1:]] if 0 < theirs < _FIXED[name[1:]] else 1), words
        return
    if actual.startswith(b"-ERR string exceeds"):  # Quorate goes on to name the limit
        actual = actual.partition(b": the limit is")[0] + b"\r\n"
    assert _canonical(name, actual) == _canonical(name, expected), words
