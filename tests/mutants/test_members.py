"""Rules of a change of members that no seed misses soon: the scripted world of each fails when the rule is weakened."""

import pytest

from mutants.mutation import mutated
from mutants.of_members import OF_MEMBERS
from paper import test_members as worlds

WORLDS = {
    "the border is the next checkpoint": (
        worlds.test_member_4_no_window_of_a_replica_that_lags_reaches_beyond_the_border
    ),
    "the window does not end at the border": (
        worlds.test_member_4_nothing_is_ordered_above_the_border_while_the_change_waits
    ),
    "votes count in every configuration": worlds.test_member_5_nothing_signed_in_one_configuration_counts_in_the_next,
    "reads are answered at the border": worlds.test_member_10_replicas_at_the_border_answer_no_read,
    "a replica that has left ends at once": (
        worlds.test_member_12_the_only_transition_is_not_lost_with_the_replica_that_leaves
    ),
    "a newcomer with an empty folder has never voted": (
        worlds.test_member_11_a_copy_of_a_newcomers_folder_recovers_before_it_votes
    ),
    "a new configuration ends a recovery": worlds.test_member_11_a_new_configuration_ends_no_recovery,
}


@pytest.mark.parametrize("mutant", [mutant for mutant in OF_MEMBERS if mutant.played], ids=lambda mutant: mutant.name)
def test_the_world_of_a_rule_of_members_fails_without_it(mutant):
    with mutated(mutant), pytest.raises((AssertionError, pytest.fail.Exception)):
        WORLDS[mutant.name]()
