"""What a replicated method may know about the outside world: the agreed time, random numbers, and who called it."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from random import Random
from typing import Final, Protocol

import msgspec

from quorate.core.ports import Context

_BEGINNING: Final = datetime(1970, 1, 1, tzinfo=UTC)


class Host(Protocol):
    """The service that runs a method. It is asked only if the method wants random numbers or a token."""

    def next_seed(self, context: Context) -> bytes:
        """Another seed for each operation."""

    def token_floor(self) -> int:
        """The number that all new fencing tokens lie above."""


class _PretendedHost:
    def next_seed(self, context: Context) -> bytes:
        return context.seed

    def token_floor(self) -> int:
        return 0


class Surroundings(msgspec.Struct):
    """The surroundings of an operation."""

    context: Context
    host: Host
    generator: Random | None = None
    """One for the whole operation, so that it goes on where it was."""

    def now(self) -> datetime:
        """The agreed time."""
        return _BEGINNING + timedelta(microseconds=self.context.time)

    def random(self) -> Random:
        """Random numbers that follow from the order of operations."""
        if self.generator is None:
            self.generator = Random(self.host.next_seed(self.context))
        return self.generator

    def caller(self) -> str:
        """The public key of the client."""
        return self.context.client.hex()


_present: Surroundings | None = None


def surround(surroundings: Surroundings | None) -> Surroundings | None:
    """From now on methods run with these surroundings. Returns those from before, to go back to them afterwards."""
    global _present
    before, _present = _present, surroundings
    return before


def _ask(name: str) -> Surroundings:
    if _present is None:
        raise RuntimeError(
            f"quorate.{name}() works inside a replicated method only; in a test, call the method inside "
            "`with quorate.pretend():`"
        )
    return _present


def now() -> datetime:
    """The present time, inside a replicated method. All replicas agree on it, so it is the same everywhere.

    Example: `self.ends = quorate.now() + timedelta(minutes=5)`"""
    return _ask("now").now()


def random() -> Random:
    """A generator of random numbers, inside a replicated method. It gives the same numbers at all replicas.

    A client can predict and influence them. So use them to shuffle or to choose, and never for a secret or a lottery.

    Example: `winner = quorate.random().choice(self.names)`"""
    return _ask("random").random()


def caller() -> str:
    """The public key of the client that called, inside a replicated method. `quorate client list` shows its name."""
    return _ask("caller").caller()


def next_token(last: int) -> int:
    """The fencing token after *last*, inside a replicated method. It is `last + 1`, except after a restore from a
    backup: then it leaps beyond all tokens that the lost history can have given out.

    Example: `self.token = quorate.next_token(self.token)`"""
    return max(last, 0 if _present is None else _present.host.token_floor()) + 1


@contextmanager
def pretend(time: datetime | None = None, seed: int = 0, caller: str = "") -> Iterator[None]:
    """For unit tests: let `now`, `random` and `caller` answer as they would at a replica.

    Example: `with quorate.pretend(time=datetime(2030, 1, 1, tzinfo=UTC)): assert Account().is_closed()`"""
    present = datetime.now(UTC) if time is None else time
    if present.tzinfo is None:
        raise ValueError("the time needs a time zone: datetime(2030, 1, 1, tzinfo=UTC)")
    microseconds = (present - _BEGINNING) // timedelta(microseconds=1)
    context = Context(bytes.fromhex(caller), microseconds, b"%d" % seed, 0)
    before = surround(Surroundings(context, _PretendedHost()))
    try:
        yield
    finally:
        surround(before)
