"""Runs one Twins scenario on virtual time: a two-way partition in each phase, then a healed network.

A frame to a replica goes to each of its copies on the sender's side. Copies of one replica do not talk to each other,
since a replica sends nothing to itself.
"""

from __future__ import annotations

from collections.abc import Callable
from heapq import heappop, heappush
from random import Random
from typing import Final, NamedTuple

from quorate.core.context import Core
from quorate.core.effects import Broadcast, Effect, Send, SendReply, Trace
from quorate.core.quorum import quorums_of
from quorate.errors import InvariantViolation
from quorate.lab.sim.checkers import Verdict
from quorate.lab.sim.rules import Rules, RulesName, rules_named
from quorate.lab.twins.judge import Judge
from quorate.lab.twins.parties import CLIENTS, Client, Process, members_of
from quorate.lab.twins.scenario import Fate, Phase, Scenario, process_name, sides_name
from quorate.lab.twins.splits import WHOLE
from quorate.messages.protocol import Reply

HOP: Final = 1000
"""How long a message takes, in microseconds."""
FAR: Final = 1300
"""Message delay between processes about to be partitioned. It is longer, so each side hears its own messages first."""
CUT_AT: Final = (0, 1500, 2700, 3200)
"""Start time of a partition for each of `CUTS`, in microseconds after the requests. PRE-PREPAREs arrive at 1000 or
1300, PREPAREs from 2000 to 2600, and COMMITs from 3000 on.
"""
OPENING: Final = 8_000
"""How long the clients have to open their sessions."""
PHASE: Final = 200_000
"""How long a phase lasts: enough for two view changes with the longest time-out."""
RETRY: Final = 50_000
"""Interval between a client's retransmissions after healing."""
LIVENESS: Final = 5_000_000
"""Time limit for finishing all requests after healing."""
EVENTS_MAX: Final = 500_000

Write = Callable[[int, int, str, bytes], None]
"""Trace callback, taking the time, process, event and any received frame."""


class Outcome(NamedTuple):
    """The violations and statistics of a finished scenario."""

    verdicts: tuple[Verdict, ...]
    messages: int
    time: int
    healed_after: int
    """How long it took after healing until everything was answered and all replicas were up to date."""
    views: int
    executed: int
    completed: int
    quorum_phases: int
    """Number of phases in which a side had a quorum."""
    live_phases: int
    """Number of phases with a quorum in which a correct replica executed a batch."""
    stopped_copies: int
    """Number of twin processes that halted because the group's decision contradicted their own actions."""


def rules_of(scenario: Scenario, name: RulesName) -> Rules:
    """Return the named core factory for one run of a scenario."""
    return rules_named(name, scenario.seed or 0, lambda other: TwinsWorld(scenario, rules=other).run())


