"""When a rolling restart may go on, and with whom. Without side effects."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from quorate.monitor.health import describe_report, is_healthy


def doubt(report: Mapping[str, Any]) -> str | None:
    """Why no replica should be stopped now, by the document of `quorate status`. None: one may be."""
    for replica in report["replicas"]:
        if not is_healthy(replica):
            why = replica["reason"] or replica["storage_trouble"] or replica["service_trouble"]
            why = why or ("it fetches the state" if replica["needs_state"] else f"its status is {replica['status']}")
            return f"replica {replica['id']} does not take part: {why}"
    if report["problems"]:
        return str(report["problems"][0])
    if not report["healthy"]:
        return "the replicas are in different views"
    return None if report["faults_left"] > 0 else describe_report(report)


def doubt_after(report: Mapping[str, Any], replica_id: int, seconds: float) -> str | None:
    """The same, so many seconds after the restart of a replica was begun. The command may have returned early, or
    have restarted nothing, so the replica has to be younger than that."""
    uptime = report["replicas"][replica_id]["uptime_seconds"]
    if uptime is not None and uptime >= seconds:
        return f"replica {replica_id} has not restarted: it has been running for {uptime:.0f} seconds"
    return doubt(report)


def next_of(report: Mapping[str, Any], left: Sequence[int]) -> int:
    """Backups go first, so that the primary changes only once."""
    return min(left, key=lambda replica_id: report["replicas"][replica_id]["role"] == "primary")
