"""Whether a replica does its part of the cluster's work, as far as it can tell by itself. Without side effects."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from quorate.core.quorum import Quorums
from quorate.messages.report import NORMAL, Disk, Heard, Report
from quorate.runtime.health.disk_probe import HANGS_SECONDS

LAG_MAX: Final = 32
"""So many batches may be on their way to a replica that keeps up. Fewer count too once they are overdue
(`hearing.LAG_SECONDS`), as a batch may have megabytes."""


def batches_behind(report: Report, heard: Collection[Heard], quorums: Quorums) -> int:
    """How many more batches f + 1 others have executed, one of which is correct."""
    return _lacking(report, [each.last_executed for each in heard], quorums)


def _lacking(report: Report, executed: Collection[int | None], quorums: Quorums) -> int:
    told = sorted((number or 0 for number in executed), reverse=True)
    return max(0, told[quorums.weak - 1] - report.last_executed) if len(told) >= quorums.weak else 0


def hangs(disk: Disk | None) -> bool:
    """Whether a write to a disk does not end."""
    return disk is not None and disk.waiting_seconds >= HANGS_SECONDS


def why_not_voting(report: Report, statuses: Collection[str] = (NORMAL,)) -> str | None:
    """What keeps a replica from voting in one of these *statuses*, whatever the others do; None: nothing. Replicas,
    gateways and commands all use this rule."""
    if report.storage_trouble is not None:
        return "its disk cannot be written"
    if hangs(report.disk):
        return "its disk hangs"
    if report.service_trouble is not None:
        return "it is stopped by its service"
    if report.status not in statuses:
        return f"its status is {report.status}"
    if report.needs_state:
        return "it fetches the state"
    return None


def why_not_ready(report: Report, heard: Collection[Heard], quorums: Quorums) -> str | None:
    """None: it is ready. *heard* is from the replicas whose links work. The reason names no path and no data, as
    `/readyz` tells it to anybody."""
    if (why := why_not_voting(report)) is not None:
        return why
    together = 1 + sum(each.view == report.view for each in heard)
    if together < quorums.quorum:
        return f"it hears {together - 1} other replicas in its view, and needs {quorums.quorum - 1}"
    behind = batches_behind(report, heard, quorums)
    overdue = min(behind, _lacking(report, [each.executed_earlier for each in heard], quorums))
    return f"it is {behind} batches behind" if behind > LAG_MAX or overdue else None
