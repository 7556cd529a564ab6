"""Tentative execution (OSDI'99 5.1; facts 3.2)."""

from __future__ import annotations

import pytest

from quorate.config import Settings
from quorate.core import view_change
from quorate.core.effects import Persist, SendReply
from quorate.core.estimates import length_of
from quorate.core.links import Link
from quorate.core.log import open_batch
from quorate.core.normal_case import SPACED_BATCHES_MAX, can_wait
from quorate.core.replica import Replica
from quorate.messages.codec import encode_batch
from quorate.messages.protocol import (
    Batch,
    Batches,
    Chosen,
    Commit,
    Decided,
    FetchState,
    Message,
    Prepare,
    PrePrepare,
    Reply,
)
from quorate.messages.records import PreparedRecord
from support.core.compiled import BOTH_RULES
from support.core.group import Group, total_of

SMALL = Settings(checkpoint_interval=4)


def only_prepared(sender: int, receiver: int, message: Message) -> bool:
    """What is said, but for COMMITs and what is decided."""
    return not isinstance(message, Commit | Decided)


def totals(group: Group) -> list[int]:
    return [total_of(service) for service in group.services]


def replies_to(group: Group, timestamp: int) -> list[Reply]:
    return [reply for _, reply in group.replies if reply.session and reply.timestamp == timestamp]


def prepared_group(settings: Settings = SMALL) -> tuple[Group, int]:
    """A group in which `add 5` is executed tentatively everywhere, as number 2, and no COMMIT arrives."""
    group = Group(4, settings)
    session = group.open_session()
    group.reaches = only_prepared
    group.submit(group.request((b"add 5",), session, 1), 0)
    return group, session


def test_tent_1_what_is_prepared_is_executed_and_answered() -> None:
    """5.1: "replicas execute requests tentatively. A replica executes ... as soon as it has received 2f matching
    prepares and the pre-prepare, its state reflects the execution of all requests with lower sequence number, and
    these requests are all known to have committed"."""
    group, _ = prepared_group()

    assert totals(group) == [5, 5, 5, 5]
    assert [(reply.results, reply.is_tentative, reply.view) for reply in replies_to(group, 1)] == [
        ((b"5",), True, 0)
    ] * 4
    assert [group.core(number).last_executed for number in range(4)] == [1] * 4


def test_tent_1_when_it_commits_it_is_not_executed_again_nor_answered_again() -> None:
    group, _ = prepared_group()

    group.reaches = lambda sender, receiver, message: True
    group.advance(500)

    assert totals(group) == [5, 5, 5, 5]
    assert [group.core(number).last_executed for number in range(4)] == [2] * 4
    assert len(replies_to(group, 1)) == 4


def test_tent_1_it_can_be_switched_off() -> None:
    group, _ = prepared_group(Settings(checkpoint_interval=4, tentative_execution=False))

    assert totals(group) == [0, 0, 0, 0]
    assert not replies_to(group, 1)


def test_tent_1_an_answer_to_a_repeated_request_says_that_it_is_tentative() -> None:
    """And in which view it was prepared, though the replica may have left that."""
    group, session = prepared_group()
    group.replies.clear()

    group.advance(2000)
    assert group.core(2).view > 0
    group.receive(2, group.request((b"add 5",), session, 1, is_signed=True))

    assert {(reply.view, reply.is_tentative) for _, reply in group.replies} == {(0, True)}
    group.reaches = lambda sender, receiver, message: True
    group.advance(2000)
    group.replies.clear()
    group.receive(2, group.request((b"add 5",), session, 1, is_signed=True))
    assert [reply.is_tentative for _, reply in group.replies] == [False]


def test_tent_1_the_prepared_certificate_is_on_disk_before_the_reply_leaves() -> None:
    """2f + 1 tentative replies are as good as a commit only while P outlives a crash (DISK-1)."""
    group = Group(4, SMALL)
    session = group.open_session()
    frame = group.request((b"add 5",), session, 1)
    effects = []
    settle = Replica.settle

    def watch(replica: Replica, now: int, wall: int) -> list[object]:
        done = settle(replica, now, wall)
        if replica is group.replicas[1]:
            effects.extend(done)
        return list(done)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Replica, "settle", watch)
        group.submit(frame, 0)

    kept = next(at for at, one in enumerate(effects) if isinstance(one, Persist) and type(one.record) is PreparedRecord)
    told = next(at for at, one in enumerate(effects) if isinstance(one, SendReply))
    assert effects[told].message.is_tentative
    assert kept < told


