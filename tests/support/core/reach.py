"""Primaries that leave out some backups."""

from __future__ import annotations

from quorate.config import Settings
from quorate.core import view_change
from quorate.core.log import open_batch
from quorate.messages.codec import encode_batch
from quorate.messages.protocol import Batch, Batches, Decided, Message, Prepare, PrePrepare
from support.core.group import Group

MILLISECOND = 1000
SETTINGS = Settings(tentative_execution=False, view_change_timeout_max_ms=12_000)
TIMEOUT = SETTINGS.view_change_timeout_ms
STATUS_INTERVAL = SETTINGS.status_interval_ms


def proposal(group: Group, sequence_number: int = 1, variant: int = 0) -> tuple[PrePrepare, bytes]:
    """A batch without requests of replica 0, primary of view 0."""
    data = encode_batch(Batch(group.wall + variant, ()))
    return PrePrepare(0, sequence_number, open_batch(data).digest, 0), data


def views(group: Group) -> list[int]:
    return [replica.report().view for replica in group.replicas if replica.core.replica_id not in group.stopped]


def reasons(group: Group, replica: int) -> list[object]:
    """Why a replica left its views."""
    return [trace.details["reason"] for trace in group.traces[replica] if trace.event == "view-change"]


def propose(group: Group, message: PrePrepare, data: bytes, *receivers: int) -> None:
    group.say(0, message, *receivers, attachments=(data,), run=False)


def view_beside_a_leaver() -> int:
    """Replica 3 has left the view, and replica 2 has accepted another batch than replica 1."""
    group = Group(4, SETTINGS)
    view_change.start(group.core(3), 1, "this test")
    group.settle(3)
    group.run()
    (message, data), (other, _) = proposal(group), proposal(group, variant=1)
    propose(group, message, data, 1)
    group.say(2, Prepare(0, 1, other.digest, 2), 1, run=False)
    return group.core(1).view


class Omitting:
    """A group whose primary sends nothing to some backups."""

    def __init__(self, replica_count: int = 4, settings: Settings = SETTINGS, **options) -> None:
        self.group = Group(replica_count, settings, **options)
        self.session = self.group.open_session()
        self.timestamp = 0
        self.omitted: set[int] = set()
        self.group.reaches = self.reaches

    def reaches(self, sender: int, receiver: int, message: Message) -> bool:
        return not (receiver in self.omitted and (sender == 0 or isinstance(message, Decided)))

    def ask(self, *omitted: int) -> None:
        """One request to the primary. These hear neither the primary nor what is decided."""
        self.timestamp += 1
        self.omitted = set(omitted)
        self.group.submit(self.group.request((b"add 1",), self.session, self.timestamp), 0)

    def lag(self, replica: int) -> int:
        return 1 + self.timestamp - self.group.core(replica).last_executed

    def lag_after_waiting(self, *omitted: int) -> int:
        self.ask(*omitted)
        self.group.advance(self.group.core(0).patience // MILLISECOND + 1)
        return max(map(self.lag, omitted))


def vote_after_prepares(*voters: int, settings: Settings = SETTINGS, **options) -> bytes | None:
    """What replica 6 of seven votes for after these have sent it PREPAREs and the batch, but nobody a proposal."""
    group = Group(7, settings, **options)
    message, data = proposal(group)
    for voter in voters:
        group.say(voter, Prepare(0, 1, message.digest, voter), 6)
    group.advance(group.core(6).patience // MILLISECOND)
    group.say(voters[-1], Batches(voters[-1]), 6, attachments=(data,))
    return group.core(6).log.slots[1].digest
