"""`quorate backup`, `quorate verify`, `quorate restore` (docs/operations/backup.md)."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, Final, Literal, NamedTuple

import click
from msgspec.structs import replace
from rich.console import Console
from rich.progress import Progress, TextColumn

from quorate.admin import refounding
from quorate.admin.backup_folder import Schedule, add_to_folder
from quorate.admin.backups import Backups, warn_of_libraries
from quorate.admin.newcomers import retiring_former
from quorate.auth.files import is_empty
from quorate.backup.certificate import fingerprint
from quorate.backup.classes import refuse_lacking
from quorate.backup.file import BackupReader
from quorate.backup.history.playback import PastRestorer
from quorate.backup.history.positions import position_after
from quorate.backup.live import Progress as Step
from quorate.backup.live import Tell
from quorate.backup.offline import back_up_folders, is_replicas_folder
from quorate.backup.repair import execute_batches
from quorate.backup.restore import Choices, Restored, Restorer, Wanted
from quorate.backup.revocations import describe_admitted
from quorate.backup.trust import is_believed
from quorate.backup.verification import Anchor, Summary, anchor_of, configuration_at, loss_in, open_backup, verify
from quorate.cli.common.archives import (
    Moment,
    parse_moment,
    position_of,
    print_remarks,
    replaying,
    span_until,
    verify_folder,
)
from quorate.cli.common.backup_reports import (
    is_all_certified,
    print_next_steps,
    print_restored,
    print_summary,
    report_backup,
    report_increment,
    restored_as_object,
    size_text,
    summary_as_object,
    vouchers,
    warn,
)
from quorate.cli.common.directory import (
    DEFAULT_HELP,
    ClusterCommand,
    DirectoryArgument,
    directory_argument,
    keys_or_default,
)
from quorate.cli.common.options import Seconds
from quorate.cli.common.other_results import differences_as_json, exit_if_different
from quorate.cli.common.output import iso_time, print_json, say
from quorate.cli.common.passphrase import ask_passphrase, choose_passphrase, passphrase_option
from quorate.cli.common.reading_bar import reading_bar
from quorate.cli.common.signals import signals_as_ctrl_c
from quorate.cli.common.terminal import Terminal
from quorate.cli.init import addresses_of
from quorate.errors import BackupRefused, ConfigurationError
from quorate.exit_codes import ExitCode
from quorate.folders.folder import AUTHORITY_FOLDER
from quorate.host.writing import put_in_place
from quorate.local.addresses import LOOPBACK, free_ports
from quorate.messages.protocol import REPLICAS_MAX
from quorate.text.wording import counted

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
    "--incremental",
    is_flag=True,
    help="FILE is a folder: add what has changed since its last file, and with history_bytes the batches.",
)
@click.option("--full-after", type=Seconds(), help="With --incremental: make a full backup if the last is this old.")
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
    incremental: bool,
    full_after: float | None,
    source: int | None,
    execute: bool,
    timeout: float,
    as_json: bool,
) -> None:
    """Write a signed backup of a cluster to FILE.

    For a running cluster: DIRECTORY is the cluster's folder, or an administrator's. The backup has every write
    acknowledged so far. No single replica is trusted: the data is verified against a quorum's signatures.

    For a stopped cluster: name the folders that its replicas ran from, as many as you have. If f + 1 of them are
    intact, all that was acknowledged is in the backup; otherwise it is written, and the exit code is 9. All but one may
    be copies without their private keys.

    The backup includes the source of replicated classes, from the replicas or their folders. FILE is readable by you
    alone. No private key is in it.

    \b
    Example:  quorate backup quorate-data shop.backup
              quorate backup quorate-data/replica-* shop.backup
              quorate backup quorate-data backups --keep 7
              quorate backup quorate-data backups --incremental

    Exit codes: 0 FILE can be restored; 1 it was refused, timed out, or lacks a version of the classes; 2 DIRECTORY or
    FILE is wrong; 7 made for a repair, but some results differ from the acknowledged ones; 8 the folder's history has
    a gap before the new file; 9 FILE was written, but may lack acknowledged operations.
    """
    directory = directories[0]
    is_offline = len(directories) > 1 or is_replicas_folder(directory)
    rotates = incremental or keep is not None
    _check_options(is_offline, rotates, stable or may_replace, source is not None or execute)
    if full_after is not None and not incremental:
        raise ConfigurationError("--full-after needs --incremental")
    if rotates:
        _add_to_folder(directory, file, Schedule(keep, incremental, full_after), timeout, as_json)
        return
    with signals_as_ctrl_c(), put_in_place(file, may_replace) as out, _steps(not as_json) as tell:
        if is_offline:
            result = back_up_folders(directories, out, tell, ask_passphrase, source)
            result = execute_batches(result, out, file) if execute else result
            directory = result.folder or directory
            anchor = Anchor(configuration_at(directory), f"the public keys in {directory}")
            out.seek(0)
            summary = verify(BackupReader(out, str(file)), anchor, _nothing, lambda position: None)
        else:
            backups = Backups(directory, ask_passphrase, tell, timeout)
            (result, summary, _), anchor = backups.full(out, file, stable), backups.anchor
    remarks = (*result.remarks, *([_ONLY_STABLE] if stable and not is_offline else []))
    report_backup(file, summary, anchor, result._replace(remarks=remarks), [], as_json)
    refuse_lacking(file, summary.lacking_versions)
    exit_if_different(result.different, as_json)
    _exit_if_incomplete(summary)


def _exit_if_incomplete(summary: Summary) -> None:
    if summary.loss is not None:
        click.echo(
            "Look for more folders, and back up again. Otherwise `quorate restore` needs --accept-loss.", err=True
        )
        raise SystemExit(ExitCode.INCOMPLETE)


def _add_to_folder(directory: Path, folder: Path, schedule: Schedule, timeout: float, as_json: bool) -> None:
    with signals_as_ctrl_c(), _steps(not as_json) as tell:
        backups = Backups(directory, ask_passphrase, tell, timeout)
        archive, full, gap, removed = add_to_folder(backups, folder, schedule)
    span, liars = archive.latest(), sorted(backups.liars)
    if full is None:
        report_increment(span[-1], liars, as_json, gap)
    else:
        result = full.result._replace(liars=liars)
        report_backup(span[0].path, full.summary, backups.anchor, result, removed, as_json, gap)
    print_remarks(archive)
    if gap is not None:
        Terminal().warn(f"the history has a gap before this backup: {gap}")
    refuse_lacking(folder, archive.lacking_versions(span))
    if gap is not None:
        raise SystemExit(ExitCode.GAP)


def _check_options(is_offline: bool, rotates: bool, is_single: bool, repairs: bool) -> None:
    if rotates and (is_offline or is_single):
        raise ConfigurationError(
            "--keep is for complete backups of a running cluster, as is --incremental: name an administrator's folder, "
            "without --stable or --replace"
        )
    if repairs and not is_offline:
        raise ConfigurationError("--from and --execute are for a stopped cluster: name the folders of its replicas")


def _nothing(path: object, data: bytes) -> None:
    """Leaf callback for `verify` that discards the data."""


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

    If FILE is a folder of backups and increments, check them all, and print the spans that can be restored.

    Use --keys or --fingerprint to say whose signatures you trust. The keys in the file alone prove nothing. With --keys
    the addresses and settings in the file are not checked, and `quorate restore` takes them from that folder.

    \b
    Example:  quorate verify shop.backup --keys quorate-data

    Exit codes: 0 it is valid; 1 it is damaged, not vouched for by these keys, or lacks a version of the classes; 2 FILE
    is not a backup, or an option is wrong; 9 it is valid, but may lack acknowledged operations.
    """
    keys = keys_or_default(keys, wanted)
    if file.is_dir():
        verify_folder(file, keys, wanted, as_json)
        return
    with open_backup(file) as reader, reading_bar("verifying", reader.size, not as_json) as tell:
        anchor = anchor_of(reader, keys, wanted)
        summary = verify(reader, anchor, _nothing, tell)
    if certified and not is_all_certified(summary):
        raise BackupRefused(f"{file}: not all of it is certified: {vouchers(summary)}")
    if as_json:
        print_json(summary_as_object(file, summary))
    else:
        say(f"{file}: intact; {vouchers(summary)}")
        print_summary(summary, anchor, not summary.lacking_versions)
        warn(summary)
    refuse_lacking(file, summary.lacking_versions)
    _exit_if_incomplete(summary)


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
@click.option(
    "--before",
    type=parse_moment,
    metavar="NUMBER-OR-TIME",
    help="FILE is a folder with increments: stop before this batch, or a time such as 2027-03-13T14:07:12Z.",
)
@click.option(
    "--live", is_flag=True, help="With --before, make a cluster that replaces the old one, not a private copy."
)
@click.option("--certified", is_flag=True, help="Restore only the quorum-signed checkpoint, without later batches.")
@click.option("--skip", multiple=True, type=int, metavar="NUMBER", help="Do not execute this batch (`quorate skip`).")
@click.option("--adopt", is_flag=True, help="Continue with the service's current code, even if results differ.")
@click.option("--accept-loss", is_flag=True, help="Restore a backup that may lack acknowledged operations.")
@click.option("--yes", is_flag=True, help="Accept lost checks or revocations, or other libraries in a replay.")
@_json
@passphrase_option
def restore(
    file: Path,
    directory: Path,
    keys: Path | None,
    wanted: str | None,
    may_replace: bool,
    cluster: Path | None,
    before: Moment | None,
    live: bool,
    certified: bool,
    skip: tuple[int, ...],
    adopt: bool,
    accept_loss: bool,
    yes: bool,
    as_json: bool,
    **new: Any,
) -> None:
    """Verify the backup in FILE, and restore a cluster from it.

    If DIRECTORY does not exist, it is created with new keys, as by `quorate init`. If it holds a stopped cluster, the
    keys, addresses and settings stay, and the data are overwritten; that needs --replace if the cluster has run.
    Without --keys or --fingerprint, the backup is verified with that cluster's keys.

    Clients keep their keys, and need the new cluster.toml. The client in DIRECTORY becomes an administrator. Everything
    written after the backup is lost, but revocations and Redis denials stay. The command asks unless the replicas'
    logs, which show them, are in DIRECTORY or the folder of --keys.

    FILE may be the folder of `quorate backup --incremental`. With --before, a new DIRECTORY becomes a private copy that
    can run beside the cluster: one replica on a free local port, whose clock stands still so that nothing expires.

    With --cluster each member restores its own replica, and --fingerprint is that of the new cluster.

    For replicated classes, run the command in the folder where their module belongs: their source is restored there.

    \b
    Example:  quorate restore shop.backup shop --replace
              quorate restore shop.backup new-shop --keys shop/client --port-base 7200
              quorate restore backups past --keys shop --before 2350

    Exit codes: 0 done; 1 the backup is damaged or not vouched for, or a loss was not accepted; 2 a file, a folder or an
    option is wrong, or the cluster runs; 7 made with --adopt, but some results differ from the acknowledged ones.
    """
    options = _NewFolderOptions(**new)
    if (before is not None or live) and not file.is_dir():
        raise ConfigurationError(
            f"{file} is no folder: --before and --live need that of `quorate backup --incremental`"
        )
    if file.is_dir() and (certified or skip or adopt):
        raise ConfigurationError("--certified, --skip and --adopt are for one backup: name its file")
    losses, ui = Terminal(as_json, accept_loss, "--accept-loss"), Terminal(as_json, yes)
    if cluster is not None:
        others = *options, keys, before, live, certified, skip, adopt, accept_loss
        _restore_own(file, directory, cluster, wanted, ui, as_json, others)
    elif is_replicas_folder(directory):
        raise ConfigurationError(
            f"{directory} is a replica's folder: name the folder of a whole cluster, or give --cluster"
        )
    elif file.is_dir():
        _restore_past(file, directory, keys, wanted, may_replace, before, live, options, ui, as_json)
    else:
        _restore_all(
            file, directory, keys, wanted, may_replace, Choices(certified, skip, adopt), options, losses, ui, as_json
        )


