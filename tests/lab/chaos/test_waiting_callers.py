"""Callers that wait for elements and messages: what an honest engine gives them is found right, and whatever is lost,
doubled, invented or out of order is found out."""

from __future__ import annotations

import asyncio

import pytest

from lab.chaos.engine import Engine
from quorate.lab.chaos.history import OperationRecord
from quorate.redis.gateway import serve_redis
from quorate.redis.lab import waiting_callers
from quorate.redis.lab.deliveries import wrong_with_messages, wrong_with_queue
from quorate.redis.lab.waiting_callers import WaitingCallers

LOOPBACK = "127.0.0.1"


async def work(engine: Engine, records: int) -> WaitingCallers:
    """Let callers work at two gateways in front of the engine, until they have done so much."""
    servers = [await serve_redis(engine, LOOPBACK, 0) for _ in range(2)]
    callers = WaitingCallers([(LOOPBACK, server.address[1]) for server in servers], seed=1)
    try:
        callers.start()
        while len(callers.records) < records:
            await asyncio.sleep(0.01)
        assert await callers.all_served_since(0, 20.0, callers.patient)
        await callers.stop(20.0)
        engine.is_over = True
        await callers.read_all()
    finally:
        await callers.close()
        for server in servers:
            server.close()
            await server.wait_closed()
    return callers


@pytest.fixture(autouse=True)
def _hurry(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(waiting_callers, "_THINK_SECONDS", 0.01)
    monkeypatch.setattr("quorate.gateways.ports.POLL_SECONDS", 0.02)


def test_an_honest_service_is_found_right() -> None:
    callers = asyncio.run(work(Engine(), 300))

    assert callers.problems == []
    done = {(record.caller.partition(",")[0], record.verb) for record in callers.records if record.result}
    assert {(f"popper {gateway}", "pop") for gateway in range(2)} <= done
    assert {(f"subscriber {gateway}", "hear") for gateway in range(2)} <= done


def test_a_service_that_executes_twice_is_found_out() -> None:
    problems = asyncio.run(work(Engine("twice", 0.3), 300)).problems

    assert any(problem.startswith("queue: ") for problem in problems)
    assert any(problem.startswith("messages: ") for problem in problems)


def done(*lines: str) -> list[OperationRecord]:
    """Records one after the other, each as `caller: operation > result`. A `?` stands for an outcome that nobody
    learnt."""
    records = []
    for time, line in enumerate(lines):
        caller, _, rest = line.partition(": ")
        operation, _, result = rest.partition(" > ")
        known = result != "?"
        records.append(
            OperationRecord(caller, operation, 2 * time, 2 * time + 1 if known else None, result if known else None)
        )
    return records


PUSHED = ("a: push queue 1", "a: push queue 2", "b: push queue 3")


@pytest.mark.parametrize(
    ("after", "problem"),
    [
        (("c: pop queue > 1", "d: pop queue > 2", "e: rest queue > 3"), ""),
        (("c: pop queue > 1", "d: pop queue > ?", "e: rest queue > 3"), ""),
        (("c: pop queue > 1", "e: rest queue > 3"), "1 elements were pushed and reached nobody"),
        (("c: pop queue > 1", "d: pop queue > 1", "e: rest queue > 2 3"), "1 was delivered 2 times"),
        (("c: pop queue > 4", "e: rest queue > 1 2 3"), "4 was never pushed"),
        (("c: pop queue > 2", "c: pop queue > 1", "e: rest queue > 3"), "no order explains"),
        (("d: pop queue > ?", "c: pop queue > 2", "c: pop queue > 1", "e: rest queue > 3"), ""),
        (("c: pop queue > 2", "c: pop queue > 1", "d: pop queue > ?", "e: rest queue > 3"), "no order explains"),
    ],
)
def test_elements_of_a_queue(after: tuple[str, ...], problem: str) -> None:
    problems = wrong_with_queue(done(*PUSHED, *after))

    assert len(problems) == bool(problem)
    assert all(problem in found for found in problems)


PUBLISHED = ("a: publish news 1", "a: publish news 2", "b: publish news 3")


@pytest.mark.parametrize(
    ("heard", "problem"),
    [
        (("c: hear news > 1", "c: hear news > 2", "c: hear news > 3", "d: hear news > 2", "d: hear news > 3"), ""),
        (("c: hear news > 1", "c: hear news > 3"), "c did not hear 2"),
        (("c: hear news > 3", "c: hear news > 4"), "c heard 4, which was not published"),
        (("c: hear news > 3", "c: hear news > 3"), "c heard 3 2 times"),
        (("c: hear news > 2", "c: hear news > 1"), "no order explains"),
        (("c: hear news > 2", "c: hear news > 3", "d: hear news > 3", "d: hear news > 2"), "no order explains"),
    ],
)
def test_messages_of_a_channel(heard: tuple[str, ...], problem: str) -> None:
    problems = wrong_with_messages(done(*PUBLISHED, *heard))

    assert len(problems) == bool(problem)
    assert all(problem in found for found in problems)


def test_a_message_whose_publisher_never_learnt_the_outcome_may_be_heard_or_not() -> None:
    published = done("a: publish news 1", "a: publish news 2 > ?", "a: publish news 3")

    assert wrong_with_messages([*published, *done("c: hear news > 1", "c: hear news > 3")]) == []
    assert wrong_with_messages([*published, *done("c: hear news > 1", "c: hear news > 2")]) == []
