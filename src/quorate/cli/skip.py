"""`quorate skip`: skip an operation or a batch that stops every replica."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final, NamedTuple

import click

from quorate.cli.common.directory import (
    ClusterCommand,
    directory_argument,
)
from quorate.cli.common.output import print_json, say
from quorate.cli.main import Failure
from quorate.config import ClusterConfiguration
from quorate.core.quorum import quorums_of
from quorate.errors import ConfigurationError
from quorate.folders.folder import CLUSTER_FILE, REPLICA_FILE, identify, load_configuration, replica_folders
from quorate.host.own_command import own_name
from quorate.messages.skips import FIRST_TIMER, NOWHERE, TICK, Skip, covers, label, share_of
from quorate.runtime.disk.attempts import Notes, read_notes
from quorate.runtime.disk.skipped import Batch, add_skipped, read_skipped
from quorate.runtime.lifetime import LOCK_FILE, is_running

_NUMBER_MAX: Final = 2**63 - 1


class Place(NamedTuple):
    """A replica's folder, with its records of failing and skipped batches."""

    folder: Path
    configuration: ClusterConfiguration
    notes: Notes
    skipped: dict[Batch, Skip]

    def batches(self, number: int) -> set[Batch]:
        """Return the failing or skipped batches with this sequence number."""
        suspect = self.notes.suspect
        return {batch for batch in (*self.skipped, *([suspect.batch] if suspect else ())) if batch[0] == number}

    def has_executed(self, number: int, position: int = NOWHERE) -> bool:
        """Whether the replica has completed, and not skipped, this batch or this operation of it."""
        skips = (skip for batch, skip in self.skipped.items() if batch.sequence_number == number)
        return self.notes.done >= number and not any(covers(skip, position) for skip in skips)

    def describe(self) -> str:
        """Describe the batch on which the replica fails, if any."""
        suspect = self.notes.suspect
        if suspect is None:
            return f"{self.folder}: no trouble with any batch"
        happened = f"died {suspect.deaths} times in" if suspect.deaths else "cannot execute"
        happened = "is executing, or died in," if suspect.is_present else happened
        number = suspect.batch.sequence_number
        name = "" if suspect.position == NOWHERE else f" (operation {label(number, suspect.position)})"
        return f"{self.folder}: {happened} batch {number}, at {suspect.describe()}{name}"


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
    places = find_places(directory)
    if number is None:
        show(places, as_json)
    else:
        skip_at(places, *number, as_json)


def skip_at(places: list[Place], number: int, position: int, as_json: bool) -> None:
    """Add a batch or an operation to each replica's skip list, and print what remains to be done."""
    for batch in batches_to_skip(places, number, position):
        for place in places:
            add_skipped(place.folder, place.configuration.incarnation, batch, position == NOWHERE or (position,))
    waiting = [place for place in places if is_executing(place, number)]
    if as_json:
        stuck = [str(place.folder) for place in waiting]
        print_json({"sequence_number": number, "folders": [str(place.folder) for place in places], "restart": stuck})
        return
    kind = "batch" if position == NOWHERE else "operation"
    say(f"{kind} {label(number, position)} is skipped at {', '.join(place.folder.name for place in places)}")
    for place in waiting:
        pid = (place.folder / LOCK_FILE).read_text(encoding="ascii").strip()
        remedy = f"kill -9 {pid}, then {own_name()} replica {place.folder}"
        say(f"if in a few seconds {place.folder.name} still executes it: {remedy}")
    if len(places) < count_replicas(places):
        say("do the same at the machines of the other replicas")


def find_places(directory: Path) -> list[Place]:
    """Load the current members' replica folders in *directory*, or *directory* itself if it is a replica's folder."""
    folders = [directory] if (directory / REPLICA_FILE).exists() else replica_folders(directory)
    folders = [folder for folder in folders if identify(folder).is_present and (folder / CLUSTER_FILE).exists()]
    if not folders:
        raise ConfigurationError(f"{directory} holds no replica; name a replica's folder, or one with replica-0 in it")
    return [read_place(folder) for folder in folders]


def read_place(folder: Path) -> Place:
    """Read a replica's records of failing and skipped batches. The replica may be running."""
    configuration = load_configuration(folder)
    incarnation = configuration.incarnation
    return Place(folder, configuration, read_notes(folder, incarnation), read_skipped(folder, incarnation))


def count_replicas(places: list[Place]) -> int:
    """Return the number of replicas in the newest configuration among *places*."""
    return max((place.configuration for place in places), key=lambda one: one.number).replica_count


def batches_to_skip(places: list[Place], number: int, position: int = NOWHERE) -> set[Batch]:
    """Return the failing batches with this sequence number. If there are several, at most one can have committed."""
    found = {batch for place in places for batch in place.batches(number)}
    suspects = [place.notes.suspect for place in places if place.notes.suspect is not None]
    positions = {one.position for one in suspects if one.batch in found} - {NOWHERE}
    # A single replica may be slower than the others, and stuck at an earlier operation.
    is_mistyped = (
        len(places) > 1 and positions and not any(covers(position == NOWHERE or (position,), one) for one in positions)
    )
    if not found or is_mistyped:
        known = "; ".join(place.describe() for place in places)
        raise ConfigurationError(f"no replica here has trouble with batch {label(number, position)}. {known}")
    executed = [place for place in places if place.has_executed(number, position)]
    if len(executed) > (quorums_of(count_replicas(places)).faults if len(places) > 1 else 0):
        names = ", ".join(place.folder.name for place in executed)
        raise Failure(
            f"{names} executed batch {number}, and clients may know its results: it is not skipped. "
            "Restart the replicas that refuse it: they try it once more, or fetch the state that came of it"
        )
    return found


def is_executing(place: Place, number: int) -> bool:
    """Whether the replica is executing the batch now."""
    suspect = read_notes(place.folder, place.configuration.incarnation).suspect
    is_in_it = suspect is not None and suspect.is_present and suspect.batch.sequence_number == number
    return is_in_it and is_running(place.folder)


def show(places: list[Place], as_json: bool) -> None:
    """Print each replica's failing batch."""
    if not as_json:
        for place in places:
            say(place.describe())
        return
    print_json(
        [
            {
                "folder": str(place.folder),
                "executed": place.notes.done,
                "sequence_number": None if suspect is None else suspect.batch.sequence_number,
                "target": None if suspect is None else label(suspect.batch.sequence_number, suspect.position),
                "deaths": 0 if suspect is None else suspect.deaths,
                "operation": None if suspect is None else suspect.describe(),
                "skipped": sorted(batch.sequence_number for batch in place.skipped),
            }
            for place, suspect in ((place, place.notes.suspect) for place in places)
        ]
    )
