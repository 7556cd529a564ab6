"""`quorate redis`: moves the data of a Redis server into a cluster, and back."""

from __future__ import annotations

import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Final

import click
import uvloop
from rich.console import Console
from rich.progress import BarColumn, Progress, TextColumn, TimeRemainingColumn

from quorate.admin.connecting import connect
from quorate.admin.monitors import load_requester
from quorate.admin.snapshots import load_snapshot
from quorate.cli.common.directory import (
    ClusterCommand,
    directory_argument,
)
from quorate.cli.common.output import print_json, say
from quorate.cli.common.passphrase import ask_passphrase, passphrase_option
from quorate.cli.redis_scripts import erasing, scripts
from quorate.client.aio import CONNECT_SECONDS
from quorate.client.request_sizes import largest_operation
from quorate.errors import ConfigurationError, QuorateError
from quorate.host.writing import put_in_place, refuse_existing
from quorate.redis.engine import RedisService
from quorate.redis.migration.comparing import Comparison, compare_all
from quorate.redis.migration.endpoint import (
    CheckpointEndpoint,
    ClusterEndpoint,
    Endpoint,
    MovingFailed,
    sizes,
    why_partial,
)
from quorate.redis.migration.fetching import CannotKeep, ignore, libraries_of
from quorate.redis.migration.file import write_file
from quorate.redis.migration.omissions import Omissions
from quorate.redis.migration.reading import OneNodeOnly, Reading, read_all
from quorate.redis.migration.server import SCHEMES, ServerEndpoint, TlsFiles, parse_url
from quorate.redis.migration.writing import write_all
from quorate.text.wording import counted, printable

_REDIS: Final = "redis"
_PATIENCE_SECONDS: Final = 60.0
_HOW_TO_SKIP: Final = "With --skip-unsupported, everything else is copied"


@click.group()
def redis() -> None:
    """Import and export Redis data, and restrict scripts and commands such as FLUSHALL.

    \b
    Example:  quorate redis import redis://localhost:6379 quorate-data
              quorate redis export dump.rdb quorate-data
    """


redis.add_command(scripts)
redis.add_command(erasing)


def _options(command: Callable[..., None]) -> Callable[..., None]:
    """Decorator that adds the options shared by `import` and `export`."""
    for option in (
        passphrase_option,
        click.option("--json", "as_json", is_flag=True, help="Print JSON."),
        click.option("--tls-key", type=click.Path(path_type=Path), help="The private key of --tls-cert."),
        click.option("--tls-cert", type=click.Path(path_type=Path), help="Client certificate for the server."),
        click.option(
            "--tls-ca", type=click.Path(path_type=Path), help="The server's certificate authority.  [the system's]"
        ),
        click.option("--skip-unsupported", "may_skip", is_flag=True, help="Skip and list unsupported data."),
        click.option("--replace", "may_replace", is_flag=True, help="Overwrite existing data of the same name."),
        directory_argument,
    ):
        command = option(command)
    return command


