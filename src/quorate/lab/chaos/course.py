"""One run of chaos on a running cluster: callers are at work, faults come and go, and then there is a verdict."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Collection, Sequence
from contextlib import AsyncExitStack
from typing import Final, Protocol

from quorate.client.aio import AsyncClient
from quorate.core.quorum import quorums_of
from quorate.lab.attack.callers import now
from quorate.lab.chaos.driver import Driver
from quorate.lab.chaos.history import Deed
from quorate.lab.chaos.judge import failures_of, longest_gaps
from quorate.lab.chaos.machines import Machines
from quorate.lab.chaos.plan import Change, Restore, Step
from quorate.lab.chaos.verdict import Verdict
from quorate.lab.chaos.watch import Report, Watch, number
from quorate.lab.chaos.workload import PATIENCE_SECONDS

SERVED_SECONDS: Final = 180.0
"""Within so many seconds after the last fault every caller is served again, and all replicas are up to date."""
_TOUCHES: Final = 4
"""How many writes are made between two looks at the last checkpoint."""
_MICROSECONDS: Final = 1_000_000


class Work(Protocol):
    """The callers of a service: a `workload.Workload`, or `class_callers.ClassCallers` for replicated classes."""

    @property
    def deeds(self) -> Sequence[Deed]:
        """Everything that was done."""

    @property
    def problems(self) -> Sequence[str]:
        """What is wrong with the answers."""

    @property
    def patient(self) -> Collection[str]:
        """The callers that wait for a long time. The others may never be answered in time if the machine is busy."""

    def start(self) -> None:
        """Start the callers."""

    async def all_served_since(self, moment: int, seconds: float, callers: Collection[str]) -> bool:
        """Wait until each of these callers has got an answer to something that it asked after *moment*. Returns False
        if that takes longer."""

    async def stop(self, seconds: float) -> None:
        """Let the callers finish their present request. One that does not get its answer in time never learns the
        outcome."""

    async def read_all(self) -> None:
        """Read everything once more."""

    async def touch(self) -> None:
        """Make one more request, after the end."""

    async def close(self) -> None:
        """Close what the callers use."""


class SideBySide:
    """Several works at once, which serve a course as one."""

    def __init__(self, works: Sequence[Work]) -> None:
        self._works = works

    @property
    def deeds(self) -> Sequence[Deed]:
        """Everything that was done, one work after the other."""
        return [deed for work in self._works for deed in work.deeds]

    @property
    def problems(self) -> Sequence[str]:
        """What is wrong with the answers."""
        return [problem for work in self._works for problem in work.problems]

    @property
    def patient(self) -> Collection[str]:
        """The callers that wait for a long time. Each has a name of its own."""
        return [caller for work in self._works for caller in work.patient]

    def start(self) -> None:
        """Start all callers."""
        for work in self._works:
            work.start()

    async def all_served_since(self, moment: int, seconds: float, callers: Collection[str]) -> bool:
        """Wait until each of these callers was served."""
        groups = [[caller for caller in work.patient if caller in callers] for work in self._works]
        waiting = zip(self._works, groups, strict=True)
        return all(await asyncio.gather(*(work.all_served_since(moment, seconds, group) for work, group in waiting)))

    async def stop(self, seconds: float) -> None:
        """Let all callers finish their present request."""
        await asyncio.gather(*(work.stop(seconds) for work in self._works))

    async def read_all(self) -> None:
        """Read everything once more."""
        for work in self._works:
            await work.read_all()

    async def touch(self) -> None:
        """Make one more request."""
        await self._works[0].touch()

    async def close(self) -> None:
        """Close what the callers use."""
        for work in self._works:
            await work.close()


class Course:
    """One run. *client* looks at the replicas."""

    def __init__(
        self,
        machines: Machines,
        client: AsyncClient,
        workload: Work,
        tell: Callable[[int, str], None],
    ) -> None:
        self._machines = machines
        self._quorums = quorums_of(client.configuration.replica_count)
        self._watch = Watch(client)
        self._driver = Driver(machines, self._watch, self._quorums, tell)
        self._workload = workload
        self._tell = tell
        self._problems: list[str] = []
        self._begin = self._over = 0
        """When the callers began, and when they were stopped."""

    @property
    def deeds(self) -> Sequence[Deed]:
        """Everything that callers did."""
        return self._workload.deeds

    async def run(self, plan: Sequence[Step | Change], seconds: float, restores: Sequence[Restore] = ()) -> None:
        """Hit the cluster with faults for so many seconds, and see whether all is well again afterwards."""
        workload = self._workload
        async with AsyncExitStack() as closing:
            closing.push_async_callback(workload.close)
            closing.push_async_callback(workload.stop, 0)
            workload.start()
            self._begin = now()
            if not await workload.all_served_since(self._begin, SERVED_SECONDS, workload.patient):
                self._problems.append("callers were not served before the first fault")
            await self._driver.carry_out(plan, seconds, restores)
            await self._settle(workload)

    def reports(self) -> dict[int, Report]:
        """What each replica said last."""
        return self._watch.reports()

    async def _settle(self, workload: Work) -> None:
        """Stop all faults, and see whether all goes well again without help."""
        self._tell(0, "the faults are over; waiting until everybody is served and all replicas are level")
        if self._driver.stuck:
            await self._stop(workload, 1.0)
            return
        if not await workload.all_served_since(now(), SERVED_SECONDS, workload.patient):
            self._problems.append(f"not every caller was served within {SERVED_SECONDS:.0f} s after the last fault")
            await self._stop(workload, 1.0)
            return
        await self._stop(workload, max(PATIENCE_SECONDS))
        await workload.read_all()
        await self._level(workload)

    async def _stop(self, workload: Work, seconds: float) -> None:
        self._over = now()
        await workload.stop(seconds)

    async def _level(self, workload: Work) -> None:
        """Wait until all replicas have executed the same, and agree on the digest of a checkpoint that holds
        everything."""
        if not await self._watch.all_executed_equally(SERVED_SECONDS):
            self._report_differences("the replicas are not level")
            return
        goal = max(number(report, "last_executed") for report in self._watch.reports().values())
        deadline = now() + int(SERVED_SECONDS * _MICROSECONDS)
        while not await self._watch.all_level(1.0, goal):
            if now() > deadline:
                self._report_differences("the replicas have no equal checkpoint of the final state")
                return
            for _ in range(_TOUCHES):
                await workload.touch()

    def _report_differences(self, what: str) -> None:
        lines = [f"  replica {one}: {self._watch.describe(one)}" for one in self._watch.members]
        self._problems.append("\n".join([f"{what} {SERVED_SECONDS:.0f} s after the last fault:", *lines]))

    # ----------------------------------------------------------------------------------------- the verdict

    def judge(self, seed: int, seconds: float) -> Verdict:
        """The verdict on the run."""
        driver, deeds = self._driver, self.deeds
        outage, gap = longest_gaps(deeds, self._begin, self._over, driver.outages)
        reports = self._watch.reports()
        incidents: Counter[str] = Counter()
        for report in reports.values():
            told = report["incidents"]
            incidents.update(told if isinstance(told, dict) else {})
        return Verdict(
            seed=seed,
            replicas=self._quorums.replica_count,
            seconds=seconds,
            problems=(*self._workload.problems, *driver.stuck, *self._problems, *self._machines.ended_by_itself()),
            faults=dict(sorted(driver.done.items())),
            restores=driver.restores,
            skipped=dict(sorted(driver.skipped.items())),
            why_skipped=self._machines.why_no_partitions() or "",
            operations=sum(1 for deed in deeds if deed.returned is not None),
            unknown_outcomes=sum(1 for deed in deeds if deed.returned is None),
            failures=failures_of(deeds),
            keys=len({deed.key for deed in deeds}),
            longest_outage_seconds=outage / _MICROSECONDS,
            longest_gap_seconds=gap / _MICROSECONDS,
            slowest_recoveries=dict(sorted(driver.slowest.items())),
            views=max((number(report, "view") for report in reports.values()), default=0),
            incidents=dict(sorted(incidents.items())),
            apart=tuple(sorted(one for one, report in reports.items() if report["status"] == "view-change")),
        )
