"""`quorate files`: list, copy and remove the cluster's files without mounting a volume."""

from __future__ import annotations

import errno
import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import asdict
from datetime import UTC, datetime
from functools import partial, wraps
from pathlib import Path
from stat import S_IFDIR, S_IFLNK, S_IFMT, S_IFREG, S_IMODE, filemode
from time import monotonic
from typing import Any, Final

import click
from rich.console import Console
from rich.filesize import decimal
from rich.live import Live
from rich.text import Text

from quorate.admin.monitors import load_requester
from quorate.cli.common.directory import (
    ClusterCommand,
    directory_argument,
)
from quorate.cli.common.options import Seconds
from quorate.cli.common.output import print_json, print_table, say
from quorate.cli.common.passphrase import ask_passphrase, passphrase_option
from quorate.cli.common.signals import signals_as_ctrl_c
from quorate.cli.main import Failure
from quorate.client.aio import CONNECT_SECONDS
from quorate.errors import ConfigurationError
from quorate.files.client import refusal
from quorate.files.paths.connection import CALL_SECONDS, Connection
from quorate.files.paths.copying import NO_ROOM, Copy, P, Task, plan
from quorate.files.paths.exact import ExactCopy, OnConflict
from quorate.files.paths.local import Local, names_descriptor
from quorate.files.paths.remote import Remote, Volume
from quorate.files.protocol.calls import Caller
from quorate.files.protocol.operations import DEFAULT_VOLUME
from quorate.text.wording import counted, printable

_TYPES: Final = {S_IFREG: "file", S_IFDIR: "directory", S_IFLNK: "link"}
_ID_MAX: Final = 2**32 - 1
_DANGLING: Final = "This symbolic link leads nowhere; remove it, or name another target"


class _Name(click.ParamType):  # type: ignore[type-arg]
    """Click type for a non-empty path, converted to bytes.

    An empty path, as from an unset shell variable, must not be taken for the root or for `.`.
    """

    name = "path"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> bytes:
        if not value:
            self.fail("a path cannot be empty.", param, ctx)
        return os.fsencode(value)


@click.group()
def files() -> None:
    """List, copy and remove the cluster's files, without a mount.

    All but `copy` take DIRECTORY first: the folder of a cluster of the service `files`, or a client's. Paths in the
    cluster begin at the root of the volume.

    \b
    Example:  quorate files put quorate-data/client photos /
              quorate files ls quorate-data/client /photos

    Exit codes: 0 done; 1 something was left out, or the cluster did not answer; 2 an option, the folder or a path is
    wrong.
    """


def _common_options(command: Callable[..., None]) -> Callable[..., None]:
    """Decorator that adds the options of all commands."""
    for option in (
        passphrase_option,
        click.option("--json", "as_json", is_flag=True, help="Print the result as JSON."),
        click.option(
            "--wait",
            "patience",
            default=CONNECT_SECONDS,
            show_default=True,
            type=Seconds(),
            help="Seconds to wait for the cluster at startup.",
        ),
        click.option(
            "--timeout",
            default=CALL_SECONDS,
            show_default=True,
            type=Seconds(),
            help="Seconds that each call to the cluster may take.",
        ),
        click.option("--volume", default=DEFAULT_VOLUME.decode(), show_default=True, help="The volume to use."),
    ):
        command = option(command)
    return command


@contextmanager
def _opened(
    directory: Path, volume: str, patience: float, timeout: float, caller: Caller | None = None
) -> Iterator[Volume]:
    """Connect to a volume. An OSError about a path in the block means that an argument is wrong."""
    load_requester(directory, ask_passphrase)
    try:
        with signals_as_ctrl_c(), Connection(directory, patience, timeout, caller) as connection:
            yield Volume(connection, os.fsencode(volume))
    except OSError as error:
        if error.filename is None:  # an error writing the output
            raise
        raise ConfigurationError(_explained(error)) from None


