"""The chaos workload: reads, writes, appends, additions, compare-and-sets and transfers, with a recorded history."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable, Mapping, Sequence
from random import Random
from typing import Final, NamedTuple, Protocol

from quorate.client.aio import AsyncClient
from quorate.errors import RequestFailed
from quorate.lab.attack.callers import Callers, now
from quorate.lab.attack.dialects import Dialect
from quorate.lab.chaos.history import ACCOUNTS, ADDENDS, OperationRecord, Transfer, addend
from quorate.lab.chaos.judge import final_values, wrong_in
from quorate.lab.sim.register import ABSENT, DONE

PATIENCE_SECONDS: Final = (60.0, 2.0)
"""Timeouts of the callers on each client or gateway. The short one produces unknown outcomes."""
REGISTERS: Final = 5
OPERATIONS_PER_AGE: Final = 250
"""Approximate number of operations before callers move to new keys, since short histories are quick to check. The old
keys must keep their values until the end."""
BURST_SHARE: Final = 0.2
"""Probability that a caller submits a burst of operations.

A burst shares one request, and so may exceed the execution budget of a request.
"""
_BURST_OPERATIONS: Final = (4, 48)
_THINK_SECONDS: Final = 0.1
_READERS: Final = 16
_SHARES: Final = (
    *(("read", 0.2), ("write", 0.35), ("swap", 0.5), ("append", 0.6), ("add", 0.7), ("transfer", 0.88)),
    ("audit", 1.0),
)
"""Cumulative probabilities of the operation kinds."""
_REGISTER_SHARES: Final = (("read", 0.3), ("write", 0.55), ("swap", 0.75), ("append", 1.0))
"""Cumulative probabilities for services used through a `Dialect`, which has no additions or transfers."""
_KINDS: Final = {"append": "log", "transfer": "ledger", "audit": "ledger"}
"""Key prefix for each operation that does not use plain registers."""


def callers_of_registers(clients: Sequence[AsyncClient], dialect: Dialect, seed: int) -> Workload:
    """Create a register workload, with a few callers per client."""
    callers = {
        f"client {index}-{one}": DialectCaller(client, dialect, seconds)
        for one, seconds in enumerate(PATIENCE_SECONDS)
        for index, client in enumerate(clients)
    }
    return Workload(callers, seed, _REGISTER_SHARES, patient_among(callers))


def patient_among(callers: Iterable[str]) -> list[str]:
    """Return the names of the callers with a long timeout."""
    return [caller for caller in callers if caller.endswith("-0")]


class Answer(NamedTuple):
    """An operation's result, in the format of `sim.register`."""

    result: str
    balances: tuple[int, ...] | None = None


class Unreached(RequestFailed):
    """There was no connection, so nothing was sent."""


class Caller(Protocol):
    """Translates the operations of a workload for a service, and has them executed."""

    async def execute(self, operation: str) -> Answer:
        """Execute one operation. If this raises RequestFailed, the outcome is unknown."""

    async def close(self) -> None:
        """Close the connection."""


class DialectCaller:
    """A `Caller` that uses `AsyncClient`, with a timeout of *seconds*."""

    def __init__(self, client: AsyncClient, dialect: Dialect, seconds: float) -> None:
        self._client = client
        self._dialect = dialect
        self._seconds = seconds

    async def execute(self, operation: str) -> Answer:
        """Execute one register operation."""
        return Answer((await self._dialect.perform(self._invoke, operation.encode())).decode())

    async def close(self) -> None:
        """Do nothing: the client's owner closes it."""

    async def _invoke(self, operation: bytes) -> bytes:
        return await self._client.invoke(operation, self._seconds)


class BaseWorkload:
    """Base class for workloads whose callers run until they are stopped."""

    def __init__(self) -> None:
        self._callers = Callers()

    async def all_served_since(self, moment: int, seconds: float, callers: Collection[str]) -> bool:
        """Wait until each of *callers* completes a request made after *moment*. Return False on timeout."""
        return await self._callers.all_served_since(moment, seconds, callers)

    async def stop(self, seconds: float) -> None:
        """Stop the client tasks after their current request.

        Requests pending after *seconds* get an unknown outcome.
        """
        await self._callers.stop(seconds)


