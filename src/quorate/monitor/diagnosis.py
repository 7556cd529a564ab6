"""Finds out what is wrong with a cluster, and what to do, by comparing the answers of its replicas. Without side
effects.

A *problem* makes the cluster unhealthy. A *note* is worth knowing, but nothing is broken yet.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from statistics import median_low
from typing import Any, Final, NamedTuple

from quorate import features
from quorate.config import SETTING_CLASSES
from quorate.core.agreed_time import AHEAD_MAX
from quorate.core.quorum import Quorums
from quorate.host.manual import MANUAL
from quorate.messages.report import NORMAL, Crashes
from quorate.monitor.answers import Replica
from quorate.runtime.health.agreement import describe_cause, describe_disagreement, find_disagreement, name_replicas
from quorate.text.wording import printable

PATIENCE_SECONDS: Final = 1.0
"""Time without progress before a stall is reported, in addition to two view-change timeouts."""
CHANGES_MAX: Final = 5
"""Maximum view changes per minute that a few crashes could explain."""
CRASHES_MAX: Final = 2
ACCESS_PERCENT_MAX: Final = 80
CLOCKS_APART: Final = 1_000_000
AHEAD: Final = 2_000_000
"""Tolerated clock skew in microseconds, between replicas and against the agreed time."""
DAY: Final = 24 * 3600
EXPIRY_DAYS: Final = 30
"""Days before expiry at which a certificate should be renewed."""
RENEW: Final = "`quorate init DIR --renew-certificates` makes new ones"


class Findings(NamedTuple):
    """The problems and notes of a diagnosis."""

    problems: list[str]
    notes: list[str]


class Terms(NamedTuple):
    """The cluster parameters that the replicas' reports are judged against."""

    quorums: Quorums
    view_change_timeout_ms: int
    clock_skew_ms: int
    service: str


def diagnose(replicas: Sequence[Replica], terms: Terms) -> Findings:
    """Derive problems and notes from the replicas' reports and settings."""
    problems = [*stalled(replicas, terms), *restless(replicas, terms.quorums), *disagreeing(replicas, terms)]
    problems += old_copies(replicas, terms)
    notes: list[str] = []
    for name, text in differing_settings(replicas):
        (notes if SETTING_CLASSES.get(name) == "local" else problems).append(text)
    present = format_in_use(replicas, terms.quorums)
    if present is not None:
        problems += who_lacks_format([replica for replica in replicas if replica.reachable], present)
    for apart, text in clocks(replicas):
        (problems if apart > 1000 * terms.clock_skew_ms else notes).append(text)
    problems += [*background_failures(replicas, terms.quorums), *unusable_versions(replicas)]
    notes += [text for text, is_building in _unfinished_indexes(replicas, terms.quorums) if is_building]
    notes += [*bad_calls(replicas, terms.quorums), *full_access_table(replicas, terms.quorums)]
    notes += [text for _, text in agreed_time(replicas, terms.quorums)]
    notes += [*certificates(replicas), *_versions(replicas, terms.quorums), *full_clients(replicas, terms.quorums)]
    notes += differing_libraries(replicas)
    return Findings(problems, notes)


def stalled_seconds(replicas: Sequence[Replica], terms: Terms) -> int | None:
    """Return how long the cluster has been stalled with pending work, or None if that is within limits.

    A stall counts only if the replicas reporting it are enough to block a quorum, so at least one is correct.
    """
    told = sorted((replica.stalled_seconds or 0 for replica in replicas), reverse=True)
    seconds = told[terms.quorums.replica_count - terms.quorums.quorum]
    is_long = seconds > 2 * terms.view_change_timeout_ms / 1000 + PATIENCE_SECONDS
    return int(seconds) if is_long else None


def stalled(replicas: Sequence[Replica], terms: Terms) -> Iterator[str]:
    """Report a problem if execution has stalled."""
    seconds = stalled_seconds(replicas, terms)
    if seconds is not None:
        yield f"nothing was executed for {seconds} seconds, though requests wait"


def restless(replicas: Sequence[Replica], quorums: Quorums) -> Iterator[str]:
    """Yield a problem if f + 1 replicas report too many recent view changes."""
    told = sorted((replica.recent_view_changes or 0 for replica in replicas), reverse=True)
    changes = told[quorums.weak - 1]
    if changes > CHANGES_MAX:
        yield (
            f"the view changed {changes} times within the last minute: the replicas do not come to agree, or their "
            "machines or links are too slow for view_change_timeout_ms"
        )


