"""Writes the table of what each attack leaves, in docs/reference/proofs.md: `python tools/attack_traces.py`.

Each correct replica of a simulated world gets the offence detector, the reception and the observations of a real one,
and the replies to correct clients are audited. It takes a few minutes.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final

from msgspec.structs import replace

from quorate.client.audit import Audit
from quorate.core.ports import Opened
from quorate.core.replica import Replica
from quorate.errors import AuthenticationFailed, MalformedMessage
from quorate.lab.attack.catalogue import ATTACKS, Attack, Kind
from quorate.lab.page.experiment import Stage, plan_of
from quorate.lab.page.lies import LEADS
from quorate.lab.page.occasions import occasion_of
from quorate.lab.sim.nodes import Link, ReplicaNode
from quorate.lab.sim.plan import ClientPlan, Plan, TraitorPlan
from quorate.lab.sim.random_plans import draw_plan
from quorate.lab.sim.world import World
from quorate.messages.protocol import Reply
from quorate.messages.report import Report
from quorate.net.handshake import Peer
from quorate.proofs.detector import OffenceDetector
from quorate.proofs.observations import is_from_sender, refused_frames
from quorate.runtime.reception import Reception, Refusals

PAGE: Final = Path(__file__).parents[1] / "docs" / "reference" / "proofs.md"
BLOCK: Final = re.compile(r"(<!-- traces -->\n).*?(<!-- end -->)", re.DOTALL)
WORLDS: Final = 3
"""So many random worlds each attack runs in. A lie also runs in the lab page's experiment for it."""
PROFILES: Final = {"pause": "crashes", "kill": "crashes", "clock-jump": "clocks"}
"""The worlds that do what an attack from outside does. The others cut links."""


class Traces:
    """What the correct members of one world find."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._count = world.plan.replicas
        self._offences: set[str] = set()
        self._objectors: defaultdict[int, set[int]] = defaultdict(set)
        self._detectors = [OffenceDetector(world.configuration_of(at)) for at in range(self._count)]
        self._refusals = [Refusals(lambda peer, reason, count: None) for _ in range(self._count)]
        self._audits: dict[tuple[int, int, int], Audit] = {}
        world.when_sent = self._see_sent
        for node in world.replicas:
            node.receive = partial(self._receive, node)  # type: ignore[method-assign]

    def _receive(self, node: ReplicaNode, opened: Opened, link: Link, now: int, wall: int) -> None:
        replica, peer = node.behaviour, link.replica
        if not isinstance(replica, Replica) or peer is None:
            ReplicaNode.receive(node, opened, link, now, wall)
            return
        before = replica.refusals_of(peer)
        ReplicaNode.receive(node, opened, link, now, wall)
        if replica.refusals_of(peer) > before and is_from_sender(peer, opened.message):
            self._objectors[peer].add(node.address)
        self._offences |= {
            one.charge.offence for one in self._detectors[node.address].see(opened.message, opened.frame)
        }

    def _see_sent(self, sender: int, receiver: int, frame: bytes, arrivals: list[int]) -> None:
        if not arrivals or sender >= self._count:
            return
        if receiver < self._count:
            link: Any = SimpleNamespace(peer=Peer(public_key=b"", replica_id=sender, name=f"replica {sender}"))
            Reception(self._world.replicas[receiver].authenticator, self._refusals[receiver]).open(link, frame)
        elif (client := self._world.clients[receiver - self._count]).is_correct:
            with suppress(AuthenticationFailed, MalformedMessage):
                if isinstance(reply := client.authenticator.open(frame), Reply) and reply.session:
                    self._audit(receiver, reply)

    def _audit(self, client: int, reply: Reply) -> None:
        key = client, reply.session, reply.timestamp
        if key not in self._audits:
            self._audits[key] = Audit(self._count, 0)
            self._audits[key].begin(reply.session, reply.timestamp, 0)
        if self._audits[key].awaits(reply):
            self._audits[key].receive(reply)

    def _refusers_of(self, peer: int) -> Iterator[int]:
        """Worlds recover replicas at any time, so an outdated session key counts only against a traitor."""
        for node, refusals in zip(self._world.replicas, self._refusals, strict=True):
            report = Report(refused=refusals.rows(), codes={one.text: one.code for one in refusals.reasons()})
            keys_change = not self._world.replicas[peer].has_lied or bool(self._world.plan.settings.key_refresh_ms)
            if not node.has_lied and refused_frames(report, peer, keys_change):
                yield node.address

    def found(self) -> set[str]:
        """The offences, and `refused` and `outvoted`. Raises if an observation names a correct replica."""
        weak = self._world.quorums.weak
        named = {
            "refused": {at for at in range(self._count) if len({*self._objectors[at], *self._refusers_of(at)}) >= weak},
            "outvoted": {replica for audit in self._audits.values() for replica in audit.counts},
        }
        for what, replicas in named.items():
            if not all(self._world.replicas[replica].has_lied for replica in replicas):
                raise AssertionError(f"a correct replica is {what} in {self._world.plan}")
        return self._offences | {what for what, replicas in named.items() if replicas}


def left_in(plan: Plan) -> set[str]:
    """What a world leaves before it heals."""
    traces = Traces(world := World(plan))
    world.begin()
    world.advance(plan.safety)
    return traces.found()


def left_on_its_occasion(attack: Attack) -> set[str]:
    """What a lie leaves in the lab page's experiment for it."""
    _, experiment = occasion_of(attack.name, attack.name in LEADS)
    traces = Traces(stage := Stage(plan_of(experiment)))
    for deed in experiment.deeds:
        if deed.what == "recover":
            stage.schedule(deed.at, partial(stage.recover, deed.who))
    stage.begin()
    stage.advance(experiment.end + max(deed.at for deed in experiment.deeds))
    return traces.found()


