"""Runs simulations serially or on several CPU cores."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ProcessPoolExecutor
from typing import TypeVar

_Item = TypeVar("_Item")
_Result = TypeVar("_Result")


def spread(run: Callable[[_Item], _Result], items: Iterable[_Item], jobs: int, chunk: int) -> Iterator[_Result]:
    """Map *run* over *items*, in order. With several *jobs*, *run* must be picklable, and each worker process gets
    *chunk* items at a time."""
    if jobs == 1:
        yield from map(run, items)
        return
    with ProcessPoolExecutor(jobs) as pool:
        try:
            yield from pool.map(run, items, chunksize=chunk)
        except GeneratorExit:
            pool.shutdown(wait=False, cancel_futures=True)
            raise
