"""Parses and runs lesson scripts, which are plain text:

    # Lines like this one explain. The first one is the title.

    cluster replicas=4
    ask a write x 1
    run 20
    ----
         0.0  a            asks write x 1

    crash 0

Blank lines separate blocks of commands. The text below `----` is the block's expected output, for readers and tests. It
is ignored when the script runs.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from quorate.errors import ConfigurationError
from quorate.lab.classroom import commands
from quorate.lab.classroom.seen import Seen, line_of
from quorate.lab.classroom.stage import Stage

SEEN: Final = "----"
"""Separator between a block's commands and their output."""
SCENE: Final = "scene"
"""The script command that ends the set-up. Events before it are not shown."""


class Step(NamedTuple):
    """A script line: a command or a comment."""

    line: int
    """Line number in the script."""
    text: str

    @property
    def is_comment(self) -> bool:
        """Whether the line is a comment."""
        return self.text.startswith("#")


class Played(NamedTuple):
    """An executed step, with the events that it produced."""

    step: Step
    seen: list[Seen]
    broken: list[str]
    """Descriptions of the invariant violations that this step caused."""


def blocks_of(text: str) -> list[list[Step]]:
    """Parse a script into blocks of steps, dropping the recorded output."""
    blocks: list[list[Step]] = [[]]
    is_output = False
    for number, line in enumerate(text.splitlines(), start=1):
        if not line.strip():
            blocks.append([])
            is_output = False
        elif line.strip() == SEEN:
            is_output = True
        elif not is_output:
            blocks[-1].append(Step(number, line.strip()))
    return [block for block in blocks if block]


def title_of(text: str) -> str:
    """Return a script's title: its first line, if that is a comment."""
    first = text.partition("\n")[0]
    return first.lstrip("# ") if first.startswith("#") else ""


def do(stage: Stage, step: Step) -> Played:
    """Carry out one step."""
    if step.is_comment:
        return Played(step, [], [])
    before, seen, broken = stage.plan, len(stage.seen), len(stage.broken)
    commands.do(stage, step.text)
    if stage.plan is not before:  # a new world
        return Played(step, [], [])
    return Played(step, stage.seen[seen:], stage.broken[broken:])


def play_script(stage: Stage, text: str, name: str) -> Iterator[list[Played]]:
    """Run a script, yielding each block's results. Errors give *name* and the line number.

    Events before the command `scene` are omitted: they only set up the lesson.
    """
    blocks = blocks_of(text)
    is_told = all(step.text != SCENE for block in blocks for step in block)
    for block in blocks:
        played = []
        for step in block:
            is_told = is_told or step.text == SCENE
            try:
                done = do(stage, step)
            except ConfigurationError as error:
                raise ConfigurationError(f"{name}, line {step.line}: {error}") from None
            played.append(done if is_told else done._replace(seen=[]))
        yield played


def lines_of(played: Played, stage: Stage) -> list[str]:
    """Format a step's events and violations as lines of text."""
    lines = (line_of(seen, stage.plan.replicas) for seen in played.seen)
    return [*(line for line in lines if line is not None), *played.broken]


def run_script(text: str) -> str:
    """Run a script, and return its text with the output regenerated."""
    stage = Stage()
    blocks: list[str] = []
    for block in play_script(stage, text, "the script"):
        said = [played.step.text for played in block]
        seen = [line for played in block for line in lines_of(played, stage)]
        is_comment = all(played.step.is_comment for played in block)
        blocks.append("\n".join(said if is_comment else [*said, SEEN, *seen]))
    return "\n\n".join(blocks) + "\n"
