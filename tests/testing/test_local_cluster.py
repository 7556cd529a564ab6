"""`quorate.testing.LocalCluster`, and the fixture that comes with the package."""

import asyncio
import subprocess
import sys
import tracemalloc
from datetime import datetime, timedelta

import pytest

import quorate
from quorate.objects.engine.json_calls import encode_call
from quorate.objects.wire.calls import JSON_SUFFIX
from quorate.testing import LocalCluster, TimerFailed
from support.objects.replica import Replica


@quorate.replicated
class Bell:
    rung: list[datetime] = []  # noqa: RUF012

    def ring_in(self, seconds: float, times: int = 1) -> None:
        quorate.call_later(seconds, self._ring, seconds, times)

    def _ring(self, seconds: float, times: int) -> None:
        if times < 1:
            raise ValueError("no ring is left")
        self.rung.append(quorate.now())
        quorate.open_object(Tally, "all").add()
        if times > 1:
            self.ring_in(seconds, times - 1)

    @quorate.reads
    def times(self) -> list[datetime]:
        return self.rung

    def who(self) -> tuple[str, float]:
        return quorate.caller(), quorate.random().random()

    @quorate.allows("read")
    def _is_public(self) -> bool:
        return True


@quorate.replicated
class Tally:
    count: int = 0

    def add(self, amount: int = 1) -> int:
        self.count += amount
        if self.count < 0:
            raise ValueError("below zero")
        return self.count

    @quorate.allows("read")
    def _is_public(self) -> bool:
        return True


def test_it_has_the_interface_of_a_client_and_the_real_codec():
    with LocalCluster() as cluster:
        a, b = cluster.open(Tally, "a"), cluster.open(Tally, "b")
        assert cluster.together(quorate.call(a.add, 2), quorate.call(b.add)) == [2, 1]
        with pytest.raises(ValueError, match="below zero"):
            cluster.together(quorate.call(a.add, 2), quorate.call(b.add, -2))
        assert asyncio.run(quorate.aio(a.add)()) == 3
        assert (cluster.delete(a), cluster.names(Tally)) == (True, ["b"])
        with pytest.raises(TypeError, match=r"Dict\.set"):
            cluster.open(quorate.Dict, "d").set("key", object())
    with pytest.raises(quorate.RequestFailed, match="closed"):
        b.add()


def test_a_class_that_is_opened_later_is_checked_and_served():
    @quorate.replicated
    class Late:
        def hello(self) -> str:
            return "hello"

    @quorate.replicated
    class Wrong:
        count: int = "none"

    cluster = LocalCluster()
    assert cluster.open(Tally, "a").add() == 1
    with pytest.raises(quorate.ConfigurationError, match=r"Wrong\.count"):
        cluster.open(Wrong, "a")
    assert (cluster.open(Late, "a").hello(), cluster.open(Tally, "a").add()) == ("hello", 2)


def test_timers_run_at_their_own_times():
    cluster = LocalCluster()
    bell, start = cluster.open(Bell, "b"), cluster.now
    bell.ring_in(10, times=3)
    cluster.advance(9.5)
    assert bell.times() == []
    cluster.advance(timedelta(seconds=20.5))
    assert [(time - start).seconds for time in [*bell.times(), cluster.now]] == [10, 20, 30, 30]
    assert cluster.open(Tally, "all").add(0) == 3
    for span in (-1, float("nan"), float("inf")):
        with pytest.raises(ValueError, match="moves forward"):
            cluster.advance(span)


def test_a_timer_that_raises_fails_the_test():
    cluster = LocalCluster()
    cluster.open(Bell, "b").ring_in(1, times=0)
    with pytest.raises(TimerFailed, match=r"Bell\._ring of 'b' raised ValueError: no ring is left") as failure:
        cluster.advance(5)
    assert failure.traceback[-1].name == "_ring"  # where `pytest --pdb` stops


def test_clients_are_different_callers_and_the_seed_decides():
    cluster = LocalCluster()
    bob = cluster.client("bob")
    mine, his = cluster.open(Bell, "b").who(), bob.open(Bell, "b").who()
    assert mine[0] == cluster.caller != bob.caller == his[0]
    assert LocalCluster().open(Bell, "b").who() == mine != LocalCluster(seed=1).open(Bell, "b").who()


def test_a_watch_moves_the_clock():
    cluster = LocalCluster()
    bell, start = cluster.open(Bell, "b"), cluster.now
    bell.ring_in(100)
    watch = cluster.watch(bell, timeout=60)
    assert next(watch).rung == []
    with pytest.raises(quorate.WatchTimeout):
        next(watch)
    assert cluster.now == start + timedelta(seconds=60)
    assert next(watch).rung == [cluster.now] == [start + timedelta(seconds=100)]
    watch.timeout = None
    with pytest.raises(RuntimeError, match="for ever"):
        next(watch)


