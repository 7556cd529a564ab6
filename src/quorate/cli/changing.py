"""Carries out a change of members or settings, for `quorate member` and `quorate settings`."""

from __future__ import annotations

import asyncio
import signal
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from functools import wraps
from pathlib import Path
from typing import Any, Final, NamedTuple

import click
import msgspec

from quorate.cli.init import describe_group
from quorate.cli.kept_wishes import Kept, KeptWishes
from quorate.cli.monitors import load_requester
from quorate.cli.options import Seconds, directory_argument, json_option, timeout_option
from quorate.cli.output import own_name, print_json, printable, say
from quorate.cli.passphrase import passphrase_option
from quorate.cli.standing import GLANCE_SECONDS, Standing, UnderWay, describe, in_time, standing_of
from quorate.cli.versions import pin_version
from quorate.client.aio import AsyncClient, connect
from quorate.client.changes import Wish, all_steps, named_replicas, next_step
from quorate.config import ClusterConfiguration, Member, Settings
from quorate.core.quorum import quorums_of
from quorate.errors import AwaitsApproval, ConfigurationError, PermissionDenied, RequestFailed, RequestTimeout
from quorate.folder import KEY_FILE, client_folder_of
from quorate.messages.access import ChangeMembers, decode_operation
from quorate.messages.members import Membership, decode_members
from quorate.monitor.health import JOINING, NORMAL
from quorate.monitor.links import can_form_quorums
from quorate.net.handshake import Hello, Identity
from quorate.net.probe import probe
from quorate.net.tls import credentials_of
from quorate.services import registry

LOOK_SECONDS: Final = 0.2
REPEAT_SECONDS: Final = 5.0
"""So often a line of progress is repeated."""


class Options(NamedTuple):
    """What all these commands take."""

    directory: Path
    timeout: float
    wait: float
    is_confirmed: bool
    as_json: bool


def change_options(command: Callable[..., None]) -> Callable[..., None]:
    """Give a command DIRECTORY and the options of a change. It gets them as `Options`, before its own arguments."""

    @wraps(command)
    def run(directory: Path, timeout: float, wait: float, yes: bool, as_json: bool, **own: Any) -> None:
        command(Options(directory, timeout, wait, yes, as_json), **own)

    wait = click.option(
        "--wait", default=3600.0, show_default=True, type=Seconds(), help="Seconds to wait for the whole change."
    )
    yes = click.option("--yes", is_flag=True, help="Do not ask. Without a terminal nobody is asked.")
    return directory_argument(yes(wait(timeout_option(json_option(passphrase_option(run))))))


class _Cancelled(RequestFailed):
    """An administrator has given up the change."""


class Watcher:
    """Waits for a change and its newcomers, and shows its progress."""

    def __init__(self, options: Options, after_timeout: str = "the same command again goes on waiting") -> None:
        self._options = options
        self._after_timeout = after_timeout
        self._key_pair, _ = load_requester(options.directory)
        self._said = ("", 0.0)
        self._progress = "the change is under way"
        self._until = time.monotonic() + options.wait

    async def await_newcomer(self, configuration: ClusterConfiguration, member: Member) -> None:
        """Wait `--timeout` seconds for a newcomer to answer: it may have been started only a moment ago."""
        until, where = time.monotonic() + self._options.timeout, f"{member.host}:{member.port}"
        while True:
            hello = await self.greet(configuration, member)
            if hello is not None and hello.public_key.hex() == member.public_key:
                return
            if time.monotonic() >= until:
                raise RequestFailed(
                    f"nothing was changed: {member.name} does not answer at {where}. Start it "
                    "there with `quorate replica FOLDER`; it waits until it is let in"
                )
            self.tell(f"waiting for {member.name} to answer at {where}")
            await asyncio.sleep(LOOK_SECONDS)

    async def greet(self, configuration: ClusterConfiguration, member: Member) -> Hello | None:
        """What a replica says at its address. It gets the chain if it lacks it."""
        credentials = credentials_of(client_folder_of(self._options.directory), self._key_pair, configuration)
        return await probe(Identity(self._key_pair, configuration), member.host, member.port, credentials)

    async def watch(self, client: AsyncClient, step: Membership, since: int) -> None:
        """Wait for a change that was accepted at a sequence number, until its newcomers vote."""
        before = {member.public_key for member in client.configuration.replicas}
        await self.until_begun(client, step, since)
        await self.until_all_vote(client, [one.public_key for one in step.replicas if one.public_key not in before])

    async def until_begun(self, client: AsyncClient, step: Membership, since: int) -> None:
        """Wait until the client is in the configuration of a step that was accepted at a sequence number."""
        while client.configuration.number < step.number:
            standing = await standing_of(client, GLANCE_SECONDS)
            if standing.configuration.number < step.number and standing.has_given_up(since):
                raise _Cancelled("the change was cancelled")
            is_fixed = standing.change is not None and standing.change.border
            cancelling = "" if is_fixed else f", and `{own_name()} member cancel` gives the change up"
            await self._wait(_progress(standing.change), cancelling)
        if any(one.number == step.number and one != step for one in client.configuration.memberships()):
            raise RequestFailed("the change was cancelled, and another one was made")

    async def until_all_vote(self, client: AsyncClient, newcomers: list[str], others: Sequence[str] = ()) -> Standing:
        """Wait for the newcomers, and for the others that worked before. One of these may be faulty, or on the way to
        another machine, so they get only the time of an answer."""
        patience = time.monotonic() + self._options.timeout
        while True:
            standing = await standing_of(client, GLANCE_SECONDS)
            rows = zip(named_replicas(standing.configuration), standing.report["replicas"], strict=True)
            expected = ((one, row["status"]) for one, row in rows if one.public_key in (*newcomers, *others))
            late = {one: status for one, status in expected if status != NORMAL}
            is_fetching = any(status == JOINING and one.public_key in newcomers for one, status in late.items())
            is_over = time.monotonic() >= patience and not is_fetching
            if standing.report["faults_left"] >= 0 and (is_over or not late):
                for one, status in late.items():
                    self.tell(f"{one.name} is {status}: `{own_name()} status` says more")
                return standing
            names = ", ".join(one.name for one in late)
            why = f"waiting for {names}" if late else "too few replicas work and reach each other: `status` says more"
            await self._wait(f"configuration {standing.configuration.number} has begun; {why}")

    async def _wait(self, progress: str | None, other_remedy: str = "") -> None:
        self._progress = progress or self._progress
        if time.monotonic() >= self._until:
            raise RequestTimeout(f"{self._progress}; {self._after_timeout}{other_remedy}")
        if progress is not None:
            self.tell(progress)
        await asyncio.sleep(LOOK_SECONDS)

    def confirm(self, question: str) -> bool:
        """Ask, if there is a terminal and no `--yes`. Returns whether it has. Raises click.Abort for a no."""
        if self._options.is_confirmed or not sys.stdin.isatty():
            return False
        handler = signal.signal(signal.SIGINT, signal.default_int_handler)  # that of asyncio waits for the answer
        try:
            click.confirm(question, err=True, abort=True)
        finally:
            signal.signal(signal.SIGINT, handler)
        self._until = time.monotonic() + self._options.wait
        return True

    def tell(self, line: str) -> None:
        """Print a line, unless it was printed a moment ago."""
        if line != self._said[0] or time.monotonic() >= self._said[1] + REPEAT_SECONDS:
            self._said = (line, time.monotonic())
            click.echo(printable(line), err=self._options.as_json)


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
            _refuse_old_format(standing)
            _refuse_outdated_clients(standing)  # before any folder is made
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
        except _Cancelled:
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


