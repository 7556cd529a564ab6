"""Identifies the calls whose execution differed between replicas.

Up to f replicas may lie. So a call or field is reported only if f + 1 replicas name it, and the service is called
non-deterministic only if more than f differ from the largest group. The results are used only in diagnostics.
"""

from __future__ import annotations

import asyncio
import shlex
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from itertools import chain
from pathlib import Path
from typing import Any, Final, NamedTuple

from quorate.client.aio import AsyncClient
from quorate.core.quorum import quorums_of
from quorate.errors import RequestFailed
from quorate.messages.batch_report import BatchReport, CallReport
from quorate.monitor.answers import Answer, NoAnswer
from quorate.monitor.diagnosis import group_by_value
from quorate.runtime.health.agreement import name_replicas

BATCHES_MAX: Final = 16
"""Maximum number of batches that are examined at a time."""
_NAMED_MAX: Final = 3


class Divergence(NamedTuple):
    """A batch in which replicas differ from each other, or from their own execution before a restart."""

    sequence_number: int
    groups: list[list[int]]
    """The replicas that agree with each other, the largest group first."""
    is_split: bool
    """Whether more than f replicas deviate, so that faulty replicas alone cannot explain the difference."""
    call: str = "a call"
    effect: str = "stored or returned different values"
    values: Mapping[int, list[str]] = {}
    """The stored and returned values that each replica reports."""
    is_follow_up: bool = False
    """Whether an earlier call diverged too, so that this one may only have read that call's diverged values."""

    @property
    def is_in_replay(self) -> bool:
        """Whether only the replay after a restart differed, as when a library stores the time in whole seconds."""
        return len(self.groups) == 1

    def describe(self) -> str:
        """Describe the call, its effect and the groups of replicas."""
        groups = " | ".join(map(name_replicas, self.groups))
        return f"{self.call} (sequence number {self.sequence_number}) {self.effect}: {groups}"

    def with_remedy(self, directory: Path) -> str:
        """Like `describe`, followed by a remedy."""
        repair = f"`quorate repair {shlex.quote(str(directory))}`"
        if self.is_in_replay:
            return (
                f"{self.describe()}. If code or libraries have changed, undo that. Otherwise it is not deterministic: "
                f"correct it, and run {repair}"
            )
        if self.is_follow_up:
            return f"{self.describe()}. It may only have used the values of an earlier call: {repair} shows them"
        if self.is_split:
            return f"{self.describe()}. It is not deterministic, and can stop the cluster: correct it, and run {repair}"
        return (
            f"{self.describe()}. Either it is not deterministic, or a replica is faulty. A minority fetches the state "
            f"of the others at the next checkpoint; {repair} shows the values"
        )


def _groups(values: Mapping[int, Any]) -> list[list[int]]:
    return [group for _, group in group_by_value(values)]


def _deviating(groups: Sequence[list[int]]) -> int:
    return sum(map(len, groups[1:]))


def differing_batches(checksums: Mapping[int, Mapping[str, str]], faults: int, after: int = 0) -> list[Divergence]:
    """Return the first batches after sequence number *after* whose checksums differ between replicas.

    Batches in which more than *faults* replicas deviate take priority, so faulty replicas cannot crowd them out.
    """
    pairs = set(chain.from_iterable(own.items() for own in checksums.values()))
    if len(pairs) == len(dict(pairs)):  # the usual case: one checksum for each batch
        return []
    told: dict[int, dict[int, str]] = {}
    for replica, own in checksums.items():
        for number, checksum in own.items():
            told.setdefault(int(number), {})[replica] = checksum
    grouped = ((number, _groups(told[number])) for number in sorted(told) if len(set(told[number].values())) > 1)
    found = [Divergence(number, groups, _deviating(groups) > faults) for number, groups in grouped]
    chosen = [one for one in found if one.is_split] or found[:1]
    return [one for one in chosen if one.sequence_number > after][:BATCHES_MAX]


