"""Polls the replicas' status, for the commands that change members or settings."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Mapping
from contextlib import suppress
from pathlib import Path
from statistics import median_low
from typing import Any, Final, NamedTuple, TypeVar

import msgspec
from msgspec.structs import astuple

from quorate.admin.connecting import connect
from quorate.client.aio import AsyncClient
from quorate.client.changes import changed_settings, named_replicas, preview
from quorate.config import ClusterConfiguration, Member, Settings
from quorate.core.quorum import quorums_of
from quorate.errors import ConfigurationError, MalformedMessage, RequestFailed, RequestTimeout
from quorate.host.own_command import own_name
from quorate.messages.members import Membership, decode_members
from quorate.messages.report import NORMAL, JoinObstacle
from quorate.monitor.answers import Answer, NoAnswer
from quorate.monitor.disks import is_full
from quorate.monitor.health import assess, may_vote
from quorate.monitor.survey import ask_all

GLANCE_SECONDS: Final = 1.0
"""Status timeout while a change is watched. It is short, so that a dead replica does not slow the polling."""
SURVEY_SECONDS: Final = 2.0
"""Status timeout before a change is planned. A replica that takes longer counts as down."""
_Answer = TypeVar("_Answer")
_OBSTACLES: Final = {
    JoinObstacle.LACKS_VERSION: "waits for members to send a version of the classes: see its log if that lasts",
    JoinObstacle.CANNOT_LOAD_VERSION: "cannot load a version of the classes: install the library that its log names",
    JoinObstacle.READ_ONLY_FOLDER: "cannot replace its cluster.toml: mount its whole folder, writable",
    JoinObstacle.CUT_OFF: "waits for connections to and from the other replicas: check the firewalls if that lasts",
    JoinObstacle.LOST_VOTES: "has lost its storage, and never joins: cancel the change, and prepare a new folder",
}


class AcceptedChange(NamedTuple):
    """A reconfiguration accepted by f + 1 replicas."""

    since: int
    membership: Membership
    unready: list[str]
    border: int


class ClusterStatus:
    """The cluster's status, aggregated from one poll of its replicas."""

    def __init__(self, configuration: ClusterConfiguration, answers: list[Answer | NoAnswer]) -> None:
        self.configuration: Final = configuration
        self.report: Final = assess(configuration, answers)
        self.answers: Final = answers
        self._answers = [answer for answer in answers if not isinstance(answer, NoAnswer)]

    @property
    def has_quorum(self) -> bool:
        """Whether a quorum has answered."""
        return len(self._answers) >= quorums_of(self.configuration.replica_count).quorum

    def require_quorum(self) -> None:
        """Raise RequestFailed unless a quorum has answered. Fewer replicas might all have missed a reconfiguration."""
        if not self.has_quorum:
            raise RequestFailed(
                f"too few replicas answer to determine the cluster's state; `{own_name()} status` says more"
            )

    @property
    def working(self) -> list[str]:
        """The keys of the replicas that vote and can persist a new configuration, the primary first."""
        voting = filter(may_vote, self.report.replicas)
        rows = (row for row in voting if not is_full(row) and row.id not in self.read_only)
        primary = (self.report.view or 0) % self.report.n
        ids = sorted((row.id for row in rows), key=lambda replica_id: (replica_id - primary) % self.report.n)
        return [self.configuration.replicas[replica_id].public_key for replica_id in ids]

    @property
    def read_only(self) -> list[int]:
        """The ids of the replicas that cannot replace their `cluster.toml`."""
        return [replica.id for replica in self.report.replicas if replica.configuration_read_only]

    @property
    def told_settings(self) -> list[Mapping[str, Any]]:
        """The settings of each replica that has answered."""
        return [answer.settings for answer in self._answers]

    @property
    def settings(self) -> Settings:
        """The settings as most replicas report them. Where fewer than f + 1 agree, the client's own value is used."""
        values = msgspec.structs.asdict(self.configuration.settings)
        for name, own in values.items():
            told = (settings.get(name, own) for settings in self.told_settings)
            valid = (value for value in told if type(value) is type(own))  # a faulty replica's 1 would equal True
            [(value, count)] = Counter(valid).most_common(1) or [(own, 0)]
            values[name] = value if count > self.report.f else own
        return msgspec.convert(values, Settings)

    @property
    def change(self) -> AcceptedChange | None:
        """The reconfiguration in progress."""
        told = [answer.change for answer in self._answers if answer.change]
        for one in told:
            alike = [other for other in told if (other.since, other.membership) == (one.since, one.membership)]
            with suppress(ValueError, MalformedMessage):
                if len(alike) > self.report.f:
                    membership = decode_members(bytes.fromhex(one.membership), Membership)
                    return AcceptedChange(one.since, membership, one.unready, one.border)
        return None

    @property
    def newcomer_progress(self) -> list[str]:
        """One line for each newcomer that has reported its progress, as the median of what the replicas have heard."""
        lines = []
        reports = [answer.change.progress for answer in self._answers if answer.change]
        for member in () if (change := self.change) is None else change.membership.replicas:
            heard = [astuple(report[member.public_key]) for report in reports if member.public_key in report]
            if len(heard) > self.report.f:
                number, size = median_low(heard)
                done = f"fetched {size // 10**6:,} MB of checkpoint" if size else "executed up to sequence number"
                lines.append(f"{member.name} has {done} {number:,}")
        return lines

    @property
    def newcomer_obstacles(self) -> list[str]:
        """One line for each newcomer that has told f + 1 replicas why it cannot join."""
        heard = Counter(one for answer in self._answers if answer.change for one in answer.change.obstacles.items())
        members = () if (change := self.change) is None else change.membership.replicas
        return [
            f"{member.name} {text}"
            for member in members
            for obstacle, text in _OBSTACLES.items()
            if heard[member.public_key, obstacle] > self.report.f
        ]

    @property
    def coming(self) -> list[str]:
        """A description of the pending change, one line per difference."""
        change = self.change
        return [] if change is None else describe(self.configuration, self.settings, change.membership)

    @property
    def shut_out_by_upgrade(self) -> list[str]:
        """A line for each client that state format 7 would shut out, and that f + 1 replicas report as connected."""
        counts = Counter(name for answer in self._answers for name in set(answer.clients_before_0_7))
        names = sorted(name for name, count in counts.items() if count > self.report.f)
        return [f"{name} runs a release before 0.7, and would be shut out: install 0.7 there first" for name in names]

    @property
    def approved_version(self) -> str | None:
        """The last version of the replicated classes that the administrators approved, if f + 1 replicas report one."""
        told = Counter(answer.approved_version for answer in self._answers)
        return next((version for version, count in told.items() if version and count > self.report.f), None)

    def is_idle_since(self, earlier: ClusterStatus) -> bool:
        """Whether all replicas are healthy and idle, and have made no progress since the poll *earlier*."""
        positions = [[(one.view, one.last_executed) for one in survey._answers] for survey in (self, earlier)]
        idle = [one for one in self._answers if one.status == NORMAL and not (one.is_waiting or one.change)]
        return len(idle) == len(self.answers) and positions[0] == positions[1]

    def has_given_up(self, since: int) -> bool:
        """Whether f + 1 replicas have executed sequence number *since* and no longer report a pending change."""
        past = [answer for answer in self._answers if answer.last_executed >= since]
        return sum(not answer.change for answer in past) > self.report.f