def another_change() -> RequestFailed:
    """The error for a command that has to wait: there is one change at a time."""
    return RequestFailed(f"another change is under way, which `{own_name()} member list` shows: wait, or cancel it")


def _refuse_old_format(standing: Standing) -> None:
    if (state_format := standing.report["state_format"]) is None:
        raise RequestFailed(f"nothing was changed: too few replicas answer; `{own_name()} status` says more")
    if state_format < 3:
        raise RequestFailed(
            f"nothing was changed: the state has format {state_format}, and changes need 3. Install this version at "
            f"all replicas, and run `{own_name()} upgrade`"
        )


def refuse_harm(standing: Standing, step: Membership) -> None:
    """Raise an error if a step would stop running clients, or needs replicas or links that are down."""
    _refuse_outdated_clients(standing)
    _refuse_lower_limits(standing, step.settings)
    _refuse_end_of_recovery(standing, step)
    refuse_dead_links(standing, step)


def _refuse_outdated_clients(standing: Standing) -> None:
    """Raise RequestFailed if a client is connected that would stop with the next change."""
    if names := standing.outdated_clients:
        raise RequestFailed(
            f"nothing was changed: that would shut out {', '.join(names)}, whose version of Quorate cannot follow a "
            "change. Update what uses that key, or stop it, or revoke it"
        )


def _refuse_end_of_recovery(standing: Standing, step: Membership) -> None:
    """Raise ConfigurationError if a replica that may have lost its votes would stay in a group that has no recovery."""
    if quorums_of(len(step.replicas)).faults or not quorums_of(standing.configuration.replica_count).faults:
        return
    down = {member.public_key for member in standing.configuration.replicas} - set(standing.working)
    if names := [member.name for member in step.replicas if member.public_key in down]:
        raise ConfigurationError(f"below four replicas none can recover: first mend or remove {', '.join(names)}")


def refuse_dead_links(standing: Standing, step: Membership) -> None:
    """Raise ConfigurationError if the members of a step could form no quorum, as links between them are down."""
    configuration, working = standing.configuration, standing.working
    ids = {member.public_key: at for at, member in enumerate(configuration.replicas)}
    group = [
        ids.get(member.public_key, configuration.replica_count + at)
        for at, member in enumerate(step.replicas)
        if member.public_key not in ids or (member.public_key in working and at not in step.moved)
    ]
    dead = {tuple(link["between"]) for link in standing.report["dead_links"]}
    if not can_form_quorums(group, dead, quorums_of(len(step.replicas)).quorum):
        raise ConfigurationError(f"the cluster would stop: first mend the links that `{own_name()} status` names")


def _refuse_lower_limits(standing: Standing, wanted: Mapping[str, bool | int | str]) -> None:
    """Raise ConfigurationError for a limit with which the calls of running clients would fail."""
    for name in wanted.keys() & registry.describe(standing.configuration.service).fixed_at_start:
        least = min(getattr(standing.settings, name), getattr(Settings(), name))
        if int(wanted[name]) < least:
            raise ConfigurationError(
                f"with a lower {name} large calls of this service's running clients would fail: keep {least} or more"
            )


def _progress(change: UnderWay | None) -> str | None:
    if change is None:
        return None
    if change.border:
        return f"the present configuration ends at sequence number {change.border:,}"
    names = [member.name for member in change.membership.replicas if member.public_key in change.unready]
    return f"waiting for {', '.join(names) or 'the newcomers'} to catch up (a newcomer's log says if it cannot)"
