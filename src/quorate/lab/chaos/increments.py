"""Collects incremental backups among the faults, and checks a restore to a random time. The history begins with
clocks that are ahead, and a reset of the time.

An ordered no-op tells which increment has a time. The state at its end is what reads would have seen while it was in
flight, so the restored values join the callers' history as such reads, and the usual judge checks them. Replicated
objects are compared with their models of that time.
"""

from __future__ import annotations

import asyncio
import json
import shutil
import time
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from random import Random
from typing import Final, NamedTuple

from quorate.client.aio import AsyncClient
from quorate.client.from_folder import connect
from quorate.errors import QuorateError
from quorate.folders.folder import CLIENT_FOLDER, load_configuration
from quorate.lab.attack.callers import now
from quorate.lab.chaos.class_callers import ClassCallers
from quorate.lab.chaos.course import Work
from quorate.lab.chaos.history import OperationRecord
from quorate.lab.chaos.judge import wrong_in
from quorate.lab.chaos.large_state import DictCaller
from quorate.lab.chaos.processes import LocalMachines
from quorate.lab.chaos.workload import PATIENCE_SECONDS, BaseWorkload, Caller, DialectCaller
from quorate.lab.sim.register import DONE
from quorate.services.registry import describe

_PROBE_SECONDS: Final = 0.3
_BACKUP_INTERVAL: Final = 6_000_000
"""Microseconds between backups."""
_CLOCK_ERROR: Final = 30 * 24 * 3600 * 1_000_000
"""Microseconds by which the clocks are ahead at first."""
_TIMEOUT_SECONDS: Final = 15
_FINAL_ATTEMPTS: Final = 10
_REGISTER: Final = "register-of-increments"
"""A key that the probes write, so that there is a check even if no object is predictable."""


class _Probe(NamedTuple):
    incarnation: str
    number: int
    invoked: int
    returned: int
    wall: int
    """The time of day at which it returned."""


