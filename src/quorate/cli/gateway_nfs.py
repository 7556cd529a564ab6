"""`quorate gateway nfs`: serves a volume of the file service to NFS clients."""

from __future__ import annotations

import asyncio
import os
import shlex
import signal
import sys
import time
from contextlib import AsyncExitStack, suppress
from copy import deepcopy
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

import click
import uvloop

from quorate.admin.connecting import NO_WAIT, connect
from quorate.admin.monitors import load_requester
from quorate.cli.common.directory import (
    ClusterCommand,
    directory_argument,
)
from quorate.cli.common.metrics import gateway_metrics, metrics_option
from quorate.cli.common.native_notice import log_if_native_is_missing
from quorate.cli.common.options import log_level_option, subdir_option
from quorate.cli.common.output import print_json, say
from quorate.cli.common.passphrase import ask_passphrase, passphrase_option
from quorate.cli.common.startup import Startup, transient_errors_as_failures, wait_option
from quorate.client.aio import CONNECT_SECONDS
from quorate.client.request_sizes import largest_operation
from quorate.config import ClusterConfiguration
from quorate.errors import ConfigurationError, RequestFailed
from quorate.files.client import AsyncFiles
from quorate.files.nfs.admission import ALL_PORTS, RESERVED_PORTS, ExportName, Handles
from quorate.files.nfs.directions import Directions
from quorate.files.nfs.local_mount import LocalMount
from quorate.files.nfs.programs import answer
from quorate.files.nfs.request import Export
from quorate.files.nfs.server import listening
from quorate.files.protocol.limits import TRANSFER_BYTES_MAX, UNIT_BYTES
from quorate.files.protocol.operations import DEFAULT_VOLUME, GetRoot
from quorate.gateways.traffic import Traffic
from quorate.local.addresses import LOOPBACK
from quorate.monitor.service_manager import notify
from quorate.runtime.telemetry import configure_logging
from quorate.services.registry import FILES, need_service
from quorate.text.address import Address

_OPERATION_BYTES_MIN: Final = 2 * UNIT_BYTES
"""Minimum operation size for NFS: it fits the smallest advertised write and the longest symbolic link."""
_WHY_ONE_MOUNT: Final = "NFS locks hold only within one mount, so programs on two would overwrite each other's data"
"""Linux cannot be told to refuse locks: without `nolock`, each one waits for a lock manager forever."""


class _Listener(NamedTuple):
    """The NFS gateway's address and output options."""

    host: str
    port: int
    source_ports: range
    as_json: bool
    is_single_mount: bool
    metrics: Address | None = None
    mount: LocalMount | None = None

    def directions(self, name: str, export: Export) -> Directions:
        """Return the mount instructions for an export name."""
        return Directions(self.host, self.port, name, bool(export.is_read_only))

    def print_json(self, **fields: str | None) -> None:
        """Print the gateway's address and *fields* as JSON."""
        print_json({"protocol": "nfs", "host": self.host, "port": self.port, "pid": os.getpid(), **fields})

    def announce(self, headline: str, name: str, export: Export) -> None:
        """Print the mount instructions in a single write, so that `quorate up` relays them whole."""
        directions = self.directions(name, export)
        mount, url = directions.mount_command(sys.platform) if self.is_single_mount else None, directions.url()
        if self.as_json:
            self.print_json(export=f"/{name}", mount=mount, url=url)
            return
        sudo = "sudo " if self.source_ports == RESERVED_PORTS else ""
        refusal = f"{_WHY_ONE_MOUNT}.\nIf there is no other, `quorate gateway nfs --single-mount` prints a command."
        mounting = f"  sudo {mount} FOLDER" if mount else refusal
        say(f"{headline}\n  {sudo}nfs-ls {shlex.quote(url)}\n{mounting}")

    def announce_next(self, name: str, export: Export) -> None:
        """Print the next single-use export name. Output errors are ignored, so that they cannot fail a mount."""
        if self.mount is None:  # else the secret would only end up in a system log
            with suppress(OSError):
                self.announce("The export's name was used. The next one:", name, export)


