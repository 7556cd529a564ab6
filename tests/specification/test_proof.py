"""Z3 proves the specification, and finds a counterexample to the proof for each weakened rule."""

from __future__ import annotations

from typing import NamedTuple

import pytest

from quorate.core.quorum import quorums_of
from specification import agreement as a
from specification import logic, proof, reads
from specification import stuck_calls as s
from specification.conformance import SPECIFICATIONS
from specification.logic import Claim, Specification, Step, exists, f_plus_one, f_replicas, quorum
from specification.proof import counting_obligations, obligations, obligations_of_step

pytestmark = pytest.mark.quick


class Weakened(NamedTuple):
    step: Step
    breaks: Claim


ONE_VIEW = "a quorum of replies, final or of one view"
WEAKENED = {
    "a second vote": Weakened(a.vote.without("no other vote"), a.one_vote_in_a_view),
    "a vote against the NEW-VIEW": Weakened(a.vote.without("the view allows it"), a.votes_are_allowed),
    "PP-7 with f votes": Weakened(
        a.vote_with_others.replacing("f + 1 votes", lambda i, v, d: f_replicas(lambda j: a.voted(j, v, d))),
        a.votes_are_allowed,
    ),
    "PP-7 with votes of any view": Weakened(
        a.vote_with_others.replacing(
            "f + 1 votes", lambda i, v, d: f_plus_one(lambda j: exists(lambda w: a.voted(j, w, d)))
        ),
        a.votes_are_allowed,
    ),
    "PP-7 after another vote": Weakened(a.vote_with_others.without("no other vote"), a.one_vote_in_a_view),
    "prepared with f + 1 votes": Weakened(
        a.prepare.replacing("a quorum of votes", lambda i, v, d: f_plus_one(lambda j: a.voted(j, v, d))),
        a.prepared_by_a_quorum,
    ),
    "prepared in a view that was left": Weakened(a.prepare.without("has not left the view"), a.empty_p_stays_true),
    "committed with f + 1 COMMITs": Weakened(
        a.commit.replacing("a quorum of COMMITs", lambda i, v, d: f_plus_one(lambda j: a.prepared(j, v, d))),
        a.first_commit_has_a_quorum,
    ),
    "decided with f DECIDED": Weakened(
        a.learn.replacing("f + 1 DECIDED", lambda i, d: f_replicas(lambda j: a.decided(j, d))),
        a.decided_is_the_first_commit,
    ),
    "tentative on a batch of an older view": Weakened(
        a.execute_tentatively.replacing(
            "prepared in this view, or decided", lambda i, v, d: exists(lambda w: a.prepared(i, w, d)) | a.decided(i, d)
        ),
        a.reliance_has_grounds,
    ),
    "tentative in a view that was left": Weakened(
        a.execute_tentatively.without("has not left the view"), a.overruled_views_were_left
    ),
    "a tentative reply does not say so": Weakened(a.reply.without("decided"), a.final_replies_are_decided),
    "a tentative reply names any view": Weakened(
        a.reply_tentatively.replacing("executed in that view", lambda i, x, v, d: exists(lambda w: a.relied(i, w, d))),
        a.tentative_replies_name_their_view,
    ),
    "accepted with f final replies": Weakened(
        a.accept_final.replacing("f + 1 final replies", lambda x: f_replicas(lambda j: a.has_replied(j, x))),
        a.accepted_has_a_source,
    ),
    "accepted with f + 1 tentative replies": Weakened(
        a.accept.replacing(ONE_VIEW, lambda x, v: f_plus_one(lambda j: a.has_replied_in(j, x, v))),
        a.sources_have_grounds,
    ),
    "accepted with tentative replies of different views": Weakened(
        a.accept.replacing(ONE_VIEW, lambda x, v: quorum(lambda j: exists(lambda w: a.has_replied_in(j, x, w)))),
        a.sources_have_grounds,
    ),
    "P is forgotten": Weakened(a.report_empty_p.without("all that prepared is refuted"), a.empty_p_stays_true),
    "P has an old claim": Weakened(a.report_p.without("nothing prepared later"), a.p_stays_true),
    "Q has anything": Weakened(a.report_q.without("that view allowed it"), a.q_is_allowed),
    "A1 with f + 1": Weakened(
        a.choose_by_rule_a.replacing("A1", lambda v, w, d: f_plus_one(lambda j: a.does_not_oppose(j, v, w, d))),
        a.passed_over_cannot_commit,
    ),
    "A2 with f": Weakened(
        a.choose_by_rule_a.replacing("A2", lambda v, w, d: f_replicas(lambda j: a.vouches(j, v, w, d))),
        a.passed_over_cannot_commit,
    ),
    "B with f + 1": Weakened(
        a.choose_by_rule_b.replacing("B", lambda v: f_plus_one(lambda j: a.p_is_empty(j, v))),
        a.passed_over_cannot_commit,
    ),
    "NV-8 strikes claims of later views": Weakened(a.refute.without("a later view"), a.passed_over_cannot_commit),
    "a write is accepted with f + 1 replies": Weakened(
        reads.accept_reply.replacing("a quorum has promised it", lambda n: f_plus_one(lambda j: reads.promised(j, n))),
        reads.visible_is_promised_by_a_quorum,
    ),
    "a write is accepted with replies for different numbers": Weakened(
        reads.accept_reply.replacing(
            "a quorum has promised it",
            lambda n: (
                f_plus_one(lambda j: reads.committed(j, n)) & quorum(lambda j: exists(lambda m: reads.promised(j, m)))
            ),
        ),
        reads.visible_is_promised_by_a_quorum,
    ),
    "a nonce is used again": Weakened(reads.begin_read.without("a new nonce"), reads.a_quorum_keeps_its_promise),
    "a read of a tentative state": Weakened(
        reads.answer_read.replacing("the state is committed", lambda i, r, since, until: reads.promised(i, until)),
        reads.answers_are_committed,
    ),
    "a read steps back": Weakened(reads.answer_read.without("no step back"), reads.a_quorum_keeps_its_promise),
    "a span across a write": Weakened(reads.answer_read.without("unchanged since"), reads.a_quorum_keeps_its_promise),
    "a read is accepted with f + 1 answers": Weakened(
        reads.accept_read.replacing(
            "a quorum for one number", lambda r, n: f_plus_one(lambda j: reads.vouches(j, r, n))
        ),
        reads.accepted_from_a_quorum,
    ),
    "a read is accepted without a common number": Weakened(
        reads.accept_read.replacing(
            "a quorum for one number",
            lambda r, n: (
                f_plus_one(lambda j: reads.vouches(j, r, n))
                & quorum(lambda j: exists(lambda m: reads.vouches(j, r, m)))
            ),
        ),
        reads.visible_is_promised_by_a_quorum,
    ),
    "a stuck replica runs the operation": Weakened(s.finish.without("waits for no vote"), s.finished_was_released),
    "stuck after it has finished": Weakened(s.get_stuck.without("has never finished it"), s.finished_was_released),
    "stuck in any round": Weakened(s.get_stuck.without("earlier rounds have ended"), s.earlier_rounds_have_ended),
    "DROP if a quorum is stuck": Weakened(
        s.vote_drop.replacing("all are stuck", lambda i, k: quorum(lambda j: s.stuck(j, k))),
        s.drop_means_that_all_are_stuck,
    ),
    "DROP after RUN": Weakened(s.vote_drop.without("no other vote"), s.one_vote_in_a_round),
    "RUN after DROP": Weakened(s.vote_run.without("no other vote"), s.one_vote_in_a_round),
    "dropped with f + 1 DROP": Weakened(
        s.drop.replacing("a quorum of DROP", lambda i, k: f_plus_one(lambda j: s.voted_drop(j, k))),
        s.dropped_by_a_quorum,
    ),
    "resumed with f + 1 RUN": Weakened(
        s.resume.replacing("a quorum of RUN", lambda i, k: f_plus_one(lambda j: s.voted_run(j, k))),
        s.an_ended_round_cannot_drop,
    ),
    "RUN from a replica that has not finished": Weakened(s.answer_run.without("has finished it"), s.run_has_grounds),
    "a later round on the word of f": Weakened(
        s.catch_up.replacing("f + 1 are there", lambda i, k: f_replicas(lambda j: s.has_reached_round(j, k))),
        s.an_ended_round_cannot_drop,
    ),
}


