"""Services that fail: the rules GUARD-1 to GUARD-7 of `core/guard.py`, at groups of real replicas."""

from __future__ import annotations

import errno
import json
import os
import struct
import sys
from collections.abc import Callable
from functools import partial
from types import FunctionType

import pytest

from quorate.config import Settings
from quorate.core.effects import Restart
from quorate.core.guard import FULL, NoAttempts
from quorate.core.ports import Context
from quorate.core.state import Mode
from quorate.errors import NotReady
from support.core.group import Group

SETTINGS = Settings(checkpoint_interval=4)


class Asking:
    """One client that asks all replicas, one request after the other."""

    def __init__(self, group: Group) -> None:
        self.group = group
        self.session = group.open_session()
        self.timestamp = 0

    def ask(self, *operations: bytes) -> set[tuple[bytes | None, ...]]:
        """The different results that came."""
        self.timestamp += 1
        self.group.submit(self.group.request(operations, self.session, self.timestamp))
        return self.results(self.timestamp)

    def results(self, timestamp: int) -> set[tuple[bytes | None, ...]]:
        replies = self.group.replies
        return {reply.results for _, reply in replies if reply.session and reply.timestamp == timestamp}


def change(group: Group, method: str, instead: Callable[..., object], *numbers: int) -> None:
    """Put *instead* in the place of a method of the services, of all by default. It gets the old one first, and
    stays when a replica replaces its process."""
    replace_process = group.replace_process

    def patch(number: int) -> None:
        former = getattr(group.services[number], method)
        setattr(group.services[number], method, lambda *arguments: instead(former, *arguments))

    def replace_and_patch(number: int, effect: Restart) -> None:
        replace_process(number, effect)
        if not numbers or number in numbers:
            patch(number)

    for number in numbers or range(len(group.services)):
        patch(number)
    group.replace_process = replace_and_patch


def executed(group: Group) -> list[int]:
    return [group.core(number).last_executed for number in range(len(group.replicas))]


def stable(group: Group) -> list[int]:
    return [group.core(number).log.low_watermark for number in range(len(group.replicas))]


def troubles(group: Group) -> list[str | None]:
    return [replica.report().service_trouble for replica in group.replicas]


# ------------------------------------------------------------------------------------------------ GUARD-1


@pytest.mark.parametrize("result", ["text", None, 7])
def test_guard_1_what_is_not_bytes_is_no_result(result: object) -> None:
    group = Group(settings=SETTINGS)
    client = Asking(group)
    change(
        group, "execute", lambda former, operation, context: result if operation == b"x" else former(operation, context)
    )

    assert client.ask(b"x", b"add 2") == {(None, b"2")}
    assert f"SERVICE: returned a {type(result).__name__}, not bytes" in group.core(0).incidents


def test_a_buffer_is_a_result() -> None:
    group = Group(settings=SETTINGS)
    client = Asking(group)
    change(group, "execute", lambda former, operation, context: bytearray(former(operation, context)))

    assert client.ask(b"add 2") == {(b"2",)}


def test_guard_1_a_tick_that_raises_stops_nobody() -> None:
    """The deadline stays where it was, so the tick falls due again and again, a second apart."""

    def tick(former: object, context: Context) -> None:
        raise KeyError("no such account")

    group = Group(settings=SETTINGS)
    client = Asking(group)
    change(group, "next_deadline", lambda former: group.wall)
    change(group, "tick", tick)
    group.advance(3000)

    assert 2 <= executed(group)[0] <= 6
    assert client.ask(b"add 1") == {(b"1",)}
    assert len(set(executed(group))) == 1


def test_guard_1_a_deadline_that_raises_is_none() -> None:
    def next_deadline(former: object) -> int:
        raise ValueError("no number")

    group = Group(settings=SETTINGS)
    client = Asking(group)
    change(group, "next_deadline", next_deadline)

    for total in range(1, 10):
        assert client.ask(b"add 1") == {(b"%d" % total,)}
    assert min(stable(group)) == 8


def test_a_query_that_raises_or_is_no_bytes_is_not_answered_at_once() -> None:
    def query(former: object, operation: bytes, context: Context) -> object:
        if operation == b"get":
            raise KeyError("x")
        return "text"

    group = Group(settings=SETTINGS)
    change(group, "query", query)
    change(group, "only_reads", lambda former, operation: True)
    group.read()
    group.read(nonce=2, operations=(b"look",))

    assert {answer.answers for answer in group.answers} == {(None,)}
    assert "SERVICE: returned a str, not bytes" in group.core(0).incidents


# ------------------------------------------------------------------------------------------------ GUARD-2


def fail(error: Exception) -> None:
    raise error


def write_to_full_disk() -> None:
    with open("/dev/full", "wb", buffering=0) as full:
        full.write(b"x")


def translate_full_disk() -> None:
    try:
        write_to_full_disk()
    except OSError:
        raise OSError(errno.ENOSPC, "the index cannot grow") from None


def fail_in(module: str, error: Exception) -> None:
    FunctionType(fail.__code__, {"__name__": module})(error)


def throw(error: Exception) -> None:
    next(generator := (number for number in range(2)))
    generator.throw(error)


