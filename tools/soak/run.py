"""Runs four replicas with default settings at full load, and checks that they do not age: `make soak`.

Live data stay the same size. Two of the replicas are killed now and then; the others and the gateways run throughout.
It fails if memory, descriptors or disk grow, if a write costs more CPU time than in a fresh cluster, if a request fails
or is answered wrongly, or if an acknowledged write is missing from the increments or after a kill of all and a restore.

example:
  make soak ARGS="redis --minutes 20"

exit codes: 0 clean; 1 something is broken, or the run was stopped; 2 the command line is wrong.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import os
import shutil
import sys
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from functools import partial
from itertools import cycle
from math import ceil
from pathlib import Path

from tools.soak import soak_classes
from tools.soak.loads import Chores, Tallies
from tools.soak.services import SECONDS, SERVICES, Address, Service
from tools.soak.usage import Usage, cpu_seconds

import quorate
from quorate.config import new_settings
from quorate.errors import QuorateError
from quorate.lab.chaos.course import SERVED_SECONDS, ChaosRun, CombinedWorkload, Work
from quorate.lab.chaos.large_state import ENTRY_BYTES, LargeState
from quorate.lab.chaos.members import CLIENTS, GATEWAYS, make_members
from quorate.lab.chaos.plan import Fault, Restore, Step, name_of
from quorate.lab.chaos.processes import LocalMachines
from quorate.lab.chaos.watch import Watch
from quorate.lab.chaos.workload import Caller
from quorate.local.addresses import LOOPBACK, free_ports
from quorate.local.stopping import until_stopped

REPLICAS = 4
VICTIMS = (0, 1)
"""A restart would hide a leak, so the others are spared."""
ENTRIES = 5000
WRITERS_PER_CLIENT = 64
KILL_SECONDS = 120
BACKUP_SECONDS = 30
SAMPLES = 360
COMPARED_SECONDS = 30
AGEING_MAX = 1.5
"""By this factor a write may cost more CPU time in the aged cluster than in the fresh one."""
BEGAN = time.monotonic()


def tell(text: str) -> None:
    print(f"{time.monotonic() - BEGAN:7.1f}  {text}", flush=True)


@asynccontextmanager
async def running(folder: Path, service: Service, gateways: Sequence[Address]) -> AsyncIterator[LocalMachines]:
    (folder / "logs").mkdir(parents=True)
    addresses = [(LOOPBACK, port) for port in free_ports(REPLICAS)]
    cluster = make_members(folder / "cluster", addresses, service.name, new_settings())
    machines = LocalMachines(cluster, gateways, folder / "logs", "a soak run cuts no links")
    machines.log_levels, machines.gateway_command = ("info",), service.gateway or machines.gateway_command
    try:
        await machines.start_all()
        if not await Watch(machines.clients[0]).all_executed_equally(SERVED_SECONDS):
            raise QuorateError(f"the cluster did not come up: see {folder / 'logs'}")
        yield machines
    finally:
        await machines.close()


async def filled(machines: LocalMachines, service: Service) -> LargeState:
    entries = LargeState(service.entries(machines.clients[1]), ENTRIES, ENTRY_BYTES, 0, lambda _: None)
    await entries.fill()
    return entries


def library_writers(machines: LocalMachines, service: Service) -> dict[str, Caller]:
    clients = machines.clients * WRITERS_PER_CLIENT
    return {f"tally-{index}": service.caller(client) for index, client in enumerate(clients)}


class Soak:
    """The phases of a run on the cluster that ages."""

    def __init__(self, machines: LocalMachines, service: Service, folder: Path, gateways: Sequence[Address]) -> None:
        self.machines, self.service, self.folder, self.gateways = machines, service, folder, gateways
        self.problems: list[str] = []
        writers = library_writers(machines, service)
        for name, gateway in zip(GATEWAYS, gateways, strict=True):
            at_gateway = service.writers_at(gateway, folder / "logs" / f"{name}.log")
            writers |= {f"tally-{name}-{index}": writer for index, writer in enumerate(at_gateway)}
        self.tallies = Tallies(writers)

    async def run(self, seconds: float) -> None:
        machines, service = self.machines, self.service
        entries = await filled(machines, service)
        await self.wait_for_gateways()
        uses = await service.chores(machines.clients, self.gateways)
        chores = Chores({**uses, "short-lived clients": partial(asyncio.to_thread, self.visit)})
        backups = Chores({"increments": self.back_up}, pause=min(BACKUP_SECONDS, seconds / 8))

        await self.age([self.tallies, entries, chores, backups], seconds)
        if not self.problems:
            await self.compare_with_fresh(min(COMPARED_SECONDS, seconds / 4))
            await self.check_increments()
            self.tallies.may_fail = chores.may_fail = True
            end = Step(1, 2, Fault.KILL_ALL, (), 0, 0)  # it never begins: its pause is the load around the restore
            await self.play([self.tallies, entries, chores], [end], 0, [Restore(0, kills=True, chance=0)])
        tell(", ".join(f"{name}: {count:,}" for name, count in (chores.done + backups.done).items()))
        tell(f"{self.tallies.done.total():,} acknowledged additions to {len(self.tallies.totals)} counters")

    async def play(self, works: list[Work], plan: list[Step], seconds: float, restores: Sequence[Restore] = ()) -> None:
        """A run of chaos, which ends with its checks of the final values and of the replicas' digests."""
        run = ChaosRun(self.machines, self.machines.clients[0], CombinedWorkload(works), lambda _, text: tell(text))
        await run.run(plan, seconds, restores)
        self.problems += run.judge(0, seconds).problems

    async def age(self, works: list[Work], seconds: float) -> None:
        count = max(2, ceil(seconds / KILL_SECONDS))
        plan = [
            Step(n, seconds / count, Fault.KILL, (victim,), 1, 0) for n, victim in zip(range(count), cycle(VICTIMS))
        ]
        usage = Usage()
        sampling = asyncio.create_task(self.sample(usage, seconds))
        try:
            await self.play(works, plan, seconds - seconds / count / 2)  # the last step only marks the end
            if self.problems:
                return
            await sampling
        finally:
            sampling.cancel()
        for line, is_within_bound in usage.growth():
            tell(line)
            self.problems += [] if is_within_bound else [line]

    async def sample(self, usage: Usage, seconds: float) -> None:
        folders = {name_of(replica): self.folder / "cluster" / name_of(replica) for replica in range(REPLICAS)}
        began = before = time.monotonic()
        while before < began + seconds:
            done = self.tallies.done.total()
            await asyncio.sleep(max(0.5, seconds / SAMPLES))
            now = time.monotonic()
            rate, before = (self.tallies.done.total() - done) / (now - before), now
            usage.sample(now - began, rate, {**self.machines.pids(), "clients": os.getpid()}, folders)
            (self.folder / "usage.json").write_text(json.dumps(usage.series))
            (self.folder / "usage.html").write_text(usage.page())

    async def compare_with_fresh(self, seconds: float) -> None:
        """Both clusters get the same writes at the same moments, so the machine's changing speed affects both."""
        async with running(self.folder / "fresh", self.service, ()) as fresh:
            await filled(fresh, self.service)
            clusters = [
                (self.machines, self.tallies),
                (fresh, Tallies(writers := library_writers(fresh, self.service))),
            ]

            def used(machines: LocalMachines) -> float:
                return sum(cpu_seconds(machines.pids()[name_of(replica)]) for replica in range(REPLICAS))

            for length in seconds / 4, seconds:  # the first pass warms up
                before, writes, end = [used(machines) for machines, _ in clusters], 0, time.monotonic() + length
                while time.monotonic() < end:
                    await asyncio.gather(*(tallies.attempt(name) for _, tallies in clusters for name in writers))
                    writes += len(writers)
            aged, new = ((used(one) - at_first) / writes for (one, _), at_first in zip(clusters, before, strict=True))
            self.problems += clusters[1][1].problems
        tell(line := f"CPU time of all replicas for a write: {aged * 1e6:.0f} µs aged, {new * 1e6:.0f} µs fresh")
        self.problems += [line] if aged > AGEING_MAX * new else []

    async def check_increments(self) -> None:
        await self.back_up()
        copy, cluster = self.folder / "copy", self.folder / "cluster"
        options = ["--keys", cluster / CLIENTS[0], "--replicas", "1", "--port-base", str(free_ports(1)[0])]
        await self.machines.run("restore", self.folder / "backups", copy, *options, "--yes")
        await self.machines.start_copy(copy / name_of(0))
        async with quorate.connect(copy, wait_seconds=SERVED_SECONDS) as client:
            await self.tallies.check(self.service.caller(client), self.tallies.totals, "in the increments")
        tell("restored the increments, and counted the writes there")

    async def back_up(self) -> None:
        await self.machines.run("backup", self.folder / "cluster", self.folder / "backups", "--incremental")

    def visit(self) -> None:
        with quorate.connect_sync(self.folder / "cluster" / CLIENTS[1], wait_seconds=SECONDS) as client:
            self.service.visit(client)

    async def wait_for_gateways(self) -> None:
        """Each prints a line once it serves."""
        async with asyncio.timeout(SERVED_SECONDS):
            while not all((self.folder / "logs" / f"{name}.log").read_text().count(LOOPBACK) for name in GATEWAYS):
                await asyncio.sleep(0.1)


