"""Derives the cluster's health from the replicas' reports. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from typing import Final, NamedTuple

from msgspec.structs import asdict, replace

from quorate.config import ClusterConfiguration
from quorate.core.quorum import Quorums, primary_of, quorums_of
from quorate.host.manual import MANUAL
from quorate.messages.reasons import Code, Reason
from quorate.messages.report import (
    CHANGING_VIEW,
    JOINING,
    LOST_VOTES,
    NORMAL,
    RECOVERING,
)
from quorate.monitor.answers import UNREACHABLE, Answer, NoAnswer, Replica
from quorate.monitor.certificates import bad_certificates, fault_of, refused_client
from quorate.monitor.diagnosis import (
    Terms,
    crash_loops,
    diagnose,
    differing_classes,
    format_in_use,
    refused_format,
    stalled_seconds,
)
from quorate.monitor.disks import (
    damaged_files,
    disk_alarm,
    full_disks,
    hanging_disks,
    is_full,
    nearly_full_disks,
    nearly_full_memory,
    oversized_volumes,
)
from quorate.monitor.links import Pair, can_form_quorums, dead_links, describe_links, fully_linked, seen_by_others
from quorate.runtime.health.agreement import name_replicas
from quorate.runtime.health.hearing import LAG_SECONDS
from quorate.runtime.health.readiness import LAG_MAX, why_not_voting

_NOT_ADMITTED: Final = (
    Code.OTHER_CLUSTER,
    Code.OTHER_TRANSPORT,
    Code.OWN_KEY_REFUSED,
    Code.OWN_CERTIFICATE_REFUSED,
    Code.TOO_MANY_CONNECTIONS,
    Code.TOO_MANY_FILES,
)
"""Connection failure codes which mean that this client was not admitted, rather than that the replica is faulty."""


class Health(NamedTuple):
    """A cluster's health, as shown by `quorate status`."""

    n: int
    f: int
    configuration: int
    view: int | None
    healthy: bool
    faults_left: int
    """How many more replicas may fail. It is below zero if too many are missing already. For example, -1 means that one
    more has to come back before the cluster answers. A replica that lags or has a full disk, and one end of a link that
    is down, count as failed."""
    voting: list[int]
    dead_links: dict[Pair, Reason]
    stalled_seconds: int | None
    is_refused: bool
    """Whether f + 1 replicas reject this client's connection, so that the cluster's health is unknown."""
    problems: list[str]
    notes: list[str]
    has_lost_its_votes: bool
    state_format: int | None
    service: str
    durability: str
    replicas: list[Replica]
    restart_blockers: Sequence[str] = ()
    """The problems that make a restart unsafe. Crashes, the disk alarm and an old format may need one instead."""

    @property
    def primary(self) -> int | None:
        """The primary of the cluster's view."""
        return None if self.view is None else primary_of(self.view, self.n)

    def as_json(self) -> dict[str, object]:
        """The document of `quorate status --json`."""
        dead = [{"between": list(pair), "reason": reason.text} for pair, reason in self.dead_links.items()]
        fields = self._asdict()
        del fields["restart_blockers"]
        return fields | {"dead_links": dead, "replicas": [replica.as_json() for replica in self.replicas]}


