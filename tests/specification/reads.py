"""Reads that are not ordered (RO-2 to RO-5), for any number of replicas, sequence numbers and READs.

It builds on `agreement`: each sequence number has one batch for good, so "the state after n" means the same at all
correct replicas. i and j are replicas, m and n sequence numbers, r is a READ.

The conditions speak only of batches that write. The core is stricter, and waits for every batch that a READ is owed.
"""

from specification.logic import NUMBER, READ, REPLICA, Fact, Rule, Specification, exists, forall, implies, quorum

spec = Specification("reads")

writes = Fact("writes", NUMBER)
"""The batch that is agreed for n may change the state."""
promised = Fact("promised", REPLICA, NUMBER)
"""i answers no READ that arrives later from a state that lacks what n has written."""
committed = Fact("committed", REPLICA, NUMBER)
"""i has executed n for good, or has fetched a later state."""
visible = Fact("visible", NUMBER)
"""A client has accepted a result that reflects n."""
begun = Fact("begun", READ)
must_see = Fact("must_see", READ, NUMBER)
"""n was visible when r began."""
received = Fact("received", REPLICA, READ)
owes = Fact("owes", REPLICA, READ, NUMBER)
"""i had promised n when r arrived."""
vouches = Fact("vouches", REPLICA, READ, NUMBER)
"""i has answered r with the result that the state after n gives."""
accepted = Fact("accepted", READ, NUMBER)
"""The client of r has accepted the result that the state after n gives."""


def up_to(n, fact):
    return forall(lambda m: implies(m <= n, fact(m)))


@spec.step
def order_write(n):
    """Whether a batch writes depends on nothing that happens later."""
    return Rule(when={"nobody has executed it": ~exists(lambda i: promised(i, n))}, then=[writes(n)])


@spec.step
def promise(i, n):
    """RO-2: i prepares n, or executes the agreed batches up to n, any number of them tentatively. No rollback or
    restart takes the promise back. A replica may promise more than it has executed."""
    return Rule(when={}, then=[up_to(n, lambda m: promised(i, m))])


@spec.step
def execute_for_good(i, n):
    """EXEC-1, TENT-3, ST-4."""
    return Rule(when={}, then=[up_to(n, lambda m: committed(i, m)), up_to(n, lambda m: promised(i, m))])


@spec.step
def accept_reply(n):
    """RO-5: a client accepts the result of the ordered request at n.

    A REPLY does not name n, and a tentative one may be for another number. But either a quorum has executed n
    tentatively, or a correct replica has committed it, and then a quorum has prepared it.
    """
    return Rule(when={"a quorum has promised it": quorum(lambda j: promised(j, n))}, then=[up_to(n, visible)])


@spec.step
def begin_read(r):
    """RO-4: a nonce is never used again."""
    return Rule(when={"a new nonce": ~begun(r)}, then=[begun(r), forall(lambda n: implies(visible(n), must_see(r, n)))])


@spec.step
def receive_read(i, r):
    """RO-2. What i promises later does not hold the READ up."""
    return Rule(
        when={"it was asked": begun(r)},
        then=[received(i, r), forall(lambda n: implies(promised(i, n), owes(i, r, n)))],
    )


@spec.step
def answer_read(i, r, since, until):
    """RO-2, RO-3: i answers from the state after `until`, and says that this has not changed after `since`."""
    return Rule(
        when={
            "it has arrived": received(i, r),
            "the state is committed": committed(i, until),
            "no step back": forall(lambda n: implies((until < n) & writes(n), ~owes(i, r, n))),
            "unchanged since": forall(lambda n: implies((since < n) & (n <= until), ~writes(n))),
        },
        then=[forall(lambda n: implies((since <= n) & (n <= until), vouches(i, r, n)))],
    )


@spec.step
def accept_read(r, n):
    """RO-4."""
    return Rule(
        when={"a quorum for one number": quorum(lambda j: vouches(j, r, n))},
        then=[accepted(r, n), up_to(n, visible)],
    )


# Invariants


@spec.invariant
def promises_have_no_gaps(i, m, n):
    return implies(promised(i, n) & (m <= n), promised(i, m))


@spec.invariant
def committed_is_promised(i, m, n):
    return implies(committed(i, n) & (m <= n), committed(i, m) & promised(i, m))


@spec.invariant
def answers_are_committed(i, r, n):
    return implies(vouches(i, r, n), begun(r) & committed(i, n))


@spec.invariant
def received_was_asked(i, r):
    return implies(received(i, r), begun(r))


@spec.invariant
def visible_is_promised_by_a_quorum(n):
    return implies(visible(n), quorum(lambda j: promised(j, n)))


@spec.invariant
def a_quorum_keeps_its_promise(r, m):
    def keeps_it(j):
        answers_reflect_it = forall(lambda n: implies(vouches(j, r, n) & writes(m), m <= n))
        return promised(j, m) & implies(received(j, r), owes(j, r, m)) & answers_reflect_it

    return implies(must_see(r, m), begun(r) & quorum(keeps_it))


@spec.invariant
def accepted_from_a_quorum(r, n):
    return implies(accepted(r, n), quorum(lambda j: vouches(j, r, n)))


# Theorems


@spec.theorem(a_quorum_keeps_its_promise, accepted_from_a_quorum)
def a_read_is_never_stale(r, m, n):
    """It reflects every write that a reply or another read had shown to any client before it began."""
    return implies(accepted(r, n) & must_see(r, m) & writes(m), m <= n)


@spec.theorem(answers_are_committed, accepted_from_a_quorum)
def a_read_names_a_committed_state(r, n):
    """That the result comes from that state, though tentative batches without writes may follow it, is not shown."""
    return implies(accepted(r, n), exists(lambda i: committed(i, n)))


spec.preserves(answer_read, answers_are_committed, because=[committed_is_promised, received_was_asked])
spec.preserves(accept_reply, visible_is_promised_by_a_quorum, because=[promises_have_no_gaps])
spec.preserves(accept_read, visible_is_promised_by_a_quorum, because=[answers_are_committed, committed_is_promised])
spec.preserves(
    begin_read,
    a_quorum_keeps_its_promise,
    because=[visible_is_promised_by_a_quorum, answers_are_committed, received_was_asked],
)
