"""A checkpoint that only a NEW-VIEW names, with f + 1 claims, is fetched, but it moves no low watermark (CP-3).

f of the claims may be lies, and the liars may fall silent afterwards. If the watermark had moved with one correct
replica, no later view would find a checkpoint: f + 1 replicas have to claim it, and a quorum must not have passed it.
"""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from quorate.config import Settings
from quorate.core.new_view import Choice, compute_new_view
from quorate.messages.protocol import (
    Batches,
    Checkpoint,
    CheckpointClaim,
    Commit,
    FetchState,
    Message,
    NewView,
    Prepare,
    PrePrepare,
    StatePieces,
    ViewChange,
)
from support.core.group import Group, total_of

EVERY_SECOND = Settings(checkpoint_interval=2)


def view_changes_of(group: Group, view: int) -> dict[int, ViewChange]:
    """The VIEW-CHANGE that each replica sent for a view."""
    sent = [message for _, message in group.sent if isinstance(message, ViewChange)]
    return {message.replica: message for message in sent if message.view == view}


def new_view_of(group: Group, said: dict[int, ViewChange], *senders: int) -> NewView:
    """The valid NEW-VIEW that follows from the VIEW-CHANGEs of some senders. It names a checkpoint."""
    core = group.core(senders[-1])
    choice = compute_new_view([said[sender] for sender in senders], core.quorums, core.log.window)
    assert isinstance(choice, Choice)
    assert choice.checkpoint.sequence_number
    frames = tuple(group.authenticators[sender].seal(said[sender]) for sender in senders)
    view = said[senders[0]].view
    return NewView(view, frames, choice.checkpoint, choice.chosen, view % len(group.replicas), 0)


def with_claim(said: ViewChange, claim: CheckpointClaim, liar: int) -> ViewChange:
    """What a liar says: the same as an honest replica, and that it holds a checkpoint besides."""
    return ViewChange(said.view, 0, (*said.checkpoints, claim), said.prepared, said.pre_prepared, liar, 0)


def one_alone_executes(group: Group, knows: int) -> CheckpointClaim:
    """Number 2 commits at one replica alone: the COMMITs to all others are slow. The checkpoint that it takes."""
    session = group.open_session()
    group.reaches = lambda sender, receiver, message: not isinstance(message, Commit) or receiver == knows
    group.submit(group.request((b"add 1",), session, 1))
    executed = [group.core(number).last_executed for number in range(len(group.replicas))]
    assert executed == [2 if number == knows else 1 for number in range(len(group.replicas))]
    return CheckpointClaim(2, group.core(knows).checkpoints.held[2].digest)


def test_two_liars_of_seven_who_fall_silent_do_not_end_all_views() -> None:
    """Two liars claim what replica 6 alone took, and send their NEW-VIEW to replica 5 alone."""
    group = Group(7, EVERY_SECOND)
    named = one_alone_executes(group, knows=6)
    session = 1024
    group.stopped |= {1, 2}
    group.reaches = lambda sender, receiver, message: isinstance(message, ViewChange)
    group.advance(1200)
    said = view_changes_of(group, 1)
    said |= {liar: with_claim(said[0], named, liar) for liar in (1, 2)}
    group.reaches = lambda sender, receiver, message: {sender, receiver} == {5, 6}
    group.say(1, new_view_of(group, said, 0, 1, 2, 5, 6), 5)
    group.advance(10_000)
    fetched = group.core(5)
    assert (fetched.last_executed, fetched.log.low_watermark, sorted(fetched.checkpoints.held)) == (2, 0, [0, 2])

    group.reaches = lambda sender, receiver, message: True
    group.advance(6000)
    group.submit(group.request((b"add 10",), session, 2))
    group.advance(60_000)

    assert [total_of(group.services[number]) for number in (0, 3, 4, 5, 6)] == [11] * 5


@pytest.mark.parametrize("is_said", [False, True], ids=["control", "with the NEW-VIEW"])
def test_nor_do_they_where_every_vote_of_a_correct_replica_arrives_at_once(is_said: bool) -> None:
    """The liars lead the views 0 and 1. 2 gets no proposal, 6 alone gets their COMMITs, 5 alone the NEW-VIEW."""
    liars, correct = (0, 1), (2, 3, 4, 5, 6)
    group = Group(7, EVERY_SECOND)
    session = group.open_session()

    def lies(sender: int, receiver: int, message: Message) -> bool:
        if isinstance(message, PrePrepare) and message.sequence_number == 2:
            return receiver != 2  # its MAC in the vector is spoilt, so nobody can pass the proposal on either
        if isinstance(message, Batches) and receiver == 2 and group.core(2).view == 0:
            return False  # or it would vote after all (PP-7)
        if sender not in liars or receiver in liars:
            return True
        if isinstance(message, Commit) and message.sequence_number == 2:
            return receiver == 6
        return isinstance(message, StatePieces | Prepare | PrePrepare) or group.core(receiver).last_executed == 0

    group.reaches = lies
    group.submit(group.request((b"add 1",), session, 1))
    assert [group.core(number).last_executed for number in correct] == [1, 1, 1, 1, 2]
    while group.core(5).timers.view_change_deadline is None:  # a quorum wants view 1
        group.advance(10)
    deadlines = [group.core(number).timers.view_change_deadline for number in correct]
    while group.now < min(deadline for deadline in deadlines if deadline is not None) - 30_000:
        group.advance(10)
    assert {(group.core(number).view, group.core(number).mode.value) for number in correct} == {(1, "view-change")}
    if is_said:
        group.say(1, new_view_of(group, view_changes_of(group, 1), 0, 1, 3, 5, 6), 5)
    group.advance(40)

    group.stopped |= set(liars)
    group.reaches = lambda sender, receiver, message: True
    group.submit(group.request((b"add 10",), session, 2), *correct)
    group.advance(60_000)

    assert [total_of(group.services[number]) for number in correct] == [11] * 5


