"""`quorate explore`: bounded model checking of the real core."""

from __future__ import annotations

import sys
from collections.abc import Callable
from contextlib import nullcontext
from math import inf
from typing import NamedTuple

import click
from rich.progress import Progress as Bar
from rich.progress import SpinnerColumn, TextColumn, TimeElapsedColumn

from quorate.cli.common.output import print_json, say
from quorate.errors import ConfigurationError
from quorate.host.manual import MANUAL
from quorate.lab.small_worlds.bounds import REPLICAS, Bounds
from quorate.lab.small_worlds.narration import Counterexample, tell
from quorate.lab.small_worlds.search import Limits, Progress, Report, World, search
from quorate.lab.small_worlds.traitor import POWERS
from quorate.lab.small_worlds.weakened import WEAKENED


@click.command(epilog=f"\b\nSee {MANUAL}/internals/small-worlds.md.")
@click.option("--requests", default=1, show_default=True, help="Number of requests and sequence numbers: 1 or 2.")
@click.option("--views", default=2, show_default=True, help="Number of views to explore.")
@click.option(
    "--depth", type=click.IntRange(min=1), help="Stop after this many steps.  [default: when no state is left]"
)
@click.option("--states", type=click.IntRange(min=1), help="Stop after this many states.")
@click.option(
    "--traitors",
    metavar="I[,J]",
    help="Ids of the Byzantine replicas. [default: each primary, and one backup, in turn]",
)
@click.option(
    "--powers", metavar="TYPE,...", help=f"Message types that traitors may send: {', '.join(POWERS)}. [default: all]"
)
@click.option(
    "--early-proposals", is_flag=True, help="Do not count a PRE-PREPARE as the primary's vote, as in new clusters."
)
@click.option("--power-cuts", is_flag=True, help="Let any or all correct replicas lose power at any time.")
@click.option("--weaken", type=click.Choice(list(WEAKENED)), help="Weaken a protocol rule, to show why it is needed.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def explore(
    requests: int,
    views: int,
    depth: int | None,
    states: int | None,
    traitors: str | None,
    powers: str | None,
    early_proposals: bool,
    power_cuts: bool,
    weaken: str | None,
    as_json: bool,
) -> None:
    """Model-check four replicas of the real core, one of them Byzantine (the traitor).

    Within the bounds every message may be late, lost or repeated, every timer may expire at any time, and the traitor
    may send anything that its keys allow. 'No state is left' means that no interleaving breaks safety there.
    Two requests make too many states: give a --depth.

    With --weaken, the traitor is the replica that can exploit the weakened rule in the fewest steps, unless --traitors
    names another.

    \b
    Example:  quorate explore --requests 1 --views 2
              quorate explore --requests 2 --depth 5
              quorate explore --traitors 0,3 --powers PRE-PREPARE,PREPARE,COMMIT
              quorate explore --weaken f+1-commits

    Exit codes: 0 no violation; 1 a violation was found, and its steps are printed; 2 the command line is wrong.
    """
    weakened = None if weaken is None else WEAKENED[weaken]
    groups = [(weakened.traitor,)] if weakened is not None and traitors is None else _groups(traitors, views)
    if weakened is not None and weakened.is_of_early_proposals:
        early_proposals = power_cuts = True
    usual = Bounds(requests, views, powers=_types(powers), early_proposals=early_proposals, power_cuts=power_cuts)
    worlds = [usual._replace(traitors=group) for group in groups]
    for bounds in worlds:
        bounds.check()
    if weakened is not None and not as_json:
        say(f"A weaker rule: {weakened.text}.")
    limits = Limits(inf if depth is None else depth, inf if states is None else states)
    findings: list[_Finding] = []
    for bounds in worlds:
        with nullcontext() if weakened is None else weakened.applied():
            report = _explore(bounds, limits, as_json)
            story = tell(bounds, Limits(depth=report.depth + 1)) if report.verdict is not None else None
        findings.append(_Finding(report, story))
        if not as_json:
            _print(report, story)
    is_broken = any(finding.report.verdict is not None for finding in findings)
    if as_json:
        print_json([{**_document(*finding), "weakened": weaken} for finding in findings])
    elif is_broken and weakened is not None:
        say(f"Why the rule is not weaker: {weakened.reason}")
    sys.exit(1 if is_broken else 0)


