"""A call that never ends is made only while all replicas can vote, and must change nothing."""

from types import SimpleNamespace

import pytest

from quorate.core.ports import Context
from quorate.core.quorum import quorums_of
from quorate.errors import CallAborted, RequestTimeout
from quorate.features import GUARDED_CALLS
from quorate.lab.chaos.endless_calls import SOURCE, EndlessCalls
from quorate.lab.chaos.plan import Change, ChangeKind, Fault, Step
from quorate.lab.chaos.victims import FaultBudget
from quorate.services.loading import load_service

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


@pytest.mark.parametrize("is_guarded", [True, False])
def test_a_mistake_that_is_not_refused_is_a_problem(tmp_path, monkeypatch, run, is_guarded):
    module = tmp_path / f"mistaken_{is_guarded}.py"
    module.write_bytes(SOURCE)
    monkeypatch.syspath_prepend(tmp_path)
    service, calls = load_service(module.stem), EndlessCalls(tmp_path)
    context = Context(b"c" * 32, 1, b"", 1, state_format=GUARDED_CALLS - (not is_guarded))

    async def invoke(operation, timeout):
        return service.execute(operation, context)

    calls.mistakes = calls.mistakes if is_guarded else ("id", "variable")
    for _ in range(20):
        run(calls._make_mistakes(SimpleNamespace(invoke=invoke)))
    assert (not calls.problems) == is_guarded
