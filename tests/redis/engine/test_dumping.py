"""DUMP and RESTORE between the service and a real redis-server."""

from __future__ import annotations

from typing import Any

import hiredis
import pytest

from quorate.redis import rdb
from quorate.redis.engine.limits import LONGEST_STRING
from quorate.redis.rdb.checksum import checksum
from quorate.redis.rdb.packed import write_listpack
from quorate.redis.rdb.payload import seal
from quorate.redis.rdb.writing import write_string
from support.redis.contents import VALUES, commands_for, comparable

PAYLOAD = rdb.dump(b"value")
LIBRARIES = [f"#!lua name={name}\nredis.register_function('{name}', function() return 1 end)" for name in "ab"]


def _payload(reply: bytes) -> bytes:
    reader = hiredis.Reader()
    reader.feed(reply)
    payload: bytes = reader.gets()
    return payload


@pytest.mark.parametrize("key", VALUES, ids=repr)
def test_values_travel_from_redis_and_back(key: bytes, oracle: Any, subject: Any) -> None:
    value = VALUES[key]
    for command in commands_for(key, value):
        oracle.ask(*command)
    assert subject.ask("RESTORE", key, 0, _payload(oracle.ask("DUMP", key))) == b"+OK\r\n"
    payload = _payload(subject.successor().ask("DUMP", key))
    assert comparable(rdb.restore(payload)) == comparable(value)
    assert oracle.ask("RESTORE", key, 0, payload, "REPLACE") == b"+OK\r\n"
    assert comparable(rdb.restore(_payload(oracle.ask("DUMP", key)))) == comparable(value)


def test_wrong_payloads_and_options_are_refused_as_by_redis(oracle: Any, subject: Any) -> None:
    for words in (
        *([0, PAYLOAD], [0, PAYLOAD], [-1, PAYLOAD], [0, PAYLOAD, "replace"], [-1, PAYLOAD, "REPLACE"], [0], []),
        *([payload, "REPLACE"] for payload in ("x", "")),
        *(
            [0, payload, "REPLACE"]
            for payload in (PAYLOAD[:-1] + b"x", b"", seal(b"\1\0"), seal(b"\x63abc"), seal(b""))
        ),
        *([0, PAYLOAD, "REPLACE", *options] for options in (["x"], ["IDLETIME"], ["IDLETIME", -1], ["FREQ", 256])),
        *([0, PAYLOAD, "REPLACE", "FREQ", 1, *options] for options in ([], ["IDLETIME", 1], ["ABSTTL"])),
        *([5, PAYLOAD, "REPLACE", "ABSTTL"], [0, PAYLOAD], ["x", PAYLOAD, "REPLACE"]),
    ):
        assert subject.ask("RESTORE", "key", *words) == oracle.ask("RESTORE", "key", *words), words
    assert subject.ask("DUMP", "missing") == oracle.ask("DUMP", "missing")


def test_a_small_payload_cannot_make_a_huge_value(subject: Any) -> None:
    """Compressed data may announce a hundred times its size, and elements may be empty."""
    subject.ask("CONFIG", "SET", "proto-max-bulk-len", LONGEST_STRING)
    size = LONGEST_STRING + 1
    announced = b"\0\xc3\x05\x80" + size.to_bytes(4) + b"\0x\xe0\xff\0"
    packed = write_listpack([0] * (LONGEST_STRING // 16 + 2))
    for bomb in (announced, b"\x01\x80" + (600_000).to_bytes(4) + bytes(600_000), b"\x10" + write_string(packed)):
        answer = subject.ask("RESTORE", "key", 0, seal(bomb))
        assert answer.startswith(b"-ERR quorate: the value in the payload is larger")


def test_a_deadline_beyond_all_time_is_refused(subject: Any) -> None:
    assert subject.ask("RESTORE", "key", 2**63 - 1, PAYLOAD) == b"-ERR invalid expire time in 'restore' command\r\n"


def test_libraries_travel_as_by_redis(oracle: Any, subject: Any) -> None:
    oracle.ask("FUNCTION", "FLUSH")
    codes = [code.encode() for code in LIBRARIES]
    one, other, both = map(rdb.dump_libraries, (codes[:1], codes[1:], codes))
    taken = rdb.dump_libraries([LIBRARIES[0].replace("name=a", "name=c").encode()])
    for words in (
        *(["DUMP"], ["LOAD", LIBRARIES[0]], ["DUMP"], ["RESTORE", one], ["RESTORE", one, "APPEND"], ["RESTORE", other]),
        *(["RESTORE", both, "replace"], ["RESTORE", taken, "REPLACE"], ["RESTORE", one, "FLUSH"], ["DUMP"]),
        *(["RESTORE", PAYLOAD], ["RESTORE", "x"], ["RESTORE", one, "x"], ["RESTORE", one, "FLUSH", "x"], ["RESTORE"]),
        *(["RESTORE", rdb.dump_libraries([b"#!lua name=x\nreturn 1"]), "FLUSH"], ["DUMP"]),
        *(["RESTORE", rdb.dump_libraries([LIBRARIES[1].encode()] * 2)], ["DUMP"], ["RESTORE", rdb.dump_libraries([])]),
    ):
        assert subject.ask("FUNCTION", *words) == oracle.ask("FUNCTION", *words), words


def test_a_hash_of_redis_2_is_read_as_by_redis(oracle: Any, subject: Any) -> None:
    zipmap = b"\2\1a\2\3xy...\4long\xfe" + (300).to_bytes(4, "little") + b"\0" + b"z" * 300 + b"\xff"
    for server in (oracle, subject):
        assert server.ask("RESTORE", "key", 0, seal(b"\x09" + write_string(zipmap))) == b"+OK\r\n"
    assert subject.ask("HMGET", "key", "a", "long") == oracle.ask("HMGET", "key", "a", "long")


@pytest.mark.parametrize(
    ("version", "body", "before", "now"),
    [
        (80, b"\0\1x", b"-ERR DUMP payload version", b"+OK"),
        (14, b"\x1b" + bytes(15), b"-ERR Bad data format", b"+OK"),
        (12, b"\x18" + bytes(8) + b"\1\1\1a\1b", b"-ERR Bad data format", b"-ERR quorate: cannot keep a hash with"),
    ],
)
def test_payloads_of_newer_servers_need_format_3(
    new_subject: Any, version: int, body: bytes, before: bytes, now: bytes
) -> None:
    payload = body + version.to_bytes(2, "little")
    payload += checksum(payload).to_bytes(8, "little")
    assert new_subject(state_format=2).ask("RESTORE", "key", 0, payload).startswith(before)
    assert new_subject(state_format=3).ask("RESTORE", "key", 0, payload).startswith(now)
