"""What a soak run does with each service."""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Iterable, Sequence
from functools import partial
from itertools import count
from pathlib import Path

from tools.soak.gateways import HttpCaller, NfsCounter
from tools.soak.loads import Chore, Wrong, judged_rounds
from tools.soak.soak_classes import Jobs, Registers

import quorate
from quorate.client.aio import AsyncClient
from quorate.errors import CursorExpired
from quorate.files.lab.dialect import FilesAsRegisters
from quorate.lab.chaos.large_state import DictCaller
from quorate.lab.chaos.workload import PATIENCE_SECONDS, Answer, Caller, DialectCaller
from quorate.lab.sim.register import ABSENT, DONE
from quorate.redis.lab.callers import RedisCaller
from quorate.redis.lab.dialect import RedisStrings
from quorate.redis.lab.doors import DirectDoor, GatewayDoor, ScriptDoor, as_list
from quorate.redis.lab.waiting_callers import WaitingCallers
from quorate.services.registry import FILES

Address = tuple[str, int]
SECONDS = max(PATIENCE_SECONDS)
_WRITERS_PER_GATEWAY = 4
_HOLD_SECONDS = 0.05
_ITEMS = 20
"""How many jobs or expiring keys one chore handles."""


class ClassCaller:
    def __init__(self, client: AsyncClient) -> None:
        self._client = client

    async def execute(self, operation: str) -> Answer:
        verb, key, *_ = operation.split(" ")
        registers = self._client.open(Registers, "main", timeout=SECONDS)
        method, argument = (registers.read, key) if verb == "read" else (registers.execute, operation)
        return Answer(await quorate.aio(method)(argument))

    async def close(self) -> None:
        """The client belongs to its creator."""


class FileCaller(DialectCaller):
    """Files have no addition, so it swaps the value that it has read."""

    async def execute(self, operation: str) -> Answer:
        verb, key, *words = operation.split(" ")
        if verb != "add":
            return await super().execute(operation)
        while True:
            old = (await super().execute(f"read {key}")).result
            new = str(int(words[0]) + (0 if old == ABSENT.decode() else int(old)))
            if (await super().execute(f"swap {key} {old} {new}")).result == DONE.decode():
                return Answer(new)


class Service(ABC):
    name: str
    gateway: Sequence[str] | None = None
    """The subcommand of `quorate gateway` with its options, if chaos does not know them."""

    @abstractmethod
    def caller(self, client: AsyncClient) -> Caller:
        """A caller with the library, for registers and counters."""

    def entries(self, client: AsyncClient) -> Caller:
        """A caller for the bulk of the data."""
        return self.caller(client)

    @abstractmethod
    def writers_at(self, gateway: Address, log: Path) -> list[Caller]:
        """Callers that add to counters through a gateway."""

    @abstractmethod
    def visit(self, client: quorate.Client) -> None:
        """Make the one write of a short-lived client."""

    @abstractmethod
    async def chores(self, clients: Sequence[AsyncClient], gateways: Sequence[Address]) -> dict[str, Chore]:
        """Prepare the uses of this service beside the full load."""


