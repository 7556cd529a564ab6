"""Operations and replies in pieces: executed once, bounded, forgotten in time, and part of the replicated state."""

from __future__ import annotations

import tracemalloc
from typing import Any

import pytest

from quorate.core.ports import Context
from quorate.redis.engine import Pipeline, RedisService, encode_operation
from quorate.redis.engine.errors import REPLY_HAS_NO_ROOM, CommandError, string_too_long
from quorate.redis.engine.limits import AROUND_A_STRING, LARGEST_REPLY, Limits
from quorate.redis.engine.operation import Restricted, Sourced, Transaction, Waiting, encode_command
from quorate.redis.engine.pieces import (
    GONE,
    KEPT_MILLISECONDS,
    NO_ROOM,
    Fetch,
    Forget,
    Generous,
    Part,
    Piece,
    Whole,
    encode_part,
    kept_reply,
)

MEGABYTE = 1 << 20
VALUE = bytes(range(256)) * 20
SET = encode_operation(Pipeline(0, 2, encode_command([b"SET", b"key", VALUE])))
GET = encode_operation(Pipeline(0, 2, encode_command([b"GET", b"key"])))


@pytest.fixture
def small(subject: Any) -> Any:
    """A service whose strings have a mebibyte at most, and whose messages have a kibibyte."""
    subject.service = RedisService(Limits(largest_reply=1024))
    subject.ask("CONFIG", "SET", "proto-max-bulk-len", MEGABYTE)
    return subject


def ask(subject: Any, part: Part, client: bytes = b"c" * 32, state_format: int = 2) -> bytes:
    subject.asked += 1
    context = Context(client, subject.time, bytes(32), subject.asked, state_format=state_format)
    result: bytes = subject.service.execute(encode_part(part), context)
    return result


