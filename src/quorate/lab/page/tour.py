"""The scenes of the tour, each a run of the real core. `static/tour.js` says what each teaches."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import cache
from typing import Final

from msgspec.structs import replace

from quorate.core.effects import Trace
from quorate.core.replica import Replica
from quorate.errors import ConfigurationError
from quorate.lab.page.experiment import NEVER, Experiment, Injection, Stage, plan_of, record
from quorate.lab.sim.nodes import Behaviour, ReplicaNode
from quorate.lab.sim.plan import Loss, Plan
from quorate.messages.records import Record

BEGIN: Final = 60_000
"""When faults begin: after a few ordinary requests, and just before the next one."""
SHORT: Final = 79_000
"""End time of a short scene: enough for the first request after `BEGIN`."""


class Unanimous(Stage):
    """A simulation whose quorum is all replicas. No real cluster can be configured this way."""

    def __init__(self, plan: Plan) -> None:
        super().__init__(plan)
        self.quorums = self.quorums._replace(quorum=plan.replicas)

    def _behave(self, node: ReplicaNode, records: Iterable[Record], lost_votes: bool) -> Behaviour:
        behaviour = super()._behave(node, records, lost_votes)
        if isinstance(behaviour, Replica):
            behaviour.core.quorums = behaviour.core.log.quorums = self.quorums  # type: ignore[misc]
        return behaviour


class LostCommits(Stage):
    """A simulation that drops COMMITs until a view change, so a prepared request commits only in the new view."""

    def __init__(self, plan: Plan) -> None:
        replicas = range(plan.replicas)
        links = tuple((sender, receiver) for sender in replicas for receiver in replicas if sender != receiver)
        super().__init__(replace(plan, faults=(Loss(BEGIN, NEVER, ("COMMIT",), links), *plan.faults)))

    def tell_event(self, node: int, event: Trace) -> None:
        """Record the event, and stop dropping COMMITs once a new view begins."""
        super().tell_event(node, event)
        if event.event == "entered-view":
            self._losses.faults.clear()


def _lies(how: str, *liars: int) -> tuple[Injection, ...]:
    return tuple(Injection(BEGIN, "lie", liar, how=how) for liar in liars)


SCENES: Final[dict[str, tuple[Callable[[Plan], Stage], Experiment]]] = {
    "wrong reply": (Stage, Experiment(seed=17, clients=1, end=SHORT, deeds=_lies("wrong-replies", 3))),
    "honest": (Stage, Experiment(clients=1, end=140_000)),
    "two stories": (Stage, Experiment(end=SHORT, deeds=_lies("equivocate", 0))),
    "three stall": (Unanimous, Experiment(replicas=3, clients=1, end=160_000, deeds=_lies("mute", 2))),
    "three split": (Stage, Experiment(replicas=3, end=SHORT, deeds=_lies("collude", 0))),
    "four hold": (Stage, Experiment(end=SHORT, deeds=_lies("collude", 0))),
    "four split": (Stage, Experiment(end=SHORT, deeds=_lies("collude", 0, 3))),
    "view change": (LostCommits, Experiment(clients=1, end=300_000, deeds=(Injection(69_500, "kill", 0),))),
}


@cache
def run_scene(name: str) -> bytes:
    """The run file of a scene."""
    if name not in SCENES:
        raise ConfigurationError(f"the tour has no scene {name!r}")
    stage, experiment = SCENES[name]
    lines: list[bytes] = []
    record(stage(plan_of(experiment)), experiment.end, lines.append)
    return b"".join(lines)
