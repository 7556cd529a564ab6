"""The language of the specification: first-order formulas, and steps that add facts to a state.

A formula is only data. `proof` gives it to Z3, and `run` evaluates it. Connect formulas with `&`, `|` and `~`.

The state is a growing set of facts about correct replicas. Liars have no state, and may say anything to anybody.
So `quorum(lambda j: voted(j, v, d))` means that all *correct* members of some quorum have voted.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum
from typing import Any, NamedTuple


class Sort(Enum):
    """The kinds of values, each with the names of its variables."""

    REPLICA = ("i", "j")
    VIEW = ("u", "v", "w")
    DIGEST = ("d", "e")
    NUMBER = ("m", "n", "since", "until")
    READ = ("r",)
    ROUND = ("k", "earlier", "later")
    RESULT = ("x",)


REPLICA, VIEW, DIGEST, NUMBER, READ, ROUND, RESULT = Sort
ORDERED = (VIEW, NUMBER, ROUND)
"""These sorts have a total order `<`, and a first value."""


@dataclass(frozen=True, eq=False)
class Variable:
    name: str
    sort: Sort

    __hash__ = object.__hash__

    def __eq__(self, other: Variable) -> Formula:
        return Equal(self, other)

    def __ne__(self, other: Variable) -> Formula:
        return ~Equal(self, other)

    def __lt__(self, other: Variable) -> Formula:
        return Less(self, other)

    def __le__(self, other: Variable) -> Formula:
        return ~Less(other, self)


class Formula:
    def __and__(self, other: Formula) -> Formula:
        return And(self, other)

    def __or__(self, other: Formula) -> Formula:
        return Or(self, other)

    def __invert__(self) -> Formula:
        return Not(self)

    def __bool__(self) -> bool:
        raise TypeError("`and`, `or`, `not` and `a < b < c` would lose a part of a formula; use &, | and ~")


node = dataclass(frozen=True, eq=False)


class Fact:
    """A relation of the state, such as `voted(i, v, d)`. It begins empty."""

    def __init__(self, name: str, *sorts: Sort) -> None:
        self.name, self.sorts = name, sorts

    def __call__(self, *arguments: Variable) -> Formula:
        if tuple(argument.sort for argument in arguments) != self.sorts:
            raise TypeError(f"{self.name} takes {', '.join(sort.name for sort in self.sorts)}")
        return Atom(self, arguments)


@node
class Atom(Formula):
    fact: Fact
    arguments: tuple[Variable, ...]


@node
class Equal(Formula):
    left: Variable
    right: Variable


@node
class Less(Formula):
    left: Variable
    right: Variable


@node
class IsFirst(Formula):
    value: Variable


@node
class Not(Formula):
    operand: Formula


@node
class And(Formula):
    left: Formula
    right: Formula


@node
class Or(Formula):
    left: Formula
    right: Formula


@node
class Implies(Formula):
    premise: Formula
    conclusion: Formula


@node
class ForAll(Formula):
    variables: tuple[Variable, ...]
    body: Formula


Threshold = Callable[[Any, Any, Any], Any]
"""Whether `count` of `n` replicas are enough, if `f` may lie. It takes Python's integers, and Z3's."""


@node
class Enough(Formula):
    threshold: Threshold
    replica: Variable
    body: Formula


def is_quorum(count, n, f):
    return 2 * count > n + f


def is_more_than_f(count, n, f):
    return count > f


def is_at_least_f(count, n, f):
    return count >= f


def is_all(count, n, f):
    return count == n


def bind(function: Callable[..., Any]) -> tuple[tuple[Variable, ...], Any]:
    """Call *function* with a new variable for each parameter. Return the variables and the result."""
    sorts = {name: sort for sort in Sort for name in sort.value}
    variables = tuple(Variable(name, sorts[name]) for name in inspect.signature(function).parameters)
    return variables, function(*variables)


implies, is_first = Implies, IsFirst


def forall(body: Callable[..., Formula]) -> Formula:
    return ForAll(*bind(body))


def exists(body: Callable[..., Formula]) -> Formula:
    variables, formula = bind(body)
    return ~ForAll(variables, ~formula)


def enough(threshold: Threshold, says: Callable[[Variable], Formula]) -> Formula:
    (replica,), formula = bind(says)
    return Enough(threshold, replica, formula)


def quorum(says: Callable[[Variable], Formula]) -> Formula:
    """2f + 1 replicas say so, if n = 3f + 1."""
    return enough(is_quorum, says)


def f_plus_one(says: Callable[[Variable], Formula]) -> Formula:
    return enough(is_more_than_f, says)


def f_replicas(says: Callable[[Variable], Formula]) -> Formula:
    return enough(is_at_least_f, says)


def all_replicas(says: Callable[[Variable], Formula]) -> Formula:
    return enough(is_all, says)


def one_in_every_quorum(holds: Callable[[Variable], Formula]) -> Formula:
    """Every quorum has a correct member for which this holds."""
    return ~quorum(lambda j: ~holds(j))


class Rule(NamedTuple):
    """What the function of a step returns."""

    when: Mapping[str, Formula]
    """The conditions, by name. If all hold, the step may be taken."""
    then: Sequence[Formula]
    """What becomes true: `fact`, `implies(condition, fact)`, or `forall` of that."""


class Effect(NamedTuple):
    """Add `atom` for all values of `variables` for which `condition` held before the step."""

    variables: tuple[Variable, ...]
    condition: Formula | None
    atom: Atom


def effect_of(formula: Formula) -> Effect:
    match formula:
        case Atom():
            return Effect((), None, formula)
        case Implies(condition, Atom() as atom):
            return Effect((), condition, atom)
        case ForAll(variables, Implies(condition, Atom() as atom)) if set(variables) <= set(atom.arguments):
            return Effect(variables, condition, atom)
    raise TypeError("a step can only add facts")


@node
class Step:
    name: str
    parameters: tuple[Variable, ...]
    conditions: Mapping[str, Formula]
    effects: tuple[Effect, ...]

    def without(self, name: str) -> Step:
        """The same step without one of its conditions."""
        conditions = dict(self.conditions)
        del conditions[name]
        return replace(self, conditions=conditions)

    def replacing(self, name: str, condition: Callable[..., Formula]) -> Step:
        """The same step with another condition, which is a function of the step's parameters."""
        return replace(self, conditions={**self.without(name).conditions, name: condition(*self.parameters)})


