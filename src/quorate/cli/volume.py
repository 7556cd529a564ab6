"""`quorate volume`: volumes, quotas, and who uses them."""

from __future__ import annotations

import errno
import os
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import wraps
from pathlib import Path
from typing import Any, Final

import click
from msgspec.structs import asdict

from quorate.admin.monitors import load_requester
from quorate.cli.client import administer
from quorate.cli.common.directory import ClusterCommand, directory_argument
from quorate.cli.common.options import json_option, timeout_option
from quorate.cli.common.output import iso_time, print_json, print_table, say
from quorate.cli.common.passphrase import ask_passphrase, passphrase_option
from quorate.cli.common.terminal import Terminal
from quorate.contract.authority import how_to_permit
from quorate.errors import ConfigurationError, RequestFailed
from quorate.files.client import R
from quorate.files.paths.connection import Connection
from quorate.files.protocol import limits
from quorate.files.protocol import operations as op
from quorate.files.protocol.permits import Restricted, action_of
from quorate.files.protocol.results import Claim, LeaseHolder, Space
from quorate.files.text import format_size, parse_number
from quorate.text.wording import counted

_NO_LIMIT: Final = "none"
_NAME_RULE: Final = f"use up to {limits.VOLUME_NAME_BYTES_MAX} letters, digits and _.:-, with a letter or digit first"


class _ActionRefused(PermissionError):
    """The refusal of an operation that may need a permit."""

    def __init__(self, refusal: PermissionError, action: str) -> None:
        super().__init__(refusal.errno, refusal.strerror)
        self.action = action


class _Amount(click.ParamType):  # type: ignore[type-arg]
    """A number such as 100G, or one of the *words*."""

    name = "number"

    def __init__(self, *words: str) -> None:
        self._words = words

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> int | str:
        if value in self._words:
            return str(value)
        number = parse_number(os.fsencode(str(value)))
        if number is None:
            self.fail(f"{value!r} is not a number below 2^63, such as 4096, 500M or 1.5GiB.", param, ctx)
        return number


@click.group()
def volume() -> None:
    """Manage the volumes and quotas of the service `files`.

    Changes and `holders` need an administrator's folder. A number may end in K, M, G or T, which are powers of 1024.

    \b
    Example:  quorate volume add quorate-data photos --size 100G

    Exit codes: 0 done; 1 it was refused, or the request timed out; 2 an argument or the folder is wrong.
    """


def _connected(command: Callable[..., None]) -> Callable[..., None]:
    """Decorator that adds DIRECTORY and the common options, and passes a connection as the first argument."""

    @wraps(command)
    def run(directory: Path, timeout: float, **arguments: Any) -> None:
        with _connect(directory, timeout) as cluster:
            command(cluster, **arguments)

    return _common_options(run)


def _common_options(command: Callable[..., None]) -> Callable[..., None]:
    return directory_argument(json_option(timeout_option(passphrase_option(command))))


@contextmanager
def _connect(directory: Path, timeout: float) -> Iterator[Connection]:
    load_requester(directory, ask_passphrase)
    with Connection(directory, timeout, timeout) as cluster:
        try:
            yield cluster
        except FileNotFoundError:
            raise ConfigurationError("there is no such volume: `quorate volume list` shows the names") from None
        except PermissionError as error:
            remedy = "use the folder of an administrator"
            key_pair, configuration = load_requester(directory, ask_passphrase)  # it may have learnt new settings
            if isinstance(error, _ActionRefused) and configuration.settings.multi_party:
                remedy += f"; {how_to_permit(key_pair.public_key, error.action)}"
            raise RequestFailed(f"{error.strerror}; {remedy}") from None


