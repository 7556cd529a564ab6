"""Signals that end a command which has unfinished files."""

import signal

import pytest

from quorate.cli.common import signals
from quorate.runtime.service_exits import WithoutExits
from quorate.services.counter import CounterService


def test_a_signal_that_follows_at_once_lets_the_clean_up_go_on(monkeypatch):
    now = 5.0
    monkeypatch.setattr(signals.time, "monotonic", lambda: now)
    with signals.signals_as_ctrl_c():
        for _ in range(2):
            with pytest.raises(KeyboardInterrupt):
                signal.raise_signal(signal.SIGTERM)
            signal.raise_signal(signal.SIGTERM)
            now += 2


def test_a_signal_during_a_replayed_call_is_not_its_result() -> None:
    service = CounterService()
    service.execute = lambda operation, context: signal.raise_signal(signal.SIGTERM)
    with signals.signals_as_ctrl_c(), pytest.raises(KeyboardInterrupt):
        WithoutExits(service).execute(b"", None)
