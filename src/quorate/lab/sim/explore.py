"""Runs many seeds, optionally in parallel, and aggregates their outcomes."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import closing
from functools import partial
from typing import NamedTuple

from msgspec.structs import replace

from quorate.errors import ConfigurationError
from quorate.lab.adversary.registry import REPLICA_STRATEGIES
from quorate.lab.sim.changing_world import world_of
from quorate.lab.sim.checkers import Verdict
from quorate.lab.sim.cores import spread
from quorate.lab.sim.plan import Plan, liars_of, troubles_of
from quorate.lab.sim.profiles import MIXED, PROFILES
from quorate.lab.sim.random_plans import draw_plan
from quorate.lab.sim.rules import RulesName, check_rules
from quorate.lab.sim.sample_operations import sampler_of
from quorate.lab.sim.sums import Sums
from quorate.lab.sim.switches import check_switches, without
from quorate.lab.sim.world import Outcome


class Campaign(NamedTuple):
    """Options for generating plans from seeds."""

    profile: str = MIXED
    replicas: int = 4
    strategies: tuple[str, ...] = ()
    """Strategies of every Byzantine replica. If empty, the seed chooses."""
    service: str = ""
    """Name of the replicated service. Empty selects the register service, for which the checker has a model."""
    without: tuple[str, ...] = ()
    """Optimisations to disable (`sim.switches`). The seed chooses the others."""
    reads: bool | None = None
    """Whether the read-only path is enabled. If None, the seed chooses."""
    rules: RulesName = "python"
    """The core that replicas run: Python or native."""
    defaults: bool | None = None
    """Whether to use the default settings. If None, the seed chooses."""

    def check(self) -> None:
        """Raise ConfigurationError if an option is invalid."""
        if self.profile != MIXED and self.profile not in PROFILES:
            raise ConfigurationError(
                f"--profile {self.profile}: there is no such profile; there are {', '.join([MIXED, *PROFILES])}"
            )
        if not 4 <= self.replicas <= 31:
            raise ConfigurationError(f"--replicas {self.replicas}: a simulated cluster has 4 to 31 replicas")
        for name in self.strategies:
            if name not in REPLICA_STRATEGIES:
                raise ConfigurationError(
                    f"--strategies {name}: there is no such strategy; there are {', '.join(REPLICA_STRATEGIES)}"
                )
        check_switches(self.without)
        check_rules(self.rules)
        if self.service:
            sampler_of(self.service)

    def plan(self, seed: int) -> Plan:
        """Generate the simulation plan for *seed*."""
        plan = draw_plan(seed, self.profile, self.replicas, self.strategies, self.service, self.reads, self.defaults)
        return replace(without(plan, self.without), rules=self.rules)

    def command(self, seed: int) -> str:
        """The command that replays the seed with a message trace."""
        lies = f" --strategies {','.join(self.strategies)}" if self.strategies else ""
        service = f" --service {self.service}" if self.service else ""
        off = f" --without {','.join(self.without)}" if self.without else ""
        reads = "" if self.reads is None else f" --reads {'on' if self.reads else 'off'}"
        world = f"--seed {seed} --profile {self.profile} --replicas {self.replicas}{lies}{service}{off}{reads}"
        rules = "" if self.rules == "python" else f" --rules {self.rules}"
        settings = "" if self.defaults is None else f" --settings {'default' if self.defaults else 'drawn'}"
        return f"quorate sim {world}{settings}{rules} --trace"


def names_in(text: str) -> tuple[str, ...]:
    """Split a comma-separated command line option."""
    return tuple(filter(None, text.split(",")))


class SeedReport(NamedTuple):
    """The plan and outcome of one seed."""

    campaign: Campaign
    plan: Plan
    outcome: Outcome
    seconds: float

    @property
    def verdict(self) -> Verdict | None:
        """The first invariant violation, or None."""
        return self.outcome.verdicts[0] if self.outcome.verdicts else None

    @property
    def command(self) -> str:
        """The command that replays the seed with a message trace."""
        return self.campaign.command(self.plan.seed)


class Totals(Sums):
    """Statistics aggregated over all seeds."""

    def __init__(self) -> None:
        super().__init__()
        self.seeds = 0
        self.failed: list[SeedReport] = []
        self.unauthentic = 0
        self.profiles: Counter[str] = Counter()
        self.strategies: Counter[str] = Counter()
        self.networks: Counter[str] = Counter()
        self.faults: Counter[str] = Counter()
        self.happened: Counter[str] = Counter()
        self.refusals: Counter[str] = Counter()

    def add(self, report: SeedReport) -> None:
        """Count one more seed."""
        plan, outcome = report.plan, report.outcome
        self.seeds += 1
        if report.verdict is not None:
            self.failed.append(report)
        self.count(outcome, report.seconds)
        self.unauthentic += outcome.unauthentic
        self.profiles[plan.profile] += 1
        self.strategies.update(name for liar in liars_of(plan) for name in set(liar.strategies))
        self.strategies.update(name for client in plan.clients for name in set(client.strategies))
        self.networks[plan.network.kind] += 1
        self.faults.update(troubles_of(plan))
        self.happened.update(outcome.happened)
        self.refusals.update(outcome.refusals)


def run_seed(seed: int, campaign: Campaign) -> SeedReport:
    """Draw the plan of a seed and run it."""
    plan = campaign.plan(seed)
    started = time.perf_counter()
    with closing(world_of(plan)) as world:
        outcome = world.run()
    return SeedReport(campaign, plan, outcome, time.perf_counter() - started)


def run_seeds(seeds: Sequence[int], campaign: Campaign, jobs: int) -> Iterator[SeedReport]:
    """Run seeds one after the other, or on *jobs* cores; the reports come in the order of the seeds."""
    return spread(partial(run_seed, campaign=campaign), seeds, jobs, 4)
