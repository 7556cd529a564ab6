"""A group of real replicas joined by a perfect wire, for tests of the rules. Time moves only when a test says so."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Iterable, Mapping
from hashlib import sha256
from itertools import count

from msgspec.structs import replace

from quorate.auth.authenticator import ClientAuthenticator, ReplicaAuthenticator
from quorate.auth.keys import KeyPair
from quorate.config import ClientEntry, ClusterConfiguration, Member, Settings
from quorate.core.context import Core
from quorate.core.effects import Broadcast, Effect, Persist, Restart, Send, SendReply, Trace
from quorate.core.ports import Context, Entropy
from quorate.core.replica import Replica
from quorate.errors import AuthenticationFailed
from quorate.lab.sim.frozen_state import state_of
from quorate.messages.protocol import BackupPieces, Message, Reply, Request
from quorate.messages.reads import Read, ReadReply
from quorate.messages.records import Record, StableRecord
from quorate.messages.tree import Path
from quorate.native.replica import CompiledReplica
from quorate.persistence.memory import MemoryJournal
from quorate.services.counter import CounterService

Filter = Callable[[int, int, Message], bool]
"""Whether a message of a sender reaches a receiver."""
NATIVE_TURNS = 997
"""The invariants of a replica with the native core are checked after so many turns."""


def key_pair(number: int) -> KeyPair:
    """A key pair that depends on nothing but its number."""
    return KeyPair(bytes([number]) * 32)


def configuration_of(replica_count: int, settings: Settings | None = None) -> ClusterConfiguration:
    """A cluster of *replica_count* replicas and two clients."""
    return ClusterConfiguration(
        cluster_id="11" * 16,
        incarnation="22" * 16,
        service="counter",
        replicas=tuple(
            Member("127.0.0.1", 7000 + number, key_pair(number + 1).public_key.hex()) for number in range(replica_count)
        ),
        clients=tuple(
            ClientEntry(f"client-{number}", key_pair(200 + number).public_key.hex(), administrator=number == 0)
            for number in range(2)
        ),
        settings=settings or Settings(),
    )


def drawn() -> Entropy:
    """Bytes that are another time others, and depend on nothing else."""
    drawings = count()
    return lambda size: sha256(b"%d" % next(drawings)).digest()[:size]


def total_of(service: CounterService) -> int:
    """What the counter stands at."""
    return int(service.execute(b"get", Context(b"", 0, b"", 0)))


class KeptCounter(CounterService):
    """A counter whose checkpoints a restart can begin from, as a durable service's can."""

    def __init__(self, kept: dict[int, int]) -> None:
        super().__init__()
        self._kept = kept

    def checkpoint(self, sequence_number: int) -> bytes:
        """Freeze the state, and keep it."""
        self._kept[sequence_number] = total_of(self)
        return super().checkpoint(sequence_number)

    def install(self, sequence_number: int, leaves: Mapping[Path, bytes]) -> None:
        """Take over a fetched state, and keep it."""
        super().install(sequence_number, leaves)
        self._kept[sequence_number] = total_of(self)


