"""Shows a live lab cluster on the lab page.

Replicas report their events for a sample of sequence numbers, and this module merges them. An *episode* is the events
of one sequence number, or of a view change. The page plays one in slow motion and then asks for the newest, so it stays
smooth however busy the cluster is.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Sequence
from pathlib import Path
from threading import Lock, Thread
from typing import Any, Final, NamedTuple

import msgspec

from quorate.core.quorum import quorums_of
from quorate.errors import ConfigurationError, QuorateError
from quorate.lab.attack.callers import now
from quorate.lab.attack.control import LabStatus, NoAnswer, Watch, ask, is_held
from quorate.lab.attack.members import Laboratory, load_laboratory
from quorate.lab.page.interventions import ANSWER_SECONDS, Interventions, decode_injection
from quorate.lab.page.live_episodes import MARGIN, Episode, Episodes, is_of_view_change
from quorate.lab.page.live_fates import join
from quorate.lab.page.live_history import SETTLED, SILENT, RunningMaximum, WatchedReplica, with_changes
from quorate.lab.page.live_proofs import Proofs
from quorate.lab.page.routes import LINES
from quorate.lab.page.server import Answer, Route, as_json
from quorate.lab.page.visitor import Visitor
from quorate.lab.run_file.lines import Line, encode_line, header

PULL_SECONDS: Final = 0.5
NUMBERS_A_SECOND: Final = 2
"""Maximum number of sequence numbers sampled per second. A viewer needs many seconds for each."""
EVENTS_MAX: Final = 10_000
VIEWS_MAX: Final = 100
PATIENCE: Final = 5_000_000
"""Time without a request from the page after which replicas are no longer polled, in microseconds."""

_decode_moment: Final = msgspec.json.Decoder(int | None).decode


class Observations(NamedTuple):
    """A batch of observations for a recording. Times are on the machine's monotonic clock."""

    header: Line
    changes: list[Line]
    """Changes of the replicas' faults and views."""
    lines: list[Line]
    until: int
    """Time of the last episode included. Pass it to `LiveCluster.since` to get the next batch."""
    settled: int
    """Time up to which the replicas' reports are complete."""


