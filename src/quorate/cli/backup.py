"""`quorate backup`, `quorate verify`, `quorate restore` (docs/operations/backup.md)."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from pathlib import Path
from typing import Any, Final, Literal, NamedTuple

import click
from msgspec.structs import replace
from rich.console import Console
from rich.progress import Progress, TextColumn

from quorate.admin import refounding
from quorate.admin.monitors import load_requester
from quorate.admin.newcomers import retiring_former
from quorate.admin.standing import describe_group
from quorate.auth.files import is_empty
from quorate.backup.certificate import fingerprint
from quorate.backup.classes import has_versions, sources_of
from quorate.backup.file import BackupReader
from quorate.backup.live import PAUSE_SECONDS, LiveBackup, Result, Tell
from quorate.backup.live import Progress as Step
from quorate.backup.offline import back_up_folders, is_replicas_folder
from quorate.backup.place import put_in_place
from quorate.backup.repair import execute_batches
from quorate.backup.restore import Choices, Restored, Restorer, Wanted
from quorate.backup.rotation import rotating
from quorate.backup.supplement import Supplement
from quorate.backup.trust import authorities_in, is_believed
from quorate.backup.verification import Anchor, Summary, anchor_of, configuration_at, open_backup, verify
from quorate.cli.common.directory import (
    DEFAULT_HELP,
    ClusterCommand,
    DirectoryArgument,
    default_directory,
    directory_argument,
    holds_cluster,
)
from quorate.cli.common.options import Seconds
from quorate.cli.common.other_results import differences_as_json, exit_if_different
from quorate.cli.common.output import iso_time, print_json, say
from quorate.cli.common.passphrase import ask_passphrase, choose_passphrase, passphrase_option
from quorate.cli.common.reading_bar import reading_bar
from quorate.cli.common.signals import signals_as_ctrl_c
from quorate.cli.common.terminal import Terminal
from quorate.cli.init import addresses_of
from quorate.client.aio import connect
from quorate.core.quorum import quorums_of
from quorate.errors import BackupRefused, ConfigurationError
from quorate.folders.folder import AUTHORITY_FOLDER, client_folder_of
from quorate.messages.protocol import REPLICAS_MAX
from quorate.monitor.survey import class_version_of
from quorate.wording import counted

_KILOBYTE: Final = 1000
_VERSION_SECONDS: Final = 2.0
_ONLY_STABLE: Final = (
    "what was acknowledged after this checkpoint is missing; to have it too, stop the replicas and back up their "
    "folders, those that they ran from: quorate backup replica-* FILE"
)

_json = click.option("--json", "as_json", is_flag=True, help="Print JSON.")
_KEYS_HELP: Final = "The public keys to trust: the cluster's folder, a member's folder, or a cluster.toml."
_fingerprint = click.option(
    "--fingerprint", "wanted", metavar="HEX", help="Instead of --keys: the fingerprint that `quorate backup` printed."
)


@click.command(cls=ClusterCommand)
@click.argument("directories", cls=DirectoryArgument, metavar="[DIRECTORY]...", nargs=-1)
@click.argument("file", type=click.Path(path_type=Path))
@click.option(
    "--stable",
    is_flag=True,
    help="Back up the latest stable checkpoint. Works on a halted cluster, but may miss the latest operations.",
)
@click.option("--replace", "may_replace", is_flag=True, help="Overwrite FILE once the new backup is complete.")
@click.option(
    "--keep",
    type=click.IntRange(min=1),
    metavar="N",
    help="FILE is a folder: add a backup of the running cluster, verify it, and then remove all but the last N.",
)
@click.option(
    "--from",
    "source",
    type=click.IntRange(min=0),
    metavar="ID",
    help="For a repair: take the newest state of this stopped replica, which no quorum has signed.",
)
@click.option(
    "--execute",
    is_flag=True,
    help="For a joint repair of killed replicas: execute the remaining batches now, and back up the result.",
)
@click.option(
    "--timeout",
    default=60.0,
    show_default=True,
    type=Seconds(),
    help="Give up after this many seconds without progress.",
)
@_json
@passphrase_option
def backup(
    directories: tuple[Path, ...],
    file: Path,
    stable: bool,
    may_replace: bool,
    keep: int | None,
    source: int | None,
    execute: bool,
    timeout: float,
    as_json: bool,
) -> None:
    """Write a signed backup of a cluster to FILE.

    For a running cluster: DIRECTORY is the cluster's folder, or an administrator's. The backup has every write
    acknowledged so far. No single replica is trusted: the data is verified against a quorum's signatures.

    For a stopped cluster: name the folders that its replicas ran from, as many as you have. If f + 1 of them are
    intact, all that was acknowledged is in the backup; otherwise it says what may be missing. All but one may be copies
    without their private keys.

    The backup includes the versions of replicated classes: those in the folders, and those beside their module.
    FILE is readable by you alone. No private key is in it.

    \b
    Example:  quorate backup quorate-data shop.backup
              quorate backup quorate-data/replica-* shop.backup
              quorate backup quorate-data backups --keep 7

    Exit codes: 0 done; 1 it was refused, or timed out; 2 DIRECTORY or FILE is wrong; 7 made for a repair, but some
    results differ from the acknowledged ones.
    """
    directory = directories[0]
    is_offline = len(directories) > 1 or is_replicas_folder(directory)
    _check_options(is_offline, keep is not None, stable or may_replace, source is not None or execute)
    with (
        signals_as_ctrl_c(),
        _destination(file, directory, keep) as (path, removed),
        put_in_place(path, may_replace) as out,
        _steps(not as_json) as tell,
    ):
        if is_offline:
            result = back_up_folders(directories, out, tell, ask_passphrase, source)
            result = execute_batches(result, out, path) if execute else result
            directory = result.folder or directory
            configuration = configuration_at(directory)
        else:
            configuration = load_requester(directory, ask_passphrase)[1]
            result = asyncio.run(_back_up(directory, out, tell, timeout, stable))
        out.seek(0)
        anchor = Anchor(configuration, f"the public keys in {directory}")
        summary = verify(BackupReader(out, str(path)), anchor, _nothing, lambda position: None)
    remarks = (*result.remarks, *([_ONLY_STABLE] if stable and not is_offline else []))
    _report_backup(path, summary, anchor, result._replace(remarks=remarks), removed, as_json)
    exit_if_different(result.different, as_json)


def _check_options(is_offline: bool, rotates: bool, is_single: bool, repairs: bool) -> None:
    if rotates and (is_offline or is_single):
        raise ConfigurationError(
            "--keep is for complete backups of a running cluster: name an administrator's folder, "
            "without --stable or --replace"
        )
    if repairs and not is_offline:
        raise ConfigurationError("--from and --execute are for a stopped cluster: name the folders of its replicas")


def _report_backup(
    file: Path, summary: Summary, anchor: Anchor, result: Result, removed: list[Path], as_json: bool
) -> None:
    liars = result.liars
    if as_json:
        more = {"liars": liars, "remarks": result.remarks, "removed": list(map(str, removed))}
        print_json({**_summary_as_object(file, summary), **more, **differences_as_json(result.different)})
        return
    say(f"{file}: {_size(summary.file_bytes)}, read back and verified; {_vouchers(summary)}")
    _print_summary(summary, anchor, not summary.lacking_versions and not result.different)
    say("Note the fingerprint down: it verifies this backup if all folders of the cluster are lost.")
    if liars:
        say(f"  {_replicas(liars)} sent data that does not match the signed checkpoint: see `quorate status`")
    for remark in (*result.remarks, *(f"{old} was removed" for old in removed)):
        say(f"note: {remark}")
    _warn(summary, lacks_classes=True)


def _destination(file: Path, directory: Path, keep: int | None) -> AbstractContextManager[tuple[Path, list[Path]]]:
    """Return a context that yields the backup's path and the old backups that rotation removes."""
    return nullcontext((file, [])) if keep is None else rotating(file, configuration_at(directory).cluster_id, keep)


