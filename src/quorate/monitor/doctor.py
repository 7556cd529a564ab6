"""The checks of `quorate doctor`, evaluated on the collected data. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Final, Literal, NamedTuple

from quorate import features
from quorate.config import SETTING_CLASSES, ClusterConfiguration
from quorate.core.quorum import Quorums, quorums_of
from quorate.host.manual import MANUAL
from quorate.messages.access import AccessRow, active_grants
from quorate.messages.approvals import majority_of
from quorate.messages.reasons import Code
from quorate.messages.report import NORMAL
from quorate.monitor import diagnosis, disks, placement, suspects
from quorate.monitor.answers import Answer, NoAnswer, Replica
from quorate.monitor.busiest import describe_busiest
from quorate.monitor.certificates import bad_certificates, refused_client
from quorate.monitor.diagnosis import Terms
from quorate.monitor.health import (
    Health,
    assess,
    describe_lag,
    describe_report,
    suggest_disaster_recovery,
    why_not_in_view,
)
from quorate.monitor.links import describe_links, says_nothing, seen_by_others
from quorate.runtime.health.agreement import name_replicas
from quorate.runtime.health.readiness import hangs
from quorate.text.address import is_loopback

Urgency = Literal["now", "soon", "note"]
_LETTERS_MAX: Final = 600
_FINDINGS_MAX: Final = 40
"""Maximum number of findings per check. Like their length, it is bounded because replicas may lie."""


class Finding(NamedTuple):
    """A diagnostic message with its remedy and urgency."""

    urgency: Urgency
    text: str


class HangingDisk(Finding):
    """A finding, made on a replica's own machine, that its process is blocked on disk I/O."""

    __slots__ = ()


class Check(NamedTuple):
    """The result of one check."""

    name: str
    question: str
    answer: Literal["yes", "no", "unknown"]
    findings: list[Finding]


class Trial(NamedTuple):
    """The outcome of a check: whether it was conclusive, and its findings."""

    is_known: bool
    findings: list[Finding]


class Evidence(NamedTuple):
    """The inputs of `quorate doctor`: replica reports, probe results and local findings."""

    configuration: ClusterConfiguration
    answers: Sequence[Answer | NoAnswer]
    ordering: Trial
    """The outcome of ordering a no-op."""
    backup: Trial
    folders: Mapping[int, list[Finding]]
    """Findings from the local folders of unreachable replicas."""
    own_certificate: list[str]
    diverged_calls: Sequence[str] = ()
    stuck_calls: Sequence[str] = ()
    proofs: suspects.Gathered = suspects.Gathered([], [])
    own_key: str = ""
    clients: Sequence[AccessRow] | None = None
    """The access table, if this client could read it."""


class _Case:
    """The input of each check: the collected data, and the health that `quorate status` derives from it."""

    def __init__(self, evidence: Evidence) -> None:
        self.evidence = evidence
        self.report = assess(evidence.configuration, evidence.answers)
        self.replicas = self.report.replicas
        self.answering = [replica for replica in self.replicas if replica.reachable]
        self.quorums: Quorums = quorums_of(evidence.configuration.replica_count)
        settings, service = evidence.configuration.settings, evidence.configuration.service
        self.terms = Terms(self.quorums, settings.view_change_timeout_ms, settings.clock_skew_ms, service)
        self.is_comparable = len(self.answering) >= min(2, len(self.replicas))
        self.is_complete = len(self.answering) == len(self.replicas)
        """Whether all replicas answered. If not, checks that cover every replica are inconclusive."""
        self.is_observed = len(self.answering) >= self.quorums.weak
        """Whether f + 1 replicas answered, which evidence and complaints need."""


def examine(evidence: Evidence) -> list[Check]:
    """Run all checks of `quorate doctor`, and return their results."""
    case = _Case(evidence)
    return [_check(name, question, ask(case)) for name, (question, ask) in QUESTIONS.items()]


def _check(name: str, question: str, trial: Trial) -> Check:
    findings = sorted(trial.findings, key=lambda finding: ("now", "soon", "note").index(finding.urgency))
    findings = [Finding(urgency, _clip(text)) for urgency, text in findings[:_FINDINGS_MAX]]
    if any(finding.urgency != "note" for finding in findings):
        return Check(name, question, "no", findings)
    return Check(name, question, "yes" if trial.is_known else "unknown", findings)


def _clip(text: str) -> str:
    """Leave out the middle of a long text: the remedy is at its end."""
    return text if len(text) <= _LETTERS_MAX else f"{text[: _LETTERS_MAX // 2]}…{text[-_LETTERS_MAX // 2 :]}"


