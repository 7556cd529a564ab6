"""Safety checks that refuse a change of members or settings, based on the cluster's current status."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

from quorate import features
from quorate.admin.standing import ClusterStatus
from quorate.config import NEWER_SWITCHES, Member, Settings, settings_in, shared_settings
from quorate.core.quorum import quorums_of
from quorate.errors import ConfigurationError, RequestFailed
from quorate.host.own_command import own_name
from quorate.messages.members import Membership
from quorate.monitor.links import can_form_quorums
from quorate.net.addresses import addresses_of
from quorate.services import registry

_LOOKUP_SECONDS: Final = 3.0


def another_change() -> RequestFailed:
    """Return the error for a reconfiguration attempted while another is in progress."""
    return RequestFailed(f"another change is under way, which `{own_name()} member list` shows: wait, or cancel it")


def refuse_old_format(standing: ClusterStatus) -> None:
    """Raise RequestFailed unless the state format supports reconfiguration."""
    if (state_format := standing.report.state_format) is None:
        raise RequestFailed(f"nothing was changed: too few replicas answer; `{own_name()} status` says more")
    if state_format < features.RECONFIGURATION:
        raise RequestFailed(
            f"nothing was changed: the state has format {state_format}, and changes need 3. Install this version at "
            f"all replicas, and run `{own_name()} upgrade`"
        )


async def refuse_harm(standing: ClusterStatus, step: Membership) -> None:
    """Raise an error if a reconfiguration step would break running clients or leave the cluster unable to work."""
    _refuse_lower_limits(standing, settings_in(step))
    _refuse_newer_setting(standing, settings_in(step))
    _refuse_end_of_recovery(standing, step)
    refuse_dead_links(standing, step)
    await refuse_taken_addresses(step)


async def refuse_taken_addresses(step: Membership) -> None:
    """Raise ConfigurationError if *step* moves a replica to another replica's address.

    Host names are resolved here, because the replicas compare them only as strings.
    """
    for moving in (step.replicas[at] for at in step.moved):
        others = [one for one in step.replicas if one != moving and one.port == moving.port]
        wanted, *taken = await asyncio.gather(*map(_addresses_if_known, (moving, *others)))
        for other, addresses in zip(others, taken, strict=True):
            if wanted & addresses:
                raise ConfigurationError(f"{moving.address} is the address of {other.name}: name another")


async def _addresses_if_known(member: Member) -> set[tuple[str, int]]:
    with suppress(OSError, UnicodeError):  # TimeoutError is an OSError
        async with asyncio.timeout(_LOOKUP_SECONDS):
            return set(await addresses_of(member.host, member.port))
    return set()


def _refuse_end_of_recovery(standing: ClusterStatus, step: Membership) -> None:
    """Raise ConfigurationError if *step* shrinks the cluster to f = 0 but keeps a replica that is not voting.

    That replica may need the recovery protocol, which requires at least four replicas.
    """
    if quorums_of(len(step.replicas)).faults or not quorums_of(standing.configuration.replica_count).faults:
        return
    down = {member.public_key for member in standing.configuration.replicas} - set(standing.working)
    if names := [member.name for member in step.replicas if member.public_key in down]:
        raise ConfigurationError(f"recovery needs at least four replicas: first repair or remove {', '.join(names)}")


def refuse_dead_links(standing: ClusterStatus, step: Membership) -> None:
    """Raise ConfigurationError if broken links would keep the replicas of *step* from forming a quorum."""
    configuration, working = standing.configuration, standing.working
    ids = {member.public_key: at for at, member in enumerate(configuration.replicas)}
    group = [
        ids.get(member.public_key, configuration.replica_count + at)
        for at, member in enumerate(step.replicas)
        if member.public_key not in ids or (member.public_key in working and at not in step.moved)
    ]
    if not can_form_quorums(group, standing.report.dead_links, quorums_of(len(step.replicas)).quorum):
        raise ConfigurationError(f"the cluster would stop: first repair the links that `{own_name()} status` names")


def _refuse_newer_setting(standing: ClusterStatus, wanted: Settings) -> None:
    """Raise RequestFailed for a setting that some replicas may not know yet."""
    for name, needed in NEWER_SWITCHES.items():
        if name in shared_settings(wanted) and (state_format := standing.report.state_format or 0) < needed:
            raise RequestFailed(
                f"nothing was changed: the state has format {state_format}, and {name} needs {needed}. Install this "
                f"version at all replicas and clients, and run `{own_name()} upgrade`"
            )


def _refuse_lower_limits(standing: ClusterStatus, wanted: Settings) -> None:
    """Raise ConfigurationError for a limit with which the calls of running clients would fail."""
    for name in registry.describe(standing.configuration.service).fixed_at_start:
        least = min(getattr(standing.settings, name), getattr(Settings(), name))
        if getattr(wanted, name) < least:
            raise ConfigurationError(
                f"with a lower {name} large calls of this service's running clients would fail: keep {least} or more"
            )
