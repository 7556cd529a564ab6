"""Warns of a replica that starts for the first time in a cluster that has worked already.

It may only be late. Or its folder replaces a lost one, and `quorate recover` was forgotten: then it may contradict its
earlier votes. Only the operator knows which. To recover unasked would stop a new cluster that needs the late replica.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping
from typing import Final

from quorate.core.quorum import Quorums
from quorate.runtime.health.monitor import LOOK_SECONDS
from quorate.runtime.telemetry import Telemetry

_REMEDY: Final = (
    "if this replica has run before, from another folder or disk: stop it, run `quorate recover FOLDER --clean`, "
    "and start it. If it is only late, do nothing"
)


async def warn_if_late(first_heard: Callable[[], Mapping[int, int]], quorums: Quorums, telemetry: Telemetry) -> None:
    """Log a warning if f + 1 peers had already executed batches when their first STATUS arrived."""
    while quorums.faults:
        executed = first_heard().values()
        if sum(number > 0 for number in executed) >= quorums.weak:
            telemetry.say(logging.WARNING, "new-folder-in-used-cluster", {"remedy": _REMEDY})
            return
        if sum(number == 0 for number in executed) >= quorums.quorum - 1:
            return
        await asyncio.sleep(LOOK_SECONDS)
