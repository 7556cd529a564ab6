"""`quorate chaos`: inject seeded faults into a cluster of real processes, and check the results."""

from __future__ import annotations

import json
import os
import shutil
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from pathlib import Path
from random import Random, SystemRandom
from typing import Final, NamedTuple, cast

import click
import msgspec

from quorate.cli.common.native_notice import tell_if_native_is_missing
from quorate.cli.common.options import Seconds
from quorate.cli.common.output import print_json, say
from quorate.client.aio import AsyncClient
from quorate.config import new_settings
from quorate.core.quorum import Quorums, quorums_of
from quorate.errors import ConfigurationError, QuorateError
from quorate.exit_codes import ExitCode
from quorate.host.own_command import own_command
from quorate.host.writing import replace_file
from quorate.lab.attack import namespaces
from quorate.lab.chaos.class_callers import callers_of_classes
from quorate.lab.chaos.course import ChaosRun, CombinedWorkload, Work
from quorate.lab.chaos.endless_calls import CALL_CPU_MS
from quorate.lab.chaos.increments import Increments
from quorate.lab.chaos.large_state import ENTRY_BYTES, ENTRY_BYTES_MAX, DictCaller, LargeState
from quorate.lab.chaos.members import CLIENTS, GATEWAYS, SETTINGS, make_members
from quorate.lab.chaos.plan import SPARE_MACHINES, WORDS, Change, ChangeKind, Restore, Step, draw_plan, draw_restores
from quorate.lab.chaos.processes import NAMESPACE_PORT, LocalMachines
from quorate.lab.chaos.upgrades import WorkingCopy, upgradable_module
from quorate.lab.chaos.verdict import Verdict
from quorate.lab.chaos.watch import Watch
from quorate.lab.chaos.workload import PATIENCE_SECONDS, DialectCaller, callers_of_registers
from quorate.lab.relay import Relay
from quorate.lab.sites import SHAPES, draw_lines
from quorate.local.addresses import LOOPBACK, free_ports
from quorate.local.stopping import until_stopped
from quorate.messages.protocol import REPLICAS_MAX
from quorate.services.loading import service_named
from quorate.services.registry import DEFAULT_SERVICE, describe

_SEEDS: Final = 1_000_000_000
_START_SECONDS: Final = 120.0


class Terms(NamedTuple):
    """The options of a chaos run."""

    seconds: float
    seed: int
    replicas: int
    service: str
    in_python: int
    """Number of replicas that run without the native extension."""
    has_default_settings: bool
    why_no_partitions: str | None
    links: str | None = None
    """The link profile that a relay emulates, or None for no relay."""
    has_changes: bool = True
    entries: int = 0
    entry_bytes: int = ENTRY_BYTES

    def arguments(self) -> list[str]:
        """The command-line options that repeat this run."""
        words = ["--seed", str(self.seed), "--seconds", f"{self.seconds:g}", "--replicas", str(self.replicas)]
        words += ["--service", self.service]
        words += ["--in-python", str(self.in_python)] if self.in_python else []
        words += ["--default-settings"] if self.has_default_settings else []
        words += [] if self.has_changes else ["--no-changes"]
        words += ["--links", self.links] if self.links else []
        words += ["--entries", str(self.entries), "--entry-bytes", str(self.entry_bytes)] if self.entries else []
        return words

    @property
    def quorums(self) -> Quorums:
        """The cluster's quorum sizes."""
        return quorums_of(self.replicas)

    @property
    def has_endless_calls(self) -> bool:
        """Whether the run has calls that never end. They need Lua or a copy of the module, and a low `call_cpu_ms`."""
        can_loop = describe(self.service).endless_calls is not None or upgradable_module(self.service) is not None
        return self.has_changes and not self.has_default_settings and can_loop

    def plan(self) -> list[Step | Change]:
        """Generate the schedule of faults and reconfigurations.

        With --links the members never change, because the relay has links only for the initial members.
        """
        kinds = [] if self.links else [ChangeKind.REPLACE, ChangeKind.RESIZE]
        kinds += [] if self.has_default_settings else [ChangeKind.SETTINGS]
        kinds += [ChangeKind.UPGRADE] if upgradable_module(self.service) else []
        kinds += [ChangeKind.ENDLESS_CALL] if self.has_endless_calls else []
        return draw_plan(self.seed, self.quorums, self.seconds, kinds if self.has_changes else ())

    def restores(self) -> list[Restore]:
        """Generate the schedule of restores from a backup. It is empty with --no-changes."""
        return draw_restores(self.seed, self.seconds) if self.has_changes else []