def assess(configuration: ClusterConfiguration, answers: Sequence[Answer | NoAnswer]) -> Health:
    """Assess the cluster's health from the replicas' answers."""
    quorums = quorums_of(configuration.replica_count)
    replicas = [_replica(configuration, index, answer) for index, answer in enumerate(answers)]
    differing = list(differing_classes(list(filter(may_vote, replicas)), quorums))
    for group, _ in differing:
        for replica_id in group:
            replicas[replica_id] = replace(replicas[replica_id], has_other_classes=True)
    voting = voting_replicas(replicas)
    settings = configuration.settings
    terms = Terms(quorums, settings.view_change_timeout_ms, settings.clock_skew_ms, configuration.service)
    found = diagnose(replicas, terms)
    found.problems.extend(text for _, text in differing)
    dead = dead_links(replicas, _status_intervals(replicas, settings.status_interval_ms))
    found.problems.extend(describe_links(dead))
    for describe in (describe_lag, hanging_disks, full_disks, damaged_files, bad_certificates, refused_client):
        found.problems.extend(describe(replicas))
    problems = [*_crash_loops(replicas), *found.problems, *disk_alarm(replicas), *refused_format(replicas, quorums)]
    found.notes.extend(seen_by_others(replicas, quorums.weak, settings.status_interval_ms))
    found.notes.extend([*nearly_full_disks(replicas), *nearly_full_memory(replicas), *oversized_volumes(replicas)])
    silent = sum(1 for replica in replicas if replica.status in (LOST_VOTES, RECOVERING) or replica.votes_lost)
    return Health(
        n=quorums.replica_count,
        f=quorums.faults,
        configuration=configuration.number,
        view=_view_of_cluster(quorums, replicas),
        healthy=not any(map(why_not_voting, replicas)) and len(voting) == len(replicas) and not problems,
        faults_left=_faults_left([replicas[replica_id] for replica_id in voting], dead, quorums),
        voting=voting,
        dead_links=dead,
        stalled_seconds=stalled_seconds(replicas, terms),
        is_refused=sum(replica.reason_code in _NOT_ADMITTED for replica in replicas) >= quorums.weak,
        problems=problems,
        notes=found.notes,
        has_lost_its_votes=quorums.replica_count - silent < quorums.quorum,
        state_format=format_in_use(replicas, quorums),
        service=configuration.service,
        durability=configuration.settings.durability,
        replicas=replicas,
        restart_blockers=found.problems,
    )


def _crash_loops(replicas: Sequence[Replica]) -> Iterator[str]:
    return crash_loops({replica.id: replica.crashes for replica in replicas})


def _status_intervals(replicas: Sequence[Replica], usual: int) -> dict[int, int]:
    """Return each voting replica's `status_interval_ms` by id, or *usual* where it reports none."""
    told = {each.id: each.settings.get("status_interval_ms") for each in filter(may_vote, replicas)}
    return {replica_id: interval if isinstance(interval, int) else usual for replica_id, interval in told.items()}


def lags(replica: Replica) -> bool:
    """Whether a voting replica is too far behind to stand in for a failed one without first catching up."""
    return may_vote(replica) and ((replica.lag or 0) > LAG_MAX or (replica.lag_seconds or 0) >= LAG_SECONDS)


def describe_lag(replicas: Sequence[Replica]) -> Iterator[str]:
    """Report each lagging replica as a problem."""
    for replica in filter(lags, replicas):
        yield (
            f"replica {replica.id} is {replica.lag} batches behind the others: restart no other until it has "
            "caught up; if it does not, its machine, disk or links are too slow"
        )


def _faults_left(voting: Sequence[Replica], dead: Collection[Pair], quorums: Quorums) -> int:
    """Return how many more arbitrary replicas may fail. It is negative only if the cluster cannot make progress."""
    reliable = [replica.id for replica in voting if not lags(replica) and not is_full(replica)]
    spare = len(fully_linked(reliable, dead)) - quorums.quorum
    everyone = [replica.id for replica in voting]
    if can_form_quorums(everyone, dead, quorums.quorum):
        return max(0, spare)
    return len(fully_linked(everyone, dead)) - quorums.quorum


def _replica(configuration: ClusterConfiguration, replica_id: int, answer: Answer | NoAnswer) -> Replica:
    name, address = configuration.name_of(replica_id), str(configuration.replicas[replica_id].address)
    if isinstance(answer, NoAnswer):
        reason, code = answer
        return Replica(id=replica_id, name=name, address=address, status=UNREACHABLE, reason=reason, reason_code=code)
    return Replica(id=replica_id, name=name, **asdict(replace(answer, address=address)))


def may_vote(replica: Replica) -> bool:
    """Whether the replica is in normal operation or a view change, with the same class version as the majority."""
    return why_not_voting(replica, (NORMAL, CHANGING_VIEW)) is None and not replica.has_other_classes


def voting_replicas(replicas: Sequence[Replica]) -> list[int]:
    """Return the ids of the largest group of voting replicas that are in the same view."""
    views: dict[int, list[int]] = {}
    for replica in filter(may_vote, replicas):
        if replica.view is not None:
            views.setdefault(replica.view, []).append(replica.id)
    return max(views.items(), key=lambda entry: (len(entry[1]), entry[0]), default=(0, []))[1]


