"""The replicated classes of a soak run. Their data stay the same size."""

from dataclasses import dataclass
from datetime import datetime, timedelta

import quorate
from quorate.lab.sim.register import ABSENT, apply_operation

_DONE_MAX = 5000


@quorate.replicated
class Registers:
    """The registers of the chaos workload."""

    values: quorate.Map[str, bytes] = quorate.Map()

    def execute(self, operation: str) -> str:
        key = operation.split(" ")[1]
        self.values[key], result = apply_operation(self.values.get(key, ABSENT), operation.encode())
        return result.decode()

    def forget(self, keys: list[str]) -> None:
        for key in keys:
            self.values.pop(key, None)

    @quorate.reads
    def read(self, key: str) -> str:
        return self.values.get(key, ABSENT).decode()


@dataclass
class Job:
    due: datetime


@quorate.replicated
class Jobs:
    """One timer queues each job. Another finds those that are due by an index, and logs their numbers in order."""

    made: int = 0
    queued: quorate.Map[int, Job] = quorate.Map()
    by_due = quorate.Index(queued, "due")
    done: quorate.Log[int] = quorate.Log()

    def begin(self) -> None:
        quorate.call_every(0.2, self._finish)

    def submit(self) -> None:
        quorate.call_later(0.1, self._queue)

    def _queue(self) -> None:
        self.made += 1
        self.queued[self.made] = Job(quorate.now() + timedelta(seconds=0.3))

    def _finish(self) -> None:
        for number in sorted(number for number, _ in self.by_due.find(stop=quorate.now(), limit=1000)):
            del self.queued[number]
            self.done.append(number)
        del self.done[: max(0, len(self.done) - _DONE_MAX)]

    @quorate.reads
    def count(self) -> int:
        return self.made

    @quorate.reads
    def end_of_done(self) -> quorate.Cursor:
        return self.done.cursor()

    @quorate.reads
    def done_since(self, cursor: quorate.Cursor | None) -> tuple[list[int], quorate.Cursor]:
        return self.done.since(cursor)
