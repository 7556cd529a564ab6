"""Clients that wait at several gateways are served in the order in which they came."""

from __future__ import annotations

from itertools import count

import pytest

from quorate.core.ports import Context
from quorate.redis.engine import Pipeline, RedisService, encode_operation, lines
from quorate.redis.engine.operation import Leave, Turn, Waiting, encode_command

NOTHING = b"*-1\r\n"
SECOND = 1_000_000


class Store:
    """A service with a clock, and clients whose lines are called `a`, `b` and so on."""

    def __init__(self) -> None:
        self._service = RedisService()
        self.time = 1_700_000_000 * SECOND
        self._numbers = count(1)

    def execute(self, operation: bytes, prefixes: tuple[bytes, ...] = ()) -> bytes:
        self.time += 1
        return self._service.execute(operation, Context(b"c" * 32, self.time, b"s" * 32, next(self._numbers), prefixes))

    def run(self, command: str) -> bytes:
        return self.execute(encode_operation(Pipeline(0, 2, encode_command(command.encode().split()))))

    def wait(self, line: str, since: int, command: str = "BLPOP jobs 0", following: int | None = 0) -> bytes:
        pipeline = Pipeline(0, 2, encode_command(command.encode().split()))
        return self.execute(encode_operation(Waiting(line.encode(), since, following, pipeline)))

    def leave(self, line: str) -> None:
        assert self.execute(encode_operation(Leave(line.encode(), 0, [b"jobs"]))) == b""

    def turn(self, line: str, since: int, keys: str = "jobs", are_sorted: bool = False) -> bytes | None:
        question = Turn(line.encode(), since, 0, are_sorted, keys.encode().split())
        return self._service.query(encode_operation(question), Context(b"c" * 32, 0, b"", 0))

    def notes(self) -> int:
        """At how many keys somebody waits."""
        return self._service._keyspace.whole.get(b"lines") or 0


def got(element: str, key: str = "jobs") -> bytes:
    return b"*2\r\n$%d\r\n%b\r\n$%d\r\n%b\r\n" % (len(key), key.encode(), len(element), element.encode())


def test_who_came_first_is_served_first() -> None:
    store = Store()
    assert store.wait("a", 10) == store.wait("b", 20) == NOTHING
    store.run("RPUSH jobs x")
    assert (store.turn("b", 20), store.turn("a", 10)) == (Turn.LATER, Turn.NOW)
    assert store.wait("b", 20) == NOTHING
    assert store.wait("a", 10) == got("x")
    store.run("RPUSH jobs y")
    assert store.wait("b", 20) == got("y")
    assert store.turn("a", 30) == Turn.NOTHING
    assert store.notes() == 0


def test_nobody_waits_for_others_if_there_is_enough_for_all() -> None:
    store = Store()
    store.wait("a", 10)
    store.run("RPUSH jobs x y")
    assert store.wait("b", 20) == got("x")
    assert store.wait("a", 10) == got("y")


def test_the_next_in_the_line_has_its_own_place() -> None:
    store = Store()
    store.wait("a", 10)
    store.wait("a", 30, following=None)
    store.wait("b", 20)
    store.run("RPUSH jobs x")
    assert store.wait("a", 30, following=None) == NOTHING  # it does not overtake its neighbour
    assert store.wait("a", 10, following=30) == got("x")
    store.run("RPUSH jobs y")
    assert store.wait("a", 30) == NOTHING
    assert store.wait("b", 20) == got("y")


def test_who_left_or_died_keeps_nobody_waiting_for_long() -> None:
    store = Store()
    store.wait("gone", 10)
    store.wait("dead", 20)
    store.wait("b", 30)
    store.leave("gone")
    store.run("RPUSH jobs x")
    assert store.wait("b", 30) == NOTHING
    store.time += lines.PATIENCE_MILLISECONDS * 1000
    assert store.wait("b", 30) == got("x")
    assert store.notes() == 0


@pytest.mark.parametrize(
    ("command", "filling"),
    [
        ("BRPOP other jobs 0", "RPUSH jobs x"),
        ("BLMOVE jobs done LEFT RIGHT 0", "RPUSH jobs x"),
        ("BLMPOP 0 2 other jobs LEFT COUNT 3", "RPUSH jobs x"),
        ("BZPOPMIN jobs 0", "ZADD jobs 1 x"),
        ("BZMPOP 0 1 jobs MAX", "ZADD jobs 1 x"),
    ],
)
def test_all_commands_that_take_something_wait_for_their_turn(command: str, filling: str) -> None:
    store = Store()
    assert store.wait("a", 10, command) in (NOTHING, b"$-1\r\n")
    assert store.wait("b", 20, command) in (NOTHING, b"$-1\r\n")
    store.run(filling)
    assert store.wait("b", 20, command) == NOTHING
    assert store.wait("a", 10, command) not in (NOTHING, b"$-1\r\n")


def test_errors_and_permissions_stay_as_they_are() -> None:
    store = Store()
    store.run("SET jobs text")
    assert store.wait("a", 10).startswith(b"-WRONGTYPE")
    assert store.turn("a", 10) == Turn.NOTHING
    assert store.wait("a", 10, "BLPOP jobs x").startswith(b"-ERR timeout is not a float")
    waiting = Waiting(b"a", 10, 0, Pipeline(0, 2, encode_command([b"BLPOP", b"jobs", b"0"])))
    assert store.execute(encode_operation(waiting), (b"mine:",)).startswith(b"-NOPERM")
    assert store.notes() == 0


def test_notes_have_a_bound(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(lines, "KEYS_MAX", 3)
    monkeypatch.setattr(lines, "LINES_MAX", 2)
    store = Store()
    for number in range(5):
        store.wait("a", 10, f"BLPOP key{number} 0")
        store.wait(f"b{number}", 20, "BLPOP key0 0")
    assert store.notes() == 3
    store.run("RPUSH key4 x")
    assert store.wait("b", 20, "BLPOP key4 0") == got("x", "key4")