def _nothing(path: object, data: bytes) -> None:
    """Leaf callback for `verify` that discards the data."""


async def _back_up(directory: Path, out: Any, tell: Tell, timeout: float, stable: bool) -> Result:
    key_pair, configuration = load_requester(directory, ask_passphrase)
    own = client_folder_of(directory).resolve()
    members = [own, *(own.parent / configuration.name_of(one) for one in range(configuration.replica_count))]
    supplement = Supplement(
        sources=sources_of(configuration.service, members),
        authorities=authorities_in(client_folder_of(directory), configuration),
    )
    async with connect(directory) as client:
        if has_versions(configuration.service):  # the state names no version before the first call
            supplement = replace(supplement, first_version=await class_version_of(client, _VERSION_SECONDS))
        beside = None if supplement == Supplement() else (supplement, key_pair)
        while True:  # after a change of members or settings, other signatures vouch for checkpoints
            known = client.configuration
            making = asyncio.ensure_future(LiveBackup(client, tell, timeout, beside).run(out, stable))
            while not making.done() and client.configuration is known:
                await asyncio.wait([making], timeout=PAUSE_SECONDS)
            if client.configuration is known:
                return making.result()
            making.cancel()
            await asyncio.gather(making, return_exceptions=True)
            out.seek(0)
            out.truncate()


