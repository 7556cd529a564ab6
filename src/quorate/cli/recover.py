"""`quorate recover`: schedule recovery of a replica that may be compromised or has a new disk."""

from __future__ import annotations

from pathlib import Path

import click

from quorate.cli.common.directory import FolderCommand
from quorate.cli.common.output import say
from quorate.cli.common.passphrase import ask_passphrase, passphrase_option
from quorate.folders.folder import load_replica
from quorate.host.own_command import own_name
from quorate.runtime.disk.durability import let_recover
from quorate.runtime.lifetime import hold_folder


@click.command(cls=FolderCommand)
@click.argument("folder", type=click.Path(path_type=Path))
@click.option("--clean", is_flag=True, help="Discard the replica's state, and fetch all of it from the others.")
@passphrase_option
def recover(folder: Path, clean: bool) -> None:
    """Let the replica of FOLDER recover at its next start, after it was compromised or lost its disk.

    Stop it first, and fix what was wrong with its machine. Then it trusts none of its votes, checks its state against
    what a quorum signed and fetches what differs, draws new session keys, and has the others forget what it signed
    before. The replica does not vote until its recovery is complete: recover one replica at a time, or f at most.

    A replica on a new disk has to recover too, or it could contradict its earlier votes.

    \b
    Example:  quorate recover quorate-data/replica-2
              quorate replica quorate-data/replica-2

    Exit codes: 0 it will recover; 2 the folder is wrong, or its replica runs.
    """
    loaded = load_replica(folder, ask_passphrase)
    with hold_folder(folder):
        let_recover(loaded, clean)
    say(f"{folder} recovers when it is started: {own_name()} replica {folder}")
    say(f"{own_name()} status shows how far it is; until it is normal it counts as failed")
