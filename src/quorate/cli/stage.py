"""`quorate stage`: keep a new version of replicated classes, for `quorate upgrade`."""

from __future__ import annotations

import click

from quorate.admin.versions import keep, path_of
from quorate.cli.common.output import print_json, say
from quorate.objects.code.sources import path_below_root
from quorate.services.loading import try_version


@click.command()
@click.argument("module")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def stage(module: str, as_json: bool) -> None:
    """Stage the current version of MODULE, so that a running cluster can change to it.

    Run this on each machine, in the folder in which its replica is started, after you have put the new files there.
    MODULE may be a package. It is loaded as a running replica would load it, and refused if that fails.
    Nothing changes yet: `quorate upgrade DIRECTORY MODULE` lets all replicas change to the new version at once. The
    version is kept in the folder MODULE.versions, beside the file.

    \b
    Example:  quorate stage bank
              quorate upgrade shop bank

    Exit codes: 0 the version is kept; 2 there is no such module, or its classes cannot be used.
    """
    path = path_of(module)
    try_version(module, path)
    version = keep(path)
    if as_json:
        print_json({"module": module, "version": version})
    else:
        name = path_below_root(path)
        say(f"{name} is staged as version {version}; `quorate upgrade DIRECTORY {module}` activates it")
