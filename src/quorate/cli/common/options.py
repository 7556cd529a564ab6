"""Options and types of options that several commands share."""

from __future__ import annotations

import math
import sys
from collections.abc import Callable
from contextlib import redirect_stdout
from pathlib import Path
from typing import Any, Final, TypeVar

import click

from quorate.host.writing import is_stream
from quorate.text.units import parse_duration

_Command = TypeVar("_Command", bound=Callable[..., Any])
COMMAND_LINE: Final = "quorate.command_line"
WANTS_JSON: Final = "quorate.wants_json"
"""Key in click's `Context.meta` that tells the error handler in `cli.main` that `--json` was given."""


class Seconds(click.FloatRange):
    """A finite duration in seconds: positive, or at least *least*."""

    def __init__(self, least: float | None = None) -> None:
        super().__init__(min=least or 0, min_open=least is None)

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> float:
        """Parse a number of seconds, or a duration with a unit. Rejects `nan` and `inf`."""
        try:
            seconds = float(value if (duration := parse_duration(str(value))) is None else duration)
        except ValueError:
            seconds = math.nan
        if not math.isfinite(seconds):
            self.fail(f"{value!r} is not a number of seconds, or a duration such as 500ms, 5min or 1d.", param, ctx)
        super().convert(seconds, param, ctx)  # checks the range
        return seconds


class OutputFile(click.Path):
    """A file that a command produces. If it is `-` or a pipe, the command's messages go to standard error."""

    def __init__(self) -> None:
        super().__init__(dir_okay=False, readable=False, path_type=Path)

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        """Return the path."""
        if ctx is not None and is_stream(Path(value)):
            ctx.with_resource(redirect_stdout(sys.stderr))
        return super().convert(value, param, ctx)


def _note_json(ctx: click.Context, param: click.Parameter, is_given: bool) -> bool:
    ctx.meta[WANTS_JSON] = is_given
    return is_given


json_option: Final = click.option("--json", "as_json", is_flag=True, callback=_note_json, help="Print JSON.")
timeout_option: Final = click.option(
    "--timeout", default=10.0, show_default=True, type=Seconds(), help="Seconds to wait for an answer."
)
replica_timeout_option: Final = click.option(
    "--timeout", default=2.0, show_default=True, type=Seconds(), help="Seconds to wait for each replica's answer."
)


def _refuse_empty(ctx: click.Context, param: click.Parameter, path: str) -> str:
    if not path:  # e.g. an unset shell variable
        raise click.BadParameter("a path cannot be empty; / is the whole volume.")
    return path


subdir_option: Final = click.option(
    "--subdir", default="/", metavar="PATH", callback=_refuse_empty, help="Mount only this directory of the volume."
)


plaintext_option: Final = click.option(
    "--allow-plaintext",
    is_flag=True,
    help="Let the gateway listen beyond loopback without TLS. Its password or token, and all data, cross the network "
    "unencrypted.",
)


def log_level_option(
    text: str = "Level of the log on standard error.", default: str = "warning"
) -> Callable[[_Command], _Command]:
    """Return the --log-level option, with *text* as its help."""
    levels = click.Choice(["debug", "info", "warning", "error"])
    return click.option("--log-level", type=levels, default=default, show_default=True, help=text)
