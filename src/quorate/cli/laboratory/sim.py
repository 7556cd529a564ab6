"""`quorate sim`: deterministic simulation with faults derived from a seed."""

from __future__ import annotations

import sys
from collections import Counter
from pathlib import Path
from typing import Final, NamedTuple, NoReturn

import click
import msgspec
from click.core import ParameterSource
from rich.progress import Progress

from quorate.auth.files import read_text
from quorate.cli.common.options import OutputFile
from quorate.cli.common.output import print_json, say
from quorate.errors import ConfigurationError
from quorate.host.writing import put_in_place
from quorate.lab.run_file.recorder import record_run
from quorate.lab.sim.changing_world import world_of
from quorate.lab.sim.explore import Campaign, SeedReport, Totals, names_in, run_seeds
from quorate.lab.sim.introduction import introduce, liars_in
from quorate.lab.sim.life import SequenceTracer
from quorate.lab.sim.plan import Plan, decode_plan, encode_plan, liars_of
from quorate.lab.sim.profiles import MIXED, PROFILES
from quorate.lab.sim.rules import RULES, RULES_HELP, RulesName
from quorate.lab.sim.shrink import shrink
from quorate.lab.sim.switches import OFF
from quorate.lab.sim.trace import Tracer
from quorate.lab.sim.world import Outcome
from quorate.services.loading import service_named
from quorate.services.registry import SHORT_NAMES
from quorate.text.wording import counted

strategies_option: Final = click.option(
    "--strategies",
    default="",
    metavar="NAME,...",
    help="Strategies of the Byzantine replicas. [default: chosen by the seed]",
)
service_option: Final = click.option(
    "--service",
    type=service_named,
    metavar="TEXT",
    default="",
    help=f"{', '.join(SHORT_NAMES)}, or your own: module or module:Class.  [default: registers]",
)
without_option: Final = click.option(
    "--without", default="", metavar="NAME,...", help=f"Features to turn off: {', '.join(OFF)}."
)


@click.command()
@click.option("--seeds", metavar="A:B", help="Seed range, excluding B. [default: 0:100]")
@click.option("--seed", type=int, help="Run only this seed.")
@click.option("--replicas", default=4, show_default=True, help="Number of replicas.")
@click.option("--profile", default=MIXED, show_default=True, help=f"Fault profile: {', '.join([MIXED, *PROFILES])}.")
@strategies_option
@service_option
@without_option
@click.option(
    "--reads", type=click.Choice(["on", "off"]), help="Turn the read-only path on or off. [default: chosen by the seed]"
)
@click.option(
    "--settings",
    type=click.Choice(["default", "drawn"]),
    help="Use the default settings, or random ones with short timeouts and small windows. [default: chosen by "
    "the seed]",
)
@click.option("--rules", type=click.Choice(RULES), metavar="NAME", default="python", help=RULES_HELP)
@click.option("--jobs", default=1, show_default=True, help="Number of seeds to run in parallel.")
@click.option("--trace", is_flag=True, help="Print every message and event of a single run.")
@click.option("--number", type=click.IntRange(min=1), help="With --trace: show only this sequence number.")
@click.option("--all", "all_of_it", is_flag=True, help="With --number: also show STATUS messages and retransmissions.")
@click.option("--record", type=OutputFile(), help="Write the seed's run file; `quorate lab FILE` shows it.")
@click.option(
    "--shrink",
    "shrunk_file",
    type=OutputFile(),
    help="Minimize a failing seed's plan, and write it to this file.",
)
@click.option("--replay", type=click.Path(exists=True, dir_okay=False), help="Run the plan in this file.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def sim(
    seeds: str | None,
    seed: int | None,
    replicas: int,
    profile: str,
    strategies: str,
    service: str,
    without: str,
    reads: str | None,
    settings: str | None,
    rules: RulesName,
    jobs: int,
    trace: bool,
    number: int | None,
    all_of_it: bool,
    record: Path | None,
    shrunk_file: Path | None,
    replay: str | None,
    as_json: bool,
) -> None:
    """Simulate whole clusters deterministically under faults, and check safety and liveness.

    Each seed determines a whole run: network, clocks, crashes, Byzantine replicas (traitors) and clients. First faults
    are injected. Then all faults except the traitors end, and every request has to be answered.

    \b
    Example:  quorate sim --seeds 0:200 --replicas 7
              quorate sim --seed 17 --profile traitors --trace
              quorate sim --seed 17 --profile traitors --trace --number 13
              quorate sim --service mymodule:MyService

    Exit codes: 0 no violation; 1 a violation was found, and its seeds are printed; 2 the command line is wrong.
    """
    has_reads = None if reads is None else reads == "on"
    defaults = None if settings is None else settings == "default"
    campaign = Campaign(profile, replicas, names_in(strategies), service, names_in(without), has_reads, rules, defaults)
    campaign.check()
    view = _View(trace, number, all_of_it, record, as_json)
    view.check()
    if replay is not None:
        _replay(replay, rules, view)
    if view.is_of_one_world:
        if seed is None:
            option = "--trace shows" if trace else "--record keeps"
            raise ConfigurationError(f"{option} one world: add --seed N or --replay FILE")
        _run_one(campaign.plan(seed), view, campaign.command(seed))
    _conclude(_run_many(_choose_seeds(seeds, seed), campaign, jobs, as_json), shrunk_file, as_json)


