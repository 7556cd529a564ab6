"""Judges what the lab page shows by the lines of the run file alone. It shares no code with the page."""

from __future__ import annotations

import re
from collections import defaultdict
from functools import cached_property
from itertools import chain, combinations

CONCLUSIONS = ("gets", "fails")
"""What a simulated client says when it has enough equal replies."""
LOOK = """(count) => {
  const { player } = lab;
  const all = (selector, within = document) => [...within.querySelectorAll(selector)];
  const look = (place) => {
    player.seek(place);
    const box = (element) => ["left", "top", "right", "bottom"].map((side) => element.getBoundingClientRect()[side]);
    const { figure } = lab, inFigure = (x) => new DOMPoint(x).matrixTransform(figure.svg.getScreenCTM().inverse()).x;
    const timeAt = (x) => player.pace.time(figure.left + inFigure(x) / figure.unit);
    return {
      now: player.now,
      caption: document.getElementById("caption").textContent.replaceAll("\\u00a0", " "),
      position: document.getElementById("position").textContent,
      since: player.pace.time(lab.figure.left),
      liars: all("#findings:not([hidden]) > div").map(({ textContent }) => textContent),
      waits: all("#findings:not([hidden]) .waits").map(({ textContent }) => textContent),
      plates: all(".node").slice(1).map((row) =>
        [".role", ".fault"].map((part) => row.querySelector(part).textContent)),
      crosses: [...lab.figure.drawn.keys()].map((key) => key.match(/^head (\\d+) true/)?.[1])
        .filter(Boolean).map(Number),
      checkpoints: all('[data-kind="CHECKPOINT"]').map(({ dataset, classList }) =>
        [Number(dataset.number), dataset.digest, classList.contains("story-0")]),
      paths: all('.flight:is([data-kind="PRE-PREPARE"], [data-kind="COMMIT"]) .path').map((path) =>
        [path.parentNode.dataset.kind, path.parentNode.dataset.number, path.getAttribute("d")]),
      stars: all(".node.primary").map(({ dataset }) => Number(dataset.node)),
      figure: box(document.getElementById("figure")),
      labels: all("#figure .label").map((label) => [label.textContent, box(label)]),
      ballots: all(".ballot").map((ballot) => ({
        ...JSON.parse(ballot.dataset.about),
        dots: all("[data-from]:not(.ignored)", ballot).map(({ dataset }) => [Number(dataset.from), dataset.digest]),
        ignored: all(".ignored", ballot).map(({ dataset }) => [Number(dataset.from), dataset.digest]),
        colours: all("[data-from]", ballot).map(({ dataset, classList }) => [dataset.digest, classList[0]]),
        status: ballot.querySelector(".status")?.textContent ?? "",
        tick: ballot.querySelector(".tick") !== null,
        tickAt: all(".tick", ballot).map((tick) => timeAt(box(tick)[0] + 1))[0],
      })),
    };
  };
  const spread = (things) => things.filter((_, at) => at % Math.ceil(things.length / count) === 0);
  const after = (entries) => spread(entries).map(({ t }) => player.pace.place(t) + 0.01);
  const length = player.end - player.begin, unusual = player.told.filter(({ mark }) => mark);
  const even = Array.from({ length: count }, (_, at) => player.end - (1 - (at + 1) / count) * length);
  const places = player.window ? even : [...after(player.told), ...after(unusual), ...even];
  const newViews = lab.run.flights.filter((flight) => flight.m === "NEW-VIEW");
  return JSON.stringify({ told: player.told, newViews, sights: places.map(look), lines: lab.lines });
}"""
"""Runs in the page: all captions of its run, and what it draws at about three times *count* moments."""

STEPS = {"prepare": "prepared", "commit": "committed", "checkpoint": "stable", "view-change": "entered-view"}
MOVES = ("view-change", "entered-view")
PROGRESS = r"(?<!not )(are|is) enough|are a quorum|Nobody wait|catches up|next replica its turn"
"""Promises that need a quorum of working replicas."""
GREY = "story-9"
LABEL = "“([^”]*)”"
CLAIMS = []


