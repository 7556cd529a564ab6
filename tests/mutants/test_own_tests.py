"""Rules without which a group could be halted or kept busy: the test of each fails when the rule is weakened."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import pytest

from core import (
    test_amplification,
    test_busy_replicas,
    test_guard,
    test_hand_over,
    test_large_nodes,
    test_large_results,
    test_lying_primaries,
    test_one_client_alone,
)
from lab.small_worlds import test_stuck_vote
from mutants.mutation import mutated
from mutants.of_liveness import OF_LIVENESS
from paper import test_4_6_time_and_seed, test_early_proposals, test_state_transfer, test_stuck
from quorate.core.replica import Replica

OWN_TESTS: dict[str, Callable[[], None]] = {
    "any number of the largest batches is held": test_amplification.test_pp_6_large_batches_far_ahead_are_not_held,
    "requests that come apart from their proposal do not count": (
        test_amplification.test_pp_6_requests_that_come_apart_from_their_proposals_count_too
    ),
    "large requests that the primary did not get count against it": partial(
        test_one_client_alone.test_sep_4_large_requests_to_the_backups_alone_end_no_view, has_company=False
    ),
    "only the primary is asked for what it kept from this replica": (
        test_lying_primaries.test_fetch_3_a_batch_that_was_not_proposed_here_is_fetched_from_who_says_that_it_is_decided
    ),
    "a NEW-VIEW that waits is examined again and again": lambda: with_patches(
        test_amplification.test_nv_4_a_new_view_that_waits_for_its_checkpoint_is_examined_once, how="mac"
    ),
    "nulls that a liar claims are kept": partial(
        test_amplification.test_nv_b_a_liar_does_not_make_a_view_begin_with_a_window_of_nulls, is_old=False
    ),
    "the first claim of a sender stays": partial(
        test_amplification.test_dec_2_a_claim_from_before_a_recovery_does_not_outlive_it, how="signature"
    ),
    "replies are repeated as often as anybody likes": (
        test_amplification.test_req_4_what_is_asked_again_and_again_is_answered_now_and_then
    ),
    "large results stand in every checkpoint": partial(
        test_large_results.test_req_5_one_client_does_not_fill_the_replicated_tables, state_format=2
    ),
    "a newer request starts the timer anew": (
        test_one_client_alone.test_timer_1_a_client_that_replaces_its_requests_does_not_keep_a_dead_primary
    ),
    "a client's newest request finds no place, and is passed on once": (
        test_one_client_alone.test_sep_4_a_client_that_fills_its_places_at_the_primary_ends_no_view
    ),
    "who lags gives the primary no more time": partial(
        test_busy_replicas.test_timer_8_who_learns_slowly_what_was_decided_stays_in_the_view, gets_on=True
    ),
    "a view is left while no quorum is there for the next": partial(
        test_busy_replicas.test_timer_12_replicas_that_are_needed_for_a_quorum_are_waited_for, (2, 3), 1990
    ),
    "a backup follows its primary to any view": (
        test_hand_over.test_vc_7_backups_follow_to_the_next_view_whichever_the_primary_names
    ),
    "a primary is followed whose view has not begun": (
        test_hand_over.test_vc_7_a_replica_that_waits_alone_does_not_follow_the_next_primary
    ),
    "a replica that left alone stays out": test_hand_over.test_vc_8_the_primary_hands_over_after_four_timeouts,
    "a STATUS without a VIEW-CHANGE gets a hand-over": (
        test_hand_over.test_vc_8_a_status_or_a_view_change_alone_ends_no_view
    ),
    "the pause between hand-overs stays short": test_hand_over.test_vc_8_the_pause_between_hand_overs_doubles,
    "a backup that is asked to stop leaves the view": test_hand_over.test_vc_9_a_backup_just_stops,
    "hand-overs of an idle group double the timeout": (
        test_hand_over.test_timer_3_hand_overs_of_an_idle_group_leave_the_timeout_as_it_is
    ),
    "dead primaries double the timeout": test_hand_over.test_timer_13_each_dead_primary_costs_one_timeout,
    "any number of silent primaries is excused": (
        test_hand_over.test_timer_13_only_f_silent_primaries_are_excused_until_something_is_executed
    ),
    "the others are given no time for long work": partial(
        test_busy_replicas.test_timer_9_a_long_command_costs_no_view, is_dead=False
    ),
    "large requests have no more time than small ones": partial(
        test_busy_replicas.test_timer_10_large_requests_have_more_time, size=1 << 20, seconds=1.5
    ),
    "a checkpoint that nobody holds is waited for": (
        test_state_transfer.test_st_1_a_checkpoint_that_nobody_holds_any_more_is_given_up_soon
    ),
    "large nodes are sent whole": partial(
        test_large_nodes.test_st_6_a_laggard_gets_a_state_with_one_large_hash, fields_each=1000
    ),
    "any primary may say that the clocks were set back": (
        test_4_6_time_and_seed.test_time_3_a_primary_cannot_pretend_that_the_clocks_were_set_back
    ),
    "a quorum of STUCK is enough": test_stuck.test_stuck_3_a_liar_and_two_slow_replicas_drop_nothing,
    "f + 1 votes end the vote": test_stuck_vote.test_no_correct_replica_drops_what_another_finishes,
    "a replay has a limit": test_stuck.test_stuck_2_a_slower_replay_undoes_no_result,
    "a poison batch is executed again": test_guard.test_guard_4_a_poison_batch_is_not_executed_until_it_is_skipped,
    "an early PRE-PREPARE still counts": partial(
        test_early_proposals.test_early_2_a_power_cut_of_all_and_a_liar_that_falls_silent_stop_no_view, Replica
    ),
    "the primary's PREPARE vouches for its own proposal": partial(
        test_early_proposals.test_early_1_the_primarys_prepare_vouches_for_nothing, Replica
    ),
    "a primary that crashed goes on with early proposals": partial(
        test_early_proposals.test_early_3_a_primary_that_crashed_proposes_no_more_in_its_view, Replica
    ),
}


def with_patches(test: Callable[..., None], **arguments: str) -> None:
    with pytest.MonkeyPatch.context() as monkeypatch:
        test(monkeypatch, **arguments)


@pytest.mark.parametrize("mutant", [mutant for mutant in OF_LIVENESS if mutant.played], ids=lambda mutant: mutant.name)
def test_the_rules_own_test_notices(mutant) -> None:  # type: ignore[no-untyped-def]
    with mutated(mutant), pytest.raises((AssertionError, KeyError)):
        OWN_TESTS[mutant.name]()