@click.command("verify")
@click.argument("file", type=click.Path(path_type=Path))
@click.option("--keys", "--dir", type=click.Path(path_type=Path), help=f"{_KEYS_HELP}  {DEFAULT_HELP}")
@_fingerprint
@click.option("--certified", is_flag=True, help="Refuse a backup unless a quorum has signed all of its data.")
@_json
def verify_backup(file: Path, keys: Path | None, wanted: str | None, certified: bool, as_json: bool) -> None:
    """Verify the backup in FILE offline, and show who signed each part.

    A quorum certifies the checkpoint. A backup from folders also has the batches after it, for which only the replicas
    of those folders vouch.

    Use --keys or --fingerprint to say whose signatures you trust. The keys in the file alone prove nothing. With --keys
    the addresses and settings in the file are not checked, and `quorate restore` takes them from that folder.

    \b
    Example:  quorate verify shop.backup --keys quorate-data

    Exit codes: 0 it is valid; 1 it is damaged, or not vouched for by these keys; 2 FILE is not a backup, or an option
    is wrong.
    """
    if keys is None and wanted is None and holds_cluster(default_directory()):
        keys = Path(default_directory())
    with open_backup(file) as reader, reading_bar("verifying", reader.size, not as_json) as tell:
        anchor = anchor_of(reader, keys, wanted)
        summary = verify(reader, anchor, _nothing, tell)
    if certified and not _is_all_certified(summary):
        raise BackupRefused(f"{file}: not all of it is certified: {_vouchers(summary)}")
    if as_json:
        print_json(_summary_as_object(file, summary))
        return
    say(f"{file}: intact; {_vouchers(summary)}")
    _print_summary(summary, anchor, not summary.lacking_versions)
    _warn(summary, lacks_classes=True)


