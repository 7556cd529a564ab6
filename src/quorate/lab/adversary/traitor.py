"""A Byzantine replica (traitor): a correct replica wrapped in strategies that rewrite its inputs and outputs.

Incoming messages pass from the outermost strategy inwards, and effects pass outwards. Like the core, strategies are
pure: the time and the random generator are passed in.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Any, ClassVar, NamedTuple, Protocol, TypeVar

from quorate.auth.authenticator import ClientAuthenticator
from quorate.config import ClusterConfiguration
from quorate.core.effects import Broadcast, Effect, Move, Restart, Send
from quorate.core.ports import Authenticator, Opened
from quorate.core.quorum import primary_of, quorums_of
from quorate.messages.codec import Envelope, decode_envelope, encode_envelope
from quorate.messages.protocol import Message, ViewChange

if TYPE_CHECKING:
    from random import Random

T = TypeVar("T")

MAC_BYTES = 16
RIVALS_MAX = 1024
SIGNED_MAX = 512
VIEWS_MAX = 256


class Process(Protocol):
    """The interface shared by correct and Byzantine replicas."""

    def receive(self, opened: Opened, now: int, wall: int) -> None:
        """Handle one authenticated message."""

    def settle(self, now: int, wall: int) -> list[Effect]:
        """Return the effects to perform now, in order."""

    def next_deadline(self) -> int | None:
        """The latest moment at which `settle` has to be called again."""

    def report(self) -> Any:
        """Return the replica's status."""


MakeProcess = Callable[[], Process]
"""A factory that creates a correct replica with the Byzantine replica's keys and an empty disk."""


class Rivals(NamedTuple):
    """Conflicting digests for one view and sequence number: one sent to a quorum that includes the traitors, the other
    to the rest."""

    favoured: bytes
    other: bytes


