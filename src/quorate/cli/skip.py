"""`quorate skip`: skip an operation or a batch that stops every replica."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final

import click

from quorate.admin.skipping import ReplicaNotes, batches_to_skip, count_replicas, is_executing, notes_in
from quorate.cli.common.directory import (
    ClusterCommand,
    directory_argument,
)
from quorate.cli.common.output import print_json, say
from quorate.host.own_command import own_name
from quorate.messages.skips import FIRST_TIMER, NOWHERE, TICK, label, share_of
from quorate.runtime.disk.skipped import add_skipped
from quorate.runtime.lifetime import LOCK_FILE

_NUMBER_MAX: Final = 2**63 - 1


def parse_target(text: str) -> tuple[int, int]:
    """Parse the name of a batch or an operation into a sequence number and a position."""
    match = re.fullmatch(r"([0-9]{1,19})(?:\.(?:([0-9]{1,9}|tick)|timer([0-9]{1,2})|client([0-9a-f]{12})))?", text)
    if match is None or not 1 <= int(match[1]) <= _NUMBER_MAX:
        raise ValueError(f"{text!r} is neither a batch, such as 1207, nor an operation, such as 1207.3 or 1207.tick")
    if match[3] is not None:
        return int(match[1]), FIRST_TIMER + int(match[3])
    if match[4] is not None:
        return int(match[1]), share_of(bytes.fromhex(match[4]))
    return int(match[1]), TICK if match[2] == "tick" else int(match[2] or NOWHERE)


@click.command(cls=ClusterCommand)
@directory_argument
@click.argument("number", type=parse_target, required=False)
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def skip(directory: Path, number: tuple[int, int] | None, as_json: bool) -> None:
    """Skip the operation with this NUMBER, such as 1207.3, or a whole batch, such as 1207.

    A poison operation stops every replica that executes it: it crashes Python, takes all memory, or never returns. With
    call_cpu_ms set, replicas drop it by themselves once all of them are stuck on it. Use this command if the setting is
    off, or a replica is down or lies; `quorate status` prints it. Skipped operations change nothing, and their clients
    get an error.

    DIRECTORY is the folder of a whole cluster, or of one replica. Where each replica has a machine of its own, do this
    at every machine, with the same NUMBER. Replicas interrupt the operation, restart, and continue within a
    minute. Kill one that stays in C code which ignores signals. Without NUMBER nothing is changed, and the failing
    operations are listed.

    A batch that enough replicas have executed is not skipped: clients may know its results. If only one replica fails
    on a batch, that replica fetches the state of the others.

    \b
    Example:  quorate skip quorate-data
              quorate skip quorate-data 1207.3

    Exit codes: 0 it is skipped, or nothing was to be done; 1 the batch has been executed; 2 the folder is wrong, or no
    replica in it has trouble with this batch.
    """
    replicas = notes_in(directory)
    if number is None:
        show(replicas, as_json)
    else:
        skip_at(replicas, *number, as_json)


def skip_at(replicas: list[ReplicaNotes], number: int, position: int, as_json: bool) -> None:
    """Add a batch or an operation to each replica's skip list, and print what remains to be done."""
    for batch in batches_to_skip(replicas, number, position):
        for replica in replicas:
            add_skipped(replica.folder, replica.configuration.incarnation, batch, position == NOWHERE or (position,))
    waiting = [replica for replica in replicas if is_executing(replica, number)]
    if as_json:
        stuck = [str(replica.folder) for replica in waiting]
        print_json(
            {"sequence_number": number, "folders": [str(replica.folder) for replica in replicas], "restart": stuck}
        )
        return
    kind = "batch" if position == NOWHERE else "operation"
    names = ", ".join(replica.folder.name for replica in replicas)
    say(f"{kind} {label(number, position)} is skipped at {names}")
    for replica in waiting:
        pid = (replica.folder / LOCK_FILE).read_text(encoding="ascii").strip()
        remedy = f"kill -9 {pid}, then {own_name()} replica {replica.folder}"
        say(f"if in a few seconds {replica.folder.name} still executes it: {remedy}")
    if len(replicas) < count_replicas(replicas):
        say("do the same at the machines of the other replicas")


def show(replicas: list[ReplicaNotes], as_json: bool) -> None:
    """Print each replica's failing batch."""
    if not as_json:
        for replica in replicas:
            say(replica.describe())
        return
    print_json(
        [
            {
                "folder": str(replica.folder),
                "executed": replica.notes.done,
                "sequence_number": None if suspect is None else suspect.batch.sequence_number,
                "target": None if suspect is None else label(suspect.batch.sequence_number, suspect.position),
                "deaths": 0 if suspect is None else suspect.deaths,
                "operation": None if suspect is None else suspect.describe(),
                "skipped": sorted(batch.sequence_number for batch in replica.skipped),
            }
            for replica, suspect in ((replica, replica.notes.suspect) for replica in replicas)
        ]
    )