def test_a_replica_that_restarts_after_such_a_fetch_gets_what_it_vouched_for_again() -> None:
    """Replica 3 moved its low watermark because replica 2 vouched for the checkpoint that it had fetched. After its
    restart 2 has the state before that, and the liar is silent: without 2 no view finds a checkpoint."""
    group = Group(4, EVERY_SECOND)
    named = one_alone_executes(group, knows=3)
    group.stopped.add(1)
    group.reaches = lambda sender, receiver, message: isinstance(message, ViewChange)
    group.advance(1200)
    said = view_changes_of(group, 1)
    said[1] = with_claim(said[0], named, 1)
    group.reaches = lambda sender, receiver, message: {sender, receiver} == {2, 3}
    group.say(1, new_view_of(group, said, 1, 2, 3), 2)
    group.advance(3000)
    group.say(1, Checkpoint(2, named.digest, 1, 0), 3)
    assert [group.core(number).log.low_watermark for number in (0, 2, 3)] == [0, 0, 2]
    group.restart(2)
    assert group.core(2).last_executed < 2

    group.reaches = lambda sender, receiver, message: True
    group.submit(group.request((b"add 10",), 1024, 2), 0, 2, 3)
    group.advance(60_000)

    assert [total_of(group.services[number]) for number in (0, 2, 3)] == [11] * 3


def test_a_replica_that_fetched_a_later_state_enters_a_view_that_begins_before_it() -> None:
    """Replica 2 fetched the state after number 4, which only two replicas claim. The next view may begin at 2."""
    group = Group(4, EVERY_SECOND)
    one_alone_executes(group, knows=3)
    for timestamp in (2, 3):
        group.submit(group.request((b"add 1",), 1024, timestamp))
    assert [group.core(number).last_executed for number in range(4)] == [1, 1, 1, 4]
    second, fourth = (CheckpointClaim(number, group.core(3).checkpoints.held[number].digest) for number in (2, 4))
    group.stopped.add(1)
    group.reaches = lambda sender, receiver, message: isinstance(message, ViewChange)
    group.advance(1200)
    said = view_changes_of(group, 1)
    group.reaches = lambda sender, receiver, message: {sender, receiver} == {2, 3}
    group.say(1, new_view_of(group, said | {1: with_claim(said[0], fourth, 1)}, 1, 2, 3), 2)
    group.advance(3000)
    assert (group.core(2).last_executed, sorted(group.core(2).checkpoints.held)) == (4, [0, 4])

    later = {number: replace(one, view=3) for number, one in said.items()}
    group.reaches = lambda sender, receiver, message: False
    group.say(3, new_view_of(group, later | {1: with_claim(later[0], second, 1)}, 0, 1, 3), 2)

    assert (group.core(2).view, group.core(2).mode.value) == (3, "normal")


def test_a_replica_goes_on_to_claim_what_it_took_before_a_fetch() -> None:
    """A quorum that counts it may have made that stable elsewhere."""
    group = Group(4, EVERY_SECOND)
    session = group.open_session()
    group.reaches = lambda sender, receiver, message: not isinstance(message, Checkpoint)
    group.submit(group.request((b"add 1",), session, 1))
    group.reaches = lambda sender, receiver, message: not isinstance(message, Checkpoint | Commit) or receiver == 3
    for timestamp in (2, 3):
        group.submit(group.request((b"add 1",), session, timestamp))
    assert [group.core(number).last_executed for number in range(4)] == [2, 2, 2, 4]
    fourth = CheckpointClaim(4, group.core(3).checkpoints.held[4].digest)
    group.stopped.add(1)
    group.reaches = lambda sender, receiver, message: isinstance(message, ViewChange)
    group.advance(1200)
    said = view_changes_of(group, 1)
    group.reaches = lambda sender, receiver, message: {sender, receiver} == {2, 3}
    group.say(1, new_view_of(group, said | {1: with_claim(said[0], fourth, 1)}, 1, 2, 3), 2)
    group.advance(3000)

    held = group.core(2).checkpoints.held
    assert {number: one.has_state for number, one in held.items()} == {0: False, 2: False, 4: True}


def test_a_checkpoint_of_which_only_the_digest_is_left_is_handed_to_nobody() -> None:
    """After a fetch the service has the newer state alone."""
    group = Group(4, EVERY_SECOND)
    one_alone_executes(group, knows=3)
    group.core(0).checkpoints.held[0].has_state = False
    assert group.refusal(0, 1, FetchState(0, (), 1)) == "its checkpoint is not held here"
