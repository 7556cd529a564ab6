"""Primaries that leave out some backups."""

from __future__ import annotations

from collections import deque

from quorate.config import Settings
from quorate.core.context import Core
from quorate.core.log import open_batch
from quorate.core.suspicion import unequal_primary
from quorate.messages.codec import encode_batch
from quorate.messages.protocol import Batch, Message, PrePrepare, Status
from support.core.group import Group

MILLISECOND = 1000
SETTINGS = Settings(tentative_execution=False, view_change_timeout_max_ms=12_000)
TIMEOUT = SETTINGS.view_change_timeout_ms
STATUS_INTERVAL = SETTINGS.status_interval_ms
UNHEARD = "what the primary proposes to others does not reach this replica"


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


class Omitting:
    """A group whose primary's PRE-PREPAREs do not reach some backups, though they reach others."""

    def __init__(self, replica_count: int = 4) -> None:
        self.group = Group(replica_count, SETTINGS)
        self.session = self.group.open_session()
        self.timestamp = 0
        self.omitted: set[int] = set()
        self.group.reaches = self.reaches

    def reaches(self, sender: int, receiver: int, message: Message) -> bool:
        return not (isinstance(message, PrePrepare) and receiver in self.omitted)

    def ask(self, *omitted: int) -> None:
        """One request to the primary. Its proposal does not reach these."""
        self.timestamp += 1
        self.omitted = set(omitted)
        primary = self.group.core(0).primary
        self.group.submit(self.group.request((b"add 1",), self.session, self.timestamp), primary)

    def wait(self, milliseconds: int) -> None:
        """For so long whoever lacks something says so, and is sent nothing; then it is."""
        reaches, self.group.reaches = self.group.reaches, lambda sender, receiver, message: isinstance(message, Status)
        self.group.advance(milliseconds)
        self.group.reaches = reaches
        self.omitted = set()
        self.group.advance(2 * STATUS_INTERVAL)

    def leave_out(self, *backups: int, milliseconds: int) -> None:
        """A request for each of these, whose proposal does not reach it; then all wait."""
        for backup in backups:
            self.ask(backup)
        self.wait(milliseconds)


def view_after_one_long_trouble() -> int:
    omitting = Omitting()
    core = omitting.group.core(3)
    for _ in range(5):
        core.reach.lacking[2] = deque([omitting.group.now] * unequal_primary.LACKS)
        omitting.leave_out(3, milliseconds=TIMEOUT // 5)
        assert core.last_executed == 1 + omitting.timestamp
    return core.view


def core_that_has_waited(*left: int) -> Core:
    """Replica 3, for which it was too long already, and which has left these primaries for that just now."""
    core = Group(4, SETTINGS).core(3)
    core.now = 100_000_000
    core.reach.waited = TIMEOUT * MILLISECOND
    core.reach.counted_until = core.now - TIMEOUT * MILLISECOND
    core.reach.left = dict.fromkeys(left, core.now - 1000)
    return core


def leaves(core: Core) -> bool:
    """Whether it leaves the primary when it has waited once more, and another one lacks proposals too."""
    core.reach.lacking = {1: deque([core.now] * unequal_primary.LACKS)}
    unequal_primary.end_wait(core, core.now - TIMEOUT * MILLISECOND)
    return core.reach.is_unheard