def _conclude(totals: Totals, shrunk_file: Path | None, as_json: bool) -> None:
    if as_json:
        print_json(_as_document(totals))
    else:
        _print_totals(totals)
    if totals.failed and shrunk_file is not None:
        _write_shrunk(totals.failed[0], shrunk_file)
    sys.exit(1 if totals.failed else 0)


def _choose_seeds(seeds: str | None, seed: int | None) -> range:
    if seed is None:
        return _parse_seeds(seeds or "0:100")
    if seeds is not None:
        raise ConfigurationError("--seed is one seed and --seeds are many: give one of them")
    return range(seed, seed + 1)


def _parse_seeds(text: str) -> range:
    first, separator, end = text.partition(":")
    if not separator or not first.isdecimal() or not end.isdecimal() or int(first) >= int(end):
        raise ConfigurationError(f"--seeds {text}: expected A:B with A < B, for example 0:200")
    return range(int(first), int(end))


def _replay(file: str, rules: RulesName, view: _View) -> NoReturn:
    """Run the simulation plan in *file*. --rules, if given, overrides the plan's choice of core implementation."""
    plan, command = _read_plan(file), f"quorate sim --replay {file} --trace"
    if click.get_current_context().get_parameter_source("rules") is ParameterSource.COMMANDLINE:
        plan, command = msgspec.structs.replace(plan, rules=rules), f"{command} --rules {rules}"
    _run_one(plan, view, command)


def _read_plan(file: str) -> Plan:
    try:
        return decode_plan(read_text(Path(file), "name a plan").encode())
    except msgspec.DecodeError as error:
        raise ConfigurationError(f"{file} is not a plan: {error}") from None


class _View(NamedTuple):
    """Output options for a single simulation."""

    has_trace: bool
    number: int | None
    all_of_it: bool
    record: Path | None
    """Path of the run file to write."""
    as_json: bool

    @property
    def is_of_one_world(self) -> bool:
        """Whether the options trace or record a single simulation."""
        return self.has_trace or self.record is not None

    def check(self) -> None:
        """Reject --number without --trace, and --all without --number."""
        if self.number is not None and not self.has_trace:
            raise ConfigurationError(f"--number {self.number} says what of a trace is shown: add --trace and --seed N")
        if self.all_of_it and self.number is None:
            raise ConfigurationError("--all says what --number shows: add --number N")


def _run_one(plan: Plan, view: _View, command: str) -> NoReturn:
    """Run one simulation, print its outcome or trace, and exit."""
    outcome = None if view.record is None else _recorded(plan, view.record)
    if view.has_trace and not view.as_json:
        outcome = _traced(plan, view)
    outcome = outcome or world_of(plan).run()
    if view.as_json:
        print_json({"plan": msgspec.to_builtins(plan), "outcome": msgspec.to_builtins(outcome._asdict())})
    else:
        say(_ending(plan, outcome))
        for verdict in outcome.verdicts:
            say(f"{verdict.rule}: {verdict.text}")
        if outcome.verdicts and not view.has_trace:
            say(f"every message: {command}")
        if view.record is not None:
            say(f"watch it: quorate lab {view.record}")
    sys.exit(1 if outcome.verdicts else 0)


def _recorded(plan: Plan, path: Path) -> Outcome:
    """Run one simulation and write its run file."""
    with put_in_place(path, may_replace=True, mode=None, may_stream=True) as file:
        return record_run(plan, file.write)


