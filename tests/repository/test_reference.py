"""The reference pages name every command, option and setting that there is."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import click
import msgspec
import pytest

from quorate.cli.main import cli
from quorate.config import Settings
from quorate.monitor.doctor import QUESTIONS

REFERENCE = Path(__file__).parents[2] / "docs" / "reference"
ADVICE = "run `.venv/bin/python tools/reference.py`"


def commands(command: click.Command, name: str) -> Iterator[tuple[str, click.Command]]:
    """A command and all below it, with their whole names."""
    yield name, command
    if isinstance(command, click.Group):
        for below in command.list_commands(click.Context(command)):
            found = command.get_command(click.Context(command), below)
            assert found is not None
            if not found.hidden:
                yield from commands(found, f"{name} {below}")


@pytest.mark.parametrize(("name", "command"), list(commands(cli, "quorate"))[1:])
def test_every_command_stands_on_the_page_with_its_options(name: str, command: click.Command) -> None:
    _, heading, rest = (REFERENCE / "commands.md").read_text().partition(f"### {name}\n")
    assert heading, ADVICE
    section = rest.partition("\n### ")[0]
    shown = [option for option in command.params if isinstance(option, click.Option) and not option.hidden]
    assert [option.name for option in shown if not any(each in section for each in option.opts)] == [], ADVICE


def test_every_setting_stands_on_the_page() -> None:
    page = (REFERENCE / "settings.md").read_text()
    assert [field.name for field in msgspec.structs.fields(Settings) if f"| `{field.name}` |" not in page] == [], ADVICE


def test_the_manual_explains_each_question_of_doctor() -> None:
    page = (REFERENCE / "status.md").read_text()
    rows = re.findall(r"^\| (`.*?`) \|", page.partition("## What doctor checks")[2].partition("\n## ")[0], re.M)
    assert sorted(re.findall(r"`(\w+)`", " ".join(rows))) == sorted(QUESTIONS)