def name_call(found: Divergence, reports: Mapping[int, BatchReport], faults: int) -> Divergence | None:
    """Add the first diverging call to *found*, if the *reports* identify it.

    Returns None if every call had the same outcome everywhere. That can happen because checksums also cover values that
    a call overwrites itself.
    """
    if not found.is_in_replay and len(reports) >= sum(map(len, found.groups)) and _are_alike(list(reports.values())):
        return None
    tolerated = faults if found.is_split else 0
    titles = []
    for index in range(max((len(report.calls) for report in reports.values()), default=0)):
        calls = {replica: report.calls[index] for replica, report in reports.items() if index < len(report.calls)}
        title, count = Counter(call.title for call in calls.values()).most_common(1)[0]
        if count <= faults:
            break
        known = {replica: call for replica, call in calls.items() if call.outputs is not None}
        if _deviating(_groups(_digests(known))) > tolerated:
            return found._replace(call=title, effect=_effect(known, faults, tolerated), values=_values(known))
        # The outputs from before a restart are gone, so any call that has some may be the one.
        suspects = sum(call.outputs is None or (found.is_in_replay and bool(call.outputs)) for call in calls.values())
        if suspects > faults:
            titles.append(title)
    return found._replace(call=_some(titles, " or ") or found.call)


def _are_alike(reports: Sequence[BatchReport]) -> bool:
    is_recorded = all(call.outputs is not None for call in reports[0].calls)
    return is_recorded and all(report == reports[0] for report in reports)


def _digests(calls: Mapping[int, CallReport]) -> dict[int, frozenset[str]]:
    return {replica: frozenset(one.digest for one in call.outputs or ()) for replica, call in calls.items()}


def _effect(calls: Mapping[int, CallReport], faults: int, tolerated: int) -> str:
    by_field: dict[str, dict[int, set[str]]] = {}
    for replica, call in calls.items():
        for output in call.outputs or ():
            by_field.setdefault(output.field, {}).setdefault(replica, set()).add(output.digest)
    differing = [
        field
        for field, told in sorted(by_field.items())
        if len(told) > faults and _deviating(_groups({one: frozenset(told.get(one, ())) for one in calls})) > tolerated
    ]
    if fields := _some(filter(None, differing), ", "):
        return f"stored different values in {fields}"
    return "returned different results" if differing else "wrote to different keys"


def _values(calls: Mapping[int, CallReport]) -> dict[int, list[str]]:
    common = frozenset.intersection(*_digests(calls).values())
    return {
        replica: [
            f"{one.field or 'result'} = {one.value}"
            for one in call.outputs or ()
            if one.value and one.digest not in common
        ][:_NAMED_MAX]
        for replica, call in sorted(calls.items())
    }


def _some(names: Iterable[str], separator: str) -> str:
    unique = list(dict.fromkeys(names))
    return separator.join(unique[:_NAMED_MAX] + ["others"] * (len(unique) > _NAMED_MAX))


def distinct(found: Iterable[Divergence | None]) -> list[Divergence]:
    """Keep the first divergence of each call. Once correct replicas differ, later ones count as follow-ups."""
    firsts: dict[str, Divergence] = {}
    for one in filter(None, found):
        firsts.setdefault(one.call, one._replace(is_follow_up=any(first.is_split for first in firsts.values())))
    return list(firsts.values())


def compare_answers(answers: Sequence[Answer | NoAnswer], after: int = 0) -> list[Divergence]:
    """Find divergent batches in the replicas' reports: those whose checksums differ, and one whose replay has stopped
    more than f replicas."""
    faults = quorums_of(len(answers)).faults
    answered = {replica: one for replica, one in enumerate(answers) if isinstance(one, Answer)}
    found = differing_batches({replica: one.batch_checksums for replica, one in answered.items()}, faults, after)
    batches = {one.sequence_number: one for one in found}
    for number, group in group_by_value({replica: one.replay_differs_at for replica, one in answered.items()}):
        if number > after and len(group) > faults and not (number in batches and batches[number].is_split):
            batches[number] = Divergence(number, [group], True, effect="had other results after a restart")
    return [batches[number] for number in sorted(batches)]


async def name_calls(client: AsyncClient, batches: Sequence[Divergence], timeout: float) -> list[Divergence]:
    """Fetch the replicas' reports on these batches, and identify the diverging calls."""
    reports: dict[int, dict[int, BatchReport]] = {one.sequence_number: {} for one in batches}

    async def ask(replica: int) -> None:
        with suppress(RequestFailed, TimeoutError):
            async with asyncio.timeout(timeout):
                for number, told in reports.items():
                    if (report := await client.inspections.ask_for_batch(replica, number)) is not None:
                        told[replica] = report

    await asyncio.gather(*map(ask, {replica for one in batches for group in one.groups for replica in group}))
    faults = quorums_of(client.configuration.replica_count).faults
    return distinct(name_call(one, reports[one.sequence_number], faults) for one in batches)