@redis.command("import", cls=ClusterCommand)
@click.argument("source")
@_options
@click.option(
    "--this-server-only",
    "may_be_partial",
    is_flag=True,
    help="Copy what SOURCE has, even if that is only a part of the data.",
)
def import_(
    source: str,
    directory: Path,
    may_replace: bool,
    may_skip: bool,
    may_be_partial: bool,
    as_json: bool,
    **tls: Path | None,
) -> None:
    """Copy all keys and functions from SOURCE, and compare them. The target is the cluster in DIRECTORY.

    SOURCE is an RDB file, or the address of a running server: redis://USER:PASSWORD@HOST:PORT, rediss:// for TLS. The
    password may also be in the environment, as REDISCLI_AUTH. DIRECTORY is the cluster's folder or a client's.
    Values, databases, expiry times, streams with their groups, and functions are kept.

    Redis up to 8 and Valkey up to 9 are read. Keys that cannot be kept, such as the data of modules, are
    named before anything is copied. --skip-unsupported copies all others.

    A server must be a standalone master, or its replica with a live link. Any other, such as a node of a Redis Cluster,
    needs --this-server-only.

    Stop writing to the server before you begin. If the cluster has data already, --replace is needed: keys of the same
    name are replaced, and all others stay. After an interruption, begin again with --replace.

    \b
    Example:  quorate redis import /var/lib/redis/dump.rdb
              quorate redis import redis://localhost:6379 quorate-data

    Exit codes: 0 copied, and equal; 1 SOURCE is refused, it was not finished, or something differs; 2 SOURCE, DIRECTORY
    or an option is wrong, or the cluster has data already.
    """
    _check(directory)

    async def copy(stack: AsyncExitStack, cluster: Endpoint, tracker: CopyProgress) -> Comparison:
        origin = await _server(stack, source, tls)
        path = Path(source)
        if origin is None and not path.is_file():
            raise ConfigurationError(f"{source} is neither a file nor an address such as redis://localhost:6379")
        await _refuse_partial(origin, may_be_partial)
        name = source if origin is None else origin.name
        reading = await Reading(name, origin or path, may_be_partial=may_be_partial).for_target(cluster)
        await _refuse_data(cluster, may_replace)
        if not may_skip:
            await _refuse_unsupported(reading, tracker)
        comparison = await _write_and_compare(reading, cluster, tracker, may_skip)
        await _refuse_partial(origin, may_be_partial)  # a replica's link may have broken meanwhile
        return comparison

    _run(_cluster_in(directory), copy, as_json)


@redis.command(cls=ClusterCommand)
@click.argument("target")
@_options
def export(target: str, directory: Path, may_replace: bool, may_skip: bool, as_json: bool, **tls: Path | None) -> None:
    """Copy all keys and functions to TARGET, and compare them. The source is the cluster in DIRECTORY.

    TARGET is a new RDB file, which redis-server 7.0 and later load, or the address of a running server, as `quorate
    redis import` takes it. Fields that expire need Redis 7.4, or a running Valkey 9. DIRECTORY is the cluster's folder,
    or an administrator's or an auditor's.

    All keys are of one moment: the command fetches a checkpoint that a quorum has signed, and needs the memory for it.
    If the server has data already, or if the file exists, --replace is needed. In a server, keys of the same name are
    replaced, and all others stay.

    \b
    Example:  quorate redis export dump.rdb
              quorate redis export redis://localhost:6379 quorate-data

    Exit codes: 0 copied, and equal; 1 it was not finished, or something differs; 2 TARGET, DIRECTORY or an option is
    wrong, or there is something at TARGET already.
    """
    _check(directory)
    if not target.startswith(SCHEMES):
        refuse_existing(Path(target), may_replace)

    async def copy(stack: AsyncExitStack, cluster: Endpoint, tracker: CopyProgress) -> Comparison:
        server = await _server(stack, target, tls)
        reading = Reading(cluster.name, cluster)
        if server is None:
            with put_in_place(Path(target), may_replace) as file:
                await write_file(reading, file, tracker.begin("copying"))
            return await compare_all(Reading(target, Path(target)), cluster, tracker.begin("comparing"))
        await _refuse_data(server, may_replace)
        return await _write_and_compare(await reading.for_target(server), server, tracker, may_skip)

    _run(_checkpoint_of(directory), copy, as_json)


class CopyProgress:
    """Tracks the progress of a copy, for the progress bar and the final report."""

    def __init__(self, progress: Progress) -> None:
        self._progress = progress
        self._bar = progress.add_task("asking", total=1.0)
        self.step = "asking"
        self.keys = 0
        """Number of keys processed in this step."""
        self.copied = 0
        """How many keys were written."""
        self.skipped = Omissions()

    def begin(self, step: str) -> Callable[[int, float], None]:
        """Start a step, and return its progress callback."""
        self.step, self.keys = step, 0
        self._progress.reset(self._bar, description=step)
        return self._advance

    def _advance(self, keys: int, done: float) -> None:
        self.keys += keys
        if self.step == "copying":
            self.copied = self.keys
        self._progress.update(self._bar, completed=done, description=f"{self.step}: {counted(self.keys, 'key')}")