@click.command("restore", cls=ClusterCommand)
@click.argument("file", type=click.Path(path_type=Path))
@directory_argument
@click.option("--keys", type=click.Path(path_type=Path), help=_KEYS_HELP)
@_fingerprint
@click.option(
    "--replace", "may_replace", is_flag=True, help="Overwrite the state of the existing cluster in DIRECTORY."
)
@click.option(
    "--replicas", type=click.IntRange(1, REPLICAS_MAX), help="Number of replicas, for a new folder.  [as before]"
)
@click.option("--host", "hosts", multiple=True, help="Replica hosts, for a new folder; see `quorate init`.")
@click.option("--port-base", type=int, help="Replica i listens on this port plus i, in a new folder.")
@click.option("--durability", type=click.Choice(["sync", "async"]), help="Durability of a new folder.  [as before]")
@click.option("--encrypt-keys", is_flag=True, help="Encrypt the private keys of a new folder with a passphrase.")
@click.option(
    "--authority",
    type=click.Path(path_type=Path),
    help="With TLS, the old cluster's folder `authority`, for a new folder.  [that of --keys, if it is there]",
)
@click.option(
    "--cluster",
    type=click.Path(path_type=Path),
    help="Restore the one replica in DIRECTORY, with this endorsed file from `quorate found --backup`.",
)
@click.option("--certified", is_flag=True, help="Restore only the quorum-signed checkpoint, without later batches.")
@click.option("--skip", multiple=True, type=int, metavar="NUMBER", help="Do not execute this batch (`quorate skip`).")
@click.option("--adopt", is_flag=True, help="Continue with the service's current code, even if results differ.")
@_json
@passphrase_option
def restore(
    file: Path,
    directory: Path,
    keys: Path | None,
    wanted: str | None,
    may_replace: bool,
    cluster: Path | None,
    certified: bool,
    skip: tuple[int, ...],
    adopt: bool,
    as_json: bool,
    **new: Any,
) -> None:
    """Verify the backup in FILE, and restore a cluster from it.

    If DIRECTORY does not exist, it is created with new keys, as by `quorate init`. If it holds a stopped cluster, the
    keys, addresses and settings stay, and the data are overwritten; that needs --replace if the cluster has run.
    Without --keys or --fingerprint, the backup is verified with that cluster's keys.

    Clients keep their keys, and need the new cluster.toml. The client in DIRECTORY becomes an administrator. Everything
    written after the backup is lost.

    With --cluster each member restores its own replica, and --fingerprint is that of the new cluster.

    For replicated classes, run the command in the folder where their module belongs: their source is restored there.

    \b
    Example:  quorate restore shop.backup shop --replace
              quorate restore shop.backup new-shop --keys shop/client --port-base 7200

    Exit codes: 0 done; 1 the backup is damaged or not vouched for; 2 a file, a folder or an option is wrong, or the
    cluster runs; 7 made with --adopt, but some results differ from the acknowledged ones.
    """
    options = _NewFolderOptions(**new)
    if cluster is not None:
        _restore_own(file, directory, cluster, wanted, as_json, others=(*options, keys, certified, skip, adopt))
    elif is_replicas_folder(directory):
        raise ConfigurationError(
            f"{directory} is a replica's folder: name the folder of a whole cluster, or give --cluster"
        )
    else:
        _restore_all(file, directory, keys, wanted, may_replace, Choices(certified, skip, adopt), options, as_json)


def _restore_all(
    file: Path,
    directory: Path,
    keys: Path | None,
    wanted: str | None,
    may_replace: bool,
    choices: Choices,
    options: _NewFolderOptions,
    as_json: bool,
) -> None:
    exists = directory.is_dir() and not is_empty(directory)
    if exists and any(options):
        raise ConfigurationError(f"{directory} has its keys, addresses and settings: omit the options for a new folder")
    if exists and keys is None and wanted is None:
        keys = directory
    with signals_as_ctrl_c(), open_backup(file) as reader, reading_bar("restoring", reader.size, not as_json) as tell:
        anchor = anchor_of(reader, keys, wanted)
        restorer = Restorer(reader, anchor, tell, ask_passphrase, choices)
        restorer.on_batch = lambda number: tell(reader.size, f"executing batch {number:,}")
        if exists:
            with retiring_former(directory):
                restored = restorer.into_cluster(directory, may_replace)
        else:
            restored = restorer.into_new_folder(directory, _wanted(reader, anchor, options))
    if as_json:
        print_json(_restored_as_object(file, restored))
    else:
        _print_restored(file, restored, anchor, not exists)
        if choices.is_certified_only and reader.supplement.tail is not None and reader.supplement.tail.batches:
            say("WARNING: --certified left out the batches after the checkpoint, which may have been acknowledged")
    exit_if_different(restored.different, as_json)


def _restore_own(
    file: Path, folder: Path, cluster: Path, wanted: str | None, as_json: bool, others: tuple[object, ...]
) -> None:
    if any(others):
        raise ConfigurationError(f"{cluster} says how it is restored: leave out the other options")
    with signals_as_ctrl_c():
        replica, first = refounding.restore(file, folder, cluster, wanted, Terminal(as_json))
    begun = fingerprint(replica.configuration)
    if as_json:
        more = {"backup": _summary_as_object(file, first.summary), **differences_as_json(first.different)}
        print_json({"directory": str(folder), "fingerprint": begun, **more})
    else:
        say(f"{folder} begins with {file}, in the cluster with the fingerprint {begun}")
        say(f"  start it: quorate replica {folder}")
    exit_if_different(first.different, as_json)


class _NewFolderOptions(NamedTuple):
    """Command-line options for restoring into a new folder."""

    replicas: int | None
    hosts: tuple[str, ...]
    port_base: int | None
    durability: Literal["sync", "async"] | None
    encrypt_keys: bool
    authority: Path | None


