"""Runs a simulated world for the judge, and checks that it is also a run of the specification."""

from __future__ import annotations

from collections import Counter
from contextlib import closing
from enum import Enum
from typing import NamedTuple

from quorate.lab.sim.changing_world import world_of
from quorate.lab.sim.explore import Campaign
from quorate.lab.sim.plan import Plan
from quorate.lab.sim.world import EVENTS_MAX, Outcome
from specification import agreement, reads, replay_agreement, replay_reads, replay_stuck_calls, stuck_calls
from specification.recording import Recording, Transcript
from specification.run import Refused

SPECIFICATIONS = (agreement.spec, reads.spec, stuck_calls.spec)
REPLAYS = (replay_agreement.replay, replay_reads.replay, replay_stuck_calls.replay)
STEPS = [step.name for spec in SPECIFICATIONS for step in spec.steps]


class Verdict(Enum):
    CONFORMS = "conforms"
    REFUSED = "refused"
    NOT_CHECKED = "not checked"


class Checked(NamedTuple):
    """What the judge and the specification say of one world."""

    outcome: Outcome
    verdict: Verdict
    reason: str
    """Why it is refused, or not checked."""
    steps: Counter[str]

    @property
    def failures(self) -> list[str]:
        """The judge's first finding, and the specification's."""
        judged = [f"the judge: {rule}: {text}" for rule, text in self.outcome.verdicts[:1]]
        return [*judged, f"the specification: {self.reason}"] if self.verdict is Verdict.REFUSED else judged


def steps_of(transcript: Transcript) -> Counter[str]:
    """Return how often each step was taken. Raises Refused."""
    return sum((replay(transcript) for replay in REPLAYS), Counter())


def check(plan: Plan, events_max: int = EVENTS_MAX) -> Checked:
    if plan.changes:
        with closing(world_of(plan, events_max=events_max)) as world:
            return Checked(world.run(), Verdict.NOT_CHECKED, "members or settings change", Counter())
    recording = Recording(plan, events_max)
    with closing(recording.world) as world:
        outcome = world.run()
    if 3 * len(recording.liars) >= plan.replicas:
        return Checked(outcome, Verdict.NOT_CHECKED, "more than f replicas lie or lose their votes in all", Counter())
    try:
        return Checked(outcome, Verdict.CONFORMS, "", steps_of(recording.transcript()))
    except Refused as refusal:
        return Checked(outcome, Verdict.REFUSED, str(refusal), Counter())


def checked_seed(seed: int, campaign: Campaign) -> Checked:
    """For tests: fail unless the world is clean and conforms. Only a plan with changes of members or takeovers may be
    left unchecked."""
    plan = campaign.plan(seed)
    checked = check(plan)
    assert not checked.failures, "\n".join([*checked.failures, f"run it again: {campaign.command(seed)}"])
    assert checked.verdict is Verdict.CONFORMS or plan.changes or plan.takeovers, checked.reason
    return checked
