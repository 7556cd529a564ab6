"""`quorate rolling`: restarts one replica after the other."""

from __future__ import annotations

import asyncio
import sys
from pathlib import Path

import click

from quorate.admin.rolling import (
    STEADY_SECONDS,
    MembersChanged,
    RestartAborted,
    RollingRestart,
    check_restart,
    present_configuration,
)
from quorate.cli.common.directory import (
    ForwardingCommand,
    directory_argument,
)
from quorate.cli.common.options import Seconds, replica_timeout_option
from quorate.cli.common.output import print_json, say
from quorate.cli.common.passphrase import ask_passphrase, passphrase_option
from quorate.exit_codes import ExitCode
from quorate.folders.folder import load_client
from quorate.text.wording import printable


@click.command(cls=ForwardingCommand)
@directory_argument
@click.argument("command", nargs=-1, required=True)
@click.option(
    "--replica", "chosen", multiple=True, type=click.IntRange(0), help="Restart only this replica; may be repeated."
)
@click.option(
    "--wait",
    "patience",
    default=600.0,
    show_default=True,
    type=Seconds(),
    help="Timeout in seconds for COMMAND, and again for the replica to catch up.",
)
@click.option(
    "--stay-up",
    "steady",
    default=STEADY_SECONDS,
    show_default=True,
    type=Seconds(),
    help="Seconds for which each restarted replica must stay up, and the cluster healthy, before the next restart.",
)
@replica_timeout_option
@click.option("--json", "as_json", is_flag=True, help="Print JSON at the end.")
@passphrase_option
def rolling(
    directory: Path,
    command: tuple[str, ...],
    chosen: tuple[int, ...],
    patience: float,
    steady: float,
    timeout: float,
    as_json: bool,
) -> None:
    """Restart the replicas one at a time, the primary last, and stop at the first problem.

    DIRECTORY is the cluster's folder, a client's or a monitor's. COMMAND restarts one replica and returns. In its
    arguments, {n} stands for the replica's id, {name} for its name, and {host} for its host. It runs without a shell.

    The next replica is restarted only when the last one has really restarted and caught up, and `quorate status`
    finds the cluster healthy. At the end the first primary leads again, if DIRECTORY may run `quorate primary` alone.

    \b
    Example:  quorate rolling shop -- ssh {host} sudo systemctl restart quorate-replica

    Exit codes: 0 all have restarted; 1 it stopped, and says why and how to continue; 2 an option or DIRECTORY is wrong,
    or the cluster is too small to do without a replica.
    """
    load_client(directory, ask_passphrase)
    configuration = asyncio.run(present_configuration(directory, timeout))
    check_restart(configuration, command, chosen)
    left = sorted(set(chosen)) or list(range(configuration.replica_count))
    restart = RollingRestart(command, left, patience, timeout, (lambda line: None) if as_json else say)
    reason, can_resume = None, True
    try:
        asyncio.run(restart.run(directory, configuration, steady))
    except RestartAborted as error:
        reason, can_resume = str(error), not isinstance(error, MembersChanged)
    except KeyboardInterrupt:
        reason = "it was interrupted"
    if as_json:
        print_json({"restarted": restart.done, "left": left, "stopped_because": reason, **restart.primaries})
    elif reason is None:
        say("done: the cluster is healthy")
    else:
        say(f"stopped: {printable(reason)}")
        if can_resume and left:
            say(f"`quorate doctor` says more. To continue, add before `--`: {' '.join(f'--replica {n}' for n in left)}")
    sys.exit(0 if reason is None else ExitCode.FAILED)
