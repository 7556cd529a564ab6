"""The core of a lab replica, which is correct until it is told to turn Byzantine."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable
from random import Random
from typing import Any, Final

from quorate.core.effects import Effect, Trace
from quorate.core.ports import Opened
from quorate.core.replica import Replica
from quorate.lab.adversary.registry import make_traitor
from quorate.lab.adversary.traitor import Process, Tools
from quorate.lab.attack.control import Event, Refusal
from quorate.lab.attack.sampler import TraceSampler

EVENTS_MAX: Final = 100_000
REFUSALS_MAX: Final = 1_000
"""Maximum number of distinct refusal counters."""
RECORDED: Final = frozenset(
    {
        *("prepared", "committed", "executed", "checkpoint"),
        *("entered-view", "view-change", "state-fetched", "state-diverged"),
    }
)
"""Trace events that are recorded for the safety check after an attack."""
ORDINARY: Final = frozenset({"pre-prepared", "prepared", "committed", "executed", "decided", "checkpoint", "stable"})
"""Routine trace events. Like refusals, they are logged only while somebody is watching."""


class SwitchableCore:
    """A `runtime.node.Core` that can switch between correct and Byzantine behaviour, and records its trace events."""

    def __init__(
        self, replica: Replica, make: Callable[[], Process], tools: Callable[[Random], Tools], service: str = ""
    ) -> None:
        self.lies: tuple[str, ...] = ()
        self.has_lied = False
        self.failure = ""
        self.is_watched = False
        """Whether routine trace events are logged."""
        self.sampler = TraceSampler(service)
        """The trace recorder for the lab page."""
        self._replica = replica
        self._make = make
        self._tools = tools
        self._process: Process = replica
        self._events: deque[Event] = deque(maxlen=EVENTS_MAX)
        self._refusals: Counter[tuple[str, str, int | None]] = Counter()

    # --------------------------------------------------------------------------------- the face of a replica

    def receive(self, opened: Opened, now: int, wall: int) -> None:
        """Handle one authenticated message."""
        if self.sampler.is_watched:
            self.sampler.hears(opened)
        try:
            self._process.receive(opened, now, wall)
        except Exception as error:  # noqa: BLE001 - re-raised unless the replica has been Byzantine
            self._fall_silent(error)

    def take(self, frame: bytes, peer: int | None, key: bytes, now: int, wall: int) -> bool:
        """Return False to decline the fast path for raw frames: strategies must see each message in `receive`."""
        return False

    def settle(self, now: int, wall: int) -> list[Effect]:
        """Return the effects to perform now."""
        try:
            effects = self._process.settle(now, wall)
        except Exception as error:  # noqa: BLE001 - re-raised unless the replica has been Byzantine
            self._fall_silent(error)
            return []
        if self.sampler.is_watched:
            self.sampler.does(effects)
        return [effect for effect in effects if not isinstance(effect, Trace) or self._hear(effect, now)]

    def greet(self, replica: int) -> None:
        """Notify the core of a new link to a peer."""
        self._replica.greet(replica)

    def note_received(self, replica: int, total: int) -> None:
        """Record the total bytes received from a peer."""
        self._replica.note_received(replica, total)

    def step_down(self, now: int, wall: int) -> None:
        """Hand over the primary's role before shutting down."""
        self._replica.step_down(now, wall)

    def stood_still(self, delay: int) -> None:
        """Record that the process stalled for *delay* microseconds."""
        self._replica.stood_still(delay)

    def worked(self, took: int) -> None:
        """Tell the core how long its last processing step took."""
        self._replica.worked(took)

    def next_deadline(self) -> int | None:
        """Return the next timer deadline for `settle`."""
        return self._process.next_deadline()

    def report(self) -> Any:
        """Return the wrapped replica's status."""
        return self._replica.report()

    # --------------------------------------------------------------------------------------- what it is told

    def lie(self, names: tuple[str, ...], seed: int) -> None:
        """Turn Byzantine: wrap the running replica in the named strategies."""
        present: list[Process] = [self._replica]

        def make() -> Process:
            return present.pop() if present else self._make()

        self._process = make_traitor(names, self._tools(Random(seed)), make)
        self.lies, self.has_lied, self.failure = names, True, ""

    def behave(self) -> None:
        """Resume correct behaviour. A core that its own strategies crashed stays stopped."""
        self.lies = self._replica.core.accomplices = ()
        if not self.failure:
            self._process = self._replica

    def events(self) -> tuple[Event, ...]:
        """Return the most recent trace events."""
        return tuple(self._events)

    def refusals(self) -> tuple[Refusal, ...]:
        """Return the counts of refused messages."""
        return tuple(Refusal(*kind, count) for kind, count in self._refusals.items())

    # ------------------------------------------------------------------------------------------------ inside

    def _hear(self, trace: Trace, now: int) -> bool:
        """Record a trace event, and return whether it should also be logged."""
        if trace.event in RECORDED:
            self._events.append(Event(now, trace.event, trace.details))
        elif trace.event == "refused":
            self._count(trace.details)
        return self.is_watched or not (trace.event in ORDINARY or trace.event == "refused")

    def _count(self, details: dict[str, Any]) -> None:
        sender = details["sender"]
        kind = (details["type"], details["reason"], sender if isinstance(sender, int) else None)
        if kind in self._refusals or len(self._refusals) < REFUSALS_MAX:
            self._refusals[kind] += 1

    def _fall_silent(self, error: Exception) -> None:
        """Stop the core after an exception, which a Byzantine strategy may cause. Re-raise if none was ever active."""
        if not self.has_lied:
            raise error
        self.failure = f"{type(error).__name__}: {error}"
        self._process = _Silence(self._replica)


class _Silence:
    """A no-op process with a replica's interface."""

    def __init__(self, replica: Process) -> None:
        self._replica = replica

    def receive(self, opened: Opened, now: int, wall: int) -> None:
        """Ignore the message."""

    def settle(self, now: int, wall: int) -> list[Effect]:
        """Return no effects."""
        return []

    def next_deadline(self) -> int | None:
        """Return None: there are no timers."""
        return None

    def report(self) -> Any:
        """Return the wrapped replica's status."""
        return self._replica.report()
