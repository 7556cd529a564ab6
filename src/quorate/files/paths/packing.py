"""Packs small changes into few calls. Replicas spend far more on a call than on a step in it."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import TypeVar

from msgspec.msgpack import encode

from quorate.files.calling import Steps
from quorate.files.protocol.limits import STEPS_MAX
from quorate.files.protocol.operations import Write

T = TypeVar("T")


def packed(changes: Iterable[T], steps_of: Callable[[T], Steps], bytes_max: int) -> Iterator[list[T]]:
    """Yield *changes* in their order, as many at a time as fit into a call. One that is too large comes alone."""
    pack: list[T] = []
    count = size = 0
    for change in changes:
        steps = steps_of(change)
        own_size = len(encode(steps))
        if pack and (count + len(steps) > STEPS_MAX + 1 or size + own_size > bytes_max):
            yield pack
            pack, count, size = [], 0, 0
        pack.append(change)
        count, size = count + len(steps), size + own_size
    if pack:
        yield pack


def bytes_written(steps: Steps) -> int:
    """The size of the contents in *steps*."""
    return sum(len(step.data) for step in steps if isinstance(step, Write))
