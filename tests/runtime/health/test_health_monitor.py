"""What a replica logs of its own accord: conditions that begin, last and end."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from dataclasses import dataclass, field

import pytest

from quorate.core.quorum import quorums_of
from quorate.errors import require
from quorate.messages.report import Disk
from quorate.runtime.health.agreement import describe_disagreement, find_disagreement
from quorate.runtime.health.disk_probe import HANGS_SECONDS
from quorate.runtime.health.monitor import (
    DAY,
    INVARIANTS,
    MINUTE,
    REMIND,
    RESTLESS,
    SECOND,
    STALLED,
    HealthChecker,
    Sources,
)
from quorate.runtime.telemetry import Telemetry

FOUR = quorums_of(4)


@dataclass
class FakeReport:
    """A replica that has nothing to do."""

    last_executed: int = 7
    is_waiting: bool = False
    view_changes: int = 0
    hand_overs: int = 0
    agreed_time: int = 0
    disk_alarm: bool = False
    forgotten_checkpoint: int = 0
    checkpoints: dict[int, dict[int, str]] = field(default_factory=dict)


class Bench:
    """A health checker whose replica, disk, certificate and clocks are set by hand."""

    def __init__(self, records: list[logging.LogRecord]) -> None:
        self.report = FakeReport()
        self.trouble: str | None = None
        self.expires: int | None = None
        self.time = 0
        self.holds = True
        self._records = records
        self.disk = Disk()
        sources = Sources(lambda: self.report, lambda: self.trouble, lambda: self.expires, self.check_invariants)
        sources = sources._replace(disk=lambda: self.disk)
        self.health = HealthChecker(sources, FOUR, self, Telemetry(2, self.now, dict), "shop:Stock")

    def check_invariants(self) -> None:
        """As a replica's."""
        require(self.holds, "INV-3: no more than L slots")

    def now(self) -> int:
        """Monotonic."""
        return self.time

    def wall(self) -> int:
        """Since 1970."""
        return 1_000 * DAY * SECOND + self.time

    def look(self, later: int = 0) -> list[str]:
        """The events that are logged when it looks so many microseconds later."""
        self.time += later
        self._records.clear()
        self.health.look()
        return [record.getMessage() for record in self._records]

    def fields(self) -> dict[str, object]:
        """Those of the last line."""
        return dict(self._records[-1].__dict__["fields"])


@pytest.fixture
def bench() -> Iterator[Bench]:
    records: list[logging.LogRecord] = []
    handler = logging.Handler()
    handler.emit = records.append  # type: ignore[method-assign]
    logger = logging.getLogger("quorate")
    level = logger.level
    logger.addHandler(handler)
    logger.setLevel(logging.WARNING)
    yield Bench(records)
    logger.removeHandler(handler)
    logger.setLevel(level)


def test_a_replica_that_is_well_says_nothing(bench: Bench) -> None:
    bench.expires = 1_000 * DAY + 31 * DAY
    assert [bench.look(later) for later in (0, SECOND, REMIND)] == [[], [], []]


def test_a_broken_invariant_is_logged_and_ends_nothing(bench: Bench) -> None:
    bench.holds = False
    assert bench.look(INVARIANTS) == ["invariant-broken"]
    assert "INV-3" in str(bench.fields()["which"])
    bench.holds = True
    assert [bench.look(SECOND), bench.look(INVARIANTS)] == [[], ["invariant-broken-ended"]]


def test_a_full_disk_is_logged_when_it_begins_again_after_ten_minutes_and_when_it_ends(bench: Bench) -> None:
    bench.trouble = "votes.log cannot be written: No space left on device"
    assert bench.look() == ["storage-trouble"]
    assert bench.fields()["why"] == bench.trouble
    assert bench.look(SECOND) == []
    assert bench.look(REMIND) == ["storage-trouble"]
    bench.trouble = None
    assert bench.look(SECOND) == ["storage-trouble-ended"]
    assert bench.fields()["after_seconds"] == REMIND // SECOND + 2


