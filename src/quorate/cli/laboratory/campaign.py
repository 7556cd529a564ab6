"""`quorate campaign`: run many simulator seeds on all cores or a Dask cluster, and write a report."""

from __future__ import annotations

import signal
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import timedelta
from pathlib import Path
from threading import Event
from types import FrameType
from typing import Final

import click
import msgspec
from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeRemainingColumn

from quorate.cli.common.output import print_json, say
from quorate.cli.laboratory.sim import service_option, strategies_option, without_option
from quorate.errors import ConfigurationError
from quorate.host import system
from quorate.lab.adversary.registry import CLIENT_STRATEGIES, REPLICA_STRATEGIES
from quorate.lab.campaign.crew import assemble
from quorate.lab.campaign.record import REPORT, RESULTS, Record
from quorate.lab.campaign.report import Subject, write_report
from quorate.lab.campaign.runner import Runner
from quorate.lab.campaign.selection import Seeds, Selection, missing
from quorate.lab.campaign.sources import sources_digest
from quorate.lab.campaign.summary import Failure, Summary, Tally
from quorate.lab.sim.explore import names_in
from quorate.lab.sim.profiles import MIXED, PROFILES
from quorate.lab.sim.rules import RULES, RULES_HELP, RulesName
from quorate.text.wording import counted

STRATEGIES: Final = {
    **dict.fromkeys(REPLICA_STRATEGIES, "replica"),
    **dict.fromkeys(CLIENT_STRATEGIES, "client"),
}
_REPORT_SECONDS: Final = 60.0
"""Interval between report updates during a run."""


@click.command()
@click.option("--seeds", default="0:100000", show_default=True, metavar="A:B", help="Seed range, excluding B.")
@click.option(
    "--profile", default=MIXED, show_default=True, help=f"Fault profile: all in turn, or one of {', '.join(PROFILES)}."
)
@click.option("--replicas", default="4,7,10", show_default=True, metavar="N,...", help="Cluster sizes, used in turn.")
@strategies_option
@service_option
@without_option
@click.option("--scheduler", metavar="ADDRESS", help="A Dask scheduler.  [default: one on this machine]")
@click.option("--rules", type=click.Choice(RULES), metavar="NAME", default="python", help=RULES_HELP)
@click.option("--jobs", type=click.IntRange(min=1), help="Number of local workers. [default: one per core]")
@click.option("--seconds", type=click.FloatRange(min=0, min_open=True), help="Stop after this many seconds.")
@click.option(
    "--output",
    type=click.Path(file_okay=False, path_type=Path),
    default=Path("quorate-data-campaign"),
    show_default=True,
    help="The folder of the results and the report; existing results are resumed.",
)
@click.option(
    "--resume", type=click.Path(exists=True, dir_okay=False, path_type=Path), help="A results file to resume."
)
@click.option("--mix", is_flag=True, help="Add to results of other code versions, and rerun their seeds.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def campaign(
    seeds: str,
    profile: str,
    replicas: str,
    strategies: str,
    service: str,
    without: str,
    scheduler: str | None,
    rules: RulesName,
    jobs: int | None,
    seconds: float | None,
    output: Path,
    resume: Path | None,
    mix: bool,
    as_json: bool,
) -> None:
    """Run many simulations across cores or machines, and write a report.

    Progress is saved: after Ctrl-C, --seconds or a power failure, repeat the command to resume.

    \b
    Example:  quorate campaign --seeds 0:20000
              quorate campaign --seeds 0:1000000 --scheduler tcp://10.0.0.1:8786

    Exit codes: 0 no violation; 1 a violation was found, and its seeds are printed; 2 the command line is wrong.
    """
    if scheduler is not None and jobs is not None:
        raise ConfigurationError("--jobs is for this machine: a --scheduler has its own workers")
    selection = Selection(profile, _sizes(replicas), names_in(strategies), service, names_in(without), rules)
    selection.check()
    wanted = _parse_seeds(seeds)
    record = Record(resume if resume is not None else output / RESULTS)
    try:
        session = _Session(record, selection, wanted, as_json)
        session.check(mix)
        session.run(scheduler, jobs or system.cpu_count(), seconds)
    finally:
        record.close()
    sys.exit(1 if session.tally().failures else 0)


def _sizes(text: str) -> tuple[int, ...]:
    parts = text.split(",")
    if not all(part.isdecimal() and len(part) < 4 for part in parts):
        raise ConfigurationError(f"--replicas {text}: expected numbers with commas between them, for example 4,7,10")
    return tuple(map(int, parts))


def _parse_seeds(text: str) -> Seeds:
    first, separator, end = text.partition(":")
    if not (separator and first.isdecimal() and end.isdecimal() and max(len(first), len(end)) < 19):
        raise ConfigurationError(f"--seeds {text}: expected A:B, for example 0:20000")
    if int(first) >= int(end):
        raise ConfigurationError(f"--seeds {text}: there is no seed between these; A has to be smaller than B")
    return Seeds(int(first), int(end))


