"""Operations that exceed `call_cpu_ms` in a simulated world, lies about them, and the operator's last resort."""

from __future__ import annotations

import sys
from functools import partial
from random import Random
from typing import TYPE_CHECKING, Final
from zlib import crc32

from msgspec.structs import replace

from quorate.core import stuck
from quorate.core.context import Core
from quorate.core.guard import Interruption, LocalFailure, NoAttempts, waiting_record
from quorate.core.state import Mode
from quorate.lab.sim.disk import Disk
from quorate.lab.sim.faults import restart
from quorate.lab.sim.nodes import RESTART_TIME, Link, ReplicaNode, TurnLost
from quorate.lab.sim.plan import Plan
from quorate.messages.protocol import Stuck
from quorate.messages.skips import NOWHERE, Skip, Stance, StuckRecord, is_share, label, merged, share_of

if TYPE_CHECKING:
    from quorate.lab.sim.world import World

_ONE_IN: Final = 12
"""Of this many operations, one exceeds the limit everywhere, and one does so by chance."""
_SHARED_ONE_IN: Final = 3
"""Of this many such operations, one exceeds only its key's share (STUCK-8)."""
_ENDLESS_ONE_IN: Final = 2
"""Of this many others that exceed it everywhere, one never ends."""
_FILLED_MAX: Final = 64
"""Each drop fills a checkpoint interval, so no further operation becomes slow once these add up to this number."""
_REQUESTS_MAX: Final = 12
_OPERATOR_DELAY: Final = 500_000

Batch = tuple[int, bytes]


def with_stuck_calls(plan: Plan, random: Random) -> Plan:
    """Turn the limit on. Traitors can prevent every drop, so half of the plans with fixed members have none."""
    traitors = plan.traitors if plan.changes or random.random() < 0.5 else ()
    settings = replace(plan.settings, call_cpu_ms=10)
    clients = tuple(replace(one, requests=min(one.requests, _REQUESTS_MAX)) for one in plan.clients)
    return replace(plan, clients=clients, settings=settings, traitors=traitors, liveness=4 * plan.liveness)


class MemoryAttempts(NoAttempts):
    """What `runtime.disk.attempts.Executing` remembers, in memory. *skips* are the operator's."""

    def __init__(self, skips: dict[Batch, Skip]) -> None:
        super().__init__()
        self._skips = skips
        self.present: Batch | None = None
        self.done = self.before_boot = 0
        self.overdue: StuckRecord | None = None
        """The operation in which the native watchdog has replaced the process."""

    def begin(self, sequence_number: int, digest: bytes) -> None:
        """Record that a batch is starting."""
        self.present = sequence_number, digest

    def end(self, is_executed: bool) -> None:
        """Record that the batch has ended."""
        if is_executed and self.present is not None:
            self.done = max(self.done, self.present[0])
        self.present = None

    def is_replay(self, sequence_number: int) -> bool:
        """Whether a batch of this number may have been finished before."""
        return sequence_number <= max(self.done, self.before_boot)

    def forget_from(self, sequence_number: int) -> None:
        """Record that the finished batches from this number on were replaced."""
        self.done = min(self.done, sequence_number - 1)

    def keep_stuck(self, records: tuple[StuckRecord, ...]) -> bool:
        """Replace the records."""
        self.stuck = records
        return True

    def objection(self, sequence_number: int, digest: bytes) -> str | None:
        """Return the reason to refuse a batch that awaits a vote, or None."""
        record = waiting_record(self, sequence_number, digest)
        return None if record is None else record.describe()

    def is_skipped(self, sequence_number: int, digest: bytes) -> Skip:
        """Return what the operator and the votes have left out of a batch."""
        dropped = tuple(one.position for one in self.stuck if one.is_dropped and one[:2] == (sequence_number, digest))
        return merged(self._skips.get((sequence_number, digest), False), dropped)

    def exceed_share(self, core: Core, client: bytes, cost: int = 2) -> None:
        """End the batch after the running operation as the runtime would, unless a key's share has grown *cost*
        times."""
        if self.present is None or stuck.limit_factor(core, *self.present, share_of(client)) >= cost:
            return
        if stuck.is_share_limited(core, *self.present, client):
            core.guard.interruption = Interruption(self.present[0], share_of(client), "they are too slow", True)

    def exceed_limit(self, core: Core, cost: int = 2) -> None:
        """Interrupt the running operation as the runtime would, unless its limit has grown *cost* times."""
        if self.present is None or stuck.limit_factor(core, *self.present, self.position[0]) >= cost:
            return
        if stuck.is_limited(core, *self.present, self.position[0]):
            core.guard.interruption = Interruption(self.present[0], self.position[0], "it is too slow", True)
            raise LocalFailure("it is too slow")


