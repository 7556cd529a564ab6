"""`quorate redis scripts` and `quorate redis erasing`: per-client permission for Lua and for flushing databases."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any

import click
import msgspec

from quorate.admin.connecting import connect
from quorate.admin.monitors import load_requester
from quorate.cli.client import KEY_DIGITS, find_client
from quorate.cli.common.directory import (
    ClusterCommand,
    directory_argument,
)
from quorate.cli.common.options import Seconds
from quorate.cli.common.output import print_json, print_table
from quorate.cli.common.passphrase import ask_passphrase, passphrase_option
from quorate.errors import ConfigurationError, RequestTimeout
from quorate.messages.access import Grant
from quorate.redis.engine.script_access import EraseAccess, ScriptAccess, decode_denied


def _options(what: str) -> Callable[[Callable[..., None]], Callable[..., None]]:
    def decorate(command: Callable[..., None]) -> Callable[..., None]:
        for option in (
            passphrase_option,
            click.option(
                "--timeout", default=10.0, show_default=True, type=Seconds(), help="Seconds to wait for the answers."
            ),
            click.option("--json", "as_json", is_flag=True, help="Print JSON."),
            click.option("--allow", metavar="CLIENT", multiple=True, help="Allow them for this client."),
            click.option("--deny", metavar="CLIENT", multiple=True, help=f"This client may no longer run {what}."),
            directory_argument,
        ):
            command = option(command)
        return command

    return decorate


@click.command(cls=ClusterCommand)
@_options("scripts or functions")
def scripts(**options: Any) -> None:
    """Deny or allow Lua scripts for a client. Lists who may run them.

    DIRECTORY is the folder of an administrator, or a whole cluster's folder. A new client may run scripts, unless it
    was added with --read-only or --auditor.

    \b
    Example:  quorate redis scripts quorate-data --deny reports

    Exit codes: 0 done; 1 it was refused, or the request timed out; 2 an option or DIRECTORY is wrong.
    """
    _run(ScriptAccess, "scripts", "may_run_scripts", **options)


@click.command(cls=ClusterCommand)
@_options("these commands")
def erasing(**options: Any) -> None:
    """Deny or allow a client the commands that empty a database. Lists who may run them.

    These are FLUSHALL, FLUSHDB, SWAPDB, and CONFIG SET of maxmemory or its policy. The replicas refuse them, also in
    scripts and transactions. DIRECTORY is the folder of an administrator, or a whole cluster's folder. A new client
    may run them. With multi_party an allowed client also needs `quorate proposal permit`.

    \b
    Example:  quorate redis erasing shop --deny application

    Exit codes: 0 done; 1 it was refused, or the request timed out; 2 an option or DIRECTORY is wrong.
    """
    _run(EraseAccess, "erasing", "may_erase", **options)


def _run(
    kind: type[ScriptAccess],
    column: str,
    field: str,
    directory: Path,
    deny: tuple[str, ...],
    allow: tuple[str, ...],
    as_json: bool,
    timeout: float,
) -> None:
    _, configuration = load_requester(directory, ask_passphrase)
    if configuration.service != "redis":
        raise ConfigurationError(f"{directory} is a cluster of the service {configuration.service}, not of redis")
    if set(deny) & set(allow):
        raise ConfigurationError("a client cannot be named with both --deny and --allow")
    try:
        grants, denied = asyncio.run(_change(kind, directory, deny, allow, timeout))
    except TimeoutError:
        raise RequestTimeout(f"no quorum of replicas answered within {timeout:g} seconds") from None
    rows = [(grant.name, grant.public_key.hex(), grant.public_key not in denied) for grant in grants]
    if as_json:
        print_json([{"name": name, "public_key": key, field: may} for name, key, may in rows])
    else:
        cells = [[name, key[:KEY_DIGITS], "allowed" if may else "denied"] for name, key, may in rows]
        print_table(["client", "key", column], cells)


async def _change(
    kind: type[ScriptAccess], directory: Path, deny: tuple[str, ...], allow: tuple[str, ...], timeout: float
) -> tuple[list[Grant], list[bytes]]:
    """Apply the permission changes. Return the active clients, and the keys of the denied ones."""
    async with connect(directory, timeout) as client, asyncio.timeout(timeout):
        rows = await client.access.rows()
        changes = [kind(find_client(rows, name).grant.public_key, name in deny) for name in (*deny, *allow)]
        for change in changes or [kind(None, False)]:
            denied = decode_denied(await client.invoke(msgspec.msgpack.encode(change)))
    return sorted((row.grant for row in rows if not row.revoked_at), key=lambda grant: grant.name), denied
