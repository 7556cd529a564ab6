"""The discrete-event simulator. A world is one run of a cluster and its clients, in one thread, on virtual time.

One heap holds all future events. One random generator, seeded from the plan, decides whatever the plan leaves open. A
run begins with a fault phase (safety). Then all faults heal except the Byzantine replicas (traitors), and all pending
work must finish (liveness).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable
from hashlib import blake2b
from heapq import heappop, heappush
from random import Random
from typing import Final, NamedTuple, Protocol

from msgspec.structs import replace

from quorate.auth.authenticator import ClientAuthenticator
from quorate.config import ClusterConfiguration
from quorate.core.effects import Trace
from quorate.core.guard import Skipping
from quorate.core.ports import Opened, Service
from quorate.core.quorum import quorums_of
from quorate.core.replica import Replica
from quorate.lab.adversary.liar import Liar
from quorate.lab.adversary.registry import make_liar, make_traitor
from quorate.lab.adversary.traitor import Conspiracy, Tools
from quorate.lab.sim.access import AccessChanges
from quorate.lab.sim.accusations import Accusations
from quorate.lab.sim.backups import Backups
from quorate.lab.sim.checkers import Judge, Verdict
from quorate.lab.sim.cluster import cluster_of
from quorate.lab.sim.defective_services import RaisingService
from quorate.lab.sim.disk import Disk
from quorate.lab.sim.emergencies import schedule_emergencies
from quorate.lab.sim.faults import FaultInjector, restart
from quorate.lab.sim.liveness import Pending, check_states, is_rot_hidden, look_for_end
from quorate.lab.sim.losses import Losses
from quorate.lab.sim.network import Network
from quorate.lab.sim.nodes import Behaviour, Link, Machine, ReplicaNode
from quorate.lab.sim.plan import (
    ClientPlan,
    ClockPlan,
    Plan,
    Turned,
)
from quorate.lab.sim.register import RegisterService
from quorate.lab.sim.rules import Rules, rules_named
from quorate.lab.sim.sample_operations import Samples, sampler_of
from quorate.lab.sim.service_judge import ServiceJudge
from quorate.lab.sim.signature_cache import CachingAuthenticator
from quorate.lab.sim.stored import open_on
from quorate.lab.sim.stuck_calls import StuckCalls
from quorate.lab.sim.takeovers import MovingAdversary
from quorate.lab.sim.timeliness import Timeliness
from quorate.lab.sim.trace import NoteKind
from quorate.lab.sim.workload import ClientNode, Operations, Source, name_of_client
from quorate.messages.protocol import Message
from quorate.messages.records import Record
from quorate.net.framing import frame_bytes_max_of
from quorate.services.emptying import emptied
from quorate.services.loading import load_service
from quorate.services.store import tree_of
from quorate.store.engine import MemoryEngine

CHECK_EVERY: Final = 50_000
"""Virtual time between checks for the end of the run."""
EVENTS_MAX: Final = 3_000_000
"""Event limit. No correct run reaches it, so exceeding it indicates a livelock."""
ANSWERS_AFTER_HEALING: Final = 2
"""Number of further requests that each client must complete after healing. All keep sending until the last is done."""


class Recorder(Protocol):
    """A consumer of the simulation's trace."""

    def deliver(self, time: int, sender: int, receiver: int, frame: bytes) -> None:
        """Record a delivered frame."""

    def note(self, time: int, node: int | None, text: str, kind: NoteKind | None = None) -> None:
        """Record a note about a node, or about the whole simulation."""

    def trace(self, time: int, node: int, effect: Trace) -> None:
        """Record a replica's trace event."""


class Outcome(NamedTuple):
    """The violations and statistics of a finished run."""

    verdicts: tuple[Verdict, ...]
    messages: int
    time: int
    views: int
    """The highest view that a correct replica was in."""
    executed: int
    """The highest sequence number that was executed."""
    completed: int
    """How many requests of correct clients were answered."""
    fingerprint: str
    """A hash of all deliveries, reproducible from the plan in any process."""
    refusals: dict[str, int]
    """Counts of the messages that correct replicas refused, by type and reason."""
    unauthentic: int
    happened: dict[str, int]
    """Counts of notable events, such as disk faults."""