class Judge:
    claims = (CLAIMS,)

    def __init__(self, lines):
        self.header, *events = lines
        self.n, self.f, self.quorum = self.header["n"], self.header["f"], self.header["quorum"]
        self.deeds = [line for line in events if line["k"] == "do"]
        self.reported = [line for line in events if line["k"] == "view"]
        self.moves = [line for line in events if line["k"] == "view" or line.get("e") in MOVES]
        for end in (line for line in events if line["k"] == "over"):
            same = (deed for deed in self.deeds if (deed["what"], deed["who"]) == (end["what"], end["who"]))
            next(deed for deed in same if "until" not in deed)["until"] = end["t"]
        self.recoveries = []
        for deed in (deed for deed in self.deeds if deed["what"] == "recover"):
            ends = (line["t"] for line in events if line.get("e") == "recovered" and line["by"] == deed["who"])
            deed.setdefault("until", min((t for t in ends if t >= deed["t"]), default=1e18))
            self.recoveries.append(deed)
        self.verdicts = [line for line in events if line["k"] == "verdict"]
        self.says = [line for line in events if line["k"] == "say"]
        self.liars = {deed["who"] for deed in self.deeds if deed["what"] == "lie" and deed["who"] < self.n}
        self.steps, self.sent, self.names, self.batches = defaultdict(list), defaultdict(list), {}, defaultdict(list)
        self.messages = [line for line in events if line["k"] == "msg"]
        self.forged, self.about = set(), defaultdict(list)
        for line in events:
            if line.get("reason") in ("not authentic", "of another sender"):
                self.forged.add((line["t"], line["sender"], line["by"], line["type"]))
            if line["k"] == "step" and self.is_honest(line["by"], line["t"]):
                self.steps[line["e"]].append(line)
            elif line["k"] == "msg":
                self._note(line)
        self.ticks = 0

    def _note(self, message):
        self.sent[message["m"]].append(message)
        subject = message["r"][0] if message["m"] == "REPLY" else (message.get("v"), message.get("n"))
        self.about[message["m"], subject].append(message)
        is_made_up = message["m"] == "REPLY" and not self.is_honest(message["from"], message["t"])
        for request in () if message.get("opens") or is_made_up else message.get("r") or ():
            client, session, *_ = [*request.split("."), None]
            if request not in self.names and session not in ("0", None):
                number = 1 + sum(known.startswith(f"{client}.") for known in self.names)
                self.names[request] = f"{chr(65 + int(client) - self.n)}{number}"
        if message["m"] == "PRE-PREPARE" and message["r"] is not None:
            self.batches[message["d"]].append(message["r"])

    def is_honest(self, node, t):
        turns = [d for d in self.deeds if d["what"] in ("lie", "recover") and d["who"] == node and d["t"] <= t]
        return not turns or turns[-1]["what"] != "lie" or turns[-1].get("until", 1e18) <= t

    def recovers(self, node, now):
        return [deed for deed in self.recoveries if deed["who"] == node and deed["t"] <= now < deed["until"]]

    @cached_property
    def is_safe(self):
        return all(len(self.liars_at(deed["t"])) <= self.f for deed in self.deeds)

    def is_called(self, digest, label):
        if not re.fullmatch(r"[A-Z]\d+( [A-Z]\d+)*\u2032*", label):  # it names no requests
            return True
        named = ([self.names[request] for request in batch if request in self.names] for batch in self.batches[digest])
        return label.rstrip("\u2032").split() in named

    def did(self, event, now, **fields):
        """The steps of honest replicas until now that have these fields."""
        return [step for step in self.steps[event] if step["t"] <= now and fields.items() <= step.items()]

    def said(self, kind, now, sender, **fields):
        return [m for m in self.sent[kind] if m["t"] <= now and m["from"] == sender and fields.items() <= m.items()]

    def liars_at(self, now):
        """A liar counts until it has recovered."""
        times = {liar: [now, *(deed["t"] - 1 for deed in self.recovers(liar, now))] for liar in self.liars}
        return {liar for liar in self.liars if not all(self.is_honest(liar, t) for t in times[liar])}

    def is_down(self, node, now):
        """By what the replica's process did, not by what was planned for it."""
        if self.header["source"] == "live":
            return self.has(node, "kill", now)
        lives = [say for say in self.says if say["who"] == node and say["text"].startswith(("crashes", "starts"))]
        return [say["text"] for say in lives if say["t"] <= now][-1:] == ["crashes"]

    def is_paused(self, node, now):
        return self.has(node, "pause", now)

    def has(self, node, what, now):
        deeds = (deed for deed in self.deeds if (deed["what"], deed.get("who")) == (what, node))
        return any(deed["t"] <= now < deed.get("until", 1e18) for deed in deeds)

    def reports_of(self, replica, now):
        return [line for line in self.reported if line["who"] == replica and line["t"] <= now]

    def came(self, kinds, now, to):
        return [m for kind in kinds for m in self.sent[kind] if m["to"] == to and any(t <= now for t in m["at"])]

    def calls_at(self, primary, now):
        """Whose VIEW-CHANGE for the view that is wanted a replica has had in its hands."""

        def is_read(message, arrival):
            is_forged = (arrival, message["from"], primary, message["m"]) in self.forged
            pauses = (deed for deed in self.deeds if (deed["what"], deed.get("who")) == ("pause", primary))
            read = max([arrival, *(d.get("until", 1e18) for d in pauses if d["t"] <= arrival)])
            deaths = (deed["t"] for deed in self.deeds if (deed["what"], deed.get("who")) == ("kill", primary))
            is_gone = self.is_down(primary, arrival) or any(arrival < t <= read for t in deaths)
            return read <= now and not is_forged and not is_gone

        calls = [m for m in self.about["VIEW-CHANGE", (self.leaver[1], None)] if m["t"] <= now]
        came = [m for m in calls if m["to"] == primary and m["at"] and is_read(m, m["at"][0])]
        return {m.get("as", m["from"]) for m in calls if m["from"] == primary or m in came}

    def view_of(self, replica, now):
        """The view that a replica has entered or asked for last, and whether it has entered it."""
        if self.header["source"] == "live":  # it may have lied or started again, so the last word counts
            own = (line for line in self.moves if line.get("by", line.get("who")) == replica and line["t"] <= now)
            said = [(line["view"], line.get("entered", line.get("e") == "entered-view")) for line in own]
            return [(self.header.get("view", 0), True), *said][-1]
        moves = [step for event in MOVES for step in self.did(event, now, by=replica)]
        since = max([0, *(deed["t"] for deed in self.recoveries if deed["who"] == replica and deed["t"] <= now)])
        return max([(0, True), *((step["view"], step["e"] == "entered-view") for step in moves if step["t"] >= since)])

    def view_at(self, now):
        """The newest view that an honest replica has entered. One that has lied may report a view of its own."""
        liars = {*self.header.get("lied", ()), *(d["who"] for d in self.deeds if d["what"] == "lie" and d["t"] <= now)}
        reports = [line for line in self.reported if line["entered"] and line["t"] <= now and line["who"] not in liars]
        return max([self.header.get("view", 0), *(line["view"] for line in reports + self.did("entered-view", now))])

    def has_reason(self, now, by, view, reason):
        """Whether a replica asked for a view for this reason, and had seen what the reason says."""
        noted = " ".join(step["reason"] for step in self.did("view-change", now, by=by, view=view))
        noted += " ".join(line.get("reason", "") for line in self.reports_of(by, now) if line["view"] == view)
        if reason == "f + 1 others have asked for a later view":
            askers = {m.get("as", m["from"]) for m in self.came(["VIEW-CHANGE"], now, by) if m["v"] >= view}
            return "f + 1" in noted and len(askers - {by}) > self.f
        if reason == "two different proposals were reported for one number":
            heard = defaultdict(set)
            for m in self.came(["PRE-PREPARE", "PREPARE", "COMMIT", "NEW-VIEW"], now, by):
                for number, digest in m.get("chosen", [(m.get("n"), m.get("d"))]):
                    heard[m["v"], number].add(digest)
            return any(v == view - 1 and len(digests) > 1 for (v, _), digests in heard.items())
        if reason == f"view {view - 1} could not be entered in time":
            return "came in time" in noted and not self.did("entered-view", now, by=by, view=view - 1)
        words = {
            "a request has waited for too long": "oldest request",
            "the primary seems too slow": "proposes late",
            "the primary's clock seems wrong": "clock is wrong",
            "proposals were missing too often": "does not reach",
            "a replica that has recovered cannot enter the present view": "cannot enter it",
            "the primary has asked for a later view": "the primary left the view",
            "another replica waits alone for the next view": "waits alone",
            "the NEW-VIEW was wrong": "NEW-VIEW was wrong",
        }
        return words.get(reason, reason) in noted

    def faulty(self, now):
        found = set()
        for deed in self.deeds:
            is_over = deed["what"] == "lie" and self.is_honest(deed["who"], now)
            if deed["t"] <= now < deed.get("until", 1e18) and not is_over:
                found |= {deed["who"]} if "who" in deed else set.intersection(*map(set, deed.get("links", [()])))
        return {node for node in found if node < self.n}

    @cached_property
    def false_answers(self):
        """By request: when an honest client took a result, while honest replicas gave another."""
        found = {}
        gets = {(say["who"], say["t"]) for say in self.says if say["text"].startswith(CONCLUSIONS)}
        for reply in self.sent["REPLY"]:
            true = {m["d"] for m in self.about["REPLY", reply["r"][0]] if self.is_honest(m["from"], m["t"])}
            for t in reply["at"]:
                if (reply["to"], t) in gets and self.is_honest(reply["to"], t) and true and reply["d"] not in true:
                    found[reply["r"][0]] = t
        return {request: t for request, t in found.items() if request in self.names}

    # ------------------------------------------------------------------------------------------- what must be shown

    def check_nothing_is_missing(self, seen):
        verdicts = [caption["t"] for caption in seen["told"] if caption["text"].startswith("Safety is broken")]
        for request, t in self.false_answers.items():
            assert min(verdicts, default=1e18) <= t, f"no verdict on the false result of {request}"
        for step in self.steps["entered-view"]:
            view, by = step["view"], step["by"]
            refusals = self.did("refused", step["t"], by=by, type="NewView", sender=view % self.n)
            came = [m["t"] for m in self.about["NEW-VIEW", (view, None)] if m["to"] == by and m["at"]]
            if any("VIEW-CHANGE" in each["reason"] and each["t"] > min(came) for each in refusals):
                drawn = [m for m in seen["newViews"] if (m["v"], m["to"]) == (view, by)]
                assert any(m["t"] > min(came) for m in drawn), "the good one is not drawn"

    def check_liar(self, text, now):
        """What the panel below the figure says of one liar."""
        if len(self.faulty(now)) > self.f:
            assert not re.search(PROGRESS, text), text
        if not (match := re.match(r"Replica (\d+) lies", text)):
            return
        who = int(match[1])
        assert not self.is_honest(who, now), text
        since = min(deed["t"] for deed in self.deeds if deed["what"] == "lie" and deed["who"] == who)
        led = self.view_at(since) % self.n == who
        assert not (led and "only while the liar is the primary" in text), f"it was the primary: {text}"
        assert not ("gave up waiting" in text and "Nobody wait" in text), text
        assert self.is_safe or "At most one" not in text, text
        mine = [m for m in self.messages if m["from"] == who and m["t"] >= since]
        for number, rest in re.findall(r"true CHECKPOINT for number (\d+) to [^.]*, but not to ([^.]*)", text):
            true = {step["digest"] for step in self.did("stable", now, sequence_number=int(number))}
            told = {str(m["to"]) for m in mine if m["m"] == "CHECKPOINT" and m["d"] in true}
            assert not told & set(re.findall(r"\d+", rest)), text
        for number in re.findall(r"number (\d+) names a digest that nobody proposed", text):
            proposed = {m["d"] for m in self.sent["PRE-PREPARE"]}
            assert any(
                m["m"] in ("PREPARE", "COMMIT") and m["n"] == int(number) and m["d"] not in proposed for m in mine
            )
        for number in re.findall(r"number (\d+) it told [^.]*\. The PREPAREs of honest backups do not match", text):
            votes = [m for m in self.sent["PREPARE"] if m["n"] == int(number) and self.is_honest(m["from"], m["t"])]
            assert len({m["d"] for m in votes}) > 1, text
        for refusers in re.findall(r"Replicas? ([\d, and]+) refused its", text):
            for by in map(int, re.findall(r"\d+", refusers)):
                times = [step["t"] for step in self.did("refused", now, by=by) if not self.is_down(by, step["t"])]
                assert any(not self.is_paused(by, t) or not self.is_paused(by, now) for t in times), text
        for waited in re.findall(r"without a sequence number for ([\d.]+) ms", text):
            turns = [s["t"] for s in self.did("view-change", now) if s["view"] % self.n == who]
            assert who == 0 or float(waited) <= (now - min(turns)) / 1000 + 0.1, f"it was a backup then: {text}"
        if found := re.search(r"nothing for number (\d+)\. The others were a quorum", text):
            assert self.did("committed", 1e18, sequence_number=int(found[1])), text
        if found := re.search(r"no vote for number (\d+)\. Only replicas? ([^.]*) did", text):
            named = set(map(int, re.findall(r"\d+", found[2])))
            votes = [m for m in self.sent["PRE-PREPARE"] + self.sent["PREPARE"] if m["n"] == int(found[1])]
            assert len(named) < self.quorum, text
            assert any(named == {m.get("as", m["from"]) for m in votes if m["v"] == vote["v"]} for vote in votes), text
        for step in self.did("entered-view", now) if "refused its NEW-VIEW" in text else ():
            refusals = self.did("refused", step["t"], by=step["by"], type="NewView", sender=who)
            if step["view"] % self.n == who and any("VIEW-CHANGE" in each["reason"] for each in refusals):
                assert "began with the liar as its primary" in text, text

    # ------------------------------------------------------------------------------------------------------ pictures

    def check_sight(self, sight):
        now = sight["now"]
        view = self.view_at(now)
        assert sight["stars"] == [view % self.n], f"the star is not on the primary of view {view}"
        assert re.match(rf"view {view}primary replica {view % self.n}sequence number \d", sight["position"])
        for ballot in sight["ballots"]:
            self.check_ballot(ballot, now)
            if ballot["kind"] == "reply":
                arrivals = [t for m in self.about["REPLY", ballot["request"]] for t in m["at"]]
                assert max(arrivals) >= sight["since"] - 1, f"it stands over a later round: {ballot}"
        for replica, (role, fault) in enumerate(sight["plates"]):
            self.check_plate(replica, role, fault, view, now)
        for place in sight["crosses"]:
            self.check_cross(self.messages[place], now)
        for text in sight["waits"]:
            self.check_caption(text, now)
        for text in sight["liars"]:
            self.check_liar(text, now)
        for number, digest, is_blue in sight["checkpoints"] if self.is_safe else ():
            true = {m["d"] for m in self.about["CHECKPOINT", (None, number)] if self.is_honest(m["from"], m["t"])}
            assert is_blue == (digest in true), f"the colour of CHECKPOINT {number} with {digest}"
        proposals = {(number, path) for kind, number, path in sight["paths"] if kind == "PRE-PREPARE"}
        for kind, number, path in sight["paths"]:
            is_point = len(set(re.findall(r"[-\d.e]+ [-\d.e]+", path))) < 3
            assert kind != "COMMIT" or is_point or (number, path) not in proposals, "a proposal hides a COMMIT"
        left, top, right, bottom = sight["figure"]
        for text, box in sight["labels"]:
            assert min(box[0] - left, box[1] - top, right - box[2], bottom - box[3]) > -1, f"{text} is cut"
        for (one, a), (other, b) in combinations(sight["labels"], 2):
            assert min(a[2] - b[0], b[2] - a[0], a[3] - b[1], b[3] - a[1]) <= 1.6, f"{one} covers {other}"

    def check_plate(self, replica, role, fault, view, now):
        assert (fault == "is dead") == self.is_down(replica, now), f"at {now} replica {replica} {fault or 'runs'}"
        assert (fault == "runs unobserved") == self.has(replica, "unobserved", now), f"replica {replica} {fault}"
        if fault in ("is dead", "runs unobserved") or self.recovers(replica, now) or not self.is_honest(replica, now):
            return
        own, is_entered = self.view_of(replica, now)
        apart = f"{'still' if own < view else 'alone'} in view {own}"
        usual = apart if own != view else "primary" if view % self.n == replica else "backup"
        assert role == (usual if is_entered else f"wants view {own}"), f"at {now} replica {replica} is not: {role}"

    def check_cross(self, message, now):
        """A message with a cross is lost or has found its receiver dead, or that has read and refused it by now."""
        if not message["at"]:
            return
        to, arrival = message["to"], message["at"][0]
        is_forged = (arrival, message["from"], to, message["m"]) in self.forged
        is_read = not (self.is_paused(to, arrival) and self.is_paused(to, now))
        refusals = [step for step in self.did("refused", now, by=to, type="NewView") if step["t"] >= arrival]
        is_refused = message["m"] == "NEW-VIEW" and (refusals or not self.is_honest(to, now))
        is_true = self.is_down(to, arrival) or (is_forged and is_read) or is_refused
        assert arrival <= now, f"a cross before it has arrived: {message}"
        assert is_true, f"at {now} it has a cross: {message}"

    def check_ballot(self, ballot, now):
        kind, by, dots = ballot["kind"], ballot["by"], ballot["dots"]
        for (one, a), (other, b) in combinations(ballot["colours"], 2):
            assert (one == other) == (a == b) or a == b == GREY, f"colours and digests differ: {ballot}"
        is_away = self.is_paused(by, now) or self.is_down(by, now)
        assert not (is_away and ballot["status"].endswith("…")), f"it checks nothing: {ballot}"
        assert len({voter for voter, _ in dots}) == len(dots), f"a replica has two dots: {ballot}"
        assert {tuple(dot) for dot in dots} <= self.votes(ballot, now), f"a dot for a vote that never came: {ballot}"
        self.ticks += ballot["tick"]
        vouched = {ballot["view"] % self.n} if kind == "prepare" else set()  # PP-7: the backups stand for the primary
        if ballot["tick"]:
            before = {voter for voter, _ in self.votes(ballot, ballot["tickAt"] + 1)} | vouched
            needed = self.header["answers"] if kind == "reply" else self.quorum
            assert len(before) >= needed, f"a tick stands before the vote that earns it: {ballot}"
        most = max(sum(digest == other for _, other in dots) for _, digest in dots)
        if count := re.match(r"(\d+)( votes| of |/|$)", ballot["status"]):
            assert int(count[1]) < self.quorum, f"enough votes, no tick, and no word why: {ballot}"
        if kind == "reply":
            assert not (ballot["tick"] and ballot["request"] in self.false_answers), f"a tick for a lie: {ballot}"
            assert not ballot["tick"] or most >= self.header["answers"], f"a tick for too few replies: {ballot}"
            return
        if kind in ("prepare", "commit") and not any(deed.get("who") == by for deed in self.deeds):
            shown = {voter for voter, _ in dots + ballot["ignored"]}
            assert shown == {voter for voter, _ in self.votes(ballot, now)}, f"a vote has no dot: {ballot}"
        about = {"view": ballot.get("view"), "sequence_number": ballot.get("number")}
        steps = self.did(STEPS[kind], now, by=by, **{key: value for key, value in about.items() if value is not None})
        if ballot["tick"]:
            assert steps, f"a tick for a step that was not taken: {ballot}"
            matching = {voter for voter, digest in dots if digest == steps[0].get("digest", "")}
            assert len(matching | vouched) >= self.quorum, f"a tick for too few votes: {ballot}"
        elif kind in ("prepare", "commit"):
            assert not steps, f"no tick for a step that was taken: {ballot}"

    def votes(self, ballot, now):
        """Who has said what to the ballot's node until now, authentically."""
        kind, by, view, number = ballot["kind"], ballot["by"], ballot.get("view"), ballot.get("number")
        found = set()
        for name in (kind.upper(), *(("PRE-PREPARE", "NEW-VIEW") if kind == "prepare" else ())):
            subject = ballot["request"] if kind == "reply" else (view, None if name == "NEW-VIEW" else number)
            for m in self.about[name, subject]:
                voter = m.get("as", m["from"])
                arrivals = [t for t in m["at"] if t <= now and (t, m["from"], by, name) not in self.forged]
                is_here = m["to"] == by and arrivals and not m.get("isUnreported")
                has_come = is_here or (m["from"] == voter == by and m["t"] <= now)
                if not has_come or (kind == "prepare" and (voter == view % self.n) == (name == "PREPARE")):
                    continue
                claims = m["chosen"] if name == "NEW-VIEW" else [(m.get("n"), m.get("d", ""))]
                found |= {(voter, digest) for n, digest in claims if n == number}
        return found

    # ------------------------------------------------------------------------------------------------------ captions

    def check_caption(self, text, now):
        """Every sentence has to be one of those below, and true. So a new kind of caption needs a check."""
        rest = text
        while rest:
            for pattern, check in chain(*self.claims):
                if match := pattern.match(rest):
                    words = [int(word) if word and word.isdecimal() else word for word in match.groups()]
                    assert check(self, now, *words), f"at {now} this is false: {match[0]} (in: {text})"
                    rest = rest[match.end() :].lstrip()
                    break
            else:
                raise AssertionError(f"nobody checks this claim: {rest}")

    def took(self, kind, now, by, count, number, label=""):
        """Whether a replica took the step of a ballot, and had the votes for it."""
        for step in self.did(STEPS[kind], now, by=by, sequence_number=number):
            votes = self.votes({"kind": kind, "by": by, "view": step.get("view"), "number": number}, now)
            matching = sum(digest == step["digest"] for _, digest in votes)
            if matching >= count == self.quorum and self.is_called(step["digest"], label):
                self.last = step
                return True
        return False

    def stays(self, *events, **fields):
        """Whether honest replicas never take these steps for another digest than the step that was last spoken of."""
        number, digest = self.last["sequence_number"], self.last["digest"]
        steps = [step for event in events for step in self.did(event, 1e18, sequence_number=number, **fields)]
        return self.is_safe and all(step["digest"] == digest for step in steps)