class Conspiracy:
    """Keys and observations shared by a simulation's Byzantine replicas and clients."""

    def __init__(self, is_eager: bool = False) -> None:
        self.is_eager = is_eager
        """Whether strategies lie at once and at every occasion, for a person who has chosen the lie and watches it.
        Otherwise they draw when to hold back, which explores more runs."""
        self.authenticators: dict[int, Authenticator] = {}
        """The keys of the traitors, by replica."""
        self.stolen: dict[int, Authenticator] = {}
        """Session keys of replicas that are honest again. They were stolen while these replicas were traitors."""
        self.signed: list[tuple[Message, bytes]] = []
        """Signed messages seen from any replica, with their frames, kept for replay."""
        self.view_changes: dict[int, dict[int, tuple[ViewChange, bytes]]] = {}
        """VIEW-CHANGEs that traitors have signed in advance, by view and sender."""
        self.clients: dict[bytes, ClientAuthenticator] = {}
        """The keys of the lying clients, by public key."""
        self.rivals: dict[tuple[int, int], Rivals] = {}
        """The conflicting digests that the traitors proposed, by (view, sequence number)."""
        self.requests: list[bytes] = []
        """Frames of requests that a traitor has seen, for lying clients and for replays."""

    def holds_back(self, random: Random, chance: float) -> bool:
        """Draw whether a strategy lets an occasion to lie pass."""
        return random.random() < chance and not self.is_eager

    def lose(self, replica: int) -> None:
        """Record that the attacker no longer controls *replica*, and keep its old session keys as stolen."""
        self.stolen[replica] = self.authenticators.pop(replica)

    def remember_signed(self, message: Message, frame: bytes) -> None:
        """Store a signed message for replay. A full list keeps its oldest and its newest entries."""
        self.signed.append((message, frame))
        if len(self.signed) > SIGNED_MAX:
            del self.signed[SIGNED_MAX // 2]

    def remember_view_change(self, message: ViewChange, frame: bytes) -> None:
        """Store a VIEW-CHANGE that was signed in advance. Only the highest `VIEWS_MAX` views are kept."""
        self.view_changes.setdefault(message.view, {})[message.replica] = (message, frame)
        while len(self.view_changes) > VIEWS_MAX:
            del self.view_changes[min(self.view_changes)]

    def remember_request(self, frame: bytes) -> None:
        """Store a request's frame for replay. Only the latest 256 are kept."""
        self.requests.append(frame)
        del self.requests[:-256]

    def remember_rivals(self, view: int, sequence_number: int, rivals: Rivals) -> None:
        """Record an equivocation, to vote for it and to claim it in the view change."""
        self.rivals[view, sequence_number] = rivals
        while len(self.rivals) > RIVALS_MAX:
            del self.rivals[next(iter(self.rivals))]


class Tools:
    """The context of a traitor's strategies: keys, group size, random generator and accomplices."""

    def __init__(
        self,
        replica_id: int,
        authenticator: Authenticator,
        configuration: ClusterConfiguration,
        random: Random,
        conspiracy: Conspiracy,
    ) -> None:
        self.replica_id = replica_id
        self.authenticator = authenticator
        self.quorums = quorums_of(configuration.replica_count)
        self.settings = configuration.settings
        self.public_key = bytes.fromhex(configuration.replicas[replica_id].public_key)
        self.replica_keys = [bytes.fromhex(member.public_key) for member in configuration.replicas]
        self.random = random
        self.conspiracy = conspiracy
        self.peers = [peer for peer in range(self.quorums.replica_count) if peer != replica_id]
        conspiracy.authenticators[replica_id] = authenticator

    def choose(self, choices: Sequence[T], eager: T) -> T:
        """Draw one of the *choices*. An eager liar takes *eager*."""
        return eager if self.conspiracy.is_eager else self.random.choice(choices)

    def is_primary(self, view: int) -> bool:
        """Whether the traitor is the primary of *view*."""
        return primary_of(view, self.quorums.replica_count) == self.replica_id

    def broadcast(self, message: Message, attachments: tuple[bytes, ...] = ()) -> Broadcast:
        """Seal a message, and return the effect that broadcasts it."""
        return Broadcast(message, self.authenticator.seal(message, attachments))

    def send(self, receiver: int, message: Message, attachments: tuple[bytes, ...] = ()) -> Send:
        """Seal a message, and return the effect that sends it to one replica."""
        return Send(receiver, message, self.authenticator.seal(message, attachments, receiver))

    def instead(self, effect: Broadcast | Send, message: Message, attachments: tuple[bytes, ...] = ()) -> Effect:
        """Return an effect that sends *message* to the receivers of *effect*."""
        if isinstance(effect, Broadcast):
            return self.broadcast(message, attachments)
        return self.send(effect.receiver, message, attachments)

    def send_each(self, receivers: Iterable[int], message: Message, frame: bytes) -> list[Effect]:
        """Return effects that send one frame to each of *receivers*."""
        return [Send(receiver, message, frame) for receiver in receivers]

    def halves(self) -> tuple[list[int], list[int]]:
        """The other replicas, divided into two groups at random."""
        mixed = self.peers[:]
        self.random.shuffle(mixed)
        return mixed[: len(mixed) // 2], mixed[len(mixed) // 2 :]

    def digest(self) -> bytes:
        """Return a random digest."""
        return self.random.randbytes(32)

    def is_own(self, message: Message) -> bool:
        """Whether the traitor authored the message, rather than forwarding it."""
        return getattr(message, "replica", None) == self.replica_id


class Strategy:
    """Base class for the strategies of Byzantine replicas. Every hook defaults to changing nothing."""

    row: ClassVar[str]
    """The strategy's attack catalogue row, such as P2."""

    def __init__(self, tools: Tools) -> None:
        self.tools = tools

    def hears(self, opened: Opened, now: int) -> Opened | None:
        """Intercept an incoming message. Return the message to pass to the wrapped replica, or None to drop it."""
        return opened

    def says(self, effect: Effect, now: int) -> Sequence[Effect]:
        """Intercept an effect of the wrapped replica. Return the effects to perform instead."""
        return (effect,)

    def adds(self, now: int) -> Sequence[Effect]:
        """Return additional effects that the strategy originates."""
        return ()

    def next_deadline(self) -> int | None:
        """The latest moment at which `adds` has to be called again."""
        return None

    def wall(self, wall: int) -> int:
        """Return the wall clock time to show to the wrapped replica."""
        return wall


class Traitor:
    """A Byzantine replica: a correct one wrapped in strategies, with the same interface."""

    def __init__(self, inner: Process, strategies: Sequence[Strategy]) -> None:
        self._inner = inner
        self._strategies = strategies

    def receive(self, opened: Opened, now: int, wall: int) -> None:
        """Pass a message through all strategies to the wrapped replica."""
        for strategy in reversed(self._strategies):
            heard = strategy.hears(opened, now)
            if heard is None:
                return
            opened, wall = heard, strategy.wall(wall)
        self._inner.receive(opened, now, wall)

    def settle(self, now: int, wall: int) -> list[Effect]:
        """Return the wrapped replica's effects, rewritten by the strategies."""
        for strategy in self._strategies:
            wall = strategy.wall(wall)
        effects = self._inner.settle(now, wall)
        # Keep the reconfiguration effect, which is not a message. Without it the traitor would act as crashed.
        moves = [effects.pop()] if effects and isinstance(effects[-1], Move | Restart) else []
        for strategy in self._strategies:
            effects = [said for effect in effects for said in strategy.says(effect, now)]
            effects += strategy.adds(now)
        return [*effects, *moves]

    def next_deadline(self) -> int | None:
        """The earliest deadline of the honest replica and the strategies."""
        deadlines = [self._inner.next_deadline(), *(strategy.next_deadline() for strategy in self._strategies)]
        return min((deadline for deadline in deadlines if deadline is not None), default=None)

    def report(self) -> Any:
        """Return the wrapped replica's status."""
        return self._inner.report()


def attachments_of(frame: bytes) -> tuple[bytes, ...]:
    """Return a frame's attachments, such as the batch of a PRE-PREPARE."""
    return decode_envelope(frame).attachments


def spoil_macs(frame: bytes, receivers: Iterable[int]) -> bytes:
    """Corrupt the frame's MACs for *receivers*. A signed frame becomes invalid for everyone."""
    envelope = decode_envelope(frame)
    authentication = bytearray(envelope.authentication)
    for at in {receiver * MAC_BYTES % max(1, len(authentication)) for receiver in receivers}:
        authentication[at] ^= 1
    return encode_envelope(Envelope(envelope.payload, bytes(authentication), envelope.attachments))
