"""`quorate settings`: show the settings of a running cluster, and change them (docs/reference/settings.md)."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

import click
import msgspec

from quorate.admin.members import change_settings, checked_setting
from quorate.admin.standing import look
from quorate.admin.watching import Options
from quorate.cli.common.changes import change_options, run_change
from quorate.cli.common.directory import (
    ClusterCommand,
)
from quorate.cli.common.output import print_json, print_table
from quorate.cli.common.terminal import Terminal, has_terminal
from quorate.config import Settings
from quorate.errors import ConfigurationError


class _SettingsCommand(ClusterCommand):
    def names_directory(self, words: Sequence[str], args: Sequence[str]) -> bool:
        """Whether the first word is DIRECTORY, rather than a SETTING=VALUE."""
        return bool(words) and not words[0].startswith(tuple(f"{name}=" for name in Settings.__struct_fields__))


@click.command(cls=_SettingsCommand)
@change_options
@click.argument("changes", nargs=-1, metavar="[NAME=VALUE]...")
def settings(options: Options, as_json: bool, changes: tuple[str, ...]) -> None:
    """Show the settings of a running cluster, or change some at all its members.

    DIRECTORY is the cluster's folder, or a client's; only an administrator changes anything. All replicas take the new
    values at the same sequence number, and write them into their cluster.toml. Clients and gateways follow. A duration
    may end in ms, s, min, h or d, and a size in K, M, G or T, which are powers of 1024 with or without B or iB.

    \b
    Example:  quorate settings quorate-data
              quorate settings quorate-data view_change_timeout_ms=3000 checkpoint_interval=256

    Exit codes: 0 done; 1 it was refused, or timed out; 2 a name or a value is wrong; 5 the change awaits approvals.
    """
    if changes:
        wanted = dict(map(parse_setting, changes))
        if not has_terminal():  # a setting loses no data, so a script needs no --yes
            options = options._replace(ui=Terminal(as_json, is_confirmed=True))
        run_change(change_settings(options, wanted), as_json)
        return
    values = msgspec.structs.asdict(asyncio.run(look(options.directory, options.timeout)).settings)
    if as_json:
        print_json(values)
    else:
        print_table(
            ["setting", "value"], [[name, msgspec.json.encode(value).decode()] for name, value in values.items()]
        )


def parse_setting(change: str) -> tuple[str, bool | int | str]:
    """Parse and validate NAME=VALUE. Return the setting's name and typed value."""
    name, is_given, text = change.partition("=")
    if not is_given and name in Settings.__struct_fields__:
        raise ConfigurationError(f"{change}: write {name}=VALUE")
    return name, checked_setting(name, text.strip('"'))
