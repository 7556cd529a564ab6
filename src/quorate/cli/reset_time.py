"""`quorate reset-time`: set the agreed time back to the replicas' clocks (TIME-4)."""

from __future__ import annotations

import asyncio
from pathlib import Path

import click

from quorate.admin.monitors import load_requester
from quorate.cli.common.directory import ClusterCommand, directory_argument
from quorate.cli.common.options import json_option, timeout_option
from quorate.cli.common.output import print_json, say
from quorate.cli.common.passphrase import ask_passphrase, passphrase_option
from quorate.client.aio import connect
from quorate.core.agreed_time import AHEAD_MAX, SECOND
from quorate.core.quorum import quorums_of
from quorate.errors import RequestFailed, RequestTimeout
from quorate.monitor.diagnosis import agreed_time_ahead
from quorate.monitor.health import assess
from quorate.monitor.survey import ask_all


@click.command(cls=ClusterCommand)
@directory_argument
@timeout_option
@json_option
@passphrase_option
def reset_time(directory: Path, timeout: float, as_json: bool) -> None:
    """Set the cluster's time back to the replicas' clocks, after the clocks were ahead.

    DIRECTORY is the cluster's folder, or an administrator's. Correct the clocks first.

    Leases, timers and keys that expire keep their remaining time. Fencing tokens never go back. Timestamps that your
    application has stored stay as they are.

    \b
    Example:  quorate reset-time quorate-data

    Exit codes: 0 done, or not needed; 1 it was refused, or timed out; 2 DIRECTORY is wrong; 5 the change awaits
    approvals.
    """
    load_requester(directory, ask_passphrase)
    seconds = asyncio.run(_reset(directory, timeout))
    if as_json:
        print_json({"set_back_seconds": seconds})
    elif seconds:
        say(f"the cluster's time was set back by about {seconds:,} seconds")
    else:
        say("the cluster's time is at most a minute ahead of the replicas' clocks: there is nothing to do")


async def _reset(directory: Path, timeout: float) -> int:
    """Returns the number of seconds by which the time was set back."""
    async with connect(directory) as client:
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
        try:
            async with asyncio.timeout(timeout):
                await client.access.reset_time()
        except TimeoutError:
            raise RequestTimeout(f"no answer within {timeout:g} seconds; it is safe to repeat the command") from None
        return ahead // SECOND
