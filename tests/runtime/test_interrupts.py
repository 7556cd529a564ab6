"""The time that counts towards `call_cpu_ms`."""

import pytest

from quorate.runtime.interrupts import Clocks


@pytest.mark.parametrize(
    ("wall", "cpu", "used"),
    [
        pytest.param(1.0, 0.9, 0.9, id="computing"),
        pytest.param(30.0, 29.0, 29.0, id="computing without a sample"),
        pytest.param(1.0, 0.0, 0.1, id="waiting"),
        pytest.param(3600.0, 0.0, 0.2, id="paused"),
    ],
)
def test_a_wait_counts_a_tenth_and_a_pause_hardly_at_all(wall: float, cpu: float, used: float) -> None:
    assert Clocks(0.0, 0.0).advanced(wall, cpu, interval=1.0).used == pytest.approx(used)
