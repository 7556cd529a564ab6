"""Shares the cases of a test between CI and `make test-long`."""

from itertools import product

import pytest


def long_except(cases, kept):
    """Parameters for all *cases*. Those that are not in *kept* are marked as long."""
    assert all(case in cases for case in kept)
    return [pytest.param(case, marks=() if case in kept else pytest.mark.long) for case in cases]


def short_and_long(short, long):
    """Parameters for the size of a sample: *short* for CI, and *long* for `make test-long`."""
    return [pytest.param(short, id="short"), pytest.param(long, id="long", marks=pytest.mark.long)]


def crossed(**axes):
    """Parametrize a test with all combinations. CI runs enough of them to have each value once; the rest are long."""
    axes = {name: list(values) for name, values in axes.items()}
    sizes = [len(values) for values in axes.values()]
    kept = {tuple(step % size for size in sizes) for step in range(max(sizes))}
    rows = zip(product(*axes.values()), product(*map(range, sizes)), strict=True)
    cases = [pytest.param(*row, marks=() if place in kept else pytest.mark.long) for row, place in rows]
    return pytest.mark.parametrize(tuple(axes), cases)
