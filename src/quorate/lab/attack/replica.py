"""`quorate lab-replica`: one replica of a laboratory, which can be turned into a traitor while it runs."""

from __future__ import annotations

import asyncio
import logging
import os
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from random import Random

import click
import uvloop

from quorate.core.replica import Replica
from quorate.core.state import Mode
from quorate.errors import ConfigurationError
from quorate.exit_codes import ExitCode
from quorate.folders.folder import HasLeft, ReplicaFolder, load_replica
from quorate.lab.adversary.traitor import Conspiracy, Process, Tools
from quorate.lab.attack.control import Behave, Command, Cut, Isolate, Jump, LabStatus, Lie, Rejoin, Tell, Watch, obeying
from quorate.lab.attack.lossy_links import LinkFilter
from quorate.lab.attack.members import is_laboratory
from quorate.lab.attack.paths import lost_paths
from quorate.lab.attack.sampler import TracedReception
from quorate.lab.attack.turncoat import SwitchableCore
from quorate.net.links import LinkHandler
from quorate.runtime.assembly import Assembly, Fittings
from quorate.runtime.bootstrap import run_replica
from quorate.runtime.lifetime import reexec, use_common_hash_seed
from quorate.runtime.method_output import capture_method_output
from quorate.runtime.ports import SystemClock
from quorate.runtime.reception import Reception, Refusals
from quorate.runtime.telemetry import configure_logging, is_watching
from quorate.services.loading import load_service

DEFECT = 3
OWNER_CHECK_SECONDS = 0.5


class ShiftedClock(SystemClock):
    """The system clocks, with an adjustable wall clock offset."""

    offset = 0

    def wall(self) -> int:
        """Return the wall clock time plus the injected offset."""
        return max(0, super().wall() + self.offset)


class LabFittings(Fittings):
    """The lab's additions to a replica: a Byzantine wrapper, links that can be cut, and the control socket."""

    turncoat: SwitchableCore
    wire: LinkFilter

    def __init__(self, folder: ReplicaFolder) -> None:
        super().__init__()
        self.clock: ShiftedClock = ShiftedClock()
        self.tracing = True
        self._folder = folder
        self._owners: dict[Command, int] = {}
        """For each intervention of a lab page: the command that ends it, and the process id of its lab."""

    def may_recover(self) -> bool:
        """Whether the replica may start a recovery.

        It may not once it has been Byzantine, since it counts as faulty.
        """
        return not self.turncoat.has_lied

    def core_of(self, assembly: Assembly) -> SwitchableCore:
        """Wrap the core so that it can be turned Byzantine."""
        folder = self._folder = assembly.folder
        configuration = folder.configuration

        def fresh() -> Process:
            service = load_service(configuration.service)
            return Replica(folder.replica_id, configuration, service, assembly.authenticator)

        def tools(random: Random) -> Tools:
            is_eager = Behave() in self._owners
            return Tools(folder.replica_id, assembly.authenticator, configuration, random, Conspiracy(is_eager))

        before: SwitchableCore | None = getattr(self, "turncoat", None)
        self.turncoat = SwitchableCore(assembly.replica, fresh, tools, configuration.service)
        if before is not None:  # a traitor stays one in the next configuration
            self.turncoat.has_lied = before.has_lied
            if before.lies:
                self.turncoat.lie(before.lies, configuration.number)
        self.turncoat.is_watched = is_watching()
        return self.turncoat

    def reception_of(self, assembly: Assembly, refusals: Refusals) -> Reception:
        """Return the usual frame authentication, extended to record refused frames for the lab page."""
        return TracedReception(assembly.authenticator, refusals, self.turncoat.sampler)

    def handler_of(self, assembly: Assembly) -> LinkHandler:
        """Wrap the node's link handler in a filter that can drop frames."""
        self.wire = LinkFilter(super().handler_of(assembly))
        return self.wire

    @asynccontextmanager
    async def around(self, assembly: Assembly) -> AsyncIterator[None]:
        """Serve the control socket while the replica runs."""
        async with obeying(self._folder.path, self.obey):
            checking = asyncio.create_task(self._end_orphaned_interventions())
            try:
                yield
            finally:
                checking.cancel()

    async def _end_orphaned_interventions(self) -> None:
        while True:
            await asyncio.sleep(OWNER_CHECK_SECONDS)
            for ending, owner in list(self._owners.items()):
                try:
                    os.kill(owner, 0)
                except ProcessLookupError:
                    self.obey(ending)
                except PermissionError:
                    pass  # the lab runs, as another user

    def obey(self, command: Command) -> LabStatus:
        """Carry out a command."""
        self._owners.pop(Behave() if isinstance(command, Lie) else command, None)
        match command:
            case Lie(strategies, seed, owner):
                if owner is not None:
                    self._owners[Behave()] = owner
                self.turncoat.lie(strategies, seed)
            case Behave():
                self.turncoat.behave()
            case Jump(offset):
                self.clock.offset = offset
            case Cut(deaf_to):
                self.wire.deaf_to = deaf_to
            case Isolate(replica, owner):
                self._owners[Rejoin(replica)] = owner
                self.wire.deaf_to |= self._senders_lost_with({replica})
            case Rejoin(replica):
                isolated = {ending.replica for ending in self._owners if isinstance(ending, Rejoin)}
                self.wire.deaf_to -= self._senders_lost_with({replica}) - self._senders_lost_with(isolated)
            case Tell() | Watch():
                pass
        return self._told(command)

    def _senders_lost_with(self, isolated: set[int]) -> set[int]:
        lost = lost_paths("cut", isolated, self._folder.configuration.replica_count)
        return {sender for sender, receiver in lost if receiver == self._folder.replica_id}

    def _told(self, command: Command) -> LabStatus:
        turncoat = self.turncoat
        until, seen = 0, tuple[bytes, ...]()
        view, wanted_view, executed = None, None, 0
        if isinstance(command, Watch):
            until, seen = turncoat.sampler.tell(command.after, command.stride, command.watcher)
            report = turncoat.report()
            view, executed = report.view if report.status == Mode.NORMAL.value else None, report.last_executed
            wanted_view = report.view if report.status == Mode.VIEW_CHANGE.value else None
        return LabStatus(
            replica_id=self._folder.replica_id,
            pid=os.getpid(),
            lies=turncoat.lies,
            has_lied=turncoat.has_lied,
            failure=turncoat.failure,
            deaf_to=self.wire.deaf_to,
            clock_offset=self.clock.offset,
            refusals=turncoat.refusals(),
            events=turncoat.events() if isinstance(command, Tell) and command.record else (),
            wanted_view=wanted_view,
            seen=seen,
            seen_until=until,
            operations=turncoat.sampler.operations,
            view=view,
            executed=executed,
        )


