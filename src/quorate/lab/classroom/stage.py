"""The simulation behind a lesson, and its event log. Every message takes one millisecond.

So the phases of the protocol come in columns. A digest is called d1, d2 and so on, in the order of first appearance.
Two things happen all the time and are left out unless they are wanted: STATUS, and the requests with which clients open
their sessions.
"""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from quorate.config import Settings
from quorate.core.effects import Trace
from quorate.errors import MalformedMessage
from quorate.lab.classroom.picture import Picture
from quorate.lab.classroom.seen import MILLISECOND, Delivery, Loss, Note, Seen
from quorate.lab.sim.checkers import Judge
from quorate.lab.sim.plan import ClientPlan, NetworkPlan, Plan
from quorate.lab.sim.trace import DUPLICATE, PAPER_NAMES, NoteKind, describe, describe_details, name_of_node
from quorate.lab.sim.world import World
from quorate.messages.codec import decode, decode_batch, decode_envelope
from quorate.messages.digests import NULL_DIGEST
from quorate.messages.protocol import Commit, Message, Outcome, Prepare, PrePrepare, Reply, Request, Status

CLIENTS: Final = 3
SETTINGS: Final = Settings(
    request_authentication="mac",
    view_change_timeout_ms=50,
    view_change_timeout_max_ms=400,
    status_interval_ms=20,
    checkpoint_interval=8,
    slow_primary_factor=0,
)
"""Default settings of a lesson. Slow-primary detection is off, since it makes clients broadcast some requests."""
TEXTBOOK: Final = {"tentative_execution": False, "read_only_path": False}
"""Settings for textbook PBFT: no tentative execution, f + 1 matching replies suffice, and reads are ordered."""
CONSEQUENCES: Final = ("equal executions",)
"""Invariants whose violation follows from another violation. They are shown only if no other is reported."""
SHOWN: Final = ("view-change", "entered-view", "stable", "state-transfer", "state-fetched", "executed")
"""The trace events shown in a lesson."""


class StagedWorld(World):
    """A simulation that can drop chosen messages."""

    waits_for_quorum = False  # as in the paper, a replica that is cut off asks for the next view

    def __init__(self, plan: Plan, stage: Stage) -> None:
        self.losses: list[tuple[str, int, int]] = []
        """Pending one-off message losses, as (message type, sender, receiver). Each drops the next matching message."""
        self._stage = stage
        super().__init__(plan, stage)

    def break_into(self, replica: int, strategies: tuple[str, ...]) -> None:
        """Turn a replica Byzantine."""
        self.judge.distrust(replica)
        self._adversary.strategies[replica] = strategies
        self.replicas[replica].turn_traitor()

    def transmit(self, sender: int, receiver: int, frame: bytes) -> None:
        """Send a frame, unless the script asked to lose it. Hidden messages never match such a request."""
        kind = kind_of(frame)
        if (kind, sender, receiver) in self.losses and not self._stage.hides(frame):
            self.losses.remove((kind, sender, receiver))
            self._stage.lose(Loss(self.now, sender, receiver, kind, is_wanted=True))
            return
        lost = self.network.lost
        super().transmit(sender, receiver, frame)
        if self.network.lost > lost:
            self._stage.lose(Loss(self.now, sender, receiver, kind, is_wanted=False))

    def _make_judge(self) -> Judge:
        keys, faults = self._cluster.client_keys, self.quorums.faults
        return PatientJudge(set(range(self.plan.replicas)), {key.public_key for key in keys}, faults)


class PatientJudge(Judge):
    """A `Judge` that allows repeated operations, since a script may send the same one as two requests. Elsewhere
    operations are unique, and a second execution is a violation."""

    def is_said_once(self, client: bytes, operation: bytes) -> bool:
        """Return False: operations may repeat. A double execution shows in the register values instead."""
        return False


