"""How callers use registers on the service that the cluster happens to replicate.

Operations and results are those of `sim.register`, whose rules the checker of linearizability knows.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import Final, Protocol, cast

from quorate.errors import ConfigurationError
from quorate.services.registry import describe, descriptions

REGISTER_SERVICE: Final = "quorate.lab.sim.register:RegisterService"
Invoke = Callable[[bytes], Awaitable[bytes]]


class Dialect(Protocol):
    """Translates operations on registers into operations of a service."""

    async def perform(self, invoke: Invoke, operation: bytes) -> bytes:
        """Have one operation on a register executed. Returns its result in the words of `sim.register`."""

    def encode(self, operation: bytes) -> bytes:
        """The service's operation for a write or an append, for a client that does not wait for the result."""

    async def forget(self, invoke: Invoke, keys: Sequence[bytes]) -> None:
        """Remove registers that nobody needs any more, if the service can."""


def dialect_of(service: str) -> Dialect:
    """The dialect of a service. Raises ConfigurationError if there is none."""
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
    """For a service that understands the operations as they are, as that of the simulator does."""

    async def perform(self, invoke: Invoke, operation: bytes) -> bytes:
        """The operation as it is."""
        return await invoke(operation)

    def encode(self, operation: bytes) -> bytes:
        """The operation as it is."""
        return operation

    async def forget(self, invoke: Invoke, keys: Sequence[bytes]) -> None:
        """Nothing: this service cannot remove registers."""
