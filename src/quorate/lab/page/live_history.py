"""The history of each live replica's faults and views.

Both are recorded as *changes*: the run file lines `do`, `over` and `view`. The page and recordings start each episode
(one sequence number or view change) with the changes still in effect, so they need no earlier data.
"""

from __future__ import annotations

import math
from bisect import bisect_right
from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from typing import Final

from quorate.lab.attack.control import LabStatus
from quorate.lab.attack.sampler import BURST
from quorate.lab.run_file.lines import Line

CHANGES_MAX: Final = 100
STRIDES_MAX: Final = 1_000
SETTLED: Final = 300_000
"""Settling time in microseconds: a replica's report is complete up to this long before its last answer."""
SILENT: Final = ("kill", "pause", "unobserved")
"""The conditions in which a replica does not answer. An unobserved one runs without the control socket, which is no
fault but is tracked like one."""

Holding = dict[tuple[int, str], Line]
"""The fault and view changes in effect at some time, by (replica, fault kind or `view`)."""


@dataclass
class FaultInterval:
    """The period of a replica's fault. `since` and `until` are outer bounds, because replicas are only polled."""

    what: str
    since: int
    how: tuple[str, ...] = ()
    until: int | None = None

    def beginning(self, replica: int) -> Line:
        """Return the run file line for the start of this fault."""
        return {
            "k": "do",
            "t": self.since,
            "what": self.what,
            "who": replica,
            **({"how": self.how} if self.how else {}),
        }

    def narrow(self, events: Sequence[Line]) -> None:
        """Narrow the fault's interval to exclude times at which the replica's own events show it healthy."""
        if self.what in ("lie", "recover"):  # such a replica sends and hears as others do
            return
        signs = [event["t"] for event in events if self.what != "cut" or event["k"] == "got"]
        if self.until is None:
            self.since = max([self.since, *(t + 1 for t in signs)])
        self.keep_longest_gap(signs)

    def keep_longest_gap(self, signs: Sequence[int], known_until: int = 0) -> None:
        """Narrow the fault to the longest gap between *signs* of health. An ongoing one extends to *known_until*."""
        end = known_until if self.until is None else self.until
        if end >= self.since:
            times = sorted([self.since - 1, *(t for t in signs if self.since <= t <= end), end + 1])
            before, after = max(pairwise(times), key=lambda gap: gap[1] - gap[0])
            self.since = before + 1
            if self.until is not None:
                self.until = max(before + 1, after - 1)


class RunningMaximum:
    """The history of a non-decreasing number, such as the cluster's view, built from unordered reports."""

    def __init__(self, kept: int) -> None:
        self._kept = kept
        self._times: list[int] = []
        self._values: list[int] = []

    def note(self, moment: int, value: int) -> None:
        """Record that the number was at least *value* at *moment*."""
        if value > self.at(moment):
            first, last = bisect_right(self._times, moment), bisect_right(self._values, value)
            self._times[first:last], self._values[first:last] = [moment], [value]
            del self._times[: -self._kept], self._values[: -self._kept]

    def at(self, moment: float = math.inf) -> int:
        """Return the highest value known at *moment*."""
        known = bisect_right(self._times, moment)
        return self._values[known - 1] if known else 0


