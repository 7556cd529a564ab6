"""The rules of a replica in a laboratory: honest until it is told to lie."""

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
from quorate.lab.attack.witness import Witness

EVENTS_MAX: Final = 100_000
REFUSALS_MAX: Final = 1_000
"""So many kinds of refusals are counted apart."""
RECORDED: Final = frozenset(
    {
        *("prepared", "committed", "executed", "checkpoint"),
        *("entered-view", "view-change", "state-fetched", "state-diverged"),
    }
)
"""The steps that the judge looks at."""
ORDINARY: Final = frozenset({"pre-prepared", "prepared", "committed", "executed", "decided", "checkpoint", "stable"})
"""The steps and refusals that are logged only while somebody watches."""


class Turncoat:
    """One replica, honest or not. It remembers what the honest rules have done. Satisfies `runtime.node.Core`."""

    def __init__(self, replica: Replica, make: Callable[[], Process], tools: Callable[[Random], Tools]) -> None:
        self.lies: tuple[str, ...] = ()
        self.has_lied = False
        self.failure = ""
        self.is_watched = False
        """Whether somebody reads the ordinary steps in the log."""
        self.witness = Witness()
        """What somebody sees who watches on the lab page."""
        self._replica = replica
        self._make = make
        self._tools = tools
        self._process: Process = replica
        self._events: deque[Event] = deque(maxlen=EVENTS_MAX)
        self._refusals: Counter[tuple[str, str, int | None]] = Counter()

    # --------------------------------------------------------------------------------- the face of a replica

    def receive(self, opened: Opened, now: int, wall: int) -> None:
        """Take in one message."""
        if self.witness.is_watched:
            self.witness.hears(opened)
        try:
            self._process.receive(opened, now, wall)
        except Exception as error:  # noqa: BLE001 - it goes on unless this is a traitor
            self._fall_silent(error)

    def take(self, frame: bytes, peer: int | None, key: bytes, now: int, wall: int) -> bool:
        """Leave it to `receive`: a traitor has to see each message."""
        return False

    def settle(self, now: int, wall: int) -> list[Effect]:
        """Say what has to be done now."""
        try:
            effects = self._process.settle(now, wall)
        except Exception as error:  # noqa: BLE001 - it goes on unless this is a traitor
            self._fall_silent(error)
            return []
        if self.witness.is_watched:
            self.witness.does(effects)
        return [effect for effect in effects if not isinstance(effect, Trace) or self._hear(effect, now)]

    def greet(self, replica: int) -> None:
        """A link to another replica has opened."""
        self._replica.greet(replica)

    def note_received(self, replica: int, total: int) -> None:
        """So many bytes have come by the link to another replica."""
        self._replica.note_received(replica, total)

    def step_down(self, now: int, wall: int) -> None:
        """The replica is about to stop."""
        self._replica.step_down(now, wall)

    def stood_still(self, delay: int) -> None:
        """The process did not run for a while."""
        self._replica.stood_still(delay)

    def worked(self, took: int) -> None:
        """The last turn took long."""
        self._replica.worked(took)

    def next_deadline(self) -> int | None:
        """When `settle` has to be called although nothing has arrived."""
        return self._process.next_deadline()

    def report(self) -> Any:
        """What the honest replica would say about itself."""
        return self._replica.report()

    # --------------------------------------------------------------------------------------- what it is told

    def lie(self, names: tuple[str, ...], seed: int) -> None:
        """Lie from now on: put these strategies around the honest replica as it is now."""
        present: list[Process] = [self._replica]

        def make() -> Process:
            return present.pop() if present else self._make()

        self._process = make_traitor(names, self._tools(Random(seed)), make)
        self.lies, self.has_lied, self.failure = names, True, ""

    def behave(self) -> None:
        """Follow the rules again. If its own lies have stopped the rules, they stay stopped."""
        self.lies = ()
        if not self.failure:
            self._process = self._replica

    def events(self) -> tuple[Event, ...]:
        """The latest steps of the rules."""
        return tuple(self._events)

    def refusals(self) -> tuple[Refusal, ...]:
        """What the rules have refused."""
        return tuple(Refusal(*kind, count) for kind, count in self._refusals.items())

    # ------------------------------------------------------------------------------------------------ inside

    def _hear(self, trace: Trace, now: int) -> bool:
        """Remember a step of the rules. Returns whether it is logged too."""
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
        """Stop after an error of the rules. A lie may lead the rules to one, which is no defect. An honest replica's
        error is raised."""
        if not self.has_lied:
            raise error
        self.failure = f"{type(error).__name__}: {error}"
        self._process = _Silence(self._replica)


class _Silence:
    """A process that runs and does nothing. It has the methods of a replica."""

    def __init__(self, replica: Process) -> None:
        self._replica = replica

    def receive(self, opened: Opened, now: int, wall: int) -> None:
        """Ignore the message."""

    def settle(self, now: int, wall: int) -> list[Effect]:
        """Nothing has to be done."""
        return []

    def next_deadline(self) -> int | None:
        """There is none."""
        return None

    def report(self) -> Any:
        """What the honest replica would say about itself."""
        return self._replica.report()