class Increments(BaseWorkload):
    """Backs up the *cluster* into folders beside it, one for each incarnation. Implements `course.Work`."""

    records: Final = ()
    patient: Final = ()

    def __init__(
        self, machines: LocalMachines, cluster: Path, judged: Work, seed: int, tell: Callable[[str], None]
    ) -> None:
        super().__init__()
        self._machines, self._cluster, self._judged, self._seed, self._tell = machines, cluster, judged, seed, tell
        self._probes: list[_Probe] = []
        self._writes: list[OperationRecord] = []
        self._spans: dict[str, list[tuple[range, int]]] = {}
        """The batches and the end time of each increment, by incarnation."""
        self.problems: list[str] = []

    def start(self) -> None:
        """Begin to probe and to collect."""
        self._callers.run((self._keep_probing(), self._keep_collecting()))

    async def touch(self) -> None:
        """Do nothing: another workload advances the log."""

    async def close(self) -> None:
        """Do nothing: the client belongs to the machines."""

    def _folder(self, incarnation: str) -> Path:
        return self._cluster.with_name(f"backups-{incarnation[:8]}")

    async def collect(self) -> None:
        """Add one file. Faults may make that fail, or cause a gap."""
        configuration = load_configuration(self._cluster / CLIENT_FOLDER)
        folder = self._folder(configuration.incarnation)
        if not folder.exists():  # a client of its own, as a restore replaces the keys that verify these files
            shutil.copytree(self._cluster / CLIENT_FOLDER, folder)
        try:
            made = json.loads(
                await self._machines.run(
                    "backup", folder, folder, "--incremental", f"--timeout={_TIMEOUT_SECONDS}", "--json"
                )
            )
        except QuorateError as error:
            self._tell(str(error))
            return
        if made.get("has_batches"):
            self._spans.setdefault(made["incarnation"], []).append(
                (range(made["after"], made["sequence_number"]), made["time"])
            )

    async def begin_with_wrong_clocks(self) -> None:
        """Collect batches whose times lie after the whole run, and set the time back. Raises QuorateError."""
        await self.collect()
        for clocks in (time.time_ns() // 1000 + _CLOCK_ERROR, None):
            await self._machines.restart_with_clocks_at(clocks)
            await self.collect()
        reset = json.loads(
            await self._machines.run("reset-time", self._cluster, f"--timeout={_TIMEOUT_SECONDS}", "--json", "--yes")
        )
        if not reset["set_back_seconds"]:
            raise QuorateError("`quorate reset-time` has not noticed that the clocks were ahead")
        self._tell(f"the clocks were ahead, and the time was set back by {reset['set_back_seconds']:,} s")

    async def _keep_collecting(self) -> None:
        due = now() + _BACKUP_INTERVAL
        while not self._callers.is_over:
            if now() > due:
                await self.collect()
                due = now() + _BACKUP_INTERVAL
            await asyncio.sleep(_PROBE_SECONDS)

    async def _keep_probing(self) -> None:
        while not self._callers.is_over:
            await self._probe()
            await asyncio.sleep(_PROBE_SECONDS)

    async def _probe(self) -> None:
        client = self._machines.clients[0]
        with suppress(QuorateError, TimeoutError):
            self._writes.append(write := OperationRecord("probe", f"write {_REGISTER} {len(self._writes)}", now()))
            await _caller(client).execute(write.operation)
            self._writes[-1] = OperationRecord("probe", write.operation, write.invoked, now(), DONE.decode())
            incarnation, invoked = client.configuration.incarnation, now()
            number = await asyncio.wait_for(client.access.mark(), _TIMEOUT_SECONDS)
            wall = time.time_ns() // 1000
            self._probes.append(_Probe(incarnation, number, invoked, now(), wall))

    def _is_collected(self, probe: _Probe) -> bool:
        return any(probe.number in span and probe.wall <= end for span, end in self._spans.get(probe.incarnation, ()))

    async def read_all(self) -> None:
        """Restore the time of a random probe, and judge the values there."""
        for _ in range(_FINAL_ATTEMPTS):  # a short run may have nothing but gaps
            await self._probe()
            await self.collect()
            if probes := list(filter(self._is_collected, self._probes)):
                break
        else:
            self.problems.append("no increment could be collected, even after the last fault")
            return
        probe = Random(self._seed).choice(probes)
        past, folder = self._cluster.with_name("past"), self._folder(probe.incarnation)
        before = (datetime.fromtimestamp(0, UTC) + timedelta(microseconds=probe.wall)).isoformat()
        try:
            await self._machines.run("restore", folder, past, "--keys", folder, "--before", before)
            await self._machines.start_copy(past / "replica-0")
            async with connect(past, wait_seconds=max(PATIENCE_SECONDS)) as client:
                found = await self._judge(client, probe)
        except QuorateError as error:
            found = [str(error)]
        self.problems += (f"with the restore of batch {probe.number}: {one}" for one in found)

    async def _judge(self, copy: AsyncClient, probe: _Probe) -> list[str]:
        records = [one for one in (*self._judged.records, *self._writes) if one.key.startswith(("register-", "log-"))]
        reads = {f"read {one.key}" for one in records}
        for read in reads:
            answer = await _caller(copy).execute(read)
            records.append(OperationRecord("the restore", read, probe.invoked, probe.returned, answer.result))
        found, judged = wrong_in(records, {}), f"{len(reads)} keys"
        if isinstance(self._judged, ClassCallers):
            count, wrong = await self._judged.check_copy(copy, probe.invoked, probe.returned)
            found, judged = found + wrong, f"{count} objects"
        self._tell(f"restored batch {probe.number} from the increments, and judged {judged} there")
        return found


def _caller(client: AsyncClient) -> Caller:
    dialect, seconds = describe(client.configuration.service).dialect, max(PATIENCE_SECONDS)
    return DialectCaller(client, dialect(), seconds) if dialect else DictCaller(client, seconds)
