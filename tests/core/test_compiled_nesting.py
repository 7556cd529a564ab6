"""GUARD-5 with compiled rules: a service may nest its calls exactly as deep as with Python's."""

from __future__ import annotations

import pytest

from support.needs import needs_native

pytestmark = needs_native


@pytest.mark.parametrize("calls_in_progress", [0, 50])
def test_both_let_a_service_nest_its_calls_equally_deep(calls_in_progress: int) -> None:
    """Otherwise an operation could fail at one replica and succeed at another."""
    from quorate_native import NormalCase

    from quorate.core import execution
    from quorate.native.replica import _depth_under, nesting

    if calls_in_progress:
        test_both_let_a_service_nest_its_calls_equally_deep(calls_in_progress - 1)
        return
    compiled = _depth_under(lambda core: NormalCase(core, nesting()).run_batch)
    assert compiled == _depth_under(lambda core: execution.try_batch) > 900