@click.command()
@click.option("--seconds", type=Seconds(1), default=60.0, show_default=True, help="How long to inject faults.")
@click.option("--seed", type=click.IntRange(0), help="Seed of the faults and the workload; random by default.")
@click.option(
    "--replicas", type=click.IntRange(4, REPLICAS_MAX), default=4, show_default=True, help="Number of replicas."
)
@click.option(
    "--service",
    type=service_named,
    metavar="TEXT",
    default=DEFAULT_SERVICE,
    show_default=True,
    help="What is replicated: a built-in service such as redis or objects, or a module with replicated classes.",
)
@click.option(
    "--in-python",
    type=click.IntRange(0),
    default=0,
    show_default=True,
    help="Number of replicas that run without the native extension.",
)
@click.option(
    "--default-settings",
    is_flag=True,
    help="Use the settings of a new cluster. Otherwise checkpoints, new keys and recoveries come more often, "
    "and the work budget is small.",
)
@click.option(
    "--links",
    type=click.Choice(list(SHAPES)),
    help="Put the replicas at different sites, with round trips of 20 to 300 ms. A relay delays and cuts their links.",
)
@click.option(
    "--entries",
    type=click.IntRange(0, 100_000_000),
    default=0,
    help="Begin with this many keys, files or entries of a Dict. Overwrite random ones throughout, and check them all.",
)
@click.option(
    "--entry-bytes",
    type=click.IntRange(1, ENTRY_BYTES_MAX),
    default=ENTRY_BYTES,
    show_default=True,
    help="Size of each entry's value.",
)
@click.option("--no-changes", is_flag=True, help="Keep the members, the settings and the classes, and restore nothing.")
@click.option("--plan", "plans", is_flag=True, help="Print the seed's fault plan, and exit.")
@click.option("--output", type=click.Path(path_type=Path), help="A new folder for the logs, the history and the data.")
@click.option("--json", "as_json", is_flag=True, help="Print the verdict as one JSON document, for programs.")
@click.option("--inside-namespaces", is_flag=True, hidden=True)
def chaos(
    seconds: float,
    seed: int | None,
    replicas: int,
    service: str,
    in_python: int,
    default_settings: bool,
    links: str | None,
    entries: int,
    entry_bytes: int,
    no_changes: bool,
    plans: bool,
    output: Path | None,
    as_json: bool,
    inside_namespaces: bool,
) -> None:
    """Inject faults into a new cluster on this machine while clients work, and check what they saw.

    Following a seeded plan, replicas are killed, stopped, paused, cut off and damaged, up to f at a time, including
    those that have not recovered; and now and then all of them are killed. Meanwhile callers read, write and transfer,
    through two gateways and with the library, also in Lua scripts; others use blocking commands and pub/sub. The final
    check is that nothing acknowledged is lost, nothing was executed or delivered twice, what callers saw is
    linearizable, and all replicas come to one state without help.

    Among the faults, replicas are replaced, added and removed (not with --links), and settings change (not with
    --default-settings). Replicas start with random log levels. About every 100 seconds all are stopped or killed, and
    the run continues on a cluster that is restored from their folders. Incremental backups are
    collected throughout, and a restore to a random position is judged too (not with --default-settings).

    With the replicated classes of a module, callers make up calls from the types of the methods, and every answer has
    to be that of the class itself. A module in the current folder is also upgraded, in a copy. Each new version adds a
    field to the classes that contain the comment line `# chaos: add fields`. The copy also gets writes,
    reads, watches and timers that never end, and Redis gets such a script. They must be dropped and change nothing (not
    with --default-settings).

    Links are cut between network namespaces; without the permission to create them, this fault is skipped, with a
    notice. When something is broken, the folder with the logs, the history and the replicas' files stays.

    \b
    Example:  quorate chaos --seconds 600
              quorate chaos --service bank
              quorate chaos --entries 1000000
              quorate chaos --in-python 2
              quorate chaos --links uneven
              quorate chaos --seed 7 --plan

    Exit codes: 0 nothing was broken; 1 something was, or it was stopped before the verdict; 2 the command line is
    wrong.
    """
    if in_python > replicas:
        raise ConfigurationError(f"--in-python {in_python}: there are only {replicas} replicas")
    seed = SystemRandom().randrange(_SEEDS) if seed is None else seed
    terms = Terms(
        seconds, seed, replicas, service, in_python, default_settings, None, links, not no_changes, entries, entry_bytes
    )
    if plans:
        _print_plan(terms)
        return
    if output is not None and output.exists():
        raise ConfigurationError(f"--output {output} exists; name a new folder")
    tell_if_native_is_missing()
    if links is None and not inside_namespaces:
        terms = terms._replace(why_no_partitions=namespaces.why_not())
        if terms.why_no_partitions is None:
            _enter_namespaces(terms, output, as_json)
    verdict = until_stopped(_run(terms, output))
    print_json(msgspec.to_builtins(verdict)) if as_json else _print(verdict)
    sys.exit(ExitCode.FAILED if verdict.problems else 0)


