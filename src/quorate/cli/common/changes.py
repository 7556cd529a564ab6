"""Shared options and output of the reconfiguration commands."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from functools import wraps
from pathlib import Path
from typing import Any

import click
import msgspec

from quorate.admin.standing import describe_group
from quorate.admin.watching import WAIT_SECONDS, Options
from quorate.cli.common.directory import directory_argument
from quorate.cli.common.options import Seconds, json_option, timeout_option
from quorate.cli.common.output import print_json, say
from quorate.cli.common.passphrase import passphrase_option
from quorate.cli.common.terminal import Terminal
from quorate.client.changes import named_replicas
from quorate.config import ClusterConfiguration


def change_options(command: Callable[..., None]) -> Callable[..., None]:
    """Decorator that adds DIRECTORY and the reconfiguration options, and passes `Options` and `as_json` first."""

    @wraps(command)
    def run(directory: Path, timeout: float, wait: float, yes: bool, as_json: bool, **own: Any) -> None:
        command(Options(directory, timeout, wait, Terminal(as_json, yes)), as_json, **own)

    wait = click.option(
        "--wait", default=WAIT_SECONDS, show_default=True, type=Seconds(), help="Seconds to wait for the whole change."
    )
    yes = click.option("--yes", is_flag=True, help="Go on without asking.")
    return directory_argument(yes(wait(timeout_option(json_option(passphrase_option(run))))))


def run_change(change: Coroutine[None, None, ClusterConfiguration], as_json: bool) -> None:
    """Run a reconfiguration, and print the new configuration."""
    configuration = asyncio.run(change)
    if as_json:
        replicas = [{"id": at, **msgspec.to_builtins(one)} for at, one in enumerate(named_replicas(configuration))]
        print_json({"configuration": configuration.number, "replicas": replicas})
    else:
        say(f"done: configuration {configuration.number} has {describe_group(configuration.replica_count)}")
