"""Carries out a change of members or settings, step by step."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable

from quorate.admin.connecting import connect
from quorate.admin.pending_changes import PendingChange, PendingChangeFile
from quorate.admin.refusals import another_change, refuse_harm, refuse_old_format
from quorate.admin.standing import (
    GLANCE_SECONDS,
    AcceptedChange,
    ClusterStatus,
    describe,
    describe_group,
    in_time,
    standing_of,
)
from quorate.admin.version_pin import pin_version
from quorate.admin.watching import LOOK_SECONDS, Options, Watcher
from quorate.auth.keyfile import is_encrypted
from quorate.client.aio import AsyncClient
from quorate.client.changes import DesiredChange, all_steps, is_same_step, replica_named
from quorate.config import ClusterConfiguration, Member
from quorate.errors import AwaitsApproval, ConfigurationError, PermissionDenied, RequestFailed
from quorate.folders.folder import KEY_FILE, client_folder_of, identify
from quorate.host.own_command import own_name
from quorate.messages.access import ChangeMembers, decode_operation
from quorate.messages.members import Membership, decode_members
from quorate.text.wording import printable


class Change:
    """One run of a reconfiguration command. Its progress is saved under its arguments, *command*, for a rerun."""

    def __init__(self, options: Options, command: list[str]) -> None:
        self._options = options
        self._file = PendingChangeFile(options.directory, command)
        self._watcher = Watcher(options)
        self.leavers: tuple[str, ...] = ()
        """Ids or names of the replicas to remove, as given to the command."""
        self.starts_newcomers = False
        """Whether new replicas start after the change is accepted. If not, they must already be running."""
        self.when_left: Callable[[Member], object] = lambda member: None

    async def run(self, make_wish: Callable[[ClusterStatus], DesiredChange]) -> ClusterConfiguration:
        """Resume this command's saved change, or carry out the one from *make_wish*. Return the new configuration."""
        key_file = client_folder_of(self._options.directory) / KEY_FILE
        passphrase = self._options.ui.passphrase(key_file) if is_encrypted(key_file) else None
        async with connect(self._options.directory, self._options.timeout, passphrase=passphrase) as client:
            standing = await until_executing(client, self._options.timeout)
            refuse_old_format(standing)
            pending = await self._resumed(client, standing) or self._begun(standing.configuration, make_wish(standing))
            self._file.save(pending)  # if the user declines, the next run reuses the newcomers' folders
            await self._take_steps(client, await self._announce(client, standing, pending.wish), pending)
            for member in pending.leaving.values():  # nobody else would tell a lagging replica that it has left
                await self._watcher.greet(client.configuration, member)
                self.when_left(member)
        self._file.remove()
        return client.configuration

    def _begun(self, configuration: ClusterConfiguration, wish: DesiredChange) -> PendingChange:
        named = ((word, replica_named(configuration, word)) for word in self.leavers)
        leaving = {word: one for word, one in named if one is not None and one.public_key in wish.leaving}
        return PendingChange(wish, configuration.identity(), leaving)

    async def _resumed(self, client: AsyncClient, standing: ClusterStatus) -> PendingChange | None:
        """Return the change saved by an earlier run of this command, or None if this run starts a new one."""
        if (pending := self._file.load()) is None:
            return None
        configuration = standing.configuration
        if pending.wished_in == configuration.identity():
            return pending if await self._is_still_open(client, standing, pending) else None
        if not (made := pending.last_made(configuration)):  # superseded by another change or a restore
            self._file.remove()
            if pending.means_the_same(configuration):
                return None
            raise _other_meaning(pending)
        if any(one.public_key in pending.wish.leaving for one in configuration.replicas):
            self._watcher.tell("going on with the change that an earlier run of this command began")
        elif pending.proposal:  # the earlier run was not interrupted
            return None
        elif made == configuration.number:
            self._watcher.tell(
                "an interrupted run of this command has made its change: to make a new change, repeat the command"
            )
        else:  # other changes have followed, so the operator may mean a new one
            for member in pending.leaving.values():
                self.when_left(member)
            self._file.remove()
            raise RequestFailed(
                "nothing was changed: an earlier run made this change; to make a new change, repeat the command"
            )
        return pending

    async def _is_still_open(self, client: AsyncClient, standing: ClusterStatus, pending: PendingChange) -> bool:
        """Whether a saved change, none of whose steps has taken effect, can be resumed.

        It cannot if it was cancelled, or if its proposal or a new replica's folder is gone.
        """
        if standing.change is not None:  # this command's change, or one to wait for
            return True
        if pending.accepted_at:
            return not standing.has_given_up(pending.accepted_at)
        if pending.proposal:
            listed = await in_time(client.access.proposals(), self._options.timeout)
            if all(one.number != pending.proposal for one in listed.rows):
                return False
        folders = {one: self._options.directory / one.name for one in pending.wish.joining if self.starts_newcomers}
        return all(identify(folder).can_run(one) for one, folder in folders.items())

    async def _take_steps(self, client: AsyncClient, standing: ClusterStatus, pending: PendingChange) -> None:
        """Submit the remaining reconfiguration steps, and wait until the new configuration's replicas are voting."""
        wish, newcomers = pending.wish, [one.public_key for one in pending.wish.joining]
        while steps := _steps_of(standing, wish):
            await self._take(client, steps[0], standing.change, pending)
            standing = await self._watcher.until_all_vote(client, newcomers, standing.working)
            if len(steps) == 1:  # planning again could undo what another administrator has changed meanwhile
                return
            standing = await self._until_harmless(client, standing, wish)
        await self._watcher.until_all_vote(client, newcomers)

    async def _until_harmless(self, client: AsyncClient, standing: ClusterStatus, wish: DesiredChange) -> ClusterStatus:
        """Poll until the remaining steps are safe, and return that status. New links get `--timeout` seconds."""
        patience = time.monotonic() + self._options.timeout
        while True:
            try:
                await self._checked_steps(standing, wish)
            except ConfigurationError:
                if time.monotonic() >= patience:
                    raise
            else:
                return standing
            await asyncio.sleep(LOOK_SECONDS)
            standing = await standing_of(client, GLANCE_SECONDS)

    async def _announce(self, client: AsyncClient, standing: ClusterStatus, wish: DesiredChange) -> ClusterStatus:
        """Describe the change and ask for confirmation. Return the cluster's status, polled again after a prompt."""
        if not (steps := await self._checked_steps(standing, wish)):
            return standing
        for line in describe(standing.configuration, standing.settings, steps[-1]):
            self._watcher.tell(line)
        in_steps = f", in {len(steps)} steps" if len(steps) > 1 else ""
        self._watcher.tell(f"afterwards{in_steps}: {describe_group(len(steps[-1].replicas))}")
        if standing.change is not None or not self._watcher.confirm("Go on?"):
            return standing
        later = await until_executing(client, self._options.timeout)
        if later.configuration.number != standing.configuration.number:
            raise RequestFailed(f"nothing was changed: another change came first; `{own_name()} member list` shows it")
        await self._checked_steps(later, wish)
        return later

    async def _checked_steps(self, standing: ClusterStatus, wish: DesiredChange) -> list[Membership]:
        """Plan the remaining steps. Raises an error if one is unsafe, or a newcomer does not answer."""
        steps = _steps_of(standing, wish)
        for step in steps if standing.change is None else ():
            await refuse_harm(standing, step)
        for member in wish.joining if steps and not self.starts_newcomers else ():
            if member not in standing.configuration.replicas:
                await self._watcher.await_newcomer(standing.configuration, member)
        return steps

    async def _take(
        self, client: AsyncClient, step: Membership, under_way: AcceptedChange | None, pending: PendingChange
    ) -> None:
        """Submit a step unless it is in progress, and wait until the client has the new configuration."""
        if under_way is None:
            await in_time(pin_version(client), self._options.timeout)
            step = await in_time(_as_proposed(client, step), self._options.timeout)
        pending.steps[step.number], pending.accepted_at, pending.proposal = step, 0, 0
        self._file.save(pending)
        pending.accepted_at = await self._submit(client, step, pending) if under_way is None else under_way.since
        self._file.save(pending)
        if under_way is None and pending.accepted_at:
            self._watcher.tell(f"configuration {step.number} is accepted at sequence number {pending.accepted_at:,}")
        await self._watcher.until_begun(client, step, pending.accepted_at)

    async def _submit(self, client: AsyncClient, step: Membership, pending: PendingChange) -> int:
        """Submit a step, and return the sequence number of its acceptance. Return 0 if it has taken effect, but the
        reply was lost in the reconfiguration."""
        try:
            return await in_time(client.access.change_members(step), self._options.timeout)
        except AwaitsApproval as waiting:
            pending.proposal = waiting.proposal
            self._file.save(pending)
            raise
        except PermissionDenied:
            if (made := pending.last_made(client.configuration)) == step.number:
                return 0
            if not made:  # the same newcomers might be refused for ever
                self._file.remove()
            raise


