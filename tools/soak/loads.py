"""The workloads of a soak run that suit every service. Unlike those of chaos, they keep no growing history."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from itertools import count

from quorate.errors import QuorateError
from quorate.lab.attack.callers import now
from quorate.lab.chaos.course import SERVED_SECONDS, CombinedWorkload, Work
from quorate.lab.chaos.workload import Answer, BaseWorkload, Caller, Workload
from quorate.lab.sim.register import ABSENT

Chore = Callable[[], Awaitable[None]]
Forget = Callable[[Sequence[str]], Awaitable[object]]

_PAUSE_SECONDS = 0.1
_ROUND_SECONDS = 5
_SHARES = (("read", 0.3), ("write", 0.55), ("swap", 0.75), ("append", 1.0))
_PROBLEMS_MAX = 6
_TOUCHES = 32
"""A default checkpoint interval is longer than that of chaos."""


class Wrong(Exception):
    """An answer contradicts an earlier one."""


class Chores(BaseWorkload):
    """Repeats each chore until it is stopped. Implements `course.Work`."""

    records = ()

    def __init__(self, chores: Mapping[str, Chore], pause: float = _PAUSE_SECONDS) -> None:
        super().__init__()
        self.patient = self._chores = chores
        self._pause = pause
        self.done = Counter[str]()
        self.problems: list[str] = []
        self.may_fail = False
        """Whether all replicas are about to be killed. Until then a quorum runs, so no request may fail."""

    def start(self) -> None:
        self._callers.run(map(self._repeat, self._chores))

    async def read_all(self) -> None:
        """Each chore has checked its own answers."""

    async def touch(self) -> None:
        for _ in range(_TOUCHES):
            await self.attempt(next(iter(self._chores)))

    async def close(self) -> None:
        """The connections belong to the creator."""

    async def attempt(self, name: str) -> bool:
        """Do a chore once, and return whether it succeeded."""
        invoked = now()
        try:
            await self._chores[name]()
        except (QuorateError, Wrong) as error:
            if isinstance(error, Wrong) or not self.may_fail:
                self.complain(f"{name}: {type(error).__name__}: {error}")
            return False
        self.done[name] += 1
        self._callers.served[name] = invoked
        return True

    def complain(self, problem: str) -> None:
        if len(self.problems) < _PROBLEMS_MAX:
            self.problems.append(problem)

    async def _repeat(self, name: str) -> None:
        while not self._callers.is_over:
            pause = self._pause if await self.attempt(name) else _PAUSE_SECONDS
            if pause:
                await asyncio.sleep(pause)


class Tallies(Chores):
    """The full load: each writer adds 1 to its own counter without a pause, so every total counts its writes."""

    def __init__(self, writers: Mapping[str, Caller]) -> None:
        super().__init__({name: partial(self._add, name) for name in writers}, pause=0)
        self._writers = writers
        self.totals = Counter[str]()
        """The latest acknowledged total of each counter."""
        self.sent = Counter[str]()

    async def read_all(self) -> None:
        await self.check(next(iter(self._writers.values())), self.totals, "at the end")

    async def check(self, reader: Caller, totals: Mapping[str, int], where: str) -> None:
        """Complain unless each counter has reached its total in *totals*, and has no more than was sent."""
        for name in self._writers:
            result = (await reader.execute(f"read {name}")).result
            found = 0 if result == ABSENT.decode() else int(result)
            if not totals[name] <= found <= self.sent[name]:
                self.complain(f"{name} is {found} {where}: {totals[name]} was acknowledged, {self.sent[name]} sent")

    async def close(self) -> None:
        for writer in self._writers.values():
            await writer.close()

    async def _add(self, name: str) -> None:
        self.sent[name] += 1
        total = int((await self._writers[name].execute(f"add {name} 1")).result)
        before, self.totals[name] = self.totals[name], total
        if not before < total <= self.sent[name]:
            raise Wrong(f"the total went from {before} to {total}, with {self.sent[name]} additions sent")


class _InRound:
    """Gives the keys of a caller the number of a round, and remembers them."""

    def __init__(self, caller: Caller, number: int, keys: set[str]) -> None:
        self._caller, self._number, self._keys = caller, number, keys

    async def execute(self, operation: str) -> Answer:
        verb, key, *words = operation.split(" ")
        self._keys.add(key := f"{key}-{self._number}")
        return await self._caller.execute(" ".join([verb, key, *words]))

    async def close(self) -> None:
        await self._caller.close()


def judged_rounds(
    callers: Mapping[str, Caller], forget: Forget, others: Callable[[int], list[Work]] = lambda seed: []
) -> Chore:
    """A chore that runs the workloads of chaos for a few seconds, judges their history, and deletes their keys."""
    numbers = count()

    async def play_round() -> None:
        number, keys = next(numbers), set[str]()
        registers = Workload({name: _InRound(one, number, keys) for name, one in callers.items()}, number, _SHARES)
        work = CombinedWorkload([registers, *others(number)])
        work.start()
        try:
            await asyncio.sleep(_ROUND_SECONDS)
            await work.stop(SERVED_SECONDS)
            await work.read_all()
        finally:
            await work.stop(0)
            await work.close()
        if problems := work.problems:
            raise Wrong("; ".join(problems))
        await forget(sorted(keys))
        if unanswered := [record for record in work.records if record.returned is None]:
            raise QuorateError(f"{len(unanswered)} calls have failed, such as {unanswered[0]}")

    return play_round