def _all(urgency: Urgency, texts: Iterable[str]) -> list[Finding]:
    return [Finding(urgency, text) for text in texts]


def _replicas(case: _Case) -> Trial:
    findings = _all("now", diagnosis.crash_loops({replica.id: replica.crashes for replica in case.replicas}))
    for replica in case.replicas:
        if (why := _why_out(replica, case.report)) is not None:
            findings += [
                Finding("now", f"replica {replica.id} {why}"),
                *case.evidence.folders.get(replica.id, ()),
            ]
    interval = case.evidence.configuration.settings.status_interval_ms
    notes = [*suggest_disaster_recovery(case.report), *seen_by_others(case.replicas, case.quorums.weak, interval)]
    return Trial(True, findings + _all("note", notes))


def _why_out(replica: Replica, report: Health) -> str | None:
    if not replica.reachable:
        return f"is unreachable: {replica.reason}"
    if replica.storage_trouble is not None or hangs(replica.disk):
        return "does not vote because of its disk: see below"
    if replica.service_trouble is not None:
        return f"is stopped by its service: {replica.service_trouble}"
    if (why := why_not_in_view(replica, report)) is not None:
        return why
    if replica.status != NORMAL and report.has_lost_its_votes:
        return f"has lost its votes, like too many others: delete nothing, and see {MANUAL}/operations/trouble.md"
    if replica.status != NORMAL:
        return f"has lost its votes ({replica.votes_lost}): wait until it has recovered, and look at its disk"
    return None


def _links(case: _Case) -> Trial:
    note = None if case.report.primary is None else placement.note_on_primary(case.replicas, case.report.primary)
    notes = [] if note is None else [Finding("note", note)]
    return Trial(case.is_comparable, _all("now", describe_links(case.report.dead_links)) + notes)


def _margin(case: _Case) -> Trial:
    report, words = case.report, describe_report(case.report)
    if report.is_refused or not case.answering:
        return Trial(False, [])
    has_stopped = report.faults_left < 0 or report.stalled_seconds is not None
    if has_stopped or report.faults_left == 0 < case.quorums.replica_count - case.quorums.quorum:
        return Trial(True, [Finding("now", f"{words}: repair what is named here, and restart no other replica")])
    return Trial(True, [Finding("note", words)])


def _progress(case: _Case) -> Trial:
    problems = [*diagnosis.stalled(case.replicas, case.terms), *diagnosis.restless(case.replicas, case.quorums)]
    problems += [*case.evidence.stuck_calls, *diagnosis.refused_format(case.replicas, case.quorums)]
    problems += diagnosis.background_failures(case.replicas, case.quorums)
    problems += diagnosis.unusable_versions(case.replicas)
    notes = _all("soon", diagnosis.bad_calls(case.replicas, case.quorums))
    notes += _all("note", diagnosis.large_fields(case.replicas, case.quorums))
    notes += _all("note", describe_busiest(case.answering, case.quorums.weak))
    return Trial(case.evidence.ordering.is_known, _all("now", problems) + case.evidence.ordering.findings + notes)


def _lag(case: _Case) -> Trial:
    fetching = (
        f"replica {replica.id} fetches the state from the others: restart no other until it has caught up"
        for replica in case.answering
        if replica.needs_state
    )
    return Trial(case.is_complete, _all("now", [*describe_lag(case.replicas), *fetching]))


def _states(case: _Case) -> Trial:
    in_step = [replica for replica in case.answering if replica.status == NORMAL and not replica.needs_state]
    classes = (text for _, text in diagnosis.differing_classes(in_step, case.quorums))
    signed = Counter(number for replica in case.answering for number in replica.checkpoints or ())
    common = [int(number) for number, count in signed.items() if count >= case.quorums.quorum]
    stable = Counter((each.stable_checkpoint, each.state_digest) for each in in_step if each.state_digest)
    common += [number for (number, _), count in stable.items() if count == len(in_step) >= case.quorums.quorum]
    remark = f"compared at sequence number {max(common)}" if common else "no quorum has a checkpoint in common yet"
    problems = _all("now", [*case.evidence.diverged_calls, *diagnosis.disagreeing(case.replicas, case.terms), *classes])
    return Trial(bool(common), problems or [Finding("note", remark)])


