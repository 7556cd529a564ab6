"""A closed loop of blocking calls, in threads of the measuring process."""

from __future__ import annotations

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from benchmarks.load.order import WARM_UP_SHARE
from benchmarks.measurement import MeasurementFailed, Metric, Sample, percentiles


def in_threads(call: Callable[[], object], threads: int, seconds: float) -> Sample:
    """Warm up, and measure the calls that are answered within *seconds*."""
    call()
    start, latencies = time.perf_counter() + WARM_UP_SHARE * seconds, []

    def work(end: float) -> None:
        while (sent := time.perf_counter()) < end:
            call()
            if start <= (answered := time.perf_counter()) < end:
                latencies.append(answered - sent)

    with ThreadPoolExecutor(threads) as pool:
        list(pool.map(work, [start + seconds] * threads))
    if not latencies:
        raise MeasurementFailed(f"no answer in {seconds:g} s")
    return {Metric.RATE: len(latencies) / seconds} | percentiles(latencies)