def test_it_is_logged_that_nothing_is_ordered_while_something_waits(bench: Bench) -> None:
    bench.report.is_waiting = True
    assert bench.look() == []
    assert bench.look(STALLED - 1) == []
    assert bench.look(1) == ["nothing-is-ordered"]
    assert bench.health.stalled == STALLED
    bench.report.last_executed += 1
    assert bench.look() == ["nothing-is-ordered-ended"]
    bench.report.is_waiting = False
    assert bench.look(STALLED) == []
    assert bench.health.stalled == 0


def test_views_that_keep_changing_are_logged(bench: Bench) -> None:
    bench.report.view_changes = RESTLESS - 1
    assert bench.look() == []
    bench.report.view_changes += 1
    assert bench.look(SECOND) == ["views-keep-changing"]
    assert bench.look(MINUTE) == ["views-keep-changing-ended"]


def test_states_that_differ_are_logged_with_the_replicas_and_the_cause(bench: Bench) -> None:
    bench.report.checkpoints = {0: {128: "a"}, 1: {128: "b"}, 2: {128: "c"}, 3: {128: "d"}}
    assert bench.look() == ["states-differ"]
    assert "replica 0 | replica 1 | replica 2 | replica 3" in str(bench.fields()["what"])
    assert "shop:Stock is not deterministic" in str(bench.fields()["cause"])
    assert "`quorate repair DIR`" in str(bench.fields()["cause"])


def test_an_agreed_time_that_is_ahead_of_the_clock_is_logged(bench: Bench) -> None:
    bench.report.agreed_time = bench.wall() + 3600 * SECOND
    assert bench.look() == ["agreed-time-ahead"]
    assert bench.fields()["by_seconds"] == 3600


def test_a_certificate_that_ends_soon_is_logged(bench: Bench) -> None:
    bench.expires = 1_000 * DAY + 30 * DAY - 1
    assert bench.look() == ["certificate-expires"]
    assert bench.fields()["in_days"] == 29


@pytest.mark.parametrize(
    ("signed", "text"),
    [
        ({}, None),
        ({0: {128: "a"}}, None),
        ({0: {128: "a"}, 1: {128: "a"}, 2: {128: "a"}, 3: {}}, None),
        (
            {0: {128: "a"}, 1: {128: "a"}, 2: {128: "a"}, 3: {128: "b"}},
            "the state of replica 3 differs from that of replicas 0, 1 and 2 at sequence number 128",
        ),
        ({0: {128: "a", 256: "c"}, 1: {256: "c"}, 2: {256: "c"}, 3: {128: "b"}}, None),
        (
            {0: {128: "a", 256: "c"}, 1: {128: "a", 256: "c"}, 3: {128: "b"}},
            "the state of replica 3 differs from that of replicas 0 and 1 at sequence number 128",
        ),
        (
            {0: {128: "a"}, 1: {128: "b"}, 2: {128: "a"}, 3: {128: "b"}},
            "replicas came to different states at sequence number 128: replicas 0 and 2 | replicas 1 and 3",
        ),
    ],
)
def test_the_newest_checkpoint_tells_who_differs(signed: dict[int, dict[int, str]], text: str | None) -> None:
    found = find_disagreement(signed, FOUR)
    assert (None if found is None else describe_disagreement(found, FOUR)) == text


def test_a_disk_that_hangs_is_named(bench: Bench) -> None:
    bench.disk = Disk(waiting_seconds=HANGS_SECONDS / 2)
    assert bench.look() == []
    bench.disk = Disk(waiting_seconds=HANGS_SECONDS)
    assert bench.look() == bench.health.conditions == ["disk-hangs"]
    bench.disk = Disk()
    assert bench.look() == ["disk-hangs-ended"]


def test_an_idle_replica_is_checked_once_a_second_but_disk_trouble_at_once(bench: Bench) -> None:
    def poll() -> list[str]:
        bench.time += SECOND // 4
        bench.health.poll()
        assert bench.health.stalled == 0
        return bench.health.conditions

    assert poll() == []
    bench.report.disk_alarm = True
    assert [poll() for _ in range(4)] == [[], [], [], ["disk-alarm"]]
    bench.report.disk_alarm = False
    assert poll() == []
    bench.trouble = "full"
    assert poll() == ["storage-trouble"]
