"""PP-7, PP-8: the PREPAREs of f + 1 backups stand for a proposal that a backup lacks."""

import pytest
from msgspec.structs import replace

from quorate.core.estimates import BLOCK_BYTES
from quorate.core.log import Phase
from quorate.core.missing_proposals import AHEAD_MAX, EAGER_TIMEOUTS
from quorate.messages.protocol import Batches, FetchBatches, Prepare, PrePrepare
from support.core.compiled import BOTH_RULES, compiled_rules, needs_native
from support.core.group import Group
from support.core.reach import MILLISECOND, SETTINGS, TIMEOUT, Omitting, proposal, propose, views, vote_after_prepares


def fetches(group):
    return [message for sender, message in group.sent if isinstance(message, FetchBatches)]


@BOTH_RULES
@pytest.mark.parametrize("is_early", [False, True])
@pytest.mark.parametrize("replicas", [4, 7])
def test_pp_7_omitted_backups_keep_up_and_vote(rules, is_early, replicas):
    omitting = Omitting(replicas, replace(SETTINGS, early_proposals=is_early, checkpoint_interval=8), rules=rules)
    group, omitted = omitting.group, range(replicas - (replicas - 1) // 3, replicas)
    assert omitting.lag_after_waiting(*omitted) == 0
    for _ in range(20):
        omitting.ask(*omitted)
        assert max(map(omitting.lag, omitted)) == 0, "no time passes"
    assert group.core(replicas - 1).log.prepared_claims[1 + omitting.timestamp].view == 0
    assert views(group) == [0] * replicas


@pytest.mark.parametrize("is_early", [False, True])
def test_pp_7_with_signatures_the_certificate_convinces_the_next_view(is_early):
    omitting = Omitting(4, replace(SETTINGS, early_proposals=is_early, replica_authentication="signature"))
    group = omitting.group
    assert omitting.lag_after_waiting(3) == 0
    assert group.core(3).log.slots[2].phase is Phase.COMMITTED
    group.stopped.add(0)
    omitting.omitted.clear()
    group.submit(group.request((b"add 1",), omitting.session, 2))
    group.advance(2 * TIMEOUT)
    assert views(group) == [1, 1, 1]
    assert group.core(3).last_executed == 3


@BOTH_RULES
def test_pp_7_a_proposal_that_is_a_little_late_is_not_fetched(rules):
    group = Group(4, SETTINGS, rules=rules)
    for number in range(1, 20):
        message, data = proposal(group, number)
        propose(group, message, data, 1, 2)
        group.run()
        group.now += group.core(3).patience - 1
        group.settle(3)
        propose(group, message, data, 3)
        group.run()
    assert (group.core(3).last_executed, fetches(group)) == (19, [])


@BOTH_RULES
def test_pp_7_the_wait_comes_back_after_a_while(rules):
    omitting = Omitting(rules=rules)
    omitting.lag_after_waiting(3)
    omitting.group.advance(EAGER_TIMEOUTS * TIMEOUT)
    omitting.ask(3)
    assert omitting.lag(3) == 1


@BOTH_RULES
def test_pp_7_f_prepares_stand_for_nothing(rules):
    assert vote_after_prepares(1, 2, rules=rules) is None
    assert vote_after_prepares(1, 2, 3, rules=rules) is not None


def test_pp_7_the_primary_is_not_among_the_f_plus_1():
    assert vote_after_prepares(0, 1, 2, settings=replace(SETTINGS, early_proposals=True)) is None


@BOTH_RULES
def test_pp_7_f_of_the_voters_are_asked_and_one_liar_among_them_costs_no_time(rules):
    omitting = Omitting(7, rules=rules)
    group = omitting.group
    group.reaches = lambda sender, receiver, message: (
        omitting.reaches(sender, receiver, message) and not (sender == 1 and isinstance(message, Batches))
    )
    assert omitting.lag_after_waiting(6) == 0
    assert len(fetches(group)) == 2


@BOTH_RULES
def test_pp_7_the_vote_outlasts_a_restart_and_excludes_another(rules):
    omitting = Omitting(rules=rules)
    group = omitting.group
    omitting.lag_after_waiting(3)
    digest = group.core(3).log.slots[2].digest
    group.restart(3)
    propose(group, *proposal(group, 2), 3)
    votes = {one.digest for sender, one in group.sent if sender == 3 and isinstance(one, Prepare)}
    assert group.core(3).log.pre_prepared_claims[2] == {digest: 0}
    assert proposal(group, 2)[0].digest not in votes


@BOTH_RULES
def test_pp_7_a_laggard_fetches_only_the_next_batches(rules):
    group = Group(4, SETTINGS, rules=rules)
    group.reaches = lambda sender, receiver, message: not isinstance(message, PrePrepare | Batches)
    for number in range(1, 3 * AHEAD_MAX):
        for voter in (1, 2):
            group.say(voter, Prepare(0, number, number.to_bytes(32), voter), 3)
    group.advance(group.core(3).patience // MILLISECOND)
    assert len(group.core(3).missing) == AHEAD_MAX


def without_the_primarys_votes(**options):
    """Replica 3 is left out, and no batch prepares without it."""
    omitting = Omitting(4, replace(SETTINGS, early_proposals=True), **options)
    omitting.group.reaches = lambda sender, receiver, message: (
        omitting.reaches(sender, receiver, message) and not (sender == 0 and isinstance(message, Prepare))
    )
    assert omitting.lag_after_waiting(3) == 0
    return omitting


def pushes(group):
    """How many BATCHES were sent without a question."""
    return sum(isinstance(message, Batches) for _, message in group.sent) - len(fetches(group))


@BOTH_RULES
def test_pp_8_a_backup_whose_vote_is_needed_gets_batches_without_asking(rules):
    omitting = without_the_primarys_votes(rules=rules)
    group, reaches = omitting.group, omitting.group.reaches
    group.reaches = lambda *ends: reaches(*ends) and not isinstance(ends[2], FetchBatches)
    for _ in range(3 * AHEAD_MAX):
        omitting.ask(3)
        assert omitting.lag(3) == 0
    assert [len(batches) for batches in group.core(3).reach.pushed_here.values()] <= [AHEAD_MAX]


@needs_native
def test_pp_8_pushed_batches_need_no_turn_of_python(monkeypatch):
    omitting, turns = without_the_primarys_votes(rules=compiled_rules()), []
    monkeypatch.setattr("quorate.core.replica.take_turn", turns.append)
    omitting.group.sent.clear()
    for _ in range(10):
        omitting.ask(3)
    assert (omitting.lag(3), pushes(omitting.group), turns) == (0, 10, [])


@BOTH_RULES
def test_pp_8_pushing_ends_after_a_timeout(rules):
    omitting = without_the_primarys_votes(rules=rules)
    omitting.group.sent.clear()
    omitting.ask()
    assert pushes(omitting.group) == 1
    omitting.group.advance(TIMEOUT)
    omitting.ask()
    assert pushes(omitting.group) == 1


@BOTH_RULES
def test_pp_8_nothing_is_pushed_to_a_backup_that_is_not_needed(rules):
    omitting = Omitting(rules=rules)
    omitting.lag_after_waiting(3)
    omitting.ask(3)
    assert pushes(omitting.group) == 0


def test_pp_8_a_large_batch_is_not_pushed():
    omitting = without_the_primarys_votes()
    group = omitting.group
    omitting.omitted.clear()
    group.sent.clear()
    group.submit(group.request((b"add 1" + b" " * BLOCK_BYTES,), omitting.session, 2))
    assert (group.core(3).last_executed, pushes(group)) == (3, 0)
