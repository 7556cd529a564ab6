"""Joins the send and receive reports of live replicas, to tell whether each message arrived."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Any

from quorate.lab.page.live_history import SETTLED, SILENT, WatchedReplica
from quorate.lab.run_file.lines import Line

Key = tuple[Any, ...]


def key_of(event: Line) -> Key:
    """Return the key that matches a message's send report with its receive reports."""
    return (event["m"], event.get("as"), event.get("v"), event.get("n"), event.get("d"))


def join(events: Sequence[Line], reported: Sequence[Line], places: Sequence[WatchedReplica]) -> list[Line]:
    """Convert *events*, a subset of all *reported* ones, to run file lines, with one per receiver of a message."""
    if not events:
        return []
    fates = _Fates(events, reported, places)
    return [line for event in sorted(events, key=lambda event: event["t"]) for line in fates.lines_of(event)]


class _Fates:
    def __init__(self, events: Sequence[Line], reported: Sequence[Line], places: Sequence[WatchedReplica]) -> None:
        self._places = places
        self._tellers = {event["by"] for event in events}
        self._arrivals: defaultdict[Key, list[int]] = defaultdict(list)
        """Arrival times, by (receiver, message)."""
        self._matched: defaultdict[Key, set[int]] = defaultdict(set)
        """The arrival times that belong to an earlier copy, by (receiver, message)."""
        self._sendings: defaultdict[Key, list[int]] = defaultdict(list)
        """Send times, by (sender, receiver, message)."""
        self._refusals: defaultdict[Key, list[Line]] = defaultdict(list)
        """Refusal events, by (sender, receiver, message)."""
        self._heard: set[Key] = set()
        """All (receiver, message) pairs delivered, including after the episode."""
        for event in events:
            if event["k"] == "got" and "refused" not in event:
                self._arrivals[event["by"], key_of(event)].append(event["t"])
            for receiver in self._receivers(event) if event["k"] == "msg" else ():
                self._sendings[event["by"], receiver, key_of(event)].append(event["t"])
        for event in reported:
            if "refused" in event:
                self._refusals[event["from"], event["by"], key_of(event)].append(event)
            elif event["k"] == "got":
                self._heard.add((event["by"], key_of(event)))

    def lines_of(self, event: Line) -> Iterator[Line]:
        """Convert an event to run file lines. The caller fills in the client of a request or reply."""
        by = event["by"]
        if event["k"] == "got":
            yield from self._of_unobserved(event)
        elif event["k"] != "msg":
            yield {**event}
        elif event["m"] in ("REQUEST", "REPLY"):
            yield {**_plain(event, by), "from": by, "to": by, "at": None}
        else:
            for receiver in self._receivers(event):
                yield from self._of_copy(event, receiver)

    def _receivers(self, message: Line) -> list[int]:
        to = message.get("to")
        return [other for other in range(len(self._places)) if other != message["by"]] if to is None else [to]

    def _of_unobserved(self, got: Line) -> Iterator[Line]:
        """Yield the line for a received message if its sender has no control socket, and so reports nothing.

        The line is built from the receiver's report, and the real send time is unknown.
        """
        author, by, t = got.get("as", -1), got["by"], got["t"]
        if "refused" in got or author not in range(len(self._places)) or author == by:
            return
        is_passed_on = any((place.replica, by, key_of(got)) in self._sendings for place in self._places)
        if self._places[author].history.has_at("unobserved", t) and not is_passed_on:
            yield {**_plain(got, author), "k": "msg", "t": t - 1, "from": author, "to": by, "at": [t], "heard": True}

    def _of_copy(self, message: Line, receiver: int) -> Iterator[Line]:
        """Yield the line for a message to one receiver, plus a refusal line if it never reached that replica's core."""
        sender, t = message["by"], message["t"]
        line = {**_plain(message, sender), "from": sender, "to": receiver}
        refusal = self._refusal(sender, receiver, key_of(message), t)
        at = None if refusal else self._arrival(message, receiver)
        if at is None and (receiver, key_of(message)) not in self._heard:
            refusal = refusal or self._refusal(sender, receiver, key_of({"m": "GARBAGE"}), t)
            at = [] if receiver in self._tellers and self._has_told(receiver, t) else None
        yield {**line, "at": [refusal["t"]] if refusal else at}
        if refusal:
            about = {"type": message["m"], "reason": refusal["refused"], "sender": sender}
            yield {"k": "step", "t": refusal["t"], "by": receiver, "e": "refused", **about}

    def _refusal(self, sender: int, receiver: int, key: Key, sent: int) -> Line | None:
        """Find a refusal between this transmission of a message and the next."""
        again = min((t for t in self._sendings.get((sender, receiver, key), ()) if t > sent), default=math.inf)
        return next((each for each in self._refusals[sender, receiver, key] if sent <= each["t"] < again), None)

    def _has_told(self, replica: int, moment: int) -> bool:
        """Whether *replica* would have reported receiving a message sent at *moment*.

        That requires it to have answered every poll since then, for at least `SETTLED` microseconds.
        """
        place = self._places[replica]
        return place.heard_at > moment + SETTLED and not place.history.had(SILENT, moment)

    def _arrival(self, message: Line, receiver: int) -> list[int] | None:
        """Return when *message* reached *receiver*: `[time]`, `[]` if it was lost, or None if that is unknown.

        Retransmissions are indistinguishable. If a partition or crash may have lost this copy, only an arrival before
        the next retransmission is attributed to it.
        """
        sender, t = message["by"], message["t"]
        arrivals = self._arrivals[receiver, key_of(message)]
        history = self._places[receiver].history
        is_cut = any(self._places[node].history.had(("cut",), t) for node in (sender, receiver))
        if is_cut or history.had(("kill",), t):
            sendings = self._sendings[sender, receiver, key_of(message)]
            again = min((sent for sent in sendings if sent > t), default=math.inf)
            is_first = not any(sent < t for sent in sendings)
            if mine := [arrival for arrival in arrivals if arrival < again and (is_first or arrival >= t)]:
                return [max(t, min(mine))]
            return None if history.has_at("unobserved", t) else []
        if not (later := [arrival for arrival in arrivals if arrival >= t]):
            return [t] if arrivals else None
        # A slow replica reads several copies in a row, in the order in which they were sent.
        matched = self._matched[receiver, key_of(message)]
        matched.add(first := min(set(later) - matched or later))
        return [first]


def _plain(event: Line, sender: int) -> Line:
    """Strip the reporter and the endpoints from a message event. Keep its author only if that is not *sender*."""
    left_out = ("by", "to", "from", *(("as",) if event.get("as") == sender else ()))
    return {key: value for key, value in event.items() if key not in left_out}