def chained_group(rules=None) -> tuple[Group, int]:
    """Replica 3 alone has prepared and executed the numbers 2 to 4."""
    group = Group(4, Settings(batches_in_flight=4), rules=rules)
    session = group.open_session()
    group.reaches = lambda sender, receiver, message: isinstance(message, PrePrepare) or receiver == 3
    for timestamp in (1, 2, 3):
        group.submit(group.request((b"add 10",), session, timestamp), 0)
    assert totals(group) == [0, 0, 0, 30]
    return group, session


def go_on_without_3(group: Group) -> None:
    """The others begin a view that knows nothing of the chain."""
    group.reaches = lambda sender, receiver, message: (
        3 not in (sender, receiver) and not (isinstance(message, Prepare | Commit) and message.view == 0)
    )
    group.advance(5000)


@BOTH_RULES
def test_tent_1_batches_of_one_view_form_a_chain(rules) -> None:
    group, _ = chained_group(rules)
    said = [(reply.results, reply.is_tentative) for _, reply in group.replies if reply.session]
    assert said == [((b"%d" % total,), True) for total in (10, 20, 30)]

    group.reaches = lambda sender, receiver, message: True
    group.advance(500)

    assert (totals(group), group.core(3).last_executed, group.core(3).tentative) == ([30] * 4, 4, [])
    assert not any(trace.event == "tentative-undone" for trace in group.traces[3])


@BOTH_RULES
def test_tent_1_a_chain_does_not_go_on_in_another_view(rules) -> None:
    """A quorum of replies of the new view would vouch for batches of the old one, which need not commit."""
    group = Group(4, Settings(batches_in_flight=4), rules=rules)
    session = group.open_session()
    group.reaches = only_prepared
    group.submit(group.request((b"add 5",), session, 1), 0)
    group.advance(1500)
    group.submit(group.request((b"add 2",), session, 2))
    assert [(core.view, core.log.slots[3].phase.name) for core in map(group.core, range(4))] == [(1, "PREPARED")] * 4

    assert not replies_to(group, 2)


@BOTH_RULES
def test_tent_3_a_whole_chain_is_undone(rules) -> None:
    group, _ = chained_group(rules)
    go_on_without_3(group)
    group.reaches = lambda sender, receiver, message: True
    group.advance(3000)

    assert [trace.details["batches"] for trace in group.traces[3] if trace.event == "tentative-undone"] == [3]
    assert totals(group) == [10] * 4


@BOTH_RULES
@pytest.mark.parametrize(("round_trip", "batches"), [(14_000, 2), (80_000, 2 + SPACED_BATCHES_MAX)])
def test_link_12_on_long_links_the_primary_proposes_at_even_intervals(rules, round_trip, batches) -> None:
    """Replica 1 may lie about its link, so the next one counts."""
    group = Group(4, Settings(batches_in_flight=2), rules=rules)
    session = group.open_session()
    links = group.core(0).links
    for peer, took in (1, 500_000), (2, round_trip), (3, 1000):
        links.opened[peer] = link = Link(1_000_000)
        link.fastest = [took] * 3
    links.reconsider(1)
    group.reaches = lambda sender, receiver, message: False
    proposed = []
    for timestamp in range(1, 40):
        group.submit(group.request((b"add 1",), session, timestamp), 0)
        proposed.append(group.core(0).next_sequence_number - 2)
        if timestamp > 2:
            group.advance(10)
    assert proposed[:5] == [min(count, batches) for count in (1, 2, 2, 3, 4)]
    assert proposed[-1] == batches


@BOTH_RULES
def test_link_12_no_further_batches_are_proposed_while_a_peer_catches_up(rules) -> None:
    """A distant one fetches 64 batches in each of its round trips, and would never draw level."""
    group = Group(4, Settings(batches_in_flight=2), rules=rules)
    session = group.open_session()
    group.core(0).links.spacing = 10_000
    group.say(3, FetchState(0, (), 3), 0)
    group.reaches = lambda sender, receiver, message: False
    for timestamp in range(1, 10):
        group.submit(group.request((b"add 1",), session, timestamp), 0)
        group.advance(10)
    assert group.core(0).log.highest_proposed == 1 + 2


