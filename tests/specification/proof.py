"""Proves the claims of a specification by induction, with Z3, for sorts of any size.

Only correct replicas exist here. All that Z3 knows of quorums is that any two share a correct replica, and
`counting_obligations` derives that from their size.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

import z3

from specification import logic
from specification.logic import ORDERED, Claim, Effect, Fact, Formula, Sort, Specification, Step, Threshold, Variable

WORK_MAX = 1_000_000
"""Z3's `rlimit` for one attempt. It counts work, so a busy machine gets the same verdict."""
ATTEMPTS = 5
"""Z3's search for instances depends on its seed, and several short searches do better than a long one."""

QUORUM_AXIOM = """
(declare-sort QUORUM 0)
(declare-fun member (REPLICA QUORUM) Bool)
(assert (forall ((a QUORUM) (b QUORUM)) (exists ((j REPLICA)) (and (member j a) (member j b)))))
"""
ORDER_AXIOMS = """
(declare-fun less ({0} {0}) Bool)
(declare-const first_{0} {0})
(assert (forall ((a {0}) (b {0}) (c {0})) (=> (and (less a b) (less b c)) (less a c))))
(assert (forall ((a {0}) (b {0})) (or (less a b) (= a b) (less b a))))
(assert (forall ((a {0})) (and (not (less a a)) (not (less a first_{0})))))
"""


class Obligation(NamedTuple):
    name: str
    script: str
    """SMT-LIB that asks for a counterexample."""

    def check(self) -> str:
        """Return `unsat` if it holds, `sat` if Z3 has a counterexample, and otherwise `unknown`."""
        for seed in range(ATTEMPTS):
            solver = z3.SimpleSolver(ctx=z3.Context())  # in a shared context, earlier checks would steer the search
            solver.set(rlimit=WORK_MAX, random_seed=seed)
            solver.from_string(self.script)
            if (verdict := solver.check()) != z3.unknown:
                break
        return str(verdict)


class Translation:
    """Writes the formulas of one obligation in SMT-LIB."""

    def __init__(self) -> None:
        self._names: dict[Variable, str] = {}
        self._facts: dict[Fact, None] = {}

    def name(self, variable: Variable) -> str:
        return self._names.setdefault(variable, f"{variable.name}_{len(self._names)}")

    def text(self, formula: Formula, effects: Sequence[Effect] | None = ()) -> str:
        """Translate *formula* as it reads after *effects*. None stands for the initial state."""
        name = self.name

        def text(part: Formula) -> str:
            return self.text(part, effects)

        match formula:
            case logic.Atom():
                return "false" if effects is None else self._atom(formula, effects)
            case logic.Equal(left, right):
                return f"(= {name(left)} {name(right)})"
            case logic.Less(left, right):
                return f"(less {name(left)} {name(right)})"
            case logic.IsFirst(value):
                return f"(= {name(value)} first_{value.sort.name})"
            case logic.Not(operand):
                return f"(not {text(operand)})"
            case logic.And(left, right):
                return f"(and {text(left)} {text(right)})"
            case logic.Or(left, right):
                return f"(or {text(left)} {text(right)})"
            case logic.Implies(premise, conclusion):
                return f"(=> {text(premise)} {text(conclusion)})"
            case logic.ForAll(variables, body):
                return f"(forall ({' '.join(f'({name(one)} {one.sort.name})' for one in variables)}) {text(body)})"
            case logic.Enough(threshold, replica, body):
                return MEANINGS[threshold].format(j=name(replica), says=text(body))
        raise TypeError(f"{formula!r} is no formula")

    def _atom(self, atom: logic.Atom, effects: Sequence[Effect]) -> str:
        """A fact holds after a step if it held before, or if the step has added it."""
        self._facts[atom.fact] = None
        cases = [f"({atom.fact.name} {' '.join(map(self.name, atom.arguments))})"]
        for variables, condition, added in (effect for effect in effects if effect.atom.fact is atom.fact):
            pairs = list(zip(added.arguments, atom.arguments, strict=True))
            parts = [self.text(new == asked) for new, asked in pairs]
            case = f"(and {' '.join(parts)} {'true' if condition is None else self.text(condition)})"
            values = [f"({self.name(new)} {self.name(asked)})" for new, asked in pairs if new in set(variables)]
            cases.append(f"(let ({' '.join(values)}) {case})" if values else case)
        return f"(or {' '.join(cases)})"

    def script(self, given: Sequence[Formula], goal: str, constants: Sequence[Variable] = ()) -> str:
        assertions = [f"(assert {text})" for text in (*map(self.text, given), f"(not {goal})")]
        used = {variable.sort for variable in self._names}
        return "\n".join(
            [
                *(f"(declare-sort {sort.name} 0)" for sort in Sort),
                QUORUM_AXIOM,
                *(ORDER_AXIOMS.format(sort.name) for sort in ORDERED if sort in used),
                *(
                    f"(declare-fun {one.name} ({' '.join(sort.name for sort in one.sorts)}) Bool)"
                    for one in self._facts
                ),
                *(f"(declare-const {self.name(one)} {one.sort.name})" for one in constants),
                *assertions,
            ]
        )


