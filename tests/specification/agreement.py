"""Agreement on one sequence number n, for any number of replicas, views and digests.

The names are the paper's: i and j are replicas, u, v and w views, d and e digests. x is a request together with a
result. The rule ids are those of docs/internals/protocol.md.

There is no primary and no timer: a replica may vote for whatever its view allows, and leave a view at any moment. So
early proposals, hand-overs and all rules of suspicion are special cases. A message can be received at any time after it
was sent, or never. A restart forgets no fact (DISK-1, DISK-2). A VIEW-CHANGE with h >= n says nothing about n.
"""

from specification.logic import (
    DIGEST,
    REPLICA,
    RESULT,
    VIEW,
    Fact,
    Rule,
    Specification,
    exists,
    f_plus_one,
    forall,
    implies,
    is_first,
    one_in_every_quorum,
    quorum,
)

spec = Specification("agreement")

left = Fact("left", REPLICA, VIEW)
voted = Fact("voted", REPLICA, VIEW, DIGEST)
"""i has sent PREPARE(v, n, d). Without early proposals, the primary's PRE-PREPARE or NEW-VIEW is its vote."""
prepared = Fact("prepared", REPLICA, VIEW, DIGEST)
"""prepared(m, v, n, i) of the paper, so i may have sent COMMIT(v, n, d)."""
decided = Fact("decided", REPLICA, DIGEST)
relied = Fact("relied", REPLICA, VIEW, DIGEST)
"""In view v, i has executed n or a later number tentatively, with d at n."""

replied = Fact("replied", REPLICA, RESULT, DIGEST)
"""i has sent x in a REPLY, after executing n or a later number for good, with d at n."""
replied_tentatively = Fact("replied_tentatively", REPLICA, RESULT, VIEW, DIGEST)
"""i has sent x in a tentative REPLY that names view v, after executing n or a later number, with d at n."""
accepted = Fact("accepted", RESULT)
"""A correct client has returned x to its caller."""
rests_on = Fact("rests_on", RESULT, DIGEST)
"""The client has accepted x from a correct replica that had d at n. It does not know d; only the proof uses this."""

p_is_empty = Fact("p_is_empty", REPLICA, VIEW)
"""The VIEW-CHANGE of i for view v has h < n, and nothing for n in P."""
in_p = Fact("in_p", REPLICA, VIEW, VIEW, DIGEST)
"""The VIEW-CHANGE of i for view v has (n, d, w) in P."""
in_q = Fact("in_q", REPLICA, VIEW, VIEW, DIGEST)
"""The VIEW-CHANGE of i for view v has (n, d, w) in Q."""

chosen = Fact("chosen", VIEW, DIGEST)
"""Some valid NEW-VIEW for view v chooses d. A lying primary may sign several."""
free = Fact("free", VIEW)
"""Some valid NEW-VIEW for view v chooses the null request, or ends below n."""
refuted = Fact("refuted", VIEW, DIGEST)
"""A NEW-VIEW has shown that d did not commit in view w."""

first_commit = Fact("first_commit", VIEW, DIGEST)
"""The first commit at any correct replica. No replica knows this; only the proof uses it."""


def is_allowed(v, d):
    return is_first(v) | free(v) | chosen(v, d)


def has_reached(i, v):
    return forall(lambda w: implies(w < v, left(i, w)))


def has_no_other_vote(i, v, d):
    return forall(lambda e: implies(voted(i, v, e), e == d))


# The normal case (OSDI'99 4.2, 5.1)


@spec.step
def vote(i, v, d):
    """PP-1, PP-5, EARLY-1, NV-5, NV-7: accept a proposal, or what the NEW-VIEW chose."""
    return Rule(
        when={
            "has not left the view": ~left(i, v),
            "no other vote": has_no_other_vote(i, v, d),
            "the view allows it": is_allowed(v, d),
        },
        then=[voted(i, v, d)],
    )


