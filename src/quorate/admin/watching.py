"""Waits for a change of members or settings."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

from quorate.admin.monitors import load_requester
from quorate.admin.standing import GLANCE_SECONDS, ClusterStatus, standing_of
from quorate.admin.ui import UI
from quorate.client.aio import AsyncClient
from quorate.client.changes import is_same_step, named_replicas
from quorate.config import ClusterConfiguration, Member
from quorate.errors import RequestFailed, RequestTimeout
from quorate.folders.folder import client_folder_of
from quorate.host.own_command import own_name
from quorate.messages.members import Membership
from quorate.messages.report import NORMAL
from quorate.monitor.divergence import compare_answers
from quorate.net.handshake import Hello, Identity
from quorate.net.probe import probe
from quorate.net.tls import credentials_of

WAIT_SECONDS: Final = 3600.0
LOOK_SECONDS: Final = 0.2
PROGRESS_SECONDS: Final = 5.0
"""Interval between the lines that show a newcomer's progress."""


class Options(NamedTuple):
    """Options common to all changes of members or settings."""

    directory: Path
    """The cluster's folder, or an administrator's."""
    timeout: float = 10.0
    """Seconds to wait for one answer."""
    wait: float = WAIT_SECONDS
    """Seconds to wait for the whole change."""
    ui: UI = UI()


class Watcher:
    """Waits for a reconfiguration and its new replicas, showing progress."""

    def __init__(self, options: Options, after_timeout: str = "repeat the command to continue waiting") -> None:
        self._options = options
        self._after_timeout = after_timeout
        self._key_pair, _ = load_requester(options.directory, options.ui.passphrase)
        self._said = ""
        self._progress = "the change is under way"
        self._until = time.monotonic() + options.wait

    async def await_newcomer(self, configuration: ClusterConfiguration, member: Member) -> None:
        """Wait `--timeout` seconds for a newcomer to answer: it may have been started only a moment ago."""
        until, where = time.monotonic() + self._options.timeout, member.address
        while True:
            hello = await self.greet(configuration, member)
            if hello is not None and hello.public_key.hex() == member.public_key:
                return
            if time.monotonic() >= until:
                raise RequestFailed(
                    f"nothing was changed: {member.name} does not answer at {where}. Start it "
                    "there with `quorate replica FOLDER`; it waits until it is admitted"
                )
            self.tell(f"waiting for {member.name} to answer at {where}")
            await asyncio.sleep(LOOK_SECONDS)

    async def greet(self, configuration: ClusterConfiguration, member: Member) -> Hello | None:
        """Return a replica's handshake greeting, or None. This also sends it the configuration chain if it is
        behind."""
        credentials = credentials_of(client_folder_of(self._options.directory), self._key_pair, configuration)
        return await probe(Identity(self._key_pair, configuration), member.host, member.port, credentials)

    async def watch(self, client: AsyncClient, step: Membership, since: int) -> None:
        """Follow the reconfiguration accepted at sequence number *since* until its new replicas vote."""
        before = {member.public_key for member in client.configuration.replicas}
        await self.until_begun(client, step, since)
        await self.until_all_vote(client, [one.public_key for one in step.replicas if one.public_key not in before])

    async def until_begun(self, client: AsyncClient, step: Membership, since: int) -> None:
        """Wait until the client has the configuration of *step*, accepted at sequence number *since*."""
        progress_due = time.monotonic() + PROGRESS_SECONDS
        while client.configuration.number < step.number:
            standing = await standing_of(client, GLANCE_SECONDS)
            if standing.configuration.number < step.number and standing.has_given_up(since):
                raise RequestFailed("the change was cancelled")
            if time.monotonic() >= progress_due:
                progress_due = time.monotonic() + PROGRESS_SECONDS
                for line in standing.newcomer_progress:
                    self._options.ui.tell(line)
            is_fixed = standing.change is not None and standing.change.border
            cancelling = "" if is_fixed else f", and `{own_name()} member cancel` cancels the change"
            await self._wait(_divergence(standing) or _progress(standing), cancelling)
        if not any(is_same_step(one, step) for one in client.configuration.memberships()):
            raise RequestFailed("the change was cancelled, and another one was made")

    async def until_all_vote(
        self, client: AsyncClient, newcomers: list[str], others: Sequence[str] = ()
    ) -> ClusterStatus:
        """Wait until *newcomers*, and the *others* that worked before, are voting.

        An old member may be faulty or moving to another machine, so it gets only `timeout`. A newcomer gets all of
        `wait`, as it is silent while it installs a large state.
        """
        patience = time.monotonic() + self._options.timeout
        while True:
            standing = await standing_of(client, GLANCE_SECONDS)
            rows = zip(named_replicas(standing.configuration), standing.report.replicas, strict=True)
            expected = ((one, row.status) for one, row in rows if one.public_key in (*newcomers, *others))
            late = {one: status for one, status in expected if status != NORMAL}
            is_over = time.monotonic() >= patience and not any(one.public_key in newcomers for one in late)
            if standing.report.faults_left >= 0 and (is_over or not late):
                for one, status in late.items():
                    self.tell(f"{one.name} is {status}: `{own_name()} status` says more")
                return standing
            names = ", ".join(f"{one.name} ({status})" for one, status in late.items())
            why = f"waiting for {names or 'the replicas to connect'}"
            if is_over and not late:
                why = "too few replicas work and reach each other: `status` says more"
            await self._wait(f"configuration {standing.configuration.number} has begun; {why}")

    async def _wait(self, progress: str | None, other_remedy: str = "") -> None:
        self._progress = progress or self._progress
        if time.monotonic() >= self._until:
            raise RequestTimeout(f"{self._progress}; {self._after_timeout}{other_remedy}")
        if progress is not None:
            self.tell(progress)
        await asyncio.sleep(LOOK_SECONDS)

    def confirm(self, question: str) -> bool:
        """Ask the user. Returns whether anybody was asked. The time for the change starts after the answer."""
        if was_asked := self._options.ui.confirm(question):
            self._until = time.monotonic() + self._options.wait
        return was_asked

    def tell(self, line: str) -> None:
        """Report a line, unless it repeats the last one."""
        if line != self._said:
            self._said = line
            self._options.ui.tell(line)


def _divergence(standing: ClusterStatus) -> str | None:
    """Describe a divergence, if there is one. It blocks a change, which needs a stable checkpoint."""
    if found := [one.sequence_number for one in compare_answers(standing.answers) if one.is_split]:
        return f"the replicas have diverged at sequence number {found[0]:,}: run `{own_name()} repair` first"
    return None


def _progress(standing: ClusterStatus) -> str | None:
    if (change := standing.change) is None:
        return None
    if change.border:
        return f"the present configuration ends at sequence number {change.border:,}"
    names = [member.name for member in change.membership.replicas if member.public_key in change.unready]
    why = "; ".join(standing.newcomer_obstacles) or "a newcomer's log says if it cannot"
    return f"waiting for {', '.join(names) or 'the newcomers'} to catch up ({why})"
