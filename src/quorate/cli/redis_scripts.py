"""`quorate redis scripts`: which clients may run Lua scripts."""

from __future__ import annotations

import asyncio
from pathlib import Path

import click
import msgspec

from quorate.cli.client import KEY_DIGITS, find_client
from quorate.cli.monitors import load_requester
from quorate.cli.options import Seconds
from quorate.cli.output import print_json, print_table
from quorate.cli.passphrase import passphrase_option
from quorate.client.aio import connect
from quorate.errors import ConfigurationError, MalformedMessage, QuorateError, RequestTimeout
from quorate.messages.access import Grant
from quorate.redis.engine.script_access import ScriptAccess, decode_denied


@click.command()
@click.argument("directory", type=click.Path(path_type=Path))
@click.option("--deny", metavar="CLIENT", multiple=True, help="This client may no longer run scripts or functions.")
@click.option("--allow", metavar="CLIENT", multiple=True, help="This client may run them again.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@click.option("--timeout", default=10.0, show_default=True, type=Seconds(), help="Seconds to wait for the answers.")
@passphrase_option
def scripts(directory: Path, deny: tuple[str, ...], allow: tuple[str, ...], as_json: bool, timeout: float) -> None:
    """Deny Lua scripts to a client of the cluster, or allow them again, and list who may run them.

    DIRECTORY is the folder of an administrator, or a whole cluster's folder. A new client may run scripts.

    \b
    Example:  quorate redis scripts quorate-data --deny reports

    Exit codes: 0 done; 1 it was refused, or no answer came in time; 2 an option or DIRECTORY is wrong.
    """
    _, configuration = load_requester(directory)
    if configuration.service != "redis":
        raise ConfigurationError(f"{directory} is a cluster of the service {configuration.service}, not of redis")
    if set(deny) & set(allow):
        raise ConfigurationError("a client cannot be named with both --deny and --allow")
    try:
        grants, denied = asyncio.run(asyncio.wait_for(_change(directory, deny, allow), timeout))
    except TimeoutError:
        raise RequestTimeout(f"no answer that enough replicas vouch for came within {timeout:g} seconds") from None
    rows = [(grant.name, grant.public_key.hex(), grant.public_key not in denied) for grant in grants]
    if as_json:
        print_json([{"name": name, "public_key": key, "may_run_scripts": may} for name, key, may in rows])
    else:
        cells = [[name, key[:KEY_DIGITS], "allowed" if may else "denied"] for name, key, may in rows]
        print_table(["client", "key", "scripts"], cells)


async def _change(directory: Path, deny: tuple[str, ...], allow: tuple[str, ...]) -> tuple[list[Grant], list[bytes]]:
    """The clients that may use the cluster, and the keys of those that may not run scripts."""
    async with connect(directory) as client:
        rows = await client.access.rows()
        changes = [ScriptAccess(find_client(rows, name).grant.public_key, name in deny) for name in (*deny, *allow)]
        for change in changes or [ScriptAccess(None, False)]:
            try:
                denied = decode_denied(await client.invoke(msgspec.msgpack.encode(change)))
            except MalformedMessage as error:
                is_old = "not a Redis operation" in str(error)
                reason = "this needs format 3 of the replicated state: run `quorate upgrade`" if is_old else str(error)
                raise QuorateError(reason) from None
    return sorted((row.grant for row in rows if not row.revoked_at), key=lambda grant: grant.name), denied