@pytest.mark.parametrize("spec", SPECIFICATIONS, ids=lambda spec: spec.name)
def test_every_obligation_holds(spec: Specification) -> None:
    verdicts = {obligation.name: obligation.check() for obligation in obligations(spec)}
    assert len(verdicts) > len(spec.invariants) + len(spec.theorems) > 0
    assert {name: verdict for name, verdict in verdicts.items() if verdict != "unsat"} == {}


@pytest.mark.parametrize("name", WEAKENED)
def test_a_weakened_rule_breaks_the_proof(name: str) -> None:
    step, invariant = WEAKENED[name]
    (spec,) = (spec for spec in SPECIFICATIONS if invariant in spec.invariants)
    by_name = {obligation.name: obligation for obligation in obligations_of_step(spec, step)}
    assert by_name[f"{step.name} preserves {invariant.name}"].check() == "sat"


def test_the_sizes_of_quorums_are_right_for_every_n() -> None:
    assert {obligation.check() for obligation in counting_obligations()} == {"unsat"}


def test_quorums_of_2f_break_the_proof() -> None:
    assert next(counting_obligations(lambda count, n, f: count >= 2 * f)).check() == "sat"


def test_the_core_has_the_sizes_of_the_specification() -> None:
    for n in range(1, 65):
        sizes = quorums_of(n)
        assert n > 3 * sizes.faults
        for threshold, size in (logic.is_quorum, sizes.quorum), (logic.is_more_than_f, sizes.weak):
            assert size == min(count for count in range(n + 1) if threshold(count, n, sizes.faults))


def test_too_little_work_proves_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(proof, "WORK_MAX", 1000)
    assert "unknown" in {obligation.check() for obligation in obligations_of_step(a.spec, a.choose_by_rule_a)}


def test_a_condition_cannot_count_silence() -> None:
    step = a.learn.replacing("f + 1 DECIDED", lambda i, d: ~f_replicas(lambda j: a.decided(j, d)))
    with pytest.raises(ValueError, match="not for too few"):
        list(obligations_of_step(a.spec, step))
