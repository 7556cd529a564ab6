"""Contenders take turns, ratios are taken within a round, and a failure costs only its own row."""

import logging
from functools import partial
from itertools import count

import pytest
from benchmarks.measurement import MeasurementFailed, Metric, percentiles
from benchmarks.page import line_of
from benchmarks.rounds import alternate
from benchmarks.systems.quorate import view_change_reason
from benchmarks.systems.system import in_one_view

from quorate.runtime.telemetry import Telemetry, TextFormatter


def test_a_lost_view_fails_with_the_reason_from_the_replicas_log(tmp_path, caplog):
    caplog.set_level(logging.INFO)
    Telemetry(2, int, dict).say(logging.INFO, "view-change", {"view": 1, "reason": "the primary proposes late"})
    log = tmp_path / "replica-2.log"
    log.write_text(TextFormatter().format(caplog.records[-1]))
    watched = in_one_view(count().__next__, lambda: view_change_reason([log]))
    with pytest.raises(MeasurementFailed, match=r"1 \(replica 2: the primary proposes late\)"), watched:
        pass


def rates(*values):
    return ({Metric.RATE: float(value)} for value in values).__next__


def test_each_round_begins_with_another_contender():
    turns = []
    alternate({name: partial(turns.append, name) for name in "ab"}, 3)
    assert "".join(turns) == "abbaab"


def test_a_slow_round_does_not_change_the_ratio():
    row = alternate({"a": rates(3000, 600, 3300), "b": rates(2000, 400, 2200)}, 3).row(
        "x", "a", Metric.RATE, ("a", "b")
    )
    assert line_of(row) == "| x | 3,000 a second (600 to 3,300) |  | 1.50 (1.50 to 1.50) | a / b |"


def test_a_contender_that_fails_once_has_no_figure_and_the_other_keeps_its_own():
    found = alternate({"a": rates(1, 2, 3), "b": rates(1, "wrong", 3)}, 3)
    own, other = (found.row("x", name, Metric.RATE, ("a", "b")) for name in "ab")
    assert (own.values, own.ratios, other.values, other.has_failed) == ([1, 2, 3], (), (), True)
    assert "wrong" in line_of(other)


def test_percentiles_are_samples_in_milliseconds():
    assert percentiles(range(200, 0, -1)) == {Metric.P50: 100_000, Metric.P99: 198_000}
