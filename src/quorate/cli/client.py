"""`quorate client`: access control (docs/operations/clients.md)."""

from __future__ import annotations

import asyncio
import re
import shutil
from collections.abc import Awaitable, Callable, Container, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple, TypeVar

import click
from msgspec.structs import replace

from quorate.admin import added_clients, monitors
from quorate.admin.certificates import authority_of, certifier
from quorate.admin.connecting import connect
from quorate.auth.fingerprint import fingerprint
from quorate.backup.revocations import note_revocations
from quorate.cli.common.directory import (
    ClusterCommand,
    directory_argument,
)
from quorate.cli.common.options import json_option, timeout_option
from quorate.cli.common.output import print_json, print_table, say
from quorate.cli.common.passphrase import ask_passphrase, choose_passphrase, passphrase_option
from quorate.cli.common.terminal import Terminal
from quorate.client.administration import Administration
from quorate.config import KEY_PREFIX_MAX, ClientEntry, ClusterConfiguration
from quorate.errors import AwaitsApproval, ConfigurationError, PermissionDenied, RequestTimeout
from quorate.folders.creation import create_client
from quorate.folders.folder import CLIENT_FILE, CLUSTER_FILE, KEY_FILE, client_folder_of, load_client, load_client_file
from quorate.folders.member_folders import NO_KEY, prepare_client
from quorate.host.own_command import own_name
from quorate.messages.access import (
    ASSIGNED_MAX,
    CLIENT_NAME,
    NAME_RULE,
    PREFIXES_MAX,
    AccessRow,
    AssignOwner,
    active_grants,
    conflicts,
)
from quorate.services.registry import describe as describe_service
from quorate.services.registry import has_classes

_Answer = TypeVar("_Answer")
KEY_DIGITS: Final = 16
"""Number of hex digits shown of a key, and the minimum needed to select one."""


class _ChangedClient(NamedTuple):
    """The outcome of adding or revoking a client, with its text output."""

    name: str
    public_key: str
    sequence_number: int | None
    """The sequence number of the change. None for a monitor, which is not in the replicated state."""
    lines: list[str]

    def show(self, as_json: bool, *more_lines: str) -> None:
        if as_json:
            print_json({"name": self.name, "public_key": self.public_key, "sequence_number": self.sequence_number})
        else:
            for line in (*self.lines, *more_lines):
                say(line)


@click.group()
def client() -> None:
    """Access control: add, list and revoke the clients of a cluster.

    DIRECTORY is the cluster's folder, or an administrator's. All replicas change at the same sequence number.

    \b
    Example:  quorate client add quorate-data reports --out reports --read-only
              quorate client list quorate-data
              quorate client revoke quorate-data reports
    """


