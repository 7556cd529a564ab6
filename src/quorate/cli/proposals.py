"""`quorate proposal` and `quorate audit`: k-of-m approval of changes (docs/operations/founding.md)."""

from __future__ import annotations

import asyncio
import math
import re
from collections.abc import Iterable
from pathlib import Path

import click

from quorate.admin.connecting import connect
from quorate.admin.monitors import load_requester
from quorate.admin.newcomers import is_made_beside
from quorate.admin.pending_changes import forget_proposal
from quorate.admin.refusals import refuse_harm
from quorate.admin.standing import ClusterStatus, describe, describe_group, in_time, standing_of
from quorate.admin.state_format import end_at_checkpoint, lost_by_raising
from quorate.admin.versions import carry_out, pending_version, refuse_unless_staged, review
from quorate.admin.watching import Options, Watcher
from quorate.cli.client import KEY_DIGITS, administer, describe_conflicts, describe_remaining, find_client
from quorate.cli.client import describe as describe_client
from quorate.cli.common.changes import change_options
from quorate.cli.common.directory import (
    ClusterCommand,
    directory_argument,
)
from quorate.cli.common.options import json_option, timeout_option
from quorate.cli.common.output import iso_time, print_json, print_table, say
from quorate.cli.common.passphrase import ask_passphrase, passphrase_option
from quorate.client.administration import Administration
from quorate.client.aio import AsyncClient
from quorate.client.changes import changed_settings, check_proposed
from quorate.config import ClusterConfiguration, Settings, settings_in
from quorate.errors import AwaitsApproval, ConfigurationError, RequestFailed
from quorate.messages.access import (
    ACTION,
    AccessOperation,
    AccessRow,
    AddClient,
    AssignOwner,
    CancelChange,
    ChangeMembers,
    Grant,
    LiftPenalties,
    PermitAction,
    PermitVersion,
    RaiseStateFormat,
    RequireApprovals,
    ResetTime,
    RevokeClient,
    RevokeOwner,
    active_grants,
    decode_operation,
)
from quorate.messages.approvals import APPROVALS_MAX, HOUR, PROPOSAL_SECONDS, AuditEntry, subject_of_membership
from quorate.messages.members import Membership, Transition, decode_members
from quorate.text.wording import printable

_number = click.argument("number", type=click.IntRange(1, 2**62))


class _Describer:
    """Formats administrative operations and client names for display."""

    def __init__(self, configuration: ClusterConfiguration, settings: Settings, rows: list[AccessRow]) -> None:
        self._configuration, self._settings, self._rows = configuration, settings, rows
        self._names = {row.grant.public_key: row.grant.name for row in rows}

    def names(self, keys: tuple[bytes, ...]) -> list[str]:
        return [self._names.get(key, key.hex()[:KEY_DIGITS]) for key in keys]

    def _client(self, key: bytes) -> str:
        grant = next((row.grant for row in self._rows if row.grant.public_key == key), Grant(key, "(unknown)"))
        role, owner = "administrator" if grant.is_administrator else "client", grant.owner and f" of {grant.owner}"
        return f"the {role} {grant.name}{owner}, key {key.hex()[:KEY_DIGITS]}…"

    def lines(self, operation: AccessOperation) -> list[str]:
        match operation:
            case ChangeMembers(encoded):
                membership = decode_members(encoded, Membership)
                if membership.previous != self._configuration.identity():
                    chain = _memberships_of(self._configuration).values()
                    return [f"overtaken by another change: {_summary(self._configuration, membership, chain)}"]
                lines = describe(self._configuration, self._settings, membership) or ["a change of nothing"]
                newcomers = set(membership.public_keys()) - self._configuration.member_keys()
                return lines + describe_conflicts(self._rows, newcomers)
            case AddClient(grant):
                line = f"add {grant.name}, key {grant.public_key.hex()[:KEY_DIGITS]}…: {_rights(operation)}"
                rows = self._rows if grant.is_administrator or self._settings.multi_party else []
                return [line, *describe_conflicts(rows, {grant.public_key}, grant.name)]
            case RevokeClient(key):
                return [f"revoke {self._client(key)}", *describe_remaining(self._rows, key)]
            case RevokeOwner(owner):
                names = ", ".join(grant.name for grant in active_grants(self._rows, owner))
                return [f"revoke all keys of {owner}, at present: {names or 'none'}"]
            case AssignOwner(keys, owner):
                return [f"assign to {owner}: {self._client(key)}" for key in keys]
            case PermitAction(key, action):
                return [f"permit `{action}` once to {self._client(key)}"]
            case RequireApprovals(count, lifetime):
                return [f"require {count} approvals, within {lifetime / HOUR:g} hours"]
            case PermitVersion(version):
                return [f"put version {version} of the classes into force"]
            case CancelChange(since):
                return [f"cancel the change that was accepted at sequence number {since:,}"]
            case LiftPenalties():
                return ["end the suspensions of all clients"]
            case ResetTime():
                return ["set the cluster's time back to the replicas' clocks"]
            case _:
                assert isinstance(operation, RaiseStateFormat)
                return [f"raise the format of the state to {operation.state_format}"]


