"""Runs a specification on concrete values, without a solver."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Hashable, Mapping, Sequence
from functools import cache
from typing import Any

from specification import logic
from specification.logic import REPLICA, Effect, Fact, Formula, Sort, Step, Variable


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
        return Translation(()).condition(formula)(self)

    def _attempt(self, step: Step, arguments: Sequence[Hashable], among: Collection[int] | None) -> str | None:
        """Take the step and return None, or return the name of a condition that does not hold."""
        for parameter, value in zip(step.parameters, arguments, strict=True):
            if value not in self.domains[parameter.sort]:  # quantifiers would overlook it
                raise ValueError(f"{step.name}: {parameter.name}={value!r} is outside the run's domain")
        self.among = range(self.replicas) if among is None else {j for j in among if j < self.replicas}
        conditions, effects = _compiled(step)
        for name, holds in conditions.items():
            if not holds(self, *arguments):
                return name
        added = [(self.facts[fact], rows_of(self, *arguments)) for fact, rows_of in effects]
        if not all(rows <= known for known, rows in added):
            self.taken[step.name] += 1
        for known, rows in added:
            known |= rows
        return None


class Translation:
    """Turns formulas into Python functions of a run and of *parameters*. An interpreter is several times slower."""

    def __init__(self, parameters: Sequence[Variable]) -> None:
        self._parameters = parameters
        self._names: dict[object, str] = {}

    def condition(self, formula: Formula) -> Callable[..., bool]:
        return self._function(self._text(formula))

    def rows(self, effect: Effect) -> Callable[..., set[tuple]]:
        condition = "True" if effect.condition is None else self._text(effect.condition)
        return self._function(f"{{{self._row(effect.atom)} {self._loops(effect.variables)} if {condition}}}")

    def _function(self, expression: str) -> Callable[..., Any]:
        source = f"lambda run, {', '.join(map(self._name, self._parameters))}: {expression}"
        constants = {name: thing for thing, name in self._names.items() if not isinstance(thing, Variable)}
        return eval(source, constants)  # noqa: S307 - it is our own source

    def _name(self, thing: object) -> str:
        return self._names.setdefault(thing, f"x{len(self._names)}")

    def _row(self, atom: logic.Atom) -> str:
        return f"({', '.join(map(self._name, atom.arguments))},)"

    def _loops(self, variables: Sequence[Variable]) -> str:
        loops = [f"for {self._name(one)} in run.domains[{self._name(one.sort)}]" for one in variables]
        return " ".join(loops) or "for _ in [None]"

    def _text(self, formula: Formula) -> str:
        name, text = self._name, self._text
        match formula:
            case logic.Atom(fact):
                return f"({self._row(formula)} in run.facts[{name(fact)}])"
            case logic.Equal(left, right):
                return f"({name(left)} == {name(right)})"
            case logic.Less(left, right):
                return f"({name(left)} < {name(right)})"
            case logic.IsFirst(value):
                return f"({name(value)} == 0)"
            case logic.Not(operand):
                return f"(not {text(operand)})"
            case logic.And(left, right):
                return f"({text(left)} and {text(right)})"
            case logic.Or(left, right):
                return f"({text(left)} or {text(right)})"
            case logic.Implies(premise, conclusion):
                return f"(not {text(premise)} or {text(conclusion)})"
            case logic.ForAll(variables, body):
                return f"(not any(True {self._loops(variables)} if not {text(body)}))"
            case logic.Enough(is_enough, j, body):
                return f"{name(is_enough)}(sum({text(body)} for {name(j)} in run.among), run.replicas, run.faults)"
        raise TypeError(f"{formula!r} is no formula")


@cache
def _compiled(step: Step) -> tuple[dict[str, Callable[..., bool]], list[tuple[Fact, Callable[..., set[tuple]]]]]:
    translation = Translation(step.parameters)
    conditions = {name: translation.condition(formula) for name, formula in step.conditions.items()}
    return conditions, [(effect.atom.fact, translation.rows(effect)) for effect in step.effects]


def _short(value: Hashable) -> str:
    return value.hex()[:8] if isinstance(value, bytes) else str(value)
