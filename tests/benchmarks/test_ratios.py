"""Systems take turns, and a ratio is taken within each round."""

from argparse import Namespace
from itertools import count
from types import SimpleNamespace

import pytest
from benchmarks.measurement import MeasurementFailed
from benchmarks.plan import DEFAULT_OPERATIONS
from benchmarks.ratios import in_rounds, latency_row
from benchmarks.systems.system import Running

OPTIONS = Namespace(rounds=3, seconds=1.0)


def system(name, turns, **more):
    return Running({}, SimpleNamespace(measure=lambda order: turns.append(name)), **more)


def test_each_round_begins_with_another_system():
    turns = []
    in_rounds({name: system(name, turns) for name in "ab"}, DEFAULT_OPERATIONS, 1, OPTIONS)
    assert "".join(turns) == "abbaab"


def test_a_lost_view_ends_the_run_with_its_reason():
    restless = system("a", [], view=count().__next__, view_change_reason=lambda: "the primary proposes late")
    with pytest.raises(MeasurementFailed, match="the primary proposes late"):
        in_rounds({"a": restless}, DEFAULT_OPERATIONS, 1, OPTIONS)


def test_a_slow_round_does_not_change_the_ratio():
    own, others = ([SimpleNamespace(latency={"p50": p50 * drift}) for drift in (1, 5, 1)] for p50 in (0.003, 0.002))
    assert latency_row("p50", own, others) == "| p50 | 1.50 (1.50 to 1.50) | 3,000 against 2,000 µs |"