class History:
    """The last faults and views of one replica."""

    def __init__(self, replica: int) -> None:
        self.replica = replica
        self.troubles: dict[str, FaultInterval] = {}
        """The replica's current faults, by kind."""
        self._past: deque[FaultInterval] = deque(maxlen=CHANGES_MAX)
        self._views: deque[Line] = deque(maxlen=CHANGES_MAX)

    def note_troubles(
        self, found: Mapping[str, tuple[str, ...]], before: int, moment: int, events: Sequence[Line] = ()
    ) -> None:
        """Update the current faults to *found*, which maps each kind to its strategies. The replica last answered at
        *before*, and reported *events* since."""
        started = moment
        for what, trouble in list(self.troubles.items()):
            if found.get(what) != trouble.how:
                trouble.until = before if what in found else moment  # one lie may follow another
                trouble.narrow(events)
                self._past.append(self.troubles.pop(what))
                if what in SILENT:
                    started = trouble.until
        for what, how in found.items():
            if what not in self.troubles:
                since = started if what == "recover" else before or moment  # a process recovers from its start on
                self.troubles[what] = FaultInterval(what, since, how)
                self.troubles[what].narrow(events)

    def note_contacts(self, messages: Sequence[Line], known_until: int) -> None:
        """Narrow the recorded partitions: a delivered message shows that its link was up while it was in flight."""
        mine = [line for line in messages if line["at"] and self.replica in (line["from"], line["to"])]
        signs = [t for line in mine for t in (line["t"], *line["at"])]
        for trouble in (*self._past, *self.troubles.values()):
            if trouble.what == "cut":
                trouble.keep_longest_gap(signs, known_until)

    def note_view(self, moment: int, view: int, is_entered: bool, reason: str | None = None) -> None:
        """Record that the replica has entered *view*, or is waiting for it."""
        if not self._views or (self._views[-1]["view"], self._views[-1]["entered"]) != (view, is_entered):
            line = {"k": "view", "t": moment, "who": self.replica, "view": view, "entered": is_entered}
            self._views.append({**line, "reason": reason} if reason else line)

    def had(self, troubles: Sequence[str], since: int) -> bool:
        """Whether the replica had any of these faults at or after *since*."""
        known = (*self._past, *self.troubles.values())
        return any(each.what in troubles and (each.until is None or each.until > since) for each in known)

    def has_at(self, what: str, moment: int) -> bool:
        """Whether the replica had fault *what* at *moment*."""
        known = (each for each in (*self._past, *self.troubles.values()) if each.what == what)
        return any(each.since <= moment and (each.until is None or moment < each.until) for each in known)

    def holding(self) -> list[Line]:
        """Return the run file lines for the current faults and view."""
        faults = [trouble.beginning(self.replica) for trouble in self.troubles.values()]
        return [*faults, self._views[-1]] if self._views else faults

    def changes(self) -> Iterator[Line]:
        """Yield the run file lines for all recorded fault and view changes."""
        for trouble in (*self._past, *self.troubles.values()):
            yield trouble.beginning(self.replica)
            if trouble.until is not None:
                yield {"k": "over", "t": trouble.until, "what": trouble.what, "who": self.replica}
        yield from self._views


class WatchedReplica:
    """The watcher's state for one live replica."""

    def __init__(self, replica: int, folder: Path) -> None:
        self.replica = replica
        self.folder = folder
        self.after = 0
        self.heard_at = 0
        """When the replica last answered a poll."""
        self.told: LabStatus | None = None
        self.lied_since: int | None = None
        """Earliest time at which the replica's process may have turned Byzantine, or None if it has not."""
        self.history = History(replica)
        self.stride = 1
        """The sampling stride last requested from the replica."""
        self._strides: deque[tuple[int, int, int]] = deque(maxlen=STRIDES_MAX)
        """Periods in which the replica skipped sequence numbers: (start, end, stride)."""

    def note_strides(self, since: int, events: Sequence[Line]) -> None:
        """Record the sampling intervals that the replica used since its previous answer.

        During a burst of batches, the replica increases the interval by itself.
        """
        executed = [event["t"] for event in events if event.get("e") == "executed"]
        for times, begin in enumerate([since, *executed[BURST - 1 :]]):
            if (stride := self.stride * 4**times) > 1:
                self._strides.append((begin, self.heard_at, stride))

    def has_left_out(self, number: int, first: int, last: int) -> bool:
        """Whether sampling skipped this sequence number at any time between *first* and *last*."""
        return any(number % stride and begin <= last and first <= end for begin, end, stride in self._strides)

    def has(self, *troubles: str) -> bool:
        """Whether the replica currently has any of these faults."""
        return any(trouble in self.history.troubles for trouble in troubles)

    def has_lied_by(self, moment: float) -> bool:
        """Whether the replica's process had lied by *moment*."""
        return self.lied_since is not None and self.lied_since <= moment

    def is_honest(self, moment: int) -> bool:
        """Whether the replica was honest at *moment*."""
        return not self.history.has_at("lie", moment)


def holding_at(changes: Iterable[Line], moment: float) -> Holding:
    """Return the changes in effect at *moment*, given *changes* in time order."""
    holding: Holding = {}
    for change in changes:
        if change["t"] <= moment:
            holding[change["who"], change.get("what", "view")] = change
    return {key: change for key, change in holding.items() if change["k"] != "over"}


def with_changes(events: Sequence[Line], changes: Sequence[Line], start: int, known: Holding) -> list[Line]:
    """Merge *events* with the fault and view *changes* after *start*, in time order.

    The result begins with lines that update *known*, the faults and views already reported, to those at *start*.
    """
    holding = holding_at(changes, start)
    same = {key for key in known if key in holding and {**known[key], "t": 0} == {**holding[key], "t": 0}}
    ended = [
        {"k": "over", "what": what, "who": who} for who, what in known if what != "view" and (who, what) not in same
    ]
    first = [{**line, "t": start} for line in (*ended, *(holding[key] for key in holding if key not in same))]
    steps = {(event["by"], event["t"]) for event in events if event["k"] == "step"}
    later = [c for c in changes if c["t"] > start and not (c["k"] == "view" and (c["who"], c["t"]) in steps)]
    return sorted([*first, *later, *events], key=lambda line: line["t"])