@spec.step
def vote_with_others(i, v, d):
    """PP-7: the votes of f + 1 backups stand for a missing proposal. `votes_are_allowed` shows that the NEW-VIEW
    need not be consulted."""
    return Rule(
        when={
            "has reached the view": has_reached(i, v),
            "has not left the view": ~left(i, v),
            "no other vote": has_no_other_vote(i, v, d),
            "f + 1 votes": f_plus_one(lambda j: voted(j, v, d)),
        },
        then=[voted(i, v, d)],
    )


@spec.step
def prepare(i, v, d):
    """PREP-1, EARLY-2."""
    return Rule(
        when={
            "has reached the view": has_reached(i, v),
            "has not left the view": ~left(i, v),
            "a quorum of votes": quorum(lambda j: voted(j, v, d)),
        },
        then=[prepared(i, v, d)],
    )


@spec.step
def commit(i, v, d):
    """COM-1."""
    return Rule(
        when={"a quorum of COMMITs": quorum(lambda j: prepared(j, v, d))},
        then=[decided(i, d), implies(forall(lambda w, e: ~first_commit(w, e)), first_commit(v, d))],
    )


@spec.step
def learn(i, d):
    """DEC-2."""
    return Rule(when={"f + 1 DECIDED": f_plus_one(lambda j: decided(j, d))}, then=[decided(i, d)])


@spec.step
def execute_tentatively(i, v, d):
    """TENT-1. A tentative execution takes this step for its own number and for each one below. So it may follow other
    tentative batches, if they prepared in the same view."""
    return Rule(
        when={
            "has not left the view": ~left(i, v),
            "prepared in this view, or decided": prepared(i, v, d) | decided(i, d),
        },
        then=[relied(i, v, d)],
    )


# Replies (OSDI'99 4.1, 5.1). A result depends on the batch of its request and on all below, so a REPLY takes a step for
# each of these numbers. It names none of them, and equal replies may come from different ones. The client's step is
# taken for the numbers on which all correct replies that it counts depend.


def has_replied(j, x):
    return exists(lambda d: replied(j, x, d))


def has_replied_in(j, x, v):
    return has_replied(j, x) | exists(lambda d: replied_tentatively(j, x, v, d))


@spec.step
def reply(i, x, d):
    """TENT-1: only the reply for a decided batch is final."""
    return Rule(when={"decided": decided(i, d)}, then=[replied(i, x, d)])


@spec.step
def reply_tentatively(i, x, v, d):
    """TENT-4: it names the view of the execution, also if it is repeated in a later one."""
    return Rule(when={"executed in that view": relied(i, v, d)}, then=[replied_tentatively(i, x, v, d)])


@spec.step
def accept_final(x):
    """TENT-4."""
    return Rule(
        when={"f + 1 final replies": f_plus_one(lambda j: has_replied(j, x))},
        then=[accepted(x), forall(lambda d: implies(exists(lambda j: replied(j, x, d)), rests_on(x, d)))],
    )


@spec.step
def accept(x, v):
    """TENT-4, RO-5."""

    def is_its_source(d):
        all_are_tentative = ~exists(lambda j: has_replied(j, x))
        return exists(lambda j: replied(j, x, d) | (all_are_tentative & replied_tentatively(j, x, v, d)))

    return Rule(
        when={"a quorum of replies, final or of one view": quorum(lambda j: has_replied_in(j, x, v))},
        then=[accepted(x), forall(lambda d: implies(is_its_source(d), rests_on(x, d)))],
    )


# The view change (OSDI'00 section 4)


def all_prepared_is_refuted(i, v):
    return forall(lambda w, d: implies(prepared(i, w, d) & (w < v), refuted(w, d)))


def prepared_nothing_between(i, w, v):
    return ~exists(lambda u, e: prepared(i, u, e) & (w < u) & (u < v))


def does_not_oppose(j, v, w, d):
    """A1: P of j has no later view than w, and no other digest for w."""
    return p_is_empty(j, v) | in_p(j, v, w, d) | exists(lambda u, e: in_p(j, v, u, e) & (u < w))


