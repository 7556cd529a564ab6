"""Judges the pictures of the screen Live: by their own lines, and by what the replicas say they have done."""

from __future__ import annotations

import json
import re

from quorate.lab.page.lies import describe_lies
from support.page.page_judge import CLAIMS, LOOK, Judge, claim

LOOK_LIVE = f"""(count) => JSON.stringify({{
  ...JSON.parse(({LOOK})(count)), drawn: [lab.run.header, ...lab.run.events], names: [...lab.run.names],
}})"""
"""Runs in the page, as LOOK does. `drawn` has the lines in their columns, and `lines` with their real times."""

LIVE_CLAIMS = []
AWAY = ("kill", "cut", "pause", "recover")
BLAMELESS = ("pause", "unobserved")
RECORDED = ("prepared", "committed", "executed", "entered-view", "view-change")
LIE_NAMES = re.compile("|".join(f"“{lie['name']}”" for lie in describe_lies()))
"""Some contain "null", which anywhere else is a value that the page has failed to fill in."""
REPEATED = re.compile(r"In an earlier picture: (.*?\.)(?=[A-Z]|$)")
"""One item of a liar's list. In the panel's text the next item follows without a space."""


class LiveJudge(Judge):
    """An episode is a part of what happened, and nobody hears what clients do."""

    claims = (LIVE_CLAIMS, CLAIMS)

    def __init__(self, seen, earlier=()):
        super().__init__(json.loads(json.dumps(seen["drawn"])))
        self.seen, self.names = seen, dict(seen["names"])  # the numbering goes on from earlier pictures
        self.earlier = earlier

    def faults(self):
        """All that is false in the picture."""
        seen = self.seen
        checks = [
            *((self.check_caption, caption["text"], caption["t"]) for caption in seen["told"]),
            *((self.check_sight, sight) for sight in seen["sights"]),
            *((self.check_flight, message) for message in self.messages),
            (self.check_nothing_is_missing, seen),
        ]
        found = []
        for check, *arguments in checks:
            try:
                check(*arguments)
            except AssertionError as error:
                found.append(str(error).splitlines()[0])
        return list(dict.fromkeys(found))

    def check_flight(self, message):
        """No message leaves a replica that is drawn as dead, or gets through a link that is drawn as cut."""
        ends = message["from"], message["to"]
        assert not self.is_down(ends[0], message["t"]), f"a dead replica sends: {message}"
        for t in (message["t"], *message["at"]) if message["at"] and max(ends) < self.n else ():
            assert not any(self.has(end, "cut", t) for end in ends), f"it gets through a cut: {message}"

    def check_sight(self, sight):
        super().check_sight(sight)
        told = [caption["text"] for caption in self.seen["told"] if caption["t"] <= sight["now"]]
        if sight["caption"] not in told:
            self.check_caption(sight["caption"], sight["now"])
        for text in (sight["caption"], sight["position"], *sight["liars"], *sight["waits"]):
            assert not re.search(r"undefined|NaN|null|Infinity", LIE_NAMES.sub("", text)), text

    def check_liar(self, text, now):
        """A repeated finding was judged with the picture that first showed it, which must be of the same lie."""
        for finding in REPEATED.findall(text):
            heading = re.match(r"[^.]* lies\. [^.]*\.", text)[0]
            panels = (panel for picture in self.earlier for sight in picture["sights"] for panel in sight["liars"])
            shown = (REPEATED.sub("", panel) for panel in panels if panel.startswith(heading))
            assert any(finding in panel for panel in shown), f"no earlier picture says: {finding}"
        super().check_liar(REPEATED.sub("", text), now)

    def has_reason(self, now, by, view, reason):
        """What a replica had heard may lie before the episode, so its own word has to do."""
        own = [*self.did("view-change", now, by=by), *self.reports_of(by, now)]
        noted = " ".join(line.get("reason", "") for line in own if line["view"] == view)
        if reason.startswith("two different proposals"):
            return "told others something else" in noted
        if not reason.startswith("f + 1"):
            return super().has_reason(now, by, view, reason)
        calls = [m for m in self.sent["VIEW-CHANGE"] if m["to"] == by and m["v"] >= view and m["at"]]
        for step in self.did("view-change", now, by=by, view=view):
            causes = [m for m in calls if m["real"] + (m["took"] or 0) <= step["real"]]
            drawn = {m["from"] for m in causes if m["at"][0] <= step["t"]}
            if len(drawn) < min(self.f + 1, len({m["from"] for m in causes})):
                return False
        return "f + 1" in noted

    def away(self, now):
        return {at for at in range(self.n) if any(self.has(at, what, now) for what in AWAY)}


