"""The vote on one operation of a decided batch (STUCK-1 to STUCK-7), for any number of replicas and rounds.

i and j are replicas; k, `earlier` and `later` are rounds. There is no clock: a replica may get stuck, or lose its
patience, at any moment. A key's share (STUCK-8) is voted on in the same way. Before state format 6 there is one round.
"""

from specification.logic import (
    REPLICA,
    ROUND,
    Fact,
    Rule,
    Specification,
    all_replicas,
    exists,
    f_plus_one,
    forall,
    implies,
    quorum,
)

spec = Specification("stuck_calls")

finished = Fact("finished", REPLICA)
"""i has run the operation to its end, so a result may have left. A run in a chain that another batch has replaced at i
does not count, as no client accepts its results (TENT-4)."""
stuck = Fact("stuck", REPLICA, ROUND)
voted_drop = Fact("voted_drop", REPLICA, ROUND)
voted_run = Fact("voted_run", REPLICA, ROUND)
released = Fact("released", REPLICA, ROUND)
"""i no longer waits for the outcome of round k."""
dropped = Fact("dropped", REPLICA, ROUND)


def has_reached_round(j, k):
    return exists(lambda later: (k <= later) & (stuck(j, later) | voted_run(j, later)))


def may_drop(k):
    return all_replicas(lambda j: stuck(j, k)) | f_plus_one(lambda j: voted_drop(j, k))


@spec.step
def finish(i):
    """STUCK-1: a stuck replica does not run the operation again until STUCK-4."""
    return Rule(when={"waits for no vote": forall(lambda k: implies(stuck(i, k), released(i, k)))}, then=[finished(i)])


@spec.step
def get_stuck(i, k):
    """STUCK-1, STUCK-2."""
    return Rule(
        when={
            "has never finished it": ~finished(i),
            "earlier rounds have ended": forall(lambda earlier: implies(earlier < k, released(i, earlier))),
        },
        then=[stuck(i, k)],
    )


@spec.step
def vote_drop(i, k):
    """STUCK-3."""
    return Rule(
        when={"is stuck": stuck(i, k), "no other vote": ~voted_run(i, k), "all are stuck": may_drop(k)},
        then=[voted_drop(i, k)],
    )


@spec.step
def vote_run(i, k):
    """STUCK-3."""
    return Rule(when={"is stuck": stuck(i, k), "no other vote": ~voted_drop(i, k)}, then=[voted_run(i, k)])


@spec.step
def drop(i, k):
    """STUCK-4."""
    return Rule(when={"a quorum of DROP": quorum(lambda j: voted_drop(j, k))}, then=[dropped(i, k)])


@spec.step
def resume(i, k):
    """STUCK-4."""
    return Rule(when={"a quorum of RUN": quorum(lambda j: voted_run(j, k))}, then=[released(i, k)])


@spec.step
def answer_run(i, k):
    """STUCK-5. A liar may ask about any round, and pass the answer on."""
    return Rule(when={"has finished it": finished(i), "was not stuck": ~stuck(i, k)}, then=[voted_run(i, k)])


@spec.step
def catch_up(i, k):
    """STUCK-7."""
    return Rule(
        when={"has never finished it": ~finished(i), "f + 1 are there": f_plus_one(lambda j: has_reached_round(j, k))},
        then=[stuck(i, k), forall(lambda earlier: implies(earlier < k, released(i, earlier)))],
    )


# Invariants


@spec.invariant
def one_vote_in_a_round(i, k):
    return implies(voted_drop(i, k), ~voted_run(i, k))


@spec.invariant
def drop_means_that_all_are_stuck(i, j, k):
    return implies(voted_drop(i, k), stuck(j, k))


@spec.invariant
def run_has_grounds(i, k):
    return implies(voted_run(i, k), stuck(i, k) | finished(i))


@spec.invariant
def finished_was_released(i, k):
    return implies(finished(i) & stuck(i, k), released(i, k))


@spec.invariant
def earlier_rounds_have_ended(i, earlier, k):
    return implies(stuck(i, k) & (earlier < k), released(i, earlier))


@spec.invariant
def an_ended_round_cannot_drop(k):
    """A quorum has voted against it, or a correct replica will never be stuck in it."""
    is_settled = quorum(lambda j: voted_run(j, k)) | exists(lambda j: finished(j) & ~stuck(j, k))
    return implies(exists(lambda i: released(i, k)), is_settled)


@spec.invariant
def dropped_by_a_quorum(k):
    return implies(exists(lambda i: dropped(i, k)), quorum(lambda j: voted_drop(j, k)))


# Theorems


@spec.theorem(dropped_by_a_quorum, drop_means_that_all_are_stuck)
def liars_cannot_drop_a_healthy_call(i, j, k):
    return implies(dropped(i, k), stuck(j, k))


@spec.theorem(
    liars_cannot_drop_a_healthy_call,
    dropped_by_a_quorum,
    one_vote_in_a_round,
    finished_was_released,
    an_ended_round_cannot_drop,
)
def a_dropped_call_is_finished_nowhere(i, j, k):
    """Neither before the drop nor after it, as facts are never forgotten."""
    return implies(dropped(i, k), ~finished(j))


spec.preserves(answer_run, one_vote_in_a_round, because=[drop_means_that_all_are_stuck])
spec.preserves(
    catch_up, an_ended_round_cannot_drop, because=[run_has_grounds, finished_was_released, earlier_rounds_have_ended]
)
