"""A replica that was cut off still has something in P that the others have forgotten. The group gets on all the same
(NV-8, NV-9)."""

from __future__ import annotations

import pytest

from quorate.config import Settings
from quorate.core import epochs
from quorate.core.log import open_batch
from quorate.core.new_view import compute_new_view
from quorate.core.state import Mode
from quorate.messages.codec import encode_batch
from quorate.messages.protocol import (
    Batch,
    Commit,
    Decided,
    Message,
    NewView,
    Prepare,
    PrePrepare,
    PrePreparedClaim,
    ViewChange,
)
from quorate.messages.recoveries import recovery_request
from support.core.group import Group, total_of

LIAR, CUT_OFF = 2, 3
CORRECT = (0, 1, 3)


def reaches_only_3(sender: int, receiver: int, message: Message) -> bool:
    """Replica 3 hears the others, and nobody hears it. The liar's votes go to 3 alone, and it counts no PREPARE."""
    if receiver == LIAR and isinstance(message, Prepare):
        return False
    is_vote = isinstance(message, Prepare | Commit | Decided)
    return sender != CUT_OFF and (sender != LIAR or receiver == CUT_OFF or not is_vote)


def reaches_all_but_3(sender: int, receiver: int, message: Message) -> bool:
    """Replica 3 is cut off. The liar takes part in view changes, and votes for nothing."""
    if receiver == LIAR and isinstance(message, Prepare):
        return False
    is_ordering = isinstance(message, Prepare | Commit | Decided | PrePrepare)
    return CUT_OFF not in (sender, receiver) and not (sender == LIAR and is_ordering)


def is_proposed(group: Group, view: int) -> bool:
    """Whether replicas 0 and 1 are in this view and have a proposal for number 2."""
    slots = [group.core(number).log.slots.get(2) for number in (0, 1)]
    return all(slot is not None and slot.digest for slot in slots) and group.core(0).view == group.core(1).view == view


def live_through_views(group: Group, frame: bytes, last: int) -> None:
    """Each view up to the last one proposes another batch for number 2, and none prepares. Then the liar stops."""
    group.reaches = reaches_all_but_3
    has_lied = False
    while not is_proposed(group, last):
        group.advance(10)
        cores = group.core(0), group.core(1)
        if not has_lied and all(core.view == LIAR and core.mode is Mode.NORMAL for core in cores):
            has_lied = True  # the view that it leads: another proposal to each
            for receiver in (0, 1):
                batch = open_batch(encode_batch(Batch(group.wall + receiver, (frame,))))
                proposal = PrePrepare(LIAR, 2, batch.digest, LIAR)
                group.say(LIAR, proposal, receiver, attachments=(batch.data,), run=False)
            group.run()
        assert group.now < 300_000_000
    group.stopped.add(LIAR)
    while min(group.core(number).view for number in (0, 1)) == last:
        group.advance(10)


def forgotten(group: Group) -> tuple[bytes, bytes]:
    """A request that prepared at replica 3 alone, and its digest. Five views are enough for replicas 0 and 1 to drop
    that from Q. They have just left the fifth."""
    frame = group.request((b"add 1",), group.open_session(), 1)
    group.reaches = reaches_only_3
    group.submit(frame, 0, 1, 2, 3)
    assert {number: sorted(group.core(number).log.prepared_claims) for number in CORRECT} == {0: [1], 1: [1], 3: [1, 2]}
    prepared = group.core(3).log.prepared_claims[2].digest
    live_through_views(group, frame, 5)
    assert prepared in group.core(3).log.pre_prepared_claims[2]
    assert prepared not in group.core(0).log.pre_prepared_claims[2]
    return frame, prepared


def gets_on(group: Group, frame: bytes) -> None:
    """The network is perfect from here on. The request is executed within a few views."""
    group.reaches = lambda sender, receiver, message: LIAR not in (sender, receiver)
    for _ in range(400):
        if all(total_of(group.services[number]) == 1 for number in CORRECT):
            break
        group.submit(frame, *CORRECT)
        group.advance(1000)
    assert [total_of(group.services[number]) for number in CORRECT] == [1, 1, 1]
    assert max(group.core(number).view for number in CORRECT) <= 9


@pytest.mark.parametrize(
    "restarts", [(), (0, 1), (3,)], ids=["no restart", "who forgot restarts", "who knows restarts"]
)
def test_nv_9_one_liar_and_a_replica_that_was_cut_off_do_not_halt_the_group(restarts: tuple[int, ...]) -> None:
    group = Group(4, Settings())
    frame, _ = forgotten(group)
    for number in restarts:
        group.restart(number)
    gets_on(group, frame)


def test_nv_9_a_primary_that_signs_two_new_views_does_not_halt_the_group() -> None:
    """The liar leads view 6. Replica 3 enters it by a NEW-VIEW that keeps its digest, the others by one that does
    not."""
    group = Group(4, Settings())
    frame, prepared = forgotten(group)
    said = {number: group.core(number).views.view_changes[number] for number in (0, 1)}
    for _, sealed in said.values():
        group.receive(CUT_OFF, sealed)
    said[CUT_OFF] = group.core(CUT_OFF).views.view_changes[CUT_OFF]

    def new_view(senders: tuple[int, ...], supported: tuple[PrePreparedClaim, ...]) -> NewView:
        own = ViewChange(6, 0, said[0][0].checkpoints, (), supported, LIAR, 0)
        parts = [*(said[sender] for sender in senders), (own, group.authenticators[LIAR].seal(own))]
        choice = compute_new_view([one for one, _ in parts], group.core(0).quorums, group.core(0).log.window)
        return NewView(6, tuple(sealed for _, sealed in parts), choice.checkpoint, choice.chosen, LIAR, 0)

    group.say(LIAR, new_view((0, 1), ()), 0, 1)
    group.say(LIAR, new_view(CORRECT, (PrePreparedClaim(2, prepared, 0),)), CUT_OFF)
    assert [(group.core(number).view, group.core(number).mode) for number in CORRECT] == [(6, Mode.NORMAL)] * 3
    assert group.core(CUT_OFF).log.slots[2].digest == prepared
    gets_on(group, frame)


def test_epoch_6_a_liar_does_not_halt_the_group_by_asking_to_recover() -> None:
    """Its VIEW-CHANGE is in the only NEW-VIEW that refutes the claim, and is of an older epoch by now."""
    group = Group(4, Settings())
    frame, _ = forgotten(group)
    for number in CORRECT:  # as if number 1 had been its request
        recoveries = group.core(number).tables.recoveries
        recoveries.execute(recovery_request(recoveries.key_of(LIAR), 77, bytes(32)), 1, group.wall)
        epochs.rise(group.core(number), recoveries.rows[LIAR])
    gets_on(group, frame)
