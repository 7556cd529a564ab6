"""Start a replica from its folder, run it, and stop it."""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Coroutine, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import Any, Final

from quorate.config import ClusterConfiguration, Settings
from quorate.contract.hooks import unwrapped
from quorate.core.effects import Restart
from quorate.core.quorum import quorums_of
from quorate.core.replay import Replay
from quorate.core.sessions import connections_max
from quorate.errors import ConfigurationError, QuorateError
from quorate.folders.folder import HasLeft, ReplicaFolder
from quorate.folders.member_folders import enter, forget_left
from quorate.host import system
from quorate.host.manual import MANUAL
from quorate.messages.report import LOST_VOTES, NORMAL
from quorate.net.addresses import host_name
from quorate.net.framing import results_max
from quorate.net.links import Dialer, LinkLimits, Listener, Rate, listen
from quorate.net.tls import Credentials, credentials_of
from quorate.net.waiting import LOG_SECONDS, wait_for_address
from quorate.objects.engine.service import ObjectsService
from quorate.runtime.assembly import Assembly, Fittings, FrozenFittings
from quorate.runtime.disk.durability import let_recover
from quorate.runtime.disk.file_watch import FileWatch
from quorate.runtime.divergence.slow_call import write_slow_call
from quorate.runtime.exec_state import NOTES, hand_over
from quorate.runtime.health.disk_probe import HANGS_SECONDS
from quorate.runtime.health.first_start import warn_if_late
from quorate.runtime.interrupts import Interrupts
from quorate.runtime.leaving import leave
from quorate.runtime.lifetime import (
    STOP_SIGNALS,
    accept_stop_signals,
    defer_stop_signals,
    has_started,
    hold_folder,
    mark_started,
)
from quorate.runtime.listening import address_to_bind
from quorate.runtime.logged_service import SlowCalls
from quorate.runtime.memory import drop_state, settle_memory
from quorate.runtime.moving import keep_trying, keeps_service, probe_unconnected, tell_settings
from quorate.runtime.ports import SystemClock
from quorate.runtime.runs import record_run
from quorate.runtime.schedule import Schedule, may_be_spared
from quorate.runtime.stopping import Stopping, what_is_left
from quorate.runtime.version_fetcher import VersionFetcher

_RECOVERS: Final = "it takes part again once the others have executed its request, and a window of others after that"
_STAYS_SILENT: Final = (
    f"it stays silent. What other replicas or a backup hold can be restored ({MANUAL}/operations/trouble.md); "
    "if nothing is left, start the cluster anew, empty: `quorate init --renew` "
    "with the folder of the whole cluster, or `quorate up`"
)
_NEVER_READY: Final = (
    "if it is a member already, it recovers. Otherwise it cannot join: give its change up with "
    "`quorate member cancel`, and begin again with a new folder"
)
_LOOK_SECONDS: Final = 0.5
"""Interval between checks for a scheduled recovery."""
_ALONE_SECONDS: Final = 2.0
"""Interval between checks of whether this is the only replica whose log replay gave different results."""
_STATUS_INTERVALS: Final = 30
"""Status intervals without a STATUS after which a peer is presumed down. An idle peer sends three in that time."""
_FILES: Final = 65_536
"""The open file limit to request. Each link needs one descriptor."""
_STOP_SECONDS: Final = 2.0
"""Time allowed for flushing queued messages at shutdown."""


async def run_replica(folder: ReplicaFolder, fittings: Fittings | None = None) -> bool:
    """Run a replica until SIGTERM or SIGINT. Return True if the process must be replaced, in order to recover or
    because a call was interrupted.

    Raises HasLeft once it has been removed from the cluster. Any error that stops the replica propagates.
    """
    follows_last = NOTES not in os.environ  # else the watchdog has replaced the process because of a call
    with hold_folder(folder.path), record_run(folder.path, follows_last=follows_last), _until_signal() as end:
        if folder.has_endorsed:
            remedy = "`quorate restore BACKUP FOLDER --cluster FILE` makes it a replica of that one"
            raise ConfigurationError(f"{folder.path} has endorsed a successor of this cluster: {remedy}")
        system.allow_open_files(_FILES)
        forget_left(folder)
        # Loaded once: the files may be invalid during a reconfiguration, while the loaded certificate stays valid.
        credentials = credentials_of(folder.path, folder.key_pair, folder.configuration)
        if folder.settings.frozen_at is not None:
            fittings = FrozenFittings(folder.settings.frozen_at)
        if not folder.has_left:
            folder, must_restart = await _run_configurations(folder, fittings or Fittings(), credentials, end)
            if must_restart and not end.done():
                defer_stop_signals()
                return not Interrupts.is_stopping
        if not end.done() and await _finishes_before(end, leave(folder, credentials)):
            raise HasLeft(f"{folder.path} has left the cluster, and has destroyed its key: it can be removed")
        is_to_recover = end.result()
        if is_to_recover:
            let_recover(folder, is_clean=False)
        return is_to_recover


