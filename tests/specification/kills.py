"""Say which mutants of tests/mutants the specification kills by itself, whatever the judge says.

Start it in the folder `tests`. A seed kills a mutant if its world is refused with the mutant, and conforms without it.
Mutants that only cost time or memory, or that no seed provokes, are missed. They do not change the exit code.

example:
  ../.venv/bin/python -m specification.kills --seeds 4 RO-2 RO-3 RO-4 RO-5 STUCK
"""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from functools import cache

from mutants.catalogue import MUTANTS
from mutants.mutation import Mutant, mutated
from mutants.page import rules_of_functions, weakened_row
from quorate.lab.sim.plan import Plan
from quorate.lab.sim.random_plans import draw_plan
from specification.conformance import Verdict, check
from specification.seeds import positive

OF_AGREEMENT = [
    "PP",
    "PREP",
    "COM",
    "VOTE",
    "EARLY",
    "TENT-1",
    "TENT-2",
    "TENT-3",
    "TENT-4",
    "DEC",
    "VC",
    "NV",
    "DISK-1",
    "DISK-2",
]
EVENTS_MAX = 30_000
"""Many mutants make a world go round and round. What has happened until then is checked."""


def weakens(mutant: Mutant, wanted: Sequence[str]) -> bool:
    """Whether a mutant weakens one of these rules, such as NV-A, or a rule of these families, such as NV."""
    _, rules, _ = weakened_row(mutant, rules_of_functions())
    return any(rule in wanted or rule.partition("-")[0] in wanted for rule in rules.split(", "))


def plan_for(mutant: Mutant, seed: int) -> Plan:
    """The world in which tests/mutants hunts it, unless that never reaches the rule."""
    profile = "stuck" if weakens(mutant, ["STUCK"]) else mutant.profile
    needs_early_proposals = weakens(mutant, ["EARLY"]) and not weakens(mutant, ["PREP"])
    return draw_plan(
        seed, profile, mutant.replicas, mutant.strategies, reads=mutant.reads, defaults=needs_early_proposals
    )


@cache
def conforms(plan: Plan) -> bool:
    return check(plan, EVENTS_MAX).verdict is Verdict.CONFORMS


def first_kill(mutant: Mutant, seeds: int) -> str | None:
    for seed in range(seeds):
        plan = plan_for(mutant, seed)
        with mutated(mutant):
            checked = check(plan, EVENTS_MAX)
        if checked.verdict is Verdict.REFUSED:
            if not conforms(plan):
                raise SystemExit(f"seed {seed} of {plan.profile} is refused without {mutant.name!r} too")
            return f"seed {seed}: {checked.reason}"
    return None


def main(command_line: Sequence[str] | None = None) -> None:
    parser = argparse.ArgumentParser(
        prog="python -m specification.kills", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("rules", nargs="*", default=OF_AGREEMENT, help=f"default: {' '.join(OF_AGREEMENT)}")
    parser.add_argument("--seeds", type=positive, default=4, help="worlds for each mutant (default: %(default)s)")
    arguments = parser.parse_args(command_line)
    for rule in arguments.rules:
        if not any(weakens(mutant, [rule]) for mutant in MUTANTS):
            parser.error(f"no mutant weakens {rule}; tests/mutants/README.md has the rule of each")
    chosen, killed = [mutant for mutant in MUTANTS if weakens(mutant, arguments.rules)], 0
    for mutant in chosen:
        kill = first_kill(mutant, arguments.seeds)
        killed += kill is not None
        print(f"missed: {mutant.name}" if kill is None else f"killed: {mutant.name}: {kill}", flush=True)
    print(f"the specification kills {killed} of {len(chosen)} mutants within {arguments.seeds} seeds each")


if __name__ == "__main__":
    main()
