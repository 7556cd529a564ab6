"""Short runs of the specification, with four replicas. They show that no theorem holds for want of a case."""

from __future__ import annotations

import pytest

from specification import agreement as a
from specification import reads, stuck_calls
from specification.conformance import SPECIFICATIONS
from specification.logic import (
    DIGEST,
    NUMBER,
    READ,
    RESULT,
    ROUND,
    VIEW,
    Claim,
    ForAll,
    Specification,
    Step,
    f_replicas,
)
from specification.run import Refused, Run

LIAR = 3


def committed_at_replica_0() -> Run:
    """Replicas 0 and 1 prepare "d" in view 0 with the liar's help, and only replica 0 commits it."""
    run = Run(4, [LIAR], {VIEW: range(3), DIGEST: ["d", "e"], RESULT: ["x"]})
    run.hear(a.voted, LIAR, 0, "d")
    run.hear(a.prepared, LIAR, 0, "d")
    run.take(a.vote, 0, 0, "d")
    run.take(a.vote_with_others, 1, 0, "d")
    for i in 0, 1:
        run.take(a.prepare, i, 0, "d")
        run.take(a.execute_tentatively, i, 0, "d")
        run.take(a.reply_tentatively, i, "x", 0, "d")
    run.hear(a.relied, LIAR, 0, "d")
    run.hear(a.replied, LIAR, "x", "d")
    run.take(a.accept, "x", 0)
    run.take(a.commit, 0, 0, "d")
    for i in 0, 1, 2:
        run.take(a.move_to_view, i, 1)
    return run


def a_view_change() -> Run:
    run = committed_at_replica_0()
    for i in 0, 1:
        run.take(a.report_p, i, 1, 0, "d")
        run.take(a.report_q, i, 1, 0, "d")
    run.take(a.report_empty_p, 2, 1)
    run.take(a.choose_by_rule_a, 1, 0, "d")
    for step in a.vote, a.prepare, a.commit:
        for i in 0, 1, 2:
            run.take(step, i, 1, "d")
    return run


def a_read_after_a_write() -> Run:
    """Replica 1 answers the write tentatively, and may answer the READ only once that has committed."""
    run = Run(4, [LIAR], {NUMBER: range(3), READ: ["r"]})
    run.take(reads.order_write, 1)
    run.take(reads.execute_for_good, 0, 2)
    run.take(reads.execute_for_good, 1, 0)
    run.take(reads.promise, 1, 1)
    run.hear(reads.promised, LIAR, 1)
    run.take(reads.accept_reply, 1)
    run.take(reads.begin_read, "r")
    for i in 0, 1:
        run.take(reads.receive_read, i, "r")
    assert not run.take_if_allowed(reads.answer_read, 1, "r", 0, 0)
    run.take(reads.execute_for_good, 1, 1)
    run.take(reads.answer_read, 0, "r", 1, 2)
    run.take(reads.answer_read, 1, "r", 1, 1)
    run.hear(reads.vouches, LIAR, "r", 1)
    run.take(reads.accept_read, "r", 1)
    return run


def a_drop_in_the_second_round() -> Run:
    run = Run(4, [LIAR], {ROUND: range(2)})
    run.hear(stuck_calls.voted_run, LIAR, 0)
    run.hear(stuck_calls.stuck, LIAR, 1)
    for step, k in (stuck_calls.get_stuck, 0), (stuck_calls.vote_run, 0), (stuck_calls.resume, 0):
        for i in 0, 1:
            run.take(step, i, k)
    for i in 0, 1:
        run.take(stuck_calls.get_stuck, i, 1)
    run.take(stuck_calls.catch_up, 2, 1)
    for i in 0, 1, 2:
        run.take(stuck_calls.vote_drop, i, 1)
    run.take(stuck_calls.drop, 0, 1)
    return run


EXAMPLES = {"agreement": a_view_change, "reads": a_read_after_a_write, "stuck_calls": a_drop_in_the_second_round}


@pytest.mark.parametrize(
    ("spec", "theorem"),
    [pytest.param(spec, theorem, id=theorem.name) for spec in SPECIFICATIONS for theorem in spec.theorems],
)
def test_a_run_reaches_the_premise_of_each_theorem(spec: Specification, theorem: Claim) -> None:
    run = EXAMPLES[spec.name]()
    assert not run.holds(ForAll(theorem.formula.variables, ~theorem.formula.body.premise))
    assert run.holds(theorem.formula)


def test_the_liar_cannot_make_a_new_view_forget_a_commit() -> None:
    run = committed_at_replica_0()
    run.hear(a.p_is_empty, LIAR, 1)
    run.take(a.report_empty_p, 2, 1)
    with pytest.raises(Refused, match=r'report_empty_p\(i=1, v=1\) lacks "all that prepared is refuted"'):
        run.take(a.report_empty_p, 1, 1)
    assert not run.take_if_allowed(a.choose_by_rule_b, 1)


def test_pp_7_with_f_votes_would_let_replicas_disagree() -> None:
    def commit_another_digest(vote: Step) -> Run:
        run = committed_at_replica_0()
        run.hear(a.voted, LIAR, 1, "e")
        run.hear(a.prepared, LIAR, 1, "e")
        for step in vote, a.prepare, a.commit:
            for i in 1, 2:
                run.take(step, i, 1, "e")
        return run

    with pytest.raises(Refused, match="vote_with_others"):
        commit_another_digest(a.vote_with_others)
    weakened = a.vote_with_others.replacing("f + 1 votes", lambda i, v, d: f_replicas(lambda j: a.voted(j, v, d)))
    assert not commit_another_digest(weakened).holds(a.replicas_agree.formula)


def test_what_is_said_in_the_name_of_a_correct_replica_is_no_fact() -> None:
    run = committed_at_replica_0()
    run.hear(a.decided, 1, "d")
    assert not run.take_if_allowed(a.learn, 2, "d")


def test_a_run_refuses_what_it_could_not_check() -> None:
    with pytest.raises(ValueError, match="tolerate 1 liars, not 2"):
        Run(4, [2, 3], {})
    with pytest.raises(ValueError, match="outside the run's domain"):
        committed_at_replica_0().take(a.move_to_view, 0, 7)