def claim(pattern, claims=CLAIMS):
    return lambda check: claims.append((re.compile(pattern), check))


@claim(r"Request: (.*?) (?:is|are) sent\. A request needs a sequence number from the primary\.")
def _(judge, now, names):
    sent = {judge.names.get(m["r"][0]) for m in judge.sent["REQUEST"] if m["t"] <= now and m["from"] >= judge.n}
    batches = (m.get("r", ()) for m in judge.sent["PRE-PREPARE"] if m["t"] < now and judge.is_honest(m["from"], m["t"]))
    executed = (step["r"] for step in judge.did("executed", now - 1))
    old = {judge.names.get(request) for requests in chain(batches, executed) for request in requests}
    return set(re.findall(r"[A-Z]\d+", names)) <= sent - old


@claim(rf"Pre-prepare: replica (\d+), the primary of view (\d+), proposes {LABEL} for sequence number (-?\d+)\.")
def _(judge, now, primary, view, label, number):
    proposals = judge.said("PRE-PREPARE", now, primary, v=view, n=number)
    return primary == view % judge.n and any(judge.is_called(m["d"], label) for m in proposals)


@claim(r"Read: client ([A-Z]) asks ([^.]*) directly\. A read gets no sequence number, and needs (\d+) equal answers\.")
def _(judge, now, letter, whom, needed):
    asked = {m["to"] for m in judge.said("READ", now, judge.n + ord(letter) - 65, t=now)}
    return asked == set(map(int, re.findall(r"\d+", whom))) and needed == judge.quorum