class Classes(Service):
    name = "soak_classes"
    gateway = ("http",)

    def caller(self, client: AsyncClient) -> Caller:
        return ClassCaller(client)

    def entries(self, client: AsyncClient) -> Caller:
        return DictCaller(client, SECONDS)

    def writers_at(self, gateway: Address, log: Path) -> list[Caller]:
        return [HttpCaller(*gateway) for _ in range(_WRITERS_PER_GATEWAY)]

    def visit(self, client: quorate.Client) -> None:
        client.open(Registers, "main", timeout=SECONDS).execute("write visitor 1")

    async def chores(self, clients: Sequence[AsyncClient], gateways: Sequence[Address]) -> dict[str, Chore]:
        await quorate.aio(clients[0].open(Jobs, "main", timeout=SECONDS).begin)()
        callers = [*map(self.caller, clients), *(HttpCaller(*gateway) for gateway in gateways)]
        cursor, last_job, last_token = None, 0, 0

        async def forget(keys: Sequence[str]) -> None:
            await quorate.aio(clients[0].open(Registers, "main", timeout=SECONDS).forget)(list(keys))

        async def run_jobs(client: AsyncClient) -> None:
            nonlocal cursor, last_job
            jobs = client.open(Jobs, "main", timeout=SECONDS)
            cursor = cursor or await quorate.aio(jobs.end_of_done)()  # None expires once the log is trimmed
            counts = client.watch(quorate.call(jobs.count), timeout=SECONDS)
            before = await anext(counts)
            await client.together(*(quorate.call(jobs.submit) for _ in range(_ITEMS)), timeout=SECONDS)
            if (made := await anext(counts)) <= before:
                raise Wrong(f"a watch went from {before} to {made}")
            pages = client.tail(jobs.done_since, cursor, timeout=SECONDS)
            try:
                while last_job < made:
                    numbers, cursor = await anext(pages)
                    first = last_job + 1 if last_job or not numbers else numbers[0]
                    if numbers != list(range(first, first + len(numbers))):
                        raise Wrong(f"after job {last_job}, a cursor gave {numbers[:_ITEMS]}")
                    last_job = max(numbers, default=last_job)
            except CursorExpired:  # as it has to after the restore
                cursor, last_job = None, 0
                raise

        async def lock(client: AsyncClient) -> None:
            nonlocal last_token
            async with client.open(quorate.Lock, "main", timeout=SECONDS).hold() as held:
                before, last_token = last_token, held.token
                await asyncio.sleep(_HOLD_SECONDS)
                if not before < held.token == last_token:
                    raise Wrong(f"the lock was held with the tokens {before}, {held.token} and {last_token}")

        return {
            "judged rounds": judged_rounds(_named(callers), forget),
            "timers, indexes, watches and cursors": partial(run_jobs, clients[0]),
            **{f"lock holder {index}": partial(lock, client) for index, client in enumerate(clients)},
        }


class Redis(Service):
    name = "redis"

    def caller(self, client: AsyncClient) -> Caller:
        return RedisCaller(DirectDoor(client, SECONDS))

    def writers_at(self, gateway: Address, log: Path) -> list[Caller]:
        return [RedisCaller(GatewayDoor(*gateway, SECONDS)) for _ in range(_WRITERS_PER_GATEWAY)]

    def visit(self, client: quorate.Client) -> None:
        client.invoke(RedisStrings().encode(b"write visitor 1"), SECONDS)

    async def chores(self, clients: Sequence[AsyncClient], gateways: Sequence[Address]) -> dict[str, Chore]:
        doors = [door(*gateway, SECONDS) for gateway in gateways for door in (GatewayDoor, ScriptDoor)]
        callers = [*map(self.caller, clients), *map(RedisCaller, doors)]
        direct, numbers = DirectDoor(clients[0], SECONDS), count()

        async def forget(keys: Sequence[str]) -> None:
            await direct.run([b"DEL", b"queue", *map(str.encode, keys)])

        async def expire() -> None:
            names = [b"%d" % next(numbers) for _ in range(_ITEMS)]
            commands = [[b"SET", b"lease-" + name, name, b"NX", b"PX", b"500"] for name in names]
            commands += [[b"ZADD", b"recent", name, name] for name in names]
            await direct.together([*commands, [b"ZREMRANGEBYRANK", b"recent", b"0", b"-1000"]])
            cursor, _ = as_list(await direct.run([b"SCAN", b"0", b"COUNT", b"100"]))
            await direct.run([b"SCAN", cursor, b"COUNT", b"100"])

        return {
            "judged rounds": judged_rounds(_named(callers), forget, lambda seed: [WaitingCallers(gateways, seed)]),
            "expiring keys, a sorted set and scans": expire,
        }


class Files(Service):
    name = FILES
    gateway = ("nfs", "--any-port", "--json")

    def caller(self, client: AsyncClient) -> Caller:
        return FileCaller(client, FilesAsRegisters(), SECONDS)

    def writers_at(self, gateway: Address, log: Path) -> list[Caller]:
        return [NfsCounter(*gateway, log)]  # the export's name works once

    def visit(self, client: quorate.Client) -> None:
        client.invoke(FilesAsRegisters().encode(b"write visitor 1"), SECONDS)

    async def chores(self, clients: Sequence[AsyncClient], gateways: Sequence[Address]) -> dict[str, Chore]:
        async def forget(keys: Sequence[str]) -> None:
            await FilesAsRegisters().forget(lambda call: clients[0].invoke(call, SECONDS), [*map(str.encode, keys)])

        return {"judged rounds": judged_rounds(_named(map(self.caller, clients)), forget)}


SERVICES = {"classes": Classes(), "redis": Redis(), "files": Files()}


def _named(callers: Iterable[Caller]) -> dict[str, Caller]:
    return {f"caller {index}": caller for index, caller in enumerate(callers)}