def _on_volume(command: Callable[..., None]) -> Callable[..., None]:
    """Decorator that adds DIRECTORY and the common options, connects, and passes the volume as the first argument."""

    @directory_argument
    @_common_options
    @wraps(command)
    def connected(directory: Path, volume: str, timeout: float, patience: float, **arguments: Any) -> None:
        with _opened(directory, volume, patience, timeout) as opened:
            command(opened, **arguments)

    return connected


@files.command(cls=ClusterCommand)
@_on_volume
@click.argument("path", default="/", type=_Name())
@click.option("--long", "-l", "is_long", is_flag=True, help="Also show mode, owner, group, size and time in UTC.")
def ls(volume: Volume, path: bytes, is_long: bool, as_json: bool) -> None:
    """List a directory, or show one file.

    PATH is `/` unless it is given. Unprintable characters in names are escaped.

    \b
    Example:  quorate files ls quorate-data/client /photos -l

    Exit codes: 0 listed; 1 the cluster did not answer; 2 an option, the folder or the path is wrong.
    """
    place = volume.locate(path, follow=path.endswith(b"/"))
    if place.file is None:
        raise place.error(errno.ENOENT)
    places = sorted(place.children(), key=lambda child: child.name) if place.is_directory else [place]
    if as_json:
        print_json([_described(one) for one in places])
        return
    for one in places:
        say(_long_line(one) if is_long else _shown(one.name) + "/" * one.is_directory)


@files.command(cls=ClusterCommand)
@_on_volume
@click.argument("remote", nargs=-1, required=True, type=_Name())
@click.argument("local", type=_Name())
def get(volume: Volume, remote: tuple[bytes, ...], local: bytes, as_json: bool) -> None:
    """Copy files and trees from the cluster. Modes, times and symbolic links are preserved.

    If LOCAL is a directory, the copies go into it; otherwise the copy gets this name. `tree/.` copies what is in
    `tree`. An existing file is replaced atomically, once the copy is complete.

    \b
    Example:  quorate files get quorate-data/client /photos copy-of-photos

    Exit codes: 0 all was copied; 1 something was not; 2 an option, the folder or a path is wrong.
    """
    if local == b"-":
        raise refusal(errno.EINVAL, local, "A copy cannot go to standard output: name a file, or use a mount")
    target = Local.locate(local)
    if target.file is None and os.path.islink(local.rstrip(b"/")):
        raise refusal(errno.EEXIST, local, _DANGLING)
    if names_descriptor(local) and not os.path.isdir(local):
        raise refusal(errno.EINVAL, local, "A copy cannot replace an open descriptor: name a file, or use a mount")
    _copy(Copy(), plan([volume.locate(path) for path in remote], target), as_json)


@files.command(cls=ClusterCommand)
@_on_volume
@click.argument("local", nargs=-1, required=True, type=_Name())
@click.argument("remote", type=_Name())
def put(volume: Volume, local: tuple[bytes, ...], remote: bytes, as_json: bool) -> None:
    """Copy files and trees to the cluster. Modes, times and symbolic links are preserved.

    If REMOTE is a directory, the copies go into it; otherwise the copy gets this name. `tree/.` copies what is in
    `tree`. An existing file is replaced atomically, once the copy is complete.

    \b
    Example:  quorate files put quorate-data/client photos notes.txt /

    Exit codes: 0 all was copied; 1 something was not; 2 an option, the folder or a path is wrong.
    """
    target = volume.locate(remote)
    if target.file is None and volume.locate(remote.rstrip(b"/"), follow=False).is_link:
        raise refusal(errno.EEXIST, remote, _DANGLING)
    _copy(Copy(), plan([Local.locate(path) for path in local], target), as_json)