Event = tuple[int, int, Callable[[], None] | None, int, int, bytes]
"""A heap entry: (time, serial, callback, sender, receiver, frame). Without a callback it is a delivery."""


class World:
    """One simulation run: the event queue, network, nodes and invariant checker."""

    waits_for_quorum = True
    """Whether the replicas' view-change timers wait for a quorum (TIMER-12, TIMER-13)."""

    def __init__(
        self, plan: Plan, recorder: Recorder | None = None, events_max: int = EVENTS_MAX, rules: Rules | None = None
    ) -> None:
        self.plan = plan
        self.rules = rules or rules_named(plan.rules, plan.seed, lambda other: self._with_rules(other).run())
        self._events_max = events_max
        self.now = 0
        self.messages = 0
        self.recorder = recorder
        self.when_sent: Callable[[int, int, bytes, list[int]], None] | None = None
        """Callback for each frame sent: (sender, receiver, frame, arrival times)."""
        self.quorums = quorums_of(plan.replicas)
        self._random = Random(plan.seed)
        self._peers = [[at for at in range(plan.replicas) if at != own] for own in range(plan.replicas)]
        self._heap: list[Event] = []
        self._serial = 0
        self._end: Pending | None = Pending(())
        self._fingerprint = blake2b(digest_size=16)
        self.happened: Counter[str] = Counter()
        """Counts of notable events, such as disk faults."""
        self._cluster = cluster_of(plan)
        self._frame_bytes_max = frame_bytes_max_of(self._cluster.configuration)
        self._liars = {traitor.replica: traitor.strategies for traitor in plan.traitors}
        self._conspiracy = Conspiracy(plan.eager_liars)
        self._sample = sampler_of(plan.service) if plan.service else None
        self._known_frames: dict[bytes, Opened] = {}
        self.judge = self._make_judge()
        self.accusations = Accusations()
        self.network = Network(plan.network, plan.replicas + len(plan.clients), self._random)
        self._stuck_calls = StuckCalls(self)
        self._losses = Losses()
        self.faults = FaultInjector(self, self._losses, self._random)
        self.replicas = [self._replica_node(replica) for replica in range(plan.replicas)]
        self.clients = [self._client_node(at) for at in range(len(plan.clients))]
        self._adversary = MovingAdversary(self, plan.takeovers, self.replicas, self.judge, self._conspiracy)
        self._links = [Link(at) for at in range(plan.replicas)] + [Link(None, node.public_key) for node in self.clients]
        self._addresses = {client.public_key: client.address for client in self.clients}

    def _with_rules(self, rules: Rules) -> World:
        return (type(self) if self.plan.changes else World)(self.plan, rules=rules)

    # Interface for nodes

    def schedule(self, time: int, action: Callable[[], None]) -> None:
        """Schedule *action* at virtual time *time*."""
        self._serial += 1
        heappush(self._heap, (time, self._serial, action, 0, 0, b""))

    def configuration_of(self, address: int) -> ClusterConfiguration:
        """Return the current configuration of the node at *address*."""
        return self._cluster.configuration

    def peers_of(self, replica: int) -> list[int]:
        """Return the ids of all replicas except *replica*."""
        return self._peers[replica]

    def transmit(self, sender: int, receiver: int, frame: bytes) -> None:
        """Give a frame to the network."""
        arrivals = self._arrivals(sender, receiver, frame)
        if self.when_sent is not None:
            self.when_sent(sender, receiver, frame, arrivals)
        for arrival in arrivals:
            self._serial += 1
            heappush(self._heap, (arrival, self._serial, None, sender, receiver, frame))

    def _arrivals(self, sender: int, receiver: int, frame: bytes) -> list[int]:
        if self._losses.faults and self._losses.takes(sender, receiver, frame):
            return []
        if len(frame) > self._frame_bytes_max:
            self.judge.see_too_large(sender, len(frame))  # a link drops it
            return []
        return self.network.arrivals(sender, receiver, self.now, len(frame))

    def connect(self, replica: int) -> None:
        """Connect a started replica to its running peers, if the network models connections."""
        for peer in self._peers[replica] if self.plan.network.lines else ():
            if self.replicas[peer].behaviour is not None:
                self.replicas[replica].greet(peer)
                self.replicas[peer].greet(replica)

    def processes_of(self, client: bytes) -> list[int]:
        """The addresses of the processes that have a client's key."""
        return [node.address for node in self.clients if node.public_key == client]

    def address_of(self, client: bytes) -> int | None:
        """The address of a client."""
        return self._addresses.get(client)

    def tell(self, node: int | None, text: str, kind: NoteKind | None = None) -> None:
        """Add a note to the trace."""
        if self.recorder is not None:
            self.recorder.note(self.now, node, text, kind)

    def tell_event(self, node: int, event: Trace) -> None:
        """Add a replica's event to the trace."""
        if self.recorder is not None:
            self.recorder.trace(self.now, node, event)

    def see_signed(self, node: int, message: Message, frame: bytes) -> None:
        """Check a signed message that a correct replica sent or received for evidence of misbehaviour."""
        self.accusations.see(self.configuration_of(node), message, frame)

    def count(self, trouble: str) -> None:
        """Increment the named event counter."""
        self.happened[trouble] += 1

    # The run

    def run(self) -> Outcome:
        """Run the simulation to completion."""
        backups = Backups(self.judge, self.replicas, self.configuration_of, Random(f"{self.plan.seed} backups"))
        self.judge.on_milestone = lambda kind: backups.offer(kind, self.now)
        self.begin()
        self.advance()
        self._stuck_calls.finish()
        if not self.judge.verdicts:
            self.judge.check_histories()
            check_states(self.replicas, self.judge)
            traitors = [node.authenticator.public_key.hex() for node in self.replicas if node.has_lied]
            self.accusations.check(self.judge, traitors)
        if not self.judge.verdicts:
            self.happened["backup"] = backups.check()
            self.happened["restore"] = int(backups.restore(self._service_to_restore))
        return self._outcome()

    def close(self) -> None:
        """Drop the references to the replica cores, so that they can be freed.

        Their services may refer back to this simulation, and the garbage collector cannot see a cycle through the
        native core.
        """
        for node in self.replicas:
            node.behaviour = None
        self._stuck_calls.close()

    def begin(self) -> None:
        """Start all processes, and schedule the plan's events."""
        self.start()
        for fault in self.plan.faults:
            self.faults.schedule(fault)
        AccessChanges(self, self.plan, self._cluster, self.replicas).ask()
        schedule_emergencies(self, self._cluster, self.judge)
        self._adversary.start()
        self.schedule(self.plan.safety, self._heal)

    def start(self) -> None:
        """Start all replicas and clients."""
        for node in self.replicas:
            node.start()
        for client in self.clients:
            client.start()

    def advance(self, until: int | None = None) -> None:
        """Process events up to and including time *until*, or to the end of the run."""
        heap, judge, update = self._heap, self.judge, self._fingerprint.update
        replica_count, recorder, events_max = self.plan.replicas, self.recorder, self._events_max
        while heap and self._end is not None and (until is None or heap[0][0] <= until):
            self.now, serial, action, sender, receiver, frame = heappop(heap)
            if action is not None:
                action()
            else:
                self.messages += 1
                update(b"%d %d %d " % (self.now, sender, receiver))
                update(frame)
                if recorder is not None:
                    recorder.deliver(self.now, sender, receiver, frame)
                if receiver < replica_count:
                    self.replicas[receiver].arrive(frame, self._links[sender])
                else:
                    self.clients[receiver - replica_count].arrive(frame)
            if judge.verdicts and self._is_over():
                return
            if serial > events_max:
                judge.accuse("quiet", f"more than {events_max} events: something goes round and round")
        self.now = self.now if until is None else until

    def note_delivery(self, sender: int, receiver: int, frame: bytes) -> None:
        """Count, fingerprint and record a delivery, for subclasses that deliver frames themselves."""
        self.messages += 1
        self._fingerprint.update(b"%d %d %d %b" % (self.now, sender, receiver, frame))
        if self.recorder is not None:
            self.recorder.deliver(self.now, sender, receiver, frame)

    def _what_is_missing(self) -> Pending | None:
        return look_for_end(self.replicas, self.clients, self.judge)

    def _is_over(self) -> bool:
        """Whether a violation ends the run."""
        return True

    def _heal(self) -> None:
        """End all faults except the traitors, and restart every replica that can run."""
        self.faults.is_healed = True
        self._adversary.rest()
        self.tell(None, "everything heals")
        self.network.heal()
        self._losses.faults.clear()
        for node in self.replicas:
            restart(node)
            node.disk.longest_sync = self.longest_sync(node.address)
            node.free_disk()
        for client in self.clients:
            client.start()
            client.go_on(ANSWERS_AFTER_HEALING)
        self._check()

    def _check(self) -> None:
        """Check whether the run is finished, and report a liveness violation if its time is up."""
        self._end = self._what_is_missing()
        is_hidden = any(map(is_rot_hidden, self.replicas))
        if not is_hidden and all(client.is_done for client in self.clients if client.is_correct):
            for client in self.clients:
                client.stop()
        if self._end is not None:
            if self.now >= self.plan.safety + self.plan.liveness:
                self.judge.accuse("liveness", self._end.describe())
            self.schedule(self.now + CHECK_EVERY, self._check)

    def _outcome(self) -> Outcome:
        correct = [node for node in self.replicas if node.is_correct]
        return Outcome(
            verdicts=tuple(self.judge.verdicts),
            messages=self.messages,
            time=self.now,
            views=self.judge.highest_view,
            executed=self.judge.last_executed,
            completed=sum(client.completed for client in self.clients if client.is_correct),
            fingerprint=self._fingerprint.hexdigest(),
            refusals=dict(self.judge.refusals),
            unauthentic=sum(node.unauthentic for node in correct),
            happened=dict(self.happened),
        )

    # Its nodes

    def _new_service(self) -> Service:
        service = load_service(self.plan.service) if self.plan.service else RegisterService()
        if hasattr(service, "on_timer_failure"):
            service.on_timer_failure = lambda title, error: None  # a result like any other, and no replica has a log
        return service

    def _service_to_restore(self) -> Service:
        service = self._new_service()
        if isinstance(service, RaisingService):
            service.has_transient_faults = False  # a restore would report them, and not retry
        return service

    def _make_judge(self) -> Judge:
        keys, plan, faults = self._cluster.client_keys, self.plan, self.quorums.faults
        replicas = set(range(plan.replicas)) - set(self._liars)
        clients = {keys[at].public_key for at, client in enumerate(plan.clients) if not client.strategies}
        if plan.service:
            calls_hooks = bool(plan.rooms or plan.skipped or plan.time_resets or plan.settings.multi_party)
            return ServiceJudge(plan.service, self._new_service, replicas, clients, faults, calls_hooks)
        judge = Judge(replicas, clients, faults)
        judge.timeliness = Timeliness(plan, judge.accuse)
        return judge

    def _replica_node(self, replica: int) -> ReplicaNode:
        plan = self.plan
        machine = Machine(
            self._new_service,
            plan.clocks[replica] if replica < len(plan.clocks) else ClockPlan(),
            plan.turns[replica] if replica < len(plan.turns) else 0,
            Disk(Random(f"{plan.seed} disk {replica}"), self.longest_sync(replica)),
        )
        known = CachingAuthenticator(self._cluster.authenticator(replica), self._known_frames)
        return ReplicaNode(self, self.judge, known, self._behave, machine, replica not in self._liars)

    def longest_sync(self, replica: int) -> int:
        """Return the longest time that a replica's disk takes to sync while it has no fault."""
        return self.plan.syncs[replica] if replica < len(self.plan.syncs) else 0

    def _behave(self, node: ReplicaNode, records: Iterable[Record], lost_votes: bool) -> Behaviour:
        """Create a replica's program: the real core, wrapped in strategies if it is a traitor."""
        configuration = self._cluster.configuration
        strategies = self._liars.get(node.address) or self._adversary.strategies.get(node.address)
        entropy = Random(f"{self.plan.seed} entropy {node.address} {node.incarnation}").randbytes
        # Session keys do not survive a restart.
        authenticator = CachingAuthenticator(self._cluster.authenticator(node.address), self._known_frames)
        node.authenticator = authenticator
        if strategies is None:
            replica = self.rules.start(configuration, node.service, authenticator, records, lost_votes, entropy)
            self._stuck_calls.attach(node, replica.core)
            replica.core.replay = node.replay(configuration.settings.window)
            return self._configured(replica)
        return make_traitor(strategies, self._tools(node), lambda: self._honest(node, entropy))

    def _honest(self, node: ReplicaNode, entropy: Callable[[int], bytes]) -> Replica:
        """Create the correct core that a traitor wraps. It starts from the disk, and persists nothing."""
        service, contents = self._new_service(), node.disk.read()
        if (tree := tree_of(service)) is not None:
            open_on(tree, MemoryEngine(node.disk.store.values), contents.records, Random(node.address))
        elif contents.state is not None:
            emptied(service).install(*contents.state)
        life = (node.address, self._cluster.configuration, service, node.authenticator, contents.records)
        return self._configured(Replica(*life, entropy=entropy))

    def _configured(self, replica: Replica) -> Replica:
        if self.plan.skipped:
            replica.core.guard.attempts = Skipping(dict.fromkeys(self.plan.skipped, True))
        replica.core.timers.waits_for_quorum = self.waits_for_quorum
        return replica

    def _tools(self, node: ReplicaNode) -> Tools:
        configuration = self._cluster.configuration
        return Tools(node.address, node.authenticator, configuration, self._random, self._conspiracy)

    def _client_node(self, at: int) -> ClientNode:
        plan = self.plan.clients[at]
        authenticator = ClientAuthenticator(self._cluster.client_keys[at], self._cluster.configuration)
        configuration = self._cluster.configuration
        liar = self._liar(plan.strategies, authenticator) if plan.strategies else None
        random = Random(f"{self.plan.seed} client {at}")
        source = self._source(at, plan, random)
        address = self.plan.replicas + at
        node = ClientNode(self, self.judge, address, authenticator, configuration, plan, random, source, liar)
        node.measures = bool(self.plan.network.lines)
        return node

    def _source(self, at: int, plan: ClientPlan, random: Random | None = None) -> Source:
        """Create a client's request generator."""
        random = random or Random(f"{self.plan.seed} liar {at}")
        if self._sample is None:
            return Operations(name_of_client(at), plan, random, Random(f"{self.plan.seed} sizes {at}"))
        return Samples(self._sample, plan, random, self._new_service().only_reads)

    def _liar(self, strategies: tuple[str, ...], authenticator: ClientAuthenticator) -> Liar:
        return make_liar(strategies, authenticator, self._cluster.configuration, self._random, self._conspiracy)

    def turn(self, fault: Turned) -> None:
        """Turn a node Byzantine. Its behaviour is no longer checked."""
        if fault.node >= self.plan.replicas:
            self._turn_client(fault.node - self.plan.replicas, fault.strategies)
            return
        node = self.replicas[fault.node]
        # If it is down, it lies when it starts again.
        self._liars[fault.node] = (*self._liars.get(fault.node, ()), *fault.strategies)
        node.is_correct = False
        self.judge.distrust(fault.node)
        if (present := node.behaviour) is not None:
            inside: list[Behaviour] = [present]
            entropy = Random(f"{self.plan.seed} entropy of traitor {node.address}").randbytes

            def honest() -> Behaviour:
                return inside.pop() if inside else self._honest(node, entropy)

            node.lie(make_traitor(fault.strategies, self._tools(node), honest))

    def _turn_client(self, at: int, strategies: tuple[str, ...]) -> None:
        client, plan = self.clients[at], replace(self.plan.clients[at], strategies=strategies)
        self.judge.distrust_client(client.public_key)
        client.lie(self._liar(strategies, client.authenticator), self._source(at, plan))