def _wanted(reader: BackupReader, anchor: Anchor, options: _NewFolderOptions) -> Wanted:
    configuration = anchor.configuration
    addresses = [(member.host, member.port) for member in configuration.replicas]
    if options.replicas or options.hosts or options.port_base:
        count = options.replicas or configuration.replica_count
        addresses = addresses_of(count, options.hosts or ("127.0.0.1",), options.port_base or 7100)
    settings = configuration.settings
    if options.durability is not None:
        settings = replace(settings, durability=options.durability)
    if settings.durability == "memory":
        raise ConfigurationError(
            "the cluster kept its state in memory; the restored one needs --durability sync or async"
        )
    authority = _old_authority(anchor, options.authority)
    return Wanted(addresses, settings, choose_passphrase() if options.encrypt_keys else None, authority)


def _old_authority(anchor: Anchor, named: Path | None) -> Path | None:
    if anchor.configuration.settings.transport != "tls":
        if named is not None:
            raise ConfigurationError("the cluster has no TLS: leave out --authority")
        return None
    if named is not None or anchor.folder is None:
        return named
    beside = anchor.folder.absolute().parent / AUTHORITY_FOLDER
    return beside if is_believed(beside, anchor.folder, anchor.configuration) else None


# Text output


def _is_all_certified(summary: Summary) -> bool:
    return summary.is_certified and summary.last == summary.sequence_number


def _vouchers(summary: Summary) -> str:
    """Describe which replicas signed the checkpoint, and which supplied the later batches."""
    if summary.tail is None or _is_all_certified(summary):
        return f"signed by {_replicas(summary.signers)}"
    folders = f"only the folders of {_replicas(summary.tail.read_from)}"
    if not summary.is_certified:
        return f"no quorum certifies it, {folders} vouch for it"
    return f"its checkpoint is signed by {_replicas(summary.signers)}; {folders} vouch for what follows it"


def _warn(summary: Summary, lacks_classes: bool) -> None:
    if summary.may_be_missing is not None:
        say(f"WARNING: {summary.may_be_missing}")
    service = summary.configuration.service
    for version in summary.lacking_versions if lacks_classes else ():
        remedy = "copy a replica's `versions` into the client's folder or a rescued one, and back up again"
        say(f"WARNING: it lacks version {version} of {service}.py: {remedy}. An auditor's backup never has sources")


def _print_summary(summary: Summary, anchor: Anchor, is_all_used: bool) -> None:
    """Print a backup's summary. *is_all_used* says whether every batch can be, or was, replayed unchanged."""
    configuration = summary.configuration
    say(f"  checked with     {summary.source}")
    if anchor.configuration.incarnation != configuration.incarnation:
        say(f"  incarnation      {configuration.incarnation}; the cluster has another one by now")
    say(f"  cluster          {describe_group(configuration.replica_count)}; service {configuration.service}")
    say(f"  sequence number  {summary.sequence_number:,}")
    say(f"  time             {iso_time(summary.time)}")
    held = counted(summary.keys, "key") + ", " if summary.keys is not None else ""
    say(f"  state            {held}{_size(summary.state_bytes)} in {counted(summary.leaves, 'partition')}")
    live = sum(not row.revoked_at for row in summary.clients)
    say(f"  clients          {counted(live, 'client')}, {counted(summary.sessions, 'open session')}")
    say(f"  digest           {summary.digest.hex()}")
    if summary.tail is not None and summary.tail.batches:
        batches = "1 batch" if summary.tail.batches == 1 else f"{summary.tail.batches:,} batches"
        operations = counted(summary.tail.operations, "operation")
        say(f"  after all that   {batches} with {operations}, up to sequence number {summary.last:,}; not certified")
    if summary.tail is not None and summary.may_be_missing is None and is_all_used:
        witnesses = _replicas(summary.tail.witnesses)
        say(f"  complete         by the folders of {witnesses}: all that was acknowledged until then")
    if summary.version is not None:
        say(f"  classes          version {summary.version}; the source of {counted(len(summary.versions), 'version')}")
    say(f"  fingerprint      {fingerprint(configuration)}")