@click.command(hidden=True)
@click.argument("folder", type=click.Path(path_type=Path))
@click.option(
    "--log-level",
    type=click.Choice(["debug", "info", "warning", "error"]),
    default="info",
    show_default=True,
    help="What is logged on standard error.",
)
@click.option("--relay-output", is_flag=True, hidden=True, help="Pass the output of methods to `quorate up`.")
def lab_replica(folder: Path, log_level: str, relay_output: bool) -> None:
    """Run the replica of FOLDER, of a cluster that was made as a laboratory, until SIGTERM or Ctrl-C.

    It does what `quorate replica` does until `quorate attack` turns it. `quorate up --lab` starts these.

    \b
    Example:  quorate lab-replica quorate-lab/replica-0

    Exit codes: 0 stopped by a signal; 2 the folder is wrong or of no laboratory, its replica runs already, or its
    port is taken; 3 stopped because of a defect; 4 it was removed or replaced.
    """
    configure_logging("text", log_level)
    loaded = load_replica(folder)
    if not is_laboratory(folder.absolute().parent):
        raise ConfigurationError(f"{folder} is of no laboratory: run `quorate replica {folder}`")
    use_common_hash_seed(loaded.configuration.service)
    capture_method_output(loaded, is_relayed=relay_output)
    try:
        if uvloop.run(run_replica(loaded, LabFittings(loaded))):
            reexec()
    except HasLeft:
        sys.exit(ExitCode.LEFT)
    except ConfigurationError:
        raise
    except Exception as error:  # a defect of any part ends here, and the process with it
        fields = {"replica": loaded.replica_id, "error": f"{type(error).__name__}: {error}"}
        logging.getLogger("quorate").critical("replica-stopped-by-defect", exc_info=error, extra={"fields": fields})
        sys.exit(DEFECT)
