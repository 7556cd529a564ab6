"""A service that raises: the rules go on as ever, and the log has the traceback."""

from __future__ import annotations

import asyncio
import logging
import signal
from collections.abc import Callable
from pathlib import Path

import pytest

from quorate.config import Settings
from quorate.core.execution import run
from quorate.core.ports import Context, Service
from quorate.folders.creation import create_cluster
from quorate.folders.folder import load_replica
from quorate.messages.protocol import Request
from quorate.runtime.assembly import Assembly
from quorate.runtime.logged_service import LoggedService, SlowCalls
from quorate.runtime.service_exits import ServiceExit, WithoutExits
from quorate.runtime.telemetry import Telemetry, TextFormatter
from quorate.services.counter import CounterService


class Broken(CounterService):
    """A counter that divides by zero, and looks for what is not there."""

    def execute(self, operation: bytes, context: Context) -> bytes:
        if operation == b"divide":
            return b"%d" % (1 // 0)
        if operation.startswith(b"find"):
            raise KeyError(operation.decode())
        return super().execute(operation, context)


class Endless(CounterService):
    """`loop` takes 100 seconds, in which *look* is called each second."""

    look: Callable[[float], None]

    def execute(self, operation: bytes, context: Context) -> bytes:
        if operation == b"loop":
            for second in range(100):
                self.look(second)
        return super().execute(b"get", context)


def watched_at(times: list[int]) -> LoggedService:
    return LoggedService(Broken(), Telemetry(1, lambda: times[0], lambda: {"view": 3, "status": "normal"}))


def context_at(sequence_number: int) -> Context:
    return Context(b"\xab" * 32, 1, bytes(32), sequence_number)


def raised(service: LoggedService, operation: bytes, sequence_number: int) -> None:
    with pytest.raises((ZeroDivisionError, KeyError)):
        service.execute(operation, context_at(sequence_number))


def test_what_a_service_raises_is_in_the_log_with_its_traceback(caplog: pytest.LogCaptureFixture) -> None:
    raised(watched_at([0]), b"divide", 17)

    (record,) = caplog.records
    assert record.levelno == logging.ERROR
    line, *traceback = TextFormatter().format(record).splitlines()
    assert "error service-raised replica=1 view=3 status=normal" in line
    assert "sequence_number=17 operation_bytes=6 client=abababab total=1" in line
    assert 'error="ZeroDivisionError: ' in line
    assert any("test_logged_service.py" in part for part in traceback)
    assert traceback[-1].startswith("ZeroDivisionError")


def test_each_kind_has_its_traceback_once_and_a_line_now_and_then(caplog: pytest.LogCaptureFixture) -> None:
    times = [0]
    service = watched_at(times)

    for sequence_number in range(1, 101):
        raised(service, b"divide", sequence_number)
        raised(service, b"find %d" % sequence_number, sequence_number)
    times[0] = 11_000_000
    raised(service, b"divide", 101)

    fields = [(record.__dict__["fields"]["error"], record.__dict__["fields"]["total"]) for record in caplog.records]
    assert [(error.partition(":")[0], total) for error, total in fields] == [
        ("ZeroDivisionError", 1),
        ("KeyError", 1),
        ("ZeroDivisionError", 101),
    ]
    assert [record.exc_info is not None for record in caplog.records] == [True, True, False]


def test_a_replica_watches_its_service(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.syspath_prepend(tmp_path)
    (tmp_path / "own_raising_service.py").write_text(
        "from quorate.services.counter import CounterService\n"
        "class Mine(CounterService):\n"
        "    def execute(self, operation, context):\n"
        "        raise RuntimeError('mine')\n"
    )
    service = "own_raising_service:Mine"
    cluster = create_cluster(tmp_path / "cluster", [("127.0.0.1", 7300)], service, Settings())
    assembly = Assembly(load_replica(cluster.replica(0)))

    client = bytes.fromhex(cluster.configuration.clients[0].public_key)
    _, results = run(assembly.replica.core, Request(client, 1, 1, (b"a",)), 5)

    assert results == (None,)
    assert [record.getMessage() for record in caplog.records] == ["service-raised"]
    assert "RuntimeError: mine" in TextFormatter().format(caplog.records[0])


def test_a_call_that_does_not_end_is_in_the_log_while_it_lasts(caplog: pytest.LogCaptureFixture) -> None:
    service, telemetry = Endless(), Telemetry(1, lambda: 0, dict)
    watched = LoggedService(service, telemetry)
    service.look = SlowCalls(watched, telemetry).look
    watched.execute(b"loop", context_at(17))

    lines = [TextFormatter().format(record) for record in caplog.records]
    assert [record.__dict__["fields"]["seconds"] for record in caplog.records] == [5, 10, 20, 40, 80]
    assert "warning service-is-slow" in lines[0]
    assert "sequence_number=17" in lines[0]
    assert "b'loop' (4 bytes)" in lines[0]


def test_text_is_in_the_log_as_what_it_is(caplog: pytest.LogCaptureFixture) -> None:
    class Texts(CounterService):
        def execute(self, operation: bytes, context: Context) -> bytes:
            return "ok"  # type: ignore[return-value]

    LoggedService(Texts(), Telemetry(1, lambda: 0, dict)).execute(b"x", context_at(17))

    (record,) = caplog.records
    assert 'error="execute returned a str, not bytes"' in TextFormatter().format(record)


@pytest.mark.parametrize("method", ["fetch", "release"])
def test_what_can_wait_does_not_raise(method: str, caplog: pytest.LogCaptureFixture) -> None:
    class Torn(CounterService):
        def __getattribute__(self, name: str) -> object:
            if name == method:
                return lambda *_: 1 // 0
            return super().__getattribute__(name)

    watched = LoggedService(Torn(), Telemetry(1, lambda: 0, dict))
    assert watched.fetch(0, (1,)) is None
    watched.release({0})

    assert [record.__dict__["fields"]["call"] for record in caplog.records] == [method]


class Own(BaseException):
    pass


class PanicException(BaseException):
    pass


ENTRIES = {
    "execute": (b"get", context_at(1)),
    "query": (b"get", context_at(1)),
    "only_reads": (b"get",),
    "tick": (context_at(1),),
    "next_deadline": (),
    "checkpoint": (1,),
    "digest": (1,),
    "revert": (),
    "install": (1, {}),
    "release": ((),),
    "fetch": (1, ()),
}


def raising(entry, kind):
    def fail(*_):
        raise kind("bad")

    service = CounterService()
    setattr(service, entry, fail)
    return service


@pytest.mark.parametrize("kind", [SystemExit, KeyboardInterrupt, GeneratorExit, asyncio.CancelledError, Own])
def test_what_is_no_exception_reaches_the_rules_as_one(kind, caplog) -> None:
    assert set(ENTRIES) == {name for name in vars(Service) if not name.startswith("_")}
    for entry, arguments in ENTRIES.items():
        caplog.clear()
        call = getattr(LoggedService(raising(entry, kind), Telemetry(1, lambda: 0, dict)), entry)
        if entry in ("release", "fetch"):
            assert call(*arguments) is None
        else:
            with pytest.raises(ServiceExit, match=f"{kind.__name__}: bad"):
                call(*arguments)
        assert caplog.records[0].fields["error"] == f"{kind.__name__}: bad"
        with pytest.raises(ServiceExit):
            getattr(WithoutExits(raising(entry, kind)), entry)(*arguments)


def test_ctrl_c_ends_a_service_outside_a_replica() -> None:
    interrupted = CounterService()
    interrupted.revert = lambda: signal.default_int_handler(signal.SIGINT, None)
    with pytest.raises(KeyboardInterrupt):
        WithoutExits(interrupted).revert()


@pytest.mark.parametrize("entry", ENTRIES)
def test_a_panic_passes(entry) -> None:
    with pytest.raises(PanicException):
        getattr(LoggedService(raising(entry, PanicException), Telemetry(1, lambda: 0, dict)), entry)(*ENTRIES[entry])