def vouches(j, v, w, d):
    """A2: Q of j has d, for view w or a later one."""
    return exists(lambda u: in_q(j, v, u, d) & (w <= u))


def passes_over(v, d):
    return free(v) | exists(lambda e: chosen(v, e) & (e != d))


@spec.step
def move_to_view(i, v):
    """VC-1, VC-5 to VC-9, and every timer."""
    return Rule(when={}, then=[forall(lambda w: implies(w < v, left(i, w)))])


@spec.step
def report_empty_p(i, v):
    """VC-1, NV-8."""
    return Rule(
        when={"has reached the view": has_reached(i, v), "all that prepared is refuted": all_prepared_is_refuted(i, v)},
        then=[p_is_empty(i, v)],
    )


@spec.step
def report_p(i, v, w, d):
    """VC-1."""
    return Rule(
        when={
            "has reached the view": has_reached(i, v),
            "it prepared": prepared(i, w, d),
            "nothing prepared later": prepared_nothing_between(i, w, v),
        },
        then=[in_p(i, v, w, d)],
    )


@spec.step
def report_q(i, v, w, d):
    """VC-1, NV-8. Q may forget any vote, and may have what a NEW-VIEW chose without a vote."""
    return Rule(when={"that view allowed it": is_allowed(w, d)}, then=[in_q(i, v, w, d)])


@spec.step
def choose_by_rule_a(v, w, d):
    """NV-A."""
    return Rule(
        when={"A1": quorum(lambda j: does_not_oppose(j, v, w, d)), "A2": f_plus_one(lambda j: vouches(j, v, w, d))},
        then=[chosen(v, d)],
    )


@spec.step
def choose_by_rule_b(v):
    """NV-B, also for the numbers above those that a NEW-VIEW covers."""
    return Rule(when={"B": quorum(lambda j: p_is_empty(j, v))}, then=[free(v)])


@spec.step
def refute(v, w, d):
    """NV-8."""
    return Rule(when={"a later view": w < v, "it passes over the digest": passes_over(v, d)}, then=[refuted(w, d)])


# Invariants: true at the start, and preserved by every step


def has_missed(j, w, d):
    return left(j, w) & ~prepared(j, w, d)


@spec.invariant
def one_vote_in_a_view(i, v, d):
    return implies(voted(i, v, d), has_no_other_vote(i, v, d))


@spec.invariant
def votes_are_allowed(i, v, d):
    return implies(voted(i, v, d), is_allowed(v, d))


@spec.invariant
def prepared_by_a_quorum(v, d):
    return implies(exists(lambda i: prepared(i, v, d)), quorum(lambda j: voted(j, v, d)))


@spec.invariant
def empty_p_stays_true(i, v):
    return implies(p_is_empty(i, v), has_reached(i, v) & all_prepared_is_refuted(i, v))


@spec.invariant
def p_stays_true(i, v, w, d):
    return implies(in_p(i, v, w, d), has_reached(i, v) & prepared(i, w, d) & prepared_nothing_between(i, w, v))


@spec.invariant
def q_is_allowed(i, v, w, d):
    return implies(in_q(i, v, w, d), is_allowed(w, d))


@spec.invariant
def passed_over_cannot_commit(w, d):
    """The heart of the view change: what a later view passes over has not committed in view w, and never will."""
    is_passed_over = refuted(w, d) | exists(lambda v: (w < v) & passes_over(v, d))
    return implies(is_passed_over, one_in_every_quorum(lambda j: has_missed(j, w, d)))


@spec.invariant
def first_commit_has_a_quorum(v, d):
    return implies(first_commit(v, d), quorum(lambda j: prepared(j, v, d)))


@spec.invariant
def decided_is_the_first_commit(d):
    return implies(exists(lambda i: decided(i, d)), exists(lambda v: first_commit(v, d)))


@spec.invariant
def reliance_has_grounds(i, v, d):
    return implies(relied(i, v, d), prepared(i, v, d) | decided(i, d))