@volume.command("list", cls=ClusterCommand)
@_connected
def list_volumes(cluster: Connection, as_json: bool) -> None:
    """List the volumes that this client may use, and their usage.

    \b
    Example:  quorate volume list quorate-data

    Exit codes: 0 listed; 1 the request timed out; 2 DIRECTORY is wrong.
    """
    spaces = {}
    for name in map(os.fsdecode, cluster.run(op.ListVolumes()).names):
        with suppress(FileNotFoundError):  # removed meanwhile
            spaces[name] = _space(cluster, name)
    if as_json:
        print_json([{"volume": name, **asdict(space)} for name, space in spaces.items()])
    else:
        _print_spaces(spaces)


@volume.command(cls=ClusterCommand)
@_connected
@click.argument("name")
@click.option("--size", default="16G", show_default=True, type=_Amount(), help="Maximum number of bytes.")
@click.option("--files", default="4M", show_default=True, type=_Amount(), help="Maximum number of files.")
def add(cluster: Connection, name: str, size: int, files: int, as_json: bool) -> None:
    """Create an empty volume. Its size is a limit, and reserves no disk space.

    \b
    Example:  quorate volume add quorate-data photos --size 100G

    Exit codes: 0 created; 1 it was refused, or the request timed out; 2 an argument is wrong, or the volume exists.
    """
    if os.fsencode(name) in cluster.run(op.ListVolumes()).names:
        raise ConfigurationError(f"the volume {name} exists already: `quorate volume resize` changes its limits")
    try:
        space = _run(cluster, name, op.SetVolume(os.fsencode(name), size, files))
    except OSError as error:
        if error.errno in (errno.EINVAL, errno.ENAMETOOLONG):
            raise ConfigurationError(f"{name!r} cannot name a volume: {_NAME_RULE}") from None
        if error.errno == errno.ENOSPC:
            reason = f"the cluster has {limits.VOLUMES_MAX} volumes, or its disks are nearly full"
            raise RequestFailed(f"{reason}: remove a volume, or see `quorate status`") from None
        raise
    _report(name, space, as_json)


@volume.command(cls=ClusterCommand)
@_connected
@click.argument("name")
@click.option("--size", type=_Amount(), help="Maximum number of bytes.  [default: unchanged]")
@click.option("--files", type=_Amount(), help="Maximum number of files.  [default: unchanged]")
def resize(cluster: Connection, name: str, size: int | None, files: int | None, as_json: bool) -> None:
    """Change the limits of a volume. A volume above its limit keeps its files, but cannot grow.

    \b
    Example:  quorate volume resize quorate-data photos --size 200G

    Exit codes: 0 changed; 1 it was refused, or the request timed out; 2 an argument is wrong.
    """
    if size is None and files is None:
        raise click.UsageError("Give --size, --files or both.")
    old = _space(cluster, name)
    size, files = old.bytes_max if size is None else size, old.files_max if files is None else files
    _report(name, _run_in(cluster, name, op.SetVolume(os.fsencode(name), size, files)), as_json)


@volume.command(cls=ClusterCommand)
@_connected
@click.argument("name")
@click.argument("uid", type=click.IntRange(0, 2**32 - 1))
@click.option("--size", type=_Amount(_NO_LIMIT), help="Maximum number of bytes, or `none`.  [default: unchanged]")
@click.option("--files", type=_Amount(_NO_LIMIT), help="Maximum number of files, or `none`.  [default: unchanged]")
def quota(
    cluster: Connection, name: str, uid: int, size: int | str | None, files: int | str | None, as_json: bool
) -> None:
    """Show or set a user's quota in a volume. Set it with --size, --files or both.

    Where the user has no limit, that of the volume is shown.

    \b
    Example:  quorate volume quota quorate-data photos 1000 --size 10G

    Exit codes: 0 done; 1 it was refused, or the request timed out; 2 an argument is wrong.
    """
    bytes_max, files_max = (limit if isinstance(limit, int) else None for limit in (size, files))
    if size is not None and files is not None:
        _run_in(cluster, name, op.SetQuota(op.FOUND, uid, bytes_max, files_max))
    elif size is not None:
        _run_in(cluster, name, op.SetQuotaLimit(op.FOUND, uid, "bytes_max", bytes_max))
    elif files is not None:
        _run_in(cluster, name, op.SetQuotaLimit(op.FOUND, uid, "files_max", files_max))
    _report(name, _space(cluster, name, uid), as_json, uid=uid)


