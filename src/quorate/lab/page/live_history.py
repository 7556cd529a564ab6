"""What outlasts an episode of a running laboratory: the faults of each replica, and its view.

Both are told as *changes*: the lines `do`, `over` and `view` of a run file. The page and a recording begin each episode
with the changes that still hold, so neither has to have seen what came before.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Final

from quorate.lab.run_file.lines import Line

CHANGES_MAX: Final = 100

Holding = dict[tuple[int, str], Line]
"""The changes that hold at a moment, by replica and subject."""


@dataclass
class Trouble:
    """A fault of a replica. It began after `since` and ended before `until`: replicas are asked only now and then."""

    what: str
    since: int
    how: tuple[str, ...] = ()
    until: int | None = None

    def narrow(self, events: Sequence[Line]) -> None:
        """Leave out the times at which the replica's own events show that it did not have this fault."""
        if self.what == "lie":
            return
        signs = [event["t"] for event in events if self.what != "cut" or event["k"] == "got"]
        if self.until is None:
            self.since = max([self.since, *(t + 1 for t in signs)])
        self.keep_longest_gap(signs)

    def keep_longest_gap(self, signs: Sequence[int]) -> None:
        """A fault that has ended lay in the longest time without a sign of health."""
        if self.until is not None:
            times = sorted([self.since - 1, *(t for t in signs if self.since <= t <= self.until), self.until + 1])
            before, after = max(pairwise(times), key=lambda gap: gap[1] - gap[0])
            self.since, self.until = before + 1, max(before + 1, after - 1)


class History:
    """The last faults and views of one replica."""

    def __init__(self, replica: int) -> None:
        self.replica = replica
        self.troubles: dict[str, Trouble] = {}
        """All that is wrong with it now."""
        self._past: deque[Trouble] = deque(maxlen=CHANGES_MAX)
        self._views: deque[Line] = deque(maxlen=CHANGES_MAX)

    def note_troubles(
        self, found: Mapping[str, tuple[str, ...]], before: int, moment: int, events: Sequence[Line] = ()
    ) -> None:
        """It has these faults now, each with its lies. It answered last at `before`, and has seen `events` since."""
        for what, trouble in list(self.troubles.items()):
            if found.get(what) != trouble.how:
                trouble.until = before if what in found else moment  # one lie may follow another
                trouble.narrow(events)
                self._past.append(self.troubles.pop(what))
        for what, how in found.items():
            if what not in self.troubles:
                self.troubles[what] = Trouble(what, before or moment, how)
                self.troubles[what].narrow(events)

    def note_heard(self, events: Sequence[Line]) -> None:
        """A cut was over at the latest when another replica heard this one again."""
        if cuts := [trouble for trouble in self._past if trouble.what == "cut"]:
            heard = [event["t"] for event in events if event["k"] == "got" and event.get("as") == self.replica]
            for cut in cuts:
                cut.keep_longest_gap(heard)

    def note_view(self, moment: int, view: int, is_entered: bool, reason: str | None = None) -> None:
        """It works in this view, or waits for it."""
        if not self._views or (self._views[-1]["view"], self._views[-1]["entered"]) != (view, is_entered):
            line = {"k": "view", "t": moment, "who": self.replica, "view": view, "entered": is_entered}
            self._views.append({**line, "reason": reason} if reason else line)

    def had(self, troubles: Sequence[str], since: int) -> bool:
        """Whether it has had one of these faults at that moment or later."""
        known = (*self._past, *self.troubles.values())
        return any(each.what in troubles and (each.until is None or each.until > since) for each in known)

    def has_at(self, what: str, moment: int) -> bool:
        """Whether it had this fault at that moment."""
        known = (each for each in (*self._past, *self.troubles.values()) if each.what == what)
        return any(each.since <= moment and (each.until is None or moment < each.until) for each in known)

    def changes(self) -> Iterator[Line]:
        """All that is known."""
        for trouble in (*self._past, *self.troubles.values()):
            about = {"what": trouble.what, "who": self.replica}
            yield {"k": "do", "t": trouble.since, **about, **({"how": trouble.how} if trouble.how else {})}
            if trouble.until is not None:
                yield {"k": "over", "t": trouble.until, **about}
        yield from self._views


def holding_at(changes: Iterable[Line], moment: float) -> Holding:
    """What holds at a moment, after these changes in the order of their times."""
    holding: Holding = {}
    for change in changes:
        if change["t"] <= moment:
            holding[change["who"], change.get("what", "view")] = change
    return {key: change for key, change in holding.items() if change["k"] != "over"}


def with_changes(events: Sequence[Line], changes: Sequence[Line], start: int, known: Holding) -> list[Line]:
    """Events and changes from `start` on in the order of their times, for a reader who believes that `known` holds."""
    holding = holding_at(changes, start)
    same = {key for key in known if key in holding and {**known[key], "t": 0} == {**holding[key], "t": 0}}
    ended = [
        {"k": "over", "what": what, "who": who} for who, what in known if what != "view" and (who, what) not in same
    ]
    first = [{**line, "t": start} for line in (*ended, *(holding[key] for key in holding if key not in same))]
    steps = {(event["by"], event["t"]) for event in events if event["k"] == "step"}
    later = [c for c in changes if c["t"] > start and not (c["k"] == "view" and (c["who"], c["t"]) in steps)]
    return sorted([*first, *later, *events], key=lambda line: line["t"])
