"""Groups the events reported by live replicas into episodes: one per sequence number or view change."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import takewhile
from typing import Final, NamedTuple

from quorate.core.quorum import Quorums
from quorate.lab.page.live_fates import key_of
from quorate.lab.page.live_history import SETTLED, WatchedReplica
from quorate.lab.run_file.lines import Line

EPISODE_LINES_MAX: Final = 1_500
MARGIN: Final = 50_000
"""Time before and after a view change that its episode includes, in microseconds."""
TOGETHER_MAX: Final = 3
"""Maximum number of consecutive view changes shown in one picture."""
MOVES: Final = ("view-change", "entered-view")


class Episode(NamedTuple):
    """The events of one sequence number in one view, or of one attempted view change."""

    moment: int
    """The time by which episodes are sorted, since they may overlap.

    It is when the first correct replica committed the sequence number or entered the view. For a view that has not
    begun, it is the time of the latest VIEW-CHANGE from a correct replica.
    """
    events: list[Line]
    is_complete: bool
    """Whether replicas have had time to report the whole episode."""
    is_urgent: bool = False
    """Whether this is a view change that completed, or that f + 1 correct replicas joined. These are shown first."""


class Episodes:
    """Groups reported events into episodes: one sequence number or view change each."""

    def __init__(
        self, events: Sequence[Line], places: Sequence[WatchedReplica], quorums: Quorums, settled: int
    ) -> None:
        self._events = events
        self._places = places
        self._quorums = quorums
        self._settled = settled

    def next_after(self, after: int) -> list[Episode]:
        """Pick what to show: the latest view changes, else the newest sequence number, else a lone VIEW-CHANGE."""
        changes = self._view_changes(after)[-TOGETHER_MAX:]
        if any(episode.is_urgent for episode in changes):
            return changes if changes[-1].is_complete else []
        numbers = self._numbers(after)
        if number := next((episode for episode in numbers if episode.is_complete), None):
            return [number]
        is_to_wait = any(self._numbers(after)) or not all(episode.is_complete for episode in changes)
        return [] if is_to_wait else changes

    def all_after(self, after: int) -> list[Episode]:
        """Return the episodes after the time *after* in order, stopping before the first that is not fully reported."""
        episodes = sorted([*self._view_changes(after), *self._numbers(after)], key=lambda episode: episode.moment)
        return list(takewhile(lambda episode: episode.is_complete, episodes))

    def _is_honest(self, event: Line) -> bool:
        return self._places[event["by"]].is_honest(event["t"])

    # ---------------------------------------------------------------------------------------------------- numbers

    def _numbers(self, after: int) -> Iterator[Episode]:
        """Yield the episodes of completed sequence numbers, highest first."""
        by_number: defaultdict[int, list[Line]] = defaultdict(list)
        for event in self._events:
            if (number := _slot_of(event)[1]) is not None:
                by_number[number].append(event)
        for number in sorted(by_number, reverse=True):
            if episode := self._life_of(number, by_number[number], after):
                yield episode

    def _life_of(self, number: int, events: list[Line], after: int) -> Episode | None:
        """Return a sequence number's episode in the view that decided it, or None. An earlier primary may have proposed
        that number too, even afterwards."""
        done = [event for event in events if event.get("e") in ("committed", "executed") and self._is_honest(event)]
        first = min(done, key=lambda event: event["t"], default=None)
        if first is None or first["t"] <= after:
            return None
        unobserved = {place.replica for place in self._places if place.history.has_at("unobserved", first["t"])}
        executors = {event["by"] for event in events if event.get("e") == "executed"}
        if len(executors | unobserved) < self._quorums.quorum:
            return None
        mine = [event for event in events if "view" not in first or _slot_of(event)[0] in (first["view"], None)]
        proposals = [
            event
            for event in mine
            if event.get("m") == "PRE-PREPARE" and (event["k"] == "msg" or event.get("as") in unobserved)
        ]
        followed = {request for event in proposals for request in event["r"] or ()}
        if not proposals or (followed and all(map(_opens_session, followed))):
            return None
        is_complete = max(event["t"] for event in mine) < self._settled
        if is_complete and not self._is_whole(number, mine, unobserved):
            return None
        return Episode(first["t"], [*mine, *self._requests_and_replies(proposals, followed)], is_complete)

    def _requests_and_replies(self, proposals: list[Line], requests: set[str]) -> Iterator[Line]:
        """Yield the replies to *requests*, and their arrivals at the senders of *proposals*."""
        proposers = {event["by"] for event in proposals if event["k"] == "msg"}
        for event in self._events:
            is_meant = event.get("m") == "REPLY" or (event.get("m") == "REQUEST" and event["by"] in proposers)
            if is_meant and event["r"][0] in requests:
                yield event

    def _is_whole(self, number: int, events: list[Line], unobserved: set[int]) -> bool:
        """Whether the replicas sampled a sequence number from start to finish. Otherwise the picture might lack a
        counted vote, or show a delivered one as lost."""
        first, last = min(event["t"] for event in events), max(event["t"] for event in events)
        if any(place.has_left_out(number, first, last + SETTLED) for place in self._places):
            return False
        sent = {key_of(event) for event in events if event["k"] == "msg"}
        unsent = {event.get("as") for event in events if event["k"] == "got" and key_of(event) not in sent}
        # A liar's frames need not be what it reports.
        return unsent <= unobserved or any(place.has_lied_by(last) for place in self._places)

    # ----------------------------------------------------------------------------------------------- view changes

    def _view_changes(self, after: int) -> list[Episode]:
        """Return an episode for each view that a correct replica requested or entered, whether or not it began."""
        by_view: defaultdict[int, list[Line]] = defaultdict(list)
        for event in self._events:
            if event.get("e") in MOVES:
                by_view[event["view"]].append(event)
        found: list[Episode] = []
        for steps in sorted(by_view.values(), key=self._moment_of):
            if self._moment_of(steps) > after:
                found.append(self._view_change(steps, found[-1].moment if found else after))
        return found

    def _moment_of(self, steps: list[Line]) -> int:
        """Return the time of a view change. Only correct replicas count: a faulty primary enters the view of its own
        NEW-VIEW even if all others refuse it."""
        honest = list(filter(self._is_honest, steps))
        entries = [step["t"] for step in honest if step["e"] == "entered-view"]
        moment: int = min(entries) if entries else max((step["t"] for step in honest), default=0)
        return moment

    def _view_change(self, steps: list[Line], after: int) -> Episode:
        moment, honest = self._moment_of(steps), list(filter(self._is_honest, steps))
        start, until = min(step["t"] for step in steps) - MARGIN, moment + MARGIN
        events = [event for event in self._events if start <= event["t"] <= until and is_of_view_change(event)]
        has_begun = any(step["e"] == "entered-view" for step in honest)
        is_urgent = has_begun or len({step["by"] for step in honest}) >= self._quorums.weak
        events = [*self._contested(after, moment), *events]
        return Episode(moment, events[:EPISODE_LINES_MAX], until < self._settled, is_urgent)

    def _contested(self, after: int, until: int) -> list[Line]:
        """Return the events of the last sequence number with conflicting proposals at honest replicas. A view change
        follows at once, so it gets no episode of its own. Its votes are still in flight when the first replica leaves
        the view, so events after *until* are included."""
        events = [event for event in self._events if after < event["t"] < until + SETTLED]
        digests: defaultdict[tuple[int, int], set[str]] = defaultdict(set)
        for event in events:
            is_taken = event["k"] == "got" and "refused" not in event and event["t"] < until
            if is_taken and event["m"] == "PRE-PREPARE" and self._is_honest(event):
                digests[event["v"], event["n"]].add(event["d"])
        slot = max((slot for slot in digests if len(digests[slot]) > 1), default=None)
        return [event for event in events if _slot_of(event) == slot] if slot else []


def _opens_session(request: str) -> bool:
    return request.split(".")[1:2] == ["0"]


def _slot_of(event: Line) -> tuple[int | None, int | None]:
    """Return the (view, sequence number) of a message or trace event. Either may be None."""
    return event.get("v", event.get("view")), event.get("n", event.get("sequence_number"))


def is_of_view_change(event: Line) -> bool:
    """Whether an event or a line of a run file is a message or a step of a view change."""
    is_step = event.get("e") in MOVES or event.get("type") in ("ViewChange", "NewView")
    return is_step or event.get("m") in ("VIEW-CHANGE", "NEW-VIEW")