Copy = Callable[[AsyncExitStack, Endpoint, CopyProgress], Awaitable[Comparison]]


def _check(directory: Path) -> None:
    service = load_requester(directory, ask_passphrase)[1].service
    if service != _REDIS:
        raise ConfigurationError(f"{directory} belongs to a cluster that replicates {service}, not {_REDIS}")


async def _server(stack: AsyncExitStack, address: str, tls: dict[str, Path | None]) -> ServerEndpoint | None:
    """Connect to a Redis URL, or return None if *address* is a file name."""
    if not address.startswith(SCHEMES):
        return None
    files = TlsFiles(tls["tls_ca"], tls["tls_cert"], tls["tls_key"])
    return await stack.enter_async_context(ServerEndpoint(parse_url(address), files))


async def _refuse_data(place: Endpoint, may_replace: bool) -> None:
    """Raise ConfigurationError if the target has data, unless *may_replace*."""
    if may_replace:
        return
    keys, libraries = sum((await sizes(place)).values()), len(await libraries_of(place))
    if keys or libraries:
        raise ConfigurationError(
            f"{place.name} has {counted(keys, 'key')} and {_libraries(libraries)} already. With --replace, keys "
            "and libraries of the same name are overwritten, and all others stay"
        )


async def _refuse_partial(server: Endpoint | None, may_be_partial: bool) -> None:
    """Raise MovingFailed if the source is a server that may have only a part of the data, unless *may_be_partial*."""
    if server is not None and not may_be_partial and (why := await why_partial(server)):
        raise MovingFailed(f"{server.name} {why}. To copy just what this server has, add --this-server-only")


async def _refuse_unsupported(reading: Reading, tracker: CopyProgress) -> None:
    """Scan the source before copying, and raise MovingFailed if it has unreadable or unsupported data."""
    found = Omissions()
    try:
        await read_all(reading._replace(skip=found.add), tracker.begin("checking"))
    except OneNodeOnly:
        raise
    except MovingFailed as error:
        raise MovingFailed(f"{error}. Nothing was copied; --skip-unsupported copies what can be read") from None
    if found.count:
        click.echo("\n".join(["cannot be kept:", *map(printable, found.lines())]), file=sys.stderr)
        items = counted(found.count, "item")
        raise MovingFailed(f"nothing was copied, since {items} of {reading.name} cannot be kept. {_HOW_TO_SKIP}")


async def _write_and_compare(reading: Reading, target: Endpoint, tracker: CopyProgress, may_skip: bool) -> Comparison:
    try:
        await write_all(
            reading._replace(skip=tracker.skipped.add) if may_skip else reading, target, tracker.begin("copying")
        )
    except CannotKeep as error:
        raise MovingFailed(f"{error}. {_HOW_TO_SKIP}") from None
    again = reading._replace(skip=ignore) if may_skip else reading
    comparison = await compare_all(again, target, tracker.begin("comparing"))
    comparison.libraries -= tracker.skipped.libraries
    comparison.missing_libraries = max(comparison.missing_libraries - tracker.skipped.libraries, 0)
    return comparison