def _disks(case: _Case) -> Trial:
    refusing = (
        f"replica {replica.id}: {replica.storage_trouble}; make room or mend the disk, and it goes on by itself"
        for replica in case.answering
        if replica.storage_trouble is not None
    )
    damaged = (
        f"replica {replica.id} has repaired damaged files since its start: check its disk"
        for replica in case.answering
        if not replica.damaged_files and replica.storage_trouble is None
        if any(replica.code_of(what) is Code.STORAGE_DAMAGED for what in replica.incidents)
    )
    findings = _all("now", [*refusing, *disks.hanging_disks(case.replicas), *disks.full_disks(case.replicas)])
    findings += _all("now", [*disks.damaged_files(case.replicas), *diagnosis.old_copies(case.replicas, case.terms)])
    findings += _all("soon", [*disks.nearly_full_disks(case.replicas), *disks.slow_disks(case.replicas), *damaged])
    findings += _all("now", disks.disk_alarm(case.replicas)) + _all("soon", disks.oversized_volumes(case.replicas))
    findings += _all("soon", disks.nearly_full_memory(case.replicas))
    findings += _disks_of_the_silent(case)
    if case.evidence.configuration.settings.durability == "memory":
        return Trial(False, [*findings, Finding("note", "nothing is on disk: the data ends when all replicas stop")])
    return Trial(all(replica.disk for replica in case.replicas), findings)


def _disks_of_the_silent(case: _Case) -> Iterator[Finding]:
    """Yield disk findings for silent replicas. A hung disk can be confirmed only on the replica's own machine."""
    interval = case.evidence.configuration.settings.status_interval_ms
    for replica in case.replicas:
        number = replica.id
        if any(isinstance(finding, HangingDisk) for finding in case.evidence.folders.get(number, ())):
            yield Finding("now", f"the disk of replica {number} hangs: {disks.REMEDY}")
        elif number not in case.evidence.folders and says_nothing(replica, case.replicas, case.quorums.weak, interval):
            yield Finding(
                "note",
                f"the disk of replica {number} may hang: its /readyz tells, and so does `quorate doctor DIR` on its "
                f"machine, where DIR holds `client` and `{replica.name}`",
            )


def _clocks(case: _Case) -> Trial:
    skew = 1000 * case.terms.clock_skew_ms
    findings = [
        Finding("now" if apart > skew else "soon" if apart > skew / 2 else "note", text)
        for apart, text in diagnosis.clocks(case.replicas)
    ]
    for needs_reset, text in diagnosis.agreed_time(case.replicas, case.quorums):
        findings.append(Finding("now" if needs_reset else "note", text))
    return Trial(case.is_complete, findings)


def _sameness(case: _Case) -> Trial:
    findings = [
        Finding("soon" if SETTING_CLASSES.get(name) == "local" else "now", text)
        for name, text in diagnosis.differing_settings(case.replicas)
    ]
    findings += _all("now", diagnosis.full_clients(case.replicas, case.quorums))
    findings += _all("now", diagnosis.who_lacks_format(case.answering, case.report.state_format or 0))
    if (case.report.state_format or features.ENCRYPTED_LINKS) < features.ENCRYPTED_LINKS:
        text = (
            "members before 0.7 may connect, and only TLS encrypts their links: update them, and run `quorate upgrade`"
        )
        findings.append(Finding("soon", text))
    findings += _all("soon", diagnosis.unguarded_classes(case.answering, case.quorums))
    for field, name in (("version", "Quorate"), ("python", "Python")):
        versions = {replica.id: getattr(replica, field) for replica in case.answering if getattr(replica, field)}
        if len(groups := diagnosis.group_by_value(versions)) > 1:
            where = "; ".join(f"{version} at {name_replicas(group)}" for version, group in groups)
            findings.append(Finding("soon", f"the versions of {name} differ: {where}: finish the upgrade"))
    findings += _all("soon", diagnosis.differing_libraries(case.answering))
    return Trial(case.is_complete, findings)


def _governance(case: _Case) -> Trial:
    configuration, answers = case.evidence.configuration, case.evidence.answers
    # Older replicas do not report the current number.
    told = [one.approvals_needed or configuration.approvals for one in answers if isinstance(one, Answer)]
    if (needed := next((one for one in told if told.count(one) >= case.quorums.weak), None)) is None:
        return Trial(False, [])
    is_multi_party = configuration.settings.multi_party
    if needed == 1 and case.evidence.clients is None:
        return Trial(False, [])
    grants = [row.grant for row in case.evidence.clients or () if row.grant.is_administrator and not row.revoked_at]
    # Whoever ran `quorate init` may have given out several keys without an organisation.
    has_one_owner = configuration.has_dealer and not is_multi_party
    organisations = len({grant.owner or grant.public_key for grant in grants if grant.owner or not has_one_owner})
    commands = [] if is_multi_party else ["settings DIR multi_party=true"]
    commands += [f"proposal require DIR {majority_of(organisations)}"] if needed == 1 else []
    if not commands or max(organisations, needed) == 1:
        return Trial(True, [])
    if (case.report.state_format or features.ORGANISATIONS) < features.ORGANISATIONS:
        commands.insert(0, "upgrade DIR")
    text = (
        "one organisation alone can erase the data and revoke keys of the others: with an administrator's folder, run "
        + ", then ".join(f"`quorate {command}`" for command in commands)
        + f"; see {MANUAL}/reference/permissions.md#turning-multi_party-on-later"
    )
    return Trial(True, [Finding("now", text)])


