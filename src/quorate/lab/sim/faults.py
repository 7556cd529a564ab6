"""Injects the faults of a plan into a simulation run."""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import TYPE_CHECKING

from quorate.lab.sim.losses import Losses
from quorate.lab.sim.nodes import ReplicaNode
from quorate.lab.sim.plan import (
    BitRot,
    ClientDeath,
    ClockJump,
    Crash,
    Cut,
    Death,
    Fault,
    FullDisk,
    Loss,
    MemoryRot,
    Pause,
    ShortOfCpu,
    SlowDisk,
    Turned,
)

if TYPE_CHECKING:
    from quorate.lab.sim.world import World

Lasting = Cut | Loss | Crash | Pause | ClientDeath | SlowDisk | FullDisk | BitRot
"""Faults with a duration."""


class FaultInjector:
    """Begins and ends each fault at its time."""

    def __init__(self, world: World, losses: Losses, random: Random) -> None:
        self._world = world
        self._losses = losses
        self._random = random
        self.is_healed = False
        """Whether the fault phase has ended."""

    def schedule(self, fault: Fault) -> None:
        """Schedule the start of a fault, and its end if it has one."""
        world = self._world
        match fault:
            case Cut():
                self._between(fault, lambda: world.network.cut(fault.links), lambda: world.network.mend(fault.links))
            case Loss():
                losses = self._losses.faults
                self._between(fault, lambda: losses.append(fault), lambda: losses.remove(fault))
            case Death():
                world.schedule(fault.at, lambda: self._bury(world.replicas[fault.replica]))
            case Crash():
                node = world.replicas[fault.replica]
                self._between(fault, lambda: self._crash(node, fault), lambda: restart(node))
            case Pause():
                node = world.replicas[fault.replica]
                self._between(fault, lambda: node.pause(fault.until), lambda: None)
            case ShortOfCpu():
                world.schedule(fault.at, lambda: self._starve(fault))
            case SlowDisk():
                node = world.replicas[fault.replica]
                self._between(fault, lambda: self._slow_down(node, fault.longest), lambda: self._slow_down(node))
            case FullDisk():
                node = world.replicas[fault.replica]
                self._between(fault, lambda: self._fill(node), node.free_disk)
            case BitRot():
                node = world.replicas[fault.replica]
                self._between(fault, lambda: self._rot(node, fault.place), lambda: restart(node))
            case ClientDeath():
                client = world.clients[fault.client]
                self._between(fault, client.die, client.start)
            case Turned():
                world.schedule(fault.at, lambda: world.turn(fault))
            case ClockJump():
                world.schedule(fault.at, lambda: world.replicas[fault.replica].clock.jump(fault.by))
            case MemoryRot():
                world.schedule(fault.at, lambda: self._rot_memory(world.replicas[fault.replica], fault))

    def _between(self, fault: Lasting, begin: Callable[[], None], end: Callable[[], None]) -> None:
        """Schedule the start and end of a fault. Neither runs after the fault phase has ended."""

        def guarded(action: Callable[[], None], verb: str) -> Callable[[], None]:
            def act() -> None:
                if not self.is_healed:
                    self._world.tell(None, f"{type(fault).__name__} {verb}: {fault}")
                    action()

            return act

        self._world.schedule(fault.at, guarded(begin, "begins"))
        self._world.schedule(fault.until, guarded(end, "ends"))

    def _crash(self, node: ReplicaNode, fault: Crash) -> None:
        if node.behaviour is None:
            return
        if fault.loses_votes:
            node.crash()
            node.lose_votes()
            return
        node.crash_kept = fault.kept
        if fault.while_writing:
            node.dies_writing = True
        elif fault.effects is None:
            node.crash(fault.kept)
        else:
            node.crash_after = fault.effects

    def _bury(self, node: ReplicaNode) -> None:
        """Crash a replica permanently, provided that it is one of the f faulty ones."""
        if not node.is_correct:
            node.crash()
            node.has_failed = True

    def _rot(self, node: ReplicaNode, place: float) -> None:
        if node.behaviour is not None:
            node.crash()
        nodes = dict(node.disk.store.values)
        node.disk.rot(place)
        if node.disk.store.values != nodes:
            self._world.count("store rot")
            self._world.judge.distrust(
                node.address
            )  # so that it may report its own damage; its results are judged as before

    def _rot_memory(self, node: ReplicaNode, fault: MemoryRot) -> None:
        if node.behaviour is not None and node.is_correct and node.service.rot(fault.kind, fault.place):
            self._world.count("memory rot")
            node.disk.results = None  # results are now wrong, so an alarm is justified
            self._world.tell(node.address, f"its memory rots: {fault}")

    def _slow_down(self, node: ReplicaNode, longest: int = 0) -> None:
        node.disk.longest_sync = max(longest, self._world.longest_sync(node.address))

    def _starve(self, fault: ShortOfCpu) -> None:
        def wait() -> int:
            return 0 if self.is_healed or self._world.now >= fault.until else self._random.randint(0, fault.longest)

        self._world.replicas[fault.replica].cpu_wait = wait

    def _fill(self, node: ReplicaNode) -> None:
        node.disk.is_full = True


def restart(node: ReplicaNode) -> None:
    """Start a replica that is down, unless it has failed for good."""
    node.stay_alive()
    if node.behaviour is None and not node.has_failed:
        node.start()
