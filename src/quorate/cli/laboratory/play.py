"""`quorate play`: scripted PBFT lessons, narrated message by message."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import suppress
from difflib import get_close_matches
from pathlib import Path
from typing import Final

import click

from quorate.auth.files import read_text
from quorate.cli.common.options import OutputFile
from quorate.cli.common.output import print_json, print_table, say
from quorate.errors import ConfigurationError
from quorate.host.writing import put_in_place
from quorate.lab.classroom import plays
from quorate.lab.classroom.commands import COMMANDS
from quorate.lab.classroom.script import Played, Step, do, lines_of, play_script, title_of
from quorate.lab.classroom.seen import document_of
from quorate.lab.classroom.stage import Stage

PROMPT: Final = "> "
ENDS: Final = ("quit", "exit")


@click.command()
@click.argument("play_name", metavar="[NAME|FILE]", required=False)
@click.option("--list", "lists", is_flag=True, help="List the built-in plays.")
@click.option("--textbook", is_flag=True, help="As in the paper's figures: no tentative execution, no read-only path.")
@click.option("--svg", type=OutputFile(), help="Also write a diagram to this SVG file.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def play(play_name: str | None, lists: bool, textbook: bool, svg: Path | None, as_json: bool) -> None:
    """Play a lesson on PBFT with real replicas: who says what to whom, millisecond by millisecond.

    Without a name you direct the play yourself: `help` lists the commands. FILE is a script with the same commands, one
    per line.

    \b
    Example:  quorate play --list
              quorate play null-request
              quorate play figure-1 --textbook --svg figure-1.svg

    Exit codes: 0 the protocol held; 1 one of its rules was broken, as by too many traitors; 2 the command line or the
    script is wrong.
    """
    if lists:
        _list(as_json)
        return
    stage = Stage(textbook)
    if play_name is None:
        if as_json:
            raise ConfigurationError("--json needs a play: name one of `quorate play --list`, or a file")
        title = "A play"
        _direct(stage)
    else:
        script = _read(play_name)
        title = title_of(script) or play_name
        blocks = play_script(stage, script, play_name)
        if as_json:
            _print_document(stage, title, blocks)
        else:
            _print_play(stage, blocks)
    if svg is not None:
        _write(svg, stage.picture(title))
    sys.exit(1 if stage.broken else 0)


def _list(as_json: bool) -> None:
    titles = {name: title_of(plays.script_of(name)) for name in plays.ORDER}
    if as_json:
        print_json([{"name": name, "title": title} for name, title in titles.items()])
    else:
        print_table(["play", "what it shows"], [[name, title] for name, title in titles.items()])


def _read(name: str) -> str:
    """Return the script of the built-in lesson *name*, or else the content of the file *name*."""
    if name in plays.ORDER:
        return plays.script_of(name)
    try:
        return read_text(Path(name), "name a script")
    except FileNotFoundError:
        alike = get_close_matches(name, plays.ORDER, n=1)
        hint = f"did you mean {alike[0]}?" if alike else "`quorate play --list` names the plays"
        raise ConfigurationError(f"{name}: there is no such play, and no such file; {hint}") from None
    except OSError as error:
        raise ConfigurationError(f"{name} cannot be read: {error.strerror}") from None


def _print_play(stage: Stage, blocks: Iterator[list[Played]]) -> None:
    for number, block in enumerate(blocks):
        if number:
            say()
        for played in block:
            _print_step(stage, played)


def _print_step(stage: Stage, played: Played) -> None:
    text = played.step.text
    say(text.lstrip("#").strip() if played.step.is_comment else f"{PROMPT}{text}")
    for line in lines_of(played, stage):
        say(line)


def _print_document(stage: Stage, title: str, blocks: Iterator[list[Played]]) -> None:
    steps = [
        {
            "command": played.step.text,
            "seen": [document_of(seen, stage.plan.replicas) for seen in played.seen],
            "broken": played.broken,
        }
        for block in blocks
        for played in block
        if not played.step.is_comment
    ]
    print_json({"title": title, "replicas": stage.plan.replicas, "steps": steps})


def _direct(stage: Stage) -> None:
    """Run commands from standard input until it ends or the user quits."""
    is_person = sys.stdin.isatty()
    if is_person:
        with suppress(ImportError):
            import readline  # noqa: F401 - gives `input` a history and the arrow keys
        say("Four replicas, and clients a, b and c. Try: ask a write x 1, then: run 20. `help` lists all, `quit` ends.")
    for number, line in enumerate(_lines(is_person), start=1):
        if line.lower() in ENDS:
            return
        if line == "help":
            print_table(["say", "what it does"], [[each.usage, each.help] for each in COMMANDS.values()])
            continue
        try:
            for seen in lines_of(do(stage, Step(number, line)), stage):
                say(seen)
        except ConfigurationError as error:
            if not is_person:
                raise ConfigurationError(f"line {number}: {error}") from None
            say(str(error))


def _lines(is_person: bool) -> Iterator[str]:
    """Yield the non-empty lines of standard input."""
    while True:
        try:
            line = input(PROMPT if is_person else "").removeprefix("\N{BYTE ORDER MARK}").strip()
        except EOFError:
            return
        if line:
            yield line


def _write(path: Path, picture: str) -> None:
    with put_in_place(path, may_replace=True, mode=None, may_stream=True) as file:
        file.write(picture.encode())
