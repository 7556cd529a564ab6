"""The application's steps give their rows."""

import pytest
from benchmarks.parts import application, interfaces
from benchmarks.rounds import Options
from benchmarks.runner import run_step

from support.deadlines import scaled

pytestmark = [pytest.mark.processes, pytest.mark.slow]


@pytest.mark.parametrize(("step", "count"), [("payments", 1), ("scans", 2), ("fixture", 1)])
def test_a_step_gives_its_rows(step, count, tmp_path):
    rows = list(run_step(getattr(application, step), Options(rounds=1), tmp_path, 600))
    assert [(row.problem, len(row.values)) for row in rows] == [("", 1)] * count


def test_payments_go_through_each_interface(tmp_path):
    rows = list(run_step(interfaces.payments, Options(rounds=1, seconds=scaled(1)), tmp_path, 600))
    assert [(row.problem, row.values[0] > 0) for row in rows] == [("", True)] * 3