def _rights(operation: AddClient) -> str:
    return f"it may {describe_client(AccessRow(operation.grant))}"


@click.group()
def proposal() -> None:
    """Let several administrators decide together: list, approve and withdraw proposals.

    Where a cluster requires several approvals, a command that changes members, settings, administrators or the version
    of the classes only makes a proposal, and exits with code 5. DIRECTORY is an administrator's folder.

    \b
    Example:  quorate proposal require admin 3
              quorate proposal list admin
              quorate proposal approve admin 1

    Exit codes: 0 done; 1 it was refused, or the request timed out; 2 an argument is wrong; 5 the change awaits
    approvals.
    """


@proposal.command("list", cls=ClusterCommand)
@directory_argument
@timeout_option
@json_option
@passphrase_option
def list_proposals(directory: Path, timeout: float, as_json: bool) -> None:
    """List the open proposals, and who has approved them.

    \b
    Example:  quorate proposal list admin

    Exit codes: 0 listed; 1 it was refused, or the request timed out; 2 DIRECTORY is wrong.
    """
    load_requester(directory, ask_passphrase)

    async def run() -> None:
        async with connect(directory, timeout) as client:
            listed = await in_time(client.access.proposals(), timeout)
            clients, standing = await in_time(client.access.rows(), timeout), await standing_of(client, timeout)
            version = await in_time(pending_version(client, standing), timeout)
        describer = _Describer(standing.configuration, standing.settings, clients)
        rows = [
            (one, describer.lines(decode_operation(one.operation)), describer.names(one.approvers))
            for one in listed.rows
        ]
        if as_json:
            objects = [
                {"number": one.number, "what": what, "approved_by": names, "expires": iso_time(one.expires)}
                for one, what, names in rows
            ]
            policy = {"needed": listed.needed, "lifetime_seconds": listed.lifetime}
            print_json(policy | {"proposals": objects, "approved_version": version})
            return
        say(f"approvals that a change needs: {listed.needed}; open proposals: {len(rows)}")
        for one, what, names in rows:
            say(f"proposal {one.number}, approved by {', '.join(names)}; it expires {iso_time(one.expires)}")
            for line in what:
                say(printable(f"  {line}"))
        if version is not None:
            say(printable(f"version {version} of the classes is approved: any administrator can put it into force"))

    asyncio.run(run())


@proposal.command(cls=ClusterCommand)
@change_options
@_number
def approve(options: Options, as_json: bool, number: int) -> None:
    """Show a proposal and approve it. If this is the last approval needed, wait until the change is applied.

    It needs a yes at a terminal, or --yes. Without either it only shows the proposal.

    \b
    Example:  quorate proposal approve admin 1

    Exit codes: 0 it is approved; 1 it was refused, or timed out; 2 there is no such proposal, or the cluster would
    stop.
    """
    load_requester(options.directory, ask_passphrase)
    try:
        asyncio.run(_approve(options, number))
        outcome, fields = f"proposal {number} is carried out", {"number": number, "is_done": True}
    except AwaitsApproval as waiting:
        outcome = str(waiting)
        fields = {"number": number, "is_done": False, "approvals": waiting.approvals, "needed": waiting.needed}
    if as_json:
        print_json(fields)
    else:
        say(outcome)


async def _check_change(options: Options, watcher: Watcher, standing: ClusterStatus, membership: Membership) -> None:
    """Check that a proposed membership change is still safe. The proposer's checks may be days old."""
    configuration = standing.configuration
    if membership.previous != configuration.identity():
        raise RequestFailed("nothing was changed: the proposal is overtaken; withdraw it, and propose it again")
    check_proposed(configuration, standing.settings, membership, standing.working)
    await refuse_harm(standing, membership)
    present = {member.public_key for member in configuration.replicas}
    for member in membership.replicas:
        if member.public_key not in present and not is_made_beside(configuration, member):
            await watcher.await_newcomer(configuration, member)


