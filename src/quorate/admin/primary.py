"""Moves the primary: the primary of each view steps down, until the wanted replica leads (VC-10)."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import msgspec

from quorate.client.aio import AsyncClient
from quorate.client.inspection import new_nonce
from quorate.core.quorum import primary_of, quorums_of
from quorate.errors import PermissionDenied, RequestRefused, RequestTimeout
from quorate.messages.access import PermitAction, action_of_move
from quorate.messages.protocol import StepDown, StepDownRefusal
from quorate.messages.report import NORMAL
from quorate.monitor.health import Health, assess, describe_report
from quorate.monitor.survey import survey

_POLL_SECONDS: Final = 0.05
_SETTLE_TIMEOUTS: Final = 10
"""Time allowed for each view to begin at all replicas, in view-change timeouts."""


class NeedsApproval(PermissionDenied):
    """With `multi_party`, the move needs a permit, which *operation* proposes."""

    def __init__(self, operation: PermitAction) -> None:
        super().__init__("with multi_party, that needs the approval of the other administrators")
        self.operation = operation


def obstacle(report: Health, wanted: int) -> str | None:
    """Return why the primary cannot move to *wanted* without a pause, or None if it can."""
    if (primary := report.primary) is None or report.faults_left < 0:
        return describe_report(report)
    for step in range((wanted - primary) % report.n + 1):
        replica = report.replicas[(primary + step) % report.n]
        if replica.id not in report.voting:
            return f"replica {replica.id}, which would have to lead, does not take part in view {report.view}"
    return None


def why_not_begun(report: Health) -> str | None:
    """Return why the cluster's view has not begun, or None once its primary and a quorum have entered it."""
    entered = [replica for replica in report.voting if report.replicas[replica].status == NORMAL]
    if report.primary not in entered:
        return f"replica {report.primary} has not begun view {report.view}"
    return f"no quorum has entered view {report.view}" if len(entered) < quorums_of(report.n).quorum else None


async def move_primary(client: AsyncClient, wanted: int, timeout: float, tell: Callable[[str], None]) -> Health:
    """Make *wanted* the primary, and return the report that shows it. *timeout* is for each replica's answers.

    Raises RequestRefused if that is not safe, PermissionDenied, NeedsApproval, or RequestTimeout.
    """
    report, configuration = await _health(client, timeout), client.configuration
    if (why := obstacle(report, wanted)) is not None:
        raise RequestRefused(f"the primary stays: {why}. `quorate doctor` says more")
    assert report.view is not None
    goal = report.view + (wanted - report.view) % report.n
    # If *wanted* is the primary already, this still checks that its view has begun.
    for view in range(report.view + 1, goal + 1) or [goal]:
        report = await _reach_view(client, view, goal, wanted, timeout)
        tell(f"replica {report.primary} leads view {report.view}")
    if report.primary != wanted or client.configuration.number != configuration.number:
        raise RequestRefused("a fault or a reconfiguration has changed the view meanwhile: run this command again")
    return report


async def _health(client: AsyncClient, timeout: float) -> Health:
    answers = await survey(client, timeout)
    return assess(client.configuration, answers)


async def _ask_to_step_down(client: AsyncClient, primary: int, goal: int, timeout: float) -> None:
    own, refusal = client.inspections.client_id, None
    with suppress(TimeoutError, msgspec.DecodeError):  # the reports will show whether it has stepped down
        async with asyncio.timeout(timeout):
            answer = await client.inspections.fetch(primary, StepDown(own, new_nonce(), goal))
        refusal = msgspec.json.decode(answer, type=StepDownRefusal | None)
    if refusal is StepDownRefusal.NO_ADMINISTRATOR:
        raise PermissionDenied("only an administrator may move the primary: give an administrator's folder")
    if refusal is StepDownRefusal.NO_PERMIT:
        wanted = primary_of(goal, client.configuration.replica_count)
        raise NeedsApproval(PermitAction(own, action_of_move(client.configuration.number, goal, wanted)))


async def _reach_view(client: AsyncClient, view: int, goal: int, wanted: int, timeout: float) -> Health:
    """Wait until *view* or a later one has begun. Meanwhile keep asking an earlier view's primary to step down."""
    seconds = _SETTLE_TIMEOUTS * client.configuration.settings.view_change_timeout_ms / 1000
    end = time.monotonic() + seconds
    while True:
        report = await _health(client, timeout)
        if (why := obstacle(report, wanted) or why_not_begun(report)) is None:
            assert report.view is not None
            if report.view >= view:
                return report
            await _ask_to_step_down(client, primary_of(report.view, report.n), goal, timeout)
            why = f"replica {report.primary} has not stepped down"
        if time.monotonic() >= end:
            raise RequestTimeout(f"after {seconds:g} seconds, {why}. `quorate doctor` says more")
        await asyncio.sleep(_POLL_SECONDS)
