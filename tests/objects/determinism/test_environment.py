"""New versions run in UTC and the C locale. Earlier ones keep the settings of the machine."""

import locale
import time
from datetime import datetime

import pytest

import quorate
from quorate.objects.determinism.environment import environment
from support.objects.old_client import fall_back_to_untyped

HOUR = "__import__('time').localtime(0).tm_hour"


@pytest.fixture(autouse=True)
def machine_in_another_zone():
    with environment(is_portable=False):
        before = locale.setlocale(locale.LC_ALL)
        with pytest.MonkeyPatch.context() as patch, environment(is_portable=False):
            patch.setenv("TZ", "EST5")
            time.tzset()
            locale.setlocale(locale.LC_ALL, "C")
            yield
        time.tzset()
        locale.setlocale(locale.LC_ALL, before)


def test_a_new_cluster_runs_in_utc_and_utf_8(bank_of):
    assert bank_of("")["a"].show(f"{HOUR}, __import__('locale').getencoding()") == "(0, 'UTF-8')"


@pytest.mark.parametrize("state_format", [2, 3])
def test_an_older_cluster_changes_with_its_next_version(bank_of, state_format, monkeypatch):
    fall_back_to_untyped(monkeypatch)
    bank = bank_of("n: int = 0")
    bank.state_format = state_format
    bank["a"].do("self.n = 1")
    bank.state_format = 4
    assert bank["a"].show(HOUR) == "19"
    bank.restart()
    assert "UTC" in bank.plan("x: int = 0").changes[-1]
    bank.switch("x: int = 0")
    assert bank["a"].show(HOUR) == "0"
    bank.service.revert()
    assert bank["a"].show(HOUR) == "19"


def test_a_running_replica_imports_a_version_as_a_starting_one_does(bank_of):
    bank = bank_of(f"HOUR = {HOUR}")
    at_start = bank["a"].show(f"self.HOUR, {HOUR}")
    bank.switch(f"HOUR = {HOUR}  # edited")
    assert bank["a"].show(f"self.HOUR, {HOUR}") == at_start


@quorate.replicated
class Clock:
    hours: tuple[int, ...] = ()

    def note(self) -> tuple[int, ...]:
        self.hours += (datetime.fromtimestamp(0).hour,)
        quorate.call_later(1, self.note)
        return self.hours


def test_the_fixture_uses_utc_for_calls_and_timers_but_not_for_the_test(quorate_cluster):
    clock = quorate_cluster.open(Clock, "a")
    clock.note()
    quorate_cluster.advance(1)
    assert (clock.note(), datetime.fromtimestamp(0).hour) == ((0, 0, 0), 19)