def faults_against_records(seen, records, broken):
    """What a picture says, and the replicas do not. *records* has the steps of those that were honest and ran all the
    time, and *broken* what was done to whom. On a busy machine any replica may stand still, or be slow to open its
    socket."""
    header, *lines = seen["drawn"]
    accused = {(line["who"], line["what"]) for line in lines if line["k"] == "do" and line["what"] not in BLAMELESS}
    for who, what in (accused | {(who, "lie") for who in header["lied"]}) - broken:
        yield f"replica {who} is accused: {what}"
    for step in (line for line in lines if line.get("e") in RECORDED and line["by"] in records):
        fields = {key: step[key] for key in ("e", "view", "sequence_number", "digest", "reason") if key in step}
        if not any(fields.items() <= own.items() for own in records[step["by"]]):
            yield f"its replica knows nothing of this step: {step}"
    steps = [step for record in records.values() for step in record]
    entered = {0, *(step["view"] for step in steps if step["e"] == "entered-view")}
    highest = max((step["sequence_number"] for step in steps if step["e"] == "executed"), default=0)
    for view in {view_in(sight) for sight in seen["sights"]} - entered:
        yield f"no honest replica has entered view {view}"
    if header["number"] > highest:
        yield f"no honest replica has reached number {header['number']}"


def view_in(sight):
    return int(re.match(r"view (\d+)", sight["position"])[1])


def live_claim(pattern):
    return claim(pattern, LIVE_CLAIMS)


@live_claim(r"Replica (\d+) (is dead|is cut off|stands still|recovers)\.")
def _(judge, now, replica, words):
    troubles = {"is dead": "kill", "is cut off": "cut", "stands still": "pause", "recovers": "recover"}
    return judge.has(replica, troubles[words], now)


@live_claim(r"Replica (\d+) runs, but is not observed: only what other replicas get from it is drawn\.")
def _(judge, now, replica):
    return judge.has(replica, "unobserved", now)


@live_claim(r"That takes (\d+) VIEW-CHANGEs\.")
def _(judge, now, needed):
    return needed == judge.quorum


@live_claim(r"Replica (\d+) starts again\.")
def _(judge, now, replica):
    return judge.is_down(replica, now - 1) and not judge.is_down(replica, now)


@live_claim(r"Replica (\d+) stops lying\.")
def _(judge, now, replica):
    return not judge.is_honest(replica, now - 1) and judge.is_honest(replica, now)


@live_claim(r"Replica (\d+) is no longer cut off\.")
def _(judge, now, replica):
    return judge.has(replica, "cut", now - 1) and not judge.has(replica, "cut", now)


@live_claim(r"Replica (\d+) has recovered, and may vote again\.")
def _(judge, now, replica):
    return judge.recovers(replica, now - 1) and not judge.recovers(replica, now)


@live_claim(r"Tentative execution: replica (\d+) executes (\w+) and replies once it is prepared, without [^.]*\.")
def _(judge, now, by, name):
    replies = judge.said("REPLY", now, by, tentative=True)
    return judge.did("prepared", now, by=by) and any(judge.names.get(m["r"][0]) == name for m in replies)


@live_claim(r"Client ([A-Z]) accepts the result of (\w+): it has (\d+) equal replies\.")
def _(judge, now, letter, name, count):
    request = next(request for request, known in judge.names.items() if known == name)
    votes = judge.votes({"kind": "reply", "by": judge.n + ord(letter) - 65, "request": request}, now)
    voters = [[voter for voter, other in votes if other == digest] for _, digest in votes]
    judge.equal, judge.count = max(voters, key=len, default=[]), count
    return len(judge.equal) >= count


@live_claim(r"Tentative execution needs 2f \+ 1: then so many are prepared that the request survives a view change\.")
def _(judge, now):
    return judge.count == 2 * judge.f + 1


@live_claim(r"It waits for 2f \+ 1, since this cluster also answers reads without ordering them\.")
def _(judge, now):
    return judge.count == judge.header["answers"] == 2 * judge.f + 1


@live_claim(r"Messages are on their way\.")
def _(judge, now):
    return bool(judge.messages)


@live_claim(r"There is no new request to show\. Send one, and see what the replicas do with it\.")
def _(judge, now):
    return not judge.header.get("waits") and judge.n - len(judge.away(now)) >= judge.quorum


@live_claim(r"Your request waits for its answer\.")
def _(judge, now):
    return judge.header["waits"]


@live_claim(r"Without ([^.]*) there is no quorum of (\d+)\. No request is ordered until there is one again\.")
def _(judge, now, whom, quorum):
    away = judge.away(now)
    return away == set(map(int, re.findall(r"\d+", whom))) and judge.n - len(away) < quorum == judge.quorum
