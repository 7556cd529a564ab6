"""`quorate stage`: store a new version of replicated classes for `quorate upgrade`."""

from __future__ import annotations

from pathlib import Path

import click

from quorate.admin.versions import path_of
from quorate.cli.common.directory import FolderCommand
from quorate.cli.common.output import print_json, say
from quorate.errors import ConfigurationError
from quorate.folders.folder import REPLICA_FILE
from quorate.objects.code import versions
from quorate.objects.code.sources import path_below_root
from quorate.services.loading import try_version


@click.command(cls=FolderCommand)
@click.argument("module")
@click.option(
    "--replica",
    type=click.Path(path_type=Path),
    metavar="FOLDER",
    help="Stage it in this replica's folder. Use this if the code is read-only.",
)
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def stage(module: str, replica: Path | None, as_json: bool) -> None:
    """Stage the current version of MODULE, so that a running cluster can change to it.

    Run this on each machine, in the folder in which its replica is started, after you have put the new files there.
    MODULE may be a package. It is loaded as a running replica would load it, and refused if that fails.
    Nothing changes yet: `quorate upgrade DIRECTORY MODULE` lets all replicas change to the new version at once. The
    version waits in MODULE.versions, beside the file, and the replica copies it into its own folder. A replica that is
    restarted with the new files stages them by itself.

    \b
    Example:  quorate stage bank
              quorate upgrade shop bank

    Exit codes: 0 staged; 2 there is no such module, or its classes cannot be used.
    """
    if replica is not None and not (replica / REPLICA_FILE).is_file():
        raise ConfigurationError(f"{replica} has no {REPLICA_FILE}: give --replica the folder of a replica")
    path = path_of(module)
    try_version(module, path)
    try:
        version = versions.stage(path, replica=replica)
    except OSError as error:
        remedy = "name the replica's folder with --replica" if replica is None else "run this as the replica's user"
        raise ConfigurationError(f"{path} cannot be staged: {error.strerror}; {remedy}") from error
    if as_json:
        print_json({"module": module, "version": version})
    else:
        name = path_below_root(path)
        say(f"{name} is staged as version {version}; `quorate upgrade DIRECTORY {module}` activates it")