def _restore_all(
    file: Path,
    directory: Path,
    keys: Path | None,
    wanted: str | None,
    may_replace: bool,
    choices: Choices,
    options: _NewFolderOptions,
    losses: Terminal,
    ui: Terminal,
    as_json: bool,
) -> None:
    exists, keys = _target(directory, keys, wanted, options)
    with signals_as_ctrl_c(), open_backup(file) as reader, ExitStack() as stack:
        anchor = anchor_of(reader, keys, wanted)
        warn_of_libraries(reader, ui)
        if (loss := loss_in(reader, anchor)) is not None:
            losses.confirm(f"Restore it, although {loss}?")
        tell = stack.enter_context(reading_bar("restoring", reader.size, not as_json))
        restorer = Restorer(reader, anchor, tell, ask_passphrase, choices)
        restorer.accept = ui.accept
        restorer.on_batch = lambda number: tell(reader.size, f"executing batch {number:,}")
        if exists:
            with retiring_former(directory):
                restored = restorer.into_cluster(directory, may_replace)
        else:
            restored = restorer.into_new_folder(directory, _wanted(anchor, options))
    if as_json:
        print_json(restored_as_object(file, restored))
    else:
        print_restored(file, restored, anchor, not exists)
        if choices.is_certified_only and reader.supplement.tail is not None and reader.supplement.tail.batches:
            say("WARNING: --certified left out the batches after the checkpoint, which may have been acknowledged")
    exit_if_different(restored.different, as_json)