class Workload(BaseWorkload):
    """A register workload with named callers. Each runs one operation at a time, or bursts if in *bursting*."""

    def __init__(
        self,
        callers: Mapping[str, Caller],
        seed: int,
        shares: Sequence[tuple[str, float]] = _SHARES,
        bursting: Collection[str] = (),
    ) -> None:
        super().__init__()
        self._named = callers
        self._shares = shares
        self._bursting = bursting
        self._bursts = 0
        self._random = Random(f"workload {seed}")
        self._records: list[OperationRecord] = []
        self._begun = 0
        self._additions = 0
        self._values: dict[str, str] = {}

    @property
    def records(self) -> Sequence[OperationRecord]:
        """The history of all operations."""
        return self._records

    @property
    def problems(self) -> list[str]:
        """The violations in the history."""
        return wrong_in(self._records, final_values(self._records))

    @property
    def patient(self) -> Collection[str]:
        """Names of the callers with a long timeout."""
        return patient_among(self._named)

    async def close(self) -> None:
        """Close the callers' connections."""
        for caller in self._named.values():
            await caller.close()

    def start(self) -> None:
        """Let the callers begin."""
        self._callers.run(self._call(caller) for caller in self._named)

    async def read_all(self) -> None:
        """Read the final value of every key used, through the first caller. These reads are part of the history."""
        keys = sorted({record.key for record in self._records})
        caller = next(iter(self._named))
        waiting = iter(keys)

        async def read() -> None:
            for key in waiting:
                verb = "audit" if key.startswith("ledger") else "read"
                while await self._perform(caller, f"{verb} {key}", "the end") is None:
                    await asyncio.sleep(_THINK_SECONDS)

        await asyncio.gather(*(read() for _ in range(_READERS)))

    async def touch(self) -> None:
        """Make one more write after the run, to advance the replicas towards a checkpoint."""
        await self._perform(next(iter(self._named)), f"write touched {len(self._records)}", "the end")

    # -------------------------------------------------------------------------------------------- a caller

    async def _call(self, caller: str) -> None:
        while not self._callers.is_over:
            invoked = now()
            answer = await self._perform(caller, self._next_operation(), caller)
            if answer is not None:
                self._callers.served[caller] = invoked
                if caller in self._bursting and self._random.random() < BURST_SHARE:
                    await self._burst(caller)
            await asyncio.sleep(self._random.random() * 2 * _THINK_SECONDS)

    async def _burst(self, caller: str) -> None:
        self._bursts += 1
        async with asyncio.TaskGroup() as appends:
            for number in range(self._random.randint(*_BURST_OPERATIONS)):
                appends.create_task(self._perform(caller, f"append log-burst-{self._bursts} {number}.", caller))

    async def _perform(self, caller: str, wanted: str, name: str) -> Answer | None:
        """Execute and record one operation. Return None if its outcome is unknown."""
        operation = wanted.replace("transfer ", "append ").replace("audit ", "read ")
        record = OperationRecord(name, operation, now())
        try:
            answer = await self._named[caller].execute(wanted)
        except Unreached:
            return None
        except BaseException as error:
            self._records.append(record.failed(error))
            if isinstance(error, RequestFailed):
                return None
            raise
        self._records.append(OperationRecord(name, operation, record.invoked, now(), answer.result, answer.balances))
        self._values[record.key] = answer.result
        if operation.startswith(("write ", "swap ")):
            self._values[record.key] = operation.split(" ")[-1] if answer.result == DONE.decode() else "?"
        return answer

    def _next_operation(self) -> str:
        self._begun += 1
        number, age, random = self._begun, self._begun // OPERATIONS_PER_AGE, self._random
        draw = random.random()
        verb = next(verb for verb, share in self._shares if draw < share)
        key = f"{_KINDS.get(verb, 'register')}-{age}"
        match verb:
            case "append":
                return f"append {key} {number}."
            case "add":
                self._additions += 1
                counter, place = divmod(self._additions, ADDENDS)
                return f"add counter-{counter} {addend(place)}"
            case "transfer":
                source, target = random.sample(range(ACCOUNTS), 2)
                return f"transfer {key} {Transfer(str(number), source, target, random.randint(1, 99))}"
            case "audit":
                return f"audit {key}"
        key = f"{key}-{random.randrange(REGISTERS)}"
        if verb == "swap":
            return f"swap {key} {self._values.get(key, ABSENT.decode())} {number}"
        return f"read {key}" if verb == "read" else f"write {key} {number}"