def _run(cluster: AbstractAsyncContextManager[Endpoint], copy: Copy, as_json: bool) -> None:
    """Run the copy and report the outcome, even if it is incomplete."""
    began = time.monotonic()
    console = Console(stderr=True)
    columns = (TextColumn("{task.description}"), BarColumn(), TimeRemainingColumn())
    with Progress(*columns, console=console, disable=as_json or not console.is_terminal, transient=True) as progress:
        tracker = CopyProgress(progress)
        try:
            comparison = uvloop.run(_copy(cluster, copy, tracker))
        except KeyboardInterrupt:
            raise QuorateError(f"interrupted; {_how_to_go_on(tracker)}") from None
        except ConfigurationError:
            raise
        except QuorateError as error:
            raise QuorateError(f"{error}; {_how_to_go_on(tracker)}" if tracker.copied else str(error)) from error
    if as_json:
        print_json(_as_object(comparison, tracker, time.monotonic() - began))
    else:
        _print(comparison, tracker, time.monotonic() - began)
    if not comparison.is_equal:
        sys.exit(1)


async def _copy(cluster: AbstractAsyncContextManager[Endpoint], copy: Copy, tracker: CopyProgress) -> Comparison:
    async with AsyncExitStack() as stack:
        return await copy(stack, await stack.enter_async_context(cluster), tracker)


@asynccontextmanager
async def _cluster_in(directory: Path) -> AsyncIterator[Endpoint]:
    async with connect(directory, CONNECT_SECONDS) as client:
        yield ClusterEndpoint(client, largest_operation(client.configuration))


@asynccontextmanager
async def _checkpoint_of(directory: Path) -> AsyncIterator[Endpoint]:
    configuration = load_requester(directory, ask_passphrase)[1]
    service = RedisService.for_settings(configuration.settings)
    snapshot = await load_snapshot(directory, service, _PATIENCE_SECONDS)
    yield CheckpointEndpoint(snapshot, largest_operation(configuration), service, snapshot.context)


def _how_to_go_on(tracker: CopyProgress) -> str:
    if tracker.step == "comparing":
        return f"{counted(tracker.copied, 'key')} copied, and {tracker.keys:,} compared until then"
    if tracker.step != "copying":
        return "nothing was copied"
    return (
        f"at least {counted(tracker.copied, 'key')} copied until then. To copy everything, begin again with --replace"
    )


def _libraries(count: int) -> str:
    return f"{count} function {'library' if count == 1 else 'libraries'}"


def _print(comparison: Comparison, tracker: CopyProgress, seconds: float) -> None:
    libraries = f" and {_libraries(comparison.libraries)}" if comparison.libraries else ""
    say(f"{counted(tracker.copied, 'key')}{libraries} copied and compared in {seconds:.1f} seconds")
    if tracker.skipped.count:
        say("\n".join([f"{counted(tracker.skipped.count, 'item')} skipped:", *tracker.skipped.lines()]))
    if comparison.expired:
        say(f"{counted(comparison.expired, 'key')} had expired by then")
    if comparison.expired_fields:
        say(f"{counted(comparison.expired_fields, 'field')} of the copied hashes had expired by then")
    if comparison.missing_libraries:
        say(f"{_libraries(comparison.missing_libraries)} differ")
    if comparison.different:
        say(f"{counted(comparison.different, 'key')} differ. Was something written meanwhile? For example:")
        for database, key in comparison.examples:
            say(f"  database {database}: {key.decode(errors='backslashreplace')}")


def _as_object(comparison: Comparison, tracker: CopyProgress, seconds: float) -> dict[str, object]:
    return {
        "keys": tracker.copied,
        "libraries": comparison.libraries,
        "expired": comparison.expired,
        "expired_fields": comparison.expired_fields,
        "different": comparison.different,
        "missing_libraries": comparison.missing_libraries,
        "examples": [
            {"database": database, "key": key.decode(errors="backslashreplace")}
            for database, key in comparison.examples
        ],
        "skipped": tracker.skipped.count,
        "skipped_items": [
            {"database": database, "key": None if key is None else key.decode(errors="backslashreplace"), "reason": why}
            for database, key, why, _ in tracker.skipped.named
        ],
        "is_equal": comparison.is_equal,
        "seconds": seconds,
    }
