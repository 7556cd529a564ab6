"""The time that counts towards `call_cpu_ms`."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from quorate.host import system
from quorate.runtime.interrupts import Clocks
from support.clusters import eventually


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
    assert Clocks(0.0, 0.0).advanced(wall, cpu, waited_max=2.0).used == pytest.approx(used)


@pytest.mark.skipif(not system.IS_LINUX, reason="only Linux says")
def test_a_thread_that_computes_is_told_from_one_that_waits() -> None:
    assert system.is_main_thread_runnable()
    with ThreadPoolExecutor(1) as pool:
        assert pool.submit(eventually, lambda: not system.is_main_thread_runnable(), "a waiting thread").result()