def _traced(plan: Plan, view: _View) -> Outcome:
    """Run one simulation, printing its participants and every event, or those of one sequence number."""
    liars = liars_in(plan)
    for line in introduce(plan):
        say(line)
    if view.number is None:
        return world_of(plan, Tracer(plan.replicas, say, liars)).run()
    life = SequenceTracer(view.number, plan.replicas, liars, view.all_of_it)
    outcome = world_of(plan, life).run()
    if not life.tell(say):
        say(f"sequence number {view.number} was never used: the highest one that was executed is {outcome.executed}")
    return outcome


def _run_many(seeds: range, campaign: Campaign, jobs: int, as_json: bool) -> Totals:
    if jobs < 1:
        raise ConfigurationError(f"--jobs {jobs}: at least one seed is run at a time")
    totals = Totals()
    with Progress(disable=as_json or not sys.stderr.isatty(), transient=True) as progress:
        bar = progress.add_task("seeds", total=len(seeds))
        for report in run_seeds(seeds, campaign, jobs):
            totals.add(report)
            progress.update(bar, advance=1, description=f"seeds, {len(totals.failed)} failed")
            if report.verdict is not None and not as_json:
                _print_failure(report)
    return totals


def _print_failure(report: SeedReport) -> None:
    verdict = report.verdict
    assert verdict is not None
    liars = [f"replica {liar.replica} ({', '.join(liar.strategies)})" for liar in liars_of(report.plan)]
    say(f"seed {report.plan.seed} broke the rule '{verdict.rule}': {verdict.text}")
    say(f"  profile {report.plan.profile}; traitors: {', '.join(liars) or 'none'}")
    say(f"  run it again: {report.command}")


def _ending(plan: Plan, outcome: Outcome) -> str:
    return (
        f"seed {plan.seed}, profile {plan.profile}: {outcome.messages} messages in {outcome.time / 1e6:.3f} s of "
        f"virtual time, highest view {outcome.views}, {outcome.executed} sequence numbers executed, "
        f"{outcome.completed} requests answered, fingerprint {outcome.fingerprint}"
    )


def _print_totals(totals: Totals) -> None:
    say(
        f"{counted(totals.seeds, 'seed')}, {len(totals.failed)} failed: {totals.messages:,} messages "
        f"({totals.messages / max(totals.seconds, 1e-9):,.0f} a second and core), "
        f"{totals.virtual_time / 3.6e9:.2f} hours of virtual time, {totals.views:,} views left, "
        f"{totals.executed:,} sequence numbers executed, {totals.completed:,} requests answered"
    )
    for title, counts in (
        ("profiles", totals.profiles),
        ("networks", totals.networks),
        ("faults", totals.faults),
        ("what befell disks, how often", totals.happened),
        ("strategies of traitors and liars", totals.strategies),
    ):
        if counts:
            say(f"{title}: {_listed(counts)}")
    if totals.refusals or totals.unauthentic:
        say(f"refused by correct replicas ({totals.unauthentic:,} frames that were not authentic, and):")
        for reason, count in totals.refusals.most_common():
            say(f"  {count:>9,}  {reason}")


def _listed(counts: Counter[str]) -> str:
    return "; ".join(f"{name} {count}" for name, count in sorted(counts.items()))


def _as_document(totals: Totals) -> dict[str, object]:
    return {
        "seeds": totals.seeds,
        "failed": [
            {
                "seed": report.plan.seed,
                "profile": report.plan.profile,
                "rule": report.verdict.rule,
                "text": report.verdict.text,
                "command": report.command,
            }
            for report in totals.failed
            if report.verdict is not None
        ],
        "messages": totals.messages,
        "virtual_seconds": totals.virtual_time / 1e6,
        "views": totals.views,
        "executed": totals.executed,
        "completed": totals.completed,
        "seconds": round(totals.seconds, 3),
        "profiles": dict(totals.profiles),
        "networks": dict(totals.networks),
        "faults": dict(totals.faults),
        "disks": dict(totals.happened),
        "strategies": dict(totals.strategies),
        "refusals": dict(totals.refusals),
        "unauthentic": totals.unauthentic,
    }


def _write_shrunk(report: SeedReport, file: Path) -> None:
    verdict = report.verdict
    assert verdict is not None
    with put_in_place(file, may_replace=True, mode=None, may_stream=True) as out:
        out.write(encode_plan(shrink(report.plan, verdict.rule)))
    say(f"the smallest plan that breaks '{verdict.rule}': quorate sim --replay {file} --trace")