def old_copies(replicas: Sequence[Replica], terms: Terms) -> Iterator[str]:
    """Report the replicas that have forgotten a checkpoint that they signed."""
    if not (old := [replica.id for replica in replicas if replica.forgotten_checkpoint]):
        return
    intact = sum(replica.status == NORMAL and replica.id not in old for replica in replicas)
    if len(old) > terms.quorums.faults:  # they may go on with a history of their own, which a later transfer replaces
        remedy = (
            f"stop all replicas now, keep all folders, and follow disaster recovery in {MANUAL}/operations/trouble.md"
        )
    elif intact < terms.quorums.quorum or stalled_seconds(replicas, terms) is not None:
        remedy = f"keep all folders, and follow disaster recovery in {MANUAL}/operations/trouble.md if this lasts"
    else:
        remedy = "stop each in turn, run `quorate recover` on its folder, and start it"
    yield (
        f"an old copy of the folder, such as a snapshot, is in use at {name_replicas(old)}: it lacked a checkpoint "
        f"that its replica has signed; {remedy}"
    )


def disagreeing(replicas: Sequence[Replica], terms: Terms) -> Iterator[str]:
    """Report a problem if replicas signed different checkpoint digests."""
    signed = {
        replica.id: {int(number): digest for number, digest in replica.checkpoints.items()}
        for replica in replicas
        if replica.checkpoints
    }
    found = find_disagreement(signed, terms.quorums)
    if found is not None:
        yield f"{describe_disagreement(found, terms.quorums)}: {describe_cause(terms.service)}"


def differing_classes(replicas: Sequence[Replica], quorums: Quorums) -> Iterator[tuple[list[int], str]]:
    """Yield (replica ids, message) for each group that runs a minority version of the replicated classes.

    Replicas are compared at equal sequence numbers. Their results may differ before any checkpoint shows it.
    """
    versions: dict[int, dict[int, str]] = {}
    for replica in replicas:
        if replica.class_version is not None:
            versions.setdefault(replica.last_executed, {})[replica.id] = replica.class_version
    names = {replica.id: replica.name for replica in replicas}
    for number, told in versions.items():
        (usual, most), *others = group_by_value(told)
        for version, group in others:
            remedy = (
                f"while all others run, stop replica {group[0]}, copy the `versions` of replica {most[0]} into its "
                f"folder, run `quorate recover DIR/{names[group[0]]} --clean`, and start it"
                if len(most) >= quorums.weak and len(most) > len(group)
                else "the answers do not show which is right"
            )
            yield (
                group,
                f"the classes have version {version} at {name_replicas(group)}, but {usual} at {name_replicas(most)}, "
                f"at sequence number {number}, so their results may differ: {remedy}",
            )


def differing_settings(replicas: Sequence[Replica]) -> Iterator[tuple[str, str]]:
    """Yield (setting name, message) for each setting that differs between replicas."""
    told = {replica.id: replica.settings for replica in replicas}
    if all(each == replicas[0].settings for each in told.values()):
        return
    for name in sorted({name for each in told.values() for name in each}):
        groups = group_by_value({replica: each[name] for replica, each in told.items() if name in each})
        if len(groups) > 1:
            values = "; ".join(f"{_show(value)} at {name_replicas(group)}" for value, group in groups)
            remedy = "make the files equal, and start who had another one again"
            yield name, f"cluster.toml differs: {name} is {values}: {remedy}"


def group_by_value(values: Mapping[int, Any]) -> list[tuple[Any, list[int]]]:
    """Group replica ids by value, the most frequent value first."""
    groups: dict[Any, list[int]] = {}
    for replica, value in sorted(values.items()):
        groups.setdefault(value, []).append(replica)
    return sorted(groups.items(), key=lambda entry: (-len(entry[1]), entry[1]))


def _show(value: object) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)


def clocks(replicas: Sequence[Replica]) -> Iterator[tuple[int, str]]:
    """Yield (offset in microseconds, message) for each replica whose clock is too far from the median."""
    told = {replica.id: replica.clock_ahead_us for replica in replicas if replica.clock_ahead_us is not None}
    if not told:
        return
    middle = median_low(told.values())
    for replica, ahead in told.items():
        apart = ahead - middle
        if abs(apart) > CLOCKS_APART:
            which = "ahead of" if apart > 0 else "behind"
            yield (
                abs(apart),
                f"the clock of replica {replica} is {abs(apart) / 1e6:.1f} seconds {which} the others': set it right",
            )