def _target(
    directory: Path, keys: Path | None, wanted: str | None, options: _NewFolderOptions
) -> tuple[bool, Path | None]:
    """Return whether *directory* holds a cluster, and the keys to trust."""
    exists = directory.is_dir() and not is_empty(directory)
    if exists and any(options):
        raise ConfigurationError(f"{directory} has its keys, addresses and settings: omit the options for a new folder")
    if exists and keys is None and wanted is None:
        keys = directory
    return exists, keys


def _restore_past(
    folder: Path,
    directory: Path,
    keys: Path | None,
    wanted: str | None,
    may_replace: bool,
    before: Moment | None,
    live: bool,
    options: _NewFolderOptions,
    ui: Terminal,
    as_json: bool,
) -> None:
    exists, keys = _target(directory, keys, wanted, options)
    is_private = before is not None and not live and not exists
    with signals_as_ctrl_c(), replaying(folder, keys, wanted, has_bar=not as_json) as archive:
        position = position_after(archive.latest()[-1]) if before is None else position_of(archive, before)
        span = span_until(archive, position)
        warn_of_libraries(archive.header_of(span[-1]), ui)
        restorer = PastRestorer(archive, span, position.number - 1, ask_passphrase)
        restorer.accept = ui.accept
        if exists:
            with retiring_former(directory):
                restored = restorer.into_cluster(directory, may_replace)
        else:
            restored = restorer.into_new_folder(
                directory, (_private if is_private else _wanted)(archive.anchor, options)
            )
    if as_json:
        more: dict[str, object] = {"last_sequence_number": restorer.last, "time": restorer.last_time}
        more |= {"is_private": is_private, "other_libraries": restorer.other_libraries or None}
        print_json(restored_as_object(restorer.loaded.path, restored) | more)
    else:
        _print_past(directory, restorer, restored, is_private=is_private, is_new=not exists)


