"""`quorate member`: change the replicas of a running cluster (docs/operations/members.md)."""

from __future__ import annotations

import asyncio
from pathlib import Path

import click
import msgspec

from quorate.admin.certificates import certifier
from quorate.admin.connecting import connect
from quorate.admin.members import change_members, check_name, move_member
from quorate.admin.monitors import copy_monitors
from quorate.admin.standing import describe_group, in_time, look, standing_of
from quorate.admin.watching import Options
from quorate.backup.verification import configuration_at
from quorate.cli.client import KEY_DIGITS
from quorate.cli.common.changes import change_options, run_change
from quorate.cli.common.directory import (
    ClusterCommand,
    FolderCommand,
    directory_argument,
)
from quorate.cli.common.options import json_option, timeout_option
from quorate.cli.common.output import print_json, print_table, say
from quorate.cli.common.passphrase import ask_passphrase, choose_passphrase, passphrase_option
from quorate.cli.init import address_of
from quorate.client.changes import named_replicas
from quorate.config import Member
from quorate.folders.folder import (
    MEMBER_FILE,
    load_configuration_file,
    load_member,
)
from quorate.folders.member_folders import NO_KEY, create_member
from quorate.host.own_command import own_name
from quorate.messages.protocol import REPLICAS_MAX
from quorate.text.address import Address
from quorate.text.wording import printable

_files = click.argument("files", nargs=-1, type=click.Path(path_type=Path))


@click.group()
def member() -> None:
    """Add, remove, replace and move the replicas of a running cluster.

    DIRECTORY is the cluster's folder, or an administrator's. A REPLICA is named by its id or its name. Clients and
    gateways follow automatically. A change needs a yes at a terminal, or --yes. A command that was interrupted can be
    repeated.

    \b
    Example:  quorate member list quorate-data
              quorate member replace quorate-data 2
              quorate member add quorate-data --count 3

    Exit codes: 0 done; 1 it was refused, or timed out; 2 an argument is wrong; 5 the change awaits approvals.
    """


@member.command("list", cls=ClusterCommand)
@directory_argument
@timeout_option
@json_option
@passphrase_option
def list_members(directory: Path, timeout: float, as_json: bool) -> None:
    """List the replicas, and the change that is under way. Any client may ask.

    \b
    Example:  quorate member list quorate-data

    Exit codes: 0 listed; 1 too few replicas answer; 2 DIRECTORY is wrong.
    """
    standing = asyncio.run(look(directory, timeout))
    configuration, change, coming = standing.configuration, standing.change, standing.coming
    rows = [
        {"id": row.id, **msgspec.to_builtins(one), "status": row.status}
        for one, row in zip(named_replicas(configuration), standing.report.replicas, strict=True)
    ]
    if as_json:
        under_way = None if change is None else {"since": change.since, "what": coming, "unready": change.unready}
        identity = configuration.identity().hex()
        print_json({"configuration": configuration.number, "digest": identity, "replicas": rows, "change": under_way})
        return
    say(f"configuration {configuration.number}, digest {configuration.identity().hex()}")
    say(describe_group(configuration.replica_count))
    cells = [
        [
            str(row["id"]),
            row["name"],
            str(Address(row["host"], row["port"])),
            row["public_key"][:KEY_DIGITS],
            row["status"],
        ]
        for row in rows
    ]
    print_table(["id", "name", "address", "key", "status"], cells)
    for line in coming:
        say(printable(f"under way: {line}"))


@member.command(cls=ClusterCommand)
@change_options
@_files
@click.option(
    "--count", type=click.IntRange(1, REPLICAS_MAX), help="Number of replicas to create in DIRECTORY.  [default: 1]"
)
def add(options: Options, as_json: bool, files: tuple[Path, ...], count: int | None) -> None:
    """Add replicas. They catch up before they vote.

    FILES are the member.toml of running replicas that `quorate member prepare` has made. Without them the new replicas
    get folders in DIRECTORY, and `quorate up` starts them. Four replicas tolerate one fault, and so do five and six: to
    tolerate two, add three at once.

    \b
    Example:  quorate member add quorate-data --count 3
              quorate member add admin oslo.toml riga.toml bern.toml

    Exit codes: 0 done; 1 it was refused, or timed out; 2 an argument is wrong, or the cluster would stop; 5 the change
    awaits approvals.
    """
    joining = [load_member(file) for file in files]
    run_change(change_members(options, joining=joining, count=count or (0 if files else 1)), as_json)


@member.command(cls=ClusterCommand)
@change_options
@click.argument("replicas", nargs=-1, required=True)
def remove(options: Options, as_json: bool, replicas: tuple[str, ...]) -> None:
    """Remove replicas. Each destroys its key and exits. Later replicas get lower ids, and keep their names.

    \b
    Example:  quorate member remove quorate-data 4 5 6

    Exit codes: 0 done; 1 it was refused, or timed out; 2 an argument is wrong, or the cluster would stop; 5 the change
    awaits approvals.
    """
    run_change(change_members(options, leaving=replicas), as_json)


