"""Replays a recorded world as runs of `agreement`, one for each sequence number."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from quorate.messages.digests import NULL_DIGEST
from quorate.messages.protocol import Commit, Decided, Message, NewView, Prepare, PrePrepare, Reply, ViewChange
from quorate.messages.records import CheckpointRecord, DecidedRecord, PreparedRecord, Record, ViewRecord
from specification import agreement
from specification.logic import DIGEST, RESULT, VIEW
from specification.recording import Completed, Received, Sent, Started, Stored, Traced, Transcript, message_in
from specification.replay_replies import Acceptance, Answer, Replies
from specification.run import Refused, Run


class Action(NamedTuple):
    """What a correct replica did for one sequence number."""

    kind: str
    """The method of `Replay` that takes its steps."""
    replica: int
    view: int | None
    digest: bytes


class Heard(NamedTuple):
    """Who has told a replica something about one number and digest."""

    prepares: frozenset[tuple[int, int]] = frozenset()
    """Pairs of view and sender."""
    commits: frozenset[tuple[int, int]] = frozenset()
    decided: frozenset[int] = frozenset()


class Report(NamedTuple):
    """A VIEW-CHANGE, with the (view, digest) pairs of P and Q by sequence number."""

    replica: int
    view: int
    low_watermark: int
    p: Mapping[int, list[tuple[int, bytes]]]
    q: Mapping[int, list[tuple[int, bytes]]]

    @classmethod
    def of(cls, message: ViewChange) -> Report:
        p, q = {}, {}
        for claims, by_number in (message.prepared, p), (message.pre_prepared, q):
            for claim in claims:
                by_number.setdefault(claim.sequence_number, []).append((claim.view, claim.digest))
        return cls(message.replica, message.view, message.low_watermark, p, q)

    def claims(self, number: int) -> list[tuple[int, bytes]]:
        return [*self.p.get(number, ()), *self.q.get(number, ())]


class Choice(NamedTuple):
    """A NEW-VIEW, which may be wrong."""

    view: int
    low_watermark: int
    chosen: Mapping[int, bytes]
    reports: list[Report]

    @classmethod
    def of(cls, message: NewView) -> Choice:
        inner = [Report.of(one) for one in map(message_in, message.view_changes) if isinstance(one, ViewChange)]
        chosen = {entry.sequence_number: entry.digest for entry in message.chosen}
        return cls(message.view, message.checkpoint.sequence_number, chosen, inner)

    def claims(self, number: int) -> list[tuple[int, bytes]]:
        own = (self.view, self.chosen.get(number, NULL_DIGEST))
        return [own, *(claim for report in self.reports for claim in report.claims(number))]


Entry = tuple[Action, Heard] | Report | Choice | Answer | Acceptance


class History:
    """The events of a world, sorted by sequence number. What is repeated counts when it first happens."""

    def __init__(self, transcript: Transcript) -> None:
        self.replicas, self.liars = transcript.replicas, transcript.liars
        self.proposal_is_vote = not transcript.settings.early_proposals
        self._now = 0
        self._actions: defaultdict[int, dict[Action, tuple[int, Heard]]] = defaultdict(dict)
        self._view_changes: dict[Message, tuple[int, Report | Choice]] = {}
        self._heard: defaultdict[tuple[int, int, bytes], Heard] = defaultdict(Heard)
        self._tentative: defaultdict[int, dict[int, bytes]] = defaultdict(dict)
        self._checkpoints = Counter[int]()
        self._replies = Replies(transcript)
        for event in transcript.events:
            self._now += 1
            match event:
                case Received(receiver, message):
                    self._see_received(receiver, message)
                case Sent(replica, message) if replica not in self.liars:
                    self._see_sent(replica, message)
                case Stored(replica, record) if replica not in self.liars:
                    self._see_stored(replica, record)
                case Traced(replica) if replica not in self.liars:
                    self._see_traced(event)
                case Started(replica):
                    self._tentative[replica].clear()
                case Completed(attempt, results):
                    self._replies.see_accepted(self._now, attempt, results)

    def by_number(self) -> Iterator[tuple[int, list[Entry]]]:
        """Each number that a correct replica has spoken of, and all that concerns it, in order."""
        reports = [one for _, one in self._view_changes.values() if isinstance(one, Report)]
        replies = self._replies.by_number()
        for number in sorted({*self._actions, *replies, *(number for one in reports for number in (*one.p, *one.q))}):
            actions = self._actions[number]
            views = [action.view for action in actions if action.view is not None]
            views += [view for report in reports for view, _ in report.claims(number)]
            first_view = min(views, default=0)  # earlier ones know nothing of this number
            entries = [(time, (action, heard)) for action, (time, heard) in actions.items()] + replies[number]
            for time, one in self._view_changes.values():
                if one.low_watermark < number and one.view >= first_view:
                    entries.append((time, one))
            yield number, [entry for _, entry in sorted(entries, key=lambda timed: timed[0])]

    def _add(self, kind: str, replica: int, view: int | None, number: int, digest: bytes) -> None:
        self._now += 1
        heard = self._heard[replica, number, digest]
        self._actions[number].setdefault(Action(kind, replica, view, digest), (self._now, heard))

    def _add_view_change(self, message: ViewChange | NewView) -> None:
        if message not in self._view_changes:
            self._view_changes[message] = self._now, (Report if isinstance(message, ViewChange) else Choice).of(message)

    def _see_received(self, receiver: int, message: Message) -> None:
        match message:
            case Prepare(view, number, digest, sender):
                heard = self._heard[key := (receiver, number, digest)]
                self._heard[key] = heard._replace(prepares=heard.prepares | {(view, sender)})
            case Commit(view, number, digest, sender):
                heard = self._heard[key := (receiver, number, digest)]
                self._heard[key] = heard._replace(commits=heard.commits | {(view, sender)})
            case Decided(entries, sender):
                for entry in entries:
                    heard = self._heard[key := (receiver, entry.sequence_number, entry.digest)]
                    self._heard[key] = heard._replace(decided=heard.decided | {sender})
            case NewView():
                self._add_view_change(message)
            case Reply():
                self._replies.see_received(message)

    def _see_sent(self, replica: int, message: Message) -> None:
        match message:
            case PrePrepare(view, number, digest) if self.proposal_is_vote:
                self._add("vote", replica, view, number, digest)
            case Prepare(view, number, digest):
                self._add("vote", replica, view, number, digest)
            case Commit(view, number, digest):
                self._add("prepare", replica, view, number, digest)
            case Decided(entries):
                for entry in entries:
                    self._add("decide", replica, None, entry.sequence_number, entry.digest)
            case ViewChange() | NewView():
                self._add_view_change(message)
                for entry in message.chosen if isinstance(message, NewView) and self.proposal_is_vote else ():
                    self._add("vote", replica, message.view, entry.sequence_number, entry.digest)
            case Reply():
                self._see_reply(replica, message)

    def _see_reply(self, replica: int, reply: Reply) -> None:
        """A final reply may be the first sign of a decision."""
        chain, checkpoint = self._tentative[replica], self._checkpoints[replica]
        for number, digest in self._replies.final_batches(reply, chain).items():
            if number > checkpoint:
                self._add("decide", replica, None, number, digest)
        self._now += 1
        self._replies.see_sent(self._now, reply, chain, checkpoint)

    def _see_stored(self, replica: int, record: Record) -> None:
        """A replica that crashes between a record and its message goes on as if it had sent that."""
        match record:
            case PreparedRecord(number, digest, view):
                self._add("prepare", replica, view, number, digest)
            case DecidedRecord(number, digest):
                self._add("decide", replica, None, number, digest)
            case CheckpointRecord(sequence_number=number):
                self._checkpoints[replica] = max(number, self._checkpoints[replica])
            case ViewRecord(frame=frame) if (message := message_in(frame)).replica == replica:
                self._see_sent(replica, message)

    def _see_traced(self, traced: Traced) -> None:
        replica, event, details = traced
        tentative = self._tentative[replica]
        match event:
            case "executed":
                tentative.pop(details["sequence_number"], None)
                self._add("decide", replica, None, details["sequence_number"], details["digest"])
            case "executed-tentatively":
                tentative[details["sequence_number"]] = details["digest"]
                for number, digest in tentative.items():
                    self._add("execute_tentatively", replica, details["view"], number, digest)
            case "tentative-undone":
                tentative.clear()


class Replay:
    """Finds the steps for what happened to one sequence number. A quorum counts only if the replica has heard it."""

    def __init__(self, history: History, number: int, entries: list[Entry]) -> None:
        self._history, self._number = history, number
        views, digests, results = {0}, set(), set()
        for entry in entries:
            if isinstance(entry, Report | Choice):
                pairs = entry.claims(number)
                views.add(entry.view)
            elif isinstance(entry, Answer | Acceptance):
                pairs = entry.claims()
                results.add(entry.result)
            else:
                pairs = [(entry[0].view or 0, entry[0].digest)]
            views.update(view for view, _ in pairs)
            digests.update(digest for _, digest in pairs)
        self._views = sorted(views)
        self.run = Run(history.replicas, history.liars, {VIEW: self._views, DIGEST: sorted(digests), RESULT: results})

    def follow(self, entry: Entry) -> None:
        match entry:
            case Report():
                self.report(entry)
            case Choice():
                self.choose(entry)
            case Answer() | Acceptance():
                entry.take(self.run)
            case (Action(kind, i, v, d), heard):
                if v:
                    self.run.take(agreement.move_to_view, i, v)
                getattr(self, kind)(i, v, d, heard)

    def vote(self, i: int, v: int, d: bytes, heard: Heard) -> None:
        if self.run.has(agreement.voted, i, v, d):
            return
        backups = self._voters(v, d, _senders(heard.prepares, v)) - {self._primary(v)}
        if i == self._primary(v) or not self.run.take_if_allowed(agreement.vote_with_others, i, v, d, among=backups):
            self.run.take(agreement.vote, i, v, d)

    def prepare(self, i: int, v: int, d: bytes, heard: Heard) -> None:
        self.vote(i, v, d, heard)  # a restart may have come between the vote's record and its PREPARE
        implied = {i, self._primary(v)} if self._history.proposal_is_vote else {i}
        self.run.take(agreement.prepare, i, v, d, among=self._voters(v, d, _senders(heard.prepares, v) | implied))

    def decide(self, i: int, _: None, d: bytes, heard: Heard) -> None:
        for v, j in heard.commits:
            self.run.hear(agreement.prepared, j, v, d)
        for v in self._views:
            if self.run.take_if_allowed(agreement.commit, i, v, d, among=_senders(heard.commits, v) | {i}):
                return
        for j in heard.decided:
            self.run.hear(agreement.decided, j, d)
        try:
            self.run.take(agreement.learn, i, d, among=heard.decided)
        except Refused as refusal:
            raise Refused(f"no view has a quorum of COMMITs, and {refusal}") from None

    def execute_tentatively(self, i: int, v: int, d: bytes, _: Heard) -> None:
        self.run.take(agreement.execute_tentatively, i, v, d)

    def report(self, report: Report) -> None:
        run, i, v = self.run, report.replica, report.view
        run.take(agreement.move_to_view, i, v)
        for w, d in report.p.get(self._number, ()):
            run.take(agreement.report_p, i, v, w, d)
        for w, d in report.q.get(self._number, ()):
            run.take(agreement.report_q, i, v, w, d)
        if self._number not in report.p:
            for w, d in [(w, d) for j, w, d in run.facts[agreement.prepared] if j == i]:
                any(run.take_if_allowed(agreement.refute, u, w, d) for u in self._views)
            run.take(agreement.report_empty_p, i, v)

    def choose(self, choice: Choice) -> None:
        """A wrong NEW-VIEW allows nothing, so it is noticed when a correct replica acts on it."""
        run, number, v = self.run, self._number, choice.view
        reports = [report for report in choice.reports if report.view == v and report.low_watermark < number]
        for report in reports:
            if number not in report.p:
                run.hear(agreement.p_is_empty, report.replica, v)
            for fact, claims in (agreement.in_p, report.p), (agreement.in_q, report.q):
                for w, d in claims.get(number, ()):
                    run.hear(fact, report.replica, v, w, d)
        senders, digest = {report.replica for report in reports}, choice.chosen.get(number, NULL_DIGEST)
        if digest == NULL_DIGEST:
            run.take_if_allowed(agreement.choose_by_rule_b, v, among=senders)
        for w in {w for report in reports for w, d in report.p.get(number, ()) if d == digest}:
            run.take_if_allowed(agreement.choose_by_rule_a, v, w, digest, among=senders)

    def _primary(self, v: int) -> int:
        return v % self._history.replicas

    def _voters(self, v: int, d: bytes, senders: set[int]) -> set[int]:
        for j in senders:
            self.run.hear(agreement.voted, j, v, d)
        return senders


def _senders(votes: Iterable[tuple[int, int]], view: int) -> set[int]:
    return {sender for voted_in, sender in votes if voted_in == view}


def replay(transcript: Transcript) -> Counter[str]:
    """Return how often each step was taken. Raises Refused."""
    history, taken = History(transcript), Counter[str]()
    for number, entries in history.by_number():
        one = Replay(history, number, entries)
        try:
            for entry in entries:
                one.follow(entry)
        except Refused as refusal:
            raise Refused(f"sequence number {number}: {refusal}") from None
        taken += one.run.taken
    return taken