@click.command(cls=ClusterCommand)
@directory_argument
@click.option("--listen", default=f"{LOOPBACK}:2049", show_default=True, help="Where NFS clients connect.")
@click.option("--volume", default=DEFAULT_VOLUME.decode(), show_default=True, help="The volume to export.")
@click.option(
    "--single-mount",
    is_flag=True,
    help="Confirm that no other mount uses the files that programs lock on this one. Mounting needs it.",
)
@click.option(
    "--mount",
    "folder",
    type=Path,  # click.Path would call `stat`, which hangs on the mount of a gateway that has died
    metavar="FOLDER",
    help="Mount the volume on this empty folder, and unmount it at the end. Needs root on Linux.",
)
@subdir_option
@click.option("--read-only", is_flag=True, help="With --mount: refuse all changes through the mount.")
@click.option(
    "--any-port",
    is_flag=True,
    help="Admit clients that are not root. Then only the export's name and the file handles keep other users out.",
)
@click.option("--nonempty", is_flag=True, help="Mount even if the folder has files, which hides them.")
@wait_option
@click.option(
    "--json", "as_json", is_flag=True, help="Print the mount instructions as JSON: one document for each name."
)
@metrics_option
@log_level_option()
@passphrase_option
@transient_errors_as_failures()
def nfs(
    directory: Path,
    *,
    listen: str,
    volume: str,
    single_mount: bool,
    folder: Path | None,
    subdir: str,
    read_only: bool,
    nonempty: bool,
    any_port: bool,
    patience: float,
    as_json: bool,
    metrics: Address | None,
    log_level: str,
) -> None:
    """Serve NFS version 3 until Ctrl-C or SIGTERM.

    DIRECTORY has the gateway's credentials: a client's folder, or the cluster's. The gateway prints a URL for libnfs'
    tools, and with --single-mount a `mount` command: NFS locks hold only within one mount, unlike those of `quorate
    mount`. The export's name in both is a secret that works once; after each use the next one is printed. Mounts
    outlast a restart of the gateway. Unmount before you stop it for good. With --mount the gateway mounts and
    unmounts by itself, and prints no name.

    Only connections from ports below 1024 are admitted, which need root. NFS is not encrypted, so run a gateway on
    each machine that mounts.

    \b
    Example:  quorate gateway nfs quorate-data/client --single-mount
              quorate gateway nfs camera --volume photos --listen 127.0.0.1:2050
              sudo quorate gateway nfs camera --volume photos --single-mount --mount /mnt/photos

    Exit codes: 0 stopped by a signal; 1 --wait has run out, the mount is still in use, or another temporary error; 2
    an option or a folder is wrong, or the port is taken.
    """
    if folder is None and (read_only or subdir != "/"):
        raise click.UsageError("--read-only and --subdir need --mount.")
    if folder is not None and not single_mount:
        raise click.UsageError(f"{_WHY_ONE_MOUNT}. Add --single-mount if there is no other, or use `quorate mount`.")
    host, port = Address.parse(listen, "--listen")
    key_pair, configuration = load_requester(directory, ask_passphrase)
    _check_cluster(directory, configuration)
    configure_logging("text", log_level)
    mount = None if folder is None else LocalMount(folder, port, subdir, is_read_only=read_only, nonempty=nonempty)
    listener = _Listener(host, port, ALL_PORTS if any_port else RESERVED_PORTS, as_json, single_mount, metrics, mount)
    log_if_native_is_missing()
    # The domain is new after a restore, when inode numbers may come to stand for other files.
    handles = Handles(key_pair.derive(b"nfs handles" + configuration.domain() + os.fsencode(volume)))
    uvloop.run(_serve(listener, directory, handles, os.fsencode(volume), patience))


def _check_cluster(directory: Path, configuration: ClusterConfiguration) -> None:
    need_service(directory, configuration.service, FILES, "an NFS gateway")
    if largest_operation(configuration) < _OPERATION_BYTES_MIN:
        raise ConfigurationError(
            f"{directory} belongs to a cluster whose request_bytes_max is too small for NFS; "
            f"it needs one with {2 * _OPERATION_BYTES_MIN} or more"
        )


def _write_bytes_max(configuration: ClusterConfiguration) -> int:
    """Return the maximum NFS write size: the largest power of two that fits in a request with the call's overhead."""
    room = largest_operation(configuration) - UNIT_BYTES
    return min(1 << room.bit_length() - 1, TRANSFER_BYTES_MAX)


async def _serve(listener: _Listener, directory: Path, handles: Handles, volume: bytes, patience: float) -> None:
    """Serve until a signal arrives. Binds first, to fail early."""
    startup, host, port = Startup(patience), listener.host, listener.port
    if not await startup.wait_for_addresses(Address(host, port), listener.metrics):
        return
    async with AsyncExitStack() as stack:
        client = await stack.enter_async_context(connect(directory, NO_WAIT))
        name = ExportName(lambda name: listener.announce_next(name, export))
        export: Export = Export(AsyncFiles(client), handles, name, volume, _write_bytes_max(client.configuration))
        traffic = Traffic()
        serve = partial(answer, export) if listener.metrics is None else partial(_answer_and_count, export, traffic)
        try:
            await stack.enter_async_context(listening(serve, host, port, listener.source_ports))
        except OSError as error:
            raise ConfigurationError(
                f"--listen {Address(host, port)}: {error.strerror}; name another address"
            ) from error
        stack.enter_context(gateway_metrics(listener.metrics, client, "nfs", partial(deepcopy, traffic), [directory]))
        if not await startup.wait_for_cluster(client):
            return
        await _check_export(export, patience)
        if listener.mount is None:
            advice = "The export's name works once:"
            listener.announce(f"NFS protocol at {Address(host, port)}\n{advice}", name.current, export)
        else:
            stack.push_async_callback(listener.mount.unmount)
            if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:  # a closed terminal must not leave a mount that hangs
                asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, startup.stopped.set)
            if not await startup.unless_stopped(_mount(listener, listener.mount, export)):
                return
        notify("READY=1")
        await startup.stopped.wait()


async def _mount(listener: _Listener, mount: LocalMount, export: Export) -> None:
    await mount.mount(listener.directions(export.name.current, export))
    if listener.as_json:
        listener.print_json(folder=str(mount.folder))
    else:
        say(f"the volume {os.fsdecode(export.volume)} is mounted on {mount.folder}; Ctrl-C unmounts it")


async def _answer_and_count(export: Export, traffic: Traffic, record: bytes) -> bytes:
    began = time.perf_counter()
    try:
        return await answer(export, record)
    except RequestFailed:
        traffic.timeouts += 1
        raise
    finally:
        traffic.note(time.perf_counter() - began)


async def _check_export(export: Export, patience: float) -> None:
    """Check at startup that the volume is accessible. A timeout is ignored, since mounts wait for the cluster."""
    try:
        with suppress(TimeoutError):
            async with asyncio.timeout(min(patience, CONNECT_SECONDS)):
                await export.files.run(GetRoot(export.volume))
                await export.learn_permission()
    except OSError as error:
        reason = "this client may not use it" if isinstance(error, PermissionError) else "there is no such volume"
        raise ConfigurationError(f"--volume {os.fsdecode(export.volume)}: {reason}; name another") from error
