"""A replica's event loop. Each *turn* feeds queued frames to the core, calls `settle`, and performs the effects.

The node owns its replica, and nothing else calls it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from typing import Final, Protocol

from quorate.core.effects import Effect
from quorate.core.ports import Opened
from quorate.messages.history import NO_CHECKPOINT
from quorate.messages.proofs import ForProofs
from quorate.messages.protocol import FetchBackup, FetchLog, Inspect, StatePieces, Status, StepDown
from quorate.messages.reasons import Code, Reason
from quorate.messages.report import Heard
from quorate.net.alarm import Alarm
from quorate.net.links import FRAME_TOO_LARGE
from quorate.net.switchboard import Switchboard
from quorate.runtime.awake_clock import AwakeClock
from quorate.runtime.compiled_driver import CompiledDriver
from quorate.runtime.crashes import raise_if_failed
from quorate.runtime.driver import Driver
from quorate.runtime.health.hearing import Hearing
from quorate.runtime.inbox import Inbox
from quorate.runtime.open_links import Roster
from quorate.runtime.ports import Clock, Link
from quorate.runtime.proof_handler import ProofHandler
from quorate.runtime.reception import Reception
from quorate.runtime.schedule import Colleagues
from quorate.runtime.telemetry import Telemetry
from quorate.runtime.throttle import CHARGED, Throttle

TURN_FRAMES_MAX: Final = 256
"""Maximum frames per event loop turn, so that a flood of bad signatures delays other work by only milliseconds."""
COUNT_INTERVAL: Final = 50_000
"""Minimum interval between reports of received byte counts to the core, in microseconds."""


class Core(Protocol):
    """The part of `core.replica.Replica` that a node needs."""

    def receive(self, opened: Opened, now: int, wall: int) -> None:
        """Process one message."""

    def take(self, frame: bytes, peer: int | None, key: bytes, now: int, wall: int) -> bool:
        """Fast path: verify and process a frame from replica *peer* or client *key*.

        Returns False, with no effect, if the caller must decode the frame and call `receive`.
        """

    def settle(self, now: int, wall: int) -> list[Effect]:
        """Run the protocol rules that are due, and return their effects."""

    def greet(self, replica: int) -> None:
        """Handle a newly opened link to a peer."""

    def note_received(self, replica: int, total: int) -> None:
        """Record the total bytes received from a replica."""

    def step_down(self, now: int, wall: int) -> None:
        """Prepare for shutdown."""

    def stood_still(self, delay: int) -> None:
        """Record for how long the process did not run before this turn."""

    def worked(self, took: int) -> None:
        """Record the duration of a long turn that was excluded from the core's clock."""

    def next_deadline(self) -> int | None:
        """Return when `settle` must be called even without input, or None."""