class TwinsWorld:
    """The simulation of one Twins scenario."""

    def __init__(self, scenario: Scenario, write: Write | None = None, rules: Rules | None = None) -> None:
        rules = rules or rules_of(scenario, "python")
        self.scenario = scenario
        self.now = 0
        self.messages = 0
        group = self._group = scenario.group
        members = members_of(group.replicas, scenario.authentication)
        self._quorums = quorums_of(group.replicas)
        self.judge = Judge(self._quorums, group.correct)
        self.processes = [Process(at, identity, members, rules) for at, identity in enumerate(group.identities)]
        self.clients = [Client("ab"[at], members.clients[at]) for at in range(CLIENTS)]
        self._by_identity = [
            [process.address for process in self.processes if process.identity == identity]
            for identity in range(group.replicas)
        ]
        self._correct = [process for process in self.processes if process.identity in group.correct]
        self._random = None if scenario.seed is None else Random(scenario.seed)
        self._split = self._coming = WHOLE
        self._fate = Fate.LOST
        self._held: list[tuple[int, int, bytes]] = []
        self._heap: list[tuple[int, int, int, int, bytes]] = []
        self._serial = 0
        self._write = write
        self._quorum_phases = self._live_phases = 0

    def run(self) -> Outcome:
        """Run the scenario: open sessions, apply each partition, heal the network, and check the outcome."""
        for process in self.processes:
            self._take_turn(process)
        self._submit(WHOLE)
        self._run_until(OPENING)
        for phase in self.scenario.phases:
            if not self.judge.verdicts:
                self._run_phase(phase)
        healed = self.now
        if not self.judge.verdicts:
            self._heal()
        if not self.judge.verdicts:
            self.judge.check_end({process.log for process in self._correct})
        return Outcome(
            tuple(self.judge.verdicts),
            self.messages,
            self.now,
            self.now - healed,
            self.judge.highest_view,
            self.judge.last_executed,
            sum(client.completed for client in self.clients),
            self._quorum_phases,
            self._live_phases,
            sum(process.has_stopped for process in self.processes if process not in self._correct),
        )

    # The phases

    def _run_phase(self, phase: Phase) -> None:
        self._coming = phase.split
        started = self.now
        if phase.cut:
            self._submit(phase.split)
            self._run_until(started + CUT_AT[phase.cut])
        self._note(f"phase: {sides_name(self._group, phase.split)}, what crosses is {phase.fate.value}")
        executed = self.judge.last_executed
        self._divide(phase.split, phase.fate)
        if not phase.cut:
            self._submit(phase.split)
        self._run_until(started + PHASE)
        self._look_inside()
        if any(self._group.has_quorum(side, self._quorums.quorum) for side in self._group.sides(phase.split)):
            self._quorum_phases += 1
            self._live_phases += self.judge.last_executed > executed

    def _look_inside(self) -> None:
        """Check the invariants of every running core."""
        for process in self.processes:
            if not process.has_stopped:
                try:
                    process.replica.check_invariants()
                except InvariantViolation as error:
                    self._stop(process, error)

    def _divide(self, split: int, fate: Fate) -> None:
        """Apply a partition, and deliver the held messages that no longer cross it."""
        self._split = self._coming = split
        self._fate = fate
        held, self._held = self._held, []
        for sender, receiver, frame in held:
            self._transmit(sender, receiver, frame)

    def _heal(self) -> None:
        """End the partition, and run until each client has completed one more request."""
        self._note("everything heals")
        self._divide(WHOLE, Fate.LOST)
        wanted = [client.completed + 1 + (client.request is not None) for client in self.clients]
        end = self.now + LIVENESS
        while self.now < end and not self.judge.verdicts:
            if all(client.completed >= enough for client, enough in zip(self.clients, wanted, strict=True)):
                if all(self._is_level(process.replica.core) for process in self._correct):
                    return
            else:
                self._submit(WHOLE)
            self._run_until(self.now + RETRY)
        if not self.judge.verdicts:
            self.judge.accuse("liveness", self._pending())

    def _is_level(self, core: Core) -> bool:
        """Whether a replica has caught up and has no tentative executions. A client may accept a tentative reply before
        anything commits."""
        return core.last_executed == self.judge.last_executed and not core.tentative

    def _pending(self) -> str:
        lines = [f"client {client.name} waits for {client.request}" for client in self.clients if client.request]
        lines += [str(process.replica.report()) for process in self.processes]
        return "\n    ".join(["not done in the time that is given:", *lines])

    def _submit(self, split: int) -> None:
        """Send each client's request to its side of the partition *split*, or to all processes if there is none."""
        sides = self._group.sides(split)
        for client, side in zip(self.clients, sides, strict=True):
            frame = client.frame_to_send()
            for receiver in side or sides[0]:
                self._push(self.now + self._delay(receiver, receiver), receiver, receiver, frame)

    # Events

    def _push(self, time: int, sender: int, receiver: int, frame: bytes) -> None:
        self._serial += 1
        heappush(self._heap, (time, self._serial, sender, receiver, frame))

    def _delay(self, sender: int, receiver: int) -> int:
        if self._random is not None:
            return HOP // 2 + self._random.randrange(HOP)
        return FAR if (self._coming >> sender ^ self._coming >> receiver) & 1 else HOP

    def _transmit(self, sender: int, receiver: int, frame: bytes) -> None:
        """Send a frame. It is held back or lost if the receiver is on the other side, now or when the frame arrives."""
        if (self._split >> sender ^ self._split >> receiver) & 1:
            self._keep(sender, receiver, frame)
        else:
            self._push(self.now + self._delay(sender, receiver), sender, receiver, frame)

    def _keep(self, sender: int, receiver: int, frame: bytes) -> None:
        if self._fate is Fate.LATE:
            self._held.append((sender, receiver, frame))

    def _run_until(self, end: int) -> None:
        """Process events until *end*. An empty frame in the heap stands for a process's turn or timer."""
        heap, processes = self._heap, self.processes
        while heap and heap[0][0] <= end and not self.judge.verdicts:
            self.now, serial, sender, receiver, frame = heappop(heap)
            process = processes[receiver]
            if frame:
                self._arrive(sender, process, frame)
            elif self.now in (process.turn_at, process.alarm):
                self._take_turn(process)
            if serial > EVENTS_MAX:
                self.judge.accuse("quiet", f"more than {EVENTS_MAX} events: something goes round and round")
        self.now = max(self.now, end)

    def _arrive(self, sender: int, process: Process, frame: bytes) -> None:
        if (self._split >> sender ^ self._split >> process.address) & 1:
            self._keep(sender, process.address, frame)
            return
        self.messages += 1
        if self._write is not None:
            self._write(self.now, process.address, f"from {process_name(self._group, sender)}", frame)
        process.inbox.append(frame)
        if process.turn_at != self.now:
            process.turn_at = self.now
            self._push(self.now, process.address, process.address, b"")

    def _take_turn(self, process: Process) -> None:
        """Handle everything that has arrived at this moment together, as the real event loop does."""
        process.turn_at = None
        if process.has_stopped:
            return
        try:
            effects = process.take_turn(self.now)
        except Exception as error:  # noqa: BLE001 - the checker reports any failure of a correct replica
            self._stop(process, error)
            return
        for effect in effects:
            self._perform(process, effect)
        deadline = process.replica.next_deadline()
        if deadline is not None and (process.alarm is None or process.alarm <= self.now or deadline < process.alarm):
            process.alarm = max(deadline, self.now + 1)
            self._push(process.alarm, process.address, process.address, b"")

    def _stop(self, process: Process, error: Exception) -> None:
        """Stop a process after an exception in the core. This is a violation unless it is a twin."""
        process.has_stopped = True
        self.judge.see_failure(process.identity, error)

    def _perform(self, process: Process, effect: Effect) -> None:
        match effect:
            case Broadcast(message, frame):
                self.judge.see_sent(process.identity, message)
                for identity, receivers in enumerate(self._by_identity):
                    if identity != process.identity:
                        for receiver in receivers:
                            self._transmit(process.address, receiver, frame)
            case Send(identity, message, frame):
                self.judge.see_sent(process.identity, message)
                for receiver in self._by_identity[identity]:
                    self._transmit(process.address, receiver, frame)
            case SendReply(reply, frame):
                self._hear_reply(reply.client, frame)
            case Trace(event, details):
                self.judge.hear(process.identity, event, details)
                if self._write is not None:
                    self._write(self.now, process.address, f"{event} {details}", b"")

    def _hear_reply(self, key: bytes, frame: bytes) -> None:
        """Deliver a reply to its client regardless of the partition, so that every acceptable result gets checked."""
        for client in self.clients:
            if client.authenticator.client_id == key:
                reply = client.authenticator.open(frame)
                assert isinstance(reply, Reply)
                content = self.judge.hear_reply(reply)
                asked = client.request
                is_answer = asked is not None and (asked.session, asked.timestamp) == (reply.session, reply.timestamp)
                if content is not None and is_answer:
                    client.believe(content)

    def _note(self, text: str) -> None:
        if self._write is not None:
            self._write(self.now, -1, text, b"")
