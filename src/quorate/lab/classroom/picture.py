"""Draws a lesson as a sequence diagram: a line per node, an arrow per message, a cross per lost message.

Time runs from left to right. Each instant with a send or an arrival gets its own position. Idle periods are shortened.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from itertools import pairwise
from typing import Final

from quorate.generals.svg import (
    ALARM,
    GROUND,
    INK,
    MARGIN,
    QUIET,
    WIDTH,
    Shape,
    Spot,
    document,
    fitting,
    shape,
    text,
)
from quorate.lab.classroom.seen import MILLISECOND, Delivery, Loss, Note, Seen
from quorate.lab.sim.trace import NoteKind, name_of_node

LEFT: Final = 200
RIGHT: Final = WIDTH - MARGIN
TOP: Final = 230
BOTTOM: Final = 800
PAUSE: Final = 0.4
"""Width of an idle period, relative to one message delay."""
STEP_MAX: Final = 520
"""Maximum width of one message delay."""
COLOURS: Final = {
    "REQUEST": "#1f2937",
    "PRE-PREPARE": "#8b46c9",
    "PREPARE": "#1d6fd1",
    "COMMIT": "#0f9d76",
    "REPLY": "#e8890c",
    "CHECKPOINT": "#5b6b1f",
    "VIEW-CHANGE": "#c01622",
    "NEW-VIEW": "#c2357f",
}
"""The colours of the messages that have one. All others are grey."""
PALE: Final = "#d1d5db"
BESIDE: Final = 5
"""Vertical offset between simultaneous messages on the same link."""
LABEL_WIDTH: Final = 130
"""Minimum arrow width for labelling message types above their arrows. Below it, the labels form a legend."""


class Picture:
    """The layout and rendering of a lesson's sequence diagram."""

    def __init__(
        self, seen: Sequence[Seen], replicas: int, heading: str, *, traitors: Collection[int], down: Collection[int]
    ) -> None:
        self._down = down
        self._replicas = replicas
        self._traitors = traitors
        self._heading = heading
        self._messages = [each for each in seen if isinstance(each, Delivery)]
        self._losses = [each for each in seen if isinstance(each, Loss)]
        self._notes = [self._as_drawn(each) for each in seen if isinstance(each, Note) and each.node is not None]
        self._places = self._place_moments()
        self._lines = self._place_nodes()

    def draw(self) -> str:
        """The whole picture as SVG."""
        body = [
            text(MARGIN, 76, self._heading, fitting(self._heading, 34, WIDTH - 2 * MARGIN), weight="bold"),
            *self._draw_nodes(),
            *self._draw_views(),
            *self._draw_messages(),
            *self._draw_notes(),
            *self._draw_kinds(),
        ]
        return document(body, self._heading)

    def _as_drawn(self, note: Note) -> Note:
        """Move a client's request note to when the request is sent, which may follow the opening of its session."""
        if note.kind is not NoteKind.REQUEST:
            return note
        sent = (each.time - MILLISECOND for each in self._messages if each.sender == note.node)
        return replace(note, time=next((time for time in sent if time >= note.time), note.time))

    def _place_moments(self) -> dict[int, float]:
        """Return the x coordinate of each instant with an event."""
        moments = {each.time for each in self._notes}
        for message in self._messages:
            moments |= {message.time - MILLISECOND, message.time}
        for loss in self._losses:
            moments |= {loss.time, loss.time + MILLISECOND}
        ordered = sorted(moments) or [0]
        places = {ordered[0]: 0.0}
        for before, after in pairwise(ordered):
            gap = (after - before) / MILLISECOND
            places[after] = places[before] + (gap if gap <= 1 else PAUSE)
        self._step = min(STEP_MAX, (RIGHT - LEFT) / max(places[ordered[-1]], 1))
        return {moment: LEFT + self._step * place for moment, place in places.items()}

    def _place_nodes(self) -> dict[int, float]:
        """Return the y coordinate of each node: active clients first, then the replicas."""
        named = {each.node for each in self._notes} | {message.sender for message in self._messages}
        clients = sorted(node for node in named if node is not None and node >= self._replicas)
        nodes = [*clients, *range(self._replicas)]
        distance = (BOTTOM - TOP) / max(len(nodes) - 1, 1)
        return {node: TOP + distance * at for at, node in enumerate(nodes)}

    def _draw_nodes(self) -> Iterator[str]:
        end = max(self._places.values())
        for node, y in self._lines.items():
            is_traitor = node in self._traitors
            role = "client" if node >= self._replicas else "traitor" if is_traitor else "replica"
            name = f"{role} {name_of_node(node, self._replicas)}"
            yield text(LEFT - 20, y + 7, name, 22, ALARM if is_traitor else INK, anchor="end")
            since, is_up = float(LEFT), node not in self._down
            for note in self._notes:
                if note.node == node and note.kind in (NoteKind.CRASH, NoteKind.RESTART):
                    at = self._places[note.time]
                    yield self._life(since, at, y, is_up)
                    since, is_up = at, note.kind is NoteKind.RESTART
                    if note.kind is NoteKind.CRASH:
                        yield shape(Shape.CROSS, Spot(at, y, 10), "none", ALARM, 4)
            yield self._life(since, end, y, is_up)

    def _life(self, since: float, until: float, y: float, is_up: bool) -> str:
        return line(since, y, until, y, INK if is_up else QUIET, 2 if is_up else 1, "" if is_up else "2 8")

    def _draw_views(self) -> Iterator[str]:
        """Draw a vertical line at the time when the first replica enters each view."""
        told: set[str] = set()
        for note in self._notes:
            view = _value(note, "view")
            if note.event == "entered-view" and view not in told:
                told.add(view)
                x = self._places[note.time]
                yield line(x, TOP - 30, x, BOTTOM + 30, ALARM, 3, "10 6")
                yield text(x, BOTTOM + 56, f"view {view}", 20, ALARM, "bold", "middle")

    def _draw_messages(self) -> Iterator[str]:
        """Draw the arrows, merging simultaneous ones of one type. Retransmitted and relayed requests are pale."""
        said: set[str] = set()
        ways: dict[tuple[int, int, int], list[str]] = {}
        for message in self._messages:
            is_repeated = message.kind == "REQUEST" and message.text in said
            said.add(message.text)
            colour = PALE if is_repeated else COLOURS.get(message.kind, QUIET)
            begin = self._places[message.time - MILLISECOND]
            for receiver in message.receivers:
                if message.sender in self._lines and receiver in self._lines:
                    kinds = ways.setdefault((message.time, message.sender, receiver), [])
                    if message.kind in kinds:
                        continue
                    aside = BESIDE * len(kinds)  # offset simultaneous messages to avoid overlap
                    kinds.append(message.kind)
                    ends = (self._lines[message.sender] + aside, self._lines[receiver] + aside)
                    yield from arrow(begin, ends[0], self._places[message.time], ends[1], colour)
        for loss in self._losses:
            if loss.sender in self._lines and loss.receiver in self._lines:
                x, y = self._places[loss.time], self._lines[loss.sender]
                middle = (x + self._places[loss.time + MILLISECOND]) / 2, (y + self._lines[loss.receiver]) / 2
                yield line(x, y, *middle, COLOURS.get(loss.kind, QUIET), 2, "6 5")
                yield shape(Shape.CROSS, Spot(*middle, 7), "none", ALARM, 3)

    def _draw_notes(self) -> Iterator[str]:
        """Draw the clients' requests and results, and the sequence numbers that replicas execute."""
        batches: dict[str, set[str]] = {}
        for note in self._notes:
            if note.event == "executed":
                batches.setdefault(_value(note, "sequence_number"), set()).add(note.digest)
        executed: dict[tuple[int, int], list[str]] = {}
        for note in self._notes:
            node = note.node
            if node is None or node not in self._lines:
                continue
            x, y = self._places[note.time], self._lines[node]
            if node >= self._replicas:
                is_late = x > RIGHT - LABEL_WIDTH
                yield text(x, y - 14, note.text, 18, anchor="end" if is_late else "start")
            elif note.event == "executed":
                number = _value(note, "sequence_number")
                name = f"{number}: {note.digest}" if len(batches[number]) > 1 else number
                executed.setdefault((note.time, node), []).append(name)
        for (time, node), numbers in executed.items():
            yield from _badge(self._places[time], self._lines[node], numbers)

    def _draw_kinds(self) -> Iterator[str]:
        """Draw the message type labels: above their arrows if they fit, otherwise as a legend."""
        kinds: dict[str, float] = {}
        for message in self._messages:
            kinds.setdefault(message.kind, self._places[message.time] - self._step / 2)
        if self._step < LABEL_WIDTH or len(set(kinds.values())) < len(kinds):
            for at, kind in enumerate(kinds):
                kinds[kind] = LEFT + LABEL_WIDTH / 2 + at * (RIGHT - LEFT) / max(len(kinds), 8)
        for kind, x in kinds.items():
            yield text(x, 130, kind, 18, COLOURS.get(kind, QUIET), "bold", "middle")