class _Finding(NamedTuple):
    """The report of one exploration, with its counterexample if any."""

    report: Report
    story: Counterexample | None


def _types(text: str | None) -> frozenset[str] | None:
    """Parse --powers into the message types that Byzantine replicas may send. None means all types."""
    if text is None:
        return None
    names = [name.strip().upper() for name in text.split(",")]
    for name in names:
        if name not in POWERS:
            raise ConfigurationError(f"--powers {text}: traitors send no {name!r} here; choose of {', '.join(POWERS)}")
    return frozenset(POWERS[name] for name in names)


def _groups(text: str | None, views: int) -> list[tuple[int, ...]]:
    """Return the sets of Byzantine replicas to explore. Replicas that never become primary are symmetric, so one
    represents them all."""
    if text is None:
        return [(replica,) for replica in range(min(views + 1, REPLICAS))]
    names = text.split(",")
    if not all(name.isdecimal() for name in names):
        raise ConfigurationError(f"--traitors {text}: expected numbers of replicas, for example 0 or 0,3")
    return [tuple(sorted({int(name) for name in names}))]


def _explore(bounds: Bounds, limits: Limits, as_json: bool) -> Report:
    columns = (SpinnerColumn(), TextColumn("{task.description}"), TimeElapsedColumn())
    with Bar(*columns, disable=as_json or not sys.stderr.isatty(), transient=True) as bar:
        bar.add_task(_title(bounds))
        return search(World(bounds), limits, _shown(bar, _title(bounds)))


def _shown(bar: Bar, title: str) -> Callable[[Progress], None]:
    def show(progress: Progress) -> None:
        text = f"{title}: depth {progress.depth}, {progress.states:,} states, {progress.frontier:,} of them new"
        bar.update(bar.task_ids[0], description=text)

    return show


def _title(bounds: Bounds) -> str:
    traitors = f"traitor{'s' if len(bounds.traitors) > 1 else ''} {' and '.join(map(str, bounds.traitors))}"
    numbers = "one request" if bounds.requests == 1 else f"{bounds.requests} requests"
    last = bounds.views - 1
    more = ", early proposals" * bounds.early_proposals + ", power cuts" * bounds.power_cuts
    return f"{numbers}, view{'s 0 to ' + str(last) if last else ' 0'}, {traitors}{more}"


def _print(report: Report, story: Counterexample | None) -> None:
    if report.verdict is not None:
        ending = "A RULE IS BROKEN"
    elif report.is_complete:
        ending = "no state is left, and no rule is broken"
    else:
        ending = f"stopped at a limit; to depth {report.depth} every state was met, and no rule is broken"
    say(f"{_title(report.bounds)}: {ending}")
    say(
        f"  {report.states:,} states, {report.transitions:,} transitions, depth {report.depth}; "
        f"{report.replica_states:,} states of single replicas, {report.messages:,} messages, "
        f"{report.core_steps:,} steps of the core; {report.seconds:.1f} s"
    )
    if story is not None:
        say(f"  {story.verdict.rule}: {story.verdict.text}")
        say("  the shortest way there" + (", run again on fresh replicas:" if story.is_real else ":"))
        for number, line in enumerate(story.lines, 1):
            say(f"  {number:>3}. {line}")
        if not story.is_real:
            say("  Fresh replicas did not break the rule: the reductions added this run. Please report it.")


def _document(report: Report, story: Counterexample | None) -> dict[str, object]:
    verdict = report.verdict if story is None else story.verdict
    powers = report.bounds.powers
    return {
        "requests": report.bounds.requests,
        "views": report.bounds.views,
        "traitors": list(report.bounds.traitors),
        "powers": None if powers is None else [name for name, kind in POWERS.items() if kind in powers],
        "early_proposals": report.bounds.early_proposals,
        "power_cuts": report.bounds.power_cuts,
        "is_complete": report.is_complete,
        "depth": report.depth,
        "states": report.states,
        "transitions": report.transitions,
        "layers": list(report.layers),
        "replica_states": report.replica_states,
        "messages": report.messages,
        "core_steps": report.core_steps,
        "seconds": round(report.seconds, 3),
        "broken": None if verdict is None else {"rule": verdict.rule, "text": verdict.text},
        "story": None if story is None else {"is_real": story.is_real, "lines": list(story.lines)},
    }