@client.command(cls=ClusterCommand)
@directory_argument
@click.argument("name")
@click.option("--out", type=click.Path(path_type=Path), help="Create the new client's folder and key here.")
@click.option(
    "--key", type=click.Path(path_type=Path), help="Instead of --out: the client.toml from `quorate client prepare`."
)
@click.option("--read-only", is_flag=True, help="Allow only reads.")
@click.option(
    "--prefix",
    "prefixes",
    multiple=True,
    help="Restrict the client to keys with this prefix, or to the volume of this name; may be repeated.",
)
@click.option("--admin", is_flag=True, help="Make it an administrator, who may add and revoke clients.")
@click.option("--auditor", is_flag=True, help="Allow only reads, also of the audit log, the client list and backups.")
@click.option("--owner", metavar="NAME", help="Its organisation.  [default: as in --key; else yours, unless --admin]")
@click.option(
    "--monitor",
    is_flag=True,
    help="Allow only status queries. Its key goes into the file `monitors` of each replica.",
)
@click.option(
    "--encrypt-keys",
    is_flag=True,
    help="Encrypt the new private key, with your own key's passphrase if it has one.",
)
@click.option(
    "--authority",
    type=click.Path(path_type=Path),
    help="With TLS: the certificate authority's folder. [default: the one beside the client's folder]",
)
@click.option("--yes", is_flag=True, help="With --prefix: confirm that your low-level service enforces it.")
@json_option
@timeout_option
@passphrase_option
def add(
    directory: Path,
    name: str,
    out: Path | None,
    key: Path | None,
    read_only: bool,
    prefixes: tuple[str, ...],
    admin: bool,
    auditor: bool,
    owner: str | None,
    monitor: bool,
    encrypt_keys: bool,
    authority: Path | None,
    yes: bool,
    as_json: bool,
    timeout: float,
) -> None:
    """Add the client NAME. This makes its folder, with a new key pair, and submits the public key.

    The private key is made here and never leaves the folder. After a timeout, repeating the command submits the key
    that is in the folder. With --key the client has made its own, by `quorate client prepare`.

    \b
    Example:  quorate client add quorate-data web --out web --prefix cart: --prefix stock:

    Exit codes: 0 it may use the cluster; 1 it was refused, or the request timed out; 2 an option or a folder is wrong;
    5 the change awaits approvals.
    """
    _, configuration = load_client(directory, ask_passphrase)
    wanted = ClientEntry(name, NO_KEY, admin, read_only, _checked(prefixes), _checked_owner(owner), auditor)
    _check_role(wanted, monitor=monitor)
    if prefixes and not (has_classes(service := configuration.service) or describe_service(service).checks_prefixes):
        Terminal(as_json, yes).confirm(
            f"--prefix restricts nothing unless the code of {service} checks `context.prefixes`. Does it?"
        )
    if key is not None and not (out or monitor or encrypt_keys or authority):
        prepared = load_client_file(key)
        entry = replace(wanted, public_key=prepared.public_key, owner=owner or prepared.owner)
        done = _submit(directory, entry, None, timeout, is_new=False)
        known = fingerprint(load_client(directory, ask_passphrase)[1])
        command = f"{own_name()} join FOLDER {CLUSTER_FILE} --fingerprint {known}"
        done.show(as_json, f"  send it your {CLUSTER_FILE}; its owner runs: {command}")
        return
    if out is None or key is not None:
        raise ConfigurationError("give --out for a new folder; or --key, which takes no options for a folder")
    done = _add_with_folder(
        directory, configuration, wanted, out, authority, timeout, monitor=monitor, encrypt_keys=encrypt_keys
    )
    done.show(as_json, f"  {out}  its folder; for example: {own_name()} status {out}")


def _check_role(wanted: ClientEntry, *, monitor: bool) -> None:
    _need_name(wanted.name)
    if monitor and wanted != ClientEntry(wanted.name, NO_KEY):
        raise ConfigurationError(
            "a monitor sees no data and changes nothing: leave out --admin, --read-only and --prefix, "
            "as well as --auditor and --owner"
        )
    if wanted.auditor and (wanted.administrator or wanted.prefixes):
        raise ConfigurationError("an auditor reads all data and changes nothing: leave out --admin and --prefix")


def _checked_owner(owner: str | None) -> str:
    if owner is not None and not re.match(CLIENT_NAME, owner):
        raise ConfigurationError(f"invalid organisation name {owner!r}: {NAME_RULE}")
    return owner or ""


def _add_with_folder(
    directory: Path,
    configuration: ClusterConfiguration,
    wanted: ClientEntry,
    out: Path,
    authority: Path | None,
    timeout: float,
    *,
    monitor: bool,
    encrypt_keys: bool,
) -> _ChangedClient:
    is_new, name = not (out / KEY_FILE).exists(), wanted.name
    if is_new:
        certify = certifier(configuration, directory, authority, ask_passphrase, f"client {name}")
        passphrase = choose_passphrase() if encrypt_keys else None
        entry = create_client(out, configuration, wanted, passphrase, certify)
    else:
        entry = _present(out, wanted)
    place = authority_of(directory, authority)
    if monitor:
        done = _ChangedClient(name, entry.public_key, None, monitors.admit(directory, entry, out))
    else:
        try:
            done = _submit(directory, entry, out, timeout, is_new=is_new)
        except AwaitsApproval:
            _note_for_renewal(configuration, place, name, out)
            raise
        (out / monitors.LINE_FILE).unlink(missing_ok=True)
    _note_for_renewal(configuration, place, name, out)
    return done


def _note_for_renewal(configuration: ClusterConfiguration, authority: Path, name: str, folder: Path) -> None:
    if configuration.settings.transport == "tls" and configuration.has_dealer:
        with suppress(OSError):  # the authority may be on a read-only medium; renewing has --client for that
            added_clients.note(authority, name, folder)


def _need_name(name: str) -> None:
    if not re.match(CLIENT_NAME, name):
        raise ConfigurationError(f"invalid client name {name!r}: {NAME_RULE}")