def fail_after_another_error(error: Exception) -> None:
    try:
        struct.unpack("I", b"")
    except struct.error:
        raise error from None


@pytest.mark.parametrize("number", sorted(FULL))
@pytest.mark.parametrize("act", [fail, partial(fail_in, "helper"), fail_after_another_error, throw])
def test_guard_1_an_os_error_that_the_service_makes_up_stops_nobody(number: int, act: Callable[..., None]) -> None:
    group = Group(settings=SETTINGS)
    client = Asking(group)
    error = OSError(number, os.strerror(number))
    change(group, "execute", lambda former, operation, context: former(operation, context) if operation else act(error))

    assert client.ask(b"", b"add 2") == {(None, b"2")}
    assert troubles(group) == [None] * 4


@pytest.mark.parametrize(
    ("kind", "act"),
    [
        (MemoryError, lambda: fail(MemoryError())),
        (NotReady, lambda: fail(NotReady("a file"))),
        (OSError, write_to_full_disk),
        (OSError, translate_full_disk),
        (OSError, lambda: fail_in("quorate.store", OSError(errno.ENOSPC, "no room"))),
    ],
)
def test_guard_2_a_local_failure_is_no_result(kind: type[Exception], act: Callable[[], None]) -> None:
    """It fails in the middle of a batch: what it did before is undone, and done once when there is memory again."""
    is_short = [True]

    def execute(former: Callable[..., bytes], operation: bytes, context: Context) -> bytes:
        if operation == b"add 5" and is_short[0]:
            act()
        return former(operation, context)

    group = Group(settings=SETTINGS)
    client = Asking(group)
    client.ask(b"add 1")
    change(group, "execute", execute, 3)

    assert client.ask(b"add 1", b"add 5") == {(b"2", b"7")}
    assert executed(group)[:3] == [3, 3, 3]
    assert executed(group)[3] == 2
    trouble = troubles(group)[3]
    assert trouble is not None
    assert kind.__name__ in trouble
    assert ("quorate skip" in trouble) != (kind is NotReady)
    is_short[0] = False
    group.advance(2000)

    assert executed(group)[3] == 3
    assert troubles(group) == [None] * 4
    assert client.ask(b"add 1") == {(b"8",)}


def test_guard_2_a_replica_that_cannot_execute_fetches_the_others_state() -> None:
    def execute(former: Callable[..., bytes], operation: bytes, context: Context) -> bytes:
        if operation == b"add 5":
            raise MemoryError
        return former(operation, context)

    group = Group(settings=SETTINGS)
    client = Asking(group)
    change(group, "execute", execute, 3)
    client.ask(b"add 5")
    for _ in range(12):
        client.ask(b"add 1")
    group.advance(5000)

    assert min(executed(group)) >= 12
    assert troubles(group) == [None] * 4
    assert client.ask(b"get") == {(b"17",)}


# ------------------------------------------------------------------------------------------------ GUARD-3


@pytest.mark.parametrize("method", ["checkpoint", "digest"])
def test_guard_3_a_state_that_cannot_be_hashed_stops_execution_and_loses_nothing(method: str) -> None:
    is_broken = [True]

    def fail(former: Callable[..., bytes], sequence_number: int) -> bytes | None:
        if is_broken[0]:
            raise OverflowError("the number is too large")
        return former(sequence_number)

    group = Group(settings=SETTINGS)
    client = Asking(group)
    change(group, method, fail)
    if method == "digest":
        change(group, "checkpoint", lambda former, sequence_number: former(sequence_number) and None)
    for _ in range(10):
        client.ask(b"add 1")
    group.advance(3000)

    assert set(executed(group)) == {4 if method == "checkpoint" else 7}
    assert all("the number is too large" in str(trouble) for trouble in troubles(group))
    assert {group.core(number).view for number in range(4)} == {0}  # no other primary would help
    is_broken[0] = False
    group.advance(6000)

    assert min(stable(group)) == 8
    assert len(client.results(client.timestamp)) == 1


# ------------------------------------------------------------------------------------------------ GUARD-4


class Poisoned(NoAttempts):
    """A process that died several times of one batch. *skipped* is what an operator had skipped."""

    def __init__(self, number: int, skipped: set[int]) -> None:
        super().__init__()
        self.number = number
        self.skipped = skipped

    def objection(self, sequence_number: int, digest: bytes) -> str | None:
        return "it died" if sequence_number == self.number and sequence_number not in self.skipped else None

    def poison_digest(self, sequence_number: int) -> bytes | None:
        return b"d" * 32 if sequence_number == self.number else None

    def is_skipped(self, sequence_number: int, digest: bytes) -> bool:
        return sequence_number in self.skipped


def test_guard_4_a_poison_batch_is_not_executed_until_it_is_skipped() -> None:
    group = Group(settings=SETTINGS)
    client = Asking(group)
    skipped: set[int] = set()
    for replica in group.replicas:
        replica.core.guard.attempts = Poisoned(3, skipped)
    client.ask(b"add 1")
    assert client.ask(b"add 5", b"add 6") == set()
    group.advance(3000)

    assert executed(group) == [2, 2, 2, 2]
    assert troubles(group) == ["it died"] * 4
    assert {group.core(number).view for number in range(4)} == {0}
    skipped.add(3)
    group.advance(2000)

    assert client.results(2) == {(None, None)}
    assert troubles(group) == [None] * 4
    for _ in range(6):
        client.ask(b"add 1")
    assert client.ask(b"get") == {(b"7",)}
    assert min(stable(group)) == 8


