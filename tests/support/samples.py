"""Shares the cases of a test between CI and `make test-long`."""

import pytest


def long_except(cases, kept):
    """Parameters for all *cases*. Those that are not in *kept* are marked as long."""
    assert all(case in cases for case in kept)
    return [pytest.param(case, marks=() if case in kept else pytest.mark.long) for case in cases]


def short_and_long(short, long):
    """Parameters for the size of a sample: *short* for CI, and *long* for `make test-long`."""
    return [pytest.param(short, id="short"), pytest.param(long, id="long", marks=pytest.mark.long)]