def test_a_watch_hears_other_tasks_before_it_moves_the_clock():
    cluster = LocalCluster()
    tally, start = cluster.open(Tally, "t"), cluster.now

    async def main():
        watch = cluster.watch(tally, timeout=60)
        await anext(watch)
        seen, _ = await asyncio.gather(anext(watch), quorate.aio(tally.add)(7))
        return seen.count

    assert (asyncio.run(main()), cluster.now) == (7, start)


def test_the_fixture_comes_with_the_package_and_costs_nothing_until_it_is_used(tmp_path):
    (tmp_path / "test_mine.py").write_text(
        "import sys, quorate\n"
        "def test_unused():\n"
        "    assert not {'msgspec', 'quorate.objects', 'quorate.testing'} & set(sys.modules)\n"
        "def test_used(quorate_cluster):\n"
        "    assert quorate_cluster.open(quorate.Counter, 'c').add() == 1\n"
        "def test_new_each_time(quorate_cluster):\n"
        "    assert quorate_cluster.names(quorate.Counter) == []\n"
    )
    done = subprocess.run([sys.executable, "-m", "pytest"], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert "3 passed" in done.stdout, done.stdout + done.stderr


@quorate.replicated
class Comparer:
    count: int = 0

    def compare(self, name: str) -> list[object]:
        other = quorate.open_object(Comparer, name)
        return [other == self, other != self, other in [self], len({other, self})]


def test_objects_with_equal_fields_are_not_equal():
    with LocalCluster() as cluster:
        assert cluster.open(Comparer, "a").compare("b") == [False, True, False, 2]
        assert cluster.open(Comparer, "a").compare("a") == [True, False, True, 1]
    assert Comparer() != Comparer()


@pytest.mark.parametrize("timeout", [None, 3])
def test_a_watch_sees_a_result_that_changes_with_the_time_alone(timeout):
    cluster = LocalCluster()
    until = cluster.now + timedelta(seconds=3)

    @quorate.replicated
    class Offer:
        @quorate.reads
        def is_open(self) -> bool:
            return quorate.now() < until

    watch = cluster.watch(quorate.call(cluster.open(Offer, "a").is_open), timeout=timeout)
    assert (next(watch), next(watch), cluster.now) == (True, False, until)
    with pytest.raises(quorate.WatchTimeout if timeout else RuntimeError):
        next(watch)


@quorate.replicated
class Report:
    exports: int = 0

    def export(self, size: int, template: bytes = b"") -> bytes:
        self.exports += 1
        return bytes(size)

    @quorate.reads
    def preview(self, size: int) -> bytes:
        return bytes(size)


def test_it_has_the_size_limits_of_real_replicas():
    report = (cluster := LocalCluster()).open(Report, "a")
    report.export(1)
    for method in report.export, report.preview:
        with pytest.raises(quorate.OperationFailed, match="reply_bytes_max"):
            method(17 << 20)
    with pytest.raises(quorate.errors.OperationTooLarge, match="request_bytes_max"):
        report.export(1, bytes(2 << 20))
    assert cluster.show(report)["fields"] == {"exports": 1}


@quorate.replicated
class Archive:
    reads: int = 0

    def pages(self, count: int, as_dict: bool) -> list[bytes] | dict[int, bytes]:
        self.reads += 1
        pages = [bytes(100_000)] * count
        return dict(enumerate(pages)) if as_dict else pages


@pytest.mark.parametrize("as_dict", [False, True])
def test_a_long_result_that_fits_no_reply_is_not_encoded_whole(as_dict):
    archive = (cluster := LocalCluster()).open(Archive, "a")
    assert len(archive.pages(165, as_dict)) == 165
    tracemalloc.start()
    try:
        with pytest.raises(quorate.OperationFailed, match="reply_bytes_max"):
            archive.pages(3000, as_dict)
        assert tracemalloc.get_traced_memory()[1] < 100 << 20
    finally:
        tracemalloc.stop()
    assert cluster.show(archive)["fields"] == {"reads": 1}


def test_a_long_result_is_too_large_as_json_too():
    replica = Replica(Archive)
    operation = encode_call("Archive", "a", "pages" + JSON_SUFFIX, {"count": 3000, "as_dict": False})
    assert 0 < len(replica.ask(operation, False)) - replica.service.reply_bytes_max < 100


def test_its_limits_follow_the_settings():
    cluster = LocalCluster(settings={"reply_bytes_max": 32 << 20, "request_bytes_max": 3 << 20})
    assert len(cluster.open(Report, "a").export(17 << 20, bytes(2 << 20))) == 17 << 20
    assert cluster.show(cluster.open(Report, "a"))["fields"] == {"exports": 1}