@claim(r"The primary of view (\d+) lies\. For sequence number (\d+) it tells (.*”)\.")
def _(judge, now, view, number, versions):
    told = judge.said("PRE-PREPARE", now, view % judge.n, v=view, n=number)
    if len({m["d"] for m in told}) < 2 or all(judge.is_honest(m["from"], now) for m in told):
        return False
    return all(
        any(m["to"] == int(hearer) and judge.is_called(m["d"], label) for m in told)
        for hearers, label in re.findall(rf"replicas? ([^“]*){LABEL}", versions)
        for hearer in re.findall(r"\d+", hearers)
    )


@claim(
    rf"Prepare: replica (\d+), a backup, accepts {LABEL} for sequence number (\d+), and sends PREPARE to all others\."
)
def _(judge, now, backup, label, number):
    votes = [m for m in judge.said("PREPARE", now, backup, n=number) if judge.is_called(m["d"], label)]
    is_backup = judge.is_honest(backup, now) and any(backup != m["v"] % judge.n for m in votes)
    return is_backup and len({m["to"] for m in votes}) == judge.n - 1


@claim(rf"Replica (\d+) is prepared: it has a quorum of (\d+) votes for {LABEL} at sequence number (\d+)\.")
def _(judge, now, by, count, label, number):
    is_true = judge.took("prepare", now, by, count, number, label)
    judge.last = is_true and judge.did("prepared", now, by=by, sequence_number=number)[-1]
    return is_true


