"""The verdict on an attack: whether anything was broken, and how well callers were served."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from heapq import merge
from itertools import chain
from typing import Final

from msgspec import Struct

from quorate.core.admission import ORDINARY
from quorate.core.quorum import quorums_of
from quorate.lab.attack.control import Event, LabStatus
from quorate.lab.attack.measure import grown
from quorate.lab.sim.checkers import Judge
from quorate.lab.sim.linearizability import Call, is_linearizable, unexplained_prefix

_PROBLEMS_MAX: Final = 20
_CALLS_SHOWN: Final = 8
_SETTLED: Final = "normal"
"""The status of an active replica that is not changing views."""
Counts = dict[str, int]


class Verdict(Struct, frozen=True, kw_only=True):
    """The outcome of one attack: safety, linearizability and availability."""

    attack: str
    kind: str
    row: str
    replicas: tuple[int, ...] = ()
    """The replicas that attacked. Empty: a client attacked."""
    skipped: str = ""
    """Why the attack was skipped."""
    failed: str = ""
    """Why the attack was run but there is no verdict."""
    safe: bool = True
    """Whether all correct replicas agree and still run."""
    linearizable: bool = True
    """Whether the callers' history is linearizable, and no acknowledged write is lost."""
    available: bool = True
    """Whether every caller was served again after the attack, and all correct replicas are up to date."""
    problems: tuple[str, ...] = ()
    operations: int = 0
    unknown_outcomes: int = 0
    operations_per_second: float = 0.0
    operations_per_second_before: float = 0.0
    longest_gap_seconds: float = 0.0
    recovery_seconds: float | None = None
    views: int = 0
    """Number of views that the cluster advanced."""
    noticed: Counts = {}
    """Counts of misbehaviour detected by correct replicas."""
    remarks: tuple[str, ...] = ()

    @property
    def is_bad(self) -> bool:
        """Whether a check failed or there is no verdict."""
        return bool(self.failed) or not (self.safe and self.linearizable and self.available)


class Snapshot(Struct, frozen=True):
    """A snapshot of the replicas' answers to INSPECT and `Tell`. Replicas that did not answer are omitted."""

    reports: dict[int, dict[str, object]]
    told: dict[int, LabStatus]

    def view(self, replica_count: int) -> int:
        """The view in which the cluster works: the latest one that f + 1 replicas have reached. A replica that was cut
        off may ask for a later one alone."""
        settled = [replica for replica, report in self.reports.items() if report.get("status") == _SETTLED]
        views = sorted(self._numbers("view", settled), reverse=True)
        weak = quorums_of(replica_count).weak
        return views[weak - 1] if len(views) >= weak else max(views, default=0)

    def executed(self, replicas: Collection[int]) -> list[int]:
        """The last sequence number that each of these replicas has executed."""
        return self._numbers("last_executed", replicas)

    def _numbers(self, name: str, replicas: Collection[int]) -> list[int]:
        found = (report.get(name) for replica, report in self.reports.items() if replica in replicas)
        return [number for number in found if isinstance(number, int)]


def broken_rules(correct: Collection[int], told: Mapping[int, LabStatus], faults: int) -> list[str]:
    """Check the correct replicas' trace events with the simulator's safety checker, and return the violations."""
    judge = Judge(set(correct), set(), faults)
    steps = (_steps((replica,), told) for replica in sorted(correct))
    for replica, event in merge(*steps, key=lambda step: step[1].time):
        judge.hear(replica, event.name, event.details)
        if event.name == "state-diverged":
            judge.accuse("equal checkpoints", f"replica {replica} has another state than a quorum: {event.details}")
    return [f"{rule}: {text}" for rule, text in judge.verdicts[:_PROBLEMS_MAX]]


def _steps(correct: Collection[int], told: Mapping[int, LabStatus]) -> list[tuple[int, Event]]:
    return [(replica, event) for replica in sorted(correct) if replica in told for event in told[replica].events]


def absent(correct: Collection[int], look: Snapshot) -> list[str]:
    """Return a problem description for each correct replica that no longer answers."""
    gone = [replica for replica in sorted(correct) if replica not in look.told]
    return [f"replica {replica} is correct and does not run any more" for replica in gone]


def unexplained(histories: Mapping[str, list[Call]]) -> list[str]:
    """Describe the non-linearizable registers and their suspect calls."""
    problems = []
    for key, calls in sorted(histories.items()):
        if not is_linearizable(calls):
            lines = [f"  {_line(call)}" for call in unexplained_prefix(calls)[-_CALLS_SHOWN:]]
            problems.append("\n".join([f"register {key} has no linearization; the last calls:", *lines]))
    return problems


def _line(call: Call) -> str:
    learnt = "?" if call.results is None else call.results[0].decode()
    return f"{call.invoked} to {call.returned} {call.client}: {call.operations[0].decode()} -> {learnt}"


def noticed(
    correct: Collection[int], attackers: Collection[int], liar: str, before: Snapshot, after: Snapshot, since: int
) -> Counts:
    """Count what correct replicas detected: the attacker's refused messages and malformed frames, and the causes of
    view changes after *since*."""
    counts: Counts = {}
    for _, event in _steps(correct, after.told):
        if event.name == "view-change" and event.time >= since:
            what = f"view left: {event.details['reason']}"
            counts[what] = counts.get(what, 0) + 1
    for replica in correct:
        if replica in before.told and replica in after.told:
            named = grown(*(_named(look.told[replica], attackers) for look in (before, after)))
            frames = _grown(before, after, replica, lambda report: _frames(report, attackers, liar))
            for what, count in chain(named.items(), frames.items()):
                counts[what] = counts.get(what, 0) + count
    return dict(sorted(counts.items(), key=lambda item: -item[1]))


def _grown(before: Snapshot, after: Snapshot, replica: int, count: Callable[[Mapping[str, object]], Counts]) -> Counts:
    return grown(count(before.reports.get(replica, {})), count(after.reports.get(replica, {})))


def _named(told: LabStatus, attackers: Collection[int]) -> Counts:
    """Count refused messages in an attacker's name that network faults cannot explain."""
    found = (one for one in told.refusals if one.sender in attackers and one.reason not in ORDINARY)
    return {f"{one.type}: {one.reason} of replica {one.sender}": one.count for one in found}


def _frames(report: Mapping[str, object], attackers: Collection[int], liar: str) -> Counts:
    """Count malformed frames on an attacker's link, rejected before reaching the protocol."""
    names = {f"replica {replica}" for replica in attackers} | {f"client {liar}"}
    rows = report.get("refused")
    found: Counts = {}
    for row in rows if isinstance(rows, list) else ():
        if row["peer"] in names:
            found[f"{row['reason']} from {row['peer']}"] = row["count"]
    return found
