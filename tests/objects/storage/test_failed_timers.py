"""Repeating timers, timers that fail, and leases beside a backlog of timers."""

from datetime import timedelta

import pytest

import quorate
from quorate.contract.authority import Authority
from quorate.core.ports import Context
from quorate.messages.access import Grant
from quorate.objects.engine.json_calls import describe_error, encode_call
from quorate.objects.engine.maintenance import DISCARD_TIMERS, FAILED_TIMERS, RETRY_TIMERS
from quorate.objects.values import codec
from quorate.objects.values.scopes import Scope
from quorate.objects.wire.calls import Returned, decode_answer
from quorate.testing import LocalCluster

BODY = """
divisor: int = 0
runs: quorate.Log[float] = quorate.Log()
def once(self) -> int: return quorate.call_later(1, self._settle)
def every(self, seconds: float) -> int: return quorate.call_every(seconds, self._settle)
def cancel(self, timer: int) -> bool: return quorate.cancel_call(timer)
def set(self, divisor: int) -> None: self.divisor = divisor
def count(self) -> int: return len(self.runs)
def _settle(self) -> None: self.runs.append(1 / self.divisor)
"""


def context_of(bank, **others):
    return Context(b"c" * 32, bank.time, b"s" * 32, 1, state_format=bank.state_format)._replace(**others)


def tick(bank, seconds=0, how="tick"):
    bank.time += round(seconds * 10**6)
    while (deadline := bank.service.next_deadline()) is not None and deadline <= bank.time:
        getattr(bank.service, how)(context_of(bank))


def administer(bank, method, is_administrator=True, client=b"c" * 32, **arguments):
    context = context_of(bank, is_administrator=is_administrator, client=client)
    answer = decode_answer(bank.service.execute(encode_call("", "", method.name, arguments), context))
    return codec.read(answer.values[0], Scope()) if isinstance(answer, Returned) else describe_error(answer)["type"]


def test_a_timer_that_raises_is_kept_and_runs_once_after_an_upgrade(bank_of):
    bank = bank_of(BODY)
    number = bank["a"].once()
    tick(bank, 3600)
    bank.restart()
    assert bank.service.failed_timers() == [("Account._settle", "ZeroDivisionError", 1)]
    (listed,) = administer(bank, FAILED_TIMERS)["timers"]
    assert (listed["number"], listed["name"]) == (number, "a")
    assert describe_error(decode_answer(listed["answer"]))["traceback"][0]["function"] == "_settle"
    for version, count in ((BODY + "# still wrong", 0), (BODY.replace("1 / self.divisor", "1.0"), 1), (BODY, 1)):
        bank.switch(version)
        tick(bank)
        assert (bank["a"].count(), len(bank.service.failed_timers())) == (count, 1 - count)


def test_an_administrator_retries_or_discards_single_timers(bank_of):
    bank = bank_of(BODY)
    first, second, third = (bank["a"].once() for _ in range(3))
    tick(bank, 2)
    bank["a"].set(1)
    for method, arguments in ((FAILED_TIMERS, {}), (RETRY_TIMERS, {"numbers": []}), (DISCARD_TIMERS, {"numbers": [1]})):
        assert administer(bank, method, False, **arguments) == "PermissionError"
    waiting = bank["a"].once()
    assert administer(bank, DISCARD_TIMERS, numbers=[third, waiting]) == "LookupError"
    administer(bank, RETRY_TIMERS, numbers=[first])
    administer(bank, DISCARD_TIMERS, numbers=[second])
    tick(bank)
    assert (bank["a"].count(), [one["number"] for one in administer(bank, FAILED_TIMERS)["timers"]]) == (1, [third])
    administer(bank, RETRY_TIMERS, numbers=[])
    tick(bank)
    assert (bank["a"].count(), bank.service.failed_timers()) == (2, [])


def test_with_multi_party_nobody_discards_the_timer_of_another_organisation(bank_of):
    bank = bank_of(BODY)
    owners = {b"c" * 32: "oslo", b"o" * 32: "oslo", b"r" * 32: "riga"}
    bank.service.authority = Authority(True, lambda key: Grant(key, "key", owner=owners[key]))
    number = bank["a"].once()
    tick(bank, 2)
    assert administer(bank, DISCARD_TIMERS, client=b"r" * 32, numbers=[number]) == "PermissionError"
    assert administer(bank, DISCARD_TIMERS, client=b"o" * 32, numbers=[number]) is None


