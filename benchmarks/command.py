"""The command line of the benchmarks."""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Iterator
from dataclasses import asdict
from pathlib import Path
from typing import Any, Final

import click

from benchmarks import machine, page
from benchmarks.catalogue import PARTS, Part
from benchmarks.processes import ROOT
from benchmarks.rounds import Options, Row
from benchmarks.runner import STOP_SECONDS, run_step

PUBLISHED: Final = ROOT / "benchmarks" / "RESULTS.md"
README: Final = ROOT / "README.md"
_MINUTES: Final = 18
_MINUTES_OF_OTHER_SIZES: Final = 24 * 60
_STEP_SHARE: Final = 1 / 3
"""Maximum share of the time limit for one step, so that a hang leaves time for the others."""


@click.command(context_settings={"help_option_names": ["-h", "--help"], "show_default": True})
@click.option("--only", multiple=True, type=click.Choice(list(PARTS)), metavar="PART", help="May be repeated.")
@click.option("--list", "lists", is_flag=True, help="Show the parts.")
@click.option("--rounds", "--repetitions", type=click.IntRange(1), default=Options.rounds, help="Number of rounds.")
@click.option("--seconds", type=click.FloatRange(0.1), default=Options.seconds, help="Length of a turn.")
@click.option("--keys", type=click.IntRange(10_000), default=Options.keys, help="Number of keys of a large state.")
@click.option("--full/--short", help="Add the workloads that take hours, and repeat the slow ones in every round.")
@click.option(
    "--baseline",
    type=click.Path(exists=True, file_okay=False, resolve_path=True),
    help="Another checkout, to compare with its restart, its light clients, its `files put` and its mount.",
)
@click.option("--minutes", type=click.FloatRange(1), help=f"Time limit.  [default: {_MINUTES} at the default sizes]")
@click.option("--publish", is_flag=True, help="Write benchmarks/RESULTS.md and the README's table.")
@click.option(
    "--output",
    type=click.Path(file_okay=False, path_type=Path),
    default="build",
    help="The folder for RESULTS.md without --publish.",
)
@click.option(
    "--directory",
    type=click.Path(exists=True, file_okay=False, writable=True, resolve_path=True, path_type=Path),
    default="/var/tmp",
    help="Where the servers keep their data. It should be on a disk, which /tmp may not be.",
)
@click.option("--json", "as_json", is_flag=True, help="Print each row as JSON, with the values of all rounds.")
def main(
    only: tuple[str, ...],
    lists: bool,
    minutes: float | None,
    publish: bool,
    output: Path,
    directory: Path,
    as_json: bool,
    **sizes: Any,
) -> None:
    """Measure Quorate beside etcd, CometBFT, PySyncObj and redis-server, in alternating rounds.

    The result file is saved after each row. With --only, it keeps the other parts if they are of the same commit.

    \b
    Example:  python -m benchmarks --only large-state --keys 3000000

    Exit codes: 0 measured, except for peers that are not installed; 1 a row has failed; 2 wrong options.
    """
    if lists:
        click.echo("\n".join(f"{name:<17}{part.summary}" for name, part in PARTS.items()))
        return
    options, commit = Options(**sizes), machine.commit(ignored=(PUBLISHED, README))
    minutes = minutes or (_MINUTES if options == Options() else _MINUTES_OF_OTHER_SIZES)
    deadline = time.monotonic() + 60 * minutes - 2 * STOP_SECONDS
    path = PUBLISHED if publish else output / PUBLISHED.name
    kept = page.sections_of(path.read_text(), commit) if only and path.exists() else {}
    if publish and only and not kept:
        raise click.UsageError(f"the published results are not of commit {commit}: publish a run without --only")
    path.parent.mkdir(parents=True, exist_ok=True)
    sections = {part.heading: kept.get(part.heading, page.NOT_MEASURED) for part in PARTS.values()}
    about, failed = machine.describe(directory), set()
    for name in only or PARTS:
        part = PARTS[name]
        click.echo(f"{name}: {part.summary}", err=True)
        for rows, note in _measure(part, options, directory, deadline, 60 * minutes * _STEP_SHARE, as_json):
            sections[part.heading] = page.section(f"{part.summary} `{command_for(name, options)}` {note}", rows)
            path.write_text(text := page.render(commit, about, sections))
            if publish:
                README.write_text(page.with_headline(README.read_text(), text))
            if any(row.has_failed for row in rows):
                failed.add(name)
    click.echo(f"the results are in {path}", err=True)
    if failed:
        sys.exit(f"some rows have failed; repeat them with --only {' --only '.join(sorted(failed))}")


def _measure(
    part: Part, options: Options, directory: Path, deadline: float, step_seconds: float, as_json: bool
) -> Iterator[tuple[list[Row], str]]:
    """Print each row of a part, and yield the rows so far with a note on the part's progress."""
    rows, began, others = [], time.monotonic(), machine.busy_with_others()
    for step in (*part.steps, *(part.full_steps if options.full else ())):
        for row in run_step(step, options, directory, min(step_seconds, deadline - time.monotonic())):
            click.echo(json.dumps(asdict(row)) if as_json else page.line_of(row))
            rows.append(row)
            yield rows, "has not finished."
    took = time.monotonic() - began
    share = max(0, machine.busy_with_others() - others) / took
    yield rows, f"took {took:.0f} s, while other programs used {share:.0%} of the machine."


def command_for(part: str, options: Options) -> str:
    """The command that repeats a part."""
    changed = {name: value for name, value in asdict(options).items() if value != getattr(Options, name)}
    flags = "".join(f" --{name}" if value is True else f" --{name} {value}" for name, value in changed.items())
    return f'make bench ARGS="--only {part}{flags}"'
