"""Write docs/reference/commands.md and settings.md, which follow from the source: `python tools/reference.py`.

A test compares them with the source, so run this after a change of a command's help or of a setting.
"""

from __future__ import annotations

import inspect
import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import click
import msgspec

from quorate.cli.main import GROUPS, cli
from quorate.config import SETTING_CLASSES, SETTING_COMMENTS, Settings, new_settings
from quorate.exit_codes import ExitCode

FOLDER: Final = Path(__file__).resolve().parents[1] / "docs" / "reference"
SHARED_BY: Final = 3
"""An option that this many commands have alike is described once."""
OPTIONS_BY_NAME: Final = ("Test the protocol", "Learn the protocol")
"""The groups of commands that no cluster needs. They have guides of their own, and `--help` explains their options."""
_PUBLIC: Final = re.compile(r"--json|JSON|\{\w+\}|[A-Z]+_[A-Z]+")
"""Finds the paragraphs of a help text that programs rely on: JSON, placeholders and variables."""

_USUAL_EXIT_CODE: Final = re.compile(
    r"0 (done|listed|shown|written|removed)|1 it was refused, or (the request )?timed out|2 ((?! is ).)* is wrong"
)
"""Matches what the table of exit codes says already."""

_COMMANDS: Final = """# Commands

Every command, with its arguments, examples, options, and the exit codes that mean more than this table says.
`quorate COMMAND --help` adds a longer explanation, and explains the options of the lab's commands.

| exit code | |
|---|---|
"""

_SHARED: Final = """## Shared options

Each command lists its own options, and then, after "Also", those that it has of these. N stands for a number.
"""

_SETTINGS: Final = """# Settings

They are in `cluster.toml` under `[settings]`. The table has the defaults of a new cluster.
Several founders get `multi_party`. A missing line means the
default, except that `call_cpu_ms` is then 0, and `early_proposals` is `false`, as in a new cluster without `sync`.
Names that end in `_ms` are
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
    root = click.Context(cli)
    groups = {
        title: [found for name in names for found in _tree(cli.get_command(root, name), f"quorate {name}")]
        for title, names in GROUPS.items()
    }
    explained = [context for title in groups if title not in OPTIONS_BY_NAME for context in groups[title]]
    uses = Counter(option for context in explained for option in _options(context))
    shared: dict[str, str] = {}
    for (flag, text), count in uses.most_common():
        if count >= SHARED_BY:
            shared.setdefault(flag, text)
    page = [_COMMANDS + "".join(f"| {code} | {code.meaning} |\n" for code in ExitCode)]
    page += [_SHARED, "".join(_item(flag, shared[flag]) for flag in sorted(shared))]
    for title, contexts in groups.items():
        page.append(f"## {title}\n")
        for context in contexts:
            page += _entry(context)
            page += _explained_options(context, shared) if context in explained else _named_options(context)
    return "\n".join(page)


def _tree(command: click.Command | None, name: str) -> Iterator[click.Context]:
    """The context of a command, and those of the commands below it."""
    assert command is not None, name
    context = click.Context(command, info_name=name)
    yield context
    if isinstance(command, click.Group):
        for part in command.commands or command.list_commands(context):
            yield from _tree(command.get_command(context, part), f"{name} {part}")


def _options(context: click.Context) -> list[tuple[str, str]]:
    """Each option as it is typed, with its help."""
    options = (option for option in context.command.params if isinstance(option, click.Option))
    records = filter(None, (option.get_help_record(context) for option in options))
    return [(re.sub(r"(FLOAT|INTEGER)( RANGE)?$", "N", flag), " ".join(text.split())) for flag, text in records]


def _item(flag: str, text: str) -> str:
    return f"- `{flag}`: {_escaped(text)}\n"


def _escaped(text: str) -> str:
    """Plain text as Markdown. Code in backticks stays as it is."""
    return re.sub(r"(`[^`]*`)|([*\\]|(?<!\w)_)|<(?=[A-Za-z])", _escape, text)


def _escape(found: re.Match[str]) -> str:
    return found[1] or (f"\\{found[2]}" if found[2] else "&lt;")


def _entry(context: click.Context) -> Iterator[str]:
    """The blocks that describe a command, without its options."""
    command, name = context.command, context.info_name
    yield f"### {name}\n"
    arguments = [piece for piece in command.collect_usage_pieces(context) if piece != "[OPTIONS]"]
    if arguments and not isinstance(command, click.Group):
        yield f"Arguments: `{' '.join(arguments)}`\n"
    paragraphs = inspect.cleandoc(command.help or "").partition("\f")[0].split("\n\n")
    for index, paragraph in enumerate(paragraphs):
        if paragraph.startswith(("\b", "Example")):
            if not isinstance(command, click.Group):  # its commands have their own examples
                lines = re.sub(r"^(\x08\n)?(Examples?: +)?", "", paragraph).splitlines()
                yield "".join(f"    {line.strip()}\n" for line in lines)
        elif paragraph.startswith("Exit codes: "):
            codes = " ".join(paragraph.split()).removeprefix("Exit codes: ").removesuffix(".").split("; ")
            if own := [code for code in codes if not _USUAL_EXIT_CODE.fullmatch(code)]:
                yield _escaped(f"Exit codes: {'; '.join(own)}.\n")
        elif index == 0 or _PUBLIC.search(paragraph):
            yield _escaped(" ".join(paragraph.split())) + "\n"


def _name(flag: str) -> str:
    return f"`{flag.split()[0].rstrip(',')}`"


def _named_options(context: click.Context) -> Iterator[str]:
    if names := [_name(flag) for flag, _ in _options(context)]:
        yield f"Options: {', '.join(names)}\n"


def _explained_options(context: click.Context, shared: dict[str, str]) -> Iterator[str]:
    """The list of a command's options. Of a shared option it has only the name."""
    options = _options(context)
    lines = [_item(flag, text) for flag, text in options if shared.get(flag) != text]
    if others := [_name(flag) for flag, text in options if shared.get(flag) == text]:
        lines.append(f"- Also {', '.join(others)}\n")
    if lines:
        yield "".join(lines)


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
