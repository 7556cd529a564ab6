"""A replica's readiness check, based on its local knowledge. No I/O."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from quorate.core.quorum import Quorums
from quorate.messages.report import NORMAL, Disk, Heard, Report
from quorate.runtime.health.disk_probe import HANGS_SECONDS

LAG_MAX: Final = 32
"""Maximum lag of a ready replica, in batches. Batches can be large, so any lag older than `hearing.LAG_SECONDS` also
makes it unready.
"""


def batches_behind(report: Report, heard: Collection[Heard], quorums: Quorums) -> int:
    """Return how many batches this replica lags behind f + 1 others, one of which is correct."""
    return _lacking(report, [each.last_executed for each in heard], quorums)


def _lacking(report: Report, executed: Collection[int | None], quorums: Quorums) -> int:
    told = sorted((number or 0 for number in executed), reverse=True)
    return max(0, told[quorums.weak - 1] - report.last_executed) if len(told) >= quorums.weak else 0


def hangs(disk: Disk | None) -> bool:
    """Whether a disk write has been pending for at least `HANGS_SECONDS`."""
    return disk is not None and disk.waiting_seconds >= HANGS_SECONDS


def why_not_voting(report: Report, statuses: Collection[str] = (NORMAL,)) -> str | None:
    """Return the local reason why a replica cannot vote, or None if it can. *statuses* are the modes that count as
    voting. Replicas, gateways and commands all use this rule."""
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
    """Return why a replica is not ready, or None if it is.

    *heard* covers the peers with working links. The reason contains no paths or data, because `/readyz` is public.
    """
    if (why := why_not_voting(report)) is not None:
        return why
    together = 1 + sum(each.view == report.view for each in heard)
    if together < quorums.quorum:
        return f"it hears {together - 1} other replicas in its view, and needs {quorums.quorum - 1}"
    behind = batches_behind(report, heard, quorums)
    overdue = min(behind, _lacking(report, [each.executed_earlier for each in heard], quorums))
    return f"it is {behind} batches behind" if behind > LAG_MAX or overdue else None
