"""The stage: a small world in which every message takes a millisecond, and all that is seen of it.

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
"""Nobody measures how fast the primary is, since clients send some requests to all replicas for that."""
TEXTBOOK: Final = {"tentative_execution": False, "read_only_path": False}
"""The settings with which the protocol is the textbook's: a request is executed when it is committed, f + 1 equal
replies are enough, and what only reads is ordered like everything else."""
CONSEQUENCES: Final = ("equal executions",)
"""Rules that are broken along with others, and say less."""
SHOWN: Final = ("view-change", "entered-view", "stable", "state-transfer", "state-fetched", "executed")
"""What replicas trace that a reader wants to see."""


class StagedWorld(World):
    """A world in which single messages can be lost on purpose."""

    waits_for_quorum = False  # as in the paper, a replica that is cut off asks for the next view

    def __init__(self, plan: Plan, stage: Stage) -> None:
        self.losses: list[tuple[str, int, int]] = []
        """Single messages that are to be lost: a message type of the paper, the sender and the receiver. The next such
        message does not arrive."""
        self._stage = stage
        super().__init__(plan, stage)

    def break_into(self, replica: int, strategies: tuple[str, ...]) -> None:
        """From now on a replica lies."""
        self.judge.distrust(replica)
        self._adversary.strategies[replica] = strategies
        self.replicas[replica].turn_traitor()

    def transmit(self, sender: int, receiver: int, frame: bytes) -> None:
        """Give a frame to the network, unless it is to be lost. What nobody sees is not lost."""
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
    """In a play the same words may be said twice, and that is two requests. Everywhere else all operations differ, and
    one that is executed a second time is a mistake."""

    def is_said_once(self, client: bytes, operation: bytes) -> bool:
        """Nobody knows. Whether a request is executed once shows in the values of registers."""
        return False


class Stage:
    """Holds the world of one play, and what was seen. Satisfies `world.Recorder`."""

    def __init__(self, is_textbook: bool = False) -> None:
        self._is_textbook = is_textbook
        self.shows_status = False
        self.shows_sessions = False
        self.seen: list[Seen] = []
        """Everything since the world began."""
        self.scene = 0
        """Where the lesson begins in `seen`."""
        self.down: frozenset[int] = frozenset()
        """The replicas that are down when the lesson begins."""
        self.traitors: set[int] = set()
        self.cut: tuple[tuple[int, int], ...] = ()
        self.set_up()

    def set_up(self, replicas: int = 4, is_textbook: bool = False, **settings: object) -> None:
        """Begin with a new world, whose settings differ in these."""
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
        """From now on a replica lies."""
        world = self.world
        self.traitors.add(replica)
        seen = len(self.seen)
        world.break_into(replica, strategies)
        self.seen[seen:] = [Note(world.now, replica, f"is a traitor from now on: {', '.join(strategies)}")]

    @property
    def world(self) -> StagedWorld:
        """The world. It starts when it is first needed."""
        if self._world is None:
            self._world = StagedWorld(self.plan, self)
            self._world.start()
            self.seen.clear()  # that everybody starts is nothing new
        return self._world

    @property
    def broken(self) -> list[str]:
        """The rules of the protocol that were broken. The world stands still from then on."""
        verdicts = self._world.judge.verdicts if self._world is not None else []
        told = [verdict for verdict in verdicts if verdict.rule not in CONSEQUENCES] or verdicts
        return [f"BROKEN {verdict.rule}: {self._named(verdict.text)}" for verdict in told]

    def begin_scene(self) -> None:
        """The lesson begins here."""
        self.scene = len(self.seen)
        self.down = frozenset(node.address for node in self.world.replicas if node.behaviour is None)

    def picture(self, heading: str) -> str:
        """The lesson as SVG."""
        drawn = self.seen[self.scene :]
        return Picture(drawn, self.plan.replicas, heading, traitors=self.traitors, down=self.down).draw()

    def run(self, milliseconds: int) -> None:
        """Let time go by."""
        self.world.advance(self.world.now + milliseconds * MILLISECOND)

    # What is seen

    def deliver(self, time: int, sender: int, receiver: int, frame: bytes) -> None:
        """A frame has arrived."""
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
        """Whether a message is left out: STATUS, and what only opens sessions."""
        message = message_of(frame)
        if isinstance(message, Status):
            return not self.shows_status
        return message is not None and self._opens_session(message, frame) and not self.shows_sessions

    def lose(self, loss: Loss) -> None:
        """A message is lost."""
        if loss.kind != PAPER_NAMES[Status] or self.shows_status:
            self.seen.append(loss)

    def note(self, time: int, node: int | None, text: str, kind: NoteKind | None = None) -> None:
        """Something has happened to a node or to the whole world."""
        self.seen.append(Note(time, node, text, kind=kind))

    def trace(self, time: int, node: int, effect: Trace) -> None:
        """A replica has traced something."""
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
        """A text of the judge with the names that digests have here."""
        for digest, name in self._names.items():
            text = text.replace(digest.hex()[:8], name)
        return text

    def _opens_session(self, message: Message, frame: bytes) -> bool:
        """Whether a message belongs to requests that open sessions, and to no others."""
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
        """One line for all that opening a session takes, when the first replica has done it."""
        requests = effect.details["requests"]
        assert isinstance(requests, list)
        addresses = [self.world.address_of(client) for client, _, _, outcome in requests if outcome != DUPLICATE]
        clients = [name_of_node(each, self.plan.replicas) for each in addresses if each is not None]
        text = f"number {effect.details['sequence_number']} opens a session for {' and '.join(clients)}"
        if clients and not any(isinstance(seen, Note) and seen.text == text for seen in self.seen):
            self.note(time, None, text)


def _remark(effect: Trace) -> str:
    """What a number does not say about its execution."""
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
    """The message in a frame. None: there is none."""
    try:
        return decode(decode_envelope(frame).payload)
    except MalformedMessage:
        return None


def kind_of(frame: bytes) -> str:
    """The type of the message in a frame, as the paper calls it. Empty: there is none."""
    message = message_of(frame)
    return "" if message is None else PAPER_NAMES[type(message)]
