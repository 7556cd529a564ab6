"""Breadth-first search of the global state space, until no new state is left.

A global state consists of each correct replica's state. It determines the messages in flight: a replica's state records
what it has sent, sent messages never disappear, and Byzantine replicas can send anything at any time. If two correct
replicas are never primary within the bounds, states that differ only by swapping them count as one.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from math import inf
from time import monotonic
from typing import Final, NamedTuple

from quorate.lab.small_worlds.alphabet import Alphabet
from quorate.lab.small_worlds.behaviour import Behaviour, State, Transition
from quorate.lab.small_worlds.bounds import Bounds
from quorate.lab.small_worlds.properties import Verdict, conflict, deadlock
from quorate.lab.small_worlds.traitor import Repertoire

GlobalState = tuple[int, ...]
"""A global state: the state number of each correct replica."""


class Step(NamedTuple):
    """One transition of one correct replica."""

    replica: int
    transition: Transition


class Progress(NamedTuple):
    """A search's progress."""

    depth: int
    states: int
    frontier: int


class Limits(NamedTuple):
    """Limits at which an unfinished search stops."""

    depth: float = inf
    """Maximum number of transitions in a run."""
    states: float = inf


NO_LIMITS: Final = Limits()


class Report(NamedTuple):
    """The result and statistics of a search."""

    bounds: Bounds
    is_complete: bool
    """Whether every state within the bounds was explored."""
    depth: int
    """The deepest layer that was explored completely."""
    states: int
    """Number of global states found."""
    transitions: int
    layers: tuple[int, ...]
    """How many new states there are at each depth."""
    replica_states: int
    """Number of single-replica states, of which global states are composed."""
    messages: int
    """Number of distinct messages, including the traitors'."""
    core_steps: int
    """Number of steps executed by the real protocol core."""
    seconds: float
    verdict: Verdict | None
    place: GlobalState | None
    """The state in which a rule is broken."""


class World:
    """The model: the state graphs of all correct replicas, and the messages found so far."""

    def __init__(self, bounds: Bounds, use_symmetry: bool = True) -> None:
        bounds.check()
        self.bounds: Final = bounds
        self.alphabet: Final = Alphabet(bounds)
        self.repertoire: Final = Repertoire(bounds, self.alphabet)
        self.states: Final[list[State]] = []
        self.symmetric: Final = bounds.symmetric if use_symmetry else None
        self._verdicts: dict[tuple[int, int], Verdict | None] = {}
        self.behaviours: Final = self._behaviours()
        self.initial: Final[GlobalState] = tuple(behaviour.initial.number for behaviour in self.behaviours)

    def _behaviours(self) -> list[Behaviour]:
        """Create each correct replica's state graph. Two symmetric replicas share one, with their ids swapped."""
        behaviours: list[Behaviour] = []
        for replica in self.bounds.correct:
            if self.symmetric is not None and replica == self.symmetric[1]:
                behaviours.append(behaviours[-1])
            else:
                own = Behaviour(replica, self.bounds, self.alphabet, self.repertoire.bits, self.states)
                behaviours.append(own)
        return behaviours

    def steps(self, place: GlobalState) -> Iterator[tuple[int, Transition]]:
        """Yield the enabled transitions of a global state, each with its replica's position."""
        states = [self.states[number] for number in place]
        sent = 0
        for state in states:
            sent |= state.sent
        if self.symmetric is not None:
            exchange = self.alphabet.exchanged
            first, second, third = states
            sent = first.sent | second.sent | exchange(third.sent)
            exchanged = self.repertoire.under_way(exchange(first.sent) | exchange(second.sent) | third.sent)
        under_way = self.repertoire.under_way(sent)
        last = len(states) - 1
        for position, state in enumerate(states):
            there = exchanged if self.symmetric is not None and position == last else under_way
            for transition in self.behaviours[position].transitions(state, there):
                if transition.needs & there == transition.needs:
                    yield position, transition

    def after(self, place: GlobalState, position: int, target: int) -> GlobalState:
        """Return the global state after a transition, with symmetric replicas in canonical order."""
        changed = (*place[:position], target, *place[position + 1 :])
        if self.symmetric is not None and changed[-2] > changed[-1]:
            changed = (*changed[:-2], changed[-1], changed[-2])
        return changed

    def verdict(self, place: GlobalState) -> Verdict | None:
        """Return the property violation in a global state, or None."""
        for at, one in enumerate(place):
            for other in place[at:]:
                pair = (one, other)
                if pair not in self._verdicts:
                    self._verdicts[pair] = conflict(self.states[one], self.states[other])
                found = self._verdicts[pair]
                if found is not None:
                    return found
        return deadlock([self.states[number] for number in place])


class Search:
    """A breadth-first search of a model's state space."""

    def __init__(self, world: World, came_from: dict[GlobalState, tuple[GlobalState, Step]] | None = None) -> None:
        self._world = world
        self._came_from = came_from
        self._began = monotonic()
        self._seen = {world.initial}
        self._frontier = [world.initial]
        self._layers = [1]
        self._transitions = 0
        self._verdict = world.verdict(world.initial)
        self._place: GlobalState | None = None

    def run(self, limits: Limits, on_progress: Callable[[Progress], None]) -> Report:
        """Run until no state is left, a rule is broken, or a limit is reached."""
        while self._frontier and self._verdict is None and len(self._layers) - 1 < limits.depth:
            following: list[GlobalState] = []
            for place in self._frontier:
                self._expand(place, following)
                if self._verdict is not None or len(self._seen) > limits.states:
                    return self._report(is_complete=False)
            self._frontier = following
            if following:
                self._layers.append(len(following))
                on_progress(Progress(len(self._layers) - 1, len(self._seen), len(following)))
        return self._report(is_complete=not self._frontier and self._verdict is None)

    def _expand(self, place: GlobalState, following: list[GlobalState]) -> None:
        world, seen = self._world, self._seen
        for position, transition in world.steps(place):
            self._transitions += 1
            then = world.after(place, position, transition.target)
            if then in seen:
                continue
            seen.add(then)
            following.append(then)
            if self._came_from is not None:
                self._came_from[then] = (place, Step(world.bounds.correct[position], transition))
            self._verdict = world.verdict(then)
            if self._verdict is not None:
                self._place = then
                return

    def _report(self, is_complete: bool) -> Report:
        world = self._world
        return Report(
            bounds=world.bounds,
            is_complete=is_complete,
            depth=len(self._layers) - 1,
            states=len(self._seen),
            transitions=self._transitions,
            layers=tuple(self._layers),
            replica_states=len(world.states),
            messages=len(world.alphabet.letters),
            core_steps=sum(behaviour.steps for behaviour in dict.fromkeys(world.behaviours)),
            seconds=monotonic() - self._began,
            verdict=self._verdict,
            place=self._place,
        )


def search(
    world: World,
    limits: Limits = NO_LIMITS,
    on_progress: Callable[[Progress], None] = lambda progress: None,
    came_from: dict[GlobalState, tuple[GlobalState, Step]] | None = None,
) -> Report:
    """Explore the state space. *came_from*, if given, records the shortest path to each state."""
    return Search(world, came_from).run(limits, on_progress)