@volume.command(cls=ClusterCommand)
@_connected
@click.argument("name")
@click.option("--yes", is_flag=True, help="Skip the confirmation. Required if there is no terminal.")
def remove(cluster: Connection, name: str, yes: bool, as_json: bool) -> None:
    """Remove a volume with all its files. Only a backup can bring them back.

    The volume is gone at once, also for its mounts. The cluster frees its space in the background.

    \b
    Example:  quorate volume remove quorate-data photos

    Exit codes: 0 removed; 1 it was refused or not confirmed, or the request timed out; 2 an argument is wrong.
    """
    key = os.fsencode(name)
    if key == op.DEFAULT_VOLUME:
        raise ConfigurationError(f"the volume {name} cannot be removed: delete its files, and resize it to 0")
    space, leases = _space(cluster, name), _leases(cluster)
    what = f"the volume {name} with {counted(space.files_used, 'file')} ({format_size(space.bytes_used)})"
    ui = Terminal(as_json, yes)
    if not yes:
        users = {holder.lease for holder in _run_in(cluster, name, op.GetDelegations(op.FOUND)).holders}
        users |= {one.number for one in leases if any(claim.volume == key for claim in _claims(cluster, one))}
        if users:
            ui.warn(f"it is in use by {counted(len(users), 'mount')}: see `quorate volume holders`")
    ui.confirm(f"Remove {what}?")
    _run(cluster, name, op.RemoveVolume(key))
    if as_json:
        print_json({"volume": name, **asdict(space)})
    else:
        say(f"removed {what}")


