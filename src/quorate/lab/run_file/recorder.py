"""Records a simulation as a run file."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

import msgspec

from quorate.core.effects import Trace
from quorate.errors import AuthenticationFailed, MalformedMessage
from quorate.lab.run_file.lines import TEXT_MAX, Line, Names, describe_frame, describe_step, encode_line, header
from quorate.lab.sim.plan import (
    ClientDeath,
    Crash,
    Cut,
    Death,
    Fault,
    Pause,
    Plan,
    Turned,
    name_of,
)
from quorate.lab.sim.trace import NoteKind
from quorate.lab.sim.world import Outcome, World

KINDS: dict[type, str] = {
    Cut: "cut",
    Crash: "kill",
    Death: "kill",
    Pause: "pause",
    ClientDeath: "kill",
    Turned: "lie",
}
"""Run file names of the faults that the page draws specially. All others are `trouble`."""


class Recorder:
    """A `world.Recorder` that writes a simulation's events to a run file."""

    def __init__(self, world: World, write: Callable[[bytes], object]) -> None:
        self._world = world
        self._write = write
        self._names = Names(world.plan.replicas, [client.public_key for client in world.clients], world.plan.service)
        self._last: tuple[bytes, Line] = (b"", {})
        """Cache of the last frame's description, since a frame goes to several receivers."""
        self._faults = sorted(_interventions(world.plan), key=lambda line: line["t"])
        self._takeovers = iter(world.plan.takeovers)
        self._judged = 0
        world.recorder, world.when_sent = self, self.send
        plan = world.plan
        clients = [client.name for client in world.clients]
        sizes = ("sim", plan.replicas, plan.settings.checkpoint_interval, True)
        quorum = world.quorums.quorum
        answers = quorum if plan.settings.read_only_path else world.quorums.weak
        self._put(header(*sizes, quorum=quorum, answers=answers, clients=clients, plan=msgspec.to_builtins(plan)))

    def _put(self, line: Line) -> None:
        self._write(encode_line(line))

    def _say(self, kind: str, **fields: Any) -> None:
        while self._faults and self._faults[0]["t"] <= self._world.now:
            self._put(self._faults.pop(0))
        self._put({"k": kind, "t": self._world.now, **fields})

    def send(self, sender: int, receiver: int, frame: bytes, arrivals: list[int]) -> None:
        """Write the line for a sent frame."""
        if frame is not self._last[0]:
            self._last = (frame, describe_frame(frame, self._names))
        line = self._last[1]
        if line.get("as") == sender:
            line = {key: value for key, value in line.items() if key != "as"}
        self._say("msg", **{"from": sender}, to=receiver, at=arrivals, **line)

    def deliver(self, time: int, sender: int, receiver: int, frame: bytes) -> None:
        """Write a refusal if a Byzantine node's frame fails authentication, since the core never sees it. The frame
        itself was written when it was sent."""
        if receiver >= self._world.plan.replicas or not self._lies(sender):
            return
        try:
            self._world.replicas[receiver].authenticator.open(frame)
        except (MalformedMessage, AuthenticationFailed):
            kind = describe_frame(frame, self._names)["m"]
            self._say("step", by=receiver, e="refused", type=kind, reason="not authentic", sender=sender)

    def _lies(self, node: int) -> bool:
        world, replicas = self._world, self._world.plan.replicas
        return not (world.replicas[node] if node < replicas else world.clients[node - replicas]).is_correct

    def note(self, time: int, node: int | None, text: str, kind: NoteKind | None = None) -> None:
        """Write a note about a node. If it marks a compromise or a recovery, also write a line for that."""
        if node is None:
            return
        self._say("say", who=node, text=text[:TEXT_MAX])
        if kind is NoteKind.TAKEOVER:  # the plan fixes takeover order, not times
            self._say("do", what="lie", who=node, how=next(self._takeovers).strategies)
        elif kind is NoteKind.RESTART and node < self._world.plan.replicas:
            replica = self._world.replicas[node]
            if replica.is_correct and replica.has_lost_votes:
                self._say("do", what="recover", who=node)

    def trace(self, time: int, node: int, effect: Trace) -> None:
        """Write a replica's trace event."""
        self._say("step", by=node, **describe_step(effect.event, effect.details, self._names))

    def judge(self) -> None:
        """Write the invariant violations found since the last call."""
        for verdict in self._world.judge.verdicts[self._judged :]:
            self._say("verdict", rule=verdict.rule, text=verdict.text)
        self._judged = len(self._world.judge.verdicts)

    def end(self) -> None:
        """Write any remaining violations, and the end marker."""
        self.judge()
        self._say("end")


def record_run(plan: Plan, write: Callable[[bytes], object]) -> Outcome:
    """Run a plan to its end, and write its run file."""
    world = World(plan)
    recorder = Recorder(world, write)
    outcome = world.run()
    recorder.end()
    return outcome


def _interventions(plan: Plan) -> Iterator[Line]:
    """Yield a run file line for the start of each Byzantine strategy and fault in a plan."""
    for traitor in plan.traitors:
        yield {"k": "do", "t": 0, "what": "lie", "who": traitor.replica, "how": traitor.strategies}
    for at, client in enumerate(plan.clients):
        if client.strategies:
            yield {"k": "do", "t": 0, "what": "lie", "who": plan.replicas + at, "how": client.strategies}
    for fault in plan.faults:
        yield _intervention(fault, plan.replicas)


def _intervention(fault: Fault, replicas: int) -> Line:
    line: Line = {"k": "do", "t": fault.at, "what": KINDS.get(type(fault), "trouble"), "text": name_of(fault)}
    if (until := getattr(fault, "until", None)) is not None:
        line["until"] = until
    match fault:
        case Turned():
            line |= {"who": fault.node, "how": fault.strategies}
        case ClientDeath():
            line["who"] = replicas + fault.client
        case Cut():
            line["links"] = fault.links
        case _ if (replica := getattr(fault, "replica", None)) is not None:
            line["who"] = replica
    return line
