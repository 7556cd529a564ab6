"""Safety with a primary that lies and a view change behind it. Every liar holds its real keys."""

from __future__ import annotations

from msgspec.structs import replace

from quorate.client.votes import Votes
from quorate.config import Settings
from quorate.core.log import OpenBatch, open_batch
from quorate.core.new_view import Choice, compute_new_view
from quorate.core.quorum import quorums_of
from quorate.core.retransmission import likely_holder
from quorate.messages.codec import encode_batch
from quorate.messages.protocol import (
    Batch,
    Chosen,
    Commit,
    Decided,
    Message,
    NewView,
    Prepare,
    PreparedClaim,
    PrePrepare,
    PrePreparedClaim,
    Reply,
    ViewChange,
)
from support.core.group import Group, total_of

QUIET = Settings(checkpoint_interval=4, slow_primary_factor=0)


def batch_of(group: Group, *frames: bytes, ahead: int = 0) -> OpenBatch:
    return open_batch(encode_batch(Batch(group.wall + ahead, frames)))


def agree(group: Group, numbers: list[int]) -> None:
    """No two of these replicas decided different things, and all have the same history in the end."""
    decided: dict[int, set[bytes]] = {}
    for number in numbers:
        for at, slot in group.core(number).log.slots.items():
            if slot.decided is not None:
                decided.setdefault(at, set()).add(slot.decided)
    assert all(len(digests) == 1 for digests in decided.values())
    assert len({total_of(group.services[number]) for number in numbers}) == 1


def end_without_liar(group: Group, frame: bytes) -> int:
    """Everybody but replica 0 is heard again, and one more request comes: all three agree, and this is their total."""
    group.reaches = lambda sender, receiver, message: True
    group.submit(frame, 1, 2, 3)
    group.advance(30_000)
    agree(group, [1, 2, 3])
    return total_of(group.services[1])


def view_changes(group: Group, view: int) -> dict[int, ViewChange]:
    return {s: m for s, m in group.sent if isinstance(m, ViewChange) and m.view == view}


def test_two_valid_new_views_and_two_proposals_for_one_number() -> None:
    """The primary of view 1 sends two NEW-VIEWs that both hold: one chose number 2, by the other it is free; there it
    proposes something else for it, and votes for both. View 2 has to keep what committed, if anything did."""
    group = Group(4, QUIET)
    session = group.open_session()
    a, b = group.request((b"add 1",), session, 1), group.request((b"add 10",), session, 1)
    # In view 0 number 2 prepares at replica 3 alone.
    group.reaches = lambda sender, receiver, message: (
        isinstance(message, PrePrepare) or (isinstance(message, Prepare) and receiver == 3)
    )
    group.submit(a, 0)
    group.reaches = lambda sender, receiver, message: isinstance(message, ViewChange)
    group.submit(a)
    group.stopped.add(1)
    group.advance(1500)
    said = view_changes(group, 1)
    empty = ViewChange(1, 0, said[0].checkpoints, (), (), 1, 0)
    said[1] = empty
    quorums, window = quorums_of(4), group.core(0).log.window

    def new_view(*senders: int) -> NewView:
        choice = compute_new_view([said[s] for s in senders], quorums, window)
        assert isinstance(choice, Choice), choice
        frames = tuple(group.authenticators[s].seal(said[s]) for s in senders)
        return NewView(1, frames, choice.checkpoint, choice.chosen, 1, 0)

    keeps, drops = new_view(0, 2, 3), new_view(0, 1, 2)
    assert keeps.chosen[-1].sequence_number == 2
    assert drops.chosen[-1].sequence_number < 2
    group.reaches = lambda sender, receiver, message: isinstance(message, Prepare | Commit)
    group.say(1, keeps, 3)
    group.say(1, drops, 0, 2)
    other = batch_of(group, b)
    group.say(1, PrePrepare(1, 2, other.digest, 1), 0, 2, attachments=(other.data,))
    for digest, receivers in ((other.digest, (0, 2)), (keeps.chosen[-1].digest, (3,))):
        group.say(1, Commit(1, 2, digest, 1), *receivers)
    assert total_of(group.services[0]) == 10
    group.reaches = lambda sender, receiver, message: 1 not in (sender, receiver)
    group.advance(1500)
    group.submit(group.request((b"add 100",), session, 2), 0, 2, 3)
    group.advance(20_000)
    agree(group, [0, 2, 3])
    assert total_of(group.services[3]) == 110