@claim(r"No other proposal for it can be prepared in view (\d+)\.")
def _(judge, now, view):
    return judge.last["view"] == view and judge.stays("prepared", view=view)


@claim(rf"Replica (\d+) has committed {LABEL} at sequence number (\d+): it has a quorum of (\d+) COMMITs\.")
def _(judge, now, by, label, number, count):
    return judge.took("commit", now, by, count, number, label)


@claim(r"No later view can change that\.")
def _(judge, now):
    return judge.stays("committed", "executed")


@claim(r"No later view can change that, unless more than f replicas lie\.")
def _(judge, now):
    return len(judge.liars_at(now)) <= judge.f


@claim(r"With (\d+) liars? among (\d+), that guarantees nothing\.")
def _(judge, now, liars, n):
    return (liars, n) == (len(judge.liars_at(now)), judge.n) and liars > judge.f


@claim(r"Client ([A-Z]) accepts the result of (\w+): it has (\d+) equal repl(?:y|ies)\.")
def _(judge, now, letter, name, count):
    client = judge.n + ord(letter) - 65
    request = next(request for request, known in judge.names.items() if known == name)
    votes = judge.votes({"kind": "reply", "by": client, "request": request}, now)
    voters = [[voter for voter, other in votes if other == digest] for _, digest in votes]
    judge.equal, judge.count = max(voters, key=len), count
    has_result = any(
        (say["who"], say["t"]) == (client, now) and say["text"].startswith(CONCLUSIONS) for say in judge.says
    )
    return has_result and len(judge.equal) >= count