async def _open_proposal(client: AsyncClient, number: int, timeout: float) -> AccessOperation:
    listed = await in_time(client.access.proposals(), timeout)
    found = [decode_operation(one.operation) for one in listed.rows if one.number == number]
    if not found:
        raise ConfigurationError(f"proposal {number} is done, has expired, or was withdrawn; or there was none")
    return found[0]


async def _approve(options: Options, number: int) -> None:
    async def check(standing: ClusterStatus) -> None:
        if isinstance(operation, ChangeMembers):
            await _check_change(options, watcher, standing, decode_members(operation.membership, Membership))
        if isinstance(operation, PermitVersion):
            for warning in await refuse_unless_staged(client, operation.version, options.timeout / 2):
                options.ui.warn(warning)
        if isinstance(operation, RaiseStateFormat):
            for warning in standing.shut_out_by_upgrade:
                options.ui.warn(warning)

    watcher = Watcher(options, "it is approved: `quorate member list` shows how far it is")
    async with connect(options.directory, options.timeout) as client:
        operation = await _open_proposal(client, number, options.timeout)
        clients = await in_time(client.access.rows(), options.timeout)
        standing = await standing_of(client, options.timeout)
        for line in _Describer(standing.configuration, standing.settings, clients).lines(operation):
            options.ui.tell(line)
        if isinstance(operation, PermitVersion):
            for line in await in_time(review(client, operation.version, options.timeout), options.timeout):
                options.ui.tell(printable(line))
        if isinstance(operation, RaiseStateFormat):
            for warning in await lost_by_raising(client, standing.report.state_format, options.timeout):
                options.ui.warn(warning)
        await check(standing)
        if isinstance(operation, ChangeMembers):
            count = len(decode_members(operation.membership, Membership).replicas)
            watcher.tell(f"afterwards: {describe_group(count)}")
        if watcher.confirm("Approve?"):  # the answer may come much later
            await _open_proposal(client, number, options.timeout)
            await check(await standing_of(client, options.timeout))
        since = await in_time(client.access.approve(operation), options.timeout)
        if isinstance(operation, ChangeMembers):
            await watcher.watch(client, decode_members(operation.membership, Membership), since)
        if isinstance(operation, PermitVersion):
            await in_time(carry_out(client, operation.version), options.timeout)
        if isinstance(operation, PermitVersion | RaiseStateFormat):
            await end_at_checkpoint(client, options.timeout, options.ui)


@proposal.command(cls=ClusterCommand)
@directory_argument
@_number
@timeout_option
@json_option
@passphrase_option
def withdraw(directory: Path, number: int, timeout: float, as_json: bool) -> None:
    """Take back your approval. A proposal without approvals is removed.

    \b
    Example:  quorate proposal withdraw admin 1

    Exit codes: 0 done; 1 it does not have your approval, or the request timed out; 2 DIRECTORY is wrong.
    """
    since = administer(directory, timeout, lambda access: access.withdraw(number))
    forget_proposal(directory, number)
    if as_json:
        print_json({"number": number, "sequence_number": since})
    else:
        say(f"proposal {number} does not have your approval any more")


@proposal.command(cls=ClusterCommand)
@directory_argument
@click.argument("count", type=click.IntRange(1, APPROVALS_MAX))
@click.option(
    "--hours",
    type=click.FloatRange(0.25, 366 * 24),
    help=f"A proposal expires after this many hours.  [default: as before; at first {PROPOSAL_SECONDS // HOUR}]",
)
@timeout_option
@json_option
@passphrase_option
def require(directory: Path, count: int, hours: float | None, timeout: float, as_json: bool) -> None:
    """Require the approvals of COUNT administrators for a change.

    This is a change too: it needs as many approvals as the cluster has required so far.

    \b
    Example:  quorate proposal require admin 3

    Exit codes: 0 done; 1 it was refused, or the request timed out; 2 DIRECTORY is wrong; 5 the change awaits approvals.
    """
    if hours is not None and math.isnan(hours):
        raise ConfigurationError("--hours takes a number")

    async def change(access: Administration) -> int:
        lifetime = (await access.proposals()).lifetime if hours is None else round(hours * HOUR)
        return await access.require_approvals(count, lifetime)

    since = administer(directory, timeout, change)
    if as_json:
        print_json({"needed": count, "sequence_number": since})
    else:
        say(f"approvals that a change needs: {count}, since sequence number {since:,}")