def test_what_a_client_believed_tentatively_survives_a_primary_that_forgets_it() -> None:
    """A quorum of tentative replies of view 0; nothing commits. The next primary lies about its P and Q."""
    group = Group(4, QUIET)
    session = group.open_session()
    group.reaches = lambda sender, receiver, message: not isinstance(message, Commit | Decided)
    group.submit(group.request((b"add 5",), session, 1), 0)
    votes = Votes(quorums_of(4), True)
    for _, reply in group.replies:
        if reply.session == session:
            votes.take(reply)
    believed = votes.certified()
    assert believed is not None
    assert believed.results == (b"5",)
    group.stopped.add(1)  # it leads view 1, and says that it knows nothing
    group.reaches = lambda sender, receiver, message: isinstance(message, ViewChange)
    group.submit(group.request((b"add 1",), session, 2), 0, 2, 3)
    group.advance(1500)
    said = view_changes(group, 1)
    said[1] = ViewChange(1, 0, said[2].checkpoints, (), (), 1, 0)
    for senders in ((0, 1, 2, 3), (0, 1, 2), (0, 1, 3), (1, 2, 3), (0, 2, 3)):
        choice = compute_new_view([said[s] for s in senders], quorums_of(4), group.core(2).log.window)
        assert not isinstance(choice, Choice) or choice.covered >= 2
    group.reaches = lambda sender, receiver, message: True
    group.advance(20_000)
    agree(group, [0, 2, 3])
    assert total_of(group.services[2]) == 6


def test_an_old_proposal_with_a_forged_higher_view_does_not_beat_what_committed() -> None:
    """X was proposed to two backups in view 0; Y committed in view 1 at one replica. In view 2 a liar claims that X
    prepared in view 1, and has it in Q."""
    group = Group(4, QUIET)
    session = group.open_session()
    x = batch_of(group)
    group.reaches = lambda sender, receiver, message: False
    group.say(0, PrePrepare(0, 2, x.digest, 0), 1, 2, attachments=(x.data,))
    group.stopped.add(0)
    y = group.request((b"add 10",), session, 1)
    group.submit(y, 1, 2, 3)

    def only_3_learns_of_commits(sender: int, receiver: int, message: Message) -> bool:
        is_old = isinstance(message, Prepare) and message.view == 0
        return not is_old and (receiver == 3 or not isinstance(message, Commit | Decided))

    group.reaches = only_3_learns_of_commits
    group.advance(1100)
    assert group.core(3).view == 1
    assert total_of(group.services[3]) == 10
    committed = group.core(3).log.slots[2].decided
    group.reaches = lambda sender, receiver, message: isinstance(message, ViewChange)
    group.advance(6000)
    said = view_changes(group, 2)
    assert committed is not None
    assert set(said) >= {1, 2, 3}
    liar = ViewChange(
        2, 0, said[1].checkpoints, (PreparedClaim(2, x.digest, 1, ()),), (PrePreparedClaim(2, x.digest, 1),), 0, 0
    )
    for senders in ((1, 2), (1, 3), (2, 3), (1, 2, 3)):
        choice = compute_new_view([liar, *(said[s] for s in senders)], quorums_of(4), group.core(1).log.window)
        if isinstance(choice, Choice):
            assert {one.sequence_number: one.digest for one in choice.chosen}[2] == committed
    assert end_without_liar(group, group.request((b"add 100",), session, 2)) == 110


def test_what_committed_at_one_replica_survives_restarts_of_the_others_and_a_lying_primary() -> None:
    """Commit at 3 alone; 1 and 2 crash and come back; the liar 0 says it knows nothing."""
    group = Group(4, QUIET)
    session = group.open_session()
    group.reaches = lambda sender, receiver, message: not isinstance(message, Commit) or receiver == 3
    group.submit(group.request((b"add 7",), session, 1), 0)
    assert group.core(3).last_executed == 2
    group.stopped.add(0)
    group.reaches = lambda sender, receiver, message: isinstance(message, ViewChange) and 3 not in (sender, receiver)
    group.restart(1)
    group.restart(2)
    group.submit(group.request((b"add 70",), session, 2), 1, 2)
    group.advance(2500)
    liar = ViewChange(1, 0, view_changes(group, 1)[1].checkpoints, (), (), 0, 0)
    group.say(0, liar, 1, 2)
    group.advance(3000)
    assert end_without_liar(group, group.request((b"add 70",), session, 2)) == 77


