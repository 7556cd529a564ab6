"""The state graph of a single replica within the bounds, discovered by running the core.

A transition is a *bundle*: up to three messages that are delivered one after the other. Only the last one changes the
replica's protocol state; the earlier ones count towards a quorum. No rule of the protocol is repeated here: states are
compared to see whether a delivery has changed anything. Every state is explored once, whatever the other replicas do
meanwhile.
"""

from __future__ import annotations

from itertools import pairwise
from typing import Any, Final, NamedTuple

from quorate.core.admission import accept_vote
from quorate.core.context import Core
from quorate.core.effects import Broadcast, Effect, Persist, Send, Trace
from quorate.core.new_view import Choice, compute_new_view
from quorate.core.ports import Opened
from quorate.core.quorum import primary_of
from quorate.core.replica import Replica
from quorate.core.state import Mode
from quorate.errors import InvariantViolation
from quorate.lab.small_worlds.alphabet import Alphabet, each
from quorate.lab.small_worlds.bounds import REPLICAS, Bounds
from quorate.lab.small_worlds.cluster import Disk, SymbolicAuthenticator, first_life, opened_of, replica_of, written
from quorate.lab.small_worlds.copying import copy_of, state_of
from quorate.lab.small_worlds.forgetting import forget, forget_restarts, let_time_pass, stop_clock
from quorate.messages.codec import decode, decode_envelope
from quorate.messages.protocol import Commit, NewView, Prepare, Status, ViewChange
from quorate.messages.records import Record, ViewRecord

BUNDLE: Final = 3
"""Maximum number of messages per transition. With four replicas, no step needs more than three from peers."""
TIME: Final = -1
"""Pseudo-message for a timer expiry in a transition."""
POWER_CUT: Final = -2
"""Pseudo-message for a power failure between two steps of the core, followed by a restart."""

BROKEN: Final = "broken"
"""The kind of `Fact` that records an invariant violation."""

NO_VIEW: Final = -1


class Fact(NamedTuple):
    """A protocol step that a replica has taken, such as preparing a digest or entering a view."""

    what: str
    view: int = NO_VIEW
    number: int = 0
    """The step's sequence number. When entering a view, that of the NEW-VIEW's checkpoint."""
    digest: bytes = b""
    chosen: tuple[tuple[int, bytes], ...] = ()
    """For a view entry, the NEW-VIEW's reproposals."""
    text: str = ""
    """For a replica that has stopped, the rule that was broken."""


class Transition(NamedTuple):
    """A state transition, enabled once all messages in *needs* have been sent."""

    needs: int
    target: int
    bundle: tuple[int, ...]
    cut: int | None = None
    """Number of the last step's effects performed before a power failure, or None if there is no failure."""


class State:
    """One replica's state, with the messages sent and facts established so far."""

    __slots__ = ("disk", "facts", "number", "offered", "replica", "sent", "transitions", "value", "view_change")

    def __init__(self, number: int, replica: Replica, value: object, sent: int, facts: frozenset[Fact]) -> None:
        self.number = number
        self.replica = replica
        self.value = value
        self.sent = sent
        self.facts = facts
        core = replica.core
        own = core.views.view_changes.get(core.replica_id) if core.mode is Mode.VIEW_CHANGE else None
        self.view_change = None if own is None else own[0]
        """The replica's own VIEW-CHANGE, during a view change."""
        self.disk: Disk = ()
        """The replica's persisted records, if power cuts are modelled."""
        self.offered = 0
        """Bitmask of messages already tried in this state."""
        self.transitions: list[Transition] = []

    @property
    def is_broken(self) -> bool:
        """Whether the replica has violated an invariant."""
        return any(fact.what == BROKEN for fact in self.facts)


