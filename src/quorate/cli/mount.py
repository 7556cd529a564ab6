"""`quorate mount`: a volume of the file service as a folder of this machine."""

from __future__ import annotations

import asyncio
import math
import os
import signal
import time
from collections.abc import Callable, Coroutine
from contextlib import nullcontext, suppress
from pathlib import Path
from typing import Final

import click
import uvloop

from quorate.admin.connecting import NO_WAIT, connect
from quorate.admin.monitors import load_requester
from quorate.cli.common.background import daemon
from quorate.cli.common.directory import (
    ClusterCommand,
    directory_argument,
)
from quorate.cli.common.native_notice import log_if_native_is_missing
from quorate.cli.common.options import log_level_option, subdir_option
from quorate.cli.common.output import print_json, say
from quorate.cli.common.passphrase import ask_passphrase, passphrase_option
from quorate.cli.common.startup import transient_errors_as_failures, wait_for_cluster, wait_option
from quorate.errors import RequestTimeout
from quorate.files.fuse import device
from quorate.files.fuse.mount import Wanted, open_volume, serve
from quorate.files.protocol.limits import LEASE_SECONDS_MAX
from quorate.files.protocol.operations import DEFAULT_VOLUME
from quorate.host import system
from quorate.monitor.service_manager import notify
from quorate.runtime.telemetry import configure_logging
from quorate.services.registry import FILES, need_service

_ANSWER_SECONDS: Final = 30
_SAME_SIGNAL_SECONDS: Final = 1
"""Signals within this interval count as one: `sudo` and `timeout` forward signals that the mount already got."""


@click.command(cls=ClusterCommand)
@directory_argument
@click.argument("folder", type=click.Path(path_type=Path))
@click.option("--volume", default=DEFAULT_VOLUME.decode(), show_default=True, help="The volume to mount.")
@subdir_option
@click.option("--read-only", is_flag=True, help="Refuse all changes through this mount.")
@click.option("--noexec", is_flag=True, help="Refuse to run programs from this mount.")
@click.option("--source", metavar="NAME", help="The name shown by `df` and `mount`. [default: quorate:VOLUME]")
@click.option(
    "--allow-other",
    is_flag=True,
    help="Admit all users of this machine, subject to file modes. Non-root users need user_allow_other in "
    "/etc/fuse.conf for this.",
)
@click.option(
    "--lease",
    default=30,
    show_default=True,
    type=click.IntRange(1, LEASE_SECONDS_MAX),
    help="Seconds after which a mount that is dead or cut off loses its locks.",
)
@click.option("--nonempty", is_flag=True, help="Mount even if the folder has files, which hides them.")
@wait_option
@click.option("--background", is_flag=True, help="Return once the folder is mounted, and log to syslog from then on.")
@click.option("--log-file", type=click.Path(path_type=Path), help="With --background: append the log to this file.")
@click.option("--quiet", is_flag=True, help="Do not say that the folder is mounted.")
@click.option("--json", "as_json", is_flag=True, help="Describe the mount as JSON, once the folder can be used.")
@log_level_option()
@passphrase_option
@transient_errors_as_failures()
def mount(
    directory: Path,
    folder: Path,
    *,
    volume: str,
    subdir: str,
    read_only: bool,
    nonempty: bool,
    noexec: bool,
    source: str | None,
    allow_other: bool,
    lease: int,
    patience: float,
    background: bool,
    log_file: Path | None,
    quiet: bool,
    as_json: bool,
    log_level: str,
) -> None:
    """Mount the cluster's files on FOLDER, with FUSE, until Ctrl-C, SIGTERM or `umount`.

    DIRECTORY is the folder of a cluster of the service `files`, or a client's. FOLDER has to be empty, and is made if
    it is missing. Users other than root need fusermount3, from the package fuse3.

    `fsync` and `close` return once the cluster has committed the file. Locks and appends work across mounts. Without a
    quorum, programs wait.

    \b
    Example:  quorate up --service files
              quorate mount quorate-data/client ~/shared

    Exit codes: 0 unmounted, or mounted with --background; 1 the cluster could not be reached in time, or has not
    confirmed the last writes; 2 an option or a folder is wrong, or this user cannot mount.
    """
    if log_file and not background:
        raise click.UsageError("--log-file needs --background.")
    configure_logging("text", log_level)
    log_if_native_is_missing()
    _, configuration = load_requester(directory, ask_passphrase)
    need_service(directory, configuration.service, FILES, "a mount")
    source = source or f"quorate:{volume}/{subdir.strip('/')}".rstrip("/")
    options = device.Options(source, allow_other, read_only, noexec)
    wanted = Wanted(device.prepare(folder, nonempty=nonempty), volume, options, lease, subdir)
    with daemon(log_file) if background else nullcontext() as detach:

        def on_mounted(actual: device.Options) -> None:
            if as_json or not quiet:
                _announce(wanted, actual, as_json, "`umount`" if background else "Ctrl-C")
            notify("READY=1")
            if detach:
                detach()

        # Otherwise the buffers of each large write go back to the system, and the next one pays for fresh pages.
        system.trim_heap(trim_threshold=32 << 20, mmap_threshold=8 << 20)
        uvloop.run(_until_signal(_mount(directory.absolute(), wanted, patience, on_mounted)))


async def _until_signal(work: Coroutine[None, None, None]) -> None:
    """Run *work* until a signal cancels it. The first signal unmounts, and a later one stops waiting for the
    cluster."""
    mounting, last = asyncio.create_task(work), -math.inf

    def cancel() -> None:
        nonlocal last
        if time.monotonic() > last + _SAME_SIGNAL_SECONDS:
            last = time.monotonic()
            mounting.cancel()

    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        if number != signal.SIGHUP or signal.getsignal(number) != signal.SIG_IGN:  # as under nohup
            asyncio.get_running_loop().add_signal_handler(number, cancel)
    with suppress(asyncio.CancelledError):
        await mounting


async def _mount(
    directory: Path, wanted: Wanted, patience: float, on_mounted: Callable[[device.Options], None]
) -> None:
    async with connect(directory, NO_WAIT) as client:
        await wait_for_cluster(client, patience)
        seconds = max(patience, _ANSWER_SECONDS)
        try:
            volume = await asyncio.wait_for(open_volume(client, wanted), seconds)
        except TimeoutError:
            raise RequestTimeout(f"no answer within {seconds:g} seconds; `quorate status` says why") from None
        await serve(volume, wanted, on_mounted)


def _announce(wanted: Wanted, options: device.Options, as_json: bool, way_to_end: str) -> None:
    if as_json:
        place = {"folder": str(wanted.folder), "volume": wanted.volume, "subdir": wanted.subdir}
        print_json({**place, "read_only": options.is_read_only, "pid": os.getpid()})
        return
    why = "" if wanted.options.is_read_only else " as this client is"
    how = f", read-only{why}" if options.is_read_only else ""
    part = f"{wanted.subdir} of " if wanted.subdir.strip("/") else ""
    say(f"{part}the volume {wanted.volume} is mounted on {wanted.folder}{how}; {way_to_end} unmounts it")
