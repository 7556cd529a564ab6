"""Simulations with membership and settings changes. The first client is the administrator.

A node keeps its address, while its replica id is its index in its current configuration. New replicas get addresses
after the clients'. Each frame also acts as a handshake: the node with the later configuration gives the other its
configuration chain. The frame is delivered regardless, since a Byzantine replica could forward it.

Each reconfiguration adds random faults to those of the plan: replicas crash just before or after persisting the new
configuration, and the primary pauses. Byzantine replicas withhold their NEW-CONFIGURATIONs, distribute genuine and
forged chains, and lie in handshakes with removed replicas. The attacker controls the network, so partitions do not stop
these attacks.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from random import Random
from typing import Final

from quorate.auth.authenticator import ClientAuthenticator
from quorate.auth.chain import Departure, follow, must_leave
from quorate.auth.keys import KeyPair
from quorate.auth.newcomer import authenticator_of
from quorate.client.changes import DesiredChange, all_steps, next_step
from quorate.config import ClusterConfiguration, Member
from quorate.core.effects import Move
from quorate.core.quorum import quorums_of
from quorate.core.reconfiguration import due_transition
from quorate.core.replica import Replica
from quorate.errors import MalformedMessage
from quorate.lab.adversary.registry import make_traitor
from quorate.lab.adversary.traitor import Tools
from quorate.lab.adversary.transitions import Forger
from quorate.lab.sim.access import ASK_AGAIN_EVERY, BETWEEN_CHANGES, FIRST_TIMESTAMP
from quorate.lab.sim.changes import NEWCOMERS_MAX, losing_votes, within_bounds
from quorate.lab.sim.changing_judge import ChangingJudge
from quorate.lab.sim.checkers import Judge
from quorate.lab.sim.cluster import key_pair
from quorate.lab.sim.disk import Disk
from quorate.lab.sim.faults import restart
from quorate.lab.sim.handshakes import dial
from quorate.lab.sim.liveness import Pending
from quorate.lab.sim.network import Network
from quorate.lab.sim.nodes import Behaviour, Link, Machine, ReplicaNode
from quorate.lab.sim.plan import ClockPlan, MemberChange, Plan
from quorate.lab.sim.rules import Rules
from quorate.lab.sim.signature_cache import CachingAuthenticator
from quorate.lab.sim.world import EVENTS_MAX, Recorder, World
from quorate.messages.access import ChangeMembers, encode_access
from quorate.messages.codec import decode, decode_envelope
from quorate.messages.members import encode_members
from quorate.messages.protocol import NewConfiguration, Request
from quorate.messages.records import Record
from quorate.net.framing import FRAME_BYTES_LIMIT
from quorate.net.handshake import Identity

DEATH_SHARE: Final = 0.15
"""Probability that a correct replica crashes just before persisting a configuration, and again just after."""
GREET_EVERY: Final = 100_000
_SIGNED_BYTES_MAX: Final = 160
"""Upper bound on the size of a NEW-CONFIGURATION frame."""


class ChangingWorld(World):
    """A simulation with membership or settings changes (`Plan.changes`)."""

    def __init__(
        self, plan: Plan, recorder: Recorder | None = None, events_max: int = EVENTS_MAX, rules: Rules | None = None
    ) -> None:
        self.configurations: dict[int, ClusterConfiguration] = {}
        """Each node's current configuration, by address."""
        self.honest: dict[int, Replica] = {}
        """Each node's protocol core, by address. A traitor may wrap it."""
        self._keys: dict[int, KeyPair] = {}
        self._opened: dict[int, dict[bytes, object]] = {}
        self._draws = Random(f"{plan.seed} border")
        super().__init__(plan, recorder, events_max, rules)
        self.latest = self._cluster.configuration
        self.network = Network(plan.network, plan.replicas + len(plan.clients) + NEWCOMERS_MAX, self._random)
        self._frame_bytes_max = FRAME_BYTES_LIMIT
        self._keys |= dict(enumerate((*self._cluster.replica_keys, *self._cluster.client_keys)))
        self.configurations |= dict.fromkeys(self._keys, self.latest)
        self._addresses = {key.public_key: address for address, key in self._keys.items()}
        self._nodes = {node.address: node for node in self.replicas}
        self._leavers: dict[int, Departure] = {}
        """Removed replicas that still serve the configuration chain, by address."""
        self._changes_left = list(plan.changes)
        self._ended_by: dict[int, MemberChange] = {}
        """The change that ends each configuration, by its number."""
        self._forgers: dict[int, Forger] = {}
        """The Byzantine replicas' builder of genuine and forged configuration transitions, by configuration number."""
        self._heirs: dict[int, tuple[str, ...]] = {}
        """Strategies of the newcomers that turn Byzantine once they vote, by address."""
        for node in self.replicas:
            node.when_moved = self._move

    def begin(self) -> None:
        """Start all processes, and ask for the first change."""
        super().begin()
        self._next_change()

    def close(self) -> None:
        """Release the replicas for garbage collection."""
        super().close()
        self.honest.clear()

    # Addresses and ids

    def configuration_of(self, address: int) -> ClusterConfiguration:
        """Return the current configuration of the node at *address*."""
        return self.configurations[address]

    def id_at(self, address: int) -> int:
        """The id of a node in its own configuration."""
        return self.configurations[address].id_of(self._keys[address].public_key)

    def address_in(self, configuration: ClusterConfiguration, replica_id: int) -> int:
        """Return the address of the node with this id in *configuration*."""
        return self._addresses[bytes.fromhex(configuration.replicas[replica_id].public_key)]

    def _members_of(self, configuration: ClusterConfiguration) -> list[int]:
        return [self.address_in(configuration, at) for at in range(configuration.replica_count)]

    def peers_of(self, replica: int) -> list[int]:
        """The ids of the other replicas."""
        return [at for at in range(self.configurations[replica].replica_count) if at != self.id_at(replica)]

    def processes_of(self, client: bytes) -> list[int]:
        """Return the client's address, complemented (`~`) so that it cannot be mistaken for a replica id."""
        return [] if (address := self._addresses.get(client)) is None else [~address]

    def connect(self, replica: int) -> None:
        """Do nothing: this network does not model connections."""

    def transmit(self, sender: int, receiver: int, frame: bytes) -> None:
        """Give a frame to the network. *receiver* is an id in the sender's configuration, or from `processes_of`."""
        configuration = self.configurations[sender]
        if receiver >= configuration.replica_count or self._is_withheld(sender, receiver, frame):
            return
        address = ~receiver if receiver < 0 else self.address_in(configuration, receiver)
        if address in self._liars and sender not in self._liars and _is_new_configuration(frame):
            self._collect_signature(sender, frame)
        link = Link(self.id_at(sender)) if self._is_member(sender) else Link(None, self._keys[sender].public_key)
        for arrival in self._arrivals(sender, address, frame):
            self.schedule(arrival, partial(self._deliver, sender, address, frame, configuration, link))

    def _is_member(self, address: int) -> bool:
        return self.id_at(address) < self.configurations[address].replica_count

    def _deliver(self, sender: int, receiver: int, frame: bytes, sent_in: ClusterConfiguration, link: Link) -> None:
        self.note_delivery(sender, receiver, frame)
        own = self.configurations[receiver]
        if own.number < sent_in.number and sender not in self._liars:
            self._hear_of(receiver, sent_in)
        elif own.number > sent_in.number and self._listens(receiver):
            self._hand_chain(receiver, sender)
        if receiver in self._nodes:
            is_linked = own.number == sent_in.number and self._is_member(receiver)
            self._nodes[receiver].arrive(frame, link if is_linked else Link(None, bytes(32)))
        else:
            self.clients[receiver - self.plan.replicas].arrive(frame)

    # The chain

    def _listens(self, address: int) -> bool:
        node = self._nodes.get(address)
        is_up = node is None or node.behaviour is not None or address in self._leavers
        return is_up and address not in self._liars

    def _connections(self, sender: int, receiver: int) -> list[int]:
        """Return the arrival times of a handshake started now; empty if it fails."""
        return self.network.arrivals(sender, receiver, self.now)

    def _hand_chain(self, sender: int, receiver: int) -> None:
        for arrival in self._connections(sender, receiver):
            self.schedule(arrival, partial(self._hear_of, receiver, self.configurations[sender]))

    def _hear_of(self, address: int, later: ClusterConfiguration) -> None:
        self._on_chain(address, later.chain)

    def _on_chain(self, address: int, chain: tuple[bytes, ...]) -> bool:
        """Deliver a configuration chain to a node. Return whether it moves to a later configuration."""
        own, node = self.configurations[address], self._nodes.get(address)
        if (node is not None and node.behaviour is None) or (latest := follow(own, chain)) is own:
            return False
        if node is None:
            self._client_follows(address, latest)
        else:
            self.honest[address].move(latest)
            node.wake()
        return True

    def _client_follows(self, address: int, configuration: ClusterConfiguration) -> None:
        if configuration.number > self.configurations[address].number:
            self.configurations[address] = configuration
            self.clients[address - self.plan.replicas].follow(configuration)

    def _move(self, node: ReplicaNode, effect: Move) -> None:
        """Move a node to the next configuration, as the runtime does."""
        address, configuration = node.address, effect.configuration
        if self._dies_at_border(node):
            return
        leaves = must_leave(self._keys[address].public_key, self.configurations[address], configuration)
        self.configurations[address] = configuration
        self.latest = max(self.latest, configuration, key=lambda one: one.number)
        self.tell(address, f"enters configuration {configuration.number}")
        self.count("configuration entered")
        self.judge.on_milestone("border")
        node.disk.results = None  # the window may have another size
        if leaves:
            self._leave(node)
        elif not self._dies_at_border(node):
            if address in self._heirs and self._is_member(address):
                self._liars[address], node.is_correct = self._heirs.pop(address), False
                self.judge.distrust(address)
            node.succeed(self._start(node, (), False, self.honest[address]))

    def _dies_at_border(self, node: ReplicaNode) -> bool:
        dies = node.is_correct and not self.faults.is_healed and self._draws.random() < DEATH_SHARE
        if dies:
            self.count("death at the border")
            node.crash()
            self.schedule(self.now + self._draws.choice((1, 5_000, 300_000)), partial(restart, node))
        return dies

    def _leave(self, node: ReplicaNode) -> None:
        node.crash()
        if node.is_correct:
            configuration = self.configurations[node.address]
            self._leavers[node.address] = Departure(configuration)
            self._inform(node.address)
        node.is_correct, node.has_failed = False, True

    def _inform(self, leaver: int) -> None:
        """Have a removed replica dial the members until it may destroy its key, as the runtime does."""
        departure = self._leavers[leaver]
        if departure.is_complete:
            del self._leavers[leaver]
            self.tell(leaver, "destroys its key")
            return
        for replica_id, member in enumerate(self._members_of(self.configurations[leaver])):
            if replica_id not in departure.informed:
                for arrival in [self.now] if member in self._liars else self._connections(leaver, member):
                    self.schedule(arrival, partial(self._dial, leaver, departure, replica_id))
        self.schedule(self.now + GREET_EVERY, partial(self._inform, leaver))

    def _dial(self, leaver: int, departure: Departure, replica_id: int) -> None:
        configuration = self.configurations[leaver]
        member = self.address_in(configuration, replica_id)
        if member in self._liars:
            claimed = self._forger_of(configuration).invent() if self._draws.random() < 0.7 else configuration
            listener = Identity(self._keys[member], claimed)
            self.count("greeting of a traitor")
        elif self._listens(member):
            listener = Identity(
                self._keys[member], self.configurations[member], on_chain=partial(self._on_chain, member)
            )
        else:
            return
        dialer = Identity(self._keys[leaver], configuration, on_chain=departure.on_chain)
        if dial(dialer, listener):
            departure.informed.add(replica_id)

    # Traitors during reconfiguration

    def _forger_of(self, configuration: ClusterConfiguration) -> Forger:
        if configuration.number not in self._forgers:
            keys = [self._keys[at] for at in self._members_of(configuration) if at in self._liars or at in self._heirs]
            self._forgers[configuration.number] = Forger(configuration, keys, self._draws)
        return self._forgers[configuration.number]

    def _is_withheld(self, sender: int, receiver: int, frame: bytes) -> bool:
        if sender not in self._liars or not _is_new_configuration(frame):
            return False
        configuration = self.configurations[sender]
        signs_for = self._ended_by.get(configuration.number, MemberChange(0)).signs_for
        chosen = (self.plan.seed + configuration.number) % configuration.replica_count
        return signs_for == "nobody" or (signs_for == "one" and receiver != chosen)

    def _collect_signature(self, sender: int, frame: bytes) -> None:
        """Collect a correct replica's NEW-CONFIGURATION for the traitors, who build true and forged chains."""
        configuration = self.configurations[sender]
        forger = self._forger_of(configuration)
        if sender in forger.received or (transition := due_transition(self.honest[sender].core)) is None:
            return
        forger.received[sender] = frame
        target = self._draws.choice(list(self.configurations))
        self.schedule(self.now, partial(self._show_forgery, target, forger.forge(transition)))
        confidant = self._ended_by[configuration.number].confidant
        if confidant in self.configurations and (successor := forger.assemble(transition)) is not None:
            self.count("chain of a traitor")
            self.schedule(self.now, partial(self._hear_of, confidant, successor))

    def _show_forgery(self, address: int, forged: ClusterConfiguration) -> None:
        self.count("forged chain")
        if self._on_chain(address, forged.chain[-1:]):
            self.judge.accuse("chain", f"node {address} follows a forged transition to configuration {forged.number}")

    # Processes

    def _make_judge(self) -> Judge:
        keys, plan = self._cluster.client_keys, self.plan
        clients = {keys[at].public_key for at, client in enumerate(plan.clients) if not client.strategies}
        return ChangingJudge(self, set(range(plan.replicas)) - set(self._liars), clients)

    def _behave(self, node: ReplicaNode, records: Iterable[Record], lost_votes: bool) -> Behaviour:
        return self._start(node, records, lost_votes, None)

    def _start(
        self, node: ReplicaNode, records: Iterable[Record], lost: bool, predecessor: Replica | None
    ) -> Behaviour:
        address, configuration = node.address, self.configurations[node.address]
        entropy = Random(f"{self.plan.seed} entropy {address} {node.incarnation} {configuration.number}").randbytes
        known = self._opened.setdefault(configuration.number, {})
        node.authenticator = CachingAuthenticator(authenticator_of(self._keys[address], configuration), known)  # type: ignore[arg-type]
        strategies = self._liars.get(address)
        rules = self.rules if strategies is None else Rules(lambda replica: False)
        honest = rules.start(configuration, node.service, node.authenticator, records, lost, entropy, predecessor)
        self.honest[address] = honest
        self._stuck_calls.attach(node, honest.core, is_restart=predecessor is None)
        if strategies is None:
            honest.core.replay = node.replay(configuration.settings.window)
            return honest
        tools = Tools(self.id_at(address), node.authenticator, configuration, self._random, self._conspiracy)
        return make_traitor(strategies, tools, lambda: honest)

    def _newcomer(self) -> Member:
        address = len(self._keys)
        key = self._keys[address] = key_pair("newcomer", address)
        self._addresses[key.public_key], self.configurations[address] = address, self.latest
        machine = Machine(self._new_service, ClockPlan(), 0, Disk(Random(f"{self.plan.seed} disk {address}")))
        known = CachingAuthenticator(authenticator_of(key, self.latest), {})
        node = self._nodes[address] = ReplicaNode(self, self.judge, known, self._behave, machine, True)
        node.address, node.when_moved = address, self._move
        self.replicas.append(node)
        self.judge.trust(address)
        node.start()
        if self._draws.random() < 2 * DEATH_SHARE:
            self.schedule(self.now + self._draws.randrange(300_000), partial(self._dies_at_border, node))  # type: ignore[arg-type]
        return Member(f"newcomer-{address}", address, key.public_key.hex(), f"newcomer-{address}")

    # The administrator

    def _next_change(self) -> None:
        if self._changes_left:
            self.schedule(max(self.now, self._changes_left[0].at), lambda: self._ask(self._wish(self._changes_left[0])))

    def _faulty_keys(self) -> set[str]:
        return {self._keys[at].public_key.hex() for at in (*self._liars, *self._heirs, *losing_votes(self.plan))}

    def _working(self, wish: DesiredChange) -> list[str]:
        """Return the keys of the replicas to treat as working when planning a membership change.

        Faulty replicas that are to leave are omitted, so that they are removed first, before f decreases.
        """
        down = self._faulty_keys().intersection(wish.leaving)
        return [member.public_key for member in self.latest.replicas if member.public_key not in down]

    def _wish(self, change: MemberChange) -> DesiredChange:
        """Start the replicas that *change* adds, and return the membership change to request.

        If *change* has strategies, as many new replicas become Byzantine as every intermediate configuration tolerates.
        """
        latest, faulty = self.latest, self._faulty_keys()
        keys = [member.public_key for member in latest.replicas]
        count, leaving = within_bounds(change, len(keys), [at for at, key in enumerate(keys) if key in faulty])
        joining = tuple(self._newcomer() for _ in range(count))
        wish = DesiredChange(tuple(keys[at] for at in leaving), joining, (), change.settings)
        if joining and change.strategies:
            groups = [step.replicas for step in all_steps(latest, latest.settings, wish, self._working(wish))]
            room = min(
                quorums_of(len(group)).faults - sum(one.public_key in faulty for one in group) for group in groups
            )
            for heir in joining[: max(0, room)]:
                self._heirs[self._addresses[bytes.fromhex(heir.public_key)]] = change.strategies
        return wish

    def _ask(self, wish: DesiredChange, asked: tuple[int, bytes] = (-1, b"")) -> None:
        """Request each step of a membership change repeatedly, until some replica has entered its configuration."""
        latest = self.latest
        if asked[0] < latest.number:
            working = self._working(wish)
            if not self._changes_left[0].begins_in_view_0:
                self._draws.shuffle(working)
            if (step := next_step(latest, latest.settings, wish, working)) is None:
                del self._changes_left[0]
                self._next_change()
                return
            self._ended_by[latest.number] = self._changes_left[0]
            authenticator = ClientAuthenticator(self._cluster.client_keys[0], latest)
            timestamp = FIRST_TIMESTAMP + latest.number * BETWEEN_CHANGES
            request = Request(
                authenticator.client_id, 0, timestamp, (encode_access(ChangeMembers(encode_members(step))),)
            )
            asked = latest.number, authenticator.seal(request, True)
        for replica_id in range(latest.replica_count):
            self.transmit(self.plan.replicas, ~self.address_in(latest, replica_id), asked[1])
        self._pause_primary_at_border()
        self.schedule(self.now + ASK_AGAIN_EVERY // 4, partial(self._ask, wish, asked))

    def _pause_primary_at_border(self) -> None:
        for node in self.replicas if not self.faults.is_healed else ():
            core = self.honest[node.address].core if node.behaviour is not None and node.is_correct else None
            if core is not None and core.is_primary and core.log.border and self._draws.random() < 0.5:
                self.count("pause at the border")
                node.pause(self.now + 2_000 * core.settings.view_change_timeout_ms)

    # The end

    def _clean_up(self, members: set[int]) -> None:
        """Act as the operator after a change: give the new `cluster.toml` to clients that know too few *members*, and
        stop waiting for replicas that were replaced while unreachable."""
        for client in self.clients:
            known = set(self._members_of(self.configurations[client.address]))
            if len(known & members) <= quorums_of(self.latest.replica_count).faults:
                self._client_follows(client.address, self.latest)
        for node in self.replicas:
            if self._is_member(node.address) and node.address not in members:
                node.is_correct = False

    def _what_is_missing(self) -> Pending | None:
        members = set(self._members_of(self.latest))
        behind = [at for at in members - set(self._liars) if self.configurations[at].number < self.latest.number]
        if not behind:  # until then the old group may be needed, and giving up a leaver could exceed its f
            self._clean_up(members)
        missing = super()._what_is_missing()
        reasons = [f"{len(self._changes_left)} changes are not made"] if self._changes_left else []
        reasons += [f"node {address} is not in configuration {self.latest.number}" for address in sorted(behind)]
        staying = [at for at in self._leavers if self.configurations[at].number == self.latest.number]
        reasons += [f"node {address} has left, and still has its key" for address in staying]
        described = [node.describe() for node in self.replicas] if missing is None else missing.reasons
        return Pending((*reasons, *described)) if reasons else missing


def _is_new_configuration(frame: bytes) -> bool:
    try:
        return len(frame) <= _SIGNED_BYTES_MAX and isinstance(decode(decode_envelope(frame).payload), NewConfiguration)
    except MalformedMessage:
        return False


def world_of(plan: Plan, recorder: Recorder | None = None, events_max: int = EVENTS_MAX) -> World:
    """Create the right kind of `World` for a plan."""
    return (ChangingWorld if plan.changes else World)(plan, recorder, events_max)
