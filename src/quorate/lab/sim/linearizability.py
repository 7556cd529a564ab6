"""Linearizability checker for one register: Wing and Gong's search with Lowe's memoisation, as in Porcupine.

A history is linearizable if each call can be assigned an instant between its invocation and its response, so that the
calls in that order are a valid sequential run.

All invocations and responses are kept in one linked list, in time order. The depth-first search tries to linearize next
a call invoked before the first remaining response. It skips pairs of (linearized calls, value) already seen.

A call with an unknown outcome may have taken effect at any time after its invocation, or never. So it returns at the
end of time, and any result is valid.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from quorate.lab.sim.register import ABSENT, Value, apply_operation

END_OF_TIME: Final = 2**63 - 1


class Call(NamedTuple):
    """One request's operations on one register, executed atomically, and the results that the client saw."""

    client: str
    invoked: int
    returned: int
    """Completion time, or END_OF_TIME if unanswered."""
    operations: tuple[bytes, ...]
    results: tuple[bytes, ...] | None
    """The results, or None if unanswered."""


class _Event:
    """A call's invocation or response, in a circular list. An invocation links to its response."""

    __slots__ = ("call", "following", "index", "matching", "preceding")

    def __init__(self, index: int, call: Call) -> None:
        self.index = index
        self.call = call
        self.matching: _Event = self
        self.preceding: _Event = self
        self.following: _Event = self

    def append(self, last: _Event) -> _Event:
        """Append *last* to the list whose head is this node, and return *last*."""
        last.preceding, last.following = self.preceding, self
        self.preceding.following = last
        self.preceding = last
        return last

    def lift(self) -> None:
        """Unlink a call's invocation and response."""
        for event in (self, self.matching):
            event.preceding.following = event.following
            event.following.preceding = event.preceding

    def put_back(self) -> None:
        """Undo `lift`."""
        for event in (self.matching, self):
            event.preceding.following = event
            event.following.preceding = event


def is_linearizable(history: list[Call], start: Value = ABSENT) -> bool:
    """Whether the calls on one register are linearizable, if it has the value *start* first."""
    head = _linked(history)
    value, linearized = start, 0
    met = {(linearized, value)}
    taken: list[tuple[_Event, Value]] = []
    event = head.following
    while head.following is not head:
        if event.matching is event:  # a return: its call has to come before it, so step back
            if not taken:
                return False
            event, value = taken.pop()
            linearized ^= 1 << event.index
            event.put_back()
            event = event.following
            continue
        after = _outcome(value, event.call)
        if after is not None and (state := (linearized | 1 << event.index, after)) not in met:
            met.add(state)
            taken.append((event, value))
            linearized, value = state
            event.lift()
            event = head.following
        else:
            event = event.following
    return True


def unexplained_prefix(history: list[Call], start: Value = ABSENT) -> list[Call]:
    """Return the shortest non-linearizable prefix of a history, in response order, for diagnosis."""
    ordered = sorted(history, key=lambda call: call.returned)
    for length in range(1, len(ordered) + 1):
        horizon = ordered[length - 1].returned
        cut = [call if call.returned <= horizon else _forgotten(call) for call in ordered if call.invoked <= horizon]
        if not is_linearizable(cut, start):
            return cut
    return []


def _forgotten(call: Call) -> Call:
    return call._replace(returned=END_OF_TIME, results=None)


def _outcome(value: Value, call: Call) -> Value | None:
    """Return the register's value after *call*, or None if the observed results contradict *value*."""
    results: list[bytes] = []
    for operation in call.operations:
        value, result = apply_operation(value, operation)
        results.append(result)
    return value if call.results is None or call.results == tuple(results) else None


def _linked(history: list[Call]) -> _Event:
    """Link the events in time order. On a tie, invocations come first, so that the calls overlap."""
    events: list[tuple[int, int, int, _Event]] = []
    for index, call in enumerate(history):
        invocation, response = _Event(index, call), _Event(index, call)
        invocation.matching = response
        events.append((call.invoked, 0, index, invocation))
        events.append((call.returned, 1, index, response))
    head = _Event(-1, Call("", 0, 0, (), None))
    for *_, event in sorted(events, key=lambda entry: entry[:3]):
        head.append(event)
    return head