def _enter_namespaces(terms: Terms, output: Path | None, as_json: bool) -> None:
    """Re-execute this process in a namespace where it may configure the network."""
    arguments = [*terms.arguments(), "--inside-namespaces"]
    arguments += ["--output", str(output)] if output is not None else []
    arguments += ["--json"] if as_json else []
    command = [*namespaces.entering(), *own_command(), "chaos", *arguments]
    sys.stdout.flush()
    os.execvp(command[0], command)


async def _run(terms: Terms, output: Path | None) -> Verdict:
    """Run a chaos test in a new folder, which is kept with --output or after a violation."""
    folder = output or Path(tempfile.mkdtemp(prefix="quorate-chaos-"))
    stays = output is not None
    try:
        folder.mkdir(parents=True, exist_ok=True)
        verdict = await _run_in(folder.absolute(), terms)
        stays = stays or bool(verdict.problems)
    finally:
        if not stays:
            shutil.rmtree(folder, ignore_errors=True)
    if stays:
        click.echo(f"the replicas' files, the logs, the history and the verdict are in {folder}", err=True)
    return verdict


async def _run_in(folder: Path, terms: Terms) -> Verdict:
    plan = terms.plan()
    progress = _Progress(folder)
    progress.tell(0, f"seed {terms.seed}; the same plan again: quorate chaos {' '.join(terms.arguments())}")
    if terms.why_no_partitions is not None:
        progress.tell(0, f"no partitions, for there can be no network namespaces here: {terms.why_no_partitions}")
    description = describe(terms.service)
    uses_gateways = description.gateway and description.callers
    gateways = [(LOOPBACK, port) for port in free_ports(len(GATEWAYS))] if uses_gateways else []
    async with _cluster(folder, terms, gateways) as machines:
        clients = machines.clients
        work = callers = _callers(terms, clients, gateways)
        if terms.has_endless_calls:
            work = CombinedWorkload([work, machines.endless_calls])
        if terms.entries:
            work = CombinedWorkload([work, await _fill(terms, clients[-1], progress)])
        if terms.has_changes and not terms.has_default_settings:
            increments = Increments(machines, folder / "cluster", callers, terms.seed, partial(progress.tell, 0))
            await increments.begin_with_wrong_clocks()
            work = CombinedWorkload([work, increments])
        course = ChaosRun(machines, clients[0], work, progress.tell)
        try:
            await course.run(plan, terms.seconds, terms.restores())
        finally:
            _write_lines(folder / "history.jsonl", course.records)
        verdict = course.judge(terms.seed, terms.seconds)
        replace_file(folder / "verdict.json", msgspec.json.format(msgspec.json.encode(verdict)), None)
        replace_file(folder / "reports.json", json.dumps(course.reports(), indent=1, default=dict), None)
        return verdict


def _callers(terms: Terms, clients: Sequence[AsyncClient], gateways: Sequence[tuple[str, int]]) -> Work:
    """Create the workload for the service.

    Use the service's own workload if it has one. Otherwise use register reads and writes if the service can encode them
    (it has a `dialect`), or else calls of its replicated classes.
    """
    description = describe(terms.service)
    if description.callers:
        return cast(Work, description.callers(clients, gateways, terms.seed))
    if description.dialect:
        return callers_of_registers(clients, description.dialect(), terms.seed)
    return callers_of_classes(clients, terms.service, terms.seed)


async def _fill(terms: Terms, client: AsyncClient, progress: _Progress) -> LargeState:
    dialect, seconds = describe(terms.service).dialect, max(PATIENCE_SECONDS)
    caller = DialectCaller(client, dialect(), seconds) if dialect else DictCaller(client, seconds)
    state = LargeState(caller, terms.entries, terms.entry_bytes, terms.seed, partial(progress.tell, 0))
    await state.fill()
    return state


