"""`quorate primary`: moves the primary to another replica."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path

import click

from quorate.admin.connecting import NO_WAIT, connect
from quorate.admin.monitors import load_requester
from quorate.admin.primary import NeedsApproval, move_primary
from quorate.admin.standing import in_time
from quorate.cli.common.directory import ClusterCommand, directory_argument
from quorate.cli.common.options import json_option, replica_timeout_option
from quorate.cli.common.output import print_json, say
from quorate.cli.common.passphrase import ask_passphrase, passphrase_option
from quorate.errors import ConfigurationError
from quorate.monitor.health import Health
from quorate.monitor.survey import ask_all

_APPROVAL_SECONDS = 30.0


@click.command(cls=ClusterCommand)
@directory_argument
@click.argument("replica", type=click.IntRange(0))
@replica_timeout_option
@json_option
@passphrase_option
def primary(directory: Path, replica: int, timeout: float, as_json: bool) -> None:
    """Make REPLICA the primary. `quorate doctor` says which one would be the fastest.

    DIRECTORY is the cluster's folder, or an administrator's. Replicas lead in the order of their ids, so those between
    the present primary and REPLICA each lead for a moment, and must be up. With multi_party, the move needs approvals:
    run the command again once they are given.

    \b
    Example:  quorate primary shop 2

    Exit codes: 0 REPLICA is the primary; 1 it was refused, or timed out; 2 DIRECTORY or REPLICA is wrong; 5 the move
    awaits approvals.
    """
    load_requester(directory, ask_passphrase)
    report = asyncio.run(_move(directory, replica, timeout, (lambda line: None) if as_json else say))
    if as_json:
        print_json({"primary": replica, "view": report.view})
    else:
        say(f"done: replica {replica} is the primary")


async def _move(directory: Path, replica: int, timeout: float, tell: Callable[[str], None]) -> Health:
    async with connect(directory, NO_WAIT) as client:
        await ask_all(client, timeout)  # the folder's list of replicas may be stale
        if replica >= (count := client.configuration.replica_count):
            raise ConfigurationError(f"there is no replica {replica}: the cluster has the replicas 0 to {count - 1}")
        try:
            return await move_primary(client, replica, timeout, tell)
        except NeedsApproval as needed:
            await in_time(client.access.approve(needed.operation), _APPROVAL_SECONDS)
            return await move_primary(client, replica, timeout, tell)