async def until_executing(client: AsyncClient, timeout: float) -> ClusterStatus:
    """Wait until no service failure blocks the cluster, and return its status. Replicas that vote on a stuck call count
    as failed, but replacing them would not help. Raises RequestFailed after *timeout* seconds."""
    deadline = time.monotonic() + timeout
    while True:
        standing = await standing_of(client, timeout)
        stopped = next((one for one in standing.report.replicas if one.service_trouble), None)
        if stopped is None or standing.report.faults_left >= 0:
            return standing
        if time.monotonic() >= deadline:
            raise RequestFailed(
                f"nothing was changed: repeat the command when `{own_name()} status` says that the cluster works, or "
                f"give a longer --timeout. Replica {stopped.id} says: {printable(str(stopped.service_trouble))}"
            )
        await asyncio.sleep(LOOK_SECONDS)


def _other_meaning(pending: PendingChange) -> RequestFailed:
    meant = [f"{one.name} leaves" for one in pending.leaving.values()]
    meant += [f"{one.name} joins" for one in pending.wish.joining]
    return RequestFailed(
        f"nothing was changed: the members are not those of an earlier run of this command ({', '.join(meant)}). "
        f"Look at `{own_name()} member list`: the next run begins a new change, with the present ids"
    )


def _steps_of(standing: ClusterStatus, wish: DesiredChange) -> list[Membership]:
    """Return the reconfiguration steps still needed to carry out *wish*.

    Raises RequestFailed if a different change is in progress, even if no steps remain: it might undo *wish*.
    """
    steps = all_steps(standing.configuration, standing.settings, wish, standing.working)
    if (change := standing.change) is not None and not (steps and is_same_step(steps[0], change.membership)):
        raise another_change()
    return steps


async def _as_proposed(client: AsyncClient, step: Membership) -> Membership:
    """Return the membership of an open proposal that matches *step* apart from its first primary, or else *step*."""
    for proposal in (await client.access.proposals()).rows:
        if isinstance(operation := decode_operation(proposal.operation), ChangeMembers):
            proposed = decode_members(operation.membership, Membership)
            if is_same_step(proposed, step):
                return proposed
    return step
