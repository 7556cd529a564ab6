"""Shares the cases of a test between `make test` and `make test-long`."""

import pytest


def long_except(cases, kept):
    """Parameters for all *cases*. Those that are not in *kept* are marked as long."""
    assert all(case in cases for case in kept)
    return [pytest.param(case, marks=() if case in kept else pytest.mark.long) for case in cases]