@spec.invariant
def overruled_views_were_left(w, d):
    """If another digest commits in a later view, every quorum has a member that left view w before anything was
    decided, and had not prepared d."""

    def left_early(j):
        return has_missed(j, w, d) & forall(lambda e: implies(relied(j, w, e), prepared(j, w, e)))

    return implies(exists(lambda v, e: first_commit(v, e) & (w < v) & (e != d)), one_in_every_quorum(left_early))


@spec.invariant
def final_replies_are_decided(i, x, d):
    return implies(replied(i, x, d), decided(i, d))


@spec.invariant
def tentative_replies_name_their_view(i, x, v, d):
    return implies(replied_tentatively(i, x, v, d), relied(i, v, d))


@spec.invariant
def accepted_has_a_source(x):
    return implies(accepted(x), exists(lambda d: rests_on(x, d)))


@spec.invariant
def sources_have_grounds(x, d):
    def is_backed(v):
        has_quorum = quorum(lambda j: exists(lambda e: relied(j, v, e)))
        return has_quorum & exists(lambda i: replied_tentatively(i, x, v, d))

    return implies(rests_on(x, d), exists(lambda i: replied(i, x, d)) | exists(is_backed))


# Theorems


@spec.theorem(one_vote_in_a_view, prepared_by_a_quorum)
def one_digest_prepares_in_a_view(i, j, v, d, e):
    return implies(prepared(i, v, d) & prepared(j, v, e), d == e)


@spec.theorem(votes_are_allowed, prepared_by_a_quorum)
def prepared_is_allowed(i, v, d):
    return implies(prepared(i, v, d), is_allowed(v, d))


@spec.theorem(one_digest_prepares_in_a_view, prepared_is_allowed, first_commit_has_a_quorum, passed_over_cannot_commit)
def a_commit_survives_view_changes(i, v, w, d, e):
    return implies(first_commit(v, d) & prepared(i, w, e) & (v <= w), d == e)


@spec.theorem(a_commit_survives_view_changes, first_commit_has_a_quorum, decided_is_the_first_commit)
def replicas_agree(i, j, d, e):
    return implies(decided(i, d) & decided(j, e), d == e)


@spec.theorem(
    replicas_agree,
    a_commit_survives_view_changes,
    one_digest_prepares_in_a_view,
    reliance_has_grounds,
    decided_is_the_first_commit,
    overruled_views_were_left,
)
def tentative_replies_stand(i, v, d, e):
    """TENT-4: a quorum of tentative replies of one view rests only on batches that are final."""
    has_quorum = quorum(lambda j: exists(lambda d: relied(j, v, d)))
    return implies(has_quorum & relied(i, v, d) & exists(lambda j: decided(j, e)), d == e)


@spec.theorem(
    replicas_agree,
    tentative_replies_stand,
    final_replies_are_decided,
    tentative_replies_name_their_view,
    accepted_has_a_source,
    sources_have_grounds,
)
def an_accepted_result_is_never_undone(x):
    """A correct replica has computed it with some batch at n, and no correct replica ever decides another."""

    def stands(d):
        was_sent = exists(lambda i: replied(i, x, d) | exists(lambda v: replied_tentatively(i, x, v, d)))
        return was_sent & forall(lambda j, e: implies(decided(j, e), d == e))

    return implies(accepted(x), exists(stands))


spec.preserves(accept, sources_have_grounds, because=[tentative_replies_name_their_view])
spec.preserves(
    choose_by_rule_a,
    passed_over_cannot_commit,
    because=[empty_p_stays_true, p_stays_true, q_is_allowed, one_digest_prepares_in_a_view],
)
spec.preserves(choose_by_rule_b, passed_over_cannot_commit, because=[empty_p_stays_true])
spec.preserves(
    commit,
    decided_is_the_first_commit,
    because=[a_commit_survives_view_changes, prepared_is_allowed, first_commit_has_a_quorum, passed_over_cannot_commit],
)
spec.preserves(
    commit,
    overruled_views_were_left,
    because=[prepared_is_allowed, passed_over_cannot_commit, reliance_has_grounds, decided_is_the_first_commit],
)
