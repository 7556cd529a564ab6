"""The process supervisor of `quorate up`: starts a local cluster, reports its events, and stops it."""

from __future__ import annotations

import asyncio
import math
import os
import shlex
import time
from asyncio.subprocess import PIPE
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from textwrap import indent
from typing import Any, Final, Protocol

from quorate.admin.call_watch import DivergenceWatch, newly_stuck
from quorate.admin.connecting import NO_WAIT, connect
from quorate.admin.crashed_calls import CrashedCalls
from quorate.admin.listening import Listener
from quorate.admin.merged_output import MergedOutput
from quorate.admin.newcomers import retire
from quorate.admin.reloading import SourceWatcher, run_upgrade
from quorate.admin.standing import ClusterStatus, standing_of
from quorate.admin.start_plan import EXITED, LocalReplicas, StartPlan, plan_start
from quorate.admin.state_format import end_at_checkpoint, is_too_old, raise_old_format
from quorate.admin.ui import UI, NotConfirmed
from quorate.admin.versions import accept_losses, running_version, switch
from quorate.client.aio import AsyncClient
from quorate.client.changes import named_former_replicas, named_replicas
from quorate.config import Member
from quorate.core.quorum import Quorums, primary_of, quorums_of
from quorate.errors import QuorateError, RequestTimeout
from quorate.exit_codes import ExitCode
from quorate.folders.folder import MEMBER_FILE, ClusterFolder, identify
from quorate.host.manual import MANUAL
from quorate.host.own_command import own_name
from quorate.local.addresses import LOOPBACK, free_ports
from quorate.local.processes import Child, Children
from quorate.messages.access import STATE_FORMAT
from quorate.messages.report import CHANGING_VIEW, CONNECTED, LOST_VOTES, RECOVERING
from quorate.monitor.answers import Answer, NoAnswer
from quorate.monitor.health import Health, assess, entered_view
from quorate.monitor.survey import ask_all
from quorate.objects.engine.plan import Plan
from quorate.runtime.disk.durability import STORAGE_FOLDER
from quorate.runtime.disk.results_file import highest_noted
from quorate.runtime.lifetime import environment_for, is_running
from quorate.services.loading import source_of
from quorate.services.registry import describe, has_classes
from quorate.text.address import Address
from quorate.text.wording import printable

PROGRESS_SECONDS: Final = 10.0
"""Interval between progress messages during startup."""
STRAGGLER_SECONDS: Final = 15.0
"""Once a quorum is up, the other replicas get this many seconds to start, plus the time that the quorum took."""
REPLICA_COMMAND: Final = "replica"
LAB_COMMAND: Final = "lab-replica"
_POLL_SECONDS: Final = 0.1
_WATCH_SECONDS: Final = 0.5
_IDLE_WATCH_SECONDS: Final = 3.0
_ANSWER_SECONDS: Final = 1.0
_SWITCH_SECONDS: Final = 10.0


class Emit(Protocol):
    """Callback for the supervisor's events. `quorate up --help` lists them and their fields."""

    def __call__(self, event: str, text: str, **fields: object) -> None:
        """Report an event. *text* describes it in one or more lines."""


