"""Runs a specification on concrete values, without a solver."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Hashable, Iterator, Mapping, Sequence
from functools import cache
from itertools import product

from specification import logic
from specification.logic import REPLICA, Fact, Formula, Sort, Step, Variable

Values = dict[Variable, Hashable]


class Refused(Exception):
    """The specification does not allow a step."""


class Run:
    """A state of a specification, which changes only by its steps.

    *domains* has all values that the run will use, but for the replicas. The first value of an ordered sort is 0.
    The proof lets liars say everything. A run is stricter: a liar counts only for what it is known to have said.
    """

    def __init__(self, replicas: int, liars: Collection[int], domains: Mapping[Sort, Collection[Hashable]]) -> None:
        self.replicas, self.faults, self.liars = replicas, (replicas - 1) // 3, frozenset(liars)
        if len(self.liars) > self.faults:
            raise ValueError(f"{replicas} replicas tolerate {self.faults} liars, not {len(self.liars)}")
        self.domains = {**domains, REPLICA: [i for i in range(replicas) if i not in self.liars]}
        self.facts: defaultdict[Fact, set[tuple]] = defaultdict(set)
        self.among: Collection[int] = range(replicas)
        self.taken: Counter[str] = Counter()
        """How often each step has added a fact."""

    def has(self, fact: Fact, *arguments: Hashable) -> bool:
        return arguments in self.facts[fact]

    def hear(self, fact: Fact, replica: int, *arguments: Hashable) -> None:
        """Note a claim in the name of *replica*. Only a liar's is believed: correct replicas have to take steps."""
        if replica in self.liars:
            self.facts[fact].add((replica, *arguments))

    def take(self, step: Step, *arguments: Hashable, among: Collection[int] | None = None) -> None:
        """Take a step, or raise Refused. Only the replicas *among* count for its quorums; by default, all."""
        if (unmet := self._attempt(step, arguments, among)) is not None:
            shown = ", ".join(
                f"{one.name}={_short(value)}" for one, value in zip(step.parameters, arguments, strict=True)
            )
            raise Refused(f'{step.name}({shown}) lacks "{unmet}"')

    def take_if_allowed(self, step: Step, *arguments: Hashable, among: Collection[int] | None = None) -> bool:
        return self._attempt(step, arguments, among) is None

    def holds(self, formula: Formula) -> bool:
        """Evaluate a formula that has no free variables."""
        self.among = range(self.replicas)
        return evaluator(formula)(self, {})

    def assignments(self, variables: Sequence[Variable], values: Values) -> Iterator[Values]:
        """Give *variables* each combination of values in turn."""
        for combination in product(*(self.domains[variable.sort] for variable in variables)):
            values.update(zip(variables, combination, strict=True))
            yield values

    def _attempt(self, step: Step, arguments: Sequence[Hashable], among: Collection[int] | None) -> str | None:
        """Take the step and return None, or return the name of a condition that does not hold."""
        values = dict(zip(step.parameters, arguments, strict=True))
        for parameter, value in values.items():
            if value not in self.domains[parameter.sort]:  # quantifiers would overlook it
                raise ValueError(f"{step.name}: {parameter.name}={value!r} is outside the run's domain")
        self.among = range(self.replicas) if among is None else {j for j in among if j < self.replicas}
        for name, condition in step.conditions.items():
            if not evaluator(condition)(self, values):
                return name
        added = [
            (atom.fact, tuple(values[argument] for argument in atom.arguments))
            for variables, condition, atom in step.effects
            for _ in self.assignments(variables, values)
            if condition is None or evaluator(condition)(self, values)
        ]
        if not all(row in self.facts[fact] for fact, row in added):
            self.taken[step.name] += 1
        for fact, row in added:
            self.facts[fact].add(row)
        return None


@cache
def evaluator(formula: Formula) -> Callable[[Run, Values], bool]:
    """Turn a formula into a function of a run and of the values of its free variables."""
    match formula:
        case logic.Atom(fact, arguments):
            return lambda run, values: tuple([values[one] for one in arguments]) in run.facts[fact]
        case logic.Equal(left, right):
            return lambda run, values: values[left] == values[right]
        case logic.Less(left, right):
            return lambda run, values: values[left] < values[right]
        case logic.IsFirst(value):
            return lambda run, values: values[value] == 0
        case logic.Not(operand):
            holds = evaluator(operand)
            return lambda run, values: not holds(run, values)
        case logic.And(left, right):
            first, second = evaluator(left), evaluator(right)
            return lambda run, values: first(run, values) and second(run, values)
        case logic.Or(left, right):
            first, second = evaluator(left), evaluator(right)
            return lambda run, values: first(run, values) or second(run, values)
        case logic.Implies(premise, conclusion):
            first, second = evaluator(premise), evaluator(conclusion)
            return lambda run, values: not first(run, values) or second(run, values)
        case logic.ForAll(variables, body):
            holds = evaluator(body)
            return lambda run, values: all(holds(run, each) for each in run.assignments(variables, values))
        case logic.Enough(is_enough, replica, body):
            says = evaluator(body)
            return lambda run, values: is_enough(
                sum(says(run, {**values, replica: j}) for j in run.among), run.replicas, run.faults
            )
    raise TypeError(f"{formula!r} is no formula")


def _short(value: Hashable) -> str:
    return value.hex()[:8] if isinstance(value, bytes) else str(value)
