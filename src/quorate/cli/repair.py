"""`quorate repair`: diagnose and repair diverged replicas."""

from __future__ import annotations

import asyncio
import shlex
import sys
from contextlib import redirect_stdout
from pathlib import Path
from typing import Final

import click

from quorate.admin.connecting import NO_WAIT, connect
from quorate.admin.newcomers import retiring_former
from quorate.backup.classes import present_version
from quorate.backup.installation import refuse_unfinished
from quorate.backup.repair import Repaired, left_by_replicas, repair_cluster
from quorate.cli.common.directory import ClusterCommand, directory_argument
from quorate.cli.common.options import replica_timeout_option
from quorate.cli.common.other_results import differences_as_json, exit_if_different
from quorate.cli.common.output import print_json, say
from quorate.cli.common.passphrase import ask_passphrase, passphrase_option
from quorate.cli.common.signals import signals_as_ctrl_c
from quorate.config import ClusterConfiguration
from quorate.core.quorum import quorums_of
from quorate.errors import ConfigurationError
from quorate.exit_codes import ExitCode
from quorate.folders.folder import client_folder_of, load_client, load_cluster
from quorate.host.manual import MANUAL
from quorate.host.own_command import own_name
from quorate.monitor.answers import Answer
from quorate.monitor.divergence import Divergence, compare_answers, differing_batches, distinct, name_call, name_calls
from quorate.monitor.survey import ask_all
from quorate.text.wording import printable

_STOP: Final = "stop the cluster (Ctrl-C or SIGTERM, so that each replica saves its state)"
_JOINT: Final = (
    "Members who keep their own keys stop their replicas, exchange copies of the folders, and run `quorate backup`, "
    f"`found --backup --adopt`, `endorse` and `restore --cluster` ({MANUAL}/reference/divergence.md)"
)


@click.command(cls=ClusterCommand)
@directory_argument
@click.option(
    "--from", "source", type=click.IntRange(min=0), metavar="ID", help="Give all replicas the state of this one."
)
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@replica_timeout_option
@passphrase_option
def repair(directory: Path, source: int | None, as_json: bool, timeout: float) -> None:
    """Repair a cluster whose replicas have diverged, because its code was not deterministic.

    Without --from, it changes nothing, and shows the calls that differ with the values at each replica. The cluster may
    be running or stopped.

    With --from, the cluster has to be stopped, with the folders of all replicas in DIRECTORY. They get the state of the
    chosen replica, and the corrected code is activated: run the command in the folder of the service's module. The
    old folders are kept in DIRECTORY/before-repair-N. As after a restore, clients need the new cluster.toml.

    \b
    Example:  quorate repair quorate-data
              quorate repair quorate-data --from 0

    Exit codes: 0 repaired, or no call differs; 1 calls differ, or the chosen state is damaged or too old; 2 DIRECTORY
    or an option is wrong, the new code is refused, or the cluster runs; 7 repaired, but some results differ from the
    acknowledged ones.
    """
    load_client(directory, ask_passphrase)
    is_client = client_folder_of(directory) == directory
    refuse_unfinished(directory)
    live = asyncio.run(_compare_running(directory, timeout))
    if is_client and (live is None or source is not None):
        raise ConfigurationError(f"{directory} is a client's folder: name one with all replicas' folders. {_JOINT}")
    found = _compare_stopped(directory) if live is None else live
    if not as_json:
        _print_differences(found, load_client(directory, ask_passphrase)[1])
    repaired = None if source is None else _repair(directory, source, is_running=live is not None)
    if as_json:
        print_json({"divergences": [one._asdict() for one in found], "repaired": repaired and _as_json(repaired)})
    elif repaired is not None:
        _print_repaired(repaired, source)
    else:
        condition = "To repair it" if found else "If `status` or the log says that states or results differ"
        steps = "correct the code" if live is None else f"correct the code, {_STOP}"
        say(f"{condition}: {steps}, and choose the replica whose state is kept:")
        folder = "DIR" if is_client else shlex.quote(str(directory))
        remark = "    # DIR has the folders of all replicas" * is_client
        say(f"  {own_name()} repair {folder} --from {found[0].groups[0][0] if found else 0}{remark}")
        if is_client:
            say(_JOINT)
    if repaired is not None:
        exit_if_different(repaired.restored.different, as_json)
    sys.exit(ExitCode.FAILED if found and repaired is None else 0)


async def _compare_running(directory: Path, timeout: float) -> list[Divergence] | None:
    """Return the divergences between running replicas, or None if none answers."""
    async with connect(directory, NO_WAIT) as client:
        answers = await ask_all(client, timeout)
        if not any(isinstance(answer, Answer) for answer in answers):
            return None
        return await name_calls(client, compare_answers(answers), timeout)


def _compare_stopped(directory: Path) -> list[Divergence]:
    cluster = load_cluster(directory, ask_passphrase, needs_all=False)
    faults = quorums_of(cluster.configuration.replica_count).faults
    for saved in left_by_replicas(cluster, ask_passphrase):
        named = []
        for found in differing_batches({at: one.checksums for at, one in saved.items()}, faults):
            number = found.sequence_number
            reports = {at: one.batches[number] for at, one in saved.items() if number in one.batches}
            named.append(name_call(found, reports, faults))
        if named:
            return distinct(named)
    return []


def _repair(directory: Path, source: int, is_running: bool) -> Repaired:
    if is_running:
        raise ConfigurationError(f"nothing was changed: {_STOP}, and repeat this command")
    with signals_as_ctrl_c(), retiring_former(directory), redirect_stdout(sys.stderr):  # the service may print
        return repair_cluster(load_cluster(directory, ask_passphrase), source, ask_passphrase)


def _print_differences(found: list[Divergence], configuration: ClusterConfiguration) -> None:
    if not found:
        say("no call since the stable checkpoint is known to differ between the replicas")
    for one in found:
        say(printable(one.describe()) + "; it may only have used the values above" * one.is_follow_up)
        for replica, values in one.values.items():
            for value in values:
                say(f"  {configuration.label_of(replica)}: {printable(value)}")


def _as_json(repaired: Repaired) -> dict[str, object]:
    restored = repaired.restored
    return {
        "sequence_number": restored.summary.sequence_number,
        "last_sequence_number": restored.summary.last,
        **differences_as_json(restored.different),
        "class_version": present_version(restored.cluster.configuration.service),
        "old_folders": str(repaired.old_folders),
        "remarks": repaired.remarks,
    }


def _print_repaired(repaired: Repaired, source: int | None) -> None:
    cluster, summary = repaired.restored.cluster, repaired.restored.summary
    service = cluster.configuration.service
    say(f"repaired: all replicas have the state of replica {source} at sequence number {summary.sequence_number}")
    if summary.last > summary.sequence_number:
        say(f"it had saved no later state, so the batches up to {summary.last} were executed again")
    if (version := present_version(service)) is not None:
        remark = ", as before: unless it is corrected, the replicas will diverge again" * (version == summary.version)
        say(f"version {version} of {service} is in force{remark}")
    for remark in repaired.remarks:
        say(f"note: {remark}")
    say(f"The old folders, with copies of the keys, are in {repaired.old_folders}: delete it once all is well.")
    say(f"Restart your clients. Those with folders of their own need the new cluster.toml from {cluster.client()}.")
    say(f"Start the cluster: {own_name()} up {shlex.quote(str(cluster.path))}")