def agreed_time_ahead(replicas: Sequence[Replica], quorums: Quorums) -> int:
    """The agreed time's lead over the clocks in microseconds, as confirmed by f + 1 replicas."""
    return sorted((replica.agreed_time_ahead_us or 0 for replica in replicas), reverse=True)[quorums.weak - 1]


def agreed_time(replicas: Sequence[Replica], quorums: Quorums) -> Iterator[tuple[bool, str]]:
    """Report an agreed time that is ahead of the clocks, as (whether it needs a reset, message)."""
    if (ahead := agreed_time_ahead(replicas, quorums)) > AHEAD:
        needs_reset = ahead > AHEAD_MAX
        remedy = "correct the clocks, then run `quorate reset-time DIR`" if needs_reset else "they will catch up soon"
        yield needs_reset, f"the agreed time is {ahead / 1e6:.0f} seconds ahead of the replicas' clocks: {remedy}"


def confirmed(reports: Sequence[Sequence[str]], quorums: Quorums) -> list[str]:
    """Return the names that f + 1 or more replicas report, sorted. At least one of these replicas is correct."""
    counts = Counter(name for names in reports for name in set(names))
    return sorted(name for name, count in counts.items() if count >= quorums.weak)


def full_clients(replicas: Sequence[Replica], quorums: Quorums) -> Iterator[str]:
    """Yield a note for each client that has reached its connection limit at f + 1 or more replicas."""
    for name in confirmed([replica.full_clients for replica in replicas], quorums):
        yield (
            f"{name} is at its limit of connections, so new ones are refused: "
            "use more keys, or raise sessions_per_client with `quorate settings`"
        )


def _unfinished_indexes(replicas: Sequence[Replica], quorums: Quorums) -> Iterator[tuple[str, bool]]:
    """Describe each index that f + 1 replicas have not built, and say whether its build goes on. Their progress may
    differ, so the text is that of the median."""
    for title in confirmed([[title for title, _ in replica.unfinished_indexes] for replica in replicas], quorums):
        told = (dict(replica.unfinished_indexes).get(title) for replica in replicas)
        why = median_low(filter(None, told))
        yield f"the index `{title}` {why}", why.startswith("is being built")


def background_failures(replicas: Sequence[Replica], quorums: Quorums) -> Iterator[str]:
    """Yield a problem for each method whose timers have failed, and for each index that cannot be built, at f + 1 or
    more replicas."""
    failures = ([f"`{name}` has failed with {error}" for name, error, _ in one.failed_timers] for one in replicas)
    for text in confirmed(list(failures), quorums):
        yield (
            f"a timer of {text}: `quorate objects failures DIR` says more. Correct the code and run `quorate upgrade "
            "DIR MODULE`, or run `quorate objects retry DIR`"
        )
    yield from (text for text, is_building in _unfinished_indexes(replicas, quorums) if not is_building)
    for name in confirmed([replica.suspended_timers for replica in replicas], quorums):
        yield (
            f"the timers of `{name}` are suspended, as one was dropped or skipped: "
            "correct the code, and run `quorate upgrade DIR MODULE`"
        )


def large_fields(replicas: Sequence[Replica], quorums: Quorums) -> list[str]:
    """Return a note for each plain field that f + 1 or more replicas find too large."""
    text = (
        "the field `{}` is so large that it slows every call of its object: "
        "declare it as a `quorate.{}`, and run `quorate upgrade DIR MODULE`"
    )
    return confirmed([[text.format(*one) for one in replica.large_fields] for replica in replicas], quorums)


def unguarded_classes(replicas: Sequence[Replica], quorums: Quorums) -> Iterator[str]:
    """Yield a note if f + 1 replicas run a class version that lacks the safe defaults of their state format."""
    known = [(one.class_version_format, one.state_format or 0) for one in replicas]
    if sum(own is not None and own < features.GUARDED_CALLS <= newest for own, newest in known) >= quorums.weak:
        yield (
            "the classes in force are from before 0.7, so readers see their private fields, and a method's mistake can "
            "stop the cluster: change the source, if only by a comment, and run `quorate upgrade DIR MODULE`"
        )


def bad_calls(replicas: Sequence[Replica], quorums: Quorums) -> Iterator[str]:
    """Yield a note for each suspension, and for each client with dropped calls, that f + 1 replicas report."""
    for text in confirmed([replica.suspended_calls for replica in replicas], quorums):
        yield f"{text}, as its calls did not finish: correct them, or run `quorate client resume DIR`"
    for name in confirmed([list(replica.dropped_calls or ()) for replica in replicas], quorums):
        yield (
            f"calls of client {name} were dropped or held back, as they did not finish: see the replicas' logs, "
            "correct them, and run `quorate client resume DIR`"
        )


