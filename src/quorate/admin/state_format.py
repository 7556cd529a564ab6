"""Raises the format of a running cluster's replicated state."""

from __future__ import annotations

import asyncio

from quorate import features
from quorate.admin.standing import ClusterStatus, in_time, standing_of
from quorate.admin.ui import UI, NotConfirmed
from quorate.admin.versions import checks_lost_by_format, needs_approvals
from quorate.backup.live import pass_checkpoint
from quorate.backup.revocations import narrowed_keys
from quorate.client.aio import AsyncClient
from quorate.errors import RequestFailed, RequestTimeout
from quorate.messages.access import STATE_FORMAT
from quorate.monitor.diagnosis import who_lacks_format
from quorate.monitor.disks import nearly_full_disks, nearly_full_memory, would_raise_alarm
from quorate.monitor.survey import ask_all
from quorate.services.registry import describe


async def raise_format(client: AsyncClient, timeout: float, ui: UI) -> int | None:
    """Switch to the newest state format. Return the sequence number of the switch, or None if it is already in use."""
    standing = ClusterStatus(client.configuration, await ask_all(client, timeout))
    report = standing.report
    if report.state_format == STATE_FORMAT:
        return None
    lacking = list(who_lacks_format(report.replicas, STATE_FORMAT))
    if would_raise_alarm(report.replicas):
        lacking += ["the new format would refuse writes", *nearly_full_disks(report.replicas)]
        lacking += nearly_full_memory(report.replicas)
    if not all(replica.reachable for replica in report.replicas):
        lacking += ["if one is lost for good, `quorate backup` and a `restore` into a new folder raise the format"]
    if lacking:
        raise RequestFailed(f"nothing was changed: {'; '.join(lacking)}")
    ui.accept([*await lost_by_raising(client, report.state_format, timeout), *standing.shut_out_by_upgrade])
    try:
        async with asyncio.timeout(timeout):
            return await client.access.raise_state_format(STATE_FORMAT)
    except TimeoutError:
        raise RequestTimeout(
            f"no quorum of replicas answered within {timeout:g} seconds; repeating the command "
            "does no harm, and tells whether the format was raised"
        ) from None


async def lost_by_raising(client: AsyncClient, state_format: int | None, timeout: float) -> list[str]:
    """Name the checks and the rights that are lost if *state_format* is raised to the newest."""
    lost = await checks_lost_by_format(client, timeout) if state_format == features.DECLARED_CHECKS else []
    service = client.configuration.service
    if describe(service).is_whole_name is not None and (state_format or 0) < features.WHOLE_VOLUME_NAMES:
        lost += narrowed_keys(service, await in_time(client.access.rows(), timeout))
    return lost


async def end_at_checkpoint(client: AsyncClient, timeout: float, ui: UI) -> None:
    """Order a checkpoint, so that no restart replays calls from before an upgrade. A failure is only a warning."""
    loop = asyncio.get_running_loop()
    try:
        async with asyncio.timeout(timeout) as limit:
            await pass_checkpoint(client, lambda _: limit.reschedule(loop.time() + timeout))
    except (TimeoutError, RequestFailed):
        ui.warn("no checkpoint followed, so a restart may replay earlier calls: repeat the command as an administrator")


class _Unattended(UI):
    """Refuses whatever needs a yes, with the warnings that led to the question."""

    def __init__(self) -> None:
        self._warnings: list[str] = []

    def warn(self, line: str) -> None:
        self._warnings.append(line)

    def confirm(self, question: str) -> bool:
        raise NotConfirmed("; ".join(self._warnings))


async def raise_old_format(client: AsyncClient, timeout: float) -> bool:
    """Raise a format that is too old to serve, and return whether it was. Raises QuorateError, and proposes nothing, if
    that needs a yes or an approval."""
    # The first question is ordered, so the replicas have executed an earlier upgrade when they report their format.
    is_shared = await in_time(needs_approvals(client), timeout)
    if not is_too_old(await standing_of(client, timeout)):
        return False
    if is_shared:
        raise NotConfirmed("that needs the approval of several administrators")
    return await raise_format(client, timeout, _Unattended()) is not None


def is_too_old(standing: ClusterStatus) -> bool:
    """Whether the replicas report a state format that clients refuse."""
    return (standing.report.state_format or STATE_FORMAT) < features.SERVED_TO_CLIENTS