@asynccontextmanager
async def _cluster(folder: Path, terms: Terms, gateways: Sequence[tuple[str, int]]) -> AsyncIterator[LocalMachines]:
    """Run a cluster and its clients for the duration of the block."""
    if terms.why_no_partitions is None and terms.links is None:
        namespaces.set_up(terms.replicas + SPARE_MACHINES)
        addresses = [(namespaces.address_of(replica), NAMESPACE_PORT) for replica in range(terms.replicas)]
    else:
        addresses = [(LOOPBACK, port) for port in free_ports(terms.replicas)]
    settings = new_settings() if terms.has_default_settings else SETTINGS
    if terms.has_endless_calls:
        settings = msgspec.structs.replace(settings, call_cpu_ms=CALL_CPU_MS)
    cluster = make_members(folder / "cluster", addresses, terms.service, settings)
    logs = folder / "logs"
    logs.mkdir()
    module = upgradable_module(terms.service) if terms.has_changes else None
    classes = None if module is None else WorkingCopy(module, folder / "classes")
    async with AsyncExitStack() as stack:
        relay = None
        if terms.links is not None:
            nodes = terms.replicas + len(CLIENTS) + len(GATEWAYS)
            relay = Relay(draw_lines(Random(terms.seed), terms.links, terms.replicas, nodes))
            stack.push_async_callback(relay.close)
        machines = LocalMachines(
            cluster, gateways, logs, terms.why_no_partitions, terms.in_python, relay, classes, terms.seed
        )
        stack.push_async_callback(machines.close)
        await machines.start_all()
        if not await Watch(machines.clients[0]).all_executed_equally(_START_SECONDS):
            raise QuorateError(f"the cluster did not come up in {_START_SECONDS:.0f} seconds")
        yield machines


class _Progress:
    """Logs the events of a chaos run to standard error and to `events.jsonl` in *folder*."""

    def __init__(self, folder: Path) -> None:
        self._path = folder / "events.jsonl"
        self._began = time.monotonic()

    def tell(self, step: int, text: str) -> None:
        """Print one line. *step* is 0 if the line belongs to no step."""
        passed = time.monotonic() - self._began
        click.echo(f"{passed:7.1f}  {f'{step}: ' if step else ''}{text}", err=True)
        with self._path.open("a", encoding="utf-8") as file:
            file.write(json.dumps([round(passed, 3), step, text]) + "\n")


def _write_lines(path: Path, values: Sequence[msgspec.Struct]) -> None:
    replace_file(path, msgspec.json.Encoder().encode_lines(values), None)


# ----------------------------------------------------------------------------------------------- printing


def _print_plan(terms: Terms) -> None:
    passed = 0.0
    say(f"seed {terms.seed}, {terms.replicas} replicas; seconds after the begin, if nobody had to recover first:")
    for step in terms.plan():
        passed += step.pause
        say(f"{passed:7.1f}  {step.number}: {step}  ({WORDS[step.fault]})")
    for restore in terms.restores():
        say(f"after {restore.due:.1f} s by the clock: {restore}")


def _print(verdict: Verdict) -> None:
    faults = ", ".join(f"{name} {count}" for name, count in verdict.faults.items()) or "none"
    recoveries = ", ".join(f"{name} {seconds:.1f}" for name, seconds in verdict.slowest_recoveries.items())
    say(f"seed:          {verdict.seed}, {verdict.replicas} replicas, {verdict.seconds:g} seconds")
    say(f"faults:        {faults}")
    say(f"restores:      {verdict.restores}")
    if verdict.skipped:
        skipped = ", ".join(f"{name} {count}" for name, count in verdict.skipped.items())
        say(f"skipped:       {skipped}: {verdict.why_skipped}")
    say(f"operations:    {verdict.operations} answered, on {verdict.keys} keys; {verdict.unknown_outcomes} unknown")
    for reason, count in verdict.failures.items():
        say(f"               {count} {reason}")
    say(f"longest gaps:  {verdict.longest_outage_seconds:.1f} s without any answer when all had been killed,")
    say(f"               {verdict.longest_gap_seconds:.1f} s otherwise")
    say(f"slowest back:  {recoveries or '-'} (seconds)")
    apart = "".join(f"; replica {replica} waits alone for a later one" for replica in verdict.apart)
    say(f"views:         up to {verdict.views}{apart}")
    for problem in verdict.problems:
        say(problem)
    say("BROKEN" if verdict.problems else "nothing was broken")