@claim(r"That is f \+ 1, so at least one comes from an honest replica\.")
def _(judge, now):
    return judge.count == judge.f + 1 and any(judge.is_honest(voter, now) for voter in judge.equal)


@claim(r"It waits for (2f \+ 1|a quorum), since this cluster also answers reads without ordering them\.")
def _(judge, now, size):
    count = judge.quorum if size == "a quorum" else 2 * judge.f + 1
    return judge.count == count and judge.header["plan"]["settings"]["read_only_path"]


@claim(r"Replica (\d+) sends VIEW-CHANGE for view (\d+), whose primary is replica (\d+): ([^.]*)\.")
def _(judge, now, by, view, primary, reason):
    judge.leaver = by, view
    return primary == view % judge.n and judge.has_reason(now, by, view, reason)


@claim(r"It gives up its own view: here the primary has a timer too, unlike in the paper\.")
def _(judge, now):
    by, view = judge.leaver
    return by == (view - 1) % judge.n and judge.view_of(by, now - 1) == (view - 1, True)


@claim(r"Replica (\d+) wants view (\d+): ([^.]*)\.")
def _(judge, now, by, view, reason):
    judge.leaver = by, view
    judge.askers = {m.get("as", m["from"]) for m in judge.about["VIEW-CHANGE", (view, None)] if m["t"] <= now}
    judge.askers |= {line["who"] for line in judge.reported if line["view"] == view and line["t"] <= now}
    return judge.view_of(by, now) == (view, False) and judge.has_reason(now, by, view, reason)