class Group:
    """n replicas; what they send is delivered in order unless `reaches` says no. COMMITs wait for nothing, unless
    *holds_commits*: time does not pass by itself here."""

    def __init__(
        self,
        replica_count: int = 4,
        settings: Settings | None = None,
        has_entropy: bool = False,
        holds_commits: bool = False,
        rules: Callable[..., Replica] | None = None,
        service: Callable[[], CounterService] | None = None,
        state_format: int | None = None,
        service_name: str = "counter",
    ) -> None:
        settings = settings or Settings()
        delay = settings.commit_delay_ms if holds_commits else 0
        self.configuration = configuration_of(replica_count, replace(settings, commit_delay_ms=delay))
        self.configuration = replace(self.configuration, service=service_name)
        if state_format is not None:
            self.configuration = replace(self.configuration, state_format=state_format)
        self.entropy = drawn() if has_entropy else None
        self.authenticators = [
            ReplicaAuthenticator(number, key_pair(number + 1), self.configuration) for number in range(replica_count)
        ]
        self.kept: list[dict[int, int]] = [{} for _ in range(replica_count)]
        self.services: list[CounterService] = [service() if service else KeptCounter(kept) for kept in self.kept]
        self.replicas = [
            (rules or Replica)(
                number, self.configuration, self.services[number], self.authenticators[number], entropy=self.entropy
            )
            for number in range(replica_count)
        ]
        self.clients = [ClientAuthenticator(key_pair(200 + number), self.configuration) for number in range(2)]
        self.now = 1_000_000
        self.wall = 1_800_000_000_000_000
        self.wire: deque[tuple[int, int, bytes]] = deque()
        self.records: list[list[Record]] = [[] for _ in range(replica_count)]
        self.traces: list[list[Trace]] = [[] for _ in range(replica_count)]
        self.sent: list[tuple[int, Message]] = []
        self.replies: list[tuple[int, Reply]] = []
        self.reply_frames: list[bytes] = []
        self.pieces: list[tuple[int, BackupPieces, bytes]] = []
        self.answers: list[ReadReply] = []
        self.reaches: Filter = lambda sender, receiver, message: True
        self.stopped: set[int] = set()
        self.waits_for_quorum = False
        """Whether TIMER-12 and TIMER-13 hold. Most tests withhold messages to make timers ring at known times."""
        self.unauthentic = 0
        self.turns: Counter[int] = Counter()
        self.restarts: Counter[int] = Counter()

    def perform(self, sender: int, effects: list[Effect]) -> None:
        """Do what a replica wants done."""
        for effect in effects:
            match effect:
                case Persist(record):
                    self.records[sender].append(record)
                case Broadcast(message, frame):
                    self.sent.append((sender, message))
                    for receiver in range(len(self.replicas)):
                        if receiver != sender and self.reaches(sender, receiver, message):
                            self.wire.append((sender, receiver, frame))
                case Send(receiver, message, frame):
                    self.sent.append((sender, message))
                    if self.reaches(sender, receiver, message):
                        self.wire.append((sender, receiver, frame))
                case SendReply(BackupPieces() as message, frame):
                    self.pieces.append((sender, message, frame))
                case SendReply(ReadReply() as message, _):
                    self.answers.append(message)
                case SendReply(message, frame):
                    self.replies.append((sender, message))
                    self.reply_frames.append(frame)
                case Restart():
                    self.replace_process(sender, effect)
                case Trace():
                    self.traces[sender].append(effect)

    def receive(self, receiver: int, frame: bytes) -> None:
        """Hand a frame to one replica and let it draw its conclusions."""
        if receiver in self.stopped:
            return
        replica = self.replicas[receiver]
        try:
            opened = self.authenticators[receiver].open(frame)
        except AuthenticationFailed:
            # Only a refresh of session keys makes what an honest replica says unauthentic; else a test is wrong.
            if self.entropy is None:
                raise
            self.unauthentic += 1
            return
        replica.receive(opened, self.now, self.wall)
        self.settle(receiver)

    def settle(self, number: int) -> None:
        """Let one replica draw its conclusions now. A look at the invariants takes the log from the native core, which
        a running replica seldom does. So that core keeps it for several checkpoints."""
        replica = self.replicas[number]
        replica._core.timers.waits_for_quorum = self.waits_for_quorum
        self.perform(number, replica.settle(self.now, self.wall))
        self.turns[number] += 1
        replica = self.replicas[number]
        if not isinstance(replica, CompiledReplica) or self.turns[number] % NATIVE_TURNS == 0:
            replica.check_invariants()

    def core(self, number: int) -> Core:
        """The insides of one replica."""
        return self.replicas[number].core

    def say(
        self, sender: int, message: Message, *receivers: int, attachments: tuple[bytes, ...] = (), run: bool = True
    ) -> None:
        """A replica says something with its own keys, true or not, to the given others (all by default)."""
        for receiver in receivers or [number for number in range(len(self.replicas)) if number != sender]:
            self.receive(receiver, self.authenticators[sender].seal(message, attachments, receiver))
        if run:
            self.run()

    def refusal(self, receiver: int, sender: int, message: Message, attachments: tuple[bytes, ...] = ()) -> str:
        """Why a replica refuses a message. It must, and its state must be what it was."""
        core = self.core(receiver)
        opened = self.authenticators[receiver].open(self.authenticators[sender].seal(message, attachments, receiver))
        before = state_of(core)
        core.outbox.clear()
        self.replicas[receiver].receive(opened, self.now, self.wall)
        assert state_of(core) == before
        assert all(isinstance(effect, Trace) for effect in core.outbox)
        (reason,) = [effect.details["reason"] for effect in core.outbox if isinstance(effect, Trace)]
        assert isinstance(reason, str)
        return reason

    def restart(self, number: int, records: Iterable[Record] | None = None, lost_votes: bool = False) -> Replica:
        """The process dies and a new one starts from the records (all that were persisted, by default)."""
        if self.entropy is not None:  # session keys are in memory
            self.authenticators[number] = ReplicaAuthenticator(number, key_pair(number + 1), self.configuration)
        journal = MemoryJournal(self.records[number] if records is None else records)
        service = KeptCounter(self.kept[number])
        for record in journal.records():
            if isinstance(record, StableRecord):
                service.execute(b"add %d" % self.kept[number][record.sequence_number], Context(b"", 0, b"", 0))
        self.services[number] = service
        authenticator = self.authenticators[number]
        replica = Replica(
            number, self.configuration, service, authenticator, journal.records(), lost_votes, entropy=self.entropy
        )
        self.replicas[number] = replica
        self.stopped.discard(number)
        return replica

    def replace_process(self, number: int, effect: Restart) -> None:
        """GUARD-8: restart at once."""
        self.restarts[number] += 1
        self.restart(number).resume(effect, self.now, 0)

    def run(self) -> None:
        """Deliver until nothing is under way."""
        while self.wire:
            _, receiver, frame = self.wire.popleft()
            self.receive(receiver, frame)

    def advance(self, milliseconds: int) -> None:
        """Let time pass in small steps; replicas act when their deadlines come."""
        for _ in range(milliseconds // 10):
            self.now += 10_000
            self.wall += 10_000
            for number, replica in enumerate(self.replicas):
                if number in self.stopped:
                    continue
                deadline = replica.next_deadline()
                if deadline is not None and deadline <= self.now:
                    self.settle(number)
            self.run()

    def request(
        self, operations: tuple[bytes, ...], session: int, timestamp: int, client: int = 0, is_signed: bool = False
    ) -> bytes:
        """The sealed frame of a request; signed on demand, as when it is sent again (REQ-3)."""
        authenticator = self.clients[client]
        return authenticator.seal(Request(authenticator.client_id, session, timestamp, operations), is_signed)

    def read(self, *receivers: int, nonce: int = 1, operations: tuple[bytes, ...] = (b"get",), client: int = 0) -> None:
        """A client's READ arrives at the given replicas, at all of them by default."""
        authenticator = self.clients[client]
        self.submit(authenticator.seal_read(Read(authenticator.client_id, nonce, operations)), *receivers)

    def submit(self, frame: bytes, *receivers: int) -> None:
        """A client's frame arrives at the given replicas, at all of them by default."""
        for receiver in receivers or range(len(self.replicas)):
            self.receive(receiver, frame)
        self.run()

    def open_session(self, client: int = 0, timestamp: int = 1) -> int:
        """Open a session through the group and return its name."""
        self.submit(self.request((), 0, timestamp, client))
        results = {reply.results for _, reply in self.replies if reply.session == 0 and reply.timestamp == timestamp}
        assert len(results) == 1, results
        (result,) = results.pop()
        assert result is not None
        return int.from_bytes(result, "big")