@files.command("copy")
@click.argument("source", metavar="FROM", type=click.Path(path_type=Path))
@click.argument("target", metavar="TO", type=click.Path(path_type=Path))
@click.argument("path", type=_Name())
@_common_options
@click.option("--to-volume", metavar="NAME", help="The volume of TO, if it differs from --volume.")
@click.option("--overwrite", is_flag=True, help="Replace the files that differ at TO.")
@click.option("--keep-existing", is_flag=True, help="Keep the files that differ at TO, and copy the rest.")
@click.option(
    "--exclude", multiple=True, type=_Name(), metavar="PATTERN", help="Leave out matching names or /paths. Repeatable."
)
def copy_exactly(source: Path, target: Path, path: bytes, volume: str, to_volume: str | None, **options: Any) -> None:
    """Copy a file or tree exactly, to the same PATH in another cluster or volume.

    FROM and TO are the folders of clusters or clients. The copy acts as root in both volumes, and keeps owners, modes,
    times, links, extended attributes and holes. It removes nothing, and skips what is already right, so run it again
    after an interruption. If a file differs at TO, nothing is copied without --overwrite or --keep-existing. A SQLite
    database is copied, kept or excluded together with its journal. Patterns are spelled as for rsync, and each must
    match something.

    \b
    Example:  quorate files copy past shop /photos --keep-existing --exclude .git/
              quorate files copy shop shop / --to-volume archive

    Exit codes: 0 all is there; 1 something is not, or a file differs at TO; 2 an option, a folder or PATH is wrong.
    """
    if options["overwrite"] and options["keep_existing"]:
        raise click.UsageError("give either --overwrite or --keep-existing.")
    otherwise = OnConflict.KEEP if options["keep_existing"] else OnConflict.REFUSE
    on_conflict = OnConflict.OVERWRITE if options["overwrite"] else otherwise
    opened = partial(_opened, patience=options["patience"], timeout=options["timeout"], caller=Caller(uid=0))
    with opened(source, volume) as original, opened(target, to_volume or volume) as destination:
        copy = ExactCopy(original, destination, path, on_conflict, options["exclude"])
        _copy(copy, copy.tasks, options["as_json"])


@files.command(cls=ClusterCommand)
@_on_volume
@click.argument("paths", nargs=-1, required=True, type=_Name())
@click.option("--recursive", "-r", is_flag=True, help="Also remove directories, with their contents.")
def rm(volume: Volume, paths: tuple[bytes, ...], recursive: bool, as_json: bool) -> None:
    """Remove files, or trees.

    A symbolic link is removed itself, never its target. If one of the paths is wrong, nothing is removed.

    \b
    Example:  quorate files rm quorate-data/client -r /photos/2019

    Exit codes: 0 all was removed; 1 something was not; 2 an option, the folder or a path is wrong.
    """
    places = [volume.locate(path, follow=False) for path in paths]
    for place in places:
        place.need_removable()
        if place.is_directory and not recursive:
            raise ConfigurationError(f"{_shown(place.path)} is a directory; -r removes it with its contents")
    tally = {"removed": 0, "failures": 0}

    def count(names: int) -> None:
        tally["removed"] += names

    with _working(lambda: f"removed {counted(tally['removed'], 'name')}", as_json) as report:
        for place in places:
            try:
                volume.locate_again(place).remove_tree(count)
            except OSError as error:
                tally["failures"] += 1
                report(error)
    if as_json:
        print_json(tally)
    else:
        say(f"removed {counted(tally['removed'], 'name')}")
    if tally["failures"]:
        raise Failure(f"{counted(tally['failures'], 'path')} could not be removed")


@files.command(cls=ClusterCommand)
@_on_volume
@click.option("--uid", type=click.IntRange(0, _ID_MAX), metavar="NUMBER", help="Show this user's files and quota.")
def df(volume: Volume, uid: int | None, as_json: bool) -> None:
    """Show how full a volume is, or a user's quota in it.

    \b
    Example:  quorate files df quorate-data/client --volume photos

    Exit codes: 0 shown; 1 the cluster did not answer; 2 an option or the folder is wrong.
    """
    whole = volume.space()
    space = whole if uid is None else volume.space(uid)
    rows = {  # a quota may promise more than the volume has left
        "bytes": {"used": space.bytes_used, "free": min(space.bytes_free, whole.bytes_free), "max": space.bytes_max},
        "files": {"used": space.files_used, "free": min(space.files_free, whole.files_free), "max": space.files_max},
    }
    if as_json:
        print_json({f"{what}_{name}": count for what, row in rows.items() for name, count in row.items()})
        return
    cells = [
        ["contents", *map(decimal, rows["bytes"].values())],
        ["files", *map("{:,}".format, rows["files"].values())],
    ]
    print_table(["", "used", "free", "limit"], cells, frozenset({"used", "free", "limit"}))