@claim(r"View (\d+) has begun, so far without it\.")
def _(judge, now, view):
    return view == judge.leaver[1] == judge.view_at(now)


@claim(r"Others have gone on to view (\d+)\.")
def _(judge, now, view):
    return judge.view_at(now) == view > judge.leaver[1]


@claim(r"That takes (\d+) VIEW-CHANGEs, and only ([^.]*) sent one\.")
def _(judge, now, needed, askers):
    return len(judge.askers) < needed == judge.quorum and judge.askers == set(map(int, re.findall(r"\d+", askers)))


@claim(r"A quorum has asked for it, and it is the turn of replica (\d+)\.")
def _(judge, now, primary):
    return len(judge.calls_at(primary, now)) >= judge.quorum and primary == judge.leaver[1] % judge.n


@claim(r"A quorum has asked for it, but its primary, replica (\d+), has got only (\d+) of the (\d+) VIEW-[^.]*\.")
def _(judge, now, primary, got, needed):
    is_short = len(judge.calls_at(primary, now)) == got < needed == judge.quorum <= len(judge.askers)
    return is_short and primary == judge.leaver[1] % judge.n


@claim(r"It does not vote until it enters a view\.")
def _(judge, now):
    by, view = judge.leaver
    later = [m for m in judge.sent["PREPARE"] if m["from"] == by and m["t"] > now and judge.is_honest(by, m["t"])]
    return all(m["v"] >= view and judge.view_of(by, m["t"]) >= (m["v"], True) for m in later)


