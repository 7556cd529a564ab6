"""Which worlds a campaign runs. Each seed has a profile and a number of replicas."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from msgspec import Struct

from quorate.errors import ConfigurationError
from quorate.lab.sim.explore import Campaign
from quorate.lab.sim.profiles import MIXED, PROFILES
from quorate.lab.sim.rules import RulesName

REPLICAS: Final = (4, 7, 10)


class Seeds(NamedTuple):
    """The seeds from `first` up to, not including, `end`."""

    first: int
    end: int

    def __len__(self) -> int:
        return self.end - self.first


class Selection(Struct, frozen=True):
    """What the seeds of a campaign are run with. Neighbouring seeds go through all pairs of an entry of `replicas` and
    a profile, so any range of seeds has about as many of each. An entry that stands twice is run twice as often. The
    seed decides about faults, network and lies."""

    profile: str = MIXED
    """MIXED: every profile in turn."""
    replicas: tuple[int, ...] = REPLICAS
    strategies: tuple[str, ...] = ()
    """How every traitor lies. Empty: as the seed says."""
    service: str = ""
    """The service that is replicated, as `quorate sim --service` takes it."""
    without: tuple[str, ...] = ()
    """Switches that are off, as `quorate sim --without` takes them."""
    rules: RulesName = "python"
    """The rules that replicas run, as `quorate sim --rules` takes them."""

    def check(self) -> None:
        """Raise ConfigurationError if this cannot be run."""
        if not self.replicas:
            raise ConfigurationError("--replicas: name at least one size of a cluster, for example 4,7,10")
        for replicas in self.replicas:
            Campaign(self.profile, replicas, self.strategies, self.service, self.without, rules=self.rules).check()

    def world_of(self, seed: int) -> Campaign:
        """The options of `quorate sim` that make the same world again, together with the seed."""
        turn, size = divmod(seed, len(self.replicas))
        names = list(PROFILES)
        profile = names[turn % len(names)] if self.profile == MIXED else self.profile
        return Campaign(profile, self.replicas[size], self.strategies, self.service, self.without, rules=self.rules)


def missing(wanted: Seeds, done: Iterable[Seeds]) -> Iterator[Seeds]:
    """The ranges of *wanted* that *done* does not cover, in order."""
    position = wanted.first
    for seeds in sorted(done):
        if position < seeds.first:
            yield Seeds(position, min(seeds.first, wanted.end))
        position = max(position, seeds.end)
        if position >= wanted.end:
            return
    yield Seeds(position, wanted.end)