def test_a_repeating_timer_goes_on_and_keeps_its_last_failure_which_is_not_run_again(bank_of):
    bank = bank_of(BODY)
    number = bank["a"].every(10)
    for _ in range(3):
        tick(bank, 10)
    assert bank.service.failed_timers() == [("Account._settle", "ZeroDivisionError", 1)]
    bank["a"].set(1)
    bank.switch(BODY + "# new")
    tick(bank)
    assert (bank["a"].count(), bank.service.failed_timers()) == (0, [])
    tick(bank, 10)
    assert (bank["a"].count(), bank["a"].cancel(number), bank.service.next_deadline()) == (1, True, None)


def test_a_repeating_timer_does_not_drift_and_runs_once_after_an_outage(bank_of):
    bank = bank_of(BODY)
    bank["a"].set(1)
    bank["a"].every(10)
    first = bank.service.next_deadline()
    for seconds, runs, periods in ((13, 1, 1), (9.5, 2, 2), (10_000, 3, 1002)):
        tick(bank, seconds)
        assert (bank["a"].count(), bank.service.next_deadline()) == (runs, first + periods * 10**7)
    bank.service.time_set_back(10**9)
    bank.time -= 10**9
    tick(bank, 10)
    assert (bank["a"].count(), bank.service.next_deadline()) == (4, first + 1003 * 10**7 - 10**9)


def test_a_dropped_timer_waits_alone_and_stops_repeating(bank_of):
    bank = bank_of(BODY)
    for name, seconds in (("a", 1), ("b", 5)):
        bank[name].set(1)
        bank[name].every(seconds)
    tick(bank, 2, "skip_tick")
    tick(bank, 4)
    assert (bank["a"].count(), bank["b"].count()) == (0, 1)
    assert bank.service.failed_timers() == [("Account._settle", "CallAborted", 1)]
    bank.switch(BODY + "# new")
    tick(bank)
    tick(bank, 1)
    assert bank["a"].count() == 2


def test_after_three_drops_a_key_s_timers_of_that_method_are_kept_without_a_run(bank_of):
    bank = bank_of(BODY)
    for number, name in enumerate("abcde"):
        bank[name].set(1)
        bank[name].once()
        tick(bank, 2, "skip_tick" if number in (0, 2, 3) else "tick")
    assert [bank[name].count() for name in "abcde"] == [0, 1, 0, 0, 0]
    administer(bank, RETRY_TIMERS, numbers=[])
    tick(bank)
    assert [bank[name].count() for name in "abcde"] == [1] * 5


def test_failed_timers_go_with_their_object(bank_of):
    bank = bank_of(BODY)
    bank["a"].once()
    bank["a"].every(1)
    tick(bank, 2)
    bank.delete(bank["a"])
    assert (bank.service.failed_timers(), bank.service.next_deadline()) == ([], None)
    assert sum(key.startswith(b"\0timer") for key in bank.service.table) == 2, "only two counters stay"


@quorate.replicated
class Busy:
    timer: int = 0
    left: int = 3

    def flood(self, count: int, seconds: float) -> None:
        for _ in range(count):
            quorate.call_later(seconds, self._nothing)

    def count_down(self, interval: timedelta) -> None:
        self.timer = quorate.call_every(interval, self._step)

    def _nothing(self) -> None:
        pass

    def _step(self) -> None:
        self.left -= 1
        if not self.left:
            quorate.cancel_call(self.timer)


def test_a_repeating_timer_cancels_itself(quorate_cluster):
    busy = quorate_cluster.open(Busy, "b")
    with pytest.raises(ValueError, match="must be positive"):
        busy.count_down(timedelta(0))
    busy.count_down(timedelta(hours=1))
    assert quorate_cluster.show(busy)["timers"][0]["every"] == timedelta(hours=1)
    quorate_cluster.advance(timedelta(days=1))
    assert quorate_cluster.show(busy)["fields"]["left"] == 0


@pytest.mark.parametrize("backlog", ["timers", "leases"])
def test_a_lease_ends_on_time_behind_a_backlog(monkeypatch, backlog):
    monkeypatch.setattr("quorate.objects.storage.timers.TIMERS_PER_TICK", 1)
    cluster = LocalCluster()
    if backlog == "timers":
        cluster.open(Busy, "b").flood(60, 4)
    for number in range(60 * (backlog == "leases")):
        cluster.open(quorate.Lock, str(number)).acquire(4)
    lock, election = cluster.open(quorate.Lock, "x"), cluster.open(quorate.Election, "x")
    lock.acquire(20)
    election.stand("dead", 20)
    for second in range(1, 23):  # each tick takes a second
        cluster.clock.time += 10**6
        cluster.clock.step(cluster.clock.time)
        assert second >= 20 or not lock.acquire(1)
    assert backlog == "leases" or cluster.show(election)["timers"] == []
    assert lock.acquire(1)