class Node:
    """One replica with its links and its inbox. It satisfies `net.links.LinkHandler`."""

    proofs: ProofHandler | None = None
    answer_step_down: Callable[[Link, StepDown], None] | None = None
    take_sources: Callable[[StatePieces, tuple[bytes, ...]], None] | None = None
    when_settled: Callable[[], None] | None = None
    """Called after `settle`, before anything that it has produced is sent."""
    when_charged: Callable[[], None] | None = None
    """Called after recent work has been charged, in native turns too."""

    def __init__(
        self,
        core: Core,
        driver: Driver,
        roster: Roster,
        reception: Reception,
        inspect: Callable[[Link, Inspect], None],
        telemetry: Telemetry,
        clock: Clock,
        throttle: Throttle,
        switchboard: Switchboard | None = None,
    ) -> None:
        self._core, self._driver, self._roster = core, driver, roster
        self._reception, self._inspect = reception, inspect
        self._telemetry = telemetry
        self._clock = AwakeClock(clock)
        self._inbox = Inbox()
        self._throttle = throttle
        self._release_alarm = Alarm(self._schedule, self._clock.now)
        self._colleagues = Colleagues()
        self._hearing = Hearing()
        self._newcomers: set[int] = set()
        """The replicas to which a link has opened since the last turn."""
        self._counts_at = 0
        self._alarm = Alarm(self._ring, self._clock.now)
        self._deadline: int | None = None
        self._switchboard = switchboard
        """The native links. With them, a turn runs right after a read, and flushes its output when it ends."""
        self._call_soon: Callable[[Callable[[], None]], object] | None = None
        """Schedules the next turn; None while the node is stopped."""
        self._is_turn_due = False
        self._next_turn: Callable[[], None] | None = None
        self._timed_actions: dict[str, Callable[[int, int], None]] = {}
        self._began: int | None = None
        """The start time of a native turn that Python is to continue."""
        self.disk_hangs: Callable[[], bool] = lambda: False
        """Whether a disk write is hanging."""
        self.when_greeted: Callable[[int], None] = lambda replica_id: None
        """Called in the turn after a link to another replica opens, before `settle`."""
        driver.when_free = self._schedule

    def start(self) -> None:
        """Start running turns, beginning with any frames already queued."""
        if isinstance(self._driver, CompiledDriver):
            self._driver.start(self)
        call_soon = asyncio.get_running_loop().call_soon
        self._call_soon = call_soon if self._switchboard is None else self._switchboard.turn_soon
        self._schedule()

    def step_down(self) -> None:
        """In the next turn, have the replica hand over if it is the primary."""
        self.with_next_time("step down", self._core.step_down)

    def in_next_turn(self, action: Callable[[], None]) -> None:
        """Run *action* in the next turn, just before `settle`. It replaces any pending action."""
        self._next_turn = action
        self._schedule()

    def with_next_time(self, name: str, action: Callable[[int, int], None]) -> None:
        """Call *action* with the monotonic and wall times in the next event loop turn. It replaces a pending action of
        the same name."""
        self._timed_actions[name] = action
        self._schedule()

    def stop(self) -> None:
        """Stop running event loop turns."""
        self._call_soon = None
        self._alarm.stop()
        self._release_alarm.stop()
        if isinstance(self._driver, CompiledDriver):
            self._driver.end_quick_turns(None)

    def who_is_in_view(self, view: int, patience: int) -> set[int]:
        """Return the peers that reported being in *view* on their current link, in the last *patience* microseconds."""
        return self._colleagues.in_view(view, self._clock.now() - patience)

    def first_heard(self) -> dict[int, int]:
        """Return each peer's last executed sequence number as of its first STATUS."""
        return self._hearing.first_executed

    def heard(self) -> dict[int, Heard]:
        """Summarise each peer's latest STATUS. Time when this replica was not listening does not count as silence."""
        return self._hearing.heard(self._clock.now())

    # ------------------------------------------------------------------------------------- from the links

    def link_opened(self, link: Link) -> None:
        """Register a newly authenticated link."""
        self._colleagues.forget(link.peer.replica_id)
        self._roster.add(link)
        self._telemetry.link_changed("link-opened", link.peer, {})
        if link.peer.replica_id is not None:
            self._newcomers.add(link.peer.replica_id)
            self._hearing.link_opened(link.peer.replica_id, self._clock.now())
        if link.peer.replica_id is not None or not link.is_compiled:
            self._schedule()

    def frames_received(self, link: Link, frames: list[bytes]) -> None:
        """Queue frames for the next turn."""
        dropped = self._inbox.put(link, frames)
        if dropped:
            self._reception.refusals.count(link.peer.name, Reason("inbox full"), dropped)
        self._schedule()

    def link_closed(self, link: Link, reason: str) -> None:
        """Unregister a link and drop its queued frames."""
        self._roster.remove(link)
        self._colleagues.forget(link.peer.replica_id)
        self._inbox.discard(link)
        self._throttle.discard(link)
        if link.close_code is Code.FRAME_TOO_LARGE:
            self._reception.refusals.count(link.peer.name, Reason(FRAME_TOO_LARGE, link.close_code))
        self._telemetry.link_changed("link-closed", link.peer, {"reason": reason})

    # -------------------------------------------------------------------------------------------- the turn

    def finish_turn(self, users: Iterable[Link], began: int) -> None:
        """Finish in Python an event loop turn that native code started at *began*. *users* are newly active client
        links."""
        for link in users:
            self._roster.takes_part(link)
        self._began = began
        self._clock.told(began)  # the turn may have to wait for the disk, and then begins anew
        self._schedule()

    def refuse(self, link: Link, frame: bytes) -> None:
        """Count a frame in which native code has found a wrong MAC."""
        self._reception.open(link, frame)  # refuses it too, and names the reason

    def set_alarm(self, deadline: int) -> None:
        """Schedule an event loop turn no later than *deadline*."""
        self._alarm.set(deadline)

    def settle_accounts(self) -> None:
        """Charge recent work to the clients' accounts, and schedule the release of throttled frames."""
        now = self._clock.now()
        self._throttle.settle(now)
        if self.when_charged is not None:
            self.when_charged()
        due = self._throttle.next_release(now)
        if due is not None and due <= now:
            self._schedule()
        else:
            self._release_alarm.set(due)

    def _ring(self) -> None:
        if not (isinstance(self._driver, CompiledDriver) and self._driver.turns.ring()):
            self._schedule()

    def _schedule(self) -> None:
        if self._call_soon is not None and not self._is_turn_due:
            self._is_turn_due = True
            if isinstance(self._driver, CompiledDriver):
                self._deadline = self._driver.end_quick_turns(self._deadline)
            self._call_soon(self._turn)

    def _turn(self) -> None:
        began, self._began, self._is_turn_due = self._began, None, False
        if self._call_soon is None:
            return
        try:
            if self._driver.trouble is not None:
                self._answer_questions()
            elif not self._driver.is_behind:
                self._take_turn(began)
            elif self.disk_hangs():
                self._answer_questions()
        except BaseException:
            self.stop()  # never act on a state that violates an invariant
            raise

    def _take_turn(self, began: int | None) -> None:
        raise_if_failed()
        if delay := self._clock.woke(self._deadline, began):
            self._core.stood_still(delay)
        now = self._clock.now()
        wall = self._clock.wall()
        for link, frame in self._throttle.admit(self._inbox.take(TURN_FRAMES_MAX), now):
            self._take_frame(link, frame, now, wall)
        self._tell_of_links(now)
        self._tell_of_outside(now, wall)
        effects = self._core.settle(now, wall)
        raise_if_failed()
        if self.when_settled is not None:
            self.when_settled()
        self._driver.perform(effects)
        if self.proofs is not None:
            self.proofs.end_turn(now)
        left_out = self._clock.worked()
        if left_out:
            self._core.worked(left_out)
        self._deadline = self._core.next_deadline()
        self._alarm.set(self._deadline)
        self.settle_accounts()
        if self._inbox:
            self._schedule()
        elif self.proofs is None or not self.proofs.is_waiting:
            self._begin_quick_turns()

    def _begin_quick_turns(self) -> None:
        if isinstance(self._driver, CompiledDriver) and not self._is_turn_due and self._deadline is not None:
            self._driver.begin_quick_turns(self._clock, self._deadline, self._alarm.deadline)

    def _take_frame(self, link: Link, frame: bytes, now: int, wall: int) -> None:
        peer = link.peer
        needs_route = peer.replica_id is None and not link.is_compiled
        if not needs_route and self._core.take(frame, peer.replica_id, peer.public_key, now, wall):
            return
        began = self._throttle.meter.now()
        opened = self._reception.open(link, frame)
        if opened is not None:
            self._receive(link, opened, needs_route, now, wall)
        if peer.replica_id is None and (opened is None or type(opened.message) in CHARGED):
            self._throttle.charge_reception(link, began, now)

    def _receive(self, link: Link, opened: Opened, needs_route: bool, now: int, wall: int) -> None:
        peer = link.peer
        if isinstance(opened.message, Inspect):
            self._roster.looks_on(link)
            self._inspect(link, opened.message)
            return
        if isinstance(opened.message, StepDown) and self.answer_step_down is not None:
            self.answer_step_down(link, opened.message)
            return
        if isinstance(opened.message, ForProofs) and self.proofs is not None:
            self.proofs.take(link, opened.message, now)
            return
        if isinstance(opened.message, StatePieces) and opened.message.sequence_number == NO_CHECKPOINT:
            if self.take_sources is not None:
                self.take_sources(opened.message, opened.envelope.attachments)
            return
        if needs_route:
            self._roster.learn_route(link, opened.message)
        if peer.replica_id is None:
            self._roster.takes_part(link)
        if peer.replica_id is None and isinstance(opened.message, (FetchBackup, FetchLog)):
            self._roster.backs_up(link)
        if isinstance(opened.message, Status):
            self._colleagues.hear(opened.message, now)
            self._hearing.hear(opened.message, now)
        if peer.replica_id is None or self.proofs is None:
            self._core.receive(opened, now, wall)
        else:
            self.proofs.watch(peer.replica_id, opened, self._core.receive, now, wall)

    def _tell_of_outside(self, now: int, wall: int) -> None:
        while self._timed_actions:
            _, timed_action = self._timed_actions.popitem()
            timed_action(now, wall)
        action, self._next_turn = self._next_turn, None
        if action is not None:
            action()

    def _tell_of_links(self, now: int) -> None:
        """Report new links and byte counts to the core, so that it can tell a long frame in transit from silence."""
        while self._newcomers:
            self._core.greet(newcomer := self._newcomers.pop())
            self.when_greeted(newcomer)
        if now >= self._counts_at:
            self._counts_at = now + COUNT_INTERVAL
            for link in self._roster.replicas():
                if link.peer.replica_id is not None:
                    self._core.note_received(link.peer.replica_id, link.bytes_received)

    def _answer_questions(self) -> None:
        """While the disk is failing, answer only INSPECT, and drop all other frames as if the network had lost them."""
        for link, frame in self._inbox.take(TURN_FRAMES_MAX):
            opened = self._reception.open(link, frame)
            if opened is not None and isinstance(opened.message, Inspect):
                self._inspect(link, opened.message)
        if self._inbox:
            self._schedule()