@volume.command(cls=ClusterCommand)
@_connected
@click.argument("name")
@click.option("--on/--off", "is_enabled", default=None, help="Turn delegations on or off. [default: unchanged]")
def delegations(cluster: Connection, name: str, is_enabled: bool | None, as_json: bool) -> None:
    """Show or set whether mounts may cache a volume. They do so only while nobody else writes to it.

    Delegations are on for new volumes.

    \b
    Example:  quorate volume delegations quorate-data default --on

    Exit codes: 0 done; 1 it was refused, or the request timed out; 2 an argument is wrong.
    """
    operation = op.GetDelegations(op.FOUND) if is_enabled is None else op.SetDelegations(op.FOUND, is_enabled)
    state = _run_in(cluster, name, operation)
    leases = [holder.lease for holder in state.holders]
    until = iso_time(state.paused_until // 1000) if state.is_enabled and state.paused_until > time.time_ns() else None
    if as_json:
        print_json({"volume": name, "enabled": state.is_enabled, "paused_until": until, "leases": leases})
        return
    say(f"delegations of {name} are {'on' if state.is_enabled else 'off'}: {counted(len(leases), 'holder')}")
    if until:
        say(f"they are paused until {until}, after a recall; --on ends the pause")


@volume.command(cls=ClusterCommand)
@_common_options
def holders(directory: Path, timeout: float, as_json: bool) -> None:
    """Show who holds leases, delegations, open files and locks.

    Each FUSE mount has one lease, unless its key is read-only. `find FOLDER -inum INODE` gives the path of a file.
    The holder of a delegation does not report all its open files, and its locks may show as one on the whole file.

    \b
    Example:  quorate volume holders quorate-data

    Exit codes: 0 listed; 1 it was refused, or the request timed out; 2 DIRECTORY is wrong.
    """
    with _connect(directory, timeout) as cluster:
        found = [(lease, list(_claims(cluster, lease))) for lease in _leases(cluster)]
        delegated = _delegated_volumes(cluster)
    clients = administer(directory, timeout, lambda access: access.rows())
    names = {row.grant.public_key: row.grant.name for row in clients}
    rows = [_describe(lease, names.get(lease.client, lease.client.hex()), claims) for lease, claims in found]
    rows = [{**row, "delegations": delegated.get(row["lease"], [])} for row in rows]
    if as_json:
        print_json(rows)
    else:
        _print_holders(rows)


def _run_in(cluster: Connection, name: str, operation: op.Operation[R]) -> R:
    """Run an operation on the volume *name*, which must exist. In the operation, `FOUND` is the volume's root."""
    return _run(cluster, name, operation, op.GetRoot(os.fsencode(name)))


def _run(cluster: Connection, name: str, operation: op.Operation[R], *after: op.GetRoot) -> R:
    try:
        return cluster.run(operation, after)
    except PermissionError as error:
        if isinstance(operation, Restricted):
            raise _ActionRefused(error, action_of(operation, os.fsencode(name))) from None
        raise


def _space(cluster: Connection, name: str, uid: int | None = None) -> Space:
    return _run_in(cluster, name, op.GetSpace(op.FOUND, uid))


def _leases(cluster: Connection) -> list[LeaseHolder]:
    return cluster.run(op.ListLeases()).leases


def _delegated_volumes(cluster: Connection) -> dict[int, list[str]]:
    """Return the names of the delegated volumes, by lease number."""
    volumes: dict[int, list[str]] = {}
    for name in map(os.fsdecode, cluster.run(op.ListVolumes()).names):
        with suppress(FileNotFoundError):  # removed meanwhile
            for holder in _run_in(cluster, name, op.GetDelegations(op.FOUND)).holders:
                volumes.setdefault(holder.lease, []).append(name)
    return volumes


def _claims(cluster: Connection, lease: LeaseHolder) -> Iterator[Claim]:
    first: int | None = 0
    while first is not None:
        page = cluster.run(op.ListClaims(lease.number, first))
        yield from page.claims
        first = page.next


def _report(name: str, space: Space, as_json: bool, **more: int) -> None:
    if as_json:
        print_json({"volume": name, **more, **asdict(space)})
    else:
        _print_spaces({name: space})
    if space.bytes_used > space.bytes_max or space.files_used > space.files_max:
        click.echo("WARNING: usage is above the limit, so it cannot grow until files are deleted", err=True)


def _print_spaces(spaces: dict[str, Space]) -> None:
    numbers = ["used", "size", "files", "max files"]
    rows = [
        [name, format_size(one.bytes_used), format_size(one.bytes_max), f"{one.files_used:,}", f"{one.files_max:,}"]
        for name, one in spaces.items()
    ]
    print_table(["volume", *numbers], rows, frozenset(numbers))


def _describe(lease: LeaseHolder, client: str, claims: list[Claim]) -> dict[str, Any]:
    volumes = [os.fsdecode(claim.volume or b"(removed)") for claim in claims]
    locks = [
        {
            "volume": name,
            "inode": claim.inode,
            "type": "flock" if lock.is_flock else "fcntl",
            "mode": "exclusive" if lock.is_exclusive else "shared",
            "first": lock.first,
            "last": None if lock.last == limits.FILE_BYTES_MAX else lock.last,
            "pid": lock.pid,
        }
        for name, claim in zip(volumes, claims, strict=True)
        for lock in claim.locks
    ]
    holder = {"lease": lease.number, "client": client, "expires": iso_time(lease.ends // 1000)}
    return {**holder, "open_files": Counter(volumes), "locks": locks}


def _print_holders(rows: list[dict[str, Any]]) -> None:
    if not rows:
        say("no client holds a lease")
        return
    leases, locks = [], []
    for row in rows:
        holder = [str(row["lease"]), row["client"]]
        files = ", ".join(f"{count:,} in {name}" for name, count in row["open_files"].items())
        leases.append([*holder, row["expires"], files or "-", ", ".join(row["delegations"]) or "-"])
        locks += [[*holder, *("end" if cell is None else str(cell) for cell in one.values())] for one in row["locks"]]
    print_table(["lease", "client", "expires", "open files", "delegations"], leases)
    if locks:
        say()
        print_table(["lease", "client", "volume", "inode", "lock", "mode", "first byte", "last byte", "pid"], locks)