class _Session:
    """One invocation of `quorate campaign`."""

    def __init__(self, record: Record, selection: Selection, wanted: Seeds, as_json: bool) -> None:
        self._record = record
        self._selection = selection
        self._wanted = wanted
        self._as_json = as_json
        self._report = record.path.with_name(REPORT)
        self._reported_at = 0.0
        self._remark = ""

    def check(self, mix: bool) -> None:
        """Refuse to mix results from different code versions, unless --mix is given."""
        others = {summary.sources: summary.version for summary in self._record.summaries}
        others.pop(sources_digest(), None)
        if others and not mix:
            versions = ", ".join(sorted(set(others.values())))
            raise ConfigurationError(
                f"{self._record.path} holds results of other sources ({versions}): "
                "add --mix to have these beside them, or choose another --output"
            )

    def tally(self) -> Tally:
        """Sum all recorded results of the current code version, including seeds outside the requested range."""
        return self._record.tally(lambda summary: summary.sources == sources_digest())

    def run(self, scheduler: str | None, jobs: int, seconds: float | None) -> None:
        """Run the seeds that have no result yet, write the report, and print a summary."""
        pending = list(missing(self._wanted, self._record.done(self._selection, sources_digest())))
        left = sum(map(len, pending))
        done = len(self._wanted) - left
        if done:
            self._say(f"{done:,} of {counted(len(self._wanted), 'seed')} are done: going on with the rest")
        if left:
            with _stopped_by_signals() as stop, assemble(scheduler, min(jobs, left)) as crew:
                self._say(f"{counted(left, 'seed')} on {crew.place}; results in {self._record.path}")
                runner = Runner(self._selection, pending, crew, self._record, stop, seconds)
                with self._progress() as progress:
                    self._run(runner, progress, done)
                if runner.left:
                    self._remark = "It was stopped before all its seeds were run: the same command continues with them."
        self._write_report()
        self._print_ending()

    def _run(self, runner: Runner, progress: Progress, done: int) -> None:
        bar = progress.add_task("seeds", total=len(self._wanted), completed=done, failed=0, rate=0.0)
        began, count, failed = time.monotonic(), 0, 0

        def notice(summary: Summary) -> None:
            nonlocal count, failed
            count += len(summary.seeds)
            failed += len(summary.failures)
            for failure in summary.failures:
                self._print_failure(failure, progress)
            rate = count / max(time.monotonic() - began, 1e-9)
            progress.update(bar, completed=done + count, failed=failed, rate=rate)
            if time.monotonic() - self._reported_at > _REPORT_SECONDS:
                self._write_report()
                if progress.disable:
                    left = timedelta(seconds=round((len(self._wanted) - done - count) / rate))
                    self._say(
                        f"{counted(done + count, 'seed')}, {failed} failed, {rate:.1f} a second, all done in {left}"
                    )

        self._reported_at = began
        runner.run(notice)

    def _progress(self) -> Progress:
        return Progress(
            TextColumn("{task.description}"),
            BarColumn(),
            MofNCompleteColumn(),
            TextColumn("{task.fields[failed]} failed, {task.fields[rate]:.1f} a second, all done in"),
            TimeRemainingColumn(),
            console=Console(stderr=True),
            disable=self._as_json or not sys.stderr.isatty(),
            transient=True,
            speed_estimate_period=600,
        )

    def _say(self, line: str) -> None:
        if not self._as_json:
            say(line)

    def _print_failure(self, failure: Failure, progress: Progress) -> None:
        lines = [
            f"seed {failure.seed}, profile {failure.profile}, {failure.replicas} replicas broke the rule "
            f"'{failure.rule}': {failure.text}",
            f"  liars: {failure.liars}",
            f"  run it again: {failure.command}",
        ]
        if not progress.disable:
            progress.console.print("\n".join(lines), markup=False, highlight=False, soft_wrap=True)
        else:
            self._say("\n".join(lines))

    def _write_report(self) -> None:
        write_report(self._report, self._record, Subject(sources_digest(), STRATEGIES, self._remark))
        self._reported_at = time.monotonic()

    def _print_ending(self) -> None:
        tally = self.tally()
        total = tally.total()
        if self._as_json:
            print_json(_as_document(tally, self._record.path, self._report))
            return
        if self._remark:
            say(self._remark)
        say(
            f"{counted(total.seeds, 'seed')}, {len(tally.failures)} failed: {total.messages:,} messages, "
            f"{total.virtual_time / 3.6e9:.2f} hours of virtual time, {total.views:,} views left, "
            f"{sum(name in tally.strategies for name in STRATEGIES)} of {len(STRATEGIES)} strategies met"
        )
        say(f"report: {self._report}")


def _as_document(tally: Tally, results: Path, report: Path) -> dict[str, object]:
    content = {name: msgspec.to_builtins(getattr(tally, name)) for name in Tally.__struct_fields__ if name != "arcs"}
    return {
        "sources": sources_digest(),
        "total": msgspec.to_builtins(tally.total()),
        **content,
        "results": str(results),
        "report": str(report),
    }


@contextmanager
def _stopped_by_signals() -> Iterator[Event]:
    """Yield an event that the first SIGINT or SIGTERM sets, so that running seeds can finish. A second signal stops at
    once."""
    stop = Event()

    def ask(number: int, frame: FrameType | None) -> None:
        if stop.is_set():
            raise KeyboardInterrupt
        stop.set()
        click.echo("stopping: what is being run comes to its end within seconds; once more to stop at once", err=True)

    before = {number: signal.signal(number, ask) for number in (signal.SIGINT, signal.SIGTERM)}
    try:
        yield stop
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