async def _run_configurations(
    folder: ReplicaFolder, fittings: Fittings, credentials: Credentials | None, end: asyncio.Future[bool]
) -> tuple[ReplicaFolder, bool]:
    """MEMBER-8: run the replica through successive configurations, until *end* is done or the replica is removed.
    Return its updated folder, and whether it has stopped for a restart instead (GUARD-8)."""
    assembly, is_first = Assembly(folder, fittings), True
    host = folder.listens_at[0]
    try:
        while True:
            assembly.credentials = credentials
            previous_host, host, successor = host, folder.listens_at[0], None
            # A replica that was moved to another machine does not wait. It exits, so that its folder can follow.
            if host != previous_host or await _finishes_before(end, wait_for_address(host)):
                async with fittings.around(assembly):
                    successor = await _work(assembly, end, fittings, is_first)
            if not isinstance(successor, ClusterConfiguration):
                await _stop(assembly, None if end.done() or Interrupts.is_stopping else successor)
                return folder, successor is not None
            folder, is_first = await keep_trying(partial(enter, folder, successor), assembly.telemetry, end), False
            fields = {"configuration": successor.number, "replicas": successor.replica_count}
            assembly.telemetry.say(logging.INFO, "configuration-entered", fields)
            if folder.has_left:
                return folder, False
            assembly = await _successor_of(assembly, folder, fittings, end)
    finally:
        await _close_storage(assembly)


async def _stop(assembly: Assembly, restart: Restart | None) -> None:
    """Leave behind what the next process needs, or a repair."""
    if restart is not None:
        assembly.telemetry.say(logging.WARNING, "restarting", {"why": restart.cause})
        assembly.hand_over(restart)
        return
    if assembly.found.keeper is not None and not assembly.replica.core.guard.must_restart():
        await assembly.recorder.save(assembly.telemetry)
    assembly.telemetry.say(logging.INFO, "stopped", what_is_left(assembly.replica.core))


async def _successor_of(
    ended: Assembly, folder: ReplicaFolder, fittings: Fittings, end: asyncio.Future[bool]
) -> Assembly:
    """Build the next configuration's assembly, reusing the service if possible, or else reloading its state.

    Results that clients may still fetch are always kept, because all replicas switch at once.
    """
    ended.retire()
    is_in_memory = folder.configuration.settings.durability == "memory"
    has_storage = is_in_memory or ended.found.keeper is not None
    if has_storage and keeps_service(ended.found.service, ended.folder.configuration, folder.configuration):
        assembly = await keep_trying(partial(Assembly, folder, fittings, ended), ended.telemetry, end)
        tell_settings(ended.found.service, folder.configuration.settings)  # after a tentative batch was undone
    else:
        if is_in_memory and not ended.has_lost_votes:
            hand_over(ended.replica, ended.service, [], ended.found.service)
        await _close_storage(ended)
        drop_state(ended.found.service)
        assembly = await keep_trying(partial(Assembly, folder, fittings), ended.telemetry, end)
    core = assembly.replica.core
    core.large_results.take_over(ended.replica.core.large_results, results_max(core.configuration))
    return assembly


async def _close_storage(assembly: Assembly) -> None:
    if assembly.found.keeper is not None:
        await asyncio.to_thread(assembly.found.keeper.close)
        assembly.found.keeper.detach()
    if assembly.results is not None:
        await asyncio.to_thread(assembly.results.sync)


async def _first_of(*futures: asyncio.Future[Any]) -> None:
    await asyncio.wait(futures, return_when=asyncio.FIRST_COMPLETED)


