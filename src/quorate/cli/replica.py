"""`quorate replica`: run one replica."""

from __future__ import annotations

import logging
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import NoReturn

import click
import uvloop

from quorate import native
from quorate.cli.common.directory import FolderCommand
from quorate.cli.common.metrics import idle_metrics, metrics_option, replica_metrics
from quorate.cli.common.native_notice import log_if_native_is_missing
from quorate.cli.common.options import log_level_option
from quorate.cli.common.passphrase import ask_passphrase_of_replica, passphrase_option
from quorate.cli.common.startup import Startup, transient_errors_as_failures
from quorate.errors import ConfigurationError, UnknownStateFormat
from quorate.exit_codes import ExitCode
from quorate.folders.folder import HasLeft, ReplicaFolder, load_replica
from quorate.host.system import spare_address_space
from quorate.messages.report import Disk, Report
from quorate.monitor.pulse import Pulse
from quorate.monitor.service_manager import keep_informed, notify, notify_left
from quorate.runtime.assembly import Assembly, Fittings
from quorate.runtime.bootstrap import run_replica
from quorate.runtime.crashes import (
    REPORTED_FILE,
    first_failure,
    is_bus_error,
    is_panic,
    reexec_in_python,
    take_crash,
    was_in_method,
    watch_for_crashes,
    watch_for_failures,
)
from quorate.runtime.lifetime import accept_stop_signals, reexec, use_common_hash_seed
from quorate.runtime.method_output import capture_method_output
from quorate.runtime.runs import was_out_of_memory
from quorate.runtime.telemetry import LogFormat, configure_logging
from quorate.text.address import Address
from quorate.text.wording import printable


@click.command(cls=FolderCommand)
@click.argument("folder", type=click.Path(path_type=Path))
@click.option(
    "--log-format",
    type=click.Choice(["text", "json"]),
    default="text",
    show_default=True,
    help="Format of the log on standard error: key=value or JSON lines.",
)
@log_level_option("Log level; debug logs every step of the protocol.", default="info")
@metrics_option
@click.option(
    "--idle-after-leaving",
    is_flag=True,
    help="Once removed or replaced, stay live and ready until stopped. For service managers and containers.",
)
@click.option("--relay-output", is_flag=True, hidden=True, help="Pass the output of methods to `quorate up`.")
@passphrase_option
@transient_errors_as_failures()
def replica(
    folder: Path,
    log_format: LogFormat,
    log_level: str,
    metrics: Address | None,
    idle_after_leaving: bool,
    relay_output: bool,
) -> None:
    """Run the replica of FOLDER until SIGTERM or Ctrl-C.

    After a restart the replica continues from FOLDER/storage. If the storage is missing or damaged, or the cluster's
    durability is memory, the replica recovers from the others before it votes again.

    If its host name does not resolve, or this machine lacks its address, it waits and logs why.

    \b
    Example:  quorate replica quorate-data/replica-0 --log-format json --metrics 127.0.0.1:9710

    Exit codes: 0 stopped by a signal; 1 it cannot start now, for example on a full disk; 2 the folder is wrong, its
    replica runs already, its port is taken, or this version of Quorate is older than the cluster's state; 3 stopped
    because of a defect or because its storage failed; 4 it was removed or replaced, and has destroyed its key.
    """
    spare_address_space()  # before the first thread
    configure_logging(log_format, log_level)
    try:
        _run(folder, metrics, relay_output)
    except HasLeft as left:
        click.echo(printable(str(left)), err=True)
        if idle_after_leaving:
            uvloop.run(_idle(metrics))
        sys.exit(ExitCode.LEFT)


async def _idle(metrics: Address | None) -> None:
    startup = Startup()
    accept_stop_signals()
    async with idle_metrics(metrics):
        notify_left()
        await startup.stopped.wait()


async def _serve(folder: ReplicaFolder, metrics: Address | None, fittings: _Watched) -> bool:
    """Run the replica and serve its metrics. Return whether the process should restart itself."""
    startup = Startup()
    async with replica_metrics(metrics, folder, fittings.pulse, fittings.disk):
        return not startup.stopped.is_set() and await run_replica(folder, fittings)