class LiveCluster:
    """Polls the lab cluster in *directory* from a background thread, and serves its events to the lab page."""

    def __init__(self, directory: Path, has_values: bool) -> None:
        self.name = directory.name
        self._directory = directory
        self._has_values = has_values
        self._lock = Lock()
        self._wanted_at = -PATIENCE
        self._files: list[bytes] = []
        """The configuration files as they were read last."""
        self._thread = Thread(target=self._run, daemon=True)
        self._begin(load_laboratory(directory))

    def _begin(self, laboratory: Laboratory) -> None:
        """Reset all state that belongs to one incarnation of the cluster."""
        settings = laboratory.configuration.settings
        self._laboratory = laboratory
        self._quorums = quorums_of(laboratory.configuration.replica_count)
        self._interval = settings.checkpoint_interval
        self._answers = self._quorums.quorum if settings.read_only_path else self._quorums.weak
        self._places = [WatchedReplica(at, folder) for at, folder in enumerate(laboratory.cluster.replicas())]
        self._events: list[Line] = []
        self._clients: dict[str, int] = {}
        self._stride = 1
        self._numbers = RunningMaximum(EVENTS_MAX)
        """History of the highest sequence number executed by a correct replica."""
        self._stepped_at = 0
        """When a correct replica last reported an execution or a view change."""
        self._measured = (0.0, 0, 0)
        """The last throughput sample: (time, highest sequence number, operation count)."""
        self._rate = 0
        self._interventions = Interventions(laboratory.cluster.replica, self._quorums)
        self._visitor = Visitor(laboratory)
        self._proofs = Proofs(laboratory.cluster.replicas(), laboratory.configuration)
        self._views = RunningMaximum(VIEWS_MAX)
        """History of the highest view entered by a correct replica."""
        self._settled_views: Line | None = None

    def _notice_new_start(self) -> None:
        """Reset if the cluster has a new incarnation, as after `quorate up` restarts it empty."""
        try:
            files = self._laboratory.read_configuration_files()
            if files == self._files:
                return
            laboratory = load_laboratory(self._directory)
        except (OSError, QuorateError):
            return  # it is being written, or is gone: its replicas are shown as dead until it is back
        self._files = files
        if laboratory.configuration.incarnation != self._laboratory.configuration.incarnation:
            self._visitor.leave()
            self._begin(laboratory)

    def start(self) -> None:
        """Start the polling thread."""
        self._loop = asyncio.new_event_loop()
        self._thread.start()

    def stop(self) -> None:
        """Stop polling, and close the connections."""
        with self._lock:
            self._visitor.leave()
            self._places = []
        self._thread.join()
        self._loop.close()

    def routes(self) -> dict[str, Route]:
        """Return the HTTP routes for the live cluster."""
        return {"/live": self._on_live, "/do": self._on_do, "/request": self._on_request}

    def _on_request(self, body: bytes) -> Answer:
        """Send the cluster a request, and wait for its answer."""
        with self._lock:
            self._notice_new_start()
        asyncio.run_coroutine_threadsafe(self._request(), self._loop).result()
        return as_json("done")

    async def _request(self) -> None:
        if not any(is_held(place.folder) for place in self._places):
            raise ConfigurationError(
                f"no replica of this cluster runs. Start it: quorate up --lab --dir {self._directory}"
            )
        await self._visitor.ask()

    def _on_do(self, body: bytes) -> Answer:
        """Handle a request to inject or end a fault."""
        with self._lock:
            self._notice_new_start()
            unobserved = {place.replica: place.folder for place in self._places if place.has("unobserved")}
        deed = decode_injection(body)
        if deed.who in unobserved:
            raise ConfigurationError(
                f"replica {deed.who} runs without the laboratory, so this page can do nothing to it. "
                f"Stop it, and start it with: quorate lab-replica {unobserved[deed.who]}"
            )
        doing = self._interventions.do(deed, self._faulty())
        asyncio.run_coroutine_threadsafe(doing, self._loop).result()
        return as_json("done")

    def _faulty(self) -> set[int]:
        with self._lock:
            return {
                at
                for at, place in enumerate(self._places)
                if place.history.troubles.keys() - {"unobserved"} or (place.told is not None and place.told.has_lied)
            }

    def _run(self) -> None:
        asyncio.set_event_loop(self._loop)
        while self._places:
            self._loop.run_until_complete(asyncio.gather(*map(self._follow, self._places)))

    async def _follow(self, place: WatchedReplica) -> None:
        """Poll one replica for events until the cluster's incarnation ends."""
        why = ""
        while place in self._places:
            if now() > self._wanted_at + PATIENCE:  # nobody looks at the page
                await asyncio.sleep(PULL_SECONDS)
                continue
            watch = Watch(place.after, self._stride)
            try:
                told = await ask(place.folder, watch, ANSWER_SECONDS)
            except QuorateError as error:
                before, why = why, silence_of(place.folder, error)
                if why != "unobserved" or why == before:  # any replica is without its socket while it starts or stops
                    with self._lock:
                        self._note_silence(place, why)
                await asyncio.sleep(PULL_SECONDS)
                continue
            with self._lock:
                if place not in self._places:
                    return
                why = ""
                self._take(place, told)
                place.stride = watch.stride
                self._measure()
            await asyncio.sleep(PULL_SECONDS)

    # -------------------------------------------------------------------------------------------- what was seen

    def _take(self, place: WatchedReplica, told: LabStatus) -> None:
        is_new = told.seen_until < place.after or (place.told is not None and place.told.pid != told.pid)
        if is_new and place.after:  # the process has started again, and counts its lines from 0
            place.after = 0
            return
        place.told, place.after = told, told.seen_until
        before, place.heard_at = place.heard_at, now()
        if not told.has_lied or place.lied_since is None:
            place.lied_since = before if told.has_lied else None
        events: list[Line] = [{"by": place.replica, **msgspec.json.decode(data)} for data in told.seen]
        place.note_strides(before, events)
        view = told.wanted_view if told.view is None else told.view
        has = {"lie": bool(told.lies), "cut": len(told.deaf_to) >= len(self._places) - 1, "recover": view is None}
        found = {what: told.lies if what == "lie" else () for what in has if has[what]}
        place.history.note_troubles(found, before, place.heard_at, events)
        for event in events:
            if not self._has_values:
                event.pop("text", None)
            self._events.append(event)
            self._note_step(place, event)
        del self._events[:-EVENTS_MAX]
        if view is not None:  # the view may have changed unobserved
            place.history.note_view(place.heard_at, view, told.view is not None)
        if not (told.lies or told.has_lied):  # a liar's view and sequence number are unreliable
            self._views.note(place.heard_at, told.view or 0)
            self._numbers.note(place.heard_at, told.executed)

    def _note_step(self, place: WatchedReplica, event: Line) -> None:
        step = event.get("e")
        if step in ("view-change", "entered-view"):
            place.history.note_view(event["t"], event["view"], step == "entered-view", event.get("reason"))
        if step == "entered-view" and place.is_honest(event["t"]):
            self._views.note(event["t"], event["view"])
        if step == "executed" and place.is_honest(event["t"]):
            self._numbers.note(event["t"], event["sequence_number"])
        if step in ("executed", "view-change") and place.is_honest(event["t"]):
            self._stepped_at = max(self._stepped_at, event["t"])

    def _lied_by(self, moment: float) -> list[int]:
        return [place.replica for place in self._places if place.has_lied_by(moment)]

    def _note_silence(self, place: WatchedReplica, why: str) -> None:
        """Record that a replica did not answer. Its last reported faults still hold, unless its process has changed."""
        found = {what: trouble.how for what, trouble in place.history.troubles.items() if what not in SILENT}
        since = place.heard_at and place.heard_at + 1
        if why == "unobserved":
            found, place.told, place.lied_since, place.after = {}, None, None, 0
        if place.has(*SILENT) and (why == "unobserved") != place.has("unobserved"):
            since = now()  # one process has ended, or the next one has begun
        place.history.note_troubles({**found, why: ()}, since, max(since, now()))

    def _measure(self) -> None:
        """Measure throughput once a second, and adjust the sampling stride to it."""
        moment = time.monotonic()
        since, number, operations = self._measured
        if moment < since + 1:
            return
        answered = max((place.told.operations for place in self._places if place.told is not None), default=0)
        if since:
            self._rate = max(0, round((answered - operations) / (moment - since)))
            numbers = (self._numbers.at() - number) / (moment - since)
            while self._stride < numbers / NUMBERS_A_SECOND:
                self._stride *= 2
            while self._stride > 1 and numbers / self._stride < NUMBERS_A_SECOND / 8:
                self._stride //= 2
        self._measured = (moment, self._numbers.at(), answered)

    # -------------------------------------------------------------------------------------------------- episodes

    def _on_live(self, body: bytes) -> Answer:
        """Serve the newest sequence number or view change after the time in *body*, or after now if that is null."""
        after = decode_moment(body)
        self._wanted_at = now()
        with self._lock:
            lines = self._episode(now() if after is None else after)
        return Answer(LINES, iter([b"".join(map(encode_line, lines))]))

    def _episode(self, after: int) -> list[Line]:
        """Return the run file lines of the newest sequence number or view change after *after*, with times from 0."""
        episodes = self._episodes().next_after(after)
        events = self._lines_of(episodes)
        start = events[0]["t"] if events else now()
        until = episodes[-1].moment if episodes else after
        shown = self._with_numbers(with_changes(events, self._changes_for(events), start, {})) if events else []
        for event in shown:
            event["t"] -= start
            if event.get("at"):
                event["at"] = [arrival - start for arrival in event["at"]]
        end = {"k": "end", "t": shown[-1]["t"] if shown else 0}
        more = {"until": until, "present": self._present(), "lied": self._lied_by(start), "coming": self._is_coming()}
        return [self._header(events) | more | {"proofs": self._proofs.now()}, *shown, end]

    def _is_coming(self) -> bool:
        """Whether the replicas have yet to finish reporting a recent execution or view change.

        The page then waits, since showing the current state would suggest that nothing has happened.
        """
        settled = max(0, self._settled() - MARGIN)
        is_recent = max(self._visitor.answered_at, self._stepped_at) > settled
        is_new_view = self._views.at() > self._views.at(settled)
        return (is_recent or is_new_view) and not all(place.has(*SILENT) for place in self._places)

    def _present(self) -> Line | None:
        """Return the replicas' current faults and views, and whether a request from the page is pending.

        Return None if the views are not known yet.

        Replicas answer at different times. Their views are taken only when all have answered since the last change,
        or a backup might be shown in a view that its primary has not begun.
        """
        holding = [change for place in self._places for change in place.history.holding()]
        views = [change for change in holding if change["k"] == "view"]
        heard = min((place.heard_at for place in self._places if not place.has(*SILENT)), default=now())
        if heard < now() - PATIENCE:
            self._settled_views = None
        elif all(change["t"] <= heard for change in views):
            self._settled_views = {"view": self._views.at(), "views": [{**change, "t": 0} for change in views]}
        troubles = [{**change, "t": 0} for change in holding if change["k"] == "do"]
        others = {"troubles": troubles, "lied": self._lied_by(math.inf), "waits": self._visitor.waits}
        return self._settled_views and self._settled_views | others

    def since(self, after: int) -> Observations:
        """Return all sampled sequence numbers and view changes after the time *after*, for a recording."""
        self._wanted_at = now()
        with self._lock:
            episodes = self._episodes().all_after(after)
            lines = self._lines_of(episodes)
            until = episodes[-1].moment if episodes else after
            return Observations(self._header(lines), self._changes(), self._with_numbers(lines), until, self._settled())

    def catch_up(self) -> None:
        """Wait until the replicas have reported everything up to now, with a timeout, as they may never do so."""
        self._wanted_at = moment = now()
        limit = time.monotonic() + ANSWER_SECONDS + 3 * PULL_SECONDS
        while self._thread.is_alive() and time.monotonic() < limit:
            with self._lock:
                if self._settled() > moment + MARGIN:
                    return
            time.sleep(PULL_SECONDS / 10)

    def _changes(self) -> list[Line]:
        changes = (change for place in self._places for change in place.history.changes())
        return sorted(changes, key=lambda change: change["t"])

    def _changes_for(self, events: list[Line]) -> list[Line]:
        """Return the fault and view changes to show with *events*.

        Changes up to the first event other than a REQUEST get the time of the very first event.
        """
        start, begin = events[0]["t"], _begin_of(events)
        return [{**change, "t": start} if change["t"] <= begin else change for change in self._changes()]

    def _episodes(self) -> Episodes:
        self._notice_new_start()
        return Episodes(self._events, self._places, self._quorums, self._settled())

    def _lines_of(self, episodes: Sequence[Episode]) -> list[Line]:
        """The lines of these episodes in the order of their times."""
        events = {id(event): event for episode in episodes for event in episode.events}  # episodes may share some
        lines = list(map(self._with_clients, join(list(events.values()), self._events, self._places)))
        lines.sort(key=lambda line: line["t"])
        messages = [line for line in lines if line["k"] == "msg"]
        for place in self._places:
            place.history.note_contacts(messages, place.heard_at)
        return lines

    def _with_numbers(self, lines: Sequence[Line]) -> list[Line]:
        """Copy *lines*, adding the last executed sequence number as `before` to the view change lines.

        If there is a view change, the lines that start or end a fault get the field too.
        """
        has_change = any(map(is_of_view_change, lines))
        return [
            {**line, "before": self._numbers.at(line["t"])}
            if is_of_view_change(line) or (has_change and line["k"] in ("do", "over"))
            else {**line}
            for line in lines
        ]

    def _header(self, events: Sequence[Line]) -> Line:
        sizes = ("live", len(self._places), self._interval, self._has_values)
        # The rate is updated only when a replica answers, so it would go stale.
        rate = 0 if all(place.has("kill", "pause") for place in self._places) else self._rate
        more: dict[str, Any] = {"answers": self._answers, "rate": rate, "number": self._numbers.at()}
        begin = _begin_of(events)
        more["view"], more["before"] = self._views.at(begin - 1), self._numbers.at(begin - 1)
        more["incarnation"] = self._laboratory.configuration.incarnation
        return header(*sizes, **more)

    def _settled(self) -> int:
        """Return the time up to which all running replicas' reports are complete."""
        heard = [place.heard_at for place in self._places if not place.has(*SILENT)]
        return min(heard, default=now()) - SETTLED

    def _with_clients(self, line: Line) -> Line:
        """Replace a line's client key prefixes with client numbers."""
        if not line.get("r"):
            return line
        end = {"REQUEST": "from", "REPLY": "to"}.get(line.get("m", ""))
        client = {end: self._number(line["r"][0])} if end else {}
        return {**line, **client, "r": [f"{self._number(name)}.{name.partition('.')[2]}" for name in line["r"]]}

    def _number(self, request: str) -> int:
        return self._clients.setdefault(request.partition(".")[0], len(self._places) + len(self._clients))


def silence_of(folder: Path, error: QuorateError) -> str:
    """Return why a replica does not answer: `pause`, `kill`, or `unobserved` if it runs without a control socket."""
    if isinstance(error, NoAnswer):
        return "pause"
    return "unobserved" if is_held(folder) else "kill"


def decode_moment(body: bytes) -> int | None:
    """Parse a JSON timestamp or null. Raises ConfigurationError for anything else."""
    try:
        moment: int | None = _decode_moment(body)
    except msgspec.DecodeError as error:
        raise ConfigurationError(f"this is no time: {error}") from None
    return moment


def _begin_of(events: Sequence[Line]) -> int:
    """Return the time of the first event other than a REQUEST, which may be much older."""
    return next((event["t"] for event in events if event.get("m") != "REQUEST"), now())
