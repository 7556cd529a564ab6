"""`Lock`, `Semaphore`, `Election` and `Queue` as state formats 1 and 2 execute them: without timers, and with their
earlier fields and methods. Clients never see these classes. `quorate.batteries` has those of today."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final, Generic, TypeVar

from quorate.objects.call_context import next_token
from quorate.objects.call_context import now as agreed_time
from quorate.objects.containers import Map
from quorate.objects.declaration.classes import ClassInfo, class_info, reads, replicated

T = TypeVar("T")


@dataclass(frozen=True)
class Grant:
    token: int
    until: datetime


def _is_from_before_a_restore(token: int) -> bool:
    return token < next_token(0)


@replicated
class Lock:
    token: int = 0
    until: datetime | None = None

    def acquire(self, seconds: float) -> Grant | None:
        if self.until is not None and agreed_time() < self.until:
            return None
        self.token = next_token(self.token)
        self.until = agreed_time() + timedelta(seconds=seconds)
        return Grant(self.token, self.until)

    def renew(self, token: int, seconds: float) -> Grant | None:
        if token != self.token or self.until is None or agreed_time() >= self.until:
            return None
        if _is_from_before_a_restore(token):
            return None
        self.until = agreed_time() + timedelta(seconds=seconds)
        return Grant(token, self.until)

    def release(self, token: int) -> bool:
        is_held = token == self.token and self.until is not None and agreed_time() < self.until
        if is_held:
            self.until = None
        return is_held and not _is_from_before_a_restore(token)


@replicated
class Semaphore:
    places: int = 1
    token: int = 0
    taken: dict[int, datetime] = {}  # noqa: RUF012 - each object gets its own

    def resize(self, places: int) -> None:
        if places < 1:
            raise ValueError("a semaphore has at least one place")
        self.places = places

    def acquire(self, seconds: float) -> Grant | None:
        self.taken = {token: until for token, until in self.taken.items() if agreed_time() < until}
        if len(self.taken) >= self.places:
            return None
        self.token = next_token(self.token)
        self.taken[self.token] = agreed_time() + timedelta(seconds=seconds)
        return Grant(self.token, self.taken[self.token])

    def release(self, token: int) -> bool:
        until = self.taken.pop(token, None)
        return until is not None and agreed_time() < until and not _is_from_before_a_restore(token)


@dataclass(frozen=True)
class Leader:
    name: str
    term: int
    until: datetime


@replicated
class Election:
    leader: Leader | None = None
    terms: int = 0

    def stand(self, name: str, seconds: float) -> Leader:
        now = agreed_time()
        if self.leader is not None and now < self.leader.until and _is_from_before_a_restore(self.terms):
            self.terms = next_token(self.terms)
            self.leader = Leader(self.leader.name, self.terms, self.leader.until)
        if self.leader is None or now >= self.leader.until:
            self.terms = next_token(self.terms)
        elif self.leader.name != name:
            return self.leader
        self.leader = Leader(name, self.terms, now + timedelta(seconds=seconds))
        return self.leader

    def resign(self, name: str) -> bool:
        is_leader = self.leader is not None and self.leader.name == name and agreed_time() < self.leader.until
        if is_leader:
            self.leader = None
        return is_leader and not _is_from_before_a_restore(self.terms)


@dataclass
class Taken(Generic[T]):
    number: int
    item: T
    tries: int
    until: datetime


@replicated
class Queue(Generic[T]):
    tries_max: int = 5
    numbers: int = 0
    waiting: Map[int, tuple[T, int]] = Map()
    hidden: Map[int, Taken[T]] = Map()
    aside: Map[int, T] = Map()
    returns: datetime | None = None

    def put(self, item: T) -> int:
        self.numbers = next_token(self.numbers)
        self.waiting[self.numbers] = (item, 0)
        return self.numbers

    def take(self, seconds: float) -> Taken[T] | None:
        self._bring_back()
        for number, (item, tries) in self.waiting.items():
            del self.waiting[number]
            until = agreed_time() + timedelta(seconds=seconds)
            taken = self.hidden[number] = Taken(number, item, tries + 1, until)
            self.returns = until if self.returns is None else min(self.returns, until)
            return taken
        return None

    def done(self, number: int) -> bool:
        self._bring_back()
        return self.hidden.pop(number, None) is not None

    @reads
    def size(self) -> int:
        return len(self.waiting) + len(self.hidden)

    @reads
    def failed(self) -> list[tuple[int, T]]:
        return list(self.aside.items())

    def retry(self, number: int) -> bool:
        if number not in self.aside:
            return False
        self.waiting[number] = (self.aside.pop(number), 0)
        return True

    def _bring_back(self) -> None:
        now = agreed_time()
        if self.returns is None or now < self.returns:
            return
        late = [taken for taken in self.hidden.values() if taken.until <= now]
        for taken in late:
            del self.hidden[taken.number]
            if taken.tries < self.tries_max:
                self.waiting[taken.number] = (taken.item, taken.tries)
            else:
                self.aside[taken.number] = taken.item
        self.returns = min((taken.until for taken in self.hidden.values()), default=None)


_EARLIER: Final = {cls.__name__: class_info(cls) for cls in (Lock, Semaphore, Election, Queue)}


def as_it_was(info: ClassInfo) -> tuple[type, tuple[str, ...]]:
    """The class that runs for *info*, and its fields. A user's subclass of a battery gets the earlier methods
    between its own and those of today."""
    bases = (base for base in info.cls.__mro__ if base.__module__ == "quorate.batteries" and base.__name__ in _EARLIER)
    today = next(bases, None)
    if today is None:
        return info.cls, info.fields
    earlier = _EARLIER[today.__name__]
    if today is info.cls:
        return earlier.cls, earlier.fields
    members: dict[str, object] = dict.fromkeys(name for name in class_info(today).methods if name[0] != "_")
    members |= {name: member for name, member in vars(earlier.cls).items() if not name.startswith("__")}
    between = type(today.__name__, (today,), members | {"__annotations__": earlier.hints})
    own = (name for name in info.fields if name not in class_info(today).fields)
    return replicated(type(info.cls.__name__, (info.cls, between), {})), (*earlier.fields, *own)