def why_not_in_view(replica: Replica, report: Health) -> str | None:
    """Return why a replica is not in the cluster's view, with a remedy, or None. Lost votes are not covered."""
    if replica.status == CHANGING_VIEW:
        return f"waits for view {replica.view}: if that lasts, check its links, and whether a quorum runs"
    if replica.status == JOINING and not replica.votes_lost:
        return "fetches the state with which its configuration began: if that lasts, check its links"
    if may_vote(replica) and replica.id not in report.voting:
        return f"is in view {replica.view} without the others: if that lasts, check its links"
    return None


def _view_of_cluster(quorums: Quorums, replicas: Sequence[Replica]) -> int | None:
    """The highest view that f + 1 replicas have reached. One of them is correct."""
    views = sorted((replica.view for replica in replicas if replica.view is not None), reverse=True)
    return views[quorums.weak - 1] if len(views) >= quorums.weak else None


def entered_view(report: Health) -> int | None:
    """Return the highest view that f + 1 replicas have entered, or None. Replicas in a view change do not count."""
    settled = [replica for replica in report.replicas if replica.status == NORMAL]
    return _view_of_cluster(quorums_of(report.n), settled)


def describe_report(report: Health) -> str:
    """Whether the cluster works, and how many more replicas may fail, in one line."""
    n, f, faults_left = report.n, report.f, report.faults_left
    able = sum(map(may_vote, report.replicas))
    if report.is_refused:
        return f"n={n} f={f}; the replicas refuse this client, so whether they work cannot be seen: see below"
    untrusted = [replica.id for replica in report.replicas if fault_of(replica)]
    if faults_left < 0 <= faults_left + len(untrusted):
        which = "certificate of {} is" if len(untrusted) == 1 else "certificates of {} are"
        return f"n={n} f={f}; this client finds no quorum, as the {which.format(name_replicas(untrusted))} not accepted"
    silent = [replica.id for replica in report.replicas if replica.is_silent]
    if faults_left < 0 <= faults_left + len(silent):
        return (
            f"n={n} f={f}; it waits for {name_replicas(silent)}, listening but silent, as during a long call: "
            "look for `service-is-slow` in the log, or run this command with the replica's folder in DIR"
        )
    if not any(replica.reachable for replica in report.replicas):
        return f"n={n} f={f}; it has stopped, or this machine reaches none of its replicas"
    if report.stalled_seconds is not None:
        return f"n={n} f={f}; it has stopped, and answers no client"
    if faults_left < 0 <= len(report.voting) - quorums_of(n).quorum:
        return f"n={n} f={f}; it has stopped: too many links between its replicas are down"
    if faults_left < 0 <= able - quorums_of(n).quorum:
        return f"n={n} f={f}; its replicas are changing the view, and answer as soon as enough are in the same one"
    return describe_cluster(faults_left, n, f)


def suggest_disaster_recovery(report: Health) -> Iterator[str]:
    """Suggest disaster recovery if no quorum is reachable. A replica that listens counts as running."""
    missing = sum(not (replica.reachable or replica.is_silent or fault_of(replica)) for replica in report.replicas)
    if not report.is_refused and report.n - missing < quorums_of(report.n).quorum:
        yield (
            "if the unreachable replicas are permanently lost, keep all remaining folders and follow "
            f"disaster recovery in {MANUAL}/operations/trouble.md"
        )


def describe_cluster(faults_left: int, n: int, f: int) -> str:
    """How many more replicas may fail, in one line."""
    group = f"n={n} f={f}"
    if faults_left > 0 and f == 0:
        return f"{group}; {faults_left} more may crash before it stops, but none may lie"
    if faults_left > 0:
        return f"{group}; {faults_left} more may fail before it stops"
    if faults_left == 0:
        return f"{group}; it works, but stops if one more fails"
    quorum = quorums_of(n).quorum
    return f"{group}; it has stopped: it needs {quorum} replicas that work, and has {quorum + faults_left}"
