"""`quorate status`: report the health of each replica."""

from __future__ import annotations

import asyncio
import os
import shlex
import sys
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import click
from msgspec.structs import astuple

from quorate.admin.connecting import NO_WAIT, connect
from quorate.admin.standing import ClusterStatus
from quorate.auth.keys import KeyPair
from quorate.cli.common.directory import (
    ClusterCommand,
    directory_argument,
)
from quorate.cli.common.options import replica_timeout_option
from quorate.cli.common.output import print_json, print_table, say
from quorate.cli.common.passphrase import ask_passphrase, passphrase_option
from quorate.config import ClusterConfiguration
from quorate.exit_codes import ExitCode
from quorate.folders.folder import client_folder_of, load_client
from quorate.host.own_command import own_name
from quorate.lab.attack.members import is_laboratory
from quorate.messages.reasons import Code
from quorate.messages.report import JOINING, LOST_VOTES, RECOVERING, STRANGERS, Progress, Refused
from quorate.monitor.answers import Answer, NoAnswer, Replica
from quorate.monitor.diagnosis import EXPIRY_DAYS, RENEW, crash_loops
from quorate.monitor.divergence import Divergence, compare_answers, name_calls
from quorate.monitor.health import Health, describe_report, suggest_disaster_recovery, why_not_in_view
from quorate.monitor.processes import holder_of
from quorate.monitor.survey import days_until, survey
from quorate.net.tls import credentials_of
from quorate.runtime.runs import read_crashes, recent
from quorate.text.wording import counted, printable

_COLUMNS: Final = {
    "id": "id",
    "pid": "pid",
    "address": "address",
    "reachable": "reachable",
    "view": "view",
    "role": "role",
    "status": "status",
    "core": "core",
    "native_turns": "native\nturns",
    "last_executed": "last\nexecuted",
    "low_watermark": "low\nwatermark",
    "stable_checkpoint": "stable\ncheckpoint",
    "state_digest": "state\ndigest",
    "view_changes": "view\nchanges",
    "memory": "memory,\nMB",
}
_TEXTS: Final = frozenset({"address", "reachable", "role", "status", "core", "state_digest"})
_DIGEST_SHOWN: Final = 8
REMARKS_MAX: Final = 30
REMARK_LETTERS_MAX: Final = 1000
"""Maximum length of a remark. Remarks are limited in number and length because a replica may be Byzantine."""
USUAL_MAX: Final = 100
"""Maximum number of rejected messages that are attributed to a session key change and reported as harmless."""


@click.command(cls=ClusterCommand)
@directory_argument
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@replica_timeout_option
@passphrase_option
def status(directory: Path, as_json: bool, timeout: float) -> None:
    """Check the health of the cluster in DIRECTORY. Each replica reports its state and its connections.

    DIRECTORY is the cluster's folder or a client's.

    \b
    Example:  quorate status quorate-data --json

    Below the table are the problems, each with its remedy, and then notes. In the JSON document
    `faults_left` is how many more replicas may fail; below zero, the cluster has stopped.
    A replica that lags, and one end of a link that is down, count as failed.

    Exit codes: 0 all replicas are healthy; 1 one is unreachable or unhealthy, or the cluster does not work; 2 DIRECTORY
    is not a client's folder.
    """
    key_pair, _ = load_client(directory, ask_passphrase)
    configuration, answers, diverged = asyncio.run(_ask(directory, timeout))
    standing = ClusterStatus(configuration, answers)
    report, notes = standing.report, standing.report.notes
    down = {one.id: recent(read_crashes(directory / one.name)) for one in report.replicas if not one.reachable}
    calls = [*(one.with_remedy(directory) for one in diverged), *_stuck_calls(directory, standing)]
    if causes := [*calls, *crash_loops(down)]:
        report = report._replace(healthy=False, problems=[*causes, *report.problems])
    notes += [f"under way: {line}" for line in standing.coming + standing.newcomer_progress]
    notes += standing.newcomer_obstacles
    notes += [
        f"replica {one} cannot replace its cluster.toml, as a change needs: mount its whole folder, writable"
        for one in standing.read_only
    ]
    starting = _starting(directory, configuration, report.replicas)
    notes += [f"{configuration.label_of(one)} is starting or restarting, and loads its state: wait" for one in starting]
    notes += _how_to_start(directory, configuration, report.replicas, starting)
    notes += () if starting else suggest_disaster_recovery(report)
    notes += own_certificate(directory, key_pair, configuration)
    laboratory = asyncio.run(_ask_laboratory(directory, configuration, timeout))
    if as_json:
        print_json(report.as_json() | {"laboratory": laboratory})
    else:
        _print(configuration, report, laboratory)
    sys.exit(0 if report.healthy else ExitCode.FAILED)