def plan_for(attack: Attack, seed: int) -> Plan:
    """A random world with this attack alone."""
    if attack.kind is Kind.PERTURBATION:
        return draw_plan(seed, PROFILES.get(attack.perturbation, "partitions"), defaults=False)
    if attack.kind is Kind.CLIENT:
        plan = draw_plan(seed, "crashes", defaults=False)
        clients = (*plan.clients, ClientPlan(requests=10, strategies=attack.strategies))
        return replace(plan, clients=clients, network=replace(plan.network, distances=()))
    plan = draw_plan(seed, "churn", defaults=False)
    return replace(plan, traitors=(TraitorPlan(plan.traitors[0].replica, attack.strategies),))


def left_by(attack: Attack) -> tuple[str, str]:
    """The proofs and the observations, as the table has them."""
    found = set() if attack.kind is Kind.PERTURBATION else left_on_its_occasion(attack)
    found = found.union(*(left_in(plan_for(attack, seed)) for seed in range(WORLDS)))
    observations = found & {"refused", "outvoted"}
    return ", ".join(f"`{one}`" for one in sorted(found - observations)), ", ".join(sorted(observations))


def table() -> str:
    """Attacks that leave the same share a row."""
    rows: defaultdict[tuple[str, str], list[str]] = defaultdict(list)
    for attack in ATTACKS.values():
        rows[left_by(attack)].append(f"`{attack.name}`")
    lines = ["| attacks | proof | observation |", "|---|---|---|"]
    for proof, observation in sorted(rows, key=lambda row: (not row[0], row[0], not row[1], row[1])):
        lines.append(f"| {', '.join(rows[proof, observation])} | {proof or 'none'} | {observation or 'none'} |")
    return "\n".join(lines)


if __name__ == "__main__":
    written = table()
    PAGE.write_text(BLOCK.sub(lambda block: f"{block[1]}\n{written}\n\n{block[2]}", PAGE.read_text()))
