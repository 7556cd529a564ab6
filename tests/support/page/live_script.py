"""A running laboratory without processes: its replicas report from a script."""

from __future__ import annotations

import json

from quorate.lab.attack.control import LabStatus
from quorate.lab.page.live import LiveCluster

SECOND = 1_000_000
WAITED = "the oldest request was not executed in time"


class Script:
    """Four replicas that report what they are told to, by a clock that moves only here."""

    def __init__(self, folder):
        self.live, self.now, self.number = LiveCluster(folder, has_values=False), SECOND, 0
        self.seen, self.states = [[] for _ in range(4)], [{} for _ in range(4)]

    def note(self, by, k, **fields):
        self.now += 100
        self.seen[by].append(json.dumps({"k": k, "t": self.now, **fields}).encode())

    def send(self, by, hearers, m, **fields):
        self.note(by, "msg", m=m, to=None, **{"as": by}, **fields)
        for hearer in sorted(set(hearers) - {by}):
            self.note(hearer, "got", m=m, **{"as": by}, **fields)

    def wait(self, seconds=1):
        for _ in range(seconds):
            self.now += SECOND
            for at in range(4):
                self.ask(at)

    def ask(self, at):
        place = self.live._places[at]
        if silence := self.states[at].get("silence"):
            self.seen[at] = [] if silence == "unobserved" else self.seen[at]
            self.live._note_silence(place, silence)
            return
        told = {"lies": (), "has_lied": False, "view": 0, "seen": tuple(self.seen[at])} | self.states[at]
        self.live._take(place, LabStatus(at, pid=1, failure="", seen_until=9, **told))
        self.seen[at] = []

    def request(self, voters=range(4), late=()):
        self.order(voters, late)
        self.wait()

    def order(self, voters, late=(), view=0):
        self.number += 1
        n, r = self.number, [f"ab.7.{self.number}"]
        slot, step = {"v": view, "n": n, "d": f"a{n}"}, {"view": view, "sequence_number": n, "digest": f"a{n}"}
        self.send(view, [*voters, *late], "PRE-PREPARE", r=r, **slot)
        for by in voters[1:]:
            self.send(by, [*voters, *late], "PREPARE", **slot)
        for by in voters:
            self.note(by, "step", e="prepared", **step)
            self.note(by, "msg", m="REPLY", v=view, r=r, d="ee", tentative=True)
        for by in voters:
            self.send(by, [*voters, *late], "COMMIT", **slot)
        for by in voters:
            self.note(by, "step", e="committed", **step)
            self.note(by, "step", e="executed", **step)
        for by in late:
            self.note(by, "msg", m="REPLY", v=1, r=r, d="ee")

    def leave_view(self, by, hearers, view=1, reason=WAITED):
        self.note(by, "step", e="view-change", view=view, reason=reason)
        self.send(by, hearers, "VIEW-CHANGE", v=view, prepared=[], checkpoints=[])
        self.states[by] |= {"view": None, "wanted_view": view}

    def enter_view(self, view, replicas):
        self.send(view, replicas, "NEW-VIEW", v=view, chosen=[], checkpoints=[])
        for by in sorted(replicas, key=lambda at: (at - view) % 4):
            self.note(by, "step", e="entered-view", view=view)
            self.states[by] |= {"view": view}

    def begin_view(self, view=1):
        self.enter_view(view, range(4))
        self.wait()

    def change_view(self, view=1):
        for by in (1, 2, 3):
            self.leave_view(by, range(4), view)
        self.begin_view(view)

    def episode(self, after=0):
        answer = self.live.routes()["/live"](json.dumps(after).encode())
        return [json.loads(line) for line in b"".join(answer.parts).splitlines()]
