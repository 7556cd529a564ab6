"""Runs Twins scenarios and aggregates the outcomes: exhaustively for a few phases, or a sample of long ones."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Iterable, Iterator
from functools import partial
from random import Random
from typing import Final, NamedTuple

from quorate.core.quorum import quorums_of
from quorate.errors import ConfigurationError
from quorate.lab.sim.checkers import Verdict
from quorate.lab.sim.cores import spread
from quorate.lab.sim.rules import RulesName
from quorate.lab.sim.sums import Sums
from quorate.lab.twins.scenario import CUTS, Fate, Phase, Scenario, make_group
from quorate.lab.twins.splits import count_sequences, groups, sequences
from quorate.lab.twins.world import Outcome, TwinsWorld, rules_of

ENUMERATED_CUTS: Final = (0, 2)
"""The partition start points that are enumerated: with no message in flight, and with only COMMITs in flight."""
VARIANTS: Final = tuple((fate, cut) for fate in Fate for cut in ENUMERATED_CUTS)
"""The variants run for each partition sequence: (whether crossing messages are lost or delayed, start point).

A variant applies to all phases of the sequence.
"""
SIGNED_EVERY: Final = 32
"""Every n-th enumerated scenario is run again with signatures instead of MACs."""
SIGNED_SHARE: Final = 8
"""One in n sampled scenarios uses signatures instead of MACs."""
SCENARIOS_MAX: Final = 1_000_000


def twins_of(replicas: int) -> int:
    """Return the number of replicas that get a twin: f."""
    make_group(replicas, ())
    return quorums_of(replicas).faults


def count_scenarios(replicas: int, phases: int) -> int:
    """How many scenarios `all_scenarios` gives. Raises ConfigurationError if that would take too long."""
    if phases < 1:
        raise ConfigurationError(f"--phases {phases}: at least one")
    chosen = groups(replicas, twins_of(replicas))
    count = sum(count_sequences(group, phases) for group in chosen) * len(VARIANTS)
    if count > SCENARIOS_MAX:
        raise ConfigurationError(
            f"{replicas} replicas in {phases} phases are {count:,} scenarios, more than {SCENARIOS_MAX:,}: "
            "take fewer --phases, or a sample of them with --rounds and --samples"
        )
    return count + -(-count // SIGNED_EVERY)


def all_scenarios(replicas: int, phases: int) -> Iterator[Scenario]:
    """Yield every combination of f twins, partition sequence and variant with MACs, and some with signatures."""
    number = 0
    for group in groups(replicas, twins_of(replicas)):
        for splits in sequences(group, phases):
            for fate, cut in VARIANTS:
                scenario = Scenario(group, "mac", tuple(Phase(split, fate, cut) for split in splits))
                yield scenario
                if number % SIGNED_EVERY == 0:
                    yield scenario._replace(authentication="signature")
                number += 1


def sample(replicas: int, rounds: int, seed: int) -> Scenario:
    """Generate a seed's scenario, with a random partition, message fate and start point in each phase."""
    if rounds < 1:
        raise ConfigurationError(f"--rounds {rounds}: at least one")
    random = Random(seed)
    group = make_group(replicas, tuple(sorted(random.sample(range(replicas), twins_of(replicas)))))
    phases = tuple(
        Phase(random.choice(group.splits()), random.choice(list(Fate)), random.choice(CUTS)) for _ in range(rounds)
    )
    return Scenario(group, "mac" if random.randrange(SIGNED_SHARE) else "signature", phases, seed)


class Report(NamedTuple):
    """One scenario, and how it has ended."""

    scenario: Scenario
    outcome: Outcome
    seconds: float

    @property
    def verdict(self) -> Verdict | None:
        """The first invariant violation, or None."""
        return self.outcome.verdicts[0] if self.outcome.verdicts else None


def run_scenario(scenario: Scenario, rules: RulesName = "python") -> Report:
    """Run one scenario."""
    started = time.process_time()
    outcome = TwinsWorld(scenario, rules=rules_of(scenario, rules)).run()
    return Report(scenario, outcome, time.process_time() - started)


def run_scenarios(scenarios: Iterable[Scenario], jobs: int = 1, rules: RulesName = "python") -> Iterator[Report]:
    """Run scenarios one after the other, or on *jobs* cores; the reports come in the same order."""
    return spread(partial(run_scenario, rules=rules), scenarios, jobs, 16)


class Totals(Sums):
    """Statistics aggregated over all scenarios."""

    def __init__(self) -> None:
        super().__init__()
        self.scenarios = 0
        self.failed: list[Report] = []
        self.highest_view = 0
        self.stopped_copies = 0
        self.quorum_phases = 0
        self.live_phases = 0
        self.longest_healing = 0
        self.authentication: Counter[str] = Counter()

    def add(self, report: Report) -> None:
        """Count one more scenario."""
        outcome = report.outcome
        self.scenarios += 1
        if report.verdict is not None:
            self.failed.append(report)
        self.count(outcome, report.seconds)
        self.highest_view = max(self.highest_view, outcome.views)
        self.stopped_copies += outcome.stopped_copies
        self.quorum_phases += outcome.quorum_phases
        self.live_phases += outcome.live_phases
        self.longest_healing = max(self.longest_healing, outcome.healed_after)
        self.authentication[report.scenario.authentication] += 1