async def _finishes_before(end: asyncio.Future[bool], work: Coroutine[Any, Any, None]) -> bool:
    """Run *work*, and return whether it finished before *end*. If not, cancel it. An exception from either
    propagates."""
    task = asyncio.create_task(work)
    try:
        await _first_of(task, end)
        (end if end.done() else task).result()
        return not end.done()
    finally:
        task.cancel()


async def _work(
    assembly: Assembly, end: asyncio.Future[bool], fittings: Fittings, is_first: bool
) -> ClusterConfiguration | Restart | None:
    """Open the links and run until *end*. If the core ends first, return the next configuration or its `Restart`."""
    moved: asyncio.Future[ClusterConfiguration | Restart] = asyncio.get_running_loop().create_future()
    assembly.driver.when_moved = assembly.driver.when_restarting = moved.set_result
    listener, dialers = await _connect(assembly)
    interrupts = Interrupts(assembly.replica.core, assembly.service, assembly.attempts)
    slow_calls = SlowCalls(assembly.service, assembly.telemetry, partial(write_slow_call, assembly.folder.path))
    tasks: list[asyncio.Future[None]] = []
    try:
        _note_start(assembly, end)
        assembly.node.start()
        Stopping(assembly.replica, assembly.node, assembly.roster, end).take_signals()
        interrupts.start(assembly.environment_of_watchdog())
        slow_calls.start(interrupts.interval, interrupts.look)
        files = _watch_storage(assembly)
        tasks.append(watching := asyncio.create_task(files.run()))
        if is_first:
            _announce(assembly)
        fittings.has_started(assembly)
        if assembly.has_read_its_state:
            settle_memory()
        tasks += map(asyncio.ensure_future, _chores(assembly, end, fittings))
        await _first_of(end, moved)
        if end.done():
            end.result()  # raises if a component of the replica has failed
            assembly.driver.perform(assembly.replica.stop())
        successor = None if end.done() else moved.result()
        assembly.node.stop()
        watching.cancel()
        await files.check(with_state=successor is None)
        return successor
    finally:
        for task in tasks:
            task.cancel()
        slow_calls.stop()
        interrupts.stop()
        assembly.disk_probe.stop()
        assembly.node.stop()
        await _disconnect(listener, dialers, waits=end.done() or not moved.done())


def _chores(assembly: Assembly, end: asyncio.Future[bool], fittings: Fittings) -> Iterator[Coroutine[Any, Any, None]]:
    """Yield the replica's background tasks."""
    yield _recover_in_time(assembly, end, fittings)
    yield assembly.health.watch()
    if isinstance(service := unwrapped(assembly.found.service), ObjectsService):
        service.load_version()  # now, so that the first report is right
        if service.versions is not None:
            periods = () if assembly.found.conditions is None else assembly.found.conditions.periods
            fetcher = VersionFetcher(service, service.versions.archive, assembly.replica, assembly.telemetry, periods)
            fetcher.try_earlier_versions()
            assembly.inspector.unusable_version = lambda: fetcher.unusable
            assembly.node.take_sources, assembly.inspector.lacking_versions = fetcher.take, lambda: fetcher.lacking
            yield fetcher.run(assembly.node)
    yield _log_missing_peers(assembly)
    yield _look_up_members(assembly.folder.configuration)
    yield assembly.space_watch.run(assembly.node)
    yield probe_unconnected(assembly.identity, assembly.folder.replica_id, assembly.roster, assembly.credentials)
    yield assembly.reachability.probe_newcomers(assembly.identity, assembly.credentials, assembly.could_vote)
    if assembly.results is not None:
        yield assembly.results.keep_on_disk()
        yield _recover_if_alone(assembly, assembly.results.replay, end, fittings)


async def _log_missing_peers(assembly: Assembly) -> None:
    """Periodically log the unconnected peers, until a quorum is connected."""
    folder, quorums = assembly.folder, quorums_of(assembly.folder.configuration.replica_count)
    peers = [peer for peer in range(quorums.replica_count) if peer != folder.replica_id]
    while True:
        await asyncio.sleep(LOG_SECONDS)
        missing = [folder.configuration.name_of(peer) for peer in peers if assembly.roster.replica(peer) is None]
        if quorums.replica_count - len(missing) >= quorums.quorum:
            return
        assembly.telemetry.say(logging.INFO, "waiting-for-peers", {"missing": ", ".join(missing)})


