"""TIMER-6: a primary that does not propose the same to all is left."""

from __future__ import annotations

import pytest

from quorate.core.log import open_batch
from quorate.messages.codec import encode_batch
from quorate.messages.protocol import Batch, Commit, Prepare, PrePrepare
from support.core.group import Group
from support.core.reach import MILLISECOND, SETTINGS, proposal, propose, reasons, view_beside_a_leaver, views

TOLD_OTHERWISE = "the primary told others something else"


@pytest.mark.parametrize("is_first", [True, False])
def test_timer_6_who_was_told_something_else_leaves(is_first: bool) -> None:
    """Whether the votes of others or the own proposal comes first."""
    group = Group(4, SETTINGS)
    group.reaches = lambda sender, receiver, message: isinstance(message, Prepare | Commit)
    (message, data), (other, other_data) = proposal(group), proposal(group, variant=1)
    if is_first:
        propose(group, other, other_data, 3)
    propose(group, message, data, 1, 2)
    group.run()
    if not is_first:
        assert group.core(3).view == 0
        propose(group, other, other_data, 3)
    group.run()
    assert [group.core(number).view for number in (1, 2, 3)] == [0, 0, 1]
    assert reasons(group, 3) == [TOLD_OTHERWISE]


def test_timer_6_so_does_who_waits_for_a_request_of_what_it_was_told() -> None:
    """A proposal that is parked was proposed."""
    group = Group(4, SETTINGS)
    (message, data), (_, late) = proposal(group), proposal(group)
    ahead = encode_batch(Batch(group.wall + 3600 * 1000 * MILLISECOND, ()))
    propose(group, PrePrepare(0, 1, open_batch(ahead).digest, 0), ahead, 3)
    assert group.core(3).log.slots[1].parked is not None
    assert late == data
    propose(group, message, data, 1, 2)
    group.run()
    assert group.core(3).view == 1


@pytest.mark.parametrize("is_accepted", [True, False])
def test_timer_6_who_was_told_two_things_leaves(is_accepted: bool) -> None:
    """Whether the first one was accepted, or waits because its time is too far ahead."""
    group = Group(4, SETTINGS)
    group.reaches = lambda sender, receiver, message: False
    ahead = 0 if is_accepted else 3600 * 1000 * MILLISECOND
    (message, data), (other, other_data) = proposal(group, variant=ahead), proposal(group, variant=1)
    propose(group, message, data, 3)
    slot = group.core(3).log.slots[1]
    assert (slot.digest == message.digest, slot.parked is not None) == (is_accepted, not is_accepted)
    propose(group, message, data, 3)
    assert group.core(3).view == 0, "it may repeat itself"
    propose(group, other, other_data, 3)
    assert reasons(group, 3) == [TOLD_OTHERWISE]


def test_timer_6_f_others_cannot_say_so() -> None:
    """n = 7: three others of which one is correct can; two may lie."""
    group = Group(7, SETTINGS)
    (message, data), (other, _) = proposal(group), proposal(group, variant=1)
    propose(group, message, data, 6)
    for liar in (1, 2):
        group.say(liar, Prepare(0, 1, other.digest, liar), 6, run=False)
    assert group.core(6).view == 0
    group.say(3, Prepare(0, 1, other.digest, 3), 6, run=False)
    assert group.core(6).view == 1


def test_timer_6_f_plus_1_that_were_told_something_else_take_the_others_along() -> None:
    """n = 7, f = 2. Four have one batch, which prepares nowhere."""
    group = Group(7, SETTINGS)
    (message, data), (other, other_data) = proposal(group), proposal(group, variant=1)
    propose(group, message, data, 1, 2, 3)
    propose(group, other, other_data, 4, 5, 6)
    group.run()
    assert views(group) == [1] * 7


def test_timer_6_who_has_left_the_view_counts_for_one_that_accepted() -> None:
    """Its PREPAREs are missing. Else the first to leave would leave the others to a primary that lies to them too."""
    assert view_beside_a_leaver() == 1
