"""`quorate doctor`: examines a cluster, and says what to do."""

from __future__ import annotations

import asyncio
import json
import platform
import sys
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import click
from msgspec.structs import asdict

import quorate
from quorate.admin.connecting import NO_WAIT, connect
from quorate.admin.standing import in_time
from quorate.backup.classes import refuse_lacking
from quorate.backup.history.archive import Archive
from quorate.backup.history.parts import part_of
from quorate.backup.verification import anchor_at, anchor_of, open_backup, verify
from quorate.cli.common.directory import (
    ClusterCommand,
    directory_argument,
)
from quorate.cli.common.options import OutputFile, replica_timeout_option
from quorate.cli.common.output import print_json, print_table, say
from quorate.cli.common.passphrase import ask_passphrase, passphrase_option
from quorate.cli.common.reading_bar import reading_bar
from quorate.cli.status import own_certificate
from quorate.client.aio import AsyncClient
from quorate.config import ClusterConfiguration
from quorate.errors import BackupRefused, ConfigurationError, RequestFailed
from quorate.exit_codes import ExitCode
from quorate.folders.folder import load_client
from quorate.host.writing import is_stream, put_in_place
from quorate.messages.access import AccessRow
from quorate.messages.report import CONNECTED
from quorate.monitor.answers import Answer, NoAnswer, Replica
from quorate.monitor.bundle import events_in
from quorate.monitor.diagnosis import DAY, crash_loops
from quorate.monitor.divergence import Divergence, compare_answers, name_calls
from quorate.monitor.doctor import Check, Evidence, Finding, Trial, examine
from quorate.monitor.folders import look_into, stuck_calls
from quorate.monitor.health import Health, assess
from quorate.monitor.survey import survey
from quorate.monitor.suspects import Gathered, gather
from quorate.runtime.health.monitors import LEFT_OUT, without_data
from quorate.runtime.runs import read_crashes, recent
from quorate.text.wording import printable

_VERDICTS: Final = {0: "Nothing to do.", ExitCode.FAILED: "Act now.", ExitCode.ACT_SOON: "Act soon."}
_POLL_SECONDS: Final = 0.01
_BACKUP_DAYS: Final = 2
"""Age at which a backup is reported as stale: a daily backup has then failed at least once."""
_TIMEOUTS_TO_ORDER: Final = 4
"""Time allowed for the test operation, in view-change timeouts. The operation may trigger a view change."""


@click.command(cls=ClusterCommand)
@directory_argument
@click.option(
    "--backup",
    type=click.Path(path_type=Path),
    help="Your newest backup or your folder of backups, to check that it is recent and can be restored.",
)
@click.option(
    "--bundle",
    type=OutputFile(),
    help="Write a JSON file for a bug report. It has addresses, paths and clients' names, but no keys or values.",
)
@click.option(
    "--log",
    "logs",
    multiple=True,
    type=click.Path(path_type=Path),
    help="Add the last events of this replica's log to the bundle, without their texts; may be repeated.",
)
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@replica_timeout_option
@passphrase_option
def doctor(
    directory: Path, backup: Path | None, bundle: Path | None, logs: tuple[Path, ...], as_json: bool, timeout: float
) -> None:
    """Examine the cluster in DIRECTORY: answer each question with yes, no or unknown, and say what to do.

    DIRECTORY is the cluster's folder or a client's. With an administrator's key, doctor tests ordering with one empty
    operation. If a replica does not answer and its folder is in DIRECTORY, it reads that folder, and changes nothing
    there. So it also works when the cluster is down.

    \b
    Example:  quorate doctor quorate-data --backup shop.backup
              quorate doctor quorate-data --bundle report.json --log replica-0.log

    Exit codes: 0 nothing to do; 1 act now; 2 DIRECTORY is not a client's folder, or an option is wrong; 3 act soon.
    """
    if logs and bundle is None:
        raise ConfigurationError("--log says what goes into a bundle: give --bundle FILE too")
    events = {str(path): events_in(path) for path in logs}
    evidence = _gather(directory, backup, timeout)
    checks, report = examine(evidence), assess(evidence.configuration, evidence.answers)
    if bundle is not None:
        _write_bundle(bundle, evidence, events)
    if as_json:
        print_json(_document(checks, report))
    else:
        _print(checks, report)
        say(_VERDICTS[exit_code(checks)] + ("" if bundle is None else f" Read {bundle} before you send it."))
    sys.exit(exit_code(checks))