@pytest.mark.parametrize(
    ("fastest", "length"),
    [([], None), ([300], 300), ([80_000], None), ([24_000, 40_000, 474_000], None), ([80_000] * 3, 80_000)],
)
def test_link_12_the_scattered_delays_of_a_busy_peer_make_no_link_long(fastest, length) -> None:
    assert length_of(fastest) == length


def test_tent_2_what_changes_the_core_for_good_is_not_executed_tentatively() -> None:
    """The opening of a session, and whatever a checkpoint follows: that is taken of what has committed."""
    group = Group(4, SMALL)
    group.reaches = only_prepared
    group.submit(group.request((), 0, 1), 0)
    assert not group.replies

    group = Group(4, SMALL)
    session = group.open_session()
    group.submit(group.request((b"add 1",), session, 1), 0)
    group.submit(group.request((b"add 1",), session, 2), 0)
    group.reaches = only_prepared
    group.submit(group.request((b"add 1",), session, 3), 0)
    assert {core.last_executed for core in map(group.core, range(4))} == {3}
    assert all(group.core(number).log.slots[4].phase.name == "PREPARED" for number in range(4))
    assert totals(group) == [2, 2, 2, 2]
    assert not replies_to(group, 3)


def test_tent_3_it_stands_when_a_new_view_keeps_its_digest() -> None:
    """The new view goes through the phases again for it. Who answered in the old view then answers anew: tentative
    replies of two views are no certificate together."""
    group, _ = prepared_group()
    group.advance(1500)
    assert {group.core(number).view for number in range(4)} != {0}
    assert totals(group) == [5, 5, 5, 5]

    group.reaches = lambda sender, receiver, message: True
    group.advance(3000)

    assert totals(group) == [5, 5, 5, 5]
    assert {group.core(number).last_executed for number in range(4)} == {2}
    assert not any(trace.event == "tentative-undone" for traces in group.traces for trace in traces)
    assert {number for number, reply in group.replies if reply.session and not reply.is_tentative} == {0, 1, 2, 3}


def deceive(group: Group, session: int) -> None:
    """The primary and another liar let replica 1 prepare, as number 2, what nobody else has."""
    core = group.core(1)
    data = encode_batch(Batch(group.wall, (group.request((b"add 100",), session, 1),)))
    digest = open_batch(data).digest
    group.reaches = lambda sender, receiver, message: False
    group.say(0, PrePrepare(0, 2, digest, 0), 1, attachments=(data,))
    group.say(2, Prepare(0, 2, digest, 2), 1)
    assert core.tentative
    assert total_of(group.services[1]) == 100 + sum(totals(group)[3:])


def test_tent_3_it_is_undone_when_another_digest_is_decided() -> None:
    """5.1: "if a view change occurs ... the replica reverts its state to the last stable checkpoint in the new-view
    message or to its last checkpointed state, whichever has the larger sequence number". Here that is done when it is
    certain that it has to be, and what has committed since that checkpoint is executed again at once."""
    group = Group(4, SMALL)
    session = group.open_session()
    deceive(group, session)
    before = len(group.replies)

    data = encode_batch(Batch(group.wall + 1, (group.request((b"add 7",), session, 2),)))
    digest = open_batch(data).digest
    group.say(2, Decided((Chosen(2, digest),), 2), 1)
    group.say(3, Decided((Chosen(2, digest),), 3), 1)
    group.say(3, Batches(3), 1, attachments=(data,))

    core = group.core(1)
    assert core.last_executed == 2
    assert not core.tentative
    assert total_of(group.services[1]) == 7
    assert any(trace.event == "tentative-undone" for trace in group.traces[1])
    later = [(reply.timestamp, reply.results, reply.is_tentative) for _, reply in group.replies[before:]]
    assert later == [(2, (b"7",), False)]


def test_tent_3_nothing_is_left_of_what_is_undone() -> None:
    """Not in the service, nor in the tables: the next checkpoint is that of a replica that never was deceived."""
    group = Group(4, SMALL)
    session = group.open_session()
    deceive(group, session)
    row = group.core(1).tables.session(group.clients[0].client_id, session)
    assert row is not None
    assert row.timestamp == 1

    frames = [group.request((b"add %d" % number,), session, number) for number in (2, 3, 4)]
    batches = [encode_batch(Batch(group.wall + number, (frame,))) for number, frame in enumerate(frames)]
    chosen = tuple(Chosen(2 + place, open_batch(data).digest) for place, data in enumerate(batches))
    for receiver in (1, 3):
        for sender in (0, 2):
            group.say(sender, Decided(chosen, sender), receiver)
        for data in batches:
            group.say(2, Batches(2), receiver, attachments=(data,))

    assert group.core(1).last_executed == group.core(3).last_executed == 4
    assert group.core(1).checkpoints.held[4].digest == group.core(3).checkpoints.held[4].digest
    assert total_of(group.services[1]) == 2 + 3 + 4


