"""Carries out a plan of faults on running processes, and waits until the replicas that were hit have recovered."""

from __future__ import annotations

import asyncio
import shutil
from collections import Counter, defaultdict, deque
from collections.abc import Awaitable, Callable, Sequence
from random import Random
from typing import Final

from quorate.core.quorum import Quorums, quorums_of
from quorate.errors import QuorateError
from quorate.lab.attack.callers import now
from quorate.lab.attack.paths import lost_paths
from quorate.lab.chaos.damage import STATE_FILES, do_damage, draw_damage, used_bytes
from quorate.lab.chaos.machines import Machines
from quorate.lab.chaos.plan import PARTITIONS, Change, Fault, Restore, Step
from quorate.lab.chaos.victims import FaultBudget
from quorate.lab.chaos.watch import Watch
from quorate.persistence.votes import VOTES_FILE
from quorate.store.lmdb_engine import STORE_FILE

RECOVER_SECONDS: Final = 180.0
"""Time limit for a replica to recover unaided. It is generous, since the machine may be busy."""
_AGAIN_SECONDS: Final = 0.6
"""Maximum interval between repeated kills."""
_IN_RECOVERY_SECONDS: Final = 2.5
"""Maximum time between kills of a recovering replica: about what it needs to start and fetch its state."""
_RETRY_SECONDS: Final = 1.0
KILLED_IN_RECOVERY: Final = "killed in recovery"