def _print_past(directory: Path, restorer: PastRestorer, restored: Restored, *, is_private: bool, is_new: bool) -> None:
    done = "restored, but NOT verified," if restorer.other_libraries else "restored and verified"
    say(f"{directory}: {done} up to batch {restorer.last}, {iso_time(restorer.last_time)}")
    if is_private:
        say("It is a private copy. Its clock stands still, so nothing expires and no timer fires.")
        for replica in restored.cluster.replicas():
            say(f"  start it: quorate replica {replica}")
        say(f"  read it as the client {restored.cluster.client()}")
        say(describe_admitted(restored.admitted))
    else:
        print_next_steps(restored, is_new)


def _private(anchor: Anchor, options: _NewFolderOptions) -> Wanted:
    wanted = _wanted(anchor, options._replace(replicas=options.replicas or len(options.hosts) or 1))
    if not options.hosts and not options.port_base:
        wanted = wanted._replace(addresses=[(LOOPBACK, port) for port in free_ports(len(wanted.addresses))])
    return wanted._replace(settings=replace(wanted.settings, history_bytes=0, recovery_interval_ms=0), is_frozen=True)


def _restore_own(
    file: Path,
    folder: Path,
    cluster: Path,
    wanted: str | None,
    ui: Terminal,
    as_json: bool,
    others: tuple[object, ...],
) -> None:
    if any(others):
        raise ConfigurationError(f"{cluster} says how it is restored: leave out the other options")
    with signals_as_ctrl_c():
        replica, first = refounding.restore(file, folder, cluster, wanted, ui)
    begun = fingerprint(replica.configuration)
    if as_json:
        more = {"backup": summary_as_object(file, first.summary), **differences_as_json(first.different)}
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


def _wanted(anchor: Anchor, options: _NewFolderOptions) -> Wanted:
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


@contextmanager
def _steps(visible: bool) -> Iterator[Tell]:
    """Yield a callback that shows progress on standard error, if that is a terminal."""
    console = Console(stderr=True)
    hidden = not (visible and console.is_terminal)
    with Progress(TextColumn("{task.description}"), console=console, disable=hidden, transient=True) as progress:
        task = progress.add_task("asking the cluster")

        def tell(step: Step) -> None:
            size = f": {counted(step.nodes, 'piece')}, {size_text(step.written)}" if step.nodes else ""
            progress.update(task, description=step.what + size)

        yield tell
