"""Setting the agreed time back to the replicas' clocks (TIME-4)."""

from __future__ import annotations

from quorate.admin.standing import in_time
from quorate.admin.ui import UI
from quorate.client.aio import AsyncClient
from quorate.core.agreed_time import AHEAD_MAX, SECOND
from quorate.core.quorum import quorums_of
from quorate.errors import RequestFailed
from quorate.monitor.diagnosis import agreed_time_ahead
from quorate.monitor.health import assess
from quorate.monitor.survey import ask_all


async def set_time_back(client: AsyncClient, timeout: float, ui: UI) -> int:
    """Reset the cluster's agreed time if it is ahead of the replicas' clocks. Return the seconds it was set back."""
    replicas = assess(client.configuration, await ask_all(client, timeout)).replicas
    quorums = quorums_of(client.configuration.replica_count)
    # Clocks that are wrongly behind look the same to the replicas. After a reset to them, every deadline would
    # pass as soon as they are corrected. So this machine's clock is a second opinion.
    offsets = [replica.clock_ahead_us for replica in replicas if replica.clock_ahead_us is not None]
    if (agreeing := sum(abs(offset) <= AHEAD_MAX for offset in offsets)) < quorums.quorum:
        raise RequestFailed(
            f"nothing was changed: {len(offsets)} replicas answered, and {agreeing} of their clocks are within a "
            f"minute of this machine's; {quorums.quorum} are needed, so start the replicas and correct the clocks"
        )
    if (ahead := agreed_time_ahead(replicas, quorums)) <= AHEAD_MAX:
        return 0
    # The state has only instants, so nothing tells a deadline that was given as a date from one given as a duration.
    ui.confirm(
        f"Deadlines that were given as a date, as with EXPIREAT or `call_at`, or set before the clocks went wrong, "
        f"will end about {ahead // SECOND:,} seconds early. Set the time back?"
    )
    await in_time(client.access.reset_time(), timeout)
    return ahead // SECOND