@client.command()
@click.argument("folder", type=click.Path(path_type=Path))
@click.option("--name", help="The client's name.  [default: the name of FOLDER]")
@click.option("--owner", metavar="NAME", help="The organisation that it asks to belong to.")
@click.option("--encrypt-keys", is_flag=True, help="Encrypt the private key. Prompts for a passphrase.")
@json_option
@passphrase_option
def prepare(folder: Path, name: str | None, owner: str | None, encrypt_keys: bool, as_json: bool) -> None:
    """Make FOLDER for a new client or administrator. Run this on the machine where it will be used.

    Give the public FOLDER/client.toml to an administrator, for `quorate client add --key`, or to whoever runs
    `quorate found`. Then install the cluster.toml with `quorate join`.

    \b
    Example:  quorate client prepare shop

    Exit codes: 0 done; 2 the name is wrong, or FOLDER exists.
    """
    _need_name(name := name or folder.absolute().name)
    entry = prepare_client(folder, name, choose_passphrase() if encrypt_keys else None, _checked_owner(owner))
    if as_json:
        print_json({"name": entry.name, "public_key": entry.public_key})
    else:
        say(f"{folder}: the client {name}, with the key {entry.public_key[:KEY_DIGITS]}…")
        say(f"  {folder / CLIENT_FILE} is public: give it to an administrator, or to the other founders")


def _submit(directory: Path, entry: ClientEntry, out: Path | None, timeout: float, *, is_new: bool) -> _ChangedClient:
    """Add a client to the access table. If the cluster refuses, remove the client's folder *out* if *is_new*."""
    grant, own_key = entry.grant(), load_client(directory, ask_passphrase)[0].public_key

    async def submit(access: Administration) -> int:
        nonlocal grant
        rows = await access.rows()
        if not grant.owner and not grant.is_administrator:
            grant = replace(grant, owner=next(row.grant.owner for row in rows if row.grant.public_key == own_key))
        for line in describe_conflicts(rows if grant.is_administrator else [], {grant.public_key}, grant.name):
            click.echo(f"WARNING: if several administrators approve, {line}", err=True)
        return await access.add(grant)

    try:
        number = administer(directory, timeout, submit)
    except PermissionDenied:
        if is_new and out is not None:
            shutil.rmtree(out)
        raise
    except RequestTimeout as error:
        kept = "" if out is None else f"; {out} is kept"
        raise RequestTimeout(f"{error}{kept}: repeating the command submits its key") from error
    line = f"{entry.name} may use the cluster since sequence number {number}: it may {describe(AccessRow(grant))}"
    return _ChangedClient(entry.name, entry.public_key, number, [line])


def _checked(prefixes: tuple[str, ...]) -> tuple[str, ...]:
    for prefix in prefixes:
        if not 1 <= len(prefix) <= KEY_PREFIX_MAX:
            raise ConfigurationError(f"--prefix {prefix!r}: a prefix has 1 to {KEY_PREFIX_MAX} characters")
        if any("\ud800" <= letter <= "\udfff" for letter in prefix):  # surrogate escapes of non-UTF-8 bytes
            raise ConfigurationError(f"--prefix {prefix!r}: a prefix is text in UTF-8")
    if len(prefixes) > PREFIXES_MAX:
        raise ConfigurationError(f"--prefix was given {len(prefixes)} times: up to {PREFIXES_MAX} are possible")
    return prefixes


def _present(folder: Path, wanted: ClientEntry) -> ClientEntry:
    """Load the client that an earlier run created in *folder*. Raises ConfigurationError unless it matches *wanted*."""
    key_pair, configuration = load_client(folder, ask_passphrase)
    public_key = key_pair.public_key.hex()
    entry = next(client for client in configuration.clients if client.public_key == public_key)
    if replace(entry, public_key=wanted.public_key) != wanted:
        raise ConfigurationError(
            f"{folder} holds a client with another name or other permissions: choose another place"
        )
    return entry


@client.command("list", cls=ClusterCommand)
@directory_argument
@json_option
@timeout_option
@passphrase_option
def list_clients(directory: Path, as_json: bool, timeout: float) -> None:
    """List the cluster's clients, including revoked ones.

    \b
    Example:  quorate client list quorate-data

    Exit codes: 0 listed; 1 it was refused, or the request timed out; 2 DIRECTORY is wrong.
    """
    rows = administer(directory, timeout, lambda access: access.rows())
    rows.sort(key=lambda row: (bool(row.revoked_at), row.grant.name))
    if as_json:
        print_json([_as_object(row) for row in rows])
        return
    cells = [[row.grant.name, row.grant.public_key.hex()[:KEY_DIGITS], describe(row)] for row in rows]
    print_table(["client", "key", "may"], cells)