def test_one_request_under_two_numbers_across_a_view_change_is_executed_once() -> None:
    """A liar orders a request at 2 and at 3; 3 commits first, at one replica; the next view begins in between."""
    group = Group(4, QUIET)
    session = group.open_session()
    frame = group.request((b"add 3",), session, 1)
    first, second = batch_of(group, frame), batch_of(group, frame, ahead=1)
    group.reaches = lambda sender, receiver, message: not isinstance(message, Commit)
    group.say(0, PrePrepare(0, 3, second.digest, 0), attachments=(second.data,))
    group.say(0, PrePrepare(0, 2, first.digest, 0), attachments=(first.data,))
    group.stopped.add(0)
    group.reaches = lambda sender, receiver, message: True
    group.submit(frame, 1, 2, 3)
    group.submit(group.request((b"add 30",), session, 2), 1, 2, 3)
    group.advance(20_000)
    agree(group, [1, 2, 3])
    assert total_of(group.services[1]) == 33


def test_tentative_replies_of_two_views_and_a_liar_are_no_answer() -> None:
    """Facts 3.2: two batches, each prepared at one correct replica in a view of its own, and one liar."""
    votes = Votes(quorums_of(4), True)
    one = Reply(0, b"c" * 32, 1, 1, 0, (b"5",), 1, True)
    votes.take(one)
    votes.take(replace(one, view=1, replica=2))
    for view in (0, 1):
        votes.take(replace(one, view=view, replica=3))
        assert votes.certified() is None


def test_a_proposal_of_the_view_that_was_left_does_not_count_in_the_next() -> None:
    """0 proposes X to 1 and 2 and goes on voting for it while they move to view 1, where 1 proposes Y."""
    group = Group(4, QUIET)
    session = group.open_session()
    x = batch_of(group, group.request((b"add 1",), session, 1))

    def bad(sender: int, receiver: int, message: Message) -> bool:
        return isinstance(message, ViewChange | NewView) or getattr(message, "view", 1) > 0

    group.reaches = bad
    group.say(0, PrePrepare(0, 2, x.digest, 0), 1, 2, attachments=(x.data,))
    group.stopped.add(0)
    group.submit(group.request((b"add 10",), session, 1), 1, 2, 3)
    for _ in range(40):
        group.advance(100)
        for message in (Prepare(0, 2, x.digest, 3), Commit(0, 2, x.digest, 0)):
            group.say(message.replica, message, 1, 2)
    group.advance(10_000)
    agree(group, [1, 2, 3])
    assert total_of(group.services[1]) in (1, 10)


def test_fetch_3_a_batch_that_was_not_proposed_here_is_fetched_from_who_says_that_it_is_decided() -> None:
    group = Group()
    group.stopped = {0, 1, 2}
    for sender in (1, 2):
        group.say(sender, Decided((Chosen(1, b"d" * 32),), sender), 3)
    assert likely_holder(group.core(3), (b"d" * 32,)) == 1


def test_fetch_3_a_primary_that_leaves_one_out_and_answers_nobody_does_not_slow_a_client_down() -> None:
    """Two replies are no quorum. The third comes late, as its replica learns of each batch by STATUS, but soon."""
    group = Group()
    session = group.open_session()
    group.reaches = lambda sender, receiver, message: (
        receiver != 3 or (sender != 0 and not isinstance(message, PrePrepare))
    )
    took = []
    for timestamp in range(1, 61):
        began, votes = group.now, Votes(quorums_of(4), True)
        group.replies.clear()
        frame = group.request((b"add 1",), session, timestamp)
        group.submit(frame, group.core(1).primary)
        while votes.certified() is None:
            group.advance(10)
            if (group.now - began) % 250_000 == 0:
                group.submit(frame)
            for sender, reply in group.replies:
                if sender != 0 and reply.timestamp == timestamp:
                    votes.take(reply)
        took.append((group.now - began) // 1000)
    assert max(took) <= 100
