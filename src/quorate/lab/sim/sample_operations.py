"""Generates random operations with the `sample_operation` of a service or of its registered description."""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import Final

from quorate.errors import ConfigurationError
from quorate.lab.sim.plan import ClientPlan
from quorate.services.loading import load_service
from quorate.services.registry import describe

Sampler = Callable[[Random], bytes]
"""A function that generates one random operation."""

METHOD: Final = "sample_operation"


def sampler_of(name: str) -> Sampler:
    """Return the named service's generator of random operations. Raises ConfigurationError."""
    service = load_service(name)
    sample = getattr(service, METHOD, None) or describe(name).sample_operation
    if not callable(sample):
        raise ConfigurationError(
            f"service {name!r} does not say which operations it is to be tried with: give it a method "
            f"{METHOD}(self, random) that returns one operation as bytes, drawn with that random.Random"
        )
    drawn = sample(Random(0))
    if not isinstance(drawn, bytes):
        raise ConfigurationError(f"service {name!r}: {METHOD} returned {type(drawn).__name__}; an operation is bytes")
    return sample


class Samples:
    """Generates one client's requests from a service's sampler."""

    def __init__(self, sample: Sampler, plan: ClientPlan, random: Random, only_reads: Callable[[bytes], bool]) -> None:
        self._sample = sample
        self.only_reads = only_reads
        """Says whether an operation changes nothing."""
        self._most = plan.operations_max
        self._random = random

    def next_request(self) -> tuple[bytes, ...]:
        """The operations of the next request."""
        return tuple(self._sample(self._random) for _ in range(self._random.randint(1, self._most)))

    def learn(self, operations: tuple[bytes, ...], results: tuple[bytes | None, ...]) -> None:
        """Ignore the results, since only the service knows what they mean."""
