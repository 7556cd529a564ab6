"""Run simulated worlds through the judge and the specification.

Start it in the folder `tests`. Seeds take turns among the profiles and the numbers of replicas. The exit code is 1 if a
world fails, or if none could be checked against the specification.

example:
  ../.venv/bin/python -m specification.seeds 200 --profiles churn,improvised --replicas 4,7 --jobs 2
"""

from __future__ import annotations

import argparse
import random
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import count, cycle, islice, product

from quorate.errors import ConfigurationError
from quorate.lab.sim.cores import spread
from quorate.lab.sim.explore import Campaign, names_in
from quorate.lab.sim.plan import liars_of
from quorate.lab.sim.rules import RULES
from specification.conformance import STEPS, Checked, Verdict, check

WITH_LIARS = "traitors,churn,everything,improvised,troubled-sites,missed-views,stuck"
DRAWS_MAX = 200
"""A profile that draws no liar in this many seeds has none."""


def parser_of_arguments() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m specification.seeds", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("worlds", type=positive, help="how many worlds to run")
    add("--profiles", type=names_in, default=WITH_LIARS, help="as for `quorate sim` (default: %(default)s)")
    add("--replicas", type=numbers, default="4,7", help="sizes of clusters (default: %(default)s)")
    add("--rules", choices=RULES, default="mixed", help="the core, as for `quorate sim` (default: %(default)s)")
    add("--first-seed", type=int, help="default: a random one")
    add("--without-liars-too", action="store_true", help="do not pass over the seeds in which no replica lies")
    add("--jobs", type=positive, default=1, help="processes at once (default: %(default)s)")
    return parser


def positive(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError(f"{text!r} is not a number from 1 on")
    return int(text)


def numbers(text: str) -> list[int]:
    return [positive(part) for part in text.split(",")]


def draw_worlds(campaigns: Sequence[Campaign], first_seed: int, needs_liars: bool) -> Iterator[tuple[int, Campaign]]:
    if not campaigns:
        raise ConfigurationError("--profiles is empty; name at least one")
    for campaign in campaigns:
        campaign.check()
    seeds = count(first_seed)
    for campaign in cycle(campaigns):
        fitting = (seed for seed in islice(seeds, DRAWS_MAX) if not needs_liars or liars_of(campaign.plan(seed)))
        if (seed := next(fitting, None)) is None:
            raise ConfigurationError(f"no replica lies in the profile {campaign.profile}; add --without-liars-too")
        yield seed, campaign


def check_world(world: tuple[int, Campaign]) -> Checked:
    seed, campaign = world
    return check(campaign.plan(seed))


def run_worlds(worlds: Sequence[tuple[int, Campaign]], jobs: int) -> bool:
    """Print each world that fails or is not checked, and a summary. Return whether all is well."""
    verdicts, steps, failed, chains = Counter[Verdict](), Counter[str](), 0, 0
    for (seed, campaign), checked in zip(worlds, spread(check_world, worlds, jobs, 1), strict=True):
        verdicts[checked.verdict] += 1
        steps += checked.steps
        chains += checked.outcome.happened.get("chain undone", 0)
        failed += bool(checked.failures)
        remarks = checked.failures + [f"not checked: {checked.reason}"] * (checked.verdict is Verdict.NOT_CHECKED)
        if remarks:
            print(campaign.command(seed), *remarks, sep="\n  ", flush=True)
    print("steps:", ", ".join(f"{name} {steps[name]}" for name in STEPS))
    print(f"chains of tentative batches undone: {chains}")
    print(f"{len(worlds)} worlds, {failed} failed;", ", ".join(f"{one.value}: {verdicts[one]}" for one in Verdict))
    return not failed and verdicts[Verdict.CONFORMS] > 0


def main(command_line: Sequence[str] | None = None) -> int:
    parser = parser_of_arguments()
    arguments = parser.parse_args(command_line)
    first_seed = random.SystemRandom().randrange(2**40) if arguments.first_seed is None else arguments.first_seed
    kinds = product(arguments.replicas, arguments.profiles)
    campaigns = [Campaign(profile, replicas, rules=arguments.rules) for replicas, profile in kinds]
    try:
        worlds = list(islice(draw_worlds(campaigns, first_seed, not arguments.without_liars_too), arguments.worlds))
    except ConfigurationError as error:
        parser.error(str(error))
    print(f"--first-seed {first_seed}", flush=True)
    return 0 if run_worlds(worlds, arguments.jobs) else 1


if __name__ == "__main__":
    sys.exit(main())