async def _look_up_members(configuration: ClusterConfiguration) -> None:
    """Resolve and cache all members' host names, even those not dialled. A removed replica must contact them all,
    perhaps while DNS is failing."""
    await asyncio.gather(*(host_name(one.host).addresses() for one in configuration.replicas), return_exceptions=True)


async def _recover_in_time(assembly: Assembly, end: asyncio.Future[bool], fittings: Fittings) -> None:
    """Stop the replica for proactive recovery when it is due and the group can spare it."""
    configuration, replica = assembly.folder.configuration, assembly.replica
    quorums, settings = quorums_of(configuration.replica_count), configuration.settings
    if not settings.recovery_interval_ms or not quorums.faults:
        return
    wall = SystemClock().wall
    schedule = Schedule(assembly.folder.replica_id, configuration.replica_count, settings, wall())
    while not end.done():
        await asyncio.sleep(_LOOK_SECONDS)
        report = replica.report()
        is_well = report.status == NORMAL and not report.needs_state and fittings.may_recover()
        well = _who_takes_part(assembly)
        is_time = schedule.is_time(wall(), replica.core.tables.members.change is not None)
        if is_time and is_well and may_be_spared(quorums, len(well)) and not end.done():
            assembly.telemetry.say(logging.INFO, "recovers-on-schedule")
            end.set_result(True)


async def _recover_if_alone(assembly: Assembly, replay: Replay, end: asyncio.Future[bool], fittings: Fittings) -> None:
    """DISK-7: stop the replica for recovery if its replay gave different results, and its peers have executed its whole
    log.

    A busy cluster soon produces a checkpoint to fetch, but an idle one does so only for a recovery (REC-4).
    """
    quorums = quorums_of(assembly.folder.configuration.replica_count)
    while quorums.faults and assembly.replica.last_executed < replay.until:
        await asyncio.sleep(_ALONE_SECONDS)
        report = assembly.replica.report()
        if report.last_executed >= replay.differs_at or report.needs_state or not fittings.may_recover():
            continue
        last = max(replay.differs_at, replay.until - 1)  # the last checksum may be of an uncommitted batch
        ahead = {peer for peer, (executed, _) in assembly.replica.core.peer_marks.items() if executed >= last}
        if may_be_spared(quorums, len(ahead & _who_takes_part(assembly))) and not end.done():
            assembly.telemetry.say(logging.WARNING, "recovers", {"why": "only its own replay has other results"})
            end.set_result(True)


def _who_takes_part(assembly: Assembly) -> set[int]:
    """Return the peers that are in this view and not recovering."""
    core, settings = assembly.replica.core, assembly.folder.configuration.settings
    well = assembly.node.who_is_in_view(core.view, _STATUS_INTERVALS * settings.status_interval_ms * 1000)
    return well - core.tables.recoveries.under_way(core.log.low_watermark, settings)