class _RevokeCommand(ClusterCommand):
    def names_directory(self, words: Sequence[str], args: Sequence[str]) -> bool:
        """Whether the first word is DIRECTORY. With --owner, no client's name follows it."""
        has_owner = any(word.partition("=")[0] == "--owner" for word in args)
        return len(words) > (0 if has_owner else 1)


@client.command(cls=_RevokeCommand)
@directory_argument
@click.argument("name_or_key", required=False)
@click.option("--owner", metavar="NAME", help="Instead of one client: revoke all keys of this organisation.")
@json_option
@timeout_option
@passphrase_option
def revoke(directory: Path, name_or_key: str | None, owner: str | None, as_json: bool, timeout: float) -> None:
    """Revoke a client permanently. Give its name, or the first digits of its public key.

    From one sequence number on, every replica refuses its requests, closes its sessions and its links. The key cannot
    be added again, but the name can be reused. --owner revokes the administrators and clients that an organisation
    has when the last approval is given.

    \b
    Example:  quorate client revoke quorate-data reports
              quorate client revoke admin --owner lima

    Exit codes: 0 it is revoked; 1 it was refused, or the request timed out; 2 there is no such client; 5 the change
    awaits approvals.
    """
    if owner is not None and name_or_key is None:
        _revoke_owner(directory, owner, as_json, timeout)
        return
    if owner is not None or name_or_key is None:
        raise ConfigurationError("give either a client's name or key, or --owner for all keys of an organisation")

    async def find_and_revoke(access: Administration) -> tuple[AccessRow, int]:
        row = find_client(rows := await access.rows(), name_or_key)
        for line in describe_remaining(rows, row.grant.public_key):
            click.echo(f"WARNING: {line}", err=True)
        return row, await access.revoke(row.grant.public_key)

    row, number = administer(directory, timeout, find_and_revoke)
    _note_revoked(directory, [row.grant.public_key])
    name, key = row.grant.name, row.grant.public_key.hex()
    line = f"{name}, key {key[:KEY_DIGITS]}…, was revoked at sequence number {number}"
    _ChangedClient(name, key, number, [line]).show(as_json)


def _note_revoked(directory: Path, keys: list[bytes]) -> None:
    try:
        note_revocations(client_folder_of(directory), keys)
    except ConfigurationError as error:
        click.echo(f"WARNING: {error}; so only the replicas' folders know of this revocation", err=True)


def _revoke_owner(directory: Path, owner: str, as_json: bool, timeout: float) -> None:
    async def find_and_revoke(access: Administration) -> tuple[list[bytes], int]:
        if not owner or not (keys := [row.grant.public_key for row in await access.rows() if row.grant.owner == owner]):
            raise ConfigurationError(f"no key belongs to {owner!r}: quorate client list shows the organisations")
        return keys, await access.revoke_owner(owner)

    keys, number = administer(directory, timeout, find_and_revoke)
    _note_revoked(directory, keys)
    if as_json:
        print_json({"owner": owner, "sequence_number": number})
    else:
        say(f"all keys of {owner} are revoked since sequence number {number}")
        say(f"  if it runs a replica, that is still a member: `{own_name()} member remove` removes it")


@client.command(cls=ClusterCommand)
@directory_argument
@json_option
@timeout_option
@passphrase_option
def resume(directory: Path, as_json: bool, timeout: float) -> None:
    """End the suspensions of the clients whose calls were dropped. `quorate status` lists them.

    \b
    Example:  quorate client resume shop

    Exit codes: 0 no client is suspended any more; 1 it was refused, or the request timed
    out; 2 DIRECTORY is wrong; 5 the change awaits approvals.
    """
    number = administer(directory, timeout, Administration.lift_penalties)
    if as_json:
        print_json({"sequence_number": number})
    else:
        say(f"no client is suspended at sequence number {number}")


