"""`quorate settings`: show the settings of a running cluster, and change them (docs/reference/settings.md)."""

from __future__ import annotations

import asyncio
from difflib import get_close_matches

import click
import msgspec

from quorate.admin.standing import Standing, look
from quorate.cli.changing import Change
from quorate.cli.common.output import print_json, print_table
from quorate.cli.watching import Options, change_options
from quorate.client.changes import Wish
from quorate.config import NEVER_LIVE, Settings
from quorate.errors import ConfigurationError


@click.command()
@change_options
@click.argument("changes", nargs=-1, metavar="[NAME=VALUE]...")
def settings(options: Options, changes: tuple[str, ...]) -> None:
    """Show the settings of a running cluster, or change some at all its members.

    DIRECTORY is the cluster's folder, or a client's; only an administrator changes anything. All replicas take the new
    values at the same sequence number, and write them into their cluster.toml. Clients and gateways follow.

    \b
    Example:  quorate settings quorate-data
              quorate settings quorate-data view_change_timeout_ms=3000 checkpoint_interval=256

    Exit codes: 0 done; 1 it was refused, or is not done in time; 2 a name or a value is wrong; 5 it is proposed.
    """
    if changes:
        wanted = dict(map(parse_setting, changes))
        for name in wanted.keys() & NEVER_LIVE:
            raise ConfigurationError(
                f"{name} does not change while the cluster runs: docs/reference/settings.md says how"
            )
        Change(options, ["settings", *changes]).run(lambda standing: wish_for(wanted, standing))
        return
    values = msgspec.structs.asdict(asyncio.run(look(options.directory, options.timeout)).settings)
    if options.as_json:
        print_json(values)
    else:
        print_table(
            ["setting", "value"], [[name, msgspec.json.encode(value).decode()] for name, value in values.items()]
        )


def wish_for(wanted: dict[str, bool | int | str], standing: Standing) -> Wish:
    """The wish for these values. It takes a change also if only a few replicas have others, which were edited there."""
    differs = any(told.get(name, value) != value for told in standing.told_settings for name, value in wanted.items())
    return Wish(settings=wanted, number_min=standing.configuration.number + differs)


def parse_setting(change: str) -> tuple[str, bool | int | str]:
    """The name and the value in NAME=VALUE."""
    name, is_given, text = change.partition("=")
    if name not in Settings.__struct_fields__:
        alike = get_close_matches(name, Settings.__struct_fields__, n=1)
        hint = f"is {alike[0]} meant?" if alike else "`quorate settings DIRECTORY` lists them"
        raise ConfigurationError(f"there is no setting {name}: {hint}")
    if not is_given:
        raise ConfigurationError(f"{change}: write {name}=VALUE")
    try:
        value: bool | int | str = getattr(msgspec.convert({name: text.strip('"')}, Settings, strict=False), name)
    except msgspec.ValidationError as error:
        raise ConfigurationError(f"{change}: {str(error).partition(' - at')[0]}") from None
    return name, value