@claim(r"Replica (\d+) has a quorum of VIEW-CHANGEs, and sends NEW-VIEW\. View (\d+) begins, and it is the primary\.")
def _(judge, now, by, view):
    has_quorum = len(judge.votes({"kind": "view-change", "by": by, "view": view}, now)) >= judge.quorum
    return by == view % judge.n and has_quorum and judge.said("NEW-VIEW", now, by, v=view)


@claim(r"Replica (\d+) accepts (?:the|a later) NEW-VIEW, and enters view (\d+)\. Its primary is replica (\d+)\.")
def _(judge, now, by, view, primary):
    return primary == view % judge.n and judge.did("entered-view", now, by=by, view=view)


@claim(r"Replica (\d+) checks the NEW-VIEW of replica (\d+), and refuses it\.")
def _(judge, now, by, sender):
    return judge.did("refused", now, by=by, sender=sender, type="NewView") and not judge.is_honest(sender, now)


@claim(r"Checkpoint (\d+) is stable at replica (\d+): (\d+) replicas report the same state\. It discards [^.]*\.")
def _(judge, now, number, by, count):
    return judge.took("checkpoint", now, by, count, number)


@claim(
    rf"Safety is broken\. Under sequence number (\d+), "
    rf"replica (\d+) executed {LABEL} and replica (\d+) executed {LABEL}\."
)
def _(judge, now, number, one, label, other, rival):
    a, b = (judge.did("executed", now, by=by, sequence_number=number)[0]["digest"] for by in (one, other))
    return a != b and label != rival and judge.is_called(a, label) and judge.is_called(b, rival)


@claim(r"Safety is broken\. Client [A-Z] accepts a false result of (\w+): no honest replica gave it\.")
def _(judge, now, name):
    return any((judge.names[request], t) == (name, now) for request, t in judge.false_answers.items())


@claim(r"Safety is broken\. Client ([A-Z]) accepts a false answer to a read: no honest replica gave it\.")
def _(judge, now, letter):
    answers = [m for m in judge.sent["READ-REPLY"] if m["to"] == judge.n + ord(letter) - 65]
    taken = next(m for m in answers if now in m["at"])
    true = {m["d"] for m in answers if m["nonce"] == taken["nonce"] and judge.is_honest(m["from"], m["t"])}
    return len(judge.liars) > judge.f and bool(true) and taken["d"] not in true


@claim(r"Safety is broken\. (?!Under).*")
def _(judge, now):
    return any(verdict["t"] <= now for verdict in judge.verdicts)


@claim(r"Replica (\d+) starts again, with what it has on its disk\.")
def _(judge, now, replica):
    return judge.header["source"] == "sim" and judge.is_down(replica, now - 1) and not judge.is_down(replica, now)


@claim(r"Replica (\d+) goes on, and reads what has arrived meanwhile\.")
def _(judge, now, replica):
    return judge.is_paused(replica, now - 1) and not judge.is_paused(replica, now) and not judge.is_down(replica, now)


@claim(r"Replica (\d+) recovers: it starts again with an honest program and new keys\. It does not vote until [^.]*\.")
def _(judge, now, replica):
    votes = [m for m in judge.sent["PREPARE"] + judge.sent["COMMIT"] if m["from"] == replica and m["t"] > now]
    has_voted = any(judge.recovers(replica, m["t"]) and judge.is_honest(replica, m["t"]) for m in votes)
    return judge.recovers(replica, now) and not has_voted


@claim(r"Replica (\d+) has recovered, and may vote again\.")
def _(judge, now, replica):
    return judge.did("recovered", now, by=replica, t=now)


@claim(r"Replica (\d+) is no longer cut off\.")
def _(judge, now, replica):
    cuts = [deed for deed in judge.deeds if all(replica in link for link in deed.get("links", [()]))]
    return {cut["until"] for cut in cuts if cut["t"] <= now <= cut["until"]} == {now}


@claim(r"(?:Replica (\d+)|Client ([A-Z])) (dies|loses|stands|lies)\b.*")
def _(judge, now, replica, letter, verb):
    who = replica if letter is None else judge.n + ord(letter) - 65
    what = {"dies": "kill", "loses": "cut", "stands": "pause", "lies": "lie"}[verb]
    deeds = [deed for deed in judge.deeds if deed["what"] == what and deed["t"] <= now <= (deed.get("until") or now)]
    return any(deed.get("who") == who or all(who in link for link in deed.get("links", [()])) for deed in deeds)