@node
class Claim:
    """A formula that holds in every reachable state, for all values of its variables."""

    name: str
    formula: ForAll
    because: tuple[Claim, ...] = ()
    """The claims that imply it. An invariant has none: it is proved by induction."""


@dataclass
class Specification:
    """Steps and claims, collected by decorators."""

    name: str
    steps: list[Step] = field(default_factory=list)
    invariants: list[Claim] = field(default_factory=list)
    theorems: list[Claim] = field(default_factory=list)
    hints: dict[tuple[str, Claim], tuple[Claim, ...]] = field(default_factory=dict)

    def step(self, function: Callable[..., Rule]) -> Step:
        parameters, rule = bind(function)
        self.steps.append(Step(function.__name__, parameters, rule.when, tuple(map(effect_of, rule.then))))
        return self.steps[-1]

    def invariant(self, function: Callable[..., Formula]) -> Claim:
        self.invariants.append(Claim(function.__name__, ForAll(*bind(function))))
        return self.invariants[-1]

    def theorem(self, *because: Claim) -> Callable[[Callable[..., Formula]], Claim]:
        """Declare a consequence of earlier claims. So no proof can be circular."""

        def declare(function: Callable[..., Formula]) -> Claim:
            self.theorems.append(Claim(function.__name__, ForAll(*bind(function)), because))
            return self.theorems[-1]

        return declare

    def preserves(self, step: Step, invariant: Claim, because: Sequence[Claim]) -> None:
        """Name the other claims that the induction needs here. Given all of them at once, Z3 does not finish."""
        self.hints[step.name, invariant] = tuple(because)