def _organisations(case: _Case) -> Trial:
    """Name the keys of organisations without an administrator. One that never had any may be a tenant or an auditor."""
    rows, findings = case.evidence.clients or (), _all("note", diagnosis.full_access_table(case.replicas, case.quorums))
    for owner in sorted({row.grant.owner for row in rows if row.grant.owner and not row.revoked_at}):
        grants = active_grants(rows, owner)
        if not any(grant.is_administrator for grant in grants):
            had_one = any(row.grant.is_administrator for row in rows if row.grant.owner == owner)
            text = (
                f"{owner} has no administrator, but valid keys ({', '.join(grant.name for grant in grants)}): "
                f"if it has left, run `quorate client revoke DIR --owner {owner}`"
            )
            findings.append(Finding("soon" if had_one else "note", text))
    return Trial(case.evidence.clients is not None, findings)


def _certificates(case: _Case) -> Trial:
    if case.evidence.configuration.settings.transport != "tls":
        return Trial(True, [Finding("note", "there are none, as the cluster does not use TLS")])
    ending = [*diagnosis.certificates(case.replicas), *case.evidence.own_certificate]
    refused = [*bad_certificates(case.replicas), *refused_client(case.replicas)]
    return Trial(case.is_complete, _all("now", refused) + _all("soon", ending))


def _refusals(case: _Case) -> Trial:
    findings = _observed(suspects.refused(case.replicas))
    return Trial(case.is_comparable, findings + _all("note", _incidents(case.answering)))


def _answers(case: _Case) -> Trial:
    return Trial(case.is_observed, _observed(suspects.outvoted(case.replicas, case.evidence.own_key)))


def _observed(observations: Iterable[suspects.Observation]) -> list[Finding]:
    return [Finding("soon" if one.is_corroborated else "note", one.text) for one in observations]


def _proofs(case: _Case) -> Trial:
    configuration, (proofs, unproved) = case.evidence.configuration, case.evidence.proofs
    findings = [
        Finding(
            "soon" if suspects.is_member(one, configuration) else "note",
            f"the key of {suspects.describe_accused(one, configuration)} signed {one.charge.text}; "
            "see `quorate evidence list`",
        )
        for one in proofs
    ]
    if unproved:
        findings.append(Finding("note", f"the evidence claimed by {name_replicas(unproved)} did not come, or is false"))
    return Trial(case.is_observed, findings)


def _incidents(replicas: Sequence[Replica]) -> Iterator[str]:
    if noticing := [replica.id for replica in replicas if replica.incidents]:
        yield f"there were incidents at {name_replicas(noticing)}: `quorate status` lists them"


def _restore(case: _Case) -> Trial:
    members, findings = case.evidence.configuration.replicas, list(case.evidence.backup.findings)
    for host, group in diagnosis.group_by_value(dict(enumerate(member.host for member in members))):
        if len(group) > max(1, case.quorums.faults):
            text = f"{name_replicas(group)} share the host {host}, whose loss stops the cluster: use more machines"
            findings.append(Finding("note" if is_loopback(host) else "soon", text))
    return Trial(case.evidence.backup.is_known, findings)


QUESTIONS: Final[dict[str, tuple[str, Callable[[_Case], Trial]]]] = {
    "replicas": ("Do all replicas answer, in one view?", _replicas),
    "links": ("Do those that answer hear each other?", _links),
    "margin": ("Can another replica fail, if the cluster is large enough for that?", _margin),
    "progress": ("Are operations executed?", _progress),
    "lag": ("Have all caught up?", _lag),
    "states": ("Are their states equal?", _states),
    "disks": ("Are the disks quick, and is there room?", _disks),
    "clocks": ("Do the clocks agree?", _clocks),
    "versions": ("Are settings and versions the same everywhere?", _sameness),
    "approvals": ("Is no organisation able to act alone against the others?", _governance),
    "organisations": ("Are the keys of former organisations revoked?", _organisations),
    "certificates": ("Are certificates accepted, and do they last another month?", _certificates),
    "refusals": ("Do the replicas accept each other's messages?", _refusals),
    "answers": ("Do clients get the same answers from all replicas?", _answers),
    "evidence": ("Are all members free of evidence that they lied?", _proofs),
    "restore": ("Could it be restored after a loss?", _restore),
}
