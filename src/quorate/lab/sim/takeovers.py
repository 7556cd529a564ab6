"""The mobile adversary (OSDI'00). It compromises a replica for a while, and moves to another once that one has
recovered. At most f replicas are faulty at a time, but all may be over a whole run."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from quorate.lab.adversary.traitor import Conspiracy
from quorate.lab.sim.checkers import Judge
from quorate.lab.sim.nodes import Environment, ReplicaNode
from quorate.lab.sim.plan import Takeover

LOOK_EVERY: Final = 10_000
"""Polling interval while waiting for the last victim to recover."""


class MovingAdversary:
    """Compromises replicas one after another, as listed in `Plan.takeovers`.

    The attacker keeps what it learns, such as session keys, but never obtains private keys: recovery cannot repair a
    copied private key (docs/internals/recovery.md).
    """

    def __init__(
        self,
        world: Environment,
        takeovers: Sequence[Takeover],
        replicas: Sequence[ReplicaNode],
        judge: Judge,
        conspiracy: Conspiracy,
    ) -> None:
        self._world: Final = world
        self._takeovers: Final = takeovers
        self._replicas: Final = replicas
        self._judge: Final = judge
        self._conspiracy: Final = conspiracy
        self._next = 0
        self._may_go_on = True
        self.strategies: dict[int, tuple[str, ...]] = {}
        """Strategies of the currently compromised replica, if any, by address."""

    def start(self) -> None:
        """Schedule the first takeover."""
        if self._takeovers:
            self._world.schedule(self._takeovers[0].duration, self._move)

    def rest(self) -> None:
        """Stop compromising replicas. The current takeover ends as planned."""
        self._may_go_on = False

    def _move(self) -> None:
        """Compromise the next replica, once it is running and no victim is still recovering."""
        if not self._may_go_on or self._next == len(self._takeovers):
            return
        takeover = self._takeovers[self._next]
        node = self._replicas[takeover.replica]
        if node.behaviour is None or any(self._replicas[other.replica].has_lost_votes for other in self._takeovers):
            self._world.schedule(self._world.now + LOOK_EVERY, self._move)
            return
        self._next += 1
        self._judge.distrust(node.address)
        self.strategies[node.address] = takeover.strategies
        node.turn_traitor()
        self._world.schedule(self._world.now + takeover.duration, lambda: self._leave(takeover))

    def _leave(self, takeover: Takeover) -> None:
        """End a takeover: restart the replica with the correct program, and recover it."""
        node = self._replicas[takeover.replica]
        del self.strategies[node.address]
        self._conspiracy.lose(node.address)
        node.recover(takeover.is_clean)
        self._world.schedule(self._world.now + LOOK_EVERY, self._move)