def exit_code(checks: Sequence[Check]) -> int:
    """Return the exit code for the most urgent finding."""
    found = {finding.urgency for check in checks for finding in check.findings}
    return ExitCode.FAILED if "now" in found else ExitCode.ACT_SOON if "soon" in found else 0


def _gather(directory: Path, backup: Path | None, timeout: float) -> Evidence:
    key_pair, configuration = load_client(directory, ask_passphrase)
    restorable = _try_backup(backup, directory)
    own = key_pair.public_key.hex()
    may_audit = any(one.administrator or one.auditor for one in configuration.clients if one.public_key == own)
    configuration, answers, diverged, proofs = asyncio.run(_ask(directory, timeout))
    ordering, clients = asyncio.run(_try_if_possible(directory, assess(configuration, answers), may_audit, timeout))
    folders = {
        replica_id: [Finding("now", text) for text in crash_loops({replica_id: recent(read_crashes(folder))})]
        + look_into(folder, configuration, ask_passphrase)
        for replica_id, answer in enumerate(answers)
        if isinstance(answer, NoAnswer) and (folder := directory / configuration.name_of(replica_id)).is_dir()
    }
    ending = own_certificate(directory, key_pair, configuration)
    calls, stuck = [one.with_remedy(directory) for one in diverged], stuck_calls(directory, configuration, folders)
    return Evidence(configuration, answers, ordering, restorable, folders, ending, calls, stuck, proofs, own, clients)


async def _ask(
    directory: Path, timeout: float
) -> tuple[ClusterConfiguration, list[Answer | NoAnswer], list[Divergence], Gathered]:
    async with connect(directory, NO_WAIT) as client:
        answers = await survey(client, timeout)
        configuration = client.configuration
        diverged = await name_calls(client, compare_answers(answers), timeout)
        proofs = await gather(client, directory, answers, timeout)
    return configuration, answers, diverged, proofs


async def _try_if_possible(
    directory: Path, report: Health, may_audit: bool, timeout: float
) -> tuple[Trial, list[AccessRow] | None]:
    """Order an empty operation, and then read the access table."""
    if report.faults_left < 0:
        return Trial(False, [Finding("note", "not tried, as no quorum is reachable")]), None
    if not may_audit:
        return Trial(False, [Finding("note", "not tried: that takes an administrator's folder")]), None
    # Use a new client: backups send no replies over a link that has only carried status queries, so the first client
    # would have to retransmit.
    async with connect(directory, NO_WAIT) as client:
        end = time.monotonic() + timeout
        while not set(report.voting) <= set(client.connected) and time.monotonic() < end:
            await asyncio.sleep(_POLL_SECONDS)
        ordering = await _try_ordering(client, timeout)
        with suppress(RequestFailed):
            return ordering, await in_time(client.access.rows(), timeout)
        return ordering, None


async def _try_ordering(client: AsyncClient, timeout: float) -> Trial:
    seconds = timeout + _TIMEOUTS_TO_ORDER * client.configuration.settings.view_change_timeout_ms / 1000
    began = time.monotonic()
    try:
        async with asyncio.timeout(seconds):
            await client.access.mark()
    except TimeoutError:
        text = f"an empty operation was not executed within {seconds:g} seconds: look at the primary's log and links"
        return Trial(True, [Finding("now", text)])
    except RequestFailed as error:
        return Trial(False, [Finding("note", f"an empty operation was refused: {error}")])
    return Trial(True, [Finding("note", f"an empty operation took {1000 * (time.monotonic() - began):.0f} ms")])


def _try_backup(file: Path | None, directory: Path) -> Trial:
    if file is None:
        return Trial(False, [Finding("note", "name your newest backup, or your folder of backups, with --backup")])
    try:
        made, remarks = _check_folder(file, directory) if file.is_dir() else (_check_file(file, directory), [])
    except BackupRefused as error:
        return Trial(True, [Finding("soon", f"{error}; make a new one with `quorate backup`")])
    age = max(0.0, time.time() - made / 1_000_000)
    text = f"{file} {'can be restored' if remarks else 'is intact'}, and its checkpoint is {age / 3600:.0f} hours old"
    notes = [Finding("note", remark) for remark in remarks]
    if age > _BACKUP_DAYS * DAY:
        return Trial(True, [Finding("soon", f"{text}: make a new one with `quorate backup`"), *notes])
    return Trial(True, [Finding("note", text), *notes])