def send(subject: Any, name: bytes, operation: bytes = SET, client: bytes = b"c" * 32) -> int:
    """Send an operation in pieces of a kibibyte, the last one first. Returns how many they are."""
    count = -(-len(operation) // 1024)
    for number in reversed(range(count)):
        piece = Piece(name, len(operation), number, operation[number * 1024 : (number + 1) * 1024])
        assert ask(subject, piece, client) == b""
    return count


def test_an_operation_in_pieces_is_executed_once(small: Any) -> None:
    count = send(small, b"one")
    assert ask(small, Whole(b"one", count), b"d" * 32) == b"-%b\r\n" % GONE.encode()  # they are another client's
    assert ask(small, Whole(b"one", count)) == b"+OK\r\n"
    assert small.ask("STRLEN", "key") == b":%d\r\n" % len(VALUE)
    assert ask(small, Whole(b"one", count)) == b"-%b\r\n" % GONE.encode()


def test_pieces_that_are_missing_or_too_many_are_noticed(small: Any) -> None:
    count = send(small, b"one")
    assert ask(small, Whole(b"one", count - 1)).startswith(b"-ERR quorate: pieces")
    assert ask(small, Piece(b"two", len(SET), 0, SET[:1024])) == b""
    assert ask(small, Whole(b"two", 1)).startswith(b"-ERR quorate: pieces")
    assert ask(small, Piece(b"three", 10, 0, bytes(11))).startswith(b"-ERR quorate: the pieces")
    assert ask(small, Piece(b"three", 10, 1, b"")).startswith(b"-ERR quorate: the pieces")
    assert small.ask("EXISTS", "key") == b":0\r\n"


def test_a_large_reply_is_fetched_in_pieces(small: Any) -> None:
    ask(small, Whole(b"set", send(small, b"set")))
    assert small.ask("GET", "key").startswith(b"-ERR the replies")
    kept = kept_reply(ask(small, Generous(GET)))
    assert kept is not None
    context = Context(b"c" * 32, 0, b"", 0)
    pieces = [small.service.query(encode_part(Fetch(kept.name, number)), context) for number in range(kept.pieces)]
    assert b"".join(pieces) == b"$%d\r\n%b\r\n" % (len(VALUE), VALUE)
    assert small.service.query(encode_part(Fetch(kept.name, 0)), context._replace(client=b"d" * 32)) is None
    ask(small, Forget(kept.name))
    assert small.service.query(encode_part(Fetch(kept.name, 0)), context) is None


@pytest.mark.parametrize(("state_format", "is_built"), [(6, True), (7, False)])
def test_no_reply_is_built_for_which_the_replicas_lack_room(small: Any, state_format: int, is_built: bool) -> None:
    ask(small, Whole(b"set", send(small, b"set")))
    small.service.disk_headroom[0] = len(VALUE)
    reply = ask(small, Generous(GET), state_format=state_format)
    assert kept_reply(reply) if is_built else reply.startswith(b"-ERR the replies")
    small.service.disk_headroom[0] = 1 << 30
    assert kept_reply(ask(small, Generous(GET), state_format=state_format))


def test_an_mget_that_is_too_large_does_not_copy_all_values(subject: Any) -> None:
    keys = [f"key{number}" for number in range(100)]
    for key in keys:
        subject.ask("SET", key, bytes(500_000))
    tracemalloc.start()
    try:
        assert subject.ask("MGET", *keys).startswith(b"-ERR the replies")
        assert tracemalloc.get_traced_memory()[1] < 1.5 * LARGEST_REPLY
    finally:
        tracemalloc.stop()


def test_scripts_can_read_large_values(small: Any) -> None:
    ask(small, Whole(b"set", send(small, b"set")))
    assert small.ask("EVAL", "return #redis.call('get', KEYS[1])", 1, "key") == b":%d\r\n" % len(VALUE)


def test_what_is_left_behind_has_a_bound_and_an_end(small: Any) -> None:
    """The client that has the most loses what it began first, and everything ends after a minute."""
    assert ask(small, Piece(b"x", 3 * MEGABYTE, 0, b"")) == string_too_long(MEGABYTE).reply
    largest = MEGABYTE + AROUND_A_STRING
    modest = send(small, b"modest", client=b"m" * 32)
    for number in range(20):
        assert ask(small, Piece(b"%d" % number, largest, 0, SET[:1024])) == b""
    assert ask(small, Piece(b"0", largest, 1, SET[:1024])) == b""  # it was forgotten, and begins again
    assert ask(small, Whole(b"modest", modest), b"m" * 32) == b"+OK\r\n"
    deadline = small.service.next_deadline()
    assert deadline > small.time + 1000 * (KEPT_MILLISECONDS - 1000)
    small.time = deadline
    small.service.tick(small.context())
    assert small.service.next_deadline() is None


def test_who_finds_no_room_for_a_reply_is_not_told_to_send_the_operation_again(small: Any) -> None:
    """It was executed."""
    small.ask("SET", "key", bytes(MEGABYTE))
    for number in range(7):
        assert ask(small, Piece(b"x", MEGABYTE, 0, b"x"), bytes([number]) * 32) == b""
    count = encode_command([b"INCR", b"count"])
    operation = encode_operation(Pipeline(0, 2, count + encode_command([b"GET", b"key"])))

    assert ask(small, Generous(operation)) == CommandError(REPLY_HAS_NO_ROOM).reply
    assert small.ask("GET", "count") == b"$1\r\n1\r\n"


def pipeline(*words):
    return Pipeline(0, 2, encode_command([word.encode() for word in words]))


def fetched(subject, kept, client=b"c" * 32):
    context = Context(client, 0, b"", 0)
    parts = (encode_part(Fetch(kept.name, number)) for number in range(kept.pieces))
    return b"".join(subject.service.query(part, context) or b"" for part in parts)


POPS = {
    "pipeline": pipeline("LPOP", "jobs"),
    "blocking": Waiting(b"line", 1, 0, pipeline("BLPOP", "jobs", "0")),
    "transaction": Transaction(0, 2, pipeline("LPOP", "jobs").commands, []),
    "script": pipeline("EVAL", "return redis.call('lpop', KEYS[1])", "1", "jobs"),
    "restricted": Restricted(["flushall"], encode_operation(pipeline("LPOP", "jobs"))),
    "sourced": Sourced(b"source", encode_operation(pipeline("LPOP", "jobs"))),
}


@pytest.mark.parametrize("pop", POPS)
def test_a_job_is_either_left_in_its_list_or_kept_until_it_is_fetched(small, pop):
    jobs, taken = [bytes([65 + at]) * 900_000 for at in range(12)], []
    for job in jobs:
        small.ask("RPUSH", "jobs", job)
    small.ask("SET", "key", bytes(MEGABYTE))
    for at in range(len(jobs)):
        client = bytes([at // 4]) * 32
        result = ask(small, Generous(encode_operation(POPS[pop])), client, 3)
        if result != CommandError(NO_ROOM).reply:
            taken.append((kept_reply(result), client))
        ask(small, Generous(GET), client, 3)
        ask(small, Piece(b"%d" % at, 2 * MEGABYTE, 0, b"x"), client, 3)
    assert len({client for _, client in taken}) > 1  # one client does not take all room
    assert 0 < len(taken) < len(jobs)
    assert small.ask("LLEN", "jobs") == b":%d\r\n" % (len(jobs) - len(taken))
    assert [job in fetched(small, *one) for job, one in zip(jobs, taken, strict=False)] == [True] * len(taken)


def test_replies_that_are_not_fetched_keep_no_other_client_from_writing_or_reading(small):
    small.ask("SET", "key", bytes(MEGABYTE))
    swap = encode_operation(pipeline("GETSET", "key", "x" * MEGABYTE))
    for operation in (swap, GET):
        for _ in range(12):
            ask(small, Generous(operation), b"g" * 32, 3)
    for operation in (swap, GET):
        assert len(fetched(small, kept_reply(ask(small, Generous(operation), state_format=3)))) > MEGABYTE


@pytest.mark.parametrize(("state_format", "is_kept"), [(2, False), (3, True)])
def test_an_ordered_fetch_keeps_a_reply_for_another_minute(small, state_format, is_kept):
    small.ask("SET", "key", VALUE)
    kept = kept_reply(ask(small, Generous(GET), state_format=state_format))
    for _ in range(3):
        small.time += 1000 * KEPT_MILLISECONDS * 2 // 3
        piece = ask(small, Fetch(kept.name, 0), state_format=state_format)
    assert bool(piece) is is_kept


def test_pieces_are_part_of_the_state_and_leave_no_trace(small: Any) -> None:
    count = send(small, b"one")
    successor = small.successor()
    assert ask(successor, Whole(b"one", count)) == b"+OK\r\n"
    small.service.revert()
    assert len(small.service.fetch(1, ())) == 18 * 32
    assert ask(small, Whole(b"one", count)) == b"+OK\r\n"
    small.checkpoint(2)
    assert len(small.service.fetch(2, ())) == 17 * 32  # as in version 0.1, which knows no pieces


def test_the_first_format_knows_no_pieces(subject: Any) -> None:
    assert ask(subject, Piece(b"one", 10, 0, b"x"), state_format=1).startswith(b"-ERR not a Redis operation")


@pytest.mark.parametrize(
    ("operation", "is_harmless"),
    [
        (encode_part(Generous(GET)), True),
        (encode_part(Generous(SET)), False),
        (encode_part(Fetch(b"x", 0)), True),
        (encode_part(Piece(b"x", 1, 0, b"x")), False),
        (encode_part(Whole(b"x", 1)), False),
    ],
)
def test_clients_that_may_only_read_send_no_pieces(operation: bytes, is_harmless: bool, subject: Any) -> None:
    assert subject.service.only_reads(operation) is is_harmless
