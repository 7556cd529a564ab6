"""Breaks a lieutenant's decision in OM(m) down into its nested majorities (L82 section 3)."""

from collections.abc import Mapping
from dataclasses import dataclass

from quorate.generals.errors import GeneralsError
from quorate.generals.oral import OralRun
from quorate.generals.orders import Order, Utterance, obeyed
from quorate.generals.problem import Problem


@dataclass(frozen=True)
class RelayedOrder:
    """Another lieutenant's report of the commander's order, and the vote that its receiver derives from it."""

    colleague: int
    said: Utterance
    """The commander's order, as the colleague reported it to this lieutenant."""
    others: Mapping[int, Order]
    """The colleague's report as relayed by each other lieutenant, after majority voting. Empty in OM(1)."""
    counts_as: Order

    @property
    def tally(self) -> tuple[int, int]:
        """The number of votes for and against `counts_as`, the order that this report is finally counted as."""
        votes = [obeyed(self.said), *self.others.values()]
        agreeing = votes.count(self.counts_as)
        return agreeing, len(votes) - agreeing


@dataclass(frozen=True)
class Explanation:
    """How a loyal lieutenant comes to his decision."""

    lieutenant: int
    told: Utterance
    """The order received directly from the commander."""
    words: tuple[RelayedOrder, ...]
    decision: Order

    @property
    def votes(self) -> list[Order]:
        """The top-level votes: the lieutenant's own, and one per colleague."""
        return [obeyed(self.told), *(word.counts_as for word in self.words)]


def explain(run: OralRun, lieutenant: int) -> Explanation:
    """Explain a loyal lieutenant's decision. Raises GeneralsError for any other general."""
    problem = run.problem
    if lieutenant not in problem.loyal_lieutenants:
        listed = ", ".join(map(str, problem.loyal_lieutenants)) or "there is none"
        raise GeneralsError(
            f"General {lieutenant} is {_role(problem, lieutenant)}: name a loyal lieutenant ({listed})."
        )
    votes = run.votes(lieutenant)
    words = tuple(_word(run, lieutenant, colleague, votes[colleague]) for colleague in votes if colleague != lieutenant)
    return Explanation(lieutenant, run.heard((), lieutenant), words, run.decisions[lieutenant])


def _word(run: OralRun, lieutenant: int, colleague: int, counts_as: Order) -> RelayedOrder:
    asked = set(run.problem.lieutenants) - {lieutenant, colleague} if len(run.levels) > 2 else set()
    others = {other: run.taken_for((colleague, other), lieutenant) for other in sorted(asked)}
    return RelayedOrder(colleague, run.heard((colleague,), lieutenant), others, counts_as)


def _role(problem: Problem, general: int) -> str:
    if general == problem.commander:
        return "the commander"
    return "a traitor" if general in problem.traitors else "unknown"