def _run(folder: Path, metrics: Address | None, relay_output: bool) -> None:
    loaded = load_replica(folder, ask_passphrase_of_replica)
    use_common_hash_seed(loaded.configuration.service)
    capture_method_output(loaded, is_relayed=relay_output)
    log_if_native_is_missing()
    if native.is_used:
        if (crash := take_crash(loaded.path)) is not None:
            _handle_crash(loaded, crash)
        watch_for_crashes(loaded.path)
    fittings = _Watched()
    keep_informed(fittings.pulse, _describe)
    try:
        if uvloop.run(_serve(loaded, metrics, fittings)):
            reexec()
    except ConfigurationError:
        raise
    except UnknownStateFormat as error:  # nothing is broken: this program is older than its cluster
        raise ConfigurationError(f"replica {loaded.replica_id} cannot take part: {error}") from error
    except BaseException as error:  # a defect of any part ends here
        if not (isinstance(error, Exception) or is_panic(error)):
            raise
        # Python alone needs even more memory. But without a disk, only `exec` saves the state.
        if isinstance(error, MemoryError) and loaded.configuration.settings.durability != "memory":
            _log_lack_of_memory(loaded.replica_id, "MemoryError")
            sys.exit(ExitCode.DEFECT)
        if native.is_used:
            crash = first_failure(error)
            fittings.hand_over()
            _leave_compiled_parts(loaded.replica_id, crash, error)
        fields = {"replica": loaded.replica_id, "error": f"{type(error).__name__}: {error}"}
        logging.getLogger("quorate").critical("replica-stopped-by-defect", exc_info=error, extra={"fields": fields})
        sys.exit(ExitCode.DEFECT)


def _handle_crash(loaded: ReplicaFolder, crash: str) -> None:
    """Log why the last process crashed. If the native extension may be the cause, continue without it."""
    if is_bus_error(crash):
        remedy = "check the disk; if it happens again, run `quorate recover FOLDER --clean`"
        fields = {"replica": loaded.replica_id, "crash": crash, "remedy": remedy}
        logging.getLogger("quorate").error("mapped-file-failed", extra={"fields": fields})
    elif was_in_method(loaded.path):
        remedy = f"correct the method; the traceback is in {loaded.path / REPORTED_FILE}"
        fields = {"replica": loaded.replica_id, "crash": crash, "remedy": remedy}
        logging.getLogger("quorate").error("method-crashed", extra={"fields": fields})
    elif was_out_of_memory(loaded.path):
        _log_lack_of_memory(loaded.replica_id, crash)
    else:
        _leave_compiled_parts(loaded.replica_id, crash)


def _describe(report: Report) -> str:
    """Return the replica's status line for `systemctl status`."""
    if report.not_ready is not None:
        return f"not ready: {report.not_ready}"
    role = "primary" if report.is_primary else "backup"
    return f"{role} in view {report.view}, at sequence number {report.last_executed}"


class _Watched(Fittings):
    """Runtime hooks of a production replica: health reporting, and fallback to Python if the native extension fails."""

    def __init__(self) -> None:
        super().__init__()
        self._assembly: Assembly | None = None
        self.pulse: Pulse[Report] = Pulse()

    @property
    def are_ordinary(self) -> bool:
        return True

    @asynccontextmanager
    async def around(self, assembly: Assembly) -> AsyncIterator[None]:
        self._assembly = assembly
        watch_for_failures()
        yield

    def has_started(self, assembly: Assembly) -> None:
        self.pulse.start(assembly.inspector.report)
        notify("READY=1")

    def disk(self) -> Disk:
        """Return the replica's disk status. Thread-safe."""
        return Disk() if self._assembly is None else self._assembly.disk()

    def hand_over(self) -> None:
        """Pass an in-memory replica's votes and state to the next process."""
        if self._assembly is not None:
            self._assembly.hand_over()


def _log_lack_of_memory(replica_id: int, crash: str) -> None:
    fields = {"replica": replica_id, "crash": crash, "remedy": "add memory"}
    logging.getLogger("quorate").error("out-of-memory", extra={"fields": fields})


def _leave_compiled_parts(replica_id: int, crash: str, error: BaseException | None = None) -> NoReturn:
    """Log the crash, and restart without the native extension."""
    fields = {"replica": replica_id, "crash": crash, "remedy": "it continues in Python, slower; please report this"}
    logging.getLogger("quorate").error("compiled-parts-crashed", exc_info=error, extra={"fields": fields})
    reexec_in_python(crash)