def test_tent_3_it_is_undone_before_a_state_is_fetched() -> None:
    """What is fetched is compared with a checkpoint of what has committed here."""
    group = Group(4, SMALL)
    session = group.open_session()
    deceive(group, session)
    group.stopped = {0}  # the liar
    group.reaches = lambda sender, receiver, message: 1 not in (sender, receiver)
    group.advance(3000)
    group.restart(0)
    for timestamp in range(2, 24):
        group.submit(group.request((b"add 1",), session, timestamp), 0, 2, 3)
    assert group.core(3).log.low_watermark > 2 + SMALL.window
    group.reaches = lambda sender, receiver, message: True
    group.advance(8000)

    assert any(trace.event == "state-fetched" for trace in group.traces[1])
    assert total_of(group.services[1]) == 22
    assert group.core(1).last_executed == group.core(3).last_executed


def commits_of(group: Group, number: int) -> list[int]:
    """Whose COMMITs for a sequence number have left."""
    return [
        sender for sender, message in group.sent if isinstance(message, Commit) and message.sequence_number == number
    ]


def test_com_3_a_commit_travels_with_the_next_vote() -> None:
    """Facts 3.6: "COMMITs ride on later PRE-PREPARE/PREPAREs; only sensible together with tentative execution"."""
    group = Group(4, SMALL, holds_commits=True)
    session = group.open_session()
    group.submit(group.request((b"add 1",), session, 1), 0)
    assert totals(group) == [1] * 4
    assert commits_of(group, 2) == []

    group.submit(group.request((b"add 1",), session, 2), 0)

    assert sorted(commits_of(group, 2)) == [0, 1, 2, 3]
    assert [group.core(number).last_executed for number in range(4)] == [2] * 4
    kinds = [type(message).__name__ for sender, message in group.sent if sender == 1]
    assert kinds[-2:] == ["Prepare", "Commit"]


def test_com_3_it_does_not_wait_for_long() -> None:
    group = Group(4, SMALL, holds_commits=True)
    session = group.open_session()
    group.submit(group.request((b"add 1",), session, 1), 0)

    group.advance(20)

    assert sorted(commits_of(group, 2)) == [0, 1, 2, 3]
    assert [group.core(number).last_executed for number in range(4)] == [2] * 4


def test_com_3_it_does_not_wait_while_others_are_under_way() -> None:
    """It has a later vote to travel with."""
    group = Group(4, SMALL, holds_commits=True)
    session = group.open_session()
    other = group.open_session(client=1, timestamp=2)
    for client, of_client in enumerate((session, other)):
        group.replicas[0].receive(
            group.authenticators[0].open(group.request((b"add 1",), of_client, 1, client)), group.now, group.wall
        )
        group.settle(0)
    group.run()

    assert totals(group) == [2] * 4
    assert sorted(commits_of(group, 3)) == [0, 1, 2, 3]


def test_com_3_only_that_of_the_batch_which_was_answered_waits() -> None:
    """A new view may prepare another batch for the number: nobody has an answer to that yet."""
    group = Group(4, SMALL, holds_commits=True)
    session = group.open_session()
    group.submit(group.request((b"add 1",), session, 1), 0)
    core = group.core(3)
    assert core.tentative
    digest = core.tentative[0].batch.digest

    assert can_wait(core, Commit(0, 2, digest, 3))
    assert not can_wait(core, Commit(1, 2, bytes(32), 3))


def test_com_3_it_leaves_before_its_view_is_left() -> None:
    """What was voted is said; afterwards nobody would listen."""
    group = Group(4, Settings(checkpoint_interval=4, commit_delay_ms=1000), holds_commits=True)
    session = group.open_session()
    group.submit(group.request((b"add 1",), session, 1), 0)
    assert commits_of(group, 2) == []

    view_change.start(group.core(2), 1, "the test says so")
    group.settle(2)

    assert commits_of(group, 2) == [2]
