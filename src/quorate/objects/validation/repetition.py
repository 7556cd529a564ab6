"""Runs a check so that it has no effects."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from random import Random
from threading import local
from typing import Final

from quorate.objects.call_context import dry_run


class _Entropy:
    """Few checks draw any, so it does without the cost of seeding a generator."""

    _draws = 0

    def randbytes(self, size: int) -> bytes:
        self._draws += 1
        return Random(self._draws).randbytes(size)


class _Running(local):
    entropy: _Entropy | None = None


running: Final = _Running()
"""While a check runs, `entropy` stands in for the machine's."""


@contextmanager
def repeating() -> Iterator[None]:
    """Run checks on a copy. What they make is discarded, so an id from `uuid4` need not be unpredictable."""
    before, running.entropy = running.entropy, _Entropy()
    try:
        with dry_run():
            yield
    finally:
        running.entropy = before
