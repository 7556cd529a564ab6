"""`quorate reset-time`: set the agreed time back to the replicas' clocks (TIME-4)."""

from __future__ import annotations

import asyncio
from pathlib import Path

import click

from quorate.admin.clocks import set_time_back
from quorate.admin.connecting import connect
from quorate.admin.monitors import load_requester
from quorate.cli.common.directory import ClusterCommand, directory_argument
from quorate.cli.common.options import json_option, timeout_option
from quorate.cli.common.output import print_json, say
from quorate.cli.common.passphrase import ask_passphrase, passphrase_option
from quorate.cli.common.terminal import Terminal


@click.command(cls=ClusterCommand)
@directory_argument
@click.option("--yes", is_flag=True, help="Accept that some deadlines end early.")
@timeout_option
@json_option
@passphrase_option
def reset_time(directory: Path, yes: bool, timeout: float, as_json: bool) -> None:
    """Set the cluster's time back to the replicas' clocks, after the clocks were ahead.

    DIRECTORY is the cluster's folder, or an administrator's. Correct the clocks first.

    Leases, timers and keys that expire keep their remaining time, so those of EXPIREAT and `call_at` end early. The
    command asks first. Fencing tokens never go back. Timestamps that your application has stored stay as they are.

    \b
    Example:  quorate reset-time quorate-data

    Exit codes: 0 done, or not needed; 1 it was refused, or timed out; 2 DIRECTORY is wrong; 5 the change awaits
    approvals.
    """
    load_requester(directory, ask_passphrase)
    seconds = asyncio.run(_reset(directory, timeout, Terminal(as_json, yes)))
    if as_json:
        print_json({"set_back_seconds": seconds})
    elif seconds:
        say(f"the cluster's time was set back by about {seconds:,} seconds")
    else:
        say("the cluster's time is at most a minute ahead of the replicas' clocks: there is nothing to do")


async def _reset(directory: Path, timeout: float, ui: Terminal) -> int:
    async with connect(directory, timeout) as client:
        return await set_time_back(client, timeout, ui)