MEANINGS: Mapping[Threshold, str] = {
    logic.is_quorum: "(exists ((q QUORUM)) (forall (({j} REPLICA)) (=> (member {j} q) {says})))",
    logic.is_more_than_f: "(exists (({j} REPLICA)) {says})",
    logic.is_at_least_f: "true",
    logic.is_all: "(forall (({j} REPLICA)) {says})",
}
"""What each threshold tells of the correct replicas. The second and third tell less than the count does, so they are
right only in conditions of steps, and not under a negation (`_check_counts`)."""


def counting_obligations(is_quorum: Threshold = logic.is_quorum) -> Iterator[Obligation]:
    """The arithmetic behind `QUORUM_AXIOM` and `MEANINGS`."""
    n, f, liars, one, other = z3.Ints("n f liars one other")
    goals = {
        "two quorums share a correct replica": z3.Implies(
            z3.And(is_quorum(one, n, f), is_quorum(other, n, f)), one + other - n > liars
        ),
        "f + 1 replicas include a correct one": z3.Implies(logic.is_more_than_f(one, n, f), one > liars),
        "the correct replicas are a quorum": is_quorum(n - liars, n, f),
    }
    for name, goal in goals.items():
        solver = z3.Solver()
        solver.add(liars >= 0, liars <= f, n > 3 * f, z3.Not(goal))
        yield Obligation(name, solver.sexpr())


def obligations(spec: Specification) -> Iterator[Obligation]:
    """All that has to hold for the claims of *spec* to be true in every reachable state."""
    for invariant in spec.invariants:
        translation = Translation()
        goal = translation.text(invariant.formula, None)
        yield Obligation(f"{invariant.name} holds at the start", translation.script([], goal))
    for step in spec.steps:
        yield from obligations_of_step(spec, step)
    for theorem in spec.theorems:
        translation = Translation()
        goal = translation.text(theorem.formula)
        yield Obligation(f"{theorem.name} follows", translation.script(_proved(spec, theorem.because), goal))


def obligations_of_step(spec: Specification, step: Step) -> Iterator[Obligation]:
    """That *step* preserves each invariant. Those that mention no fact which it adds need no proof."""
    for condition in step.conditions.values():
        _check_counts(condition, is_negated=False)
    for invariant in spec.invariants:
        translation = Translation()
        goal = translation.text(invariant.formula, step.effects)
        if goal != translation.text(invariant.formula):
            before = _proved(spec, [*spec.hints.get((step.name, invariant), ()), invariant])
            script = translation.script([*before, *step.conditions.values()], goal, step.parameters)
            yield Obligation(f"{step.name} preserves {invariant.name}", script)


def _proved(spec: Specification, claims: Sequence[Claim]) -> list[Formula]:
    if not set(claims) <= {*spec.invariants, *spec.theorems}:
        raise ValueError(f"the proof of {spec.name} may assume only its own claims")
    return [claim.formula for claim in claims]


def _check_counts(formula: Formula, is_negated: bool) -> None:
    """Refuse a condition that says how few replicas have spoken. No replica can know that, as liars may keep silent."""
    if isinstance(formula, logic.Enough) and is_negated:
        raise ValueError("a condition may ask for enough replicas, but not for too few")
    for name, part in vars(formula).items():
        if isinstance(part, Formula):
            _check_counts(part, is_negated != (isinstance(formula, logic.Not) or name == "premise"))