def _stuck_calls(directory: Path, standing: ClusterStatus) -> list[str]:
    listening = (one for one in standing.report.replicas if one.reason_code is not Code.CONNECTION_REFUSED)
    if not (silent := [replica.id for replica in listening if not replica.reachable]):
        return []
    from quorate.monitor.folders import stuck_calls  # it imports the services, which is slow

    return stuck_calls(directory, standing.configuration, silent)


def _starting(directory: Path, configuration: ClusterConfiguration, replicas: list[Replica]) -> list[int]:
    """The replicas that do not listen yet, although a process uses their folder in *directory*."""
    starting = []
    for replica in (one.id for one in replicas if one.reason_code is Code.CONNECTION_REFUSED):
        with suppress(OSError):
            if holder_of(directory / configuration.name_of(replica)) is not None:
                starting.append(replica)
    return starting


def _how_to_start(
    directory: Path, configuration: ClusterConfiguration, replicas: list[Replica], starting: list[int]
) -> Iterator[str]:
    """Yield advice on how to start each replica that refuses connections, unless it is *starting*."""
    down = [one for one in replicas if one.reason_code is Code.CONNECTION_REFUSED and one.id not in starting]
    if len(down) == len(replicas):
        yield f"no replica listens: start the cluster with `{own_name()} up`, or each with `{own_name()} replica`"
        return
    for replica in down:
        from quorate.runtime.lifetime import MARKER_FILE, has_started

        folder = directory / replica.name
        # A folder that has never run may be a stale copy of one that has voted on another machine.
        is_here = os.access(folder / MARKER_FILE, os.R_OK) and has_started(folder, configuration.incarnation)
        where, name = ("", shlex.quote(str(folder))) if is_here else (" on its machine", f"DIR/{replica.name}")
        yield f"if {configuration.label_of(replica.id)} has stopped, start it{where} with `{own_name()} replica {name}`"


def own_certificate(directory: Path, key_pair: KeyPair, configuration: ClusterConfiguration) -> list[str]:
    """Return a warning if this client's certificate expires soon."""
    credentials = credentials_of(client_folder_of(directory), key_pair, configuration)
    days = None if credentials is None else days_until(credentials.expires)
    return (
        [f"this client's certificate ends in {days} days: {RENEW}"] if days is not None and days < EXPIRY_DAYS else []
    )


async def _ask(
    directory: Path, timeout: float
) -> tuple[ClusterConfiguration, list[Answer | NoAnswer], list[Divergence]]:
    async with connect(directory, NO_WAIT) as client:
        answers = await survey(client, timeout)
        return client.configuration, answers, await name_calls(client, compare_answers(answers), timeout)


async def _ask_laboratory(
    directory: Path, configuration: ClusterConfiguration, timeout: float
) -> list[dict[str, Any]] | None:
    """Ask a laboratory's control sockets for the injected faults. Return None for an ordinary cluster."""
    if not is_laboratory(directory):
        return None
    from quorate.lab.attack.control import tell

    folders = [directory / configuration.name_of(replica_id) for replica_id in range(configuration.replica_count)]
    told = await asyncio.gather(*(tell(folder, timeout) for folder in folders))
    return [
        {
            "id": one.replica_id,
            "has_lied": one.has_lied,
            "lies": list(one.lies),
            "failure": one.failure,
            "deaf_to": sorted(one.deaf_to),
            "clock_offset_us": one.clock_offset,
        }
        for one in told
        if one is not None
    ]


def _print(configuration: ClusterConfiguration, report: Health, laboratory: list[dict[str, Any]] | None) -> None:
    columns = _COLUMNS if configuration.has_dealer else {"id": "id", "name": "member", **_COLUMNS}
    rows = [[_cell(name, row) for name in columns] for row in map(Replica.as_json, report.replicas)]
    numbers = frozenset(title for name, title in _COLUMNS.items() if name not in _TEXTS)
    print_table(list(columns.values()), rows, numbers)
    if report.state_format is not None:
        say(f"the replicated state has format {report.state_format}")
    say(describe_report(report))
    for problem in report.problems:
        say(f"PROBLEM: {printable(problem)}")
    if report.has_lost_its_votes:
        from quorate.admin.renewal import remedy_for

        say(f"too many replicas have lost their votes to continue: {remedy_for(configuration)}")
    if laboratory is not None:
        say("a laboratory" + ("" if laboratory else ", of which no replica was started by `quorate up --lab`"))
        for told in laboratory:
            for line in _turns(told):
                say(f"replica {told['id']} {line}")
    for replica in report.replicas:
        lines = _remarks(replica, report)
        for line in lines[:REMARKS_MAX]:
            say(f"{configuration.label_of(replica.id)} {_clip(printable(line))}")
        if len(lines) > REMARKS_MAX:
            say(f"replica {replica.id} has {len(lines) - REMARKS_MAX} more remarks: --json prints them all")
    for note in report.notes:
        say(f"note: {printable(note)}")