class Supervisor:
    """Runs the processes of one cluster. A process that exits is reported, and restarted only if a call crashed it."""

    def __init__(
        self,
        cluster: ClusterFolder,
        local: LocalReplicas,
        emit: Emit,
        ui: UI,
        listener: Listener | None,
        log_level: str,
        is_laboratory: bool = False,
        metrics: Sequence[str] = (),
        reloads: bool = False,
    ) -> None:
        """Set up the supervisor. *metrics* is empty, or has a metrics address for each replica and then the gateway."""
        self._local = local
        self._reloads = reloads
        self._emit = emit
        self._ui = ui
        self._metrics = metrics
        self._cluster = cluster
        self._service = cluster.configuration.service
        self._listener = listener
        self._log_level = log_level
        self._is_laboratory = is_laboratory
        self._children = Children()
        self._replicas: dict[str, Child] = {}
        """The started replicas, by public key because names can be reused."""
        self._newcomers: dict[Member, int] = {}
        """For each joining replica, the sequence number at which the reconfiguration that adds it was accepted."""
        self._retired_in = 0
        """Number of the last configuration for which the keys of removed replicas were destroyed."""
        self._gateway: Child | None = None
        self._end: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        self._is_starting = True
        self._primary = 0
        self._output = MergedOutput(0)
        self._replica_exited = asyncio.Event()
        self._relays: set[asyncio.Task[None]] = set()
        self._crashed_calls = CrashedCalls()
        self._restarts: dict[str, asyncio.Task[Child]] = {}

    @property
    def _quorums(self) -> Quorums:
        return quorums_of(self._cluster.configuration.replica_count)

    def _plan(self) -> StartPlan:
        """Return the start plan for the current members, treating exited ones as blocked."""
        started = {key: None if child.is_running else EXITED for key, child in self._replicas.items()}
        return plan_start(self._cluster.configuration, {**self._local, **started})

    def ask_to_stop(self) -> None:
        """Request a clean shutdown, as on Ctrl-C or SIGTERM."""
        self._finish(ExitCode.OK)

    def _finish(self, code: int) -> None:
        if not self._end.done():
            self._end.set_result(code)

    async def run(self) -> int:
        """Run until Ctrl-C, or until all replicas have ended. Returns the exit code."""
        work = asyncio.create_task(self._work())
        stuck = asyncio.create_task(self._report_stuck())  # a replay can hang before the cluster is up
        try:
            either: set[asyncio.Future[Any]] = {work, self._end}
            await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
            if work.done():
                work.result()  # the task ends only on failure
            return await self._end
        finally:
            self._finish(ExitCode.FAILED)  # if nothing else has, so that no replica is restarted from now on
            work.cancel()
            stuck.cancel()
            await asyncio.wait([work, stuck, *self._restarts.values()])
            await self._children.stop(first=self._gateway)  # the gateway needs the replicas to drain
            self._emit("stopped", "all processes have stopped")

    async def _work(self) -> None:
        async with connect(self._cluster.client(), NO_WAIT) as client:
            source = source_of(self._service)
            watcher = None if source is None else SourceWatcher(source)
            refusal = await self._start(client)
            self._is_starting = False
            examples = "".join(f"  {example}\n" for example in self._examples())
            self._emit("ready", f"\nTry:\n{examples}Ctrl-C stops everything.", directory=str(self._cluster.path))
            if refusal is not None:
                self._warn(refusal)
            tasks = [asyncio.create_task(self._pass_on_gateway())]
            if watcher is not None:
                tasks.append(asyncio.create_task(self._watch_source(client, watcher)))
            try:
                await self._watch_views(client)
            finally:
                for task in tasks:
                    task.cancel()
                await asyncio.wait(tasks)

    def _warn(self, text: str) -> None:
        self._emit("warning", f"warning: {text}")

    # ------------------------------------------------------------------------------------------- starting

    async def _start(self, client: AsyncClient) -> str | None:
        """Start all processes. Return a warning if the cluster could not switch to the classes on disk."""
        os.environ |= environment_for(self._service)  # else each replica would start twice
        plan, members = self._plan(), named_replicas(self._cluster.configuration)
        for at, (reason, remedy) in plan.blocked.items():
            name, other = members[at].name, f"or use `{own_name()} member move` or `member replace`"
            self._emit("replica-blocked", f"{name} is not started: {reason}\n  {remedy}; {other}", id=at, name=name)
        for at in plan.elsewhere:
            text = f"{members[at].name} is not started: no folder in {self._cluster.path} has its key"
            self._emit("replica-elsewhere", text, id=at, name=members[at].name)
        storage = Path(STORAGE_FOLDER, self._cluster.configuration.incarnation)
        self._output = MergedOutput(max(highest_noted(folder / storage) for folder in self._cluster.replicas()))
        for at in plan.runnable:
            await self._start_replica(members[at], f"replica {at}", self._metrics_option(at))
        await self._await_replicas(client)
        await self._leave_old_format(client)
        refusal = await self._use_present_classes(client)
        if self._listener is not None:
            await self._start_gateway(self._listener)
        if self._is_laboratory:
            await self._start_page()
        if self._metrics:
            urls = [f"http://{self._metrics[place]}" for place in (*plan.runnable, *([-1] if self._listener else []))]
            self._emit("metrics", f"/metrics, /livez and /readyz are at {', '.join(urls)}", urls=urls)
        return refusal

    async def _start_replica(self, member: Member, title: str, metrics: list[str]) -> Child:
        command = LAB_COMMAND if self._is_laboratory else REPLICA_COMMAND
        arguments = [command, str(self._cluster.path / member.name), "--log-level", self._log_level, *metrics]
        when_ended = partial(self._restart_or_report, member, metrics)
        child = await self._children.start(title, [*arguments, "--relay-output"], when_ended, output=PIPE)
        self._replicas[member.public_key] = child
        self._relays.add(relay := asyncio.create_task(self._pass_on_output(child)))
        relay.add_done_callback(self._relays.discard)
        return child

    async def _look(self, client: AsyncClient) -> ClusterStatus:
        """Poll and return the cluster's status. Start joining replicas, and stop any whose admission was cancelled."""
        standing = await standing_of(client, _ANSWER_SECONDS)
        self._cluster, change = self._cluster._replace(configuration=standing.configuration), standing.change
        members = {one.public_key: one for one in named_replicas(standing.configuration)}
        coming = [one for one in change.membership.replicas if one.public_key not in members] if change else []
        for member in (*members.values(), *coming):
            if member.public_key not in self._replicas:
                await self._start_newcomer(member)
        if change is not None:
            for member in coming:
                if member not in self._newcomers and member.public_key not in self._replicas:
                    self._emit("notice", f"{member.name} is to join, and runs elsewhere")
                self._newcomers[member] = change.since
        for member, since in list(self._newcomers.items()):
            if member.public_key in members:
                del self._newcomers[member]
            elif standing.has_given_up(since):
                del self._newcomers[member]
                self._emit("notice", f"{member.name} does not join: the change of members is cancelled")
                if (child := self._replicas.pop(member.public_key, None)) is not None:
                    child.end()
        await self._retire_former(standing)
        return standing

    async def _retire_former(self, standing: ClusterStatus) -> None:
        """MEMBER-12: destroy the keys of former replicas that were stopped before they could do so themselves."""
        if standing.configuration.number > self._retired_in and standing.report.faults_left >= 0:
            self._retired_in = standing.configuration.number
            for member in named_former_replicas(standing.configuration):
                was_started = member.public_key in self._replicas
                # On a thread, since decrypting a key is slow.
                if not was_started and await asyncio.to_thread(retire, self._cluster.path, member):
                    self._emit("notice", f"{member.name} has left the cluster: its key is destroyed")

    async def _start_newcomer(self, member: Member) -> None:
        """Start a newcomer, if its folder is here and no other process runs it."""
        folder = self._cluster.path / member.name
        is_newcomers = (folder / MEMBER_FILE).exists() and identify(folder).can_run(member)
        if not is_newcomers or is_running(folder) or self._local.get(member.public_key):
            return
        address = [str(Address(LOOPBACK, free_ports(1)[0]))] if self._metrics else []
        child = await self._start_replica(member, member.name, ["--metrics", *address] if address else [])
        text = f"{member.name} is started: pid {child.pid}" + "".join(f", http://{one}" for one in address)
        self._emit("newcomer-started", text, name=member.name, pid=child.pid)

    def _own_members(self) -> dict[int, Child]:
        """Return the processes of the members that were started here, by replica id."""
        keys = enumerate(member.public_key for member in self._cluster.configuration.replicas)
        return {at: self._replicas[key] for at, key in keys if key in self._replicas}

    def _running_members(self) -> dict[int, Child]:
        return {at: child for at, child in self._own_members().items() if child.is_running}

    def _metrics_option(self, place: int) -> list[str]:
        return ["--metrics", self._metrics[place]] if self._metrics else []

    async def _await_replicas(self, client: AsyncClient) -> None:
        """Wait for the replicas, and report each once it answers and is connected to its local peers. The wait for a
        quorum is unlimited, since a replica may have a large state to load.

        The wait for the other replicas is limited, as a reconfiguration may have given one an unreachable address.
        """
        patience = math.inf
        up: set[str] = set()
        began = said = time.monotonic()
        while True:
            standing = await self._look(client)
            names = {replica_id: self._cluster.replica(replica_id).name for replica_id in self._running_members()}
            for replica_id, name in names.items():
                answer, are_enough_up = standing.answers[replica_id], len(up) >= self._quorums.quorum
                if (
                    name not in up
                    and not isinstance(answer, NoAnswer)
                    and self._is_up(replica_id, answer, are_enough_up)
                ):
                    up.add(name)
                    self._report_up(replica_id, name, answer)
            waiting, now = {replica_id for replica_id, name in names.items() if name not in up}, time.monotonic()
            if not waiting and not self._end.done():
                if not standing.has_quorum:
                    remedy = f"start the other replicas; if they are lost, see {MANUAL}/operations/trouble.md"
                    self._emit("no-quorum", f"too few replicas answer for a quorum, so clients wait: {remedy}")
                return
            if standing.report.faults_left >= 0:
                patience = min(patience, 2 * now - began + STRAGGLER_SECONDS)
                if now >= patience:
                    self._emit(
                        "notice", f"going on with a quorum: `{own_name()} status` says which replica or link is missing"
                    )
                    return
            if now >= said + PROGRESS_SECONDS:
                said = now
                self._emit("notice", f"waiting for {self._describe_waiting(waiting)} ({now - began:.0f} s so far)")
            await asyncio.sleep(_POLL_SECONDS)

    def _report_up(self, replica_id: int, name: str, answer: Answer) -> None:
        is_primary = answer.is_primary and answer.status != CHANGING_VIEW and not answer.votes_lost
        self._primary = replica_id if is_primary else self._primary
        text = f"replica {replica_id} is up: {_role(answer)}, {answer.address}, pid {answer.pid}"
        fields = {"id": replica_id, "name": name, "address": answer.address, "pid": answer.pid}
        self._emit("replica-up", text, **fields, is_primary=is_primary)

    async def _leave_old_format(self, client: AsyncClient) -> None:
        """Raise a state format that clients refuse, or else name the command and wait until somebody has run it."""
        if client.format_check.has_passed or not is_too_old(await self._look(client)):
            return
        try:
            if await raise_old_format(client, _SWITCH_SECONDS):
                self._emit("notice", f"the state had a format that is too old to serve, and has {STATE_FORMAT} now")
        except QuorateError as error:
            command = f"{own_name()} upgrade {shlex.quote(str(self._cluster.path))}"
            self._warn(f"the state's format is too old to serve, and was not raised ({error}). Run: {command}")
            while not (standing := await self._look(client)).has_quorum or is_too_old(standing):
                await asyncio.sleep(_WATCH_SECONDS)

    async def _use_present_classes(self, client: AsyncClient) -> str | None:
        """Switch the cluster to the classes on disk, if they have changed. Returns why that failed, if it did."""
        service = client.configuration.service
        if (path := source_of(service)) is None:
            return None
        name = service if path.stem == "__init__" else f"{service}.py"

        def show(plan: Plan) -> bool:
            self._emit("notice", f"{name} has changed")
            for change in plan.changes:
                self._emit("notice", f"  {change}")
            for warning in plan.warnings:
                self._warn(warning)
            return accept_losses(plan, self._ui)

        try:
            switched = await switch(client, service, _SWITCH_SECONDS, show)
        except NotConfirmed:
            raise
        except QuorateError as error:
            answers = await ask_all(client, _ANSWER_SECONDS)
            return describe_failed_switch(assess(client.configuration, answers), error)
        if switched.is_new:
            await end_at_checkpoint(client, _SWITCH_SECONDS, self._ui)
            self._emit("notice", f"the cluster uses version {switched.version} now")
        for warning in () if switched.is_new else switched.plan.warnings:
            self._warn(warning)
        return None

    def _describe_waiting(self, waiting: set[int]) -> str:
        """Describe the replicas in *waiting*, each with the size of the stored data that it must load."""
        folders = self._cluster.replicas()
        sizes = {replica_id: _stored_bytes(folders[replica_id]) >> 20 for replica_id in sorted(waiting)}
        return ", ".join(f"replica {replica_id}, which reads {size:,} MB" for replica_id, size in sizes.items())

    def _is_up(self, replica_id: int, answer: Answer, are_enough_up: bool) -> bool:
        """Whether a replica has started and is connected to its local peers.

        Once a quorum is up, a replica in a view change counts too: if no others join that view change, it never ends.
        """
        links, own = answer.links, self._running_members()
        return (
            answer.pid == own[replica_id].pid
            and (are_enough_up or len(own) < self._quorums.replica_count or answer.status != CHANGING_VIEW)
            and all(links.get(str(other), CONNECTED) == CONNECTED for other in own)
        )

    async def _start_gateway(self, listener: Listener) -> None:
        arguments = [*self._gateway_arguments(), "--log-level", self._log_level, *self._metrics_option(-1)]
        child = await self._children.start("the gateway", arguments, self._gateway_ended, output=PIPE)
        words = await child.next_words()
        if not words:  # an open port would prove nothing, as another program may own it
            await asyncio.Event().wait()  # it is exiting; `_gateway_ended` reports that and cancels this
        text = f"the gateway is up: {listener.gateway.protocol} protocol at {listener}, pid {child.pid}"
        self._emit("gateway-up", "\n".join([text, *words.splitlines()[1:]]), address=str(listener), pid=child.pid)
        self._gateway = child

    async def _start_page(self) -> None:
        """Start the lab's web page. The cluster does not need it, so its exit is ignored."""
        arguments = ["lab", str(self._cluster.path), "--no-browser"]
        child = await self._children.start("the lab page", arguments, lambda _: None, output=PIPE)
        if line := await child.first_line():
            self._emit("notice", line.decode().rstrip())

    def _examples(self) -> Iterator[str]:
        """Yield example commands for the user to try."""
        command = own_name()
        directory, client = shlex.quote(str(self._cluster.path)), shlex.quote(str(self._cluster.client()))
        if self._listener is not None:
            gateway, host, port, _ = self._listener
            yield from gateway.examples(host, port, f"{command} invoke {client} --")
        yield from describe(self._service).examples(command, client)
        if has_classes(self._service):
            yield f"{command} objects list {directory}"
        yield f"{command} status {directory}"
        if describe(self._service).load:
            yield f"{command} bench {directory}"
        if self._is_laboratory and describe(self._service).dialect:
            meaning = "the primary contradicts itself; attack --list has more"
            yield f"{command} attack equivocate {directory}    # {meaning}"
        can_lose_one = len(self._running_members()) > self._quorums.quorum
        if can_lose_one and (primary := self._running_members().get(self._primary)) is not None:
            meaning = f"replica {self._primary}, the primary: the next one takes over in a view change"
            yield f"kill -9 {primary.pid}    # {meaning}"

    # ------------------------------------------------------------------------------------------- watching

    async def _watch_source(self, client: AsyncClient, watcher: SourceWatcher) -> None:
        """On each edit of the replicated classes, upgrade the cluster (`--reload`) or warn that it is outdated."""
        service, directory = self._service, shlex.quote(str(self._cluster.path))
        remedy = f"run `{own_name()} upgrade {directory} {service}`, or start with --reload"
        async for version in watcher.saved_versions():
            try:
                if self._reloads:
                    output, warnings = await run_upgrade(self._cluster.client(), service)
                    running = await running_version(client)
                    self._emit("reloaded", f"reloaded {service}:\n{indent(output, '  ')}", version=running)
                    if warnings:
                        self._emit("warning", warnings)
                elif version != await running_version(client):
                    self._warn(f"the running code of {service} is older than its files: {remedy}")
            except (QuorateError, OSError) as error:
                self._warn(f"{service} has changed, but was not reloaded: {error}")

    async def _report_stuck(self) -> None:
        async for text in newly_stuck(lambda: self._cluster):
            self._emit("stuck", f"PROBLEM: {printable(text)}")

    async def _pass_on_output(self, replica: Child) -> None:
        """Relay the output and logs of replicated methods."""
        assert replica.process.stdout is not None
        async for line in self._output.new_lines(replica.pid, replica.process.stdout):
            with suppress(OSError, UnicodeError):  # keep reading, or the replica would block on its pipe
                text = f"{line.call}: {line.text}"
                self._emit("output", text, call=line.call, sequence_number=line.sequence_number)

    async def _pass_on_gateway(self) -> None:
        """Relay the gateway's messages, such as instructions for remounting."""
        while self._gateway is not None and (words := await self._gateway.next_words()):
            self._emit("notice", words.removesuffix("\n"))

    async def _watch_views(self, client: AsyncClient) -> None:
        """Report when the replicas have elected a new primary, have a new configuration, or have diverged."""
        number, view = self._cluster.configuration.number, self._cluster.configuration.first_view
        trouble, divergence = "", DivergenceWatch()
        previous, is_idle = None, False
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(_IDLE_WATCH_SECONDS if is_idle else _WATCH_SECONDS):
                    await self._replica_exited.wait()
            self._replica_exited.clear()
            try:
                standing = await self._look(client)
                previous, is_idle = standing, previous is not None and standing.is_idle_since(previous)
                for one in await divergence.news(client, standing.answers):
                    text = f"PROBLEM: {printable(one.with_remedy(self._cluster.path))}"
                    self._emit("diverged", text, call=one.call, sequence_number=one.sequence_number)
            except Exception as error:  # noqa: BLE001 - the end of this process would be the end of all replicas
                if trouble != (trouble := printable(repr(error))):
                    self._emit("notice", f"the replicas continue, but could not be watched: {trouble}")
                continue
            configuration, now = standing.configuration, entered_view(standing.report)
            if configuration.number > number:
                number, view = configuration.number, configuration.first_view
                names = [folder.name for folder in self._cluster.replicas()]
                self._emit("configuration", f"configuration {number}: {', '.join(names)}", number=number, names=names)
            if now is not None and now > view:
                view, primary = now, primary_of(now, configuration.replica_count)
                self._emit("view", f"view {view}: replica {primary} is the primary", view=view, primary=primary)

    # --------------------------------------------------------------------------------------------- endings

    def _restart_or_report(self, member: Member, metrics: list[str], child: Child) -> None:
        folder, code = self._cluster.path / member.name, child.process.returncode
        if self._end.done() or not self._crashed_calls.needs_restart(folder, self._cluster.configuration, code):
            self._replica_ended(child)
            return
        self._report_exit("replica-exited", child, " in a call; it is started again, to vote on dropping that call")
        self._restarts[member.name] = asyncio.create_task(self._start_replica(member, child.name, metrics))

    def _replica_ended(self, child: Child) -> None:
        self._replica_exited.set()
        plan = self._plan()
        if child.process.returncode == ExitCode.LEFT:
            self._emit("replica-left", f"{child.name} has left", pid=child.pid)
        elif child not in self._own_members().values():
            self._report_exit("replica-exited", child, "")
        elif plan.spare < 0 and self._is_starting:
            self._give_up("replica-exited", child)
        else:
            self._report_exit("replica-exited", child, f"; {self._describe_running(plan)}")
            if plan.spare < 0 and not plan.runnable:
                self._finish(ExitCode.FAILED)

    def _describe_running(self, plan: StartPlan) -> str:
        running = f"{len(plan.runnable)} of {self._quorums.replica_count} run"
        if len(self._own_members()) < self._quorums.replica_count:
            return f"{running} here; `{own_name()} status` also shows those on other machines"
        if plan.spare >= 0:
            return f"{running}; the cluster tolerates {plan.spare} more"
        return f"{running}; it needs {self._quorums.quorum} and answers nothing until it is started anew"

    def _gateway_ended(self, child: Child) -> None:
        if self._is_starting:
            self._give_up("gateway-exited", child)
        else:
            self._report_exit("gateway-exited", child, f"; start another: {self._gateway_command()}")

    def _give_up(self, event: str, child: Child) -> None:
        self._report_exit(event, child, " while the cluster started; see its output above")
        self._finish(ExitCode.FAILED)

    def _report_exit(self, event: str, child: Child, consequence: str) -> None:
        text = f"{child.name} exited ({child.how_it_ended()}){consequence}"
        self._emit(event, text, pid=child.pid, exit_code=child.process.returncode)

    def _gateway_command(self) -> str:
        return " ".join([own_name(), *self._gateway_arguments()])

    def _gateway_arguments(self) -> list[str]:
        assert self._listener is not None
        name = self._listener.gateway.name or self._service
        return ["gateway", name, str(self._cluster.client()), "--listen", str(self._listener), *self._listener.options]


def describe_failed_switch(report: Health, error: QuorateError) -> str:
    """Describe the cluster's condition after a failed switch to the current version of its classes."""
    service = report.service
    if report.faults_left < 0:
        trouble = next(filter(None, (replica.service_trouble for replica in report.replicas)), error)
        return f"the cluster has stopped, and answers no client: {printable(str(trouble))}"
    if isinstance(error, RequestTimeout):
        return f"the cluster has not said which version of {service} it uses: `{own_name()} status` shows its health"
    return f"the cluster continues with the version of {service} that it used before: {error}"


def _stored_bytes(folder: Path) -> int:
    """The size of the files that a replica reads when it starts."""
    try:
        return sum(file.stat().st_size for file in (folder / STORAGE_FOLDER).rglob("*"))
    except OSError:
        return 0  # no files yet


def _role(answer: Answer) -> str:
    if answer.status == LOST_VOTES:
        return f"silent after losing its votes ({answer.votes_lost})"
    if answer.status == RECOVERING or answer.votes_lost:
        return f"recovering after losing its votes ({answer.votes_lost})"
    if answer.status == CHANGING_VIEW:
        return f"waiting for view {answer.view}"
    return "primary" if answer.is_primary else "backup"
