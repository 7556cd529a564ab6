"""Carries out a change of members or settings, for `quorate member` and `quorate settings`."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable

import click
import msgspec

from quorate.cli.init import describe_group
from quorate.cli.kept_wishes import Kept, KeptWishes
from quorate.cli.output import own_name, print_json, say
from quorate.cli.refusals import another_change, refuse_harm, refuse_old_format, refuse_outdated_clients
from quorate.cli.standing import GLANCE_SECONDS, Standing, UnderWay, describe, in_time, standing_of
from quorate.cli.versions import pin_version
from quorate.cli.watching import LOOK_SECONDS, Cancelled, Options, Watcher
from quorate.client.aio import AsyncClient, connect
from quorate.client.changes import Wish, all_steps, named_replicas, next_step
from quorate.config import ClusterConfiguration, Member
from quorate.errors import AwaitsApproval, ConfigurationError, PermissionDenied, RequestFailed
from quorate.folder import KEY_FILE
from quorate.messages.access import ChangeMembers, decode_operation
from quorate.messages.members import Membership, decode_members


class Change:
    """One run of a command. *command* are its words, by which a later run finds the wish that was kept."""

    def __init__(self, options: Options, command: list[str]) -> None:
        self._options = options
        self._command = command
        self._wishes = KeptWishes(options.directory)
        self._watcher = Watcher(options)
        self.starts_newcomers = False
        """Whether the newcomers are started once their change is accepted. Otherwise they have to run before."""
        self.when_left: Callable[[Member], None] = lambda member: None

    def run(self, make_wish: Callable[[Standing], Wish]) -> None:
        """Fulfil the wish that was kept for this command, or else a new one."""
        configuration = asyncio.run(self._run(make_wish))
        self._forget()
        if self._options.as_json:
            replicas = [{"id": at, **msgspec.to_builtins(one)} for at, one in enumerate(named_replicas(configuration))]
            print_json({"configuration": configuration.number, "replicas": replicas})
        else:
            say(f"done: configuration {configuration.number} has {describe_group(configuration.replica_count)}")

    async def _run(self, make_wish: Callable[[Standing], Wish]) -> ClusterConfiguration:
        async with connect(self._options.directory) as client:
            standing = await standing_of(client, self._options.timeout)
            refuse_old_format(standing)
            refuse_outdated_clients(standing)  # before any folder is made
            kept = self._resumed(standing) or self._begun(standing.configuration, make_wish(standing))
            wish = kept.wish
            if wish.joining and self.starts_newcomers:  # their folders serve the next run too if this one is refused
                self._wishes.keep(kept)
            standing = await self._announce(client, standing, kept)
            self._next_step(standing, wish)  # a wish that another change refuses is not kept
            self._wishes.keep(kept)
            try:
                await self._take_steps(client, standing, wish)
            except AwaitsApproval as waiting:
                self._wishes.keep(kept, waiting.proposal)
                raise
            for member in kept.leaving:  # one that lagged, and that nobody connects to, would never hear of it
                await self._watcher.greet(client.configuration, member)
                self.when_left(member)
            return client.configuration

    async def _take_steps(self, client: AsyncClient, standing: Standing, wish: Wish) -> None:
        """Take the steps that are left, if any, and wait until the cluster works."""
        newcomers = [one.public_key for one in wish.joining]
        if self._next_step(standing, wish) is None:
            if standing.change is not None:  # it may undo what holds now
                raise another_change()
            await self._watcher.until_all_vote(client, newcomers)
        while (step := self._next_step(standing, wish)) is not None:
            is_last = len(all_steps(standing.configuration, standing.settings, wish, standing.working)) == 1
            await self._take(client, step, standing.change)
            standing = await self._watcher.until_all_vote(client, newcomers, standing.working)
            if is_last:  # if the wish holds no more, a later change has meant that
                return
            standing = await self._until_harmless(client, standing, wish)

    async def _until_harmless(self, client: AsyncClient, standing: Standing, wish: Wish) -> Standing:
        """Check the remaining steps again. The links of a new configuration get `--timeout` seconds to open."""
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

    def _next_step(self, standing: Standing, wish: Wish) -> Membership | None:
        """The change that is under way is taken if it is the same, whichever primary it names."""
        step = next_step(standing.configuration, standing.settings, wish, standing.working)
        if step is None or (change := standing.change) is None:
            return step
        if (change.membership.replicas, change.membership.settings) != (step.replicas, step.settings):
            raise another_change()
        return change.membership

    async def _announce(self, client: AsyncClient, standing: Standing, kept: Kept) -> Standing:
        """Say what comes of a wish, and ask. Returns how the cluster is after the answer, which may come much later."""
        if not (steps := await self._checked_steps(standing, kept.wish)):
            return standing
        for line in describe(standing.configuration, standing.settings, steps[-1]):
            self._watcher.tell(line)
        in_steps = f", in {len(steps)} steps" if len(steps) > 1 else ""
        self._watcher.tell(f"afterwards{in_steps}: {describe_group(len(steps[-1].replicas))}")
        if standing.change is not None:
            return standing
        try:
            was_asked = self._watcher.confirm("Go on?")
        except click.Abort:
            if kept.number == standing.configuration.number:  # after a step, the same ids are other replicas
                self._forget()
            raise
        if not was_asked:
            return standing
        later = await standing_of(client, self._options.timeout)
        if later.configuration.number != standing.configuration.number:
            raise RequestFailed(f"nothing was changed: another change came first; `{own_name()} member list` shows it")
        await self._checked_steps(later, kept.wish)
        return later

    async def _checked_steps(self, standing: Standing, wish: Wish) -> list[Membership]:
        """The steps of a wish. Raises an error if one would do harm, or a newcomer does not answer."""
        configuration = standing.configuration
        steps = all_steps(configuration, standing.settings, wish, standing.working)
        for step in steps if standing.change is None else ():
            refuse_harm(standing, step)
        for member in wish.joining if steps and not self.starts_newcomers else ():
            if member not in configuration.replicas:
                await self._watcher.await_newcomer(configuration, member)
        return steps

    async def _take(self, client: AsyncClient, step: Membership, under_way: UnderWay | None) -> None:
        """Submit one step, and wait until the client is in its configuration."""
        await in_time(pin_version(client), self._options.timeout)
        step = await in_time(_as_proposed(client, step), self._options.timeout)
        try:
            asked = client.access.change_members(step)
            since = await in_time(asked, self._options.timeout)
        except PermissionDenied:
            if client.configuration.membership == step:  # the answer was lost at the border
                return
            raise
        if under_way is None:
            self._watcher.tell(f"configuration {step.number} is accepted at sequence number {since:,}")
        try:
            await self._watcher.until_begun(client, step, since)
        except Cancelled:
            self._forget()
            raise

    def _begun(self, configuration: ClusterConfiguration, wish: Wish) -> Kept:
        leaving = [one for one in named_replicas(configuration) if one.public_key in wish.leaving]
        return Kept(self._command, wish, 0, configuration.incarnation, leaving, configuration.number)

    def _resumed(self, standing: Standing) -> Kept | None:
        """The wish of an earlier run of this command. If that one made a proposal which has been carried out, this run
        means a new change. If it was interrupted, its change must not be made twice."""
        kept = self._wishes.find(self._command)
        if kept is None or kept.is_overtaken(standing.configuration):
            return None
        if next_step(standing.configuration, standing.settings, kept.wish, standing.working) is None:
            if kept.proposal:
                return None
            if kept.is_history(standing.configuration):  # by now the operator may mean a new change
                for member in kept.leaving:
                    self.when_left(member)
                self._forget()
                raise RequestFailed("nothing was changed: an earlier run made this change; for another, give it again")
            self._watcher.tell("an interrupted run of this command has made its change: for another, give it again")
        elif self.starts_newcomers and standing.change is None:
            folders = (self._options.directory / one.name for one in kept.wish.joining)
            return kept if all((folder / KEY_FILE).exists() for folder in folders) else None
        return kept

    def _forget(self) -> None:
        self._wishes.forget(lambda kept: kept.command == self._command)


async def _as_proposed(client: AsyncClient, step: Membership) -> Membership:
    """Another administrator may have proposed the same, with another first primary."""
    for proposal in (await client.access.proposals()).rows:
        if isinstance(operation := decode_operation(proposal.operation), ChangeMembers):
            proposed = decode_members(operation.membership, Membership)
            if msgspec.structs.replace(proposed, view=step.view) == step:
                return proposed
    return step
