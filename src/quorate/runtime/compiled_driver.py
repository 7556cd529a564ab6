"""Coordinates the event loop turns that run in native code with those that `runtime.node` runs in Python.

If the core, links and journal are all native, a normal turn needs no Python: the event loop calls `Turns.take` on
input. For anything else, such as a STATUS, a new link or a view change, the node runs a turn and then hands back to
`Turns`. Both send their effects through one queue, which preserves their order.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Final, Protocol

import msgspec

from quorate import native
from quorate.core.effects import Effect, Persist, Trace, begins_with_proposal
from quorate.messages.records import Record
from quorate.native.replica import CompiledReplica
from quorate.net.switchboard import Switchboard
from quorate.runtime.awake_clock import AwakeClock
from quorate.runtime.disk.compiled_writer import CompiledDiskWriter
from quorate.runtime.driver import Driver, records_of
from quorate.runtime.open_links import Roster
from quorate.runtime.ports import Link

if TYPE_CHECKING or native.is_used:
    from quorate_native import Turns

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(Record).decode


class TurnTaker(Protocol):
    """The part of `runtime.node.Node` that is needed here."""

    def finish_turn(self, users: Iterable[Link], began: int) -> None:
        """Finish in Python an event loop turn that native code started at *began*. *users* are newly active client
        links."""

    def refuse(self, link: Link, frame: bytes) -> None:
        """Count a frame whose MAC is wrong."""

    def set_alarm(self, deadline: int) -> None:
        """Schedule an event loop turn no later than *deadline*."""

    def settle_accounts(self) -> None:
        """Charge recent work to the clients' accounts."""

    def stop(self) -> None:
        """Stop running event loop turns."""


class CompiledDriver(Driver):
    """Performs effects in native code, after persisting their records: to disk, or without a *keeper* to memory."""

    node: TurnTaker
    """Runs the turns that need Python."""

    def __init__(
        self,
        replica: CompiledReplica,
        switchboard: Switchboard,
        keeper: CompiledDiskWriter | None,
        roster: Roster,
        trace: Callable[[Trace], None],
    ) -> None:
        super().__init__(roster, trace)
        self._switchboard = switchboard
        self._keeper = keeper
        writer = None if keeper is None else keeper.writer
        self.turns: Final = Turns(replica.rules, switchboard.sockets, writer, self)
        if keeper is not None:
            keeper.when_changed = self._look_again

    def start(self, node: TurnTaker) -> None:
        """Register with the event loop and start running the replica."""
        self.node = node
        self._switchboard.use(self.turns.take)
        if self._keeper is not None:
            self._keeper.is_listening = False
            asyncio.get_running_loop().add_reader(self._keeper.writer.fileno(), self.turns.written)

    def begin_quick_turns(self, clock: AwakeClock, deadline: int, alarm: int | None) -> None:
        """Hand control to native code. The next turn is due at *deadline*, and the timer is set for *alarm*."""
        if self._roster.is_compiled:
            self.turns.begin(clock.left_out, clock.on_time(deadline), deadline if alarm is None else alarm)

    def end_quick_turns(self, deadline: int | None) -> int | None:
        """Take control back from native code. Returns the next turn's deadline: *deadline* if no native turn ran."""
        on_time = self.turns.end()
        return deadline if on_time is None else on_time

    def perform(self, effects: Sequence[Effect]) -> None:
        """Perform the effects of one event loop turn, once its records are written."""
        records = [_encode(record) for record in records_of(effects)]
        others = [effect for effect in effects if not isinstance(effect, Persist)]
        self.turns.perform(others.pop(0) if begins_with_proposal(effects) else None, records, others)

    def records(self) -> list[Record]:
        """The records held in memory by a diskless replica."""
        return [_decode(record) for record in self.turns.records()]

    @property
    def is_behind(self) -> bool:
        """Whether the next event loop turn must wait, because the records of too many earlier ones are queued for the
        disk."""
        return self.turns.is_behind

    @property
    def turn_counts(self) -> tuple[int, int]:
        """The total number of event loop turns, and the number run entirely in native code."""
        return self.turns.counts

    @property
    def trouble(self) -> str | None:
        """The current disk write error, or None."""
        return None if self._keeper is None else self._keeper.trouble

    @property
    def damages(self) -> Mapping[str, int]:
        """Counts of detected disk corruption, by description."""
        return {} if self._keeper is None else self._keeper.damages

    def _look_again(self) -> None:
        self.when_free()

    # ------------------------------------------------------------------------------------------ for `Turns`

    @property
    def has_strays(self) -> bool:
        """Whether any link's I/O is handled in Python."""
        return not self._roster.is_compiled

    def wake(self) -> None:
        """Process input that native code cannot handle alone."""
        self._switchboard.wake()

    def finish_turn(self, received: list[tuple[int, list[bytes]]], users: Sequence[int], began: int) -> None:
        """Finish in Python an event loop turn that native code started, and process its remaining frames."""
        self.node.finish_turn(map(self._switchboard.link, users), began)
        self._switchboard.work(received)

    def refuse(self, link: int, frame: bytes) -> None:
        """Count a frame whose MAC is wrong. No Python turn is scheduled, so a liar cannot force one this way."""
        self.node.refuse(self._switchboard.link(link), frame)

    def set_alarm(self, deadline: int) -> None:
        """Schedule an event loop turn no later than *deadline*."""
        self.node.set_alarm(deadline)

    def settle_accounts(self) -> None:
        """Charge recent work to the clients' accounts."""
        self.node.settle_accounts()

    def stop(self) -> None:
        """Stop the node after an invariant violation."""
        self.node.stop()

    def release_left(self, effects: Sequence[Effect], dropped: int) -> None:
        """Perform the effects that native code left to Python, and count the frames that it *dropped*."""
        self.dropped_frames += dropped
        self.release(effects)

    def look_after_links(self) -> None:
        """Handle links that have closed or exceeded their rate limit."""
        self._switchboard.look_after_links()

    def call_soon(self, again: Callable[[], None]) -> None:
        """Schedule *again* for the next event loop iteration."""
        asyncio.get_running_loop().call_soon(again)

    def hear(self, trouble: int, stable: int) -> None:
        """Pass the native vote writer's errno (*trouble*) and stable checkpoint number to the `DiskWriter`. See
        `VotesWriter.news`."""
        if self._keeper is not None:
            self._keeper.learn(trouble, stable)
