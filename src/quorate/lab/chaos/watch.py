"""Monitors the replicas with INSPECT."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Collection, Mapping
from typing import Final

from quorate.client.aio import AsyncClient
from quorate.core.quorum import quorums_of
from quorate.errors import RequestFailed
from quorate.lab.chaos.plan import machine_of

TAKES_PART: Final = frozenset({"normal", "view-change"})
"""Statuses of a participating replica. One that is alone in a view change still executes decided batches, and rejoins
at the next view change."""
_TOLD: Final = (
    *("status", "view", "last_executed", "low_watermark", "stable_checkpoint", "state_digest", "needs_state"),
    *("storage_trouble", "votes_lost"),
)
_ANSWER_SECONDS: Final = 2.0
_POLL_SECONDS: Final = 0.1
_LAG_POLLS: Final = 5
"""Number of status polls by which a replica may trail the others and still count as recovered.

The target moves, because even a replica that never catches up would reach a fixed sequence number.
"""

Report = Mapping[str, object]


def is_well(report: Report) -> bool:
    """Whether a replica is participating, needs no state transfer, and has working storage."""
    return report["status"] in TAKES_PART and not report["needs_state"] and report["storage_trouble"] is None


def number(report: Report, name: str) -> int:
    """Return an integer field of a status report."""
    value = report[name]
    assert isinstance(value, int)
    return value


def _has_come_to(report: Report, goal: int) -> bool:
    return is_well(report) and number(report, "last_executed") >= goal


class Watch:
    """Polls the status of the current members, identified by machine number."""

    def __init__(self, eye: AsyncClient) -> None:
        self._eye = eye
        self._latest: dict[int, Report] = {}

    @property
    def members(self) -> list[int]:
        """The members' machine numbers, in replica id order."""
        configuration = self._eye.configuration
        return [machine_of(configuration.name_of(at)) for at in range(configuration.replica_count)]

    async def look(self) -> dict[int, Report]:
        """Fetch a status report from every replica that answers."""
        members = self.members
        answers = await asyncio.gather(*map(self._ask, range(len(members))))
        if members != self.members:  # the ids have shifted meanwhile
            return {}
        reports = {replica: report for replica, report in zip(members, answers, strict=True) if report is not None}
        self._latest |= reports
        return reports

    async def _ask(self, replica_id: int) -> Report | None:
        try:
            return await self._eye.inspect(replica_id, _ANSWER_SECONDS)
        except RequestFailed:
            return None

    async def has_recovered(self, replica: int, seconds: float) -> bool:
        """Wait until a replica participates and has caught up with the others. Returns False on timeout."""
        goals: deque[int] = deque(maxlen=_LAG_POLLS)
        try:
            async with asyncio.timeout(seconds):
                while True:
                    reports, weak = await self.look(), quorums_of(len(self.members)).weak
                    if len(reports) >= weak:
                        executed = sorted((number(one, "last_executed") for one in reports.values()), reverse=True)
                        goals.append(executed[weak - 1])
                    if goals and replica in reports and _has_come_to(reports[replica], goals[0]):
                        return True
                    await asyncio.sleep(_POLL_SECONDS)
        except TimeoutError:
            return False

    async def all_executed_equally(self, seconds: float) -> bool:
        """Wait until all replicas are active at the same sequence number. Return False on timeout."""
        return await self._until(lambda reports: len({one["last_executed"] for one in reports}) == 1, seconds)

    async def all_level(self, seconds: float, stable: int) -> bool:
        """Like `all_executed_equally`, but also require a common stable checkpoint at or above *stable*."""

        def are_level(reports: Collection[Report]) -> bool:
            names = ("last_executed", "stable_checkpoint", "state_digest")
            told = {tuple(report[name] for name in names) for report in reports}
            return len(told) == 1 and all(number(report, "stable_checkpoint") >= stable for report in reports)

        return await self._until(are_level, seconds)

    async def _until(self, holds: Callable[[Collection[Report]], bool], seconds: float) -> bool:
        try:
            async with asyncio.timeout(seconds):
                while True:
                    reports = (await self.look()).values()
                    if len(reports) == len(self.members) and all(map(is_well, reports)) and holds(reports):
                        return True
                    await asyncio.sleep(_POLL_SECONDS)
        except TimeoutError:
            return False

    def describe(self, replica: int) -> str:
        """Format a replica's latest status report."""
        report = self._latest.get(replica)
        if report is None:
            return "it never answered"
        return ", ".join(f"{name} {report[name]}" for name in _TOLD)

    def reports(self) -> dict[int, Report]:
        """Return each replica's latest status report."""
        return {replica: self._latest[replica] for replica in self.members if replica in self._latest}