class Behaviour:
    """The state graph of one replica, explored lazily."""

    def __init__(self, owner: int, bounds: Bounds, alphabet: Alphabet, at_will: int, states: list[State]) -> None:
        self.owner: Final = owner
        self.states = states
        """The list of states shared by all replicas, so a state's number also identifies its replica."""
        self.steps = 0
        self._bounds = bounds
        self._alphabet = alphabet
        self._at_will = at_will
        self._known: dict[object, State] = {}
        self._choices: dict[object, Choice | None] = {}
        self._claims: dict[object, int] = {}
        """Cache of `_told`: the DECIDED messages that the replica would send in each state."""
        first, disk = first_life(owner, bounds)
        self.initial = self._intern(self._reduced(first), state_of(first), 0, frozenset(), disk)

    def transitions(self, state: State, under_way: int) -> list[Transition]:
        """Return a state's transitions, including at least all those enabled by the messages *under_way*."""
        fresh = under_way & ~state.offered
        if fresh and not state.is_broken:
            self._offer(state, fresh)
        return state.transitions

    def _offer(self, state: State, fresh: int) -> None:
        if not state.offered:
            self._expire(state)
            if self._bounds.power_cuts:
                self._cut_power(state, (POWER_CUT,), [], None)
        state.offered |= fresh
        channels: dict[object, list[int]] = {}
        for at in each(state.offered):
            if self._can_matter(state.replica.core, at):
                channels.setdefault(self._alphabet.channel(at), []).append(at)
        for channel in channels.values():
            if not any(fresh >> at & 1 for at in channel):
                continue
            if self._bounds.is_reduced and self._alphabet.letters[channel[0]].label.kind is ViewChange:
                self._lead(state, channel, fresh)
            else:
                self._bundle(state, channel, fresh)

    def _can_matter(self, core: Core, at: int) -> bool:
        """Whether delivering a message now could reach a new state.

        A vote for another view is at best buffered, so it may as well arrive later. VIEW-CHANGEs only make a backup do
        what its timer can do at any time: their contents matter only to the new primary.
        """
        if not self._bounds.is_reduced:
            return True
        message = self._alphabet.letters[at].opened.message
        if isinstance(message, Prepare | Commit):
            return accept_vote(core, message) is None
        if isinstance(message, ViewChange):
            leads = primary_of(message.view, REPLICAS) == self.owner
            return leads and message.view == core.view and core.mode is Mode.VIEW_CHANGE
        return True

    def _expire(self, state: State) -> None:
        if state.replica.core.view + 1 < self._bounds.views:
            after = copy_of(state.replica)
            let_time_pass(after.core)
            self._conclude(state, after, None, (TIME,))

    def _bundle(self, state: State, channel: list[int], fresh: int) -> None:
        """Deliver growing sets of matching votes, one per sender, until the replica's state changes.

        The order of delivery matters only for the last vote. A full-size set is skipped unless it has a message from
        the bitmask *fresh*, since it was tried before.
        """
        counted: dict[frozenset[int], Replica] = {frozenset(): state.replica}
        size_max = BUNDLE if self._bounds.is_reduced else 1
        for size in range(1, size_max + 1):
            longer: dict[frozenset[int], Replica] = {}
            for members, replica in counted.items():
                for at in self._others(members, channel):
                    wider = members | {at}
                    if wider in longer or (size == size_max and not any(fresh >> member & 1 for member in wider)):
                        continue
                    after = copy_of(replica)
                    opened = self._alphabet.letters[at].opened
                    if not self._conclude(state, after, opened, (*sorted(members), at), goes_on=size < size_max):
                        longer[wider] = after
            counted = longer

    def _others(self, members: frozenset[int], channel: list[int]) -> list[int]:
        """Return the messages in *channel* from peers not yet represented in *members*."""
        letters = self._alphabet.letters
        senders = {letters[at].label.sender for at in members} | {self.owner}
        return [at for at in channel if letters[at].label.sender not in senders]

    def _lead(self, state: State, channel: list[int], fresh: int) -> None:
        """Explore the delivery of growing sets of VIEW-CHANGEs to a new primary, until it can send a NEW-VIEW.

        A traitor can send too many to try every set. So one is tried for each combination of correct replicas' messages
        and resulting choice, as computed by `compute_new_view`.
        """
        core = state.replica.core
        tried: set[tuple[int, Choice]] = set()
        counted: list[frozenset[int]] = [frozenset()]
        for _ in range(BUNDLE):
            longer: set[frozenset[int]] = set()
            for members in counted:
                for at in self._others(members, channel):
                    wider = members | {at}
                    choice = self._choice(core, wider)
                    if choice is None:
                        longer.add(wider)
                        continue
                    needs = sum(1 << member for member in wider) & ~self._at_will
                    if (needs, choice) not in tried and any(fresh >> member & 1 for member in wider):
                        tried.add((needs, choice))
                        self._deliver_all(state, (*sorted(members), at))
            counted = sorted(longer, key=sorted)

    def _choice(self, core: Core, members: frozenset[int]) -> Choice | None:
        """Return the NEW-VIEW decision, if any, from these VIEW-CHANGEs plus the replica's own."""
        letters = self._alphabet.letters
        own = [message for message, _ in core.views.view_changes.values()]
        if len(members) + len(own) < core.quorums.quorum:
            return None
        key = (members, *own)
        if key not in self._choices:
            others = [letters[at].opened.message for at in members]
            known = [*own, *(message for message in others if isinstance(message, ViewChange))]
            made = compute_new_view(known, core.quorums, core.log.window)
            self._choices[key] = made if isinstance(made, Choice) else None
        return self._choices[key]

    def _deliver_all(self, state: State, bundle: tuple[int, ...]) -> None:
        after = copy_of(state.replica)
        for at in bundle[:-1]:
            run(after, self._alphabet.letters[at].opened, self._bounds.wall_of(self.owner))
        self._conclude(state, after, self._alphabet.letters[bundle[-1]].opened, bundle)

    def _conclude(
        self, state: State, after: Replica, opened: Opened | None, bundle: tuple[int, ...], goes_on: bool = False
    ) -> bool:
        """Step *after*, a copy of the replica in *state*. If its state changes, record the transition and return True.

        With *goes_on*, an unchanged *after* stays usable for further deliveries. Otherwise it is consumed.
        """
        self.steps += 1
        sent, facts, disk = state.sent, state.facts, state.disk
        try:
            effects = run(after, opened, self._bounds.wall_of(self.owner))
        except InvariantViolation as violation:
            facts |= {Fact(BROKEN, text=str(violation))}
        else:
            sent |= self._sent_by(effects)
            facts |= facts_of(after.core, effects)
            if self._bounds.power_cuts:
                disk = written(disk, effects)
                for cut in cuts_in(effects):
                    self._cut_power(state, bundle, effects[:cut], cut, facts_of(after.core, effects[:cut]))
        is_silent = sent == state.sent and facts == state.facts
        reduced = self._reduced(copy_of(after) if goes_on and is_silent else after)
        value = state_of(reduced)
        if is_silent and value == state.value:
            return False
        self._add(state, bundle, self._intern(reduced, value, sent, facts, disk))
        return True

    def _cut_power(
        self,
        state: State,
        bundle: tuple[int, ...],
        done: list[Effect],
        cut: int | None,
        concluded: frozenset[Fact] = frozenset(),
    ) -> None:
        """Add the transition for a power cut after the effects *done*, followed by a restart from disk."""
        self.steps += 1
        disk = written(state.disk, done)
        after = replica_of(self.owner, self._bounds, disk)
        effects = run(after, None, self._bounds.wall_of(self.owner))
        sent = state.sent | self._sent_by([*done, *effects])
        facts = state.facts | concluded | facts_of(after.core, effects)
        target = self._intern(self._reduced(after), state_of(after), sent, facts, written(disk, effects))
        if target is not state:
            self._add(state, bundle, target, cut)

    def _reduced(self, replica: Replica) -> Replica:
        """Reduce a replica in place to the canonical form in which states are stored."""
        if self._bounds.is_reduced:
            if self._bounds.power_cuts:
                forget_restarts(replica.core)
            forget(replica.core)
        else:
            stop_clock(replica.core)
        return replica

    def _intern(self, reduced: Replica, value: object, sent: int, facts: frozenset[Fact], disk: Disk) -> State:
        """Return the canonical `State` for a reduced replica, creating it if new."""
        if reduced.core.last_executed > 0 and not any(fact.what == BROKEN for fact in facts):
            if value not in self._claims:
                self._claims[value] = self._told(reduced)
            sent |= self._claims[value]
        key = (value, sent, facts, frozenset(map(_without_frame, disk)))
        known = self._known.get(key)
        if known is None:
            known = self._known[key] = State(len(self.states), reduced, value, sent, facts)
            known.disk = disk
            self.states.append(known)
        return known

    def _told(self, replica: Replica) -> int:
        """Return the bitmask of the DECIDED messages with which *replica* would answer a lagging peer's STATUS.

        A STATUS changes no state, so the model treats them as already sent.
        """
        asker = next(peer for peer in range(REPLICAS) if peer != self.owner)
        told = 0
        for status in (
            Status(0, True, 0, 0, b"", 0, (), asker),
            Status(replica.core.view, False, 0, 0, b"", 0, (), asker),
        ):
            opened = opened_of(SymbolicAuthenticator(asker).seal(status))
            told |= self._sent_by(run(copy_of(replica), opened, self._bounds.wall_of(self.owner)))
        return told

    def _sent_by(self, effects: list[Effect]) -> int:
        bits = 0
        for effect in effects:
            if isinstance(effect, Broadcast | Send):
                bits |= self._alphabet.bits(opened_of(effect.frame))
        return bits & ~self._at_will

    def _add(self, state: State, bundle: tuple[int, ...], target: State, cut: int | None = None) -> None:
        needs = sum(1 << at for at in bundle if at >= 0) & ~self._at_will
        same = [entry for entry in state.transitions if entry.target == target.number]
        if any(entry.needs & needs == entry.needs for entry in same):
            return
        superseded = [entry for entry in same if entry.needs & needs == needs]
        state.transitions = [entry for entry in state.transitions if entry not in superseded]
        state.transitions.append(Transition(needs, target.number, bundle, cut))


