"""The safety checks and order of a rolling restart. No I/O."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.monitor.health import Health, describe_report
from quorate.runtime.health.readiness import why_not_voting


def doubt(report: Health) -> str | None:
    """Return why it is unsafe to stop a replica now, or None if it is safe."""
    for replica in report.replicas:
        if (why := why_not_voting(replica)) is not None:
            why = replica.reason or replica.storage_trouble or replica.service_trouble or why
            return f"replica {replica.id} does not take part: {why}"
    if report.restart_blockers:
        return report.restart_blockers[0]
    if len(report.voting) < report.n:
        return "the replicas are in different views"
    return None if report.faults_left > 0 else describe_report(report)


def doubt_after(report: Health, replica_id: int, seconds: float) -> str | None:
    """Return why a rolling restart cannot continue after restarting *replica_id* *seconds* ago, or None if it can.

    Besides the checks of `doubt`, this checks the replica's uptime: the restart command may have returned early, or
    restarted nothing.
    """
    uptime = report.replicas[replica_id].uptime_seconds
    if uptime is not None and uptime >= seconds:
        return f"replica {replica_id} has not restarted: it has been running for {uptime:.0f} seconds"
    return doubt(report)


def next_of(report: Health, left: Sequence[int]) -> int:
    """Choose the next replica to restart. Backups go first, so that the primary changes only once."""
    return min(left, key=lambda replica_id: report.replicas[replica_id].is_primary)