@proposal.command(cls=ClusterCommand)
@directory_argument
@click.argument("client")
@click.argument("action")
@timeout_option
@json_option
@passphrase_option
def permit(directory: Path, client: str, action: str, timeout: float, as_json: bool) -> None:
    """Allow CLIENT one use of an operation that multi_party restricts, such as erasing a database or removing a volume.

    Copy CLIENT and ACTION from the refusal. After the last approval, the client repeats its command. An unused permit
    expires like a proposal.

    \b
    Example:  quorate proposal permit admin shop 'FLUSHDB 0'

    Exit codes: 0 permitted; 1 it was refused, or the request timed out; 2 an argument is wrong; 5 the change awaits
    approvals.
    """
    if not re.match(ACTION, action):
        raise ConfigurationError("ACTION has 1 to 256 printable ASCII characters: copy it from the refusal")

    async def change(access: Administration) -> int:
        return await access.approve(PermitAction(find_client(await access.rows(), client).grant.public_key, action))

    since = administer(directory, timeout, change)
    if as_json:
        print_json({"client": client, "action": action, "sequence_number": since})
    else:
        say(f"{client} may now run `{action}` once")


@click.command(cls=ClusterCommand)
@directory_argument
@timeout_option
@json_option
@passphrase_option
def audit(directory: Path, timeout: float, as_json: bool) -> None:
    """Show the audit log: which administrators have changed what. It is part of the replicated state.

    \b
    Example:  quorate audit quorate-data

    Exit codes: 0 shown; 1 it was refused, or the request timed out; 2 DIRECTORY is wrong.
    """

    async def ask() -> tuple[list[AuditEntry], list[AccessRow], ClusterConfiguration]:
        async with connect(directory, timeout) as client:
            entries = await in_time(client.access.audit_log(), timeout)
            return entries, await in_time(client.access.rows(), timeout), client.configuration

    load_requester(directory, ask_passphrase)
    entries, clients, configuration = asyncio.run(ask())
    describer, details = _Describer(configuration, configuration.settings, clients), _summaries_of(configuration)
    if as_json:
        print_json(
            [
                {
                    **{name: getattr(one, name) for name in ("number", "sequence_number", "action", "subject")},
                    "time": iso_time(one.time),
                    "by": describer.names(one.approvers),
                    "keys": [key.hex() for key in one.approvers],
                    "details": details.get(one.subject),
                }
                for one in entries
            ]
        )
        return
    cells = [
        [str(one.number), iso_time(one.time), ", ".join(describer.names(one.approvers)), one.action, printable(subject)]
        for one in entries
        for subject in (details.get(one.subject, one.subject),)
    ]
    print_table(["entry", "time", "by", "did", "what"], cells)


def _memberships_of(configuration: ClusterConfiguration) -> dict[bytes, Membership]:
    """Return the memberships in the configuration chain, keyed by their encoding."""
    encoded = (decode_members(one, Transition).membership for one in configuration.chain)
    return {one: decode_members(one, Membership) for one in encoded}


def _summaries_of(configuration: ClusterConfiguration) -> dict[str, str]:
    """Map the audit log subject of each configuration in the chain to a one-line summary."""
    memberships = _memberships_of(configuration)
    return {
        subject_of_membership(encoded): _summary(configuration, membership, memberships.values())
        for encoded, membership in memberships.items()
    }


def _summary(configuration: ClusterConfiguration, membership: Membership, chain: Iterable[Membership]) -> str:
    """Summarize *membership* in one line: its replicas, and the settings changed since the previous configuration.

    If the previous configuration is unknown, the settings are compared with the defaults.
    """
    first = configuration.first() if membership.number == 1 else None
    earlier = (settings_in(one) for one in chain if one.number == membership.number - 1)
    before = next(earlier, Settings() if first is None else first.settings)
    replicas = [
        one.name + (f" (to {one.address})" if at in membership.moved else "")
        for at, one in enumerate(membership.replicas)
    ]
    changed = [f"{name}={value}" for name, value in changed_settings(before, settings_in(membership)).items()]
    return f"configuration {membership.number}: {', '.join([*replicas, *changed])}"
