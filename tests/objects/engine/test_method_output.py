"""What a method prints is attributed to its object, and appears once."""

import asyncio
import json
from contextlib import redirect_stdout
from io import StringIO

import pytest

from quorate.admin.merged_output import MergedOutput
from quorate.core.ports import Context
from quorate.objects.engine.output import LINE_MAX, OUTPUT, QUERY_LINES_MAX, Line, MethodOutput
from quorate.runtime.method_output import MethodStream


@pytest.fixture
def printed(monkeypatch):
    def run(call, *arguments):
        OUTPUT.emit = (lines := []).append
        with redirect_stdout(MethodStream(StringIO())):
            call(*arguments)
        return [f"{line.call}: {line.text}" for line in lines]

    monkeypatch.setattr(OUTPUT, "__dict__", vars(MethodOutput()))
    return run


def test_each_call_prints_once(bank_of, printed):
    account = bank_of("n: int = 0")["a"]
    for _ in range(3):  # the second is tried by the native extension
        assert printed(account.do, "print(1, 2); print(3, end='')") == ["Account('a').do: 1 2", "Account('a').do: 3"]


@pytest.mark.parametrize(("code", "path"), [("print(1)", "read"), ("print(1), quorate.now()", "ordered")])
def test_a_read_prints_once_whether_it_is_ordered_or_not(bank_of, printed, code, path):
    bank = bank_of("n: int = 0")
    assert printed(bank["a"].show, code) == ["Account('a').show: 1"]
    assert bank.asked == [path]


def test_output_is_bounded(bank_of, printed):
    lines = printed(bank_of("n: int = 0")["a"].show, "print('x' * 9999, '\\n' * 9999)")
    assert (len(lines), lines[0].count("x")) == (QUERY_LINES_MAX, LINE_MAX)


def test_batches_are_silent_when_they_run_again_after_a_rollback(bank_of, printed):
    bank = bank_of("n: int = 0")
    bank.service.checkpoint(0)
    assert printed(bank["a"].do, "print(1)")
    bank.service.revert()
    bank.number = 0
    assert not printed(bank["a"].do, "print(1)")
    assert printed(bank["a"].do, "print(1)")


def test_a_failed_timer_shows_its_traceback(bank_of, printed):
    bank = bank_of("def _close(self) -> None: {}[1]")
    bank["a"].do("quorate.call_later(0, self._close)")
    _, frame, error = printed(bank.service.tick, Context(b"", bank.time + 9, b"", 2))
    assert frame.endswith("in _close")
    assert error == "Account('a')._close: KeyError"


def test_a_failed_migration_shows_its_traceback(bank_of, printed):
    bank = bank_of("n: int = 0")
    bank["a"].do("pass")
    bank.switch("m: int = 0\ndef upgrade(self, old: dict) -> None: self.m = 1 // old['n']")
    assert printed(pytest.raises, ZeroDivisionError, bank["a"].do, "pass")[1].endswith("in upgrade")


def test_the_lines_of_all_replicas_are_merged():
    merged = MergedOutput(replayed_until=1)

    async def read(pid, *lines):
        stream = asyncio.StreamReader()
        stream.feed_data(b"imported\n5\n" + b"x" * 99_999 + b"\n")
        for number, text in lines:
            stream.feed_data(json.dumps(Line(number, "call", 20, text)).encode() + b"\n")
        stream.feed_eof()
        return [line.text async for line in merged.new_lines(pid, stream)]

    assert asyncio.run(read(1, (1, "old"), (2, "a"), (2, "a"), (0, "<x at 0x1>"))) == ["a", "a", "<x at 0x1>"]
    assert asyncio.run(read(2, (2, "a"), (2, "a"), (0, "<x at 0x2>"), (3, "b"))) == ["b"]
