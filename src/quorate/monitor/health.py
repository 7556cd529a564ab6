"""What the answers of the replicas say about the cluster. Without side effects."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple, cast

from quorate.config import ClusterConfiguration
from quorate.core.quorum import Quorums, quorums_of
from quorate.monitor.certificates import bad_certificates, fault_of, refused_client
from quorate.monitor.diagnosis import Terms, diagnose, differing_classes, format_in_use, stalled_seconds
from quorate.monitor.disks import full_disks, hanging_disks, hangs, is_full, nearly_full_disks
from quorate.monitor.links import Pair, can_form_quorums, dead_links, describe_links, fully_linked, seen_by_others
from quorate.runtime.health.agreement import name_replicas
from quorate.runtime.health.hearing import LAG_SECONDS
from quorate.runtime.health.readiness import LAG_MAX

Answer = Mapping[str, object]
"""What one replica has answered to INSPECT."""


class NoAnswer(NamedTuple):
    """A replica has not answered."""

    reason: str
    is_refusal: bool = False
    """Whether the replica works but does not accept this client. That says nothing about the cluster."""


UNREACHABLE: Final = "unreachable"
NORMAL: Final = "normal"
CHANGING_VIEW: Final = "view-change"
LOST_VOTES: Final = "lost-votes"
RECOVERING: Final = "recovering"
JOINING: Final = "joining"
_FROM_ANSWER: Final = (
    "pid",
    "view",
    "status",
    "last_executed",
    "low_watermark",
    "stable_checkpoint",
    "state_digest",
    "view_changes",
    "needs_state",
    "transfer",
    "waiting_requests",
    "uptime_seconds",
    "links",
    "incidents",
    "refused",
    "storage_trouble",
    "service_trouble",
    "votes_lost",
    "epoch",
    "recovery_point",
    "version",
    "python",
    "class_version",
    "core",
    "compiled_parts",
    "turns",
    "native_turns",
    "state_format",
    "newest_state_format",
    "checkpoints",
    "clock_ahead_us",
    "agreed_time_ahead_us",
    "stalled_seconds",
    "recent_view_changes",
    "certificate_days",
    "certificate_refused",
    "peers",
    "disk",
    "lag",
    "lag_seconds",
)


def assess(configuration: ClusterConfiguration, answers: Sequence[Answer | NoAnswer]) -> dict[str, object]:
    """The JSON document of `quorate status`, made of the replicas' answers.

    `faults_left` is how many more replicas may fail. It is below zero if too many are missing already. For example, -1
    means that one more has to come back before the cluster answers. A replica that lags or has a full disk, and one end
    of a link that is down, count as failed.
    """
    quorums = quorums_of(configuration.replica_count)
    replicas = [_replica(configuration, index, answer) for index, answer in enumerate(answers)]
    differing = list(differing_classes(list(filter(may_vote, replicas)), quorums))
    for group, _ in differing:
        for replica_id in group:
            replicas[replica_id]["has_other_classes"] = True
    voting = voting_replicas(replicas)
    settings = configuration.settings
    terms = Terms(quorums, settings.view_change_timeout_ms, settings.clock_skew_ms, configuration.service)
    told = [None if isinstance(each, NoAnswer) else cast(Mapping[str, Any], each.get("settings")) for each in answers]
    found = diagnose(replicas, told, terms)
    found.problems.extend(text for _, text in differing)
    dead = dead_links(replicas, _status_intervals(replicas, told, settings.status_interval_ms))
    found.problems.extend(describe_links(dead))
    for describe in (describe_lag, hanging_disks, full_disks, bad_certificates, refused_client):
        found.problems.extend(describe(replicas))
    found.notes.extend(seen_by_others(replicas, quorums.weak, settings.status_interval_ms))
    found.notes.extend(nearly_full_disks(replicas))
    silent = sum(1 for replica in replicas if replica["status"] in (LOST_VOTES, RECOVERING) or replica["votes_lost"])
    return {
        "n": quorums.replica_count,
        "f": quorums.faults,
        "configuration": configuration.number,
        "view": _view_of_cluster(quorums, replicas),
        "healthy": all(map(is_healthy, replicas)) and len(voting) == len(replicas) and not found.problems,
        "faults_left": _faults_left([replicas[replica_id] for replica_id in voting], dead, quorums),
        "voting": voting,
        "dead_links": [{"between": list(pair), "reason": reason} for pair, reason in dead.items()],
        "stalled_seconds": stalled_seconds(replicas, terms),
        "is_refused": sum(isinstance(answer, NoAnswer) and answer.is_refusal for answer in answers) >= quorums.weak,
        "problems": found.problems,
        "notes": found.notes,
        "has_lost_its_votes": quorums.replica_count - silent < quorums.quorum,
        "state_format": format_in_use(replicas, quorums),
        "service": configuration.service,
        "durability": configuration.settings.durability,
        "replicas": replicas,
    }


def _status_intervals(
    replicas: Sequence[Mapping[str, Any]], settings: Sequence[Mapping[str, Any] | None], usual: int
) -> dict[int, int]:
    """The status interval of each replica that has to be heard. It is a local setting."""
    told = {each["id"]: (settings[each["id"]] or {}).get("status_interval_ms") for each in filter(may_vote, replicas)}
    return {replica_id: interval if isinstance(interval, int) else usual for replica_id, interval in told.items()}


def lags(replica: Mapping[str, Any]) -> bool:
    """Whether a replica that takes part would have to catch up before it could stand in for another."""
    return may_vote(replica) and ((replica["lag"] or 0) > LAG_MAX or (replica["lag_seconds"] or 0) >= LAG_SECONDS)


def describe_lag(replicas: Sequence[Mapping[str, Any]]) -> Iterator[str]:
    """A problem for each replica that lags."""
    for replica in filter(lags, replicas):
        yield (
            f"replica {replica['id']} is {replica['lag']} batches behind the others: restart no other until it has "
            "caught up; if it does not, its machine, disk or links are too slow"
        )


def _faults_left(voting: Sequence[Mapping[str, Any]], dead: Collection[Pair], quorums: Quorums) -> int:
    """How many may fail, whichever they are. It is below zero only if the cluster cannot go on as it is."""
    reliable = [replica["id"] for replica in voting if not lags(replica) and not is_full(replica)]
    spare = len(fully_linked(reliable, dead)) - quorums.quorum
    everyone = [replica["id"] for replica in voting]
    if can_form_quorums(everyone, dead, quorums.quorum):
        return max(0, spare)
    return len(fully_linked(everyone, dead)) - quorums.quorum


def _replica(configuration: ClusterConfiguration, replica_id: int, answer: Answer | NoAnswer) -> dict[str, object]:
    member = configuration.replicas[replica_id]
    row: dict[str, object] = {
        "id": replica_id,
        "name": configuration.name_of(replica_id),
        "address": str(member.address),
        "reachable": not isinstance(answer, NoAnswer),
        "has_other_classes": False,
    }
    if isinstance(answer, NoAnswer):
        return row | dict.fromkeys(_FROM_ANSWER) | {"role": None, "status": UNREACHABLE, "reason": answer.reason}
    role = "primary" if answer.get("is_primary") else "backup"
    row |= {name: answer.get(name) for name in _FROM_ANSWER} | {"role": role, "reason": None}
    if not isinstance(row["certificate_refused"], str):  # a replica may lie
        row["certificate_refused"] = None
    return row


def is_healthy(replica: Mapping[str, object]) -> bool:
    """Whether a replica answers, takes part and lacks nothing."""
    return replica["status"] == NORMAL and not _is_hindered(replica)


def _is_hindered(replica: Mapping[str, object]) -> bool:
    """Whether the replica lacks the state, cannot write or execute anything, or executes other code than the rest."""
    names = ("needs_state", "storage_trouble", "service_trouble", "has_other_classes")
    return any(replica[name] for name in names) or hangs(replica)


def may_vote(replica: Mapping[str, object]) -> bool:
    """Whether the replica takes part in its view, or in the change to the next one."""
    return replica["status"] in (NORMAL, CHANGING_VIEW) and not _is_hindered(replica)


def voting_replicas(replicas: Sequence[Mapping[str, Any]]) -> list[int]:
    """The ids of the replicas that vote together: the largest group in one view. Votes of replicas in other views do
    not help them."""
    views: dict[int, list[int]] = {}
    for replica in filter(may_vote, replicas):
        if replica["view"] is not None:
            views.setdefault(replica["view"], []).append(replica["id"])
    return max(views.items(), key=lambda entry: (len(entry[1]), entry[0]), default=(0, []))[1]


def _view_of_cluster(quorums: Quorums, replicas: Sequence[Mapping[str, object]]) -> int | None:
    """The highest view that f + 1 replicas have reached. One of them is correct."""
    views = sorted((view for replica in replicas if isinstance(view := replica["view"], int)), reverse=True)
    return views[quorums.weak - 1] if len(views) >= quorums.weak else None


def entered_view(report: Mapping[str, Any]) -> int | None:
    """The view of the cluster, if its primary is elected. Replicas that only ask for a view do not count."""
    settled = [replica for replica in report["replicas"] if replica["status"] == NORMAL]
    return _view_of_cluster(quorums_of(report["n"]), settled)


def describe_report(report: Mapping[str, Any]) -> str:
    """Whether the cluster works, and how many more replicas may fail, in one line."""
    n, f, faults_left = report["n"], report["f"], report["faults_left"]
    able = sum(map(may_vote, report["replicas"]))
    if report["is_refused"]:
        return f"n={n} f={f}; the replicas refuse this client, so whether they work cannot be seen: see below"
    untrusted = [replica["id"] for replica in report["replicas"] if fault_of(replica)]
    if faults_left < 0 <= faults_left + len(untrusted):
        which = "certificate of {} is" if len(untrusted) == 1 else "certificates of {} are"
        return f"n={n} f={f}; this client finds no quorum, as the {which.format(name_replicas(untrusted))} not accepted"
    if not any(replica["reachable"] for replica in report["replicas"]):
        return f"n={n} f={f}; it has stopped, or this machine reaches none of its replicas"
    if report["stalled_seconds"] is not None:
        return f"n={n} f={f}; it has stopped, and answers no client"
    if faults_left < 0 <= len(report["voting"]) - quorums_of(n).quorum:
        return f"n={n} f={f}; it has stopped: too many links between its replicas are down"
    if faults_left < 0 <= able - quorums_of(n).quorum:
        return f"n={n} f={f}; its replicas are changing the view, and answer as soon as enough are in the same one"
    return describe_cluster(faults_left, n, f)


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