class Stage:
    """A lesson's simulation and event log. Satisfies `world.Recorder`."""

    def __init__(self, is_textbook: bool = False) -> None:
        self._is_textbook = is_textbook
        self.shows_status = False
        self.shows_sessions = False
        self.seen: list[Seen] = []
        """All events since the simulation began."""
        self.scene = 0
        """Index in `seen` of the first event after the lesson's set-up."""
        self.down: frozenset[int] = frozenset()
        """The replicas that are down when the lesson begins."""
        self.traitors: set[int] = set()
        self.cut: tuple[tuple[int, int], ...] = ()
        self.set_up()

    def set_up(self, replicas: int = 4, is_textbook: bool = False, **settings: object) -> None:
        """Reset to a new simulation, with *settings* overriding the defaults."""
        changes = {**(TEXTBOOK if is_textbook or self._is_textbook else {}), **settings}
        clients = (ClientPlan(0, queries=True),) * CLIENTS
        own = replace(SETTINGS, **changes)
        self.plan = Plan(0, "play", replicas, own, NetworkPlan(MILLISECOND, 1), clients)
        self.seen.clear()
        self.scene, self.down = 0, frozenset()
        self.traitors = set()
        self.cut = ()
        self._names: dict[bytes, str] = {NULL_DIGEST: "null"}
        self._openings: set[bytes] = set()
        self._world: StagedWorld | None = None

    def break_into(self, replica: int, strategies: tuple[str, ...]) -> None:
        """Turn a replica Byzantine, and log that."""
        world = self.world
        self.traitors.add(replica)
        seen = len(self.seen)
        world.break_into(replica, strategies)
        self.seen[seen:] = [Note(world.now, replica, f"is a traitor from now on: {', '.join(strategies)}")]

    @property
    def world(self) -> StagedWorld:
        """The simulation, started on first use."""
        if self._world is None:
            self._world = StagedWorld(self.plan, self)
            self._world.start()
            self.seen.clear()  # hide startup events
        return self._world

    @property
    def broken(self) -> list[str]:
        """Descriptions of the violated protocol rules. A violation halts the simulation."""
        verdicts = self._world.judge.verdicts if self._world is not None else []
        told = [verdict for verdict in verdicts if verdict.rule not in CONSEQUENCES] or verdicts
        return [f"BROKEN {verdict.rule}: {self._named(verdict.text)}" for verdict in told]

    def begin_scene(self) -> None:
        """Mark the end of the set-up and the start of the lesson."""
        self.scene = len(self.seen)
        self.down = frozenset(node.address for node in self.world.replicas if node.behaviour is None)

    def picture(self, heading: str) -> str:
        """The lesson as SVG."""
        drawn = self.seen[self.scene :]
        return Picture(drawn, self.plan.replicas, heading, traitors=self.traitors, down=self.down).draw()

    def run(self, milliseconds: int) -> None:
        """Advance virtual time."""
        self.world.advance(self.world.now + milliseconds * MILLISECOND)

    # What is seen

    def deliver(self, time: int, sender: int, receiver: int, frame: bytes) -> None:
        """Log a delivered frame, unless it is hidden."""
        message = message_of(frame)
        if message is None or self.hides(frame):
            return
        last = self.seen[-1] if self.seen else None
        if isinstance(last, Delivery) and last.is_same(time, sender, frame) and receiver not in last.receivers:
            last.receivers.append(receiver)
            return
        text = describe(message, self._digest)
        self.seen.append(Delivery(time, sender, [receiver], PAPER_NAMES[type(message)], text, frame))

    def hides(self, frame: bytes) -> bool:
        """Whether to hide a frame: STATUS or session setup, unless enabled."""
        message = message_of(frame)
        if isinstance(message, Status):
            return not self.shows_status
        return message is not None and self._opens_session(message, frame) and not self.shows_sessions

    def lose(self, loss: Loss) -> None:
        """Log a lost message."""
        if loss.kind != PAPER_NAMES[Status] or self.shows_status:
            self.seen.append(loss)

    def note(self, time: int, node: int | None, text: str, kind: NoteKind | None = None) -> None:
        """Log a note about a node, or about the whole simulation."""
        self.seen.append(Note(time, node, text, kind=kind))

    def trace(self, time: int, node: int, effect: Trace) -> None:
        """Log a replica's trace event, if it is in `SHOWN`."""
        if effect.event not in SHOWN:
            return
        if effect.event == "executed" and effect.details["digest"] in self._openings and not self.shows_sessions:
            self._tell_of_opening(time, effect)
            return
        details = {key: value for key, value in effect.details.items() if isinstance(value, int | str)}
        text = f"* {effect.event}: {describe_details(details)}{_remark(effect)}"
        digest = effect.details.get("digest")
        name = self._digest(digest) if isinstance(digest, bytes) else ""
        self.seen.append(Note(time, node, text, effect.event, name, details))

    def _digest(self, digest: bytes) -> str:
        return self._names.setdefault(digest, f"d{len(self._names)}")

    def _named(self, text: str) -> str:
        """Replace the digests in a violation's text with their display names."""
        for digest, name in self._names.items():
            text = text.replace(digest.hex()[:8], name)
        return text

    def _opens_session(self, message: Message, frame: bytes) -> bool:
        """Whether a message concerns only session-opening requests."""
        match message:
            case Request():
                return message.session == 0
            case Reply():
                return message.outcome == Outcome.SESSION_OPENED
            case PrePrepare():
                self._digest(message.digest)
                requests = [message_of(each) for body in decode_envelope(frame).attachments for each in _requests(body)]
                if requests and all(isinstance(each, Request) and each.session == 0 for each in requests):
                    self._openings.add(message.digest)
        return isinstance(message, PrePrepare | Prepare | Commit) and message.digest in self._openings

    def _tell_of_opening(self, time: int, effect: Trace) -> None:
        """Log a single line for a session opening, when the first replica executes it."""
        requests = effect.details["requests"]
        assert isinstance(requests, list)
        addresses = [self.world.address_of(client) for client, _, _, outcome in requests if outcome != DUPLICATE]
        clients = [name_of_node(each, self.plan.replicas) for each in addresses if each is not None]
        text = f"number {effect.details['sequence_number']} opens a session for {' and '.join(clients)}"
        if clients and not any(isinstance(seen, Note) and seen.text == text for seen in self.seen):
            self.note(time, None, text)


def _remark(effect: Trace) -> str:
    """Return a remark for an executed batch that was empty or held only duplicates."""
    requests = effect.details.get("requests")
    if effect.event != "executed" or not isinstance(requests, list):
        return ""
    if not requests:
        return f" ({'null' if effect.details['digest'] == NULL_DIGEST else 'no requests'}: nothing to do)"
    is_duplicate = all(outcome == DUPLICATE for _, _, _, outcome in requests)
    return " (a duplicate: not executed again)" if is_duplicate else ""


def _requests(body: bytes) -> tuple[bytes, ...]:
    try:
        return decode_batch(body).requests
    except MalformedMessage:
        return ()


def message_of(frame: bytes) -> Message | None:
    """Decode a frame's message, or return None if it is malformed."""
    try:
        return decode(decode_envelope(frame).payload)
    except MalformedMessage:
        return None


def kind_of(frame: bytes) -> str:
    """Return the PBFT paper's name for a frame's message type, or an empty string if the frame is malformed."""
    message = message_of(frame)
    return "" if message is None else PAPER_NAMES[type(message)]
