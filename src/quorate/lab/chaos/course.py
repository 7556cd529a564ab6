"""One chaos run on a live cluster: start the workload, inject faults, and check the outcome."""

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
from quorate.lab.chaos.history import OperationRecord
from quorate.lab.chaos.judge import failures_of, longest_gaps
from quorate.lab.chaos.machines import Machines
from quorate.lab.chaos.plan import Change, Restore, Step
from quorate.lab.chaos.verdict import Verdict
from quorate.lab.chaos.watch import Report, Watch, number
from quorate.lab.chaos.workload import PATIENCE_SECONDS

SERVED_SECONDS: Final = 180.0
"""Time limit after the last fault for every caller to be served, and for all replicas to catch up."""
_TOUCHES: Final = 4
"""Number of writes between polls for the final checkpoint."""
_MICROSECONDS: Final = 1_000_000


class Work(Protocol):
    """The interface of a chaos workload: `workload.Workload`, or `class_callers.ClassCallers`."""

    @property
    def records(self) -> Sequence[OperationRecord]:
        """The history of all operations."""

    @property
    def problems(self) -> Sequence[str]:
        """Descriptions of the incorrect answers."""

    @property
    def patient(self) -> Collection[str]:
        """Names of the callers with a long timeout. On a busy machine, the others may always time out."""

    def start(self) -> None:
        """Start the callers."""

    async def all_served_since(self, moment: int, seconds: float, callers: Collection[str]) -> bool:
        """Wait until each of *callers* completes a request made after *moment*. Return False on timeout."""

    async def stop(self, seconds: float) -> None:
        """Stop the client tasks after their current request.

        Requests pending after *seconds* get an unknown outcome.
        """

    async def read_all(self) -> None:
        """Read the final value of everything that the workload used."""

    async def touch(self) -> None:
        """Make one more request after the run, to advance the replicas towards a checkpoint."""

    async def close(self) -> None:
        """Close the callers' connections."""


class CombinedWorkload:
    """Runs several workloads concurrently, as one."""

    def __init__(self, works: Sequence[Work]) -> None:
        self._works = works

    @property
    def records(self) -> Sequence[OperationRecord]:
        """The concatenated histories of all workloads."""
        return [record for work in self._works for record in work.records]

    @property
    def problems(self) -> Sequence[str]:
        """Descriptions of the incorrect answers."""
        return [problem for work in self._works for problem in work.problems]

    @property
    def patient(self) -> Collection[str]:
        """Names of the callers with a long timeout, which are unique across workloads."""
        return [caller for work in self._works for caller in work.patient]

    def start(self) -> None:
        """Start all callers."""
        for work in self._works:
            work.start()

    async def all_served_since(self, moment: int, seconds: float, callers: Collection[str]) -> bool:
        """Wait until each of *callers* completes a request made after *moment*. Return False on timeout."""
        groups = [[caller for caller in work.patient if caller in callers] for work in self._works]
        waiting = zip(self._works, groups, strict=True)
        return all(await asyncio.gather(*(work.all_served_since(moment, seconds, group) for work, group in waiting)))

    async def stop(self, seconds: float) -> None:
        """Let all callers finish their present request."""
        await asyncio.gather(*(work.stop(seconds) for work in self._works))

    async def read_all(self) -> None:
        """Read the final values of every workload."""
        for work in self._works:
            await work.read_all()

    async def touch(self) -> None:
        """Advance the log by one request."""
        await self._works[0].touch()

    async def close(self) -> None:
        """Close the callers' connections."""
        for work in self._works:
            await work.close()


class ChaosRun:
    """One chaos run. *client* is used to inspect the replicas."""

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
    def records(self) -> Sequence[OperationRecord]:
        """The history of all operations."""
        return self._workload.records

    async def run(self, plan: Sequence[Step | Change], seconds: float, restores: Sequence[Restore] = ()) -> None:
        """Inject faults under load for *seconds*, then check that the cluster recovers."""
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
        """Return each replica's latest status report."""
        return self._watch.reports()

    async def _settle(self, workload: Work) -> None:
        """After the last fault, check that the cluster serves its callers and converges without help."""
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
        """Wait until all replicas have caught up and agree on a checkpoint of the final state."""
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
        """Return the violations and statistics of the finished run."""
        driver, records = self._driver, self.records
        outage, gap = longest_gaps(records, self._begin, self._over, driver.outages)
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
            operations=sum(1 for record in records if record.returned is not None),
            unknown_outcomes=sum(1 for record in records if record.returned is None),
            failures=failures_of(records),
            keys=len({record.key for record in records}),
            longest_outage_seconds=outage / _MICROSECONDS,
            longest_gap_seconds=gap / _MICROSECONDS,
            slowest_recoveries=dict(sorted(driver.slowest.items())),
            views=max((number(report, "view") for report in reports.values()), default=0),
            incidents=dict(sorted(incidents.items())),
            apart=tuple(sorted(one for one, report in reports.items() if report["status"] == "view-change")),
        )