class Driver:
    """Injects a plan's faults, and keeps statistics on them."""

    def __init__(self, machines: Machines, watch: Watch, quorums: Quorums, tell: Callable[[int, str], None]) -> None:
        self.done: Counter[str] = Counter()
        """How often each fault has hit a replica, a gateway or a file."""
        self.restores = 0
        self.skipped: Counter[str] = Counter()
        self.outages: list[tuple[int, int]] = []
        """The (start, end) of each whole-cluster outage, including its recovery, in microseconds."""
        self.slowest: dict[str, float] = {}
        """The longest time from a fault's end until a replica had recovered from it, in seconds."""
        self.stuck: list[str] = []
        """Replicas that did not recover by themselves, changes that did not end, and restores that failed."""
        self._machines = machines
        self._watch = watch
        self._machine_count = quorums.replica_count
        self._members = set(range(quorums.replica_count))
        self._tell = tell
        self._ledger = FaultBudget(quorums)
        self._down: defaultdict[int, asyncio.Lock] = defaultdict(asyncio.Lock)
        """Per-replica locks, held while a fault keeps the replica down."""
        self._cuts: dict[Step, Fault] = {}
        self._routing = asyncio.Lock()
        self._changed = asyncio.Event()

    async def carry_out(self, plan: Sequence[Step | Change], seconds: float, restores: Sequence[Restore] = ()) -> None:
        """Inject the plan's faults for *seconds*, then wait for all of them to end.

        Every restore runs, even if late.
        """
        start, remaining = now(), deque(plan)
        for restore in restores:
            await self._take_steps(remaining, start + int(restore.due * 1_000_000))
            if not self.stuck:
                await self._restore(restore)
        await self._take_steps(remaining, start + int(seconds * 1_000_000))

    async def _take_steps(self, remaining: deque[Step | Change], end: int) -> None:
        """Start faults and reconfigurations from *remaining* until the time *end*, and wait for them to finish."""
        async with asyncio.TaskGroup() as steps:
            while remaining and not self.stuck:
                step = remaining.popleft()
                await asyncio.sleep(step.pause)
                if step.fault in PARTITIONS and self._machines.why_no_partitions() is not None:
                    self.skipped[step.fault] += 1
                    continue
                if step.fault is Fault.KILL_GATEWAY and not self._machines.gateway_count:
                    continue
                while not (self._ledger.may_begin(step) or self.stuck):
                    self._changed.clear()
                    await self._changed.wait()
                if now() >= end or self.stuck:
                    remaining.appendleft(step)
                    return
                self._ledger.begin(step)
                self._tell(step.number, str(step))
                if isinstance(step, Change):
                    for machine in step.joining:  # before the next step can kill them
                        self._machine_count = max(self._machine_count, machine + 1)
                        await self._machines.start_newcomer(machine)
                    steps.create_task(self._reconfigure(step))
                else:
                    steps.create_task(self._take(step))

    async def _restore(self, restore: Restore) -> None:
        begin, random, members = now(), Random(restore.chance), sorted(self._members)
        sources = sorted(random.sample(members, random.randint(quorums_of(len(members)).weak, len(members))))
        self._tell(0, f"{restore}; backing up {', '.join(map(str, sources))}")
        try:
            async with asyncio.timeout(RECOVER_SECONDS):
                await asyncio.gather(*map(self._machines.kill if restore.kills else self._machines.stop, members))
                await self._machines.restore(sources, members)
                for replica in members:
                    await self._watch.has_recovered(replica, RECOVER_SECONDS)
        except QuorateError as error:
            self.stuck.append(f"restore {self.restores + 1} has failed: {error}")
        except TimeoutError:
            self.stuck.append(f"restore {self.restores + 1} has not ended within {RECOVER_SECONDS:.0f} s")
        else:
            self.restores += 1
            self._tell(0, f"the restored cluster runs after {(now() - begin) / 1_000_000:.1f} s")
        self.outages.append((begin, now()))

    async def _reconfigure(self, change: Change) -> None:
        """Reconfigure the cluster, retrying like an operator if faults cause an interruption or refusal."""
        begin = now()
        try:
            async with asyncio.timeout(RECOVER_SECONDS):
                while not await self._attempt(change):
                    await asyncio.sleep(_RETRY_SECONDS)
                for machine in change.joining:
                    await self._watch.has_recovered(machine, RECOVER_SECONDS)
        except TimeoutError:
            self.stuck.append(f"step {change.number} ({change}) has not ended within {RECOVER_SECONDS:.0f} s")
        else:
            self.done[change.fault] += 1
            self._tell(change.number, f"{change.fault} is done after {(now() - begin) / 1_000_000:.1f} s")
            self._members ^= {*change.leaving, *change.joining}
            self._ledger.finish(change)
        self._changed.set()

    async def _attempt(self, change: Change) -> bool:
        try:
            await self._machines.reconfigure(change)
        except QuorateError as error:
            self._tell(change.number, f"will be repeated: {error}")
            return False
        return True

    async def _take(self, step: Step) -> None:
        """Inject one step's fault, and wait until its replicas recover."""
        if step.fault is Fault.KILL_GATEWAY:
            self.done[step.fault] += 1
            gateway = step.chance % self._machines.gateway_count
            await self._machines.restart_gateway(gateway, step.seconds)
            return
        begin = now()
        async with asyncio.TaskGroup() as hits:
            for replica in step.replicas:
                hits.create_task(self._hit(step, replica))
        if step.fault is Fault.KILL_ALL:
            self.outages.append((begin, now()))

    async def _hit(self, step: Step, replica: int) -> None:
        if step.fault is not Fault.KILL_ALL or not self._down[replica].locked():  # else it is down already
            self.done[step.fault] += 1
            await self._HANDS[step.fault](self, step, replica)
        ended = now()
        if await self._watch.has_recovered(replica, RECOVER_SECONDS):
            took = (now() - ended) / 1_000_000
            self.slowest[step.fault] = max(self.slowest.get(step.fault, 0.0), took)
            self._tell(step.number, f"replica {replica} has recovered {took:.1f} s after {step.fault}")
            self._ledger.release(step, replica)
        else:
            self.stuck.append(
                f"replica {replica} has not recovered within {RECOVER_SECONDS:.0f} s after step {step.number} "
                f"({step}): {self._watch.describe(replica)}"
            )
        self._changed.set()

    # ------------------------------------------------------------------------------------------- the faults

    async def _kill(self, step: Step, replica: int) -> None:
        async with self._down[replica]:
            await self._machines.kill(replica)
            await asyncio.sleep(step.seconds)
            await self._machines.start(replica)

    async def _kill_again(self, step: Step, replica: int) -> None:
        random = Random(step.chance + replica)
        async with self._down[replica]:
            for _ in range(random.randint(2, 5)):
                await self._machines.kill(replica)
                await self._machines.start(replica)
                await asyncio.sleep(random.uniform(0, _AGAIN_SECONDS))
            await self._machines.kill(replica)
            await self._machines.start(replica)

    async def _stop(self, step: Step, replica: int) -> None:
        async with self._down[replica]:
            await self._machines.stop(replica)
            await asyncio.sleep(step.seconds)
            await self._machines.start(replica)

    async def _pause(self, step: Step, replica: int) -> None:
        self._machines.pause(replica)
        await asyncio.sleep(step.seconds)
        self._machines.resume(replica)

    async def _partition(self, step: Step, replica: int) -> None:
        """Apply a step's partition for its duration.

        This runs once per target replica; only the first changes routes.
        """
        if replica == step.replicas[0]:
            await self._route(lambda: self._cuts.update({step: step.fault}))
        await asyncio.sleep(step.seconds)
        if replica == step.replicas[0]:
            await self._route(lambda: self._cuts.pop(step))

    async def _route(self, change: Callable[[], object]) -> None:
        async with self._routing:
            change()
            count = self._machine_count
            paths = {path for step, fault in self._cuts.items() for path in lost_paths(fault, step.replicas, count)}
            await self._machines.lose(sorted(paths))

    async def _recover(self, step: Step, replica: int) -> None:
        async with self._down[replica]:
            await self._machines.kill(replica)
            await self._machines.let_recover(replica, is_clean=step.chance % 2 == 0)
            await asyncio.sleep(step.seconds)
            await self._bring_up(step, replica)

    async def _wipe(self, step: Step, replica: int) -> None:
        async with self._down[replica]:
            await self._machines.kill(replica)
            shutil.rmtree(self._machines.storage(replica))
            await asyncio.sleep(step.seconds)
            await self._bring_up(step, replica)

    async def _damage_state(self, step: Step, replica: int) -> None:
        has_store = (self._machines.storage(replica) / STORE_FILE).exists()
        await self._damage(step, replica, STORE_FILE if has_store else STATE_FILES)

    async def _damage_votes(self, step: Step, replica: int) -> None:
        await self._damage(step, replica, VOTES_FILE)

    async def _damage(self, step: Step, replica: int, pattern: str) -> None:
        """Corrupt a replica's file. A running replica is then killed, so that it rereads its files and notices."""
        random = Random(step.chance + replica)
        is_running = random.random() < 0.5
        if is_running:
            self._do_damage(step, replica, pattern, random, is_mapped=pattern == STORE_FILE)
            await asyncio.sleep(step.seconds)
        async with self._down[replica]:
            await self._machines.kill(replica)
            if not is_running:
                self._do_damage(step, replica, pattern, random)
                await asyncio.sleep(step.seconds)
            await self._bring_up(step, replica)

    async def _bring_up(self, step: Step, replica: int) -> None:
        """Start a replica, sometimes killing it again before it has caught up."""
        random = Random(step.chance - replica)
        await self._machines.start(replica)
        for _ in range(random.choice((0, 0, 1, 2))):
            await asyncio.sleep(random.uniform(0, _IN_RECOVERY_SECONDS))
            await self._machines.kill(replica)
            await self._machines.start(replica)
            self.done[KILLED_IN_RECOVERY] += 1

    def _do_damage(self, step: Step, replica: int, pattern: str, random: Random, is_mapped: bool = False) -> None:
        folder = self._machines.storage(replica)
        try:
            damage = draw_damage(used_bytes(folder, pattern), random, is_mapped)
            if damage is not None:
                do_damage(folder, damage)
        except FileNotFoundError as error:  # a running replica has just replaced it
            self._tell(step.number, f"replica {replica}: nothing damaged, {error.filename} has gone")
            return
        self.done[f"{pattern} {damage.kind}" if damage else "no file to damage"] += 1
        self._tell(step.number, f"replica {replica}: {damage or 'no file to damage'}")

    _HANDS: Final[dict[Fault, Callable[[Driver, Step, int], Awaitable[None]]]] = {
        Fault.KILL: _kill,
        Fault.KILL_ALL: _kill,
        Fault.KILL_AGAIN: _kill_again,
        Fault.STOP: _stop,
        Fault.PAUSE: _pause,
        Fault.CUT: _partition,
        Fault.DEAF: _partition,
        Fault.UNHEARD: _partition,
        Fault.DAMAGE_STATE: _damage_state,
        Fault.DAMAGE_VOTES: _damage_votes,
        Fault.WIPE: _wipe,
        Fault.RECOVER: _recover,
    }