@client.command(cls=ClusterCommand)
@directory_argument
@click.argument("clients", nargs=-1, required=True)
@click.option("--owner", required=True, metavar="NAME", help="The organisation.")
@json_option
@timeout_option
@passphrase_option
def assign(directory: Path, clients: tuple[str, ...], owner: str, as_json: bool, timeout: float) -> None:
    """Assign existing clients or administrators to an organisation. Give their names, or the first digits of keys.

    \b
    Example:  quorate client assign admin oslo oslo-shop --owner oslo

    Exit codes: 0 done; 1 it was refused, or the request timed out; 2 there is no such client; 5 the change awaits
    approvals.
    """
    _checked_owner(owner)
    if len(clients) > ASSIGNED_MAX:
        raise ConfigurationError(f"name at most {ASSIGNED_MAX} clients at a time")

    async def change(access: Administration) -> int:
        rows = await access.rows()
        keys = sorted({find_client(rows, one).grant.public_key for one in clients})
        return await access.approve(AssignOwner(tuple(keys), owner))

    number = administer(directory, timeout, change)
    if as_json:
        print_json({"clients": clients, "owner": owner, "sequence_number": number})
    else:
        say(f"{owner} owns {', '.join(clients)} since sequence number {number}")


def find_client(rows: list[AccessRow], name_or_key: str) -> AccessRow:
    """Find an active client by name, or else any client by key prefix."""
    found = [row for row in rows if row.grant.name == name_or_key and not row.revoked_at]
    if not found and len(name_or_key) >= KEY_DIGITS:
        found = [row for row in rows if row.grant.public_key.hex().startswith(name_or_key.lower())]
    if not found:
        raise ConfigurationError(f"there is no client {name_or_key}: quorate client list shows them")
    if len(found) > 1:
        raise ConfigurationError(f"{name_or_key} names {len(found)} clients: write more digits of the key")
    return found[0]


def describe(row: AccessRow) -> str:
    """Describe a client's permissions."""
    grant = row.grant
    if row.revoked_at:
        return f"nothing: revoked at sequence number {row.revoked_at}"
    what = "read" if grant.is_read_only else "read and write"
    if grant.prefixes:
        what += " with the prefix " + " or ".join(prefix.decode(errors="backslashreplace") for prefix in grant.prefixes)
    role = "; administrator" if grant.is_administrator else "; auditor" if grant.is_auditor else ""
    return what + role + (f"; owned by {grant.owner}" if grant.owner else "")


def describe_conflicts(rows: list[AccessRow], keys: Container[bytes], name: str | None = None) -> list[str]:
    """Describe the ordinary clients whose key or name an approved change would take over (ACCESS-8)."""
    return [
        f"this {'reuses the revoked key of' if row.revoked_at else 'replaces'} the client {row.grant.name}, "
        f"key {row.grant.public_key.hex()[:KEY_DIGITS]}…"
        for row in conflicts(rows, keys, name)
    ]


def describe_remaining(rows: list[AccessRow], key: bytes) -> list[str]:
    """Describe the clients that keep their rights if *key*, the last administrator of an organisation, is revoked."""
    owner = next((row.grant.owner for row in rows if row.grant.public_key == key), "")
    grants = active_grants(rows, owner) if owner else []
    if len(grants) == 1 or [grant.public_key for grant in grants if grant.is_administrator] != [key]:
        return []
    return [f"the other keys of {owner} stay valid: `{own_name()} client revoke --owner {owner}` revokes them all"]


def _as_object(row: AccessRow) -> dict[str, object]:
    grant = row.grant
    return {
        "name": grant.name,
        "public_key": grant.public_key.hex(),
        "administrator": grant.is_administrator,
        "auditor": grant.is_auditor,
        "owner": grant.owner or None,
        "read_only": grant.is_read_only,
        "prefixes": [prefix.decode(errors="backslashreplace") for prefix in grant.prefixes],
        "revoked_at": row.revoked_at or None,
    }


def administer(directory: Path, timeout: float, ask: Callable[[Administration], Awaitable[_Answer]]) -> _Answer:
    """Connect as the client in *directory*, and run *ask* on its administration API."""
    monitors.load_requester(directory, ask_passphrase)

    async def connected() -> _Answer:
        async with connect(directory, timeout) as client:
            try:
                async with asyncio.timeout(timeout):
                    return await ask(client.access)
            except TimeoutError:
                raise RequestTimeout(f"no quorum of replicas answered within {timeout:g} seconds") from None

    return asyncio.run(connected())