def _clip(text: str) -> str:
    """Shorten a long remark by cutting its middle, which keeps the remedy at its end."""
    half = REMARK_LETTERS_MAX // 2
    return text if len(text) <= REMARK_LETTERS_MAX else f"{text[:half]}…{text[-half:]}"


def _cell(name: str, replica: Mapping[str, Any]) -> str:
    value = replica[name]
    if value is None:
        return "-"
    if name == "native_turns":
        return f"{value / max(replica['turns'] or 0, value, 1):.1%}"
    if name == "memory":
        return f"{value['size_bytes'] >> 20}/{value['limit_bytes'] >> 20}"
    if isinstance(value, bool):
        return "yes" if value else "no"
    return str(value)[:_DIGEST_SHOWN] if name == "state_digest" else str(value)


def _turns(replica: Mapping[str, Any]) -> list[str]:
    """Describe the faults injected into a laboratory replica."""
    turns = []
    if replica["lies"]:
        turns.append(f"is a traitor now: {', '.join(replica['lies'])}")
    elif replica["has_lied"]:
        turns.append("was a traitor, follows the rules again, and counts as faulty until it is restarted")
    if replica["failure"]:
        turns.append(f"was stopped by its own lies: {replica['failure']}")
    if replica["deaf_to"]:
        turns.append(f"hears nothing from {', '.join(map(str, replica['deaf_to']))}: its links are cut")
    if replica["clock_offset_us"]:
        turns.append(f"has a clock that is {replica['clock_offset_us'] / 1_000_000:+g} seconds wrong")
    return turns


def _fetching(transfer: Progress) -> str:
    sequence_number, nodes, size, outstanding = astuple(transfer)
    so_far = f"{counted(nodes, 'node')} of its tree, {size:,} bytes"
    return f"fetches the state at {sequence_number} from the others: {so_far} so far, {outstanding} more differ"


def _remarks(replica: Replica, report: Health) -> list[str]:
    """Return the notes on a replica that are printed below the table."""
    remarks = []
    if (why := why_not_in_view(replica, report)) is not None:
        remarks.append(why)
    if not replica.reachable:
        remarks.append(f"is unreachable: {replica.reason}")
    if replica.status == LOST_VOTES:
        remarks.append(f"has lost its votes: {replica.votes_lost}; it stays silent and counts as failed")
    if replica.status == RECOVERING or (replica.status == JOINING and replica.votes_lost):
        point = replica.recovery_point
        way = f"it is at {replica.low_watermark} of {point}" if point else "its request is not executed yet"
        remarks.append(f"is recovering after losing its votes: {replica.votes_lost}; {way}, and it counts as failed")
    if replica.code_of(replica.compiled_parts) is Code.NATIVE_CRASHED:
        remarks.append(f"runs without its native extension: {replica.compiled_parts}")
    if replica.storage_trouble is not None:
        remarks.append(f"does not vote: {replica.storage_trouble}; once that is fixed, it continues by itself")
    if replica.service_trouble is not None:
        remarks.append(f"is stopped by its service: {replica.service_trouble}")
    if replica.lacking_versions:
        remarks.append(f"waits for the others to send version {', '.join(replica.lacking_versions)} of the classes")
    if replica.transfer is not None:
        remarks.append(_fetching(replica.transfer))
    elif replica.is_catching_up and replica.lag:
        remarks.append(f"has fetched the state, and executes the batches since then: {replica.lag:,} to go")
    elif replica.needs_state:
        remarks.append("is too far behind to catch up by messages: it needs a checkpoint from the others")
    remarks.extend(f"noticed {counted(count, 'time')}: {what}" for what, count in sorted(replica.incidents.items()))
    remarks.extend(
        f"refused {_what_was_refused(refusal)}: {refusal.reason}{_why_usual(refusal, replica, report)}"
        for refusal in replica.refused
    )
    return remarks


def _what_was_refused(refusal: Refused) -> str:
    if refusal.peer == STRANGERS:
        return counted(refusal.count, "connection")
    return f"{counted(refusal.count, 'message')} from {refusal.peer}"


def _why_usual(refusal: Refused, refuser: Replica, report: Health) -> str:
    """Return a note if the rejected messages are explained by a recovery, or else an empty string.

    A recovering replica has new session keys, while messages in flight still use the old ones.
    """
    recovered = [f"replica {replica.id}" for replica in report.replicas if replica.epoch]
    is_usual = refuser.code_of(refusal.reason) is Code.WRONG_SESSION_KEY and refusal.count <= USUAL_MAX
    return f" (usual while a replica recovers, as {' and '.join(recovered)} did)" if recovered and is_usual else ""
