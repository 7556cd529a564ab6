"""DISK-7: a replay gives the results that clients were told, or the replica stops."""

from __future__ import annotations

import pytest

from quorate.config import Settings
from quorate.core.replay import Replay, ring_bytes
from quorate.core.replica import Replica
from quorate.messages.protocol import Commit
from quorate.persistence.memory import MemoryJournal
from support.core.compiled import BOTH_RULES
from support.core.group import Group, KeptCounter, total_of

SETTINGS = Settings(checkpoint_interval=8)
ALL = range(4)


class Greedy(KeptCounter):
    """The counter after an edit."""

    def execute(self, operation, context):
        return super().execute(b"add 9" if operation == b"add 10" else operation, context)


class Noting(Group):
    """A group whose replicas note their results, and can start again with other code. It stays below its first
    checkpoint until they have."""

    def __init__(self, rules):
        super().__init__(settings=SETTINGS, rules=rules)
        self.rules = rules
        self.rings = [bytearray(ring_bytes(SETTINGS.window)) for _ in ALL]
        for number in ALL:
            self.core(number).replay = Replay(memoryview(self.rings[number]))
        self.session, self.timestamp = self.open_session(), 0

    def add(self, *amounts):
        for amount in amounts:
            self.timestamp += 1
            self.submit(self.request((b"add %d" % amount,), self.session, self.timestamp))

    def start_with(self, service, *numbers):
        self.replies.clear()
        for number in numbers:
            self.services[number] = service(self.kept[number])
            records = MemoryJournal(self.records[number]).records()
            life = (number, self.configuration, self.services[number], self.authenticators[number], records)
            self.replicas[number] = self.rules(*life)
            self.core(number).replay = Replay(memoryview(self.rings[number]), lambda at: f"The cause at {at}")
        self.advance(300)

    def troubles(self):
        return [replica.report().service_trouble for replica in self.replicas]


@BOTH_RULES
def test_disk_7_if_all_differ_nothing_is_answered_until_the_old_code_is_back(rules) -> None:
    group = Noting(rules)
    group.add(1, 10, 100)

    group.start_with(Greedy, *ALL)
    group.add(1000)
    group.read()
    group.advance(3000)

    assert all("batch 3 has other results" in text and "The cause at 3" in text for text in group.troubles())
    assert max(reply.timestamp for _, reply in group.replies) == 1
    assert all(answer.answers == (None,) for answer in group.answers)
    assert [replica.report().view for replica in group.replicas] == [0] * 4

    group.start_with(KeptCounter, *ALL)

    assert group.troubles() == [None] * 4
    assert [total_of(service) for service in group.services] == [1111] * 4


@BOTH_RULES
def test_disk_7_a_replica_that_differs_alone_fetches_the_state(rules) -> None:
    group = Noting(rules)
    group.add(1, 10, 100)

    group.start_with(Greedy, 2)
    assert [text is not None for text in group.troubles()] == [False, False, True, False]
    group.add(*[1] * 5)
    group.advance(3000)

    assert group.troubles() == [None] * 4
    assert [total_of(service) for service in group.services] == [116] * 4


@BOTH_RULES
def test_disk_7_a_batch_that_was_only_answered_tentatively_is_checked(rules) -> None:
    group = Noting(rules)
    group.reaches = lambda sender, receiver, message: not isinstance(message, Commit)
    group.add(10)
    assert [reply.is_tentative for _, reply in group.replies[-4:]] == [True] * 4

    group.reaches = lambda sender, receiver, message: True
    group.start_with(Greedy, *ALL)

    assert all("batch 2 has other results" in text for text in group.troubles())
    assert not [reply for _, reply in group.replies if reply.session]


def test_the_note_of_another_batch_with_that_number_raises_no_alarm() -> None:
    """As after a tentative execution that a view change has undone."""
    other, group = Noting(Replica), Noting(Replica)
    other.add(5)
    group.add(6)
    group.rings = other.rings

    group.start_with(KeptCounter, *ALL)

    assert group.troubles() == [None] * 4
    assert [total_of(service) for service in group.services] == [6] * 4


@pytest.mark.parametrize("place", [0, 8, 24, 28])
def test_a_damaged_note_raises_no_alarm(place) -> None:
    group = Noting(Replica)
    group.add(1)
    group.rings[0][2 * 32 + place] ^= 1

    group.start_with(KeptCounter, 0)

    assert group.troubles() == [None] * 4


@BOTH_RULES
def test_both_cores_write_the_same_notes_all_around_the_ring(rules) -> None:
    groups = Noting(Replica), Noting(rules)
    for group in groups:
        group.add(*range(40))
        group.submit(group.request((b"get",) * 3000 + (b"nonsense",), group.session, 99))

    assert groups[0].rings == groups[1].rings
    assert Replay(memoryview(groups[1].rings[0])).until == 42
