"""Adapters (dialects) that map register operations onto the cluster's service.

Operations and results are those of `sim.register`, whose rules the checker of linearizability knows.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import Protocol, cast

from quorate.errors import ConfigurationError
from quorate.lab.sim.register import REGISTER_SERVICE
from quorate.services.registry import describe, descriptions

Invoke = Callable[[bytes], Awaitable[bytes]]


class Dialect(Protocol):
    """Translates operations on registers into operations of a service."""

    async def perform(self, invoke: Invoke, operation: bytes) -> bytes:
        """Execute one register operation, and return its result in the format of `sim.register`."""

    def encode(self, operation: bytes) -> bytes:
        """Encode a register write or append as a service operation, for a client that ignores the result."""

    async def forget(self, invoke: Invoke, keys: Sequence[bytes]) -> None:
        """Remove registers that nobody needs any more, if the service can."""


def dialect_of(service: str) -> Dialect:
    """Return the register adapter for a service. Raises ConfigurationError if there is none."""
    if dialect := describe(service).dialect:
        return cast(Dialect, dialect())
    if service == REGISTER_SERVICE:
        return Registers()
    able = ", ".join(name for name, description in descriptions().items() if description.dialect)
    raise ConfigurationError(
        f"the workload of an attack needs {able} or {REGISTER_SERVICE}, and this cluster replicates {service}: "
        "start another with `quorate up --lab --dir` and a new folder"
    )


class Registers:
    """The identity adapter, for the simulator's register service."""

    async def perform(self, invoke: Invoke, operation: bytes) -> bytes:
        """Invoke the operation unchanged."""
        return await invoke(operation)

    def encode(self, operation: bytes) -> bytes:
        """Return the operation unchanged."""
        return operation

    async def forget(self, invoke: Invoke, keys: Sequence[bytes]) -> None:
        """Do nothing: this service cannot remove registers."""
