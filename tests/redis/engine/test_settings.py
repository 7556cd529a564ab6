"""Settings that all replicas share: CONFIG SET, beside a real redis-server."""

from __future__ import annotations

from typing import Any

import pytest

from quorate.core.ports import Context
from quorate.redis.engine import Pipeline, encode_operation
from quorate.redis.engine.settings import LONGEST, NAMES
from support.redis.subjects import command

SETTINGS = [
    *(["maxmemory", text] for text in ("100mb", "0", "1k", "1KB", "5g", "7b", "", "1.5gb", "-1", "7 kb", "x", "17tb")),
    *(["maxmemory-policy", text] for text in ("allkeys-LRU", "volatile-ttl", "noeviction", "lru", "")),
    *(["maxmemory-samples", text] for text in ("10", "0", "-5", "05", "2147483647", "2147483648", "x")),
    *(
        ["notify-keyspace-events", text]
        for text in ("KEA", "AKEx", "Elg", "g$lshzxetdKE", "Kn", "AnmE", "", "Q", "K E")
    ),
    ["maxmemory", "5", "MAXMEMORY", "6"],
    ["maxmemory", "5", "maxmemory-samples", "x"],
    ["maxmemory", "5", "nosuch", "x"],
    ["Maxmemory", "6", "maxmemory-samples", "7"],
    ["nosuch", "1"],
    ["maxmemory"],
    ["maxmemory", "1", "maxmemory-samples"],
    [],
]


def test_settings_are_checked_and_shown_as_by_redis(oracle: Any, subject: Any) -> None:
    try:
        for words in SETTINGS:
            assert subject.ask("CONFIG", "SET", *words) == oracle.ask("CONFIG", "SET", *words), words
            for name in sorted(NAMES - {LONGEST}):  # by default, redis-server allows 512 MB
                assert subject.ask("CONFIG", "GET", name) == oracle.ask("CONFIG", "GET", name), words
    finally:
        oracle.ask("CONFIG", "SET", "maxmemory", 0, "notify-keyspace-events", "", "maxmemory-policy", "noeviction")


def test_settings_are_replicated_state(subject: Any) -> None:
    """They reach a replica that fetches the state, and go back with it."""
    subject.ask("CONFIG", "SET", "maxmemory", "5mb")
    assert subject.successor().ask("CONFIG", "GET", "maxmemory").endswith(b"5242880\r\n")

    subject.ask("CONFIG", "SET", "maxmemory", "0")
    subject.service.revert()
    assert subject.ask("CONFIG", "GET", "maxmemory").endswith(b"5242880\r\n")


def test_only_who_may_write_all_keys_changes_settings(subject: Any) -> None:
    change = encode_operation(Pipeline(0, 2, command("CONFIG", "SET", "maxmemory", "5")))
    look = encode_operation(Pipeline(0, 2, command("CONFIG", "GET", "maxmemory")))
    restricted = Context(b"c" * 32, 1, b"s" * 32, 1, prefixes=(b"cart:",))

    assert subject.service.execute(change, restricted).startswith(b"-NOPERM")
    assert subject.service.execute(look, restricted) == b"*2\r\n$9\r\nmaxmemory\r\n$1\r\n0\r\n"
    assert not subject.service.only_reads(change)
    assert subject.service.only_reads(look)
    assert subject.service.query(change, restricted) is None


@pytest.mark.parametrize("words", [["SET", "maxmemory", "5"], ["SET"]])
def test_with_the_first_format_nothing_can_be_set(words: list[str], subject: Any) -> None:
    operation = encode_operation(Pipeline(0, 2, command("CONFIG", *words)))
    old = Context(b"c" * 32, 1, b"s" * 32, 1, state_format=1)

    assert subject.service.execute(operation, old) == b"-ERR unknown subcommand 'SET'. Try CONFIG HELP.\r\n"