def _value(note: Note, name: str) -> str:
    """Extract a field from a note, such as `2` from `* executed: sequence_number=2`."""
    return str(note.details.get(name, ""))


def _badge(x: float, y: float, numbers: Sequence[str]) -> Iterator[str]:
    """Draw a badge with the sequence numbers that a replica executes at one instant."""
    words = numbers[0] if len(numbers) == 1 else f"{numbers[0]}-{numbers[-1]}"
    width = 18 + 9 * len(words)
    yield (
        f'<rect x="{x - width / 2:.1f}" y="{y - 13:.1f}" width="{width}" height="26" rx="13" fill="{GROUND}" '
        f'stroke="{INK}" stroke-width="2"/>'
    )
    yield text(x, y + 6, words, 16, weight="bold", anchor="middle")


def line(x1: float, y1: float, x2: float, y2: float, colour: str, width: float, dashes: str = "") -> str:
    """A straight line."""
    dashed = f' stroke-dasharray="{dashes}"' if dashes else ""
    return (
        f'<line x1="{x1:.1f}" y1="{y1:.1f}" x2="{x2:.1f}" y2="{y2:.1f}" stroke="{colour}" '
        f'stroke-width="{width:g}"{dashed}/>'
    )


def arrow(x1: float, y1: float, x2: float, y2: float, colour: str) -> Iterator[str]:
    """Draw an arrow as SVG."""
    length = max(((x2 - x1) ** 2 + (y2 - y1) ** 2) ** 0.5, 1e-6)
    along, across = (x2 - x1) / length, (y2 - y1) / length
    yield line(x1, y1, x2 - 8 * along, y2 - 8 * across, colour, 2)
    left = x2 - 14 * along - 5 * across, y2 - 14 * across + 5 * along
    right = x2 - 14 * along + 5 * across, y2 - 14 * across - 5 * along
    yield (
        f'<polygon points="{x2:.1f},{y2:.1f} {left[0]:.1f},{left[1]:.1f} {right[0]:.1f},{right[1]:.1f}" '
        f'fill="{colour}"/>'
    )
