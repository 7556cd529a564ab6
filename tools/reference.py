"""Write docs/reference/commands.md and settings.md, which follow from the source: `python tools/reference.py`.

A test compares them with the source, so run this after a change of a command's help or of a setting.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any, Final

import click
import msgspec

from quorate.cli.main import GROUPS, cli
from quorate.config import SETTING_CLASSES, SETTING_COMMENTS, Settings, new_settings
from quorate.exit_codes import ExitCode

FOLDER: Final = Path(__file__).resolve().parents[1] / "docs" / "reference"
WIDTH: Final = 100

_COMMANDS: Final = """# Commands

What `quorate COMMAND --help` prints, for every command. Many take `--json`, for programs.

| exit code | |
|---|---|
"""

_SETTINGS: Final = """# Settings

They are in `cluster.toml` under `[settings]`. The table has the defaults of a new cluster. A missing line means the
default, except that `call_cpu_ms` is then 0,
and `early_proposals` is `false`, as in a new cluster without `sync`. Names that end in `_ms` are
milliseconds, those that end in `_bytes_max` bytes. [`quorate settings`](../operations/members.md#settings) changes all
but `durability` and `transport` while the cluster runs. The class of a setting says
[how to change it by hand](reconfiguration.md#changing-settings-offline):

- **local**: at one replica after the other, while the cluster runs.
- **restart**: at all members, while they are stopped. `durability = "memory"` is refused while storage holds data.
- **fixed**: stored votes or their execution depend on it. A replica that holds such votes exits with code 2, and the
  change needs a backup.

| setting | default | values | class | what it does |
|---|---|---|---|---|
"""


def commands() -> str:
    """The page of all commands."""
    context = click.Context(cli)
    page = [_COMMANDS + "".join(f"| {code} | {code.meaning} |\n" for code in ExitCode)]
    for title, names in GROUPS.items():
        page.append(f"## {title}\n")
        page += [_help(command, f"quorate {name}") for name in names if (command := cli.get_command(context, name))]
    return "\n".join(page)


def _help(command: click.Command, name: str) -> str:
    """The help of a command, and of those below it."""
    context = click.Context(command, info_name=name, max_content_width=WIDTH, terminal_width=WIDTH)
    text = "\n".join(line.rstrip() for line in command.get_help(context).splitlines())
    own = f"### {name}\n\n```text\n{text}\n```\n"
    if not isinstance(command, click.Group):
        return own
    below = {part: command.get_command(context, part) for part in command.commands or command.list_commands(context)}
    return "\n".join([own, *(_help(found, f"{name} {part}") for part, found in below.items() if found)])


def settings() -> str:
    """The page of all settings."""
    rows = []
    for field in msgspec.inspect.type_info(Settings).fields:  # type: ignore[attr-defined]
        name = field.name
        default = msgspec.json.encode(getattr(new_settings(), name)).decode()
        cells = (f"`{name}`", f"`{default}`", _values(field.type), SETTING_CLASSES[name], SETTING_COMMENTS[name])
        rows.append(f"| {' | '.join(cells)} |")
    return _SETTINGS + "\n".join(rows) + "\n"


def _values(kind: Any) -> str:
    """What a setting may be."""
    if isinstance(kind, msgspec.inspect.LiteralType):
        return ", ".join(f'`"{value}"`' for value in kind.values)
    if isinstance(kind, msgspec.inspect.BoolType):
        return "`true`, `false`"
    if kind.le is None:
        return f"{kind.ge:,} or more"
    return f"{kind.ge:,} to {kind.le:,}"


PAGES: Final = {"commands.md": commands, "settings.md": settings}

if __name__ == "__main__":
    for name, page in PAGES.items():
        (FOLDER / name).write_text(page(), encoding="utf-8")
        print(f"wrote {FOLDER / name}")