async def standing_of(client: AsyncClient, timeout: float) -> ClusterStatus:
    """Poll all replicas for their status. Without a quorum of answers, retry with longer waits until *timeout*."""
    seconds = SURVEY_SECONDS
    while True:
        answers = await ask_all(client, min(timeout, seconds))
        standing = ClusterStatus(client.configuration, answers)
        if standing.has_quorum or timeout <= seconds:
            return standing
        timeout, seconds = timeout - seconds, 2 * seconds


async def look(directory: Path, timeout: float) -> ClusterStatus:
    """Connect with the client in *directory* and poll the status. Raises RequestFailed without a quorum."""
    async with connect(directory, timeout) as client:
        standing = await standing_of(client, timeout)
    standing.require_quorum()
    return standing


async def in_time(asked: Awaitable[_Answer], timeout: float) -> _Answer:
    """Await *asked*, raising RequestTimeout after *timeout* seconds."""
    try:
        async with asyncio.timeout(timeout):
            return await asked
    except TimeoutError:
        raise RequestTimeout(
            f"no quorum of replicas answered within {timeout:g} seconds; repeat the command to continue"
        ) from None


def describe(configuration: ClusterConfiguration, settings: Settings, membership: Membership) -> list[str]:
    """Describe how *membership* would change the configuration, one line per difference."""
    try:
        successor = preview(configuration, membership)
    except ConfigurationError as error:  # one bad proposal must not keep the others from being listed
        return [f"no replica could run it: {error}"]
    before, after = named_replicas(configuration), named_replicas(successor)
    ids, keys = {one.public_key: at for at, one in enumerate(before)}, {one.public_key for one in after}
    lines = [f"{one.name} leaves, {_address_and_key(one)}" for one in before if one.public_key not in keys]
    for at, member in enumerate(after):
        if (old_id := ids.get(member.public_key)) is None:
            lines.append(f"{member.name} joins as replica {at}, {_address_and_key(member)}")
            continue
        name = before[old_id].name
        if member.name != name:
            lines.append(f"{name} is renamed to {member.name}")
        if at != old_id:
            lines.append(f"{name} becomes replica {at} (was {old_id})")
        if at in membership.moved:  # even if this client has that address already: the others may not
            lines.append(f"{name} moves to {member.address}")
    changed = changed_settings(settings, successor.settings)
    return lines + [f"{name} becomes {value} (was {getattr(settings, name)})" for name, value in changed.items()]


def _address_and_key(member: Member) -> str:
    return f"at {member.address}, with the key {member.public_key[:16]}…"


def describe_group(replicas: int) -> str:
    """Describe a group's size and fault tolerance in words."""
    quorums = quorums_of(replicas)
    counted, verb = ("1 replica", "tolerates") if replicas == 1 else (f"{replicas} replicas", "tolerate")
    if quorums.faults:
        return f"{counted}, of which {quorums.faults} may crash or lie"
    if replicas > quorums.quorum:
        return f"{counted}, of which {replicas - quorums.quorum} may crash but none may lie: that needs four replicas"
    return f"{counted}, which {verb} no faults: four tolerate one"
