"""Whether a replica does its part of the cluster's work, as far as it can tell by itself. Without side effects."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final, Protocol

from quorate.core.quorum import Quorums
from quorate.runtime.health.disk_probe import HANGS_SECONDS, Disk
from quorate.runtime.health.hearing import Heard

LAG_MAX: Final = 32
"""So many batches may be on their way to a replica that keeps up. Fewer count too once they are overdue
(`hearing.LAG_SECONDS`), as a batch may have megabytes."""


class Report(Protocol):
    """The part of a replica's report that counts here."""

    @property
    def status(self) -> str:
        """Its mode."""

    @property
    def view(self) -> int:
        """The view that it is in, or asks for."""

    @property
    def last_executed(self) -> int:
        """Every batch up to this number is executed."""

    @property
    def needs_state(self) -> bool:
        """Whether it has to fetch a checkpoint."""

    @property
    def service_trouble(self) -> str | None:
        """Why it executes nothing."""


def batches_behind(report: Report, heard: Collection[Heard], quorums: Quorums) -> int:
    """How many more batches f + 1 others have executed, one of which is correct."""
    return _lacking(report, [each.last_executed for each in heard], quorums)


def _lacking(report: Report, executed: Collection[int | None], quorums: Quorums) -> int:
    told = sorted((number or 0 for number in executed), reverse=True)
    return max(0, told[quorums.weak - 1] - report.last_executed) if len(told) >= quorums.weak else 0


def why_not_voting(report: Report, storage_trouble: str | None, disk: Disk) -> str | None:
    """What keeps a replica from voting, whatever the others do; None: nothing."""
    if storage_trouble is not None:
        return "its disk cannot be written"
    if disk.waiting_seconds >= HANGS_SECONDS:
        return "its disk hangs"
    if report.service_trouble is not None:
        return "it is stopped by its service"
    if report.status != "normal":
        return f"its status is {report.status}"
    if report.needs_state:
        return "it fetches the state"
    return None


def why_not_ready(
    report: Report, storage_trouble: str | None, disk: Disk, heard: Collection[Heard], quorums: Quorums
) -> str | None:
    """None: it is ready. *heard* is from the replicas whose links work. The reason names no path and no data, as
    `/readyz` tells it to anybody."""
    if (why := why_not_voting(report, storage_trouble, disk)) is not None:
        return why
    together = 1 + sum(each.view == report.view for each in heard)
    if together < quorums.quorum:
        return f"it hears {together - 1} other replicas in its view, and needs {quorums.quorum - 1}"
    behind = batches_behind(report, heard, quorums)
    overdue = min(behind, _lacking(report, [each.executed_earlier for each in heard], quorums))
    return f"it is {behind} batches behind" if behind > LAG_MAX or overdue else None
