"""`quorate upgrade`: let a cluster use a new version of its classes, or the newest format of its replicated state."""

from __future__ import annotations

import asyncio
from pathlib import Path

import click

from quorate.admin.connecting import connect
from quorate.admin.monitors import load_requester
from quorate.admin.standing import in_time
from quorate.admin.state_format import end_at_checkpoint, raise_format
from quorate.admin.versions import Switched, accept_losses, difference, preview, switch
from quorate.backup.classes import has_versions
from quorate.cli.common.directory import (
    ClusterCommand,
    directory_argument,
)
from quorate.cli.common.options import Seconds, json_option
from quorate.cli.common.output import print_json, say
from quorate.cli.common.passphrase import ask_passphrase, passphrase_option
from quorate.cli.common.terminal import Terminal
from quorate.errors import ConfigurationError
from quorate.messages.access import STATE_FORMAT
from quorate.objects.engine.plan import Plan
from quorate.text.wording import printable


@click.command(cls=ClusterCommand)
@directory_argument
@click.argument("module", required=False)
@click.option("--dry-run", is_flag=True, help="Print what the new version of MODULE would change, and change nothing.")
@click.option("--diff", is_flag=True, help="Like --dry-run, and also print the difference in source.")
@click.option(
    "--yes", is_flag=True, help="Go on without asking, even if data or checks may be lost, or clients are shut out."
)
@click.option("--timeout", default=10.0, show_default=True, type=Seconds(), help="Seconds to wait for the replicas.")
@json_option
@passphrase_option
def upgrade(
    directory: Path, module: str | None, dry_run: bool, diff: bool, yes: bool, timeout: float, as_json: bool
) -> None:
    """Switch a running cluster to a new version of its replicated classes, or to the newest format of its state.

    DIRECTORY is the cluster's folder, or an administrator's.

    With MODULE, all replicas change at the same sequence number to the version of MODULE that is in the current folder.
    Run `quorate stage` on every replica's machine first. Before the switch, the command prints which fields change,
    also in records, and which migrations will run. If a field, an enum member or a migration would be lost or
    misread, it needs a yes at a terminal, or --yes. It refuses new findings of `quorate check` that are sure.

    Without MODULE, all replicas switch to the newest state format, which ends a rolling upgrade. First restart the
    replicas with the new version of Quorate, one at a time. There is no downgrade: from then on an older version cannot
    take part. If clients of an older version are connected, the command names them, and needs a yes or --yes. So it
    does for each class of stored records whose validators would no longer run after a change.

    Nothing is changed unless every replica answers and has the new version or knows the new format. The switch is also
    refused if the disks are so full that the new format would refuse writes. Where upgrades need several approvals,
    a quorum with the new version of MODULE is enough.

    \b
    Example:  quorate upgrade quorate-data
              quorate upgrade quorate-data bank

    Exit codes: 0 the cluster uses the new version or format; 1 a replica lacks it or is unreachable, the disks are
    nearly full, a loss was not accepted, the client is not an administrator, or the request timed out; 2 DIRECTORY is
    not a client's folder, or there is no such MODULE; 5 the change awaits approvals.
    """
    _, configuration = load_requester(directory, ask_passphrase)
    if module is not None:
        if dry_run or diff:
            _preview(directory, module, timeout, as_json, diff)
        else:
            _switch(directory, module, timeout, as_json, yes)
        return
    if dry_run or diff:
        raise ConfigurationError("--dry-run is for a version of classes: name MODULE")
    number = asyncio.run(_upgrade(directory, timeout, Terminal(as_json, yes)))
    if as_json:
        print_json({"state_format": STATE_FORMAT, "sequence_number": number})
    elif number is None:
        say(f"the state has format {STATE_FORMAT} already: there is nothing to do. To upgrade classes, name MODULE")
    else:
        say(f"the state has format {STATE_FORMAT} since sequence number {number}")
        if has_versions(configuration.service):
            say("classes get the rest of its rules with their next version: change them, and upgrade with MODULE")


def _preview(directory: Path, module: str, timeout: float, as_json: bool, shows_source: bool) -> None:
    async def run() -> tuple[Plan, list[str]]:
        async with connect(directory, timeout) as client:
            plan = await preview(client, module, timeout)
            return plan, await in_time(difference(client), timeout) if shows_source else []

    plan, lines = asyncio.run(run())
    if as_json:
        print_json(
            {"module": module, "changes": plan.changes, "warnings": plan.warnings}
            | ({"diff": lines} if shows_source else {})
        )
    else:
        for line in lines:
            say(printable(line))
        _print_plan(plan)
        say("dry run: nothing was changed" if plan.changes else "no field would change, and no migration would run")


def _print_plan(plan: Plan, as_json: bool = False) -> None:
    for change in plan.changes:
        click.echo(printable(change), err=as_json)
    for warning in plan.warnings:
        click.echo(printable(f"warning: {warning}"), err=True)


def _switch(directory: Path, module: str, timeout: float, as_json: bool, yes: bool) -> None:
    def show(plan: Plan) -> bool:
        _print_plan(plan, as_json)
        return accept_losses(plan, Terminal(as_json, yes))

    async def run() -> Switched:
        async with connect(directory, timeout) as client:
            switched = await switch(client, module, timeout, show)
            await end_at_checkpoint(client, timeout, Terminal(as_json, yes))
            return switched

    switched = asyncio.run(run())
    if as_json:
        fields = {name: value for name, value in switched._asdict().items() if value is not None and name != "plan"}
        print_json(fields | {"changes": switched.plan.changes, "warnings": switched.plan.warnings})
    elif switched.is_new:
        say(f"all replicas use version {switched.version} of {module} now")
    elif switched.taken_back:
        say(f"the approval of version {switched.taken_back} is taken back; version {switched.version} stays in force")
    else:
        _print_plan(switched.plan)
        outlook = "" if switched.plan.warnings else ": there is nothing to do"
        say(f"version {switched.version} of {module} is already active{outlook}")


async def _upgrade(directory: Path, timeout: float, terminal: Terminal) -> int | None:
    async with connect(directory, timeout) as client:
        number = await raise_format(client, timeout, terminal)
        await end_at_checkpoint(client, timeout, terminal)
        return number