class StuckCalls:
    """Makes some operations of a world too slow. They finish once their limit has doubled a few times, or never."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._random = Random(f"{world.plan.seed} stuck")
        self._attempts: dict[Disk, MemoryAttempts] = {}
        self._skips: dict[Batch, Skip] = {}
        self._slow: set[Batch] = set()
        self._first_digests: dict[int, bytes] = {}
        self._hopeless: set[tuple[int, bytes, int]] = set()
        """The endless operations that the manual leaves to the operator."""
        self._hung: list[ReplicaNode] = []
        self._cores: dict[ReplicaNode, Core] = {}

    def attach(self, node: ReplicaNode, core: Core, is_restart: bool = True) -> None:
        """Give a new core the records on its node's disk. Power cuts precede half of the restarts after a crash, and
        a few of those after an interrupt."""
        if not self._world.plan.settings.call_cpu_ms:
            return
        if not self._attempts:
            self._world.schedule(self._world.now + _OPERATOR_DELAY, self._operate)
        attempts = core.guard.attempts = self._attempts.setdefault(node.disk, MemoryAttempts(self._skips))
        was_interrupted = node in self._cores and self._cores[node].guard.must_restart()
        if attempts.overdue is not None:
            stuck.report(core, attempts.overdue)
            attempts.overdue = None
        elif is_restart and self._random.random() < (0.1 if was_interrupted else 0.5):
            attempts.done, attempts.before_boot, node.disk.results = 0, core.reads.promised, None
        self._cores[node] = core
        node.service.before_execute = partial(self._run, node, attempts)

    def close(self) -> None:
        """Drop the references to the cores (`World.close`)."""
        self._cores.clear()

    def _run(self, node: ReplicaNode, attempts: MemoryAttempts, operation: bytes, client: bytes) -> None:
        if attempts.present is None:
            return
        core, (number, digest) = self._cores[node], attempts.present
        kind = crc32(b"%d %b" % (self._world.plan.seed, operation)) % _ONE_IN
        if self._first_digests.setdefault(number, digest) != digest and kind < _ONE_IN // 2:
            self._never_end(node, attempts, (number, digest, attempts.position[0]))  # in place of an undone batch
        # The judge would not excuse a replica without a vote that finishes a dropped operation, and has to fetch.
        may_finish = core.mode in (Mode.NORMAL, Mode.VIEW_CHANGE)
        if kind > 1 or (kind == 1 and may_finish and self._random.random() < 0.3):
            return
        if attempts.present not in self._slow and len(self._slow) * core.settings.checkpoint_interval >= _FILLED_MAX:
            return
        self._slow.add(attempts.present)
        is_shared = crc32(operation) % _SHARED_ONE_IN == 0
        lie = partial(self._lie, node, (*attempts.present, share_of(client) if is_shared else attempts.position[0]))
        for delay in (0, 1000, 10_000, 100_000):
            self._world.schedule(self._world.now + delay, lie)
        cost = self._random.choice((2, 2, 4, 8))
        if is_shared:
            attempts.exceed_share(core, client, cost)
        elif kind == 0 and crc32(operation) % _ENDLESS_ONE_IN == 0:
            self._never_end(node, attempts, (number, digest, attempts.position[0]))
        else:
            attempts.exceed_limit(core, cost)

    def _never_end(self, node: ReplicaNode, attempts: MemoryAttempts, operation: tuple[int, bytes, int]) -> None:
        """End an endless operation by an interrupt or by the watchdog. Without a limit it hangs its replica."""
        core, world, (number, _, position) = self._cores[node], self._world, operation
        if not all(one.is_correct for one in world.replicas):  # a liar can prevent every drop
            self._hopeless.add(operation)
        if stuck.is_limited(core, *operation):
            if self._random.random() < 0.5:
                attempts.exceed_limit(core, cost=sys.maxsize)
            world.count("endless call ignored its interrupt")
            attempts.overdue = StuckRecord(*operation, "it never ends")
            world.schedule(world.now + RESTART_TIME, partial(restart, node))
        elif number <= attempts.before_boot or not node.is_correct:
            world.count("endless call hung a replica")
            self._hopeless.add(operation)
            self._hung.append(node)
        else:
            world.judge.accuse("liveness", f"replica {node.address} hangs: {label(number, position)} has no limit")
        attempts.present, attempts.position[0] = None, NOWHERE
        raise TurnLost

    def _lie(self, victim: ReplicaNode, operation: tuple[int, bytes, int]) -> None:
        configuration = self._world.configuration_of(victim.address)
        for liar in self._world.replicas:
            own = liar.authenticator.replica_id
            is_peer = self._world.configuration_of(liar.address).number == configuration.number
            if not liar.is_correct and victim.is_correct and is_peer and own < configuration.replica_count:
                message = Stuck(
                    *operation, self._random.choice(list(Stance)), own, self._random.choice((0, 1, 1, 1, 2, 3))
                )
                victim.arrive(liar.authenticator.seal(message), Link(own))

    def _records(self) -> list[StuckRecord]:
        of_traitors = [node.disk for node in self._world.replicas if not node.is_correct]
        return [one for disk, attempts in self._attempts.items() if disk not in of_traitors for one in attempts.stuck]

    def _operate(self) -> None:
        """Skip an operation that is hopeless, or on which the votes are split, and start the replicas that hang. Any
        other halt is a violation of liveness."""
        records, to_skip = self._records(), set(self._hopeless)
        for operation in dict.fromkeys(one.operation for one in records if not one.is_final):
            votes = [one for one in records if one.operation == operation]
            votes = [one for one in votes if one.round == max(vote.round for vote in votes)]
            if {Stance.DROP, Stance.RUN} <= {one.stance for one in votes} and not any(one.is_final for one in votes):
                to_skip.add(operation)
        for number, digest, position in sorted(to_skip):
            self._skips[number, digest] = merged(self._skips.get((number, digest), False), (position,))
        while self._hung:
            restart(self._hung.pop())
        self._world.schedule(self._world.now + _OPERATOR_DELAY, self._operate)

    def finish(self) -> None:
        """Count the outcomes, and tell the judge what a restore has to leave out."""
        self._world.judge.skipped = skipped = dict(self._world.judge.skipped)
        for (number, digest), skip in self._skips.items():
            if self._world.judge.history.get(number) == digest:
                self._world.count("stuck operation skipped")
                skipped[number] = skip
        # Former members may have turned traitor, and may be the only ones that hold a certificate.
        records = (one for attempts in self._attempts.values() for one in attempts.stuck)
        for one in {one.operation: one for one in records if one.is_final}.values():
            what = "share" if is_share(one.position) else "operation"
            self._world.count(f"stuck {what} {'dropped' if one.is_dropped else 'resumed'}")
            if one.is_dropped:
                skipped[one.sequence_number] = merged(skipped.get(one.sequence_number, False), (one.position,))