def full_access_table(replicas: Sequence[Replica], quorums: Quorums) -> Iterator[str]:
    """Yield a note if f + 1 replicas report that the access table is nearly full."""
    percent = sorted((replica.access_percent or 0 for replica in replicas), reverse=True)[quorums.weak - 1]
    if percent >= ACCESS_PERCENT_MAX:
        yield f"the table of clients is {percent} % full, and revoking frees nothing: let new programs share keys"


def crash_loops(told: Mapping[int, Crashes | None]) -> Iterator[str]:
    """Yield a problem for each replica, by id, that keeps crashing."""
    for replica, crashes in told.items():
        if crashes is not None and crashes.count > CRASHES_MAX:
            yield (
                f"replica {replica} has started {crashes.count} times after a crash within 15 minutes, the last time "
                f"at a size of {crashes.size_bytes >> 20:,} MB: if that is near its limit, add memory; otherwise "
                "read its log and the kernel's. An orderly restart clears this"
            )


def certificates(replicas: Sequence[Replica]) -> Iterator[str]:
    """Yield a note for each replica whose certificate expires within `EXPIRY_DAYS`."""
    for replica in replicas:
        days = replica.certificate_days
        if days is not None and days < EXPIRY_DAYS:
            yield f"the certificate of replica {replica.id} ends in {days} days, or one that has signed it: {RENEW}"


def _versions(replicas: Sequence[Replica], quorums: Quorums) -> Iterator[str]:
    """Report mixed software versions, or a newer state format that all replicas support."""
    reached = [replica for replica in replicas if replica.reachable]
    groups = group_by_value({replica.id: replica.version or "older" for replica in reached})
    if len(groups) > 1:
        yield "the replicas have different versions: " + "; ".join(
            f"{version} at {name_replicas(group)}" for version, group in groups
        )
    newest = min((_newest_format(replica) for replica in replicas), default=0)
    present = format_in_use(replicas, quorums)
    if present is not None and newest > present:
        yield f"all replicas know format {newest} of the state, and use {present}: `quorate upgrade DIR` raises it"


def unusable_versions(replicas: Sequence[Replica]) -> Iterator[str]:
    """Yield a problem for the replicas that cannot load an earlier class version that their state needs."""
    for why, group in group_by_value({one.id: one.unusable_version for one in replicas if one.unusable_version}):
        yield printable(
            f"a call to an object that is not migrated yet would stop {name_replicas(group)}: {why}. "
            "Install libraries with which that version loads, and restart"
        )


def differing_libraries(replicas: Sequence[Replica]) -> Iterator[str]:
    """Report each library of the classes that runs in several releases."""
    for name in sorted({name for replica in replicas for name in replica.libraries}):
        groups = group_by_value({one.id: one.libraries[name] for one in replicas if name in one.libraries})
        if len(groups) > 1:
            where = "; ".join(f"{release} at {name_replicas(group)}" for release, group in groups)
            yield f"the releases of {name} differ: {where}. Their results may too: install one everywhere"


def _newest_format(replica: Replica) -> int:
    """Return the newest state format that a replica supports: 0 if it is unreachable, and 1 if it reports none."""
    return (replica.newest_state_format or 1) if replica.reachable else 0


def format_in_use(replicas: Sequence[Replica], quorums: Quorums) -> int | None:
    """Return the highest state format that f + 1 replicas have reached, or None if fewer than f + 1 answer."""
    formats = sorted((replica.state_format or 1 for replica in replicas if replica.reachable), reverse=True)
    return formats[quorums.weak - 1] if len(formats) >= quorums.weak else None


def refused_format(replicas: Sequence[Replica], quorums: Quorums) -> Iterator[str]:
    """Report a state format in which the replicas work, but serve no application."""
    present = format_in_use(replicas, quorums)
    if present is not None and present < features.SERVED_TO_CLIENTS:
        yield f"the state has format {present}, which clients and gateways refuse: run `quorate upgrade DIR`"


def who_lacks_format(replicas: Sequence[Replica], state_format: int) -> Iterator[str]:
    """Report each replica that is not known to support this state format, with a remedy."""
    for replica in replicas:
        if not replica.reachable:
            yield f"replica {replica.id} cannot be asked what it knows: start it, with this version of Quorate"
        elif _newest_format(replica) < state_format:
            yield (
                f"replica {replica.id} runs a version of Quorate that does not know format {state_format} of the "
                "state: install the newer one there, and start it again"
            )