async def soak(service: Service, seconds: float, folder: Path) -> list[str]:
    gateways = [(LOOPBACK, port) for port in free_ports(len(GATEWAYS))]
    async with running(folder, service, gateways) as machines:
        run = Soak(machines, service, folder, gateways)
        await run.run(seconds)
        return run.problems


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="make soak", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("service", nargs="?", choices=SERVICES, default="classes", help="default: %(default)s")
    parser.add_argument("--minutes", type=float, default=60, help="how long the cluster ages (default: %(default)s)")
    parser.add_argument("--output", type=Path, help="a new folder for plots, logs and data (default: in build/soak)")
    arguments = parser.parse_args()
    folder = (arguments.output or Path("build/soak", f"{arguments.service}-{time.strftime('%F-%H%M%S')}")).absolute()
    if not 0.1 <= arguments.minutes <= 1e6:
        parser.error("--minutes takes a number from 0.1 to a million")
    if folder.exists():
        parser.error(f"{folder} exists; name a new folder")
    folder.mkdir(parents=True)
    shutil.copy(soak_classes.__file__, folder)
    os.chdir(folder)
    tell(f"{folder / 'usage.html'} will show the run so far")
    try:
        problems = until_stopped(soak(SERVICES[arguments.service], 60 * arguments.minutes, folder))
    except (QuorateError, TimeoutError) as error:
        problems = [f"{type(error).__name__}: {error}"]
    for data in () if problems else ("cluster", "fresh", "copy", "backups"):
        shutil.rmtree(folder / data)
    print(f"the plots and the logs are in {folder}", *problems, "NOT CLEAN" if problems else "clean", sep="\n")
    return bool(problems)


if __name__ == "__main__":
    sys.exit(main())