def _print_restored(file: Path, restored: Restored, anchor: Anchor, is_new: bool) -> None:
    cluster = restored.cluster
    say(f"{cluster.path}: restored from {file}, which is intact; {_vouchers(restored.summary)}")
    _print_summary(restored.summary, anchor, not restored.skipped and not restored.different)
    say(f"  begins with      digest {restored.digest.hex()[:16]}…, equal at all replicas")
    if restored.administrator is not None:
        say(f"{cluster.client()} was added as the administrator {restored.administrator}; one approval is enough")
    for name in restored.left_out:
        say(f"client {name} may use the cluster, but cannot be written into cluster.toml: its prefixes do not fit")
    if restored.module is not None:
        say(f"{restored.module} was made from the backup")
    what = "folder" if is_new else "folder, with `storage` and the new `cluster.toml`,"
    say(f"Nothing of the old cluster may run. On other machines, put each {what} in the place of the old one:")
    for replica_id, (folder, member) in enumerate(zip(cluster.replicas(), cluster.configuration.replicas, strict=True)):
        say(f"  {folder}  replica {replica_id} at {member.address}; start it: quorate replica {folder}")
    taken = "cluster.toml and authority.pem" if restored.has_new_authority else "cluster.toml"
    say(f"Clients and gateways keep their other files, and take the new {taken} from {cluster.client()}.")
    _warn(restored.summary, lacks_classes=False)
    for number in restored.skipped:
        say(f"WARNING: --skip left out batch {number}: if it was acknowledged, what it did is missing")


def _replicas(ids: list[int]) -> str:
    return ("replica " if len(ids) == 1 else "replicas ") + ", ".join(map(str, ids))


def _size(count: int) -> str:
    size = float(count)
    for unit in ("bytes", "kB", "MB"):
        if size < _KILOBYTE:
            return f"{size:.3g} {unit}" if unit != "bytes" else counted(count, "byte")
        size /= _KILOBYTE
    return f"{size:,.1f} GB"


@contextmanager
def _steps(visible: bool) -> Iterator[Tell]:
    """Yield a callback that shows progress on standard error, if that is a terminal."""
    console = Console(stderr=True)
    hidden = not (visible and console.is_terminal)
    with Progress(TextColumn("{task.description}"), console=console, disable=hidden, transient=True) as progress:
        task = progress.add_task("asking the cluster")

        def tell(step: Step) -> None:
            size = f": {counted(step.nodes, 'piece')}, {_size(step.written)}" if step.nodes else ""
            progress.update(task, description=step.what + size)

        yield tell


# JSON output


def _summary_as_object(file: Path, summary: Summary) -> dict[str, object]:
    configuration = summary.configuration
    quorums = quorums_of(configuration.replica_count)
    return {
        "file": str(file),
        "checked_with": summary.source,
        "n": configuration.replica_count,
        "f": quorums.faults,
        "quorum": quorums.quorum,
        "signers": summary.signers,
        "cluster_id": configuration.cluster_id,
        "incarnation": configuration.incarnation,
        "service": configuration.service,
        "sequence_number": summary.sequence_number,
        "digest": summary.digest.hex(),
        "time": summary.time,
        "keys": summary.keys,
        "leaves": summary.leaves,
        "state_bytes": summary.state_bytes,
        "clients": sum(not row.revoked_at for row in summary.clients),
        "sessions": summary.sessions,
        "file_bytes": summary.file_bytes,
        "fingerprint": fingerprint(configuration),
        "is_checkpoint_certified": summary.is_certified,
        "uncertified": None if summary.tail is None else summary.tail._asdict(),
        "last_sequence_number": summary.last,
        "may_be_missing": summary.may_be_missing,
        "class_version": summary.version,
        "class_sources": summary.versions,
        "class_sources_lacking": summary.lacking_versions,
    }


def _restored_as_object(file: Path, restored: Restored) -> dict[str, object]:
    return {
        "directory": str(restored.cluster.path),
        "cluster_id": restored.cluster.configuration.cluster_id,
        "incarnation": restored.cluster.configuration.incarnation,
        "digest": restored.digest.hex(),
        "administrator": restored.administrator,
        "left_out": restored.left_out,
        "has_new_authority": restored.has_new_authority,
        "skipped": restored.skipped,
        **differences_as_json(restored.different),
        "backup": _summary_as_object(file, restored.summary),
    }