@member.command(cls=ClusterCommand)
@change_options
@click.argument("replica")
@click.argument("file", required=False, type=click.Path(path_type=Path))
def replace(options: Options, as_json: bool, replica: str, file: Path | None) -> None:
    """Replace a replica by one with a new key, which gets its id. Use it after a stolen key or a lost machine.

    FILE is the member.toml of a running replica that `quorate member prepare` has made. Without it the new replica gets
    a folder in DIRECTORY, and `quorate up` starts it.

    \b
    Example:  quorate member replace quorate-data 2

    Exit codes: 0 done; 1 it was refused, or timed out; 2 an argument is wrong, or the cluster would stop; 5 the change
    awaits approvals.
    """
    joining = [load_member(file)] if file else []
    run_change(change_members(options, [replica], joining, count=0 if file else 1), as_json)


@member.command(cls=ClusterCommand)
@change_options
@click.argument("replica")
@click.argument("address", metavar="HOST:PORT")
def move(options: Options, as_json: bool, replica: str, address: str) -> None:
    """Give a replica another address. It keeps its key and its data.

    If the replica can listen on the new address, it switches at once. Otherwise it exits: take its folder to the new
    machine, and start it. The cluster has to do without it meanwhile.

    \b
    Example:  quorate member move admin 2 10.0.0.7:7102

    Exit codes: 0 done; 1 it was refused, or timed out; 2 an argument is wrong, or the cluster would stop; 5 the change
    awaits approvals.
    """
    run_change(move_member(options, replica, *address_of(address, "HOST:PORT")), as_json)


@member.command(cls=ClusterCommand)
@directory_argument
@timeout_option
@json_option
@passphrase_option
def cancel(directory: Path, timeout: float, as_json: bool) -> None:
    """Cancel the reconfiguration in progress. That is possible until all its new replicas have caught up.

    \b
    Example:  quorate member cancel quorate-data

    Exit codes: 0 no reconfiguration is in progress; 1 it is too late, or the request timed out; 2 DIRECTORY is wrong; 5
    the change awaits approvals.
    """

    async def run() -> int | None:
        async with connect(directory, timeout) as client:
            standing = await standing_of(client, timeout)
            standing.require_quorum()
            if (change := standing.change) is None:
                return None
            return await in_time(client.access.cancel_change(change.since), timeout)

    number = asyncio.run(run())
    if as_json:
        print_json({"cancelled_at": number})
    else:
        say("no change is under way" if number is None else f"the change is cancelled at sequence number {number:,}")


@member.command(cls=FolderCommand)
@click.argument("folder", type=click.Path(path_type=Path))
@click.option("--address", required=True, metavar="HOST:PORT", help="The new replica's address.")
@click.option("--name", help="Its name in the cluster.  [default: the name of FOLDER]")
@click.option(
    "--cluster",
    type=click.Path(path_type=Path),
    help="The cluster.toml of a running cluster, or a folder with it. Without it the replica is for `quorate found`.",
)
@click.option(
    "--authority",
    type=click.Path(path_type=Path),
    help="With TLS from `quorate init`: the certificate authority's folder.",
)
@click.option("--encrypt-keys", is_flag=True, help="Encrypt the private key. Prompts for a passphrase.")
@json_option
@passphrase_option
def prepare(
    folder: Path,
    address: str,
    name: str | None,
    cluster: Path | None,
    authority: Path | None,
    encrypt_keys: bool,
    as_json: bool,
) -> None:
    """Make FOLDER for a new replica, on the machine where it will run. Its private key never leaves that folder.

    With --cluster, start it with `quorate replica FOLDER`, and give the public FOLDER/member.toml to an administrator,
    for `quorate member add` or `replace`. Otherwise give that file to whoever runs `quorate found`.

    \b
    Example:  quorate member prepare oslo --address 10.0.0.5:7100 --cluster cluster.toml

    Exit codes: 0 done; 2 an option is wrong, or FOLDER exists.
    """
    (host, port), name = address_of(address, "--address"), name or folder.absolute().name
    check_name(name)
    configuration = certify = None
    if cluster is not None:
        configuration = load_configuration_file(cluster) if cluster.is_file() else configuration_at(cluster)
        certify = certifier(
            configuration, cluster.parent if cluster.is_file() else cluster, authority, ask_passphrase, name, host
        )
    passphrase = choose_passphrase() if encrypt_keys else None
    made = create_member(folder, Member(host, port, NO_KEY, name), configuration, passphrase, certify)
    if cluster is not None:
        copy_monitors(cluster.parent if cluster.is_file() else cluster, folder)
    if as_json:
        print_json(msgspec.to_builtins(made))
        return
    say(f"{folder}: the replica {name} at {address}, with the key {made.public_key[:KEY_DIGITS]}…")
    if cluster is not None:
        say(f"  start it: {own_name()} replica {folder}")
    say(f"  {folder / MEMBER_FILE} is public: give it to {'an administrator' if cluster else 'the other founders'}")
