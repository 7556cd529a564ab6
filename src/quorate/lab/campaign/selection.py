"""Maps a campaign's seeds to profiles and cluster sizes."""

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
    """The simulator options of a campaign.

    Consecutive seeds cycle through all pairs of cluster size and profile, so any range has about as many of each. A
    size listed twice runs twice as often. The seed chooses faults, network and strategies.
    """

    profile: str = MIXED
    """The fault profile, or MIXED for every profile in turn."""
    replicas: tuple[int, ...] = REPLICAS
    strategies: tuple[str, ...] = ()
    """Strategies of every Byzantine replica. If empty, the seed chooses."""
    service: str = ""
    """The service that is replicated, as `quorate sim --service` takes it."""
    without: tuple[str, ...] = ()
    """Features to turn off, as in `quorate sim --without`."""
    rules: RulesName = "python"
    """The core that replicas run, as in `quorate sim --rules`."""

    def check(self) -> None:
        """Raise ConfigurationError for an invalid selection."""
        if not self.replicas:
            raise ConfigurationError("--replicas: name at least one size of a cluster, for example 4,7,10")
        for replicas in self.replicas:
            Campaign(self.profile, replicas, self.strategies, self.service, self.without, rules=self.rules).check()

    def world_of(self, seed: int) -> Campaign:
        """Return the `quorate sim` options that reproduce a seed's run."""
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
