"""A simulated replica: a process, disk and clocks around the real protocol core."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from random import Random
from typing import Any, Final, NamedTuple, Protocol

from quorate.core.context import Core
from quorate.core.effects import Broadcast, CloseLinks, Effect, Move, Persist, Restart, Send, SendReply, Trace
from quorate.core.ports import Opened, Service
from quorate.core.replay import Replay, ring_bytes
from quorate.core.replica import Replica
from quorate.core.report import ReplicaReport
from quorate.errors import AuthenticationFailed, InvariantViolation, MalformedMessage, require
from quorate.lab.sim.checkers import Judge
from quorate.lab.sim.clock import Clock
from quorate.lab.sim.disk import BitRotFound, Disk
from quorate.lab.sim.observed_service import ObservedService
from quorate.lab.sim.plan import ClockPlan, Plan
from quorate.lab.sim.rules import STATE_EVERY, Rules
from quorate.lab.sim.signature_cache import CachingAuthenticator
from quorate.lab.sim.space import SpaceWatch
from quorate.lab.sim.stored import open_on
from quorate.lab.sim.trace import NoteKind
from quorate.messages.kinds import may_send
from quorate.messages.protocol import Message
from quorate.messages.records import BatchRecord, Record, RecoveryRecord, StableRecord
from quorate.native.replica import CompiledReplica
from quorate.proofs.detector import WATCHED
from quorate.services.emptying import emptied


class Behaviour(Protocol):
    """The interface of a replica's program: the real core, or a Byzantine wrapper."""

    def receive(self, opened: Opened, now: int, wall: int) -> None:
        """Handle one authenticated message."""

    def settle(self, now: int, wall: int) -> list[Effect]:
        """Return the effects to perform now, in order."""

    def next_deadline(self) -> int | None:
        """The latest moment at which `settle` has to be called again, on the node's monotonic clock."""

    def report(self) -> ReplicaReport:
        """Return the replica's status."""


class Environment(Protocol):
    """The simulator's interface to its nodes."""

    now: int
    plan: Plan
    rules: Rules

    def schedule(self, time: int, action: Callable[[], None]) -> None:
        """Schedule *action* at virtual time *time*."""

    def peers_of(self, replica: int) -> Sequence[int]:
        """Return the ids of all replicas except *replica*."""

    def transmit(self, sender: int, receiver: int, frame: bytes) -> None:
        """Give a frame to the network."""

    def connect(self, replica: int) -> None:
        """Open the connections of a replica that has just started."""

    def processes_of(self, client: bytes) -> list[int]:
        """The addresses of the processes that have a client's key."""

    def tell(self, node: int, text: str, kind: NoteKind | None = None) -> None:
        """Add a note to the trace."""

    def tell_event(self, node: int, event: Trace) -> None:
        """Add a replica's event to the trace."""

    def see_signed(self, node: int, message: Message, frame: bytes) -> None:
        """Check a signed message that a correct replica sent or received for evidence of misbehaviour."""

    def count(self, trouble: str) -> None:
        """Increment the named event counter."""


RESTART_TIME: Final = 5000
LOOK_EVERY: Final = 16
"""Number of event loop iterations between checks of a correct replica's invariants."""

MakeBehaviour = Callable[["ReplicaNode", Iterable[Record], bool], Behaviour]
"""Factory for a replica's program. Takes the node, its records on disk, and whether its votes are lost."""


class TurnLost(BaseException):
    """The service never returns, so the turn has no effects. The replica is down until somebody starts it."""


class Machine(NamedTuple):
    """A replica's simulated machine: service factory, clock, speed and disk."""

    service: Callable[[], Service]
    """Factory for an empty service."""
    clock: ClockPlan
    turn: int
    """Duration of one event loop turn."""
    disk: Disk


class Link(NamedTuple):
    """The sender of a frame: a replica id, or else a client's key."""

    replica: int | None
    client: bytes = b""


class Held(NamedTuple):
    """Effects from index `first` on, waiting for a disk sync."""

    effects: Sequence[Effect]
    first: int


