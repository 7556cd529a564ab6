"""Callers of replicated classes notice what the class itself would not answer."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from quorate.core.ports import Context
from quorate.errors import ConfigurationError, RequestTimeout
from quorate.lab.attack.callers import now
from quorate.lab.chaos import class_callers
from quorate.lab.chaos.class_callers import ClassCallers, ObjectModel
from quorate.messages.access import STATE_FORMAT
from quorate.objects.wire.calls import Call, encode, encode_all
from quorate.services.loading import load_service

Fault = Callable[["Replicas", bytes], bytes]


class Replicas:
    """Satisfies what the callers need of a client. *fault* executes an operation in its own way."""

    def __init__(self, fault: Fault, service: str = "objects") -> None:
        self.service: Any = load_service(service)
        self.configuration = SimpleNamespace(state_format=STATE_FORMAT, incarnation="first")
        self.asked = 0
        self.fault = fault

    def execute(self, operation: bytes) -> bytes:
        context = Context(b"c" * 32, 10**15 + self.asked, b"%032d" % self.asked, self.asked)
        answer = self.service.execute(operation, context)
        assert isinstance(answer, bytes)
        return answer

    def restore(self) -> None:
        self.service.raise_token_floor(10**15 + self.asked)
        self.configuration.incarnation = f"restored at {self.asked}"

    async def submit(self, operation: bytes, seconds: float, only_reads: bool) -> bytes:
        await asyncio.sleep(0)
        self.asked += 1
        return self.fault(self, operation)


def honest(replicas: Replicas, operation: bytes) -> bytes:
    return replicas.execute(operation)


def twice(replicas: Replicas, operation: bytes) -> bytes:
    if replicas.asked % 50 == 0:
        replicas.execute(operation)
    return replicas.execute(operation)


def lost(replicas: Replicas, operation: bytes) -> bytes:
    if replicas.asked % 50:
        return replicas.execute(operation)
    replicas.service.table.freeze(0)
    answer = replicas.execute(operation)
    replicas.service.revert()
    return answer


def unknown(replicas: Replicas, operation: bytes) -> bytes:
    """Whether it was executed or not, its caller does not learn it."""
    if replicas.asked % 7:
        return replicas.execute(operation)
    if replicas.asked % 2:
        replicas.execute(operation)
    raise RequestTimeout("no answer")


def problems(fault: Fault, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    monkeypatch.setattr(class_callers, "_THINK_SECONDS", 0.0)
    replicas: Any = Replicas(fault)

    async def run() -> list[str]:
        callers = ClassCallers({"client 0-0": (replicas, 1.0), "client 0-1": (replicas, 1.0)}, "objects", seed=5)
        callers.start()
        while replicas.asked < 1500:
            await asyncio.sleep(0.01)
        assert await callers.all_served_since(now(), 20, callers.patient)
        await callers.stop(5)
        replicas.fault = honest
        await callers.read_all()
        assert len(callers.records) > 1500
        assert {record.key for record in callers.records} >= {"client-0-0-0"}
        return callers.problems

    return asyncio.run(run())


@pytest.mark.parametrize("fault", [honest, unknown])
def test_what_the_class_itself_answers_is_right(fault: Fault, monkeypatch: pytest.MonkeyPatch) -> None:
    assert problems(fault, monkeypatch) == []


@pytest.mark.parametrize("fault", [twice, lost])
def test_what_was_executed_twice_or_is_lost_is_noticed(fault: Fault, monkeypatch: pytest.MonkeyPatch) -> None:
    found = problems(fault, monkeypatch)
    assert found
    assert all("the class itself says" in problem for problem in found)


@pytest.mark.parametrize(("position", "is_right"), [(40, False), (53, True), (65, False)])
def test_a_restore_must_have_the_calls_of_its_moment(
    position: int, is_right: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(class_callers, "_THINK_SECONDS", 0.0)
    service = f"warehouse_{position}"
    shutil.copy(Path(__file__).with_name("warehouse.py"), tmp_path / f"{service}.py")
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    copy: Any = Replicas(honest, service)
    times = {}

    def copying(replicas: Replicas, operation: bytes) -> bytes:
        times[replicas.asked], copy.asked = now(), replicas.asked
        if replicas.asked <= position:
            with suppress(RequestTimeout):
                unknown(copy, operation)
        return unknown(replicas, operation)

    async def run() -> list[str]:
        replicas: Any = Replicas(copying, service)
        callers = ClassCallers({"client 0-0": (replicas, 1.0)}, service, seed=5)
        callers.start()
        while replicas.asked < 80:
            await asyncio.sleep(0)
        await callers.stop(60)
        count, found = await callers.check_copy(copy, times[50], times[55])
        assert count > 3
        return found

    assert (asyncio.run(run()) == []) == is_right


def test_an_answer_that_depends_on_the_time_is_not_judged() -> None:
    expected = ObjectModel("quorate.Lock", "x", "objects")
    acquire = encode_all([Call("quorate.Lock", "x", "acquire", msgspec.Raw(encode([5.0])))], ())
    assert expected.answer(acquire) is None
    assert not expected.is_foreseeable


@pytest.mark.parametrize("loses_a_put", [False, True])
def test_a_queue_is_judged_although_restores_raise_its_ids(loses_a_put: bool) -> None:
    replicas: Any = Replicas(honest)
    callers = ClassCallers({"client": (replicas, 1.0)}, "objects", seed=5)
    queue = ObjectModel("quorate.Queue", "x", "objects")
    callers._objects.append(queue)
    callers._sample = lambda kind, name: encode_all([Call(kind, name, "put", msgspec.Raw(encode(["job"])))], ())

    async def run() -> list[str]:
        for _ in range(3):
            await callers._call_object("client", queue)
            replicas.restore()
        await callers._call_object("client", queue)
        if loses_a_put:
            queue.sent.append(queue.sent[-1]._replace(invoked=now()))
        return (await callers.check_copy(replicas, now() + 1, now() + 2))[1]

    assert bool(asyncio.run(run())) == loses_a_put
    assert (callers.problems, queue.is_foreseeable) == ([], True)


def test_other_services_are_refused() -> None:
    with pytest.raises(ConfigurationError, match="chaos works on redis, on files, on objects, and on a module"):
        ClassCallers({}, "counter", 1)
