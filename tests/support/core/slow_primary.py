"""Groups with a slow primary."""

from __future__ import annotations

from collections import deque

from msgspec.structs import replace

from quorate.config import Settings
from quorate.core.state import GAPS
from quorate.messages.protocol import Batches, Message, PrePrepare
from support.core.group import Group

MILLISECOND = 1000
SETTINGS = Settings(tentative_execution=False, view_change_timeout_max_ms=12_000)
WHILE = SETTINGS.view_change_timeout_max_ms * MILLISECOND
"""How long what others have shown protects a slow primary."""


class Slow:
    """A group whose primaries propose late."""

    def __init__(self, settings: Settings = SETTINGS, replica_count: int = 4, rules=None) -> None:
        self.group = Group(replica_count, settings, rules=rules)
        self.sessions = [self.group.open_session(client, timestamp=1 + client) for client in range(2)]
        self.timestamp = 0
        self.stands_still = False
        self.held: list[tuple[int, int, Message, bytes]] = []
        self.group.reaches = self.reaches

    def reaches(self, sender: int, receiver: int, message: Message) -> bool:
        if not isinstance(message, PrePrepare):
            return True
        batch = self.group.core(sender).log.batch(message.digest)
        assert batch is not None
        self.held.append((sender, receiver, message, batch.data))
        return False

    def ask(self, delay: int, *receivers: int, client: int = 0, operation: bytes = b"add 1") -> None:
        """One request, to all by default; what the primary proposes arrives after so many milliseconds."""
        self.timestamp += 1
        self.group.submit(self.group.request((operation,), self.sessions[client], self.timestamp, client), *receivers)
        self.wait(delay)
        held, self.held = self.held, []
        for sender, receiver, message, data in held:
            self.group.say(sender, message, receiver, attachments=(data,), run=False)
        self.group.run()

    def wait(self, milliseconds: int) -> None:
        """Let time pass. No STATUS timer is late afterwards, unless the machine `stands_still`."""
        self.group.now += milliseconds * MILLISECOND
        self.group.wall += milliseconds * MILLISECOND
        for replica in () if self.stands_still else self.group.replicas:
            timers = replica.core.timers
            timers.status_due = max(timers.status_due, self.group.now)

    @property
    def views(self) -> set[int]:
        return {replica.report().view for replica in self.group.replicas}


class Fetched:
    """An honest client's samples share batches with what a faulty one sent to the primary alone; what the primary
    answers to those who fetch it is lost for so many milliseconds from its proposal on. They wait for longer before
    they ask than a gap may be."""

    def __init__(self) -> None:
        self.group = Group(4, replace(SETTINGS, status_interval_ms=300))
        self.faulty = self.group.open_session()
        self.honest = self.group.open_session(client=1, timestamp=2)
        self.timestamp = 0

    def ask(self, lost: int) -> None:
        group, primary = self.group, self.group.replicas[0]
        self.timestamp += 1
        large = group.request((b"add 1" + b" " * 2000,), self.faulty, self.timestamp)
        sample = group.request((b"add 1",), self.honest, self.timestamp, client=1)
        primary.core.unreached.clear()
        for frame in (large, sample):
            primary.receive(group.authenticators[0].open(frame), group.now, group.wall)
        group.submit(sample, 1, 2, 3)
        group.reaches = lambda sender, receiver, message: not isinstance(message, Batches)
        group.settle(0)
        group.advance(lost)
        group.reaches = lambda sender, receiver, message: True
        group.advance(600)

    @property
    def views(self) -> set[int]:
        return {replica.report().view for replica in self.group.replicas}


def core_with(gaps: dict[bytes, int], agreement: int) -> Group:
    group = Group(4, SETTINGS)
    known = group.core(2).pace
    known.gaps = {client: deque([gap] * GAPS, maxlen=GAPS) for client, gap in gaps.items()}
    known.agreements = deque([agreement] * GAPS, maxlen=GAPS)
    return group
