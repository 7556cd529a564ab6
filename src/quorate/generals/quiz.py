"""A quiz: given the messages that a lieutenant receives in OM(1), what should he obey, and who may be the traitor?"""

from collections.abc import Mapping
from dataclasses import dataclass
from random import Random

from quorate.generals.errors import GeneralsError
from quorate.generals.oral import OralRun, oral_messages
from quorate.generals.orders import ATTACK, RETREAT, Order, Utterance
from quorate.generals.problem import Problem
from quorate.generals.traitors import Occasion

YOU = 1
"""The number of the lieutenant whom the student plays."""
N_MIN, N_MAX = 4, 10


@dataclass(frozen=True)
class Question:
    """A quiz question: the messages that the student's lieutenant receives."""

    n: int
    told: Order
    """The commander's order."""
    reports: Mapping[int, Order]
    """The order as relayed by each other lieutenant."""


@dataclass(frozen=True)
class Answer:
    """A quiz solution: the order to obey, and the runs consistent with the question."""

    order: Order
    votes: tuple[Order, ...]
    worlds: tuple[OralRun, ...]
    """The runs of OM(1) that match the question, one for each general who could be the traitor."""


def riddle(n: int, seed: int) -> Question:
    """Generate a question. At least one report contradicts the commander, or it would be trivial."""
    if not N_MIN <= n <= N_MAX:
        raise GeneralsError(
            f"n is {n}, but the quiz is for {N_MIN} to {N_MAX} generals: fewer cannot withstand a traitor."
        )
    die = Random(seed)
    told, lie = die.sample((RETREAT, ATTACK), 2)
    others = range(YOU + 1, n)
    liars = die.sample(others, die.choice((1, die.randint(1, len(others)))))
    return Question(n, told, {other: lie if other in liars else told for other in others})


def answer(question: Question) -> Answer:
    """Run OM(1) with each other general as the traitor, and keep the runs in which the student hears the same."""
    runs = [_run(question, traitor) for traitor in (*question.reports, 0)]
    worlds = tuple(run for run in runs if _sounds_like(question, run))
    votes = worlds[0].votes(YOU)
    return Answer(worlds[0].decisions[YOU], tuple(votes.values()), worlds)


def _run(question: Question, traitor: int) -> OralRun:
    """Run OM(1) with this traitor sending the messages that the question needs."""

    def says(problem: Problem, occasion: Occasion) -> Utterance:
        if traitor == 0:
            return question.reports.get(occasion.target, question.told)
        return question.reports[traitor] if occasion.target == YOU else occasion.honest

    return oral_messages(Problem(question.n, 1, question.told, traitors=frozenset({traitor})), says)


def _sounds_like(question: Question, run: OralRun) -> bool:
    reports = {other: run.heard((other,), YOU) for other in question.reports}
    return run.heard((), YOU) == question.told and reports == question.reports
