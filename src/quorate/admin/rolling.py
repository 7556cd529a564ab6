"""A rolling restart: one replica after the other, each only while the cluster is healthy (`monitor.rolling`)."""

from __future__ import annotations

import asyncio
import shlex
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from quorate.admin.connecting import NO_WAIT, connect
from quorate.admin.primary import move_primary
from quorate.client.aio import AsyncClient
from quorate.config import ClusterConfiguration
from quorate.core.quorum import quorums_of
from quorate.errors import ConfigurationError, PermissionDenied, RequestFailed
from quorate.folders.hosts import is_host
from quorate.monitor.health import Health, assess
from quorate.monitor.rolling import doubt, doubt_after, next_of
from quorate.monitor.survey import ask_all, survey

_FIRST_SECONDS: Final = 10.0
"""Maximum wait for the cluster to be healthy before the first restart."""
STEADY_SECONDS: Final = 1.5
"""How long the cluster must stay healthy by default, to catch a replica that exits soon after starting."""
_POLL_SECONDS: Final = 0.25
_PROGRESS_SECONDS: Final = 10.0


class RestartAborted(Exception):
    """Aborts a rolling restart. The message gives the reason."""


class MembersChanged(RestartAborted):
    """Aborts a rolling restart because the membership changed, so the remaining replica ids may be stale."""


async def present_configuration(directory: Path, timeout: float) -> ClusterConfiguration:
    """Fetch the current configuration from the replicas, since the copy in *directory* may be stale."""
    async with connect(directory, NO_WAIT) as client:
        await ask_all(client, timeout)
        return client.configuration


def check_restart(configuration: ClusterConfiguration, command: Sequence[str], chosen: Sequence[int]) -> None:
    quorums = quorums_of(configuration.replica_count)
    count = quorums.replica_count
    if count == quorums.quorum:
        raise ConfigurationError("this cluster needs all its replicas: restart them yourself, at a quiet time")
    if configuration.settings.durability == "memory" and not quorums.faults:
        raise ConfigurationError("with fewer than four replicas in memory, one that restarts never comes back")
    if max(chosen, default=0) >= count:
        raise ConfigurationError(f"--replica {max(chosen)}: the cluster has the replicas 0 to {count - 1}")
    if len({_words(command, configuration, replica_id) for replica_id in range(count)}) < count:
        raise ConfigurationError("COMMAND has to differ for each replica: write {n} where the replica's id belongs")


def _words(command: Sequence[str], configuration: ClusterConfiguration, replica_id: int) -> tuple[str, ...]:
    host, name = configuration.replicas[replica_id].host, configuration.name_of(replica_id)
    if not is_host(host) and any("{host}" in word for word in command):
        raise ConfigurationError(f"{name} has the host {host!r}, which is not a valid name or address: omit {{host}}")
    words = (word.replace("{n}", str(replica_id)) for word in command)
    return tuple(word.replace("{host}", host).replace("{name}", name) for word in words)


class RollingRestart:
    """One rolling restart. Each replica's id moves from *left* to `done` once it has restarted and caught up."""

    def __init__(
        self, command: Sequence[str], left: list[int], patience: float, timeout: float, tell: Callable[[str], None]
    ) -> None:
        self.done: list[int] = []
        self.primaries: dict[str, int | None] = dict.fromkeys(("primary_before", "primary"))
        self._command = command
        self._left = left
        self._patience = patience
        self._timeout = timeout
        self._tell = tell
        self._configuration = 0

    async def run(self, directory: Path, configuration: ClusterConfiguration, steady: float) -> None:
        """Restart the remaining replicas one at a time. Raises RestartAborted at the first problem."""
        async with connect(directory, NO_WAIT) as client:
            self._configuration = configuration.number
            report = await self._until_calm(client, lambda now, _: doubt(now), min(self._patience, _FIRST_SECONDS))
            first = self.primaries["primary_before"] = report.primary
            while self._left:
                report = await self._restart(client, next_of(report, self._left), steady)
            if first is not None and report.primary != first:
                report = await self._move_back(client, first) or report
            self.primaries["primary"] = report.primary

    async def _move_back(self, client: AsyncClient, first: int) -> Health | None:
        """Make *first* the primary again. Return None if this client may not, which does not spoil the restart."""
        remedy = f"`quorate primary DIR {first}` makes it the primary again"
        try:
            return await move_primary(client, first, self._timeout, self._tell)
        except PermissionDenied:
            self._tell(f"replica {first} leads no more; with an administrator's folder, {remedy}")
            return None
        except RequestFailed as error:
            raise RestartAborted(f"all have restarted, but {error}; {remedy}") from None

    async def _restart(self, client: AsyncClient, replica_id: int, steady: float) -> Health:
        words = _words(self._command, client.configuration, replica_id)
        self._tell(f"replica {replica_id}: {shlex.join(words)}")
        began, longest_uptime = time.monotonic(), 0.0

        def judge(report: Health, asked: float) -> str | None:
            nonlocal longest_uptime
            uptime = report.replicas[replica_id].uptime_seconds
            if uptime is not None and uptime < asked - began:
                if uptime < longest_uptime:  # a supervisor has hidden the crash
                    raise RestartAborted(f"replica {replica_id} has ended after its restart, and was started again")
                longest_uptime = uptime
            return doubt_after(report, replica_id, asked - began)

        await _execute(words, self._patience)
        report = await self._until_calm(client, judge, self._patience, steady)
        self._left.remove(replica_id)
        self.done.append(replica_id)
        self._tell(f"replica {replica_id} has caught up, after {time.monotonic() - began:.0f} seconds")
        return report

    async def _until_calm(
        self,
        client: AsyncClient,
        judge: Callable[[Health, float], str | None],
        seconds: float,
        steady: float = STEADY_SECONDS,
    ) -> Health:
        """Poll until `judge(status, time_asked)` has reported no problem for *steady* seconds."""
        told_at = time.monotonic()
        end = told_at + seconds
        calm_since: float | None = None
        while True:
            asked = time.monotonic()
            answers = await survey(client, self._timeout)
            if client.configuration.number != self._configuration:
                raise MembersChanged("the members have changed, so their ids may differ: run this command again")
            report = assess(client.configuration, answers)
            if (reason := judge(report, asked)) is not None:
                calm_since = None
                if time.monotonic() >= end:
                    raise RestartAborted(reason)
                if asked - told_at >= _PROGRESS_SECONDS:
                    told_at = asked
                    self._tell(f"waiting up to {end - asked:.0f} more seconds: {reason}")
            elif calm_since is None:
                calm_since = time.monotonic()
            elif asked - calm_since >= steady:
                return report
            await asyncio.sleep(_POLL_SECONDS)


async def _execute(words: Sequence[str], seconds: float) -> None:
    """Run the command. What it prints goes to standard error, so that the output of --json stays one document."""
    try:
        process = await asyncio.create_subprocess_exec(*words, stdout=2)
    except OSError as error:
        raise RestartAborted(f"{words[0]} cannot be run: {error.strerror}") from error
    try:
        code = await asyncio.wait_for(process.wait(), seconds)
    except TimeoutError:
        with suppress(ProcessLookupError):
            process.kill()
        await process.wait()
        raise RestartAborted(f"the command has not returned within {seconds:g} seconds, and was killed") from None
    if code != 0:
        raise RestartAborted(f"the command has failed with exit code {code}")