def test_guard_4_who_restarts_before_a_poison_batch_blames_no_primary() -> None:
    """The batch is not decided again yet, and the others wait for an operator too: nobody would follow."""
    group = Group(settings=SETTINGS)
    client = Asking(group)
    client.ask(b"add 1")
    restarted = group.core(3)
    restarted.guard.attempts = Poisoned(3, set())
    group.reaches = lambda sender, receiver, message: receiver != 3
    group.submit(group.request([b"add 5"], client.session, 2))
    group.advance(20_000)

    assert troubles(group)[3] == "it died"
    assert (restarted.view, restarted.mode) == (0, Mode.NORMAL)


def test_guard_4_one_replica_that_skips_alone_is_noticed_and_gets_the_others_state() -> None:
    group = Group(settings=SETTINGS)
    client = Asking(group)
    group.core(3).guard.attempts = Poisoned(0, {3})
    client.ask(b"add 1")
    client.ask(b"add 5")
    client.ask(b"add 1")
    client.ask(b"add 1")
    assert any(trace.event == "state-diverged" for trace in group.traces[3])
    for _ in range(8):
        client.ask(b"add 1")
    group.advance(3000)

    assert client.ask(b"get") == {(b"16",)}
    assert len({replica.report().state_digest for replica in group.replicas}) == 1


# ------------------------------------------------------------------------------------------------ GUARD-5


class Uneven(Group):
    """Two of the replicas have a dozen calls more under way, as asyncio's loop has when uvloop is missing."""

    def settle(self, number: int, deeper: int | None = None) -> None:
        deeper = 12 * (number % 2) if deeper is None else deeper
        if deeper > 1:
            self.settle(number, deeper - 1)
        else:
            super().settle(number)


def read_in_python(text: bytes) -> list[object]:
    return [read_in_python(text[1:-1])] if len(text) > 2 else []


IN_C = pytest.mark.skipif(sys.version_info >= (3, 12), reason="Python's limit for calls inside C cannot be set")


@pytest.mark.parametrize("read", [read_in_python, pytest.param(json.loads, marks=IN_C)], ids=["Python", "C"])
def test_guard_5_nested_lists_do_not_divide_correct_replicas(read: Callable[[bytes], list[object]]) -> None:
    """Lists in lists end in a RecursionError, at the same depth everywhere."""

    def execute(former: Callable[..., bytes], operation: bytes, context: Context) -> bytes:
        return b"%d" % len(read(operation)) if operation.startswith(b"[") else former(operation, context)

    group = Uneven(settings=SETTINGS)
    client = Asking(group)
    change(group, "execute", execute)
    results = [client.ask(b"[" * depth + b"]" * depth) for depth in range(850, 1020)]

    assert {len(different) for different in results} == {1}
    assert {(None,)} in results
    assert not {name for number in range(4) for name in group.core(number).incidents if "vouch" in name}


# ------------------------------------------------------------------------------------------------ GUARD-6


def test_guard_6_a_service_that_cannot_go_back_fetches_its_state() -> None:
    is_short = [True]

    def execute(former: Callable[..., bytes], operation: bytes, context: Context) -> bytes:
        if operation == b"add 5" and is_short[0]:
            raise NotReady("a file is missing")
        return former(operation, context)

    def revert(former: object) -> None:
        raise RuntimeError("it is lost")

    group = Group(settings=SETTINGS)
    client = Asking(group)
    client.ask(b"add 1")
    change(group, "execute", execute, 3)
    change(group, "revert", revert, 3)
    client.ask(b"add 1", b"add 5")
    is_short[0] = False
    for _ in range(12):
        client.ask(b"add 1")
    group.advance(5000)

    assert client.ask(b"get") == {(b"19",)}


# ------------------------------------------------------------------------------------------------ GUARD-7


@pytest.mark.parametrize("method", ["checkpoint", "fetch", "install"])
def test_guard_7_a_service_that_fails_while_its_state_is_fetched_gets_it_later(method: str) -> None:
    """Replica 3 is behind. What it needs of its service fails for a while: no process ends, and it catches up after."""
    is_broken = [True]

    def fail(former: Callable[..., object], *arguments: object) -> object:
        if is_broken[0]:
            raise KeyError("no such partition")
        return former(*arguments)

    group = Group(settings=SETTINGS)
    client = Asking(group)
    group.stopped.add(3)
    for _ in range(40):
        client.ask(b"add 1")
    change(group, method, fail, *((0, 1, 2) if method == "fetch" else (3,)))
    group.stopped.discard(3)
    group.advance(3000)
    assert executed(group)[3] < 8
    is_broken[0] = False
    group.advance(8000)

    assert executed(group)[3] >= 40
    assert group.core(3).diverged_at is None