@contextmanager
def _until_signal() -> Iterator[asyncio.Future[bool]]:
    """A future that is done with SIGTERM or SIGINT. It fails if a part of the replica fails."""
    loop = asyncio.get_running_loop()
    end: asyncio.Future[bool] = loop.create_future()

    def stop() -> None:
        if not end.done():
            end.set_result(False)

    def fail(_: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        error = context.get("exception")
        if isinstance(error, OSError) and "transport" in context:
            logging.getLogger("quorate").warning("connection-error", extra={"fields": {"error": str(error)}})
        elif not end.done():
            end.set_exception(error or QuorateError(str(context.get("message"))))

    with ExitStack() as stack:
        for number in STOP_SIGNALS:
            loop.add_signal_handler(number, stop)
            stack.callback(loop.remove_signal_handler, number)
        accept_stop_signals()
        loop.set_exception_handler(fail)
        stack.callback(loop.set_exception_handler, None)
        yield end


def _link_limits(settings: Settings) -> LinkLimits:
    connections, files = connections_max(settings.sessions_per_client), system.allow_open_files(_FILES)
    return LinkLimits(
        client_rate=Rate(settings.client_bytes_per_second, settings.client_requests_per_second),
        handshakes_max=min(4 * connections, files // 8),  # after a restart all clients connect at once
        links_per_client_max=connections,
        files_max=files * 3 // 4,
    )


async def _connect(assembly: Assembly) -> tuple[Listener, list[Dialer]]:
    """Listen, and connect to the replicas with lower ids, so that there is one link for each pair."""
    folder, identity = assembly.folder, assembly.identity
    members = folder.configuration.replicas
    limits = _link_limits(folder.configuration.settings)
    credentials = assembly.credentials
    refused = assembly.telemetry.handshake_refused
    listener = await listen(
        *await address_to_bind(folder),
        identity,
        assembly.handler,
        limits,
        credentials=credentials,
        tell=partial(refused, "listener"),
        switchboard=assembly.switchboard,
    )
    if not folder.is_member:
        listener.when_probed = assembly.reachability.on_probe
    silence = max(limits.silence_seconds, _STATUS_INTERVALS * folder.configuration.settings.status_interval_ms / 1000)
    dialers = [
        Dialer(
            identity,
            member.host,
            member.port,
            bytes.fromhex(member.public_key),
            assembly.handler,
            LinkLimits(silence_seconds=silence),
            counters=listener.counters,
            credentials=credentials,
            tell=partial(refused, f"dialer of {member.address}"),
            switchboard=assembly.switchboard,
        )
        for member in members[: folder.replica_id]
    ]
    assembly.inspector.watch(listener.counters, dict(enumerate(dialers)))
    assembly.inspector.duplicates = listener.duplicates
    return listener, dialers


async def _disconnect(listener: Listener, dialers: list[Dialer], waits: bool) -> None:
    """Close all links, and with *waits* give them time to flush. A reconfiguration does not wait, as a peer that reads
    nothing could delay it."""
    listener.close()
    for dialer in dialers:
        dialer.close()
    if not waits:
        return
    try:
        async with asyncio.timeout(_STOP_SECONDS):
            await asyncio.gather(listener.wait_closed(), *(dialer.wait_closed() for dialer in dialers))
    except TimeoutError:
        logging.getLogger("quorate").warning("links-did-not-close")


def _note_start(assembly: Assembly, end: asyncio.Future[bool]) -> None:
    """Mark the folder as started, and warn if it is new although the cluster has already run. A restored folder needs
    no warning: it has its votes from the backup, or recovers by itself."""
    path, configuration = assembly.folder.path, assembly.folder.configuration
    is_new = not (has_started(path, configuration.incarnation) or configuration.restored)
    mark_started(path, configuration.incarnation)
    assembly.node.when_greeted = assembly.replica.introduce
    if is_new and assembly.folder.is_member:
        quorums = quorums_of(configuration.replica_count)
        check = asyncio.ensure_future(warn_if_late(assembly.node.first_heard, quorums, assembly.telemetry))
        end.add_done_callback(lambda _: check.cancel())


def _watch_storage(assembly: Assembly) -> FileWatch:
    """Start the disk probe and the scrubbing of the replica's files. Return the `FileWatch` for the caller to run."""
    keeper, interval = assembly.found.keeper, assembly.folder.configuration.settings.scrub_interval_ms

    def log_damage(what: str) -> None:
        assembly.telemetry.say(logging.WARNING, "storage-damaged", {"damage": what})

    if keeper is not None:
        assembly.disk_probe.start()
        assembly.node.disk_hangs = lambda: assembly.disk_probe.disk.waiting_seconds >= HANGS_SECONDS
        keeper.when_damaged = log_damage
        keeper.look(interval / 1000)
    files = FileWatch(assembly.folder, assembly.found, log_damage)
    assembly.inspector.damaged_files = files.damaged_files
    assembly.inspector.memory = assembly.space_watch.memory
    return files


def _announce(assembly: Assembly) -> None:
    member = assembly.folder.member
    fields = {"address": str(member.address), "pid": os.getpid()}
    assembly.telemetry.say(logging.INFO, "started", fields)
    if assembly.found.damage is not None and assembly.replica.report().needs_state:
        remedy = "what differs is fetched from the other replicas; see to the disk"
        assembly.telemetry.say(logging.WARNING, "state-damaged", {"damage": assembly.found.damage, "remedy": remedy})
    if assembly.found.votes_lost is not None:
        remedy = _STAYS_SILENT if assembly.replica.report().status == LOST_VOTES else _RECOVERS
        remedy = remedy if assembly.folder.is_member else _NEVER_READY
        assembly.telemetry.say(logging.WARNING, "votes-lost", {"why": assembly.found.votes_lost, "remedy": remedy})
