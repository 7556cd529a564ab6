"""The attack workload: concurrent register operations through the real client, with a recorded history."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Sequence
from random import Random
from typing import Final, NamedTuple

from quorate.auth.keys import KeyPair
from quorate.client.aio import AsyncClient
from quorate.config import ClusterConfiguration
from quorate.errors import RequestFailed
from quorate.lab.attack.callers import Callers, now
from quorate.lab.attack.dialects import Dialect
from quorate.lab.attack.measure import Appended
from quorate.lab.sim.linearizability import END_OF_TIME, Call
from quorate.lab.sim.register import ABSENT, DONE, key_of

CALLERS_PER_CLIENT: Final = 2
PATIENCE_SECONDS: Final = 60.0
"""How long a caller waits for a result."""
REGISTERS: Final = 3
APPENDS_PER_REGISTER: Final = 50
"""Approximate number of appends before callers move to the next register."""
_THINK_SECONDS: Final = 0.004
_SHARES: Final = (("append", 0.25), ("read", 0.55), ("write", 0.8), ("swap", 1.0))
"""Cumulative probabilities of the operation kinds."""


class HistoryEntry(NamedTuple):
    """One operation of a caller."""

    key: str
    call: Call


class Workload:
    """Concurrent callers with one operation in flight each. Client keys are assigned round-robin."""

    def __init__(
        self, configuration: ClusterConfiguration, keys: tuple[KeyPair, ...], dialect: Dialect, run: str, seed: int
    ) -> None:
        self._run = run
        self._dialect = dialect
        self._random = Random(f"{run} {seed}")
        self._clients = [AsyncClient(pair, configuration) for pair in keys * CALLERS_PER_CLIENT]
        self._seen: list[HistoryEntry] = []
        self._appends = 0
        self._values: dict[str, str] = {}
        self._callers = Callers()

    async def start(self) -> None:
        """Connect, and start the callers."""
        await asyncio.gather(*(client.wait_connected() for client in self._clients))
        self._callers.run(self._call(caller) for caller in range(len(self._clients)))

    async def all_completed_since(self, moment: int, seconds: float) -> bool:
        """Wait until each caller completes a request made after *moment*. Return False on timeout."""
        return await self._callers.all_served_since(moment, seconds, range(len(self._clients)))

    async def stop(self, seconds: float) -> None:
        """Stop the client tasks after their current request.

        Requests pending after *seconds* get an unknown outcome.
        """
        await self._callers.stop(seconds)

    async def read_all(self, seconds: float) -> dict[str, str]:
        """Read the final value of every register, one after the other. These reads are part of the history."""
        async with asyncio.timeout(seconds):
            for key in sorted({seen.key for seen in self._seen}):
                self._values[key] = await self._perform(0, f"read {key}") or ""
        return self._values

    async def forget(self, keys: Sequence[str]) -> None:
        """Remove the registers, if the service can."""
        await self._dialect.forget(self._clients[0].invoke, [key.encode() for key in keys])

    async def close(self) -> None:
        """Close the links."""
        self._callers.cancel()
        for client in self._clients:
            client.close()
        await asyncio.gather(*(client.wait_closed() for client in self._clients))

    # --------------------------------------------------------------------------------------- what was seen

    def completions(self) -> list[int]:
        """The times at which operations were completed, in order."""
        return sorted(seen.call.returned for seen in self._seen if seen.call.returned != END_OF_TIME)

    def unknown(self) -> int:
        """Return the number of operations with an unknown outcome."""
        return sum(1 for seen in self._seen if seen.call.returned == END_OF_TIME)

    def histories(self) -> dict[str, list[Call]]:
        """Return the history of calls for each register."""
        by_key: defaultdict[str, list[Call]] = defaultdict(list)
        for key, call in self._seen:
            by_key[key].append(call)
        return dict(by_key)

    def appended(self) -> dict[str, Appended]:
        """Return the tokens appended to each append-only register."""
        found: dict[str, Appended] = {}
        for key, call in self._seen:
            verb, _, *words = call.operations[0].decode().split(" ")
            if verb == "append":
                acknowledged, unknown = found.setdefault(key, Appended([], []))
                kind = unknown if call.results is None else acknowledged
                assert isinstance(kind, list)
                kind.append(words[0])
        return found

    # -------------------------------------------------------------------------------------------- a caller

    async def _call(self, caller: int) -> None:
        number = 0
        while not self._callers.is_over:
            number += 1
            invoked = now()
            result = await self._perform(caller, self._next_operation(caller, number))
            if result is not None:
                self._callers.served[caller] = invoked
            await asyncio.sleep(self._random.random() * _THINK_SECONDS)

    async def _perform(self, caller: int, operation: str) -> str | None:
        """Execute and record one operation. Return its result, or None if the outcome is unknown."""
        encoded, invoked = operation.encode(), now()
        client = self._clients[caller]
        result: bytes | None = None
        try:
            result = await self._dialect.perform(lambda one: client.invoke(one, PATIENCE_SECONDS), encoded)
        except RequestFailed:
            return None
        finally:
            returned = END_OF_TIME if result is None else now()
            results = None if result is None else (result,)
            key = key_of(encoded).decode()
            self._seen.append(HistoryEntry(key, Call(f"caller {caller}", invoked, returned, (encoded,), results)))
        self._learn(operation, result.decode())
        return result.decode()

    def _learn(self, operation: str, result: str) -> None:
        """Remember the values of registers, so that some of the swaps succeed."""
        verb, key, *words = operation.split(" ")
        if verb == "read":
            self._values[key] = result
        elif verb in ("write", "swap") and result == DONE.decode():
            self._values[key] = words[-1]

    def _next_operation(self, caller: int, number: int) -> str:
        token = f"{caller}-{number}."
        draw = self._random.random()
        verb = next(verb for verb, share in _SHARES if draw < share)
        if verb == "append":
            self._appends += 1
            return f"append {self._run}-log-{self._appends // APPENDS_PER_REGISTER} {token}"
        key = f"{self._run}-{self._random.randrange(REGISTERS)}"
        if verb == "swap":
            return f"swap {key} {self._values.get(key, ABSENT.decode())} {token}"
        return f"{verb} {key}" if verb == "read" else f"{verb} {key} {token}"