def _copy(copy: Copy[P], tasks: list[Task[P]], as_json: bool) -> None:
    tally, start, stop = copy.tally, monotonic(), None

    def progress() -> str:
        done, rate = tally.files + tally.unchanged, int(copy.bytes_moved / max(monotonic() - start, 0.1))
        if copy.surveyed and not done + copy.bytes_moved:
            return f"comparing: {counted(copy.surveyed, 'path')}"
        return f"copying: {counted(done, 'file')} done, {decimal(copy.bytes_moved)}, {decimal(rate)}/s"

    with _working(progress, as_json) as report:
        try:
            copy.run(tasks, report)
        except OSError as error:
            if error.errno not in NO_ROOM:
                raise
            stop = f"{_explained(error)}, so the copy has stopped; make room, and run it again"
    if as_json:
        print_json(asdict(tally))
    else:
        directories = "1 directory" if tally.directories == 1 else f"{tally.directories:,} directories"
        others = f"{directories} and {counted(tally.links, 'link')}"
        unchanged = f"; {tally.unchanged:,} already there" if tally.unchanged else ""
        kept = f"; {tally.kept:,} kept in another version" if tally.kept else ""
        say(f"copied {counted(tally.files, 'file')} ({decimal(tally.bytes)}), {others}{unchanged}{kept}")
    if tally.dropped:
        losses = (f"{loss.replace('_', ' ')} of {counted(count, 'path')}" for loss, count in tally.dropped.items())
        remedy = "`quorate files copy` keeps them, as does `cp -a` on a mount"
        click.echo(f"not kept: {', '.join(sorted(losses))}; {remedy}", err=True)
    if tally.failures:
        raise Failure(stop or f"{counted(tally.failures, 'path')} could not be copied")


@contextmanager
def _working(progress: Callable[[], str], as_json: bool) -> Iterator[Callable[[OSError], None]]:
    """Show progress on standard error if that is a terminal. Yields a callback that prints an error."""
    if as_json or sys.stderr is None or not sys.stderr.isatty():
        yield lambda error: click.echo(_explained(error), err=True)
        return
    console = Console(stderr=True)
    with Live(console=console, get_renderable=lambda: Text(progress()), transient=True, redirect_stdout=False):
        yield lambda error: console.print(Text(_explained(error)), soft_wrap=True)


def _explained(error: OSError) -> str:
    return f"{_shown(os.fsencode(error.filename or '?'))}: {printable(error.strerror or str(error))}"


def _shown(name: bytes) -> str:
    """Decode a file name for display, with control characters escaped."""
    return printable(name.replace(b"\\", b"\\\\").decode(errors="backslashreplace"))


def _long_line(place: Remote) -> str:
    file = place.existing
    time = datetime.fromtimestamp(file.mtime // 10**9, UTC)
    target = f" -> {_shown(place.link_target())}" if place.is_link else ""
    figures = f"{file.uid:>5} {file.gid:>5} {file.size:>12} {time:%Y-%m-%d %H:%M}"
    return f"{filemode(file.mode)} {figures} {_shown(place.name)}{target}"


def _described(place: Remote) -> dict[str, object]:
    file = place.existing
    return {
        "name": place.name.decode(errors="surrogateescape"),
        "type": _TYPES.get(S_IFMT(file.mode), "other"),
        "size": file.size,
        "mode": S_IMODE(file.mode),
        "uid": file.uid,
        "gid": file.gid,
        "mtime_ns": file.mtime,
        "target": place.link_target().decode(errors="surrogateescape") if place.is_link else None,
    }
