"""A call that never ends is made only while all replicas can vote, and must change nothing."""

import pytest

from quorate.core.quorum import quorums_of
from quorate.errors import CallAborted, RequestTimeout
from quorate.lab.chaos.endless_calls import EndlessCalls
from quorate.lab.chaos.plan import Change, ChangeKind, Fault, Step
from quorate.lab.chaos.victims import FaultBudget

ABORTED = CallAborted("it was dropped")


@pytest.mark.parametrize("fault", [Fault.KILL, Fault.KILL_ALL])
def test_it_overlaps_with_no_other_fault(fault):
    budget, step, call = (
        FaultBudget(quorums_of(7)),
        Step(1, 0, fault, (0,), 1, 0),
        Change(2, 0, ChangeKind.ENDLESS_CALL),
    )
    budget.begin(step)
    assert not budget.may_begin(call)
    budget.release(step, 0)
    budget.begin(call)
    assert not budget.may_begin(step)
    budget.finish(call)
    assert budget.may_begin(step)


@pytest.mark.parametrize(
    ("endless", "neighbours", "is_right"),
    [
        (ABORTED, [4, 3], True),
        (ABORTED, [3, 900], False),
        (ABORTED, [2, 3], False),
        (ABORTED, [3, ABORTED], False),
        (None, [3, 4], False),
        (RequestTimeout("no answer"), [3, 4], False),
    ],
)
def test_only_the_endless_call_fails_and_each_neighbour_counts_once(tmp_path, endless, neighbours, is_right):
    calls = EndlessCalls(tmp_path)
    calls.judge([ABORTED], [1, 2])
    calls.judge([endless], neighbours)
    assert (not calls.problems) == is_right
