"""Whether a replica does its part, by what it hears of the others, and what it measures of its disk and links."""

from __future__ import annotations

import socket
import time
from functools import partial
from pathlib import Path

import pytest

from quorate.core.quorum import quorums_of
from quorate.host.tcp_info import round_trip_of
from quorate.messages.protocol import Status
from quorate.messages.report import Disk, Heard, Report
from quorate.runtime.health.disk_probe import DiskProbe
from quorate.runtime.health.hearing import Hearing, is_silent
from quorate.runtime.health.readiness import LAG_MAX, why_not_ready

working = partial(Report, status="normal", view=1, last_executed=100)
LEVEL, AHEAD = Heard(0, 1, 100 + LAG_MAX), Heard(0, 1, 249)


@pytest.mark.parametrize(
    ("report", "heard", "reason"),
    [
        (working(), [LEVEL, LEVEL], None),
        (working(), [LEVEL, LEVEL, AHEAD], None),
        (working(), [LEVEL, AHEAD, AHEAD], "it is 149 batches behind"),
        (
            working(),
            [LEVEL, Heard(0, 2, 100), Heard(0, None, 100)],
            "it hears 1 other replicas in its view, and needs 2",
        ),
        (working(status="recovering"), [LEVEL] * 3, "its status is recovering"),
        (working(needs_state=True), [LEVEL] * 3, "it fetches the state"),
        (working(service_trouble="KeyError: 'secret'"), [LEVEL] * 3, "it is stopped by its service"),
    ],
)
def test_who_is_ready(report: Report, heard: list[Heard], reason: str | None) -> None:
    assert why_not_ready(report, heard, quorums_of(4)) == reason


def test_a_replica_alone_needs_only_its_disk() -> None:
    assert why_not_ready(working(), [], quorums_of(1)) is None
    assert (
        why_not_ready(working(storage_trouble="/secret/place is full"), [], quorums_of(1))
        == "its disk cannot be written"
    )
    assert why_not_ready(working(disk=Disk(waiting_seconds=9)), [], quorums_of(1)) == "its disk hangs"


def test_what_was_said_before_a_link_opened_is_forgotten() -> None:
    hearing = Hearing()
    hearing.hear(Status(3, False, 0, 7, b"", 0, (), 1), 1_000_000)
    hearing.hear(Status(4, True, 0, 8, b"", 0, (), 2), 2_000_000)
    assert hearing.heard(3_000_000) == {1: Heard(2, 3, 7, 7), 2: Heard(1, None, 8, 8)}
    hearing.link_opened(1, 3_000_000)
    assert hearing.heard(3_000_000)[1] == Heard(0, None, None)


def reason_after(words: list[tuple[int, ...]], executed: int) -> str | None:
    """Each second the three others say how much they have executed."""
    hearing = Hearing()
    for second, numbers in enumerate(words):
        for peer, number in enumerate(numbers):
            hearing.hear(Status(1, False, 0, number, b"", 0, (), peer), second * 1_000_000)
    heard = hearing.heard((len(words) - 1) * 1_000_000).values()
    return why_not_ready(working(last_executed=executed), heard, quorums_of(4))


def test_who_lacks_a_few_batches_for_seconds_is_not_ready() -> None:
    assert reason_after([(3, 3, 3)] + [(5, 5, 3)] * 3, 3) is None
    assert reason_after([(3, 3, 3)] + [(5, 5, 3)] * 4, 3) == "it is 2 batches behind"


def test_who_has_just_started_is_not_ready_before_it_has_what_it_heard_first() -> None:
    assert reason_after([(22, 22, 22)], 3) == "it is 19 batches behind"
    assert reason_after([(22, 22, 22), (30, 30, 30)], 22) is None


def test_neither_distance_nor_a_liar_makes_a_replica_look_behind() -> None:
    assert reason_after([(10 * second, 10 * second, 10**9) for second in range(20)], 180) is None


def test_who_speaks_seldom_may_be_silent_for_longer() -> None:
    assert (is_silent(4, 10), is_silent(6, 100), is_silent(60, 2000)) == (False, True, False)


def test_the_probe_measures_a_disk_and_leaves_no_file(tmp_path: Path) -> None:
    probe = DiskProbe(tmp_path)
    assert probe.disk == Disk()
    probe.start()
    while probe.disk.sync_seconds is None:
        time.sleep(0.01)
    probe.stop()
    assert 0 < probe.disk.free_bytes <= probe.disk.size_bytes
    assert list(tmp_path.iterdir()) == []


def test_only_a_tcp_connection_has_a_round_trip() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()) as end:
        assert round_trip_of(end.fileno()) is not None
    one, other = socket.socketpair()
    with one, other:
        assert round_trip_of(one.fileno()) is None
    assert round_trip_of(-1) is None