def cuts_in(effects: list[Effect]) -> list[int]:
    """Return the indices in a turn's effects that lie between a send and the next write. A power cut anywhere else is
    equivalent to one before or after the turn, with some messages lost."""
    steps = [(at, effect) for at, effect in enumerate(effects) if not isinstance(effect, Trace)]
    pairs = pairwise(steps)
    return [at for (_, last), (at, effect) in pairs if isinstance(effect, Persist) and not isinstance(last, Persist)]


def _without_frame(record: Record) -> object:
    """Return a record's key for comparing states, which omits the frame of a view record.

    NEW-VIEWs with the same reproposals are equivalent, and the replica's state already holds those.
    """
    return (record.view, record.is_changing_view) if isinstance(record, ViewRecord) else record


def run(replica: Replica, opened: Opened | None, wall: int) -> list[Effect]:
    """Step a replica, delivering *opened* first unless it is None. Check its invariants, and return the effects."""
    if opened is not None:
        replica.receive(opened, 0, wall)
    effects = replica.settle(0, wall)
    replica.check_invariants()
    return effects


def facts_of(core: Core, effects: list[Effect]) -> frozenset[Fact]:
    """Extract the facts (prepared, committed and so on) from the trace events of one turn."""
    facts: set[Fact] = set()
    for effect in effects:
        if not isinstance(effect, Trace):
            continue
        details = effect.details
        match effect.event:
            case "prepared" | "committed":
                facts.add(_fact(effect.event, details, "view"))
            case "decided" | "executed":
                facts.add(_fact(effect.event, details, None))
            case "entered-view":
                new_view = decode(decode_envelope(core.views.new_view_frame).payload)
                assert isinstance(new_view, NewView)
                chosen = tuple((entry.sequence_number, entry.digest) for entry in new_view.chosen)
                facts.add(Fact("entered", core.view, new_view.checkpoint.sequence_number, chosen=chosen))
    return frozenset(facts)


def _fact(what: str, details: dict[str, Any], view: str | None) -> Fact:
    return Fact(what, NO_VIEW if view is None else details[view], details["sequence_number"], details["digest"])
