"""A running laboratory on the lab page.

Its replicas say what they have seen of a few sequence numbers, and this puts it together. An *episode* is the life of
one number, or a view change. The page shows an episode in slow motion, and then asks for the newest one. So it
stays smooth however busy the cluster is.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections import Counter, defaultdict, deque
from collections.abc import Iterator, Sequence
from pathlib import Path
from threading import Lock, Thread
from typing import Any, Final

import msgspec

from quorate.core.quorum import quorums_of
from quorate.errors import ConfigurationError, QuorateError
from quorate.lab.attack.callers import now
from quorate.lab.attack.control import NoAnswer, Told, Watch, ask, tell
from quorate.lab.attack.members import Laboratory, load_laboratory
from quorate.lab.attack.witness import BURST
from quorate.lab.page.interventions import Interventions, decode_deed
from quorate.lab.page.live_history import Highest, History, with_changes
from quorate.lab.page.routes import LINES
from quorate.lab.page.server import Answer, Route, as_json
from quorate.lab.page.visitor import Visitor
from quorate.lab.run_file.lines import Line, encode_line, header

PULL_SECONDS: Final = 0.5
ANSWER_SECONDS: Final = 2.0
NUMBERS_A_SECOND: Final = 2
"""Up to so many sequence numbers a second are looked at, whole. A viewer needs many seconds for one."""
EVENTS_MAX: Final = 10_000
EPISODE_LINES_MAX: Final = 1_500
MARGIN: Final = 50_000
"""So much time around a view change belongs to it, in microseconds."""
VIEWS_MAX: Final = 100
STRIDES_MAX: Final = 1_000
PATIENCE: Final = 5_000_000
"""When the page has not asked for so long, in microseconds, nobody asks the replicas."""
SETTLED: Final = 300_000
"""What a replica has seen is complete so long, in microseconds, before its last answer."""
SILENT: Final = ("kill", "pause")
"""The troubles with which a replica does not answer."""

_decode_moment: Final = msgspec.json.Decoder(int | None).decode


class Place:
    """What is known of one replica."""

    def __init__(self, replica: int, folder: Path) -> None:
        self.replica = replica
        self.folder = folder
        self.after = 0
        self.heard_at = 0
        """When it has answered last."""
        self.told: Told | None = None
        self.lied_since: int | None = None
        """Its process has first lied after this time."""
        self.history = History(replica)
        self.stride = 1
        """It was asked last to look at one of so many numbers."""
        self._strides: deque[tuple[int, int, int]] = deque(maxlen=STRIDES_MAX)
        """From when until when it has left numbers out, and its stride then."""

    def note_strides(self, since: int, events: Sequence[Line]) -> None:
        """Note what it has looked at since its previous answer. In a burst it widens its stride by itself."""
        executed = [event["t"] for event in events if event.get("e") == "executed"]
        for times, begin in enumerate([since, *executed[BURST - 1 :]]):
            if (stride := self.stride * 4**times) > 1:
                self._strides.append((begin, self.heard_at, stride))

    def has_left_out(self, number: int, first: int, last: int) -> bool:
        """Whether it did not look at this number at some time between these two."""
        return any(number % stride and begin <= last and first <= end for begin, end, stride in self._strides)

    def has(self, *troubles: str) -> bool:
        """Whether it has one of these troubles."""
        return any(trouble in self.history.troubles for trouble in troubles)


class LiveCluster:
    """Watches the laboratory in a folder, from a thread of its own."""

    def __init__(self, directory: Path, has_values: bool) -> None:
        self.name = directory.name
        self._directory = directory
        self._has_values = has_values
        self._lock = Lock()
        self._wanted_at = -PATIENCE
        self._files: list[bytes] = []
        """The configuration files as they were read last."""
        self._begin(load_laboratory(directory))

    def _begin(self, laboratory: Laboratory) -> None:
        """Know nothing but the configuration. All that is set here holds for one incarnation only."""
        settings = laboratory.configuration.settings
        self._laboratory = laboratory
        self._quorums = quorums_of(laboratory.configuration.replica_count)
        self._interval = settings.checkpoint_interval
        self._answers = self._quorums.quorum if settings.read_only_path else self._quorums.weak
        self._places = [Place(at, folder) for at, folder in enumerate(laboratory.cluster.replicas())]
        self._events: list[Line] = []
        self._clients: dict[str, int] = {}
        self._stride = 1
        self._numbers = Highest(EVENTS_MAX)
        """The sequence number that honest replicas have executed."""
        self._executed_at = 0
        """When one of them has last reported an execution."""
        self._measured = (0.0, 0, 0)
        """When the speed was measured last, and the highest number and the operations at that time."""
        self._rate = 0
        self._interventions = Interventions(laboratory.cluster.replica, self._quorums)
        self._visitor = Visitor(laboratory)
        self._views = Highest(VIEWS_MAX)
        """The view that honest replicas have entered."""
        self._settled_views: Line | None = None

    def _notice_new_start(self) -> None:
        """Begin anew if the folder holds another incarnation, as after `quorate up` has started the cluster empty."""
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
        """Begin to watch."""
        self._loop = asyncio.new_event_loop()
        self._thread = Thread(target=self._run, daemon=True)
        self._thread.start()

    def stop(self) -> None:
        """End the watch, and close its connections."""
        with self._lock:
            self._visitor.leave()
            self._places = []
        self._thread.join()
        self._loop.close()

    def routes(self) -> dict[str, Route]:
        """What the page can ask for."""
        return {"/live": self._on_live, "/do": self._on_do, "/request": self._on_request}

    def _on_request(self, body: bytes) -> Answer:
        """Send the cluster a request, and wait for its answer."""
        with self._lock:
            self._notice_new_start()
        asyncio.run_coroutine_threadsafe(self._request(), self._loop).result()
        return as_json("done")

    async def _request(self) -> None:
        places = self._places
        seem_dead = all(place.has("kill") for place in places)
        if seem_dead and not any(await asyncio.gather(*(tell(place.folder, ANSWER_SECONDS) for place in places))):
            raise ConfigurationError(
                f"no replica of this cluster runs. Start it: quorate up --lab --dir {self._directory}"
            )
        await self._visitor.ask()

    def _on_do(self, body: bytes) -> Answer:
        """Do something to a replica."""
        with self._lock:
            self._notice_new_start()
        doing = self._interventions.do(decode_deed(body), self._faulty())
        asyncio.run_coroutine_threadsafe(doing, self._loop).result()
        return as_json("done")

    def _faulty(self) -> set[int]:
        with self._lock:
            return {
                at
                for at, place in enumerate(self._places)
                if place.history.troubles or (place.told is not None and place.told.has_lied)
            }

    def _run(self) -> None:
        asyncio.set_event_loop(self._loop)
        while self._places:
            self._loop.run_until_complete(asyncio.gather(*map(self._follow, self._places)))

    async def _follow(self, place: Place) -> None:
        """Fetch again and again what one replica has seen, until its incarnation is over."""
        while place in self._places:
            if now() > self._wanted_at + PATIENCE:  # nobody looks at the page
                await asyncio.sleep(PULL_SECONDS)
                continue
            watch = Watch(place.after, self._stride, self._has_values)
            try:
                told = await ask(place.folder, watch, ANSWER_SECONDS)
            except QuorateError as error:
                with self._lock:
                    self._note_silence(place, "pause" if isinstance(error, NoAnswer) else "kill")
                await asyncio.sleep(PULL_SECONDS)
                continue
            with self._lock:
                if place not in self._places:
                    return
                self._take(place, told)
                place.stride = watch.stride
                self._measure()
            await asyncio.sleep(PULL_SECONDS)

    # -------------------------------------------------------------------------------------------- what was seen

    def _take(self, place: Place, told: Told) -> None:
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
                event.pop("text", None)  # another page may have asked for it
            self._events.append(event)
            self._note_step(place, event)
        del self._events[:-EVENTS_MAX]
        if view is not None:  # it may have moved unwatched
            place.history.note_view(place.heard_at, view, told.view is not None)
        if not (told.lies or told.has_lied):  # a lie may have left it in a view or at a number of its own
            self._views.note(place.heard_at, told.view or 0)
            self._numbers.note(place.heard_at, told.executed)

    def _note_step(self, place: Place, event: Line) -> None:
        step = event.get("e")
        if step in ("view-change", "entered-view"):
            place.history.note_view(event["t"], event["view"], step == "entered-view", event.get("reason"))
        if self._is_honest_entry(event):
            self._views.note(event["t"], event["view"])
        if step == "executed" and self._is_honest(event):
            self._numbers.note(event["t"], event["sequence_number"])
            self._executed_at = max(self._executed_at, event["t"])

    def _lied_by(self, moment: float) -> list[int]:
        return [place.replica for place in self._places if place.lied_since is not None and place.lied_since <= moment]

    def _note_silence(self, place: Place, why: str) -> None:
        """A replica does not answer. What it said last about itself still holds."""
        found = {what: trouble.how for what, trouble in place.history.troubles.items() if what not in SILENT}
        place.history.note_troubles({**found, why: ()}, place.heard_at and place.heard_at + 1, now())

    def _measure(self) -> None:
        """Once a second: how fast the cluster is, and how few numbers are looked at because of that."""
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
        """The newest episode after a moment. A page that has just been opened names none, and begins now."""
        after = decode_moment(body)
        self._wanted_at = now()
        with self._lock:
            lines = self._episode(now() if after is None else after)
        return Answer(LINES, iter([b"".join(map(encode_line, lines))]))

    def _episode(self, after: int) -> list[Line]:
        """The newest episode after a moment as a whole run file, whose times begin with 0."""
        head, events = self._find(after)
        start = events[0]["t"] if events else now()
        until = events[-1]["t"] if events else after
        # A new primary proposes before the backups have entered its view, and that is the next episode.
        seen = next((event["t"] for event in events if self._is_honest_entry(event)), until)
        shown = [{**line} for line in with_changes(events, self._changes_for(events), start, {})] if events else []
        for event in shown:
            event["t"] -= start
            if event.get("at"):
                event["at"] = [arrival - start for arrival in event["at"]]
        end = {"k": "end", "t": shown[-1]["t"] if shown else 0}
        more = {"until": seen, "present": self._present(), "lied": self._lied_by(start), "coming": self._is_coming()}
        return [head | more, *shown, end]

    def _is_coming(self) -> bool:
        """Whether something is so recent that the replicas have not yet told all of its episode.

        The page waits for it, since a picture of the present would say that nothing is new."""
        settled = max(0, self._settled() - MARGIN)
        is_recent = max(self._visitor.answered_at, self._executed_at) > settled
        is_new_view = self._views.at() > self._views.at(settled)
        return (is_recent or is_new_view) and not all(place.has(*SILENT) for place in self._places)

    def _present(self) -> Line | None:
        """The faults and views of the replicas, and whether a visitor's request waits. None: it is not known yet.

        Replicas answer at different times. Their views are taken only when all have answered since the last change,
        or a backup might be shown in a view that its primary has not begun."""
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

    def newest(self, after: int) -> tuple[Line, list[Line], list[Line]]:
        """The header, the changes of faults and views, and the newest episode after a moment."""
        self._wanted_at = now()
        with self._lock:
            head, events = self._find(after)
            return head, self._changes(), events

    def _changes(self) -> list[Line]:
        changes = (change for place in self._places for change in place.history.changes())
        return sorted(changes, key=lambda change: change["t"])

    def _changes_for(self, events: list[Line]) -> list[Line]:
        """What changed while a request waited for its number is no part of that number's episode: it holds already."""
        start, begin = events[0]["t"], _begin_of(events)
        return [{**change, "t": start} if change["t"] <= begin else change for change in self._changes()]

    def _find(self, after: int) -> tuple[Line, list[Line]]:
        self._notice_new_start()
        events = self._view_change(after) if after < now() else []  # a page that is busy asks for the far future
        if events is None:
            events = self._life_of_a_number(after)
        events.sort(key=lambda event: event["t"])
        messages = [event for event in events if event["k"] == "msg"]
        for place in self._places:
            place.history.note_contacts(messages, place.heard_at)
        sizes = ("live", len(self._places), self._interval, self._has_values)
        more: dict[str, Any] = {"answers": self._answers, "rate": self._rate, "number": self._numbers.at()}
        begin = _begin_of(events)
        more["view"], more["before"] = self._views.at(begin - 1), self._numbers.at(begin - 1)
        more["incarnation"] = self._laboratory.configuration.incarnation
        return header(*sizes, **more), events

    def _life_of_a_number(self, after: int) -> list[Line]:
        """All that belongs to the newest number that is done. Empty: there is none."""
        done = Counter(event["sequence_number"] for event in self._events if event.get("e") == "executed")
        settled = self._settled()
        for number in sorted(done, reverse=True):
            if done[number] < self._quorums.quorum:
                continue
            mine = [event for event in self._events if number in (event.get("n"), event.get("sequence_number"))]
            first = min(event["t"] for event in mine)
            if first <= after:
                return []
            proposals = [event for event in mine if event["k"] == "msg" and event["m"] == "PRE-PREPARE"]
            if proposals and max(event["t"] for event in mine) < settled and self._is_whole(number, mine):
                followed = {request for event in proposals for request in event["r"] or ()}
                if followed and all(map(_opens_session, followed)):
                    continue  # the request that it was opened for begins before it ends, and would be passed over
                return self._join([*mine, *self._requests_and_replies(proposals, followed)])
        return []

    def _requests_and_replies(self, proposals: list[Line], requests: set[str]) -> Iterator[Line]:
        """The replies to these requests, and the requests as they reached whoever made these proposals."""
        proposers = {event["by"] for event in proposals}
        for event in self._events:
            is_meant = event.get("m") == "REPLY" or (event.get("m") == "REQUEST" and event["by"] in proposers)
            if is_meant and event["r"][0] in requests:
                yield event

    def _is_whole(self, number: int, events: list[Line]) -> bool:
        """Whether the replicas have looked at a number for all its life. If not, a vote that was counted might be
        missing from the picture, and one that arrived might be drawn as lost."""
        times = [event["t"] for event in events]
        if any(place.has_left_out(number, min(times), max(times) + SETTLED) for place in self._places):
            return False
        sent = {_key(event, 0) for event in events if event["k"] == "msg"}
        unsent = {event.get("as") for event in events if event["k"] == "got" and _key(event, 0) not in sent}
        return not unsent or bool(self._lied_by(max(times)))  # a liar's frames need not be what it reports

    def _settled(self) -> int:
        """Until when all running replicas have told what they saw."""
        heard = [place.heard_at for place in self._places if not place.has(*SILENT)]
        return min(heard, default=0) - SETTLED

    def _view_change(self, after: int) -> list[Line] | None:
        """The newest view change that nobody has shown yet. None: there is none. Empty: it is not complete yet.

        The numbers that follow it are episodes of their own."""
        entered = [event for event in self._events if self._is_honest_entry(event)]
        view = max((event["view"] for event in entered), default=0)
        times = [event["t"] for event in entered if event["view"] == view]
        if not times or min(times) <= after:
            return None
        steps = (event for event in self._events if event.get("e") in ("view-change", "entered-view"))
        start, until = min(step["t"] for step in steps if step["view"] == view) - MARGIN, min(times) + MARGIN
        events = [event for event in self._events if start <= event["t"] <= until and _is_of_view_change(event)]
        if until >= self._settled():
            return []
        return self._join([*self._contested(after, min(times)), *events][:EPISODE_LINES_MAX])

    def _contested(self, after: int, until: int) -> list[Line]:
        """The votes and steps of the last number for which honest replicas got different proposals.

        A view change follows at once, so that number never becomes an episode of its own."""
        events = [event for event in self._events if after < event["t"] < until]
        digests: defaultdict[tuple[int, int], set[str]] = defaultdict(set)
        for event in events:
            if event["k"] == "got" and event["m"] == "PRE-PREPARE" and self._is_honest(event):
                digests[event["v"], event["n"]].add(event["d"])
        slot = max((slot for slot in digests if len(digests[slot]) > 1), default=None)
        return [event for event in events if _slot_of(event) == slot] if slot else []

    def _is_honest(self, event: Line) -> bool:
        return not self._places[event["by"]].history.has_at("lie", event["t"])

    def _is_honest_entry(self, event: Line) -> bool:
        """A liar enters the view of its own NEW-VIEW, also if all others refuse that."""
        return event.get("e") == "entered-view" and self._is_honest(event)

    def _join(self, events: Sequence[Line]) -> list[Line]:
        """Give each message its arrival, as its receiver told it, and one line for each receiver."""
        arrivals: defaultdict[tuple[Any, ...], list[int]] = defaultdict(list)
        sendings: defaultdict[tuple[Any, ...], list[int]] = defaultdict(list)
        for event in events:
            if event["k"] == "got":
                arrivals[_key(event, event["by"])].append(event["t"])
            for receiver in self._receivers(event) if event["k"] == "msg" else ():
                sendings[event["by"], _key(event, receiver)].append(event["t"])
        heard = {_key(event, event["by"]) for event in self._events if event["k"] == "got"}  # also after the episode
        tellers = {event["by"] for event in events}
        found: list[Line] = []
        for event in events:
            if event["k"] == "got":
                continue
            if event["k"] != "msg":
                found.append(self._with_clients(event))
                continue
            sender, plain = event["by"], {key: value for key, value in event.items() if key not in ("by", "to", "from")}
            if plain.get("as") == sender:
                del plain["as"]
            if plain["m"] in ("REQUEST", "REPLY"):
                client = self._number(event["r"][0])
                ends = (client, sender) if plain["m"] == "REQUEST" else (sender, client)
                found.append(self._with_clients({**plain, "from": ends[0], "to": ends[1], "at": None}))
                continue
            for receiver in self._receivers(event):
                key = _key(event, receiver)
                at = self._arrival(event, receiver, arrivals[key], sendings[sender, key])
                if at is None and key not in heard and receiver in tellers and self._has_told(receiver, event["t"]):
                    at = []  # it was lost, or refused as not authentic
                found.append(self._with_clients({**plain, "from": sender, "to": receiver, "at": at}))
        return found

    def _has_told(self, replica: int, moment: int) -> bool:
        """Whether a replica would have reported a message that was sent to it at this moment.

        It would if it has not been dead or paused since, and has answered long enough after that moment."""
        place = self._places[replica]
        return place.heard_at > moment + SETTLED and not place.history.had(SILENT, moment)

    def _receivers(self, message: Line) -> list[int]:
        to = message.get("to")
        return [other for other in range(len(self._places)) if other != message["by"]] if to is None else [to]

    def _arrival(self, message: Line, receiver: int, arrivals: list[int], sendings: list[int]) -> list[int] | None:
        """When a message arrived: a list of one time, an empty list if it was lost, or None if nobody knows.

        Copies of a message look alike, so `sendings` and `arrivals` have the times of all of them. If a cut or a death
        may have lost this copy, only an arrival before the next sending counts as its own."""
        t = message["t"]
        if any(self._places[node].history.had(("cut", "kill"), t) for node in (message["by"], receiver)):
            again = min((sent for sent in sendings if sent > t), default=math.inf)
            before = max((sent for sent in sendings if sent < t), default=None)
            mine = [arrival for arrival in arrivals if arrival < again and (before is None or arrival >= t)]
            return [max(t, min(mine))] if mine else []
        return [min((arrival for arrival in arrivals if arrival >= t), default=t)] if arrivals else None

    def _with_clients(self, event: Line) -> Line:
        """The event with numbers for clients instead of the beginnings of their keys."""
        if not event.get("r"):
            return {**event}
        return {**event, "r": [f"{self._number(name)}.{name.partition('.')[2]}" for name in event["r"]]}

    def _number(self, request: str) -> int:
        return self._clients.setdefault(request.partition(".")[0], len(self._places) + len(self._clients))


def decode_moment(body: bytes) -> int | None:
    """The time in this JSON, if it has one."""
    try:
        moment: int | None = _decode_moment(body)
    except msgspec.DecodeError as error:
        raise ConfigurationError(f"this is no time: {error}") from None
    return moment


def _opens_session(request: str) -> bool:
    return request.split(".")[1:2] == ["0"]


def _begin_of(events: Sequence[Line]) -> int:
    """When the replicas began an episode. Its request may be much older."""
    return next((event["t"] for event in events if event.get("m") != "REQUEST"), now())


def _slot_of(event: Line) -> tuple[int | None, int | None]:
    """The view and the sequence number of a message or a step."""
    return event.get("v", event.get("view")), event.get("n", event.get("sequence_number"))


def _is_of_view_change(event: Line) -> bool:
    is_step = event.get("e") in ("view-change", "entered-view") or event.get("type") in ("ViewChange", "NewView")
    return is_step or event.get("m") in ("VIEW-CHANGE", "NEW-VIEW")


def _key(event: Line, receiver: int) -> tuple[Any, ...]:
    """What a message is recognised by, at its sender and at its receiver."""
    return (receiver, event["m"], event.get("as"), event.get("v"), event.get("n"), event.get("d"))