def _check_folder(folder: Path, directory: Path) -> tuple[int, list[str]]:
    """Return the time up to which a folder restores, and what is wrong with its older files."""
    with reading_bar("verifying", 1, True) as report:
        archive = Archive(folder, anchor_at(directory), report, is_thorough=True)
    refuse_lacking(folder, archive.lacking_versions(span := archive.latest()))
    return span[-1].time, [f"an older part of the history is lost: {problem}" for problem in archive.problems]


def _check_file(file: Path, directory: Path) -> int:
    """Return the time up to which a backup restores."""
    with open_backup(file) as reader:
        summary = verify(reader, anchor_of(reader, directory, None), lambda path, leaf: None, lambda size: None)
    refuse_lacking(file, summary.lacking_versions)
    if summary.may_be_missing is not None:
        raise BackupRefused(f"{file}: {summary.may_be_missing}")
    return part_of(file, reader, summary.needed_versions).time


def _document(checks: Sequence[Check], report: Health) -> dict[str, object]:
    return {
        "exit_code": exit_code(checks),
        "faults_left": report.faults_left,
        "checks": [check._asdict() | {"findings": [each._asdict() for each in check.findings]} for check in checks],
        "links": [link for replica in report.replicas for link in _links_of(replica, report)],
    }


def _links_of(replica: Replica, report: Health) -> list[dict[str, Any]]:
    """Return the state of each peer link that *replica* reports. `up` is None if the replica did not answer."""
    own, links = replica.id, []
    dead = report.dead_links
    for peer in range(report.n):
        if peer != own:
            state, heard = replica.links.get(str(peer)), (replica.peers or {}).get(str(peer))
            is_up = None if state is None else state == CONNECTED and (min(own, peer), max(own, peer)) not in dead
            links.append(
                {"from": own, "to": peer, "up": is_up, "round_trip_seconds": heard and heard.round_trip_seconds}
            )
    return links


def _print(checks: Sequence[Check], report: Health) -> None:
    for check in checks:
        say(f"{'NO' if check.answer == 'no' else check.answer:8}{check.question}")
        for finding in check.findings:
            say(f"{'':10}{'' if finding.urgency == 'note' else finding.urgency + ': '}{printable(finding.text)}")
    say()
    if report.n > 1 and any(replica.reachable for replica in report.replicas):
        titles, rows = [f"to {peer}" for peer in range(report.n)], []
        for replica in report.replicas:
            cells = [_cell(link) for link in _links_of(replica, report)]
            cells.insert(replica.id, "-")
            rows.append([f"from {replica.id}", *cells])
        print_table(["round trip", *titles], rows, frozenset(titles))
        say()


def _cell(link: Mapping[str, Any]) -> str:
    if not link["up"]:
        return "?" if link["up"] is None else "down"
    return "up" if link["round_trip_seconds"] is None else f"{1000 * link['round_trip_seconds']:.2f} ms"


def _write_bundle(path: Path, evidence: Evidence, events: Mapping[str, object]) -> None:
    answers = [answer if isinstance(answer, NoAnswer) else without_data(answer) for answer in evidence.answers]
    report = assess(evidence.configuration, answers)
    diverged = [one.describe() for one in compare_answers(answers)]
    stuck = [f"a call has not returned {LEFT_OUT}" for _ in evidence.stuck_calls]
    content = {
        "made_by": {"quorate": quorate.__version__, "python": platform.python_version(), "system": platform.platform()},
        "doctor": _document(
            examine(evidence._replace(answers=answers, diverged_calls=diverged, stuck_calls=stuck)), report
        ),
        "status": report.as_json(),
        "settings": asdict(evidence.configuration.settings),
        "logs": events,
    }
    if path.is_file() and not is_stream(path):
        raise ConfigurationError(f"--bundle {path}: it exists; name a new file")
    with put_in_place(path, may_replace=False, may_stream=True) as file:
        file.write(json.dumps(content, indent=1).encode() + b"\n")