class ReplicaNode:
    """One replica: an address, keys, a disk, clocks, and a process that runs or is down."""

    cpu_wait: Callable[[], int] | None = None
    """Under CPU starvation, a function that returns how long the process stalls after each event loop iteration."""
    has_lied = False
    """Whether this node has ever run as a Byzantine replica. Those persist nothing, so it may have forgotten votes."""

    def __init__(
        self,
        world: Environment,
        judge: Judge,
        authenticator: CachingAuthenticator,
        make: MakeBehaviour,
        machine: Machine,
        is_correct: bool,
    ) -> None:
        self.address = authenticator.replica_id
        self.authenticator = authenticator
        self.is_correct = is_correct
        self.has_failed = self.has_lost_votes = False
        self.stay_alive()
        self.clock = Clock(machine.clock)
        self.service: ObservedService
        self.behaviour: Behaviour | None = None
        self.incarnation = self.unauthentic = 0
        self.when_moved: Callable[[ReplicaNode, Move], None] = lambda node, effect: None
        self._world = world
        self._judge = judge
        self._make = make
        self._machine = machine
        self.disk = machine.disk
        self._turns = 0
        self._inbox: list[tuple[bytes, Link]] = []
        self._turn_at: int | None = None
        self._alarm: int | None = None
        self._paused_until = 0
        self._held: Held | None = None
        """Effects waiting for the disk. The process is blocked meanwhile."""
        self._performers = self._performers_by_type()

    def _performers_by_type(self) -> dict[type, Callable[[Any], None]]:
        return {
            Broadcast: self._broadcast,
            Send: self._send,
            SendReply: self._send_reply,
            Persist: self._persist,
            CloseLinks: lambda effect: None,  # no simulated links: a revoked client's frames still arrive
            Move: lambda effect: self.when_moved(self, effect),
            Restart: self._replace_process,
            Trace: self._trace,
        }

    # The process

    def start(self) -> None:
        """Start the process, from what its disk holds."""
        self.incarnation += 1
        kind = NoteKind.RESTART if self.incarnation > 1 else None
        self._world.tell(self.address, "starts again" if kind else "starts", kind)
        self._judge.see_start(self.address)
        self.service = ObservedService(self._machine.service(), self.disk, self.address, self._judge)
        self._space_watch = SpaceWatch(self._world.plan, self.service.hooks)
        try:
            records = self._read_disk()
            self._open_store(records)
            self.behaviour = self._make(self, records, self.has_lost_votes)
        except Exception as error:  # noqa: BLE001 - as in a turn
            self._stop(error)
        else:
            self._plan_turn()
            self._world.connect(self.address)

    def _replace_process(self, effect: Restart) -> None:
        """GUARD-8: start again from the disk, unless another fault comes first."""
        ended = self.behaviour

        def restart() -> None:
            if self.behaviour is ended:
                self._inbox.clear()
                self._world.count("process replaced")
                self.start()
                if isinstance(self.behaviour, Replica):
                    self.behaviour.resume(effect, self.clock.monotonic(self._world.now), RESTART_TIME)

        self._world.schedule(self._world.now + RESTART_TIME, restart)

    def greet(self, peer: int) -> None:
        """Notify the core of a new connection to *peer*. A traitor is not notified, but still answers PINGs."""
        if isinstance(self.behaviour, Replica):
            self.behaviour.greet(peer)

    def _open_store(self, records: list[Record]) -> None:
        """Open the service's store, even if the disk is full.

        A real process with no room for its first checkpoint exits, so simulating that would only prolong its downtime.
        """
        if self.service.tree is not None:
            is_full, self.disk.is_full = self.disk.is_full, False
            open_on(self.service.tree, self.disk.store, records, Random(f"{self.address} {self.incarnation}"))
            self.disk.is_full = is_full

    def _read_disk(self) -> list[Record]:
        """Read the records and install the stored state. A corrupt record loses the disk and its votes (DISK-3). If
        only the service state is corrupt, the replica starts without one, and the core detects that (DISK-4)."""
        try:
            contents = self.disk.read()
        except BitRotFound as error:
            self._befalls("bit rot", error)
            self.lose_votes()
            return []
        for record in contents.records if self.is_correct else ():
            self._judge.see_persisted(self.address, record)
        if contents.damage is not None:
            self._befalls("state rot", contents.damage)
        if contents.state is not None and self.service.tree is None:
            emptied(self.service.inner)
            self.service.install(*contents.state)
        return contents.records

    def replay(self, window: int) -> Replay:
        """Return the checker that compares results replayed at startup with the original ones (DISK-7).

        The service's code never changes in a simulation, so a mismatch raises InvariantViolation.
        """

        def alarm(sequence_number: int) -> str:
            raise InvariantViolation(f"DISK-7: the replay of batch {sequence_number} has other results")

        if self.disk.results is None or self.has_lost_votes:
            self.disk.results = bytearray(ring_bytes(window))
        return Replay(memoryview(self.disk.results), alarm, stored=self.service.hooks.stored_checksums)

    def crash(self, kept: float = 1.0) -> None:
        """Crash the process. The fraction *kept* of its unsynced bytes survives."""
        self.behaviour = self._held = None
        self.stay_alive()
        self._inbox.clear()
        self._world.tell(self.address, "crashes", NoteKind.CRASH)
        damage = self.disk.crash(kept)
        if damage is not None:
            self._befalls(damage)

    def stay_alive(self) -> None:
        """Cancel a scheduled crash."""
        self.crash_after: int | None = None
        """Number of effects left before the process crashes."""
        self.dies_writing = False
        """Whether the process dies when it has written the next record."""
        self.crash_kept = 1.0
        """Fraction of the unsynced bytes that survives the scheduled crash."""

    def lose_votes(self) -> None:
        """Replace the disk with an empty one, and mark the votes as lost."""
        self.disk = Disk(Random(self.address))
        self.service = ObservedService(self._machine.service(), self.disk, self.address, self._judge)
        self.has_lost_votes = True

    def turn_traitor(self) -> None:
        """Restart the replica as a compromised one, with the same keys. Its behaviour is no longer checked."""
        self.is_correct = False
        self.crash()
        self._befalls("takeover", kind=NoteKind.TAKEOVER)
        self.start()

    def lie(self, traitor: Behaviour) -> None:
        """Replace the running program with *traitor*."""
        self.is_correct = False
        self.behaviour = traitor
        self.wake()

    def succeed(self, behaviour: Behaviour) -> None:
        """Switch to the core of the next configuration. Its links are new, so queued frames are dropped."""
        self.behaviour = behaviour
        self._inbox.clear()
        self.wake()

    def wake(self) -> None:
        """Schedule an event loop iteration, even if no message has arrived."""
        if self._turn_at is None and self._held is None:
            self._plan_turn()

    def recover(self, is_clean: bool) -> None:
        """Restart as a correct replica that distrusts its earlier votes (`quorate recover`)."""
        self.crash()
        if is_clean:
            self.lose_votes()
        self.is_correct = self.has_lost_votes = True
        self.has_failed = False
        self.start()

    def free_disk(self) -> None:
        """End a full-disk fault, and resume blocked writes."""
        has_waited, self.disk.is_full = self.disk.store.has_refused, False
        if has_waited:
            self._world.count("full store")
            if self._turn_at is None:
                self._plan_turn()
        held = self._held
        if held is not None and type(held.effects[held.first]) is Persist:
            self._world.schedule(self._world.now, lambda: self._go_on(held))

    def _befalls(self, trouble: str, detail: object = None, kind: NoteKind | None = None) -> None:
        self._world.count(trouble)
        self._world.tell(self.address, trouble if detail is None else f"{trouble} ({detail})", kind)

    def pause(self, until: int) -> None:
        """Pause the process until *until*. Incoming frames are queued."""
        self._paused_until = max(self._paused_until, until)

    def arrive(self, frame: bytes, link: Link) -> None:
        """Queue a delivered frame for the next event loop iteration."""
        if self.behaviour is not None:
            self._inbox.append((frame, link))
            if self._turn_at is None and self._held is None:
                self._plan_turn()

    def _plan_turn(self) -> None:
        self._turn_at = max(self._world.now + self._machine.turn, self._paused_until)
        self._world.schedule(self._turn_at, self._take_turn)

    def _take_turn(self) -> None:
        """Run one event loop iteration: handle all queued frames, call `settle` once, and perform its effects."""
        if self._turn_at != self._world.now:
            return
        self._turn_at = None
        if self._paused_until > self._world.now:
            self._plan_turn()
            return
        if self.behaviour is None or self._held is not None or self.disk.store.has_refused:
            return
        now, wall = self.clock.monotonic(self._world.now), self.clock.wall(self._world.now)
        inbox, self._inbox = self._inbox, []
        honest = self.behaviour if isinstance(self.behaviour, Replica) else None
        self.has_lied |= honest is None or (self.incarnation > 1 and not self.is_correct)
        try:
            for frame, link in inbox:
                if honest is not None and honest.take(frame, link.replica, link.client, now, wall):
                    continue
                try:
                    opened = self.authenticator.open(frame)
                except (MalformedMessage, AuthenticationFailed):
                    self.unauthentic += 1
                    continue
                self.receive(opened, link, now, wall)
            if honest is not None:
                self._space_watch.measure(honest, self._world.now, now, wall)
            effects = self.behaviour.settle(now, wall)
            if honest is not None:
                self._world.rules.see_turn(honest, effects)
                _check_senders(honest.core, effects)
            self._look_inside()
        except TurnLost:
            self.crash()
            return
        except Exception as error:  # noqa: BLE001 - the checker reports any failure of a correct replica
            self._stop(error)
            return
        self._perform(effects, 0)

    def receive(self, opened: Opened, link: Link, now: int, wall: int) -> None:
        """Give an authentic message to the process."""
        assert self.behaviour is not None
        self.behaviour.receive(opened, now, wall)
        if type(opened.message) in WATCHED and self.is_correct:
            self._world.see_signed(self.address, opened.message, opened.frame)

    def report(self) -> ReplicaReport | None:
        """Return the replica's status, or None if it is down."""
        return None if self.behaviour is None else self.behaviour.report()

    def describe(self) -> str:
        """Return a one-line status summary."""
        report = self.report()
        if report is None:
            return f"replica {self.address} is down"
        doubt = "" if self.is_correct else " (a traitor)"
        return (
            f"replica {self.address}{doubt}: {report.status}, view {report.view}, executed {report.last_executed}, "
            f"low watermark {report.low_watermark}, {report.waiting_requests} requests wait"
            f"{', needs a state transfer' if report.needs_state else ''}"
        )

    def _stop(self, error: Exception) -> None:
        """Stop the process after an exception in the core. For a correct replica, this is a violation."""
        self.behaviour = None
        self.has_failed = True
        if self.is_correct:
            self._judge.see_failure(self.address, error)

    def _look_inside(self) -> None:
        """Periodically check the core's invariants and table sizes."""
        self._turns += 1
        every = STATE_EVERY if isinstance(self.behaviour, CompiledReplica) else LOOK_EVERY
        if self._turns % every == 0 and isinstance(self.behaviour, Replica):
            self.behaviour.check_invariants()
            self._judge.check_bounds(self.address, self.behaviour.core)
            is_accused = self.is_correct and self.behaviour.core.checkpoints.forgotten
            require(not is_accused, "a correct replica does not take its disk for an old copy")

    def _set_alarm(self) -> None:
        deadline = self.behaviour.next_deadline() if self.behaviour is not None else None
        if deadline is None:
            return
        time = max(self.clock.time_of(deadline), self._world.now + 1)
        if self._alarm is None or time < self._alarm:
            self._alarm = time
            self._world.schedule(time, self._ring)

    def _ring(self) -> None:
        """Handle a timer expiry: schedule an event loop iteration, unless the deadline was postponed."""
        if self._alarm != self._world.now:
            return
        self._alarm = None
        if self.behaviour is None or self._turn_at is not None:
            return
        deadline = self.behaviour.next_deadline()
        if deadline is not None and deadline <= self.clock.monotonic(self._world.now):
            self._plan_turn()
        else:
            self._set_alarm()

    # Effects

    def _perform(self, effects: Sequence[Effect], first: int) -> None:
        """Perform effects. Any that follow a write wait for its sync (DISK-1)."""
        disk, performers = self.disk, self._performers
        for at in range(first, len(effects)):
            effect = effects[at]
            kind = type(effect)
            if kind is Persist and disk.is_full:
                self._befalls("full disk")
                self._held = Held(effects, at)
                return
            if self.crash_after is not None:
                if self.crash_after == 0:
                    self.crash(self.crash_kept)
                    return
                self.crash_after -= 1
            if kind is not Persist and disk.is_dirty and not self._sync(effects, at):
                return
            performers[kind](effect)
            if self.dies_writing and disk.is_dirty:
                self.crash(self.crash_kept)
                return
        if self.cpu_wait is not None:
            self.pause(self._world.now + self.cpu_wait())
        self._set_alarm()
        if self._inbox and self._turn_at is None:
            self._plan_turn()

    def _sync(self, effects: Sequence[Effect], at: int) -> bool:
        """Start a sync before the effect at index *at*. Return whether it finished at once."""
        duration = self.disk.next_sync()
        if duration == 0:
            self._end_sync()
            return True
        self._world.count("slow sync")
        self._held = held = Held(effects, at)
        self._world.schedule(self._world.now + duration, lambda: self._go_on(held))
        return False

    def _end_sync(self) -> None:
        for record in self.disk.sync():
            self._judge.see_persisted(self.address, record)
            if isinstance(record, StableRecord) and self.service.tree is not None:
                self.service.tree.stabilise(record.sequence_number)
            if record == RecoveryRecord(True):
                self.has_lost_votes = False
                self._befalls("recovery")

    def _go_on(self, held: Held) -> None:
        """Resume the effects that waited for the disk, unless the process has crashed."""
        if self._held is not held:
            return
        if self._paused_until > self._world.now:
            self._world.schedule(self._paused_until, lambda: self._go_on(held))
            return
        effect, self._held = held.effects[held.first], None
        if type(effect) is Persist:
            self._perform(held.effects, held.first)
            return
        self._end_sync()
        self._performers[type(effect)](effect)
        self._perform(held.effects, held.first + 1)

    def _broadcast(self, effect: Broadcast) -> None:
        if self.is_correct:
            self._judge.see_sent(self.address, effect.message)
            if type(effect.message) in WATCHED:
                self._world.see_signed(self.address, effect.message, effect.frame)
        for peer in self._world.peers_of(self.address):
            self._world.transmit(self.address, peer, effect.frame)

    def _send(self, effect: Send) -> None:
        if self.is_correct:
            self._judge.see_sent(self.address, effect.message)
        self._world.transmit(self.address, effect.receiver, effect.frame)

    def _send_reply(self, effect: SendReply) -> None:
        if isinstance(self.behaviour, Replica):
            self.service.tell_oldest(self.behaviour.last_executed)
            self._judge.see_sent(self.address, effect.message)
        for client in self._world.processes_of(effect.message.client):
            self._world.transmit(self.address, client, effect.frame)

    def _persist(self, effect: Persist) -> None:
        if self.is_correct:
            self.disk.write(effect.record)
            if isinstance(effect.record, BatchRecord):
                self._judge.batches[effect.record.digest] = effect.record.batch

    def _trace(self, effect: Trace) -> None:
        if self.is_correct:
            if effect.event == "executed":
                self.service.tell(effect.details["sequence_number"])  # type: ignore[arg-type]
            elif effect.event == "tentative-undone" and effect.details["batches"] != 1:
                self._world.count("chain undone")
            self._judge.hear(self.address, effect.event, effect.details)
        self._world.tell_event(self.address, effect)


def _check_senders(core: Core, effects: Sequence[Effect]) -> None:
    """A real peer would refuse a message that its sender may not send, and count that against it."""
    for effect in effects:
        if type(effect) is Send or type(effect) is Broadcast:
            is_allowed = may_send(core.replica_id, core.auth.public_key, effect.message)
            require(is_allowed, "a replica passes on only what `MESSAGE_KINDS` calls forwardable")
