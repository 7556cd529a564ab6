"""Joins the turns that compiled code takes by itself with those of `runtime.node`.

If the rules, the links and the journal are compiled, an ordinary turn needs no Python. The event loop calls
`Turns.take` whenever something has come. Whatever that cannot do alone comes here, for example a STATUS, a new link or
a view change. Then the node takes a turn, and lets `Turns` go on afterwards. The effects of both go the same way, so
they keep their order.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Final, Protocol

import msgspec

from quorate import native
from quorate.compiled_replica import CompiledReplica
from quorate.core.effects import Effect, Persist, Trace, begins_with_proposal
from quorate.messages.records import Record
from quorate.net.switchboard import Switchboard
from quorate.runtime.awake_clock import AwakeClock
from quorate.runtime.disk.compiled_writer import CompiledKeeper
from quorate.runtime.driver import Outlet, records_of
from quorate.runtime.open_links import Roster
from quorate.runtime.ports import Link

if TYPE_CHECKING or native.is_used:
    from quorate_native import Turns

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(Record).decode


class TurnTaker(Protocol):
    """The part of `runtime.node.Node` that is needed here."""

    def go_on(self, users: Iterable[Link], began: int) -> None:
        """A turn that began at this time needs Python. By these links clients take part from now on."""

    def set_alarm(self, deadline: int) -> None:
        """Take a turn at this time at the latest."""

    def settle_accounts(self) -> None:
        """Book the work that was done for clients."""

    def stop(self) -> None:
        """No more turns."""


class CompiledDriver(Outlet):
    """Carries out effects. What the rules want to be kept is written before; without a *keeper*, to memory."""

    node: TurnTaker
    """Takes the turns for which Python is needed."""

    def __init__(
        self,
        replica: CompiledReplica,
        switchboard: Switchboard,
        keeper: CompiledKeeper | None,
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
        """From now on turns are taken."""
        self.node = node
        self._switchboard.use(self.turns.take)
        if self._keeper is not None:
            self._keeper.is_listening = False
            asyncio.get_running_loop().add_reader(self._keeper.writer.fileno(), self.turns.written)

    def begin_quick_turns(self, clock: AwakeClock, deadline: int, alarm: int | None) -> None:
        """Python's turn is over. The next one is due at *deadline*, and the alarm will ring at *alarm*."""
        if self._roster.is_compiled:
            self.turns.begin(clock.left_out, clock.on_time(deadline), deadline if alarm is None else alarm)

    def end_quick_turns(self, deadline: int | None) -> int | None:
        """Python takes the next turn. Returns until when that is not late; *deadline* if Python took the last one."""
        on_time = self.turns.end()
        return deadline if on_time is None else on_time

    def perform(self, effects: Sequence[Effect]) -> None:
        """Carry out the effects of a turn, once its records are written."""
        records = [_encode(record) for record in records_of(effects)]
        others = [effect for effect in effects if not isinstance(effect, Persist)]
        self.turns.perform(others.pop(0) if begins_with_proposal(effects) else None, records, others)

    def records(self) -> list[Record]:
        """The records that are kept in memory in place of a disk."""
        return [_decode(record) for record in self.turns.records()]

    @property
    def is_behind(self) -> bool:
        """Whether the next turn has to wait: too many wait for the disk."""
        return self.turns.is_behind

    @property
    def turn_counts(self) -> tuple[int, int]:
        """How many turns were taken, and how many of them by the native core alone."""
        return self.turns.counts

    @property
    def trouble(self) -> str | None:
        """Why nothing can be kept just now."""
        return None if self._keeper is None else self._keeper.trouble

    @property
    def damages(self) -> Mapping[str, int]:
        """What was found damaged on the disk, and how often."""
        return {} if self._keeper is None else self._keeper.damages

    def _look_again(self) -> None:
        self.when_free()

    # ------------------------------------------------------------------------------------------ for `Turns`

    @property
    def has_strays(self) -> bool:
        """Whether there are links that compiled code does not read and write."""
        return not self._roster.is_compiled

    def wake(self) -> None:
        """Something has come, and it is not for compiled code alone."""
        self._switchboard.wake()

    def go_on(self, received: list[tuple[int, list[bytes]]], users: Sequence[int], began: int) -> None:
        """A turn needs Python. These frames are left of it."""
        self.node.go_on(map(self._switchboard.link, users), began)
        self._switchboard.work(received)

    def set_alarm(self, deadline: int) -> None:
        """Take a turn at this time at the latest."""
        self.node.set_alarm(deadline)

    def settle_accounts(self) -> None:
        """Book the work that was done for clients."""
        self.node.settle_accounts()

    def stop(self) -> None:
        """A rule is broken."""
        self.node.stop()

    def release_left(self, effects: Sequence[Effect], dropped: int) -> None:
        """Carry out what compiled code has left. It has dropped so many frames."""
        self.dropped_frames += dropped
        self.release(effects)

    def look_after_links(self) -> None:
        """Some links have ended, or sent too fast."""
        self._switchboard.look_after_links()

    def call_soon(self, again: Callable[[], None]) -> None:
        """Call this in the next round of the event loop."""
        asyncio.get_running_loop().call_soon(again)

    def hear(self, trouble: int, stable: int) -> None:
        """What the disk says: see `VotesWriter.news`."""
        if self._keeper is not None:
            self._keeper.learn(trouble, stable)
