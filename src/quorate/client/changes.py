"""Plans the steps of a reconfiguration, and checks that the cluster would survive them. Pure.

Replicas validate only against replicated state (MEMBER-3), so the client has to check which of them are healthy.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec import Struct, structs

from quorate.auth.keys import exchange_form
from quorate.config import (
    NEVER_LIVE,
    ClusterConfiguration,
    Member,
    Settings,
    recovery_interval_min_ms,
    settings_in,
    shared_settings,
)
from quorate.core.quorum import leavers_max, quorums_of
from quorate.errors import AuthenticationFailed, ConfigurationError
from quorate.messages.members import Membership, Transition, encode_members
from quorate.messages.protocol import REPLICAS_MAX
from quorate.net.framing import frame_bytes_max_of

_LARGEST: Final = 2**40
_DAY_MS: Final = 24 * 3600 * 1000
LIVE_RANGES: Final = {
    "view_change_timeout_ms": (10, _DAY_MS),
    "view_change_timeout_max_ms": (1000, _DAY_MS),
    "status_interval_ms": (10, 10_000),
    "clock_skew_ms": (100, _DAY_MS),
    "request_bytes_max": (64 << 10, _LARGEST),
    "reply_bytes_max": (1 << 20, _LARGEST),
    "client_requests_per_second": (100, _LARGEST),
    "client_bytes_per_second": (64 << 10, _LARGEST),
}
"""The (minimum, maximum) for changing each setting on a running cluster. Outside this range, the cluster might be
unable to order the change back, or to send the existing chunks of a large Redis reply.

The client checks this, and only for the settings that it changes. Replicas could not agree on which those are: before
the first change, each has the settings of its own `cluster.toml`."""
KEY_REFRESH_MIN_MS: Final = 2000
"""Minimum key refresh interval. A refresh discards unfinished votes (KEY-3), so keys have to outlive an agreement over
long links."""


class DesiredChange(Struct, frozen=True):
    """The change that an administrator asks for, which may take several steps. Ids change between the steps, so it
    names replicas by their keys."""

    leaving: tuple[str, ...] = ()
    joining: tuple[Member, ...] = ()
    """New replicas. They take the ids of the leaving ones, and then the next free ids."""
    moving: tuple[Member, ...] = ()
    """Members with their new addresses."""
    settings: dict[str, bool | int | str] = {}
    number_min: int = 0
    """Minimum configuration number to reach, even if nothing else changes."""


def exchange(
    configuration: ClusterConfiguration, leaving: tuple[str, ...], joining: tuple[Member, ...]
) -> DesiredChange:
    """Build a change in which some replicas leave and others join.

    A key that is in both lists stays, so a command can be repeated. Raises ConfigurationError if a replacement is
    already a member, as the cluster would only shrink.
    """
    leaving = tuple(key for key in leaving if all(key != member.public_key for member in joining))
    for member in joining if leaving else ():
        if any(member.public_key == one.public_key for one in configuration.replicas):
            raise ConfigurationError(f"{member.name} is a member already: `quorate member prepare` makes a new one")
    return DesiredChange(leaving, joining)


def named_replicas(configuration: ClusterConfiguration) -> list[Member]:
    """Return the replicas with their names filled in. Unlike ids, names survive reconfigurations."""
    replicas = enumerate(configuration.replicas)
    return [structs.replace(member, name=configuration.name_of(replica_id)) for replica_id, member in replicas]


def named_former_replicas(configuration: ClusterConfiguration) -> list[Member]:
    """The replicas that have left, with their names. One that `quorate init` made is named after its first id."""
    names = {one.public_key: one.name for one in named_replicas(configuration.first() or configuration)}
    former = configuration.former_replicas()
    return list(dict.fromkeys(structs.replace(one, name=one.name or names.get(one.public_key, "")) for one in former))


def replica_named(configuration: ClusterConfiguration, word: str) -> Member | None:
    """The replica with this id or name."""
    return next((one for at, one in enumerate(named_replicas(configuration)) if word in (str(at), one.name)), None)


def has_left(configuration: ClusterConfiguration, name: str) -> bool:
    """Whether this is the name of a former replica, and of no present one."""
    former = named_former_replicas(configuration)
    return replica_named(configuration, name) is None and any(one.name == name for one in former)


def next_step(
    configuration: ClusterConfiguration, settings: Settings, wish: DesiredChange, working: Sequence[str]
) -> Membership | None:
    """Return the next configuration towards the requested change, or None if it is complete.

    *settings* are the current ones, and *working* are the keys of the voting replicas, primary first. Raises
    ConfigurationError if the cluster would stop.
    """
    before = named_replicas(configuration)
    replicas, moved = _replicas_after(before, wish, working)
    wanted = structs.asdict(settings) | wish.settings
    refuse_extremes(settings, wanted, len(replicas))
    if replicas == before and wanted == structs.asdict(settings) and configuration.number >= wish.number_min:
        return None
    number, view = configuration.number + 1, _first_primary(configuration, replicas, moved, working)
    membership = Membership(number, configuration.identity(), tuple(replicas), wanted, view, moved)
    preview(configuration, membership)
    return structs.replace(membership, settings=shared_settings(settings_in(membership)))


def is_same_step(one: Membership, other: Membership) -> bool:
    """Whether two configurations are equal apart from the first primary, which depends on when they were planned."""
    return structs.replace(one, view=other.view) == other


def _replicas_after(
    before: list[Member], wish: DesiredChange, working: Sequence[str]
) -> tuple[list[Member], tuple[int, ...]]:
    """Return the replicas after the next step, and the ids of those with a new address. Failed replicas leave first."""
    keys = [member.public_key for member in before]
    leaving = sorted((key for key in keys if key in wish.leaving), key=lambda key: key in working)
    leaving = leaving[: leavers_max(len(before))]
    joining = [member for member in wish.joining if member.public_key not in keys]
    if set(keys) <= set(wish.leaving) and not joining:
        raise ConfigurationError("no replica would be left: to end a cluster, make a backup and stop it")
    addresses = {member.public_key: member for member in wish.moving}
    replicas = [
        joining.pop(0) if member.public_key in leaving else addresses.get(member.public_key, member)
        for member in before
        if member.public_key not in leaving or joining
    ]
    moved = tuple(at for at, member in enumerate(replicas) if member.public_key in addresses and member not in before)
    return replicas + joining, moved


def check_size(count: int) -> None:
    """Raise ConfigurationError if a cluster cannot have this many replicas."""
    if count > REPLICAS_MAX:
        raise ConfigurationError(f"a cluster has at most {REPLICAS_MAX} replicas, not {count}")


def _first_primary(
    configuration: ClusterConfiguration, replicas: Sequence[Member], moved: Sequence[int], working: Sequence[str]
) -> int:
    """Choose a working replica that stays as the first primary. Raises ConfigurationError if the cluster would stop.

    A replica that moves does not count, as it may not get its new address.
    """
    keys, count = [member.public_key for member in replicas], len(replicas)
    check_size(count)
    staying = [keys.index(key) for key in working if key in keys and keys.index(key) not in moved]
    newcomers = len(set(keys) - {member.public_key for member in configuration.replicas})
    needed = quorums_of(count).quorum
    if not staying or len(staying) + newcomers < needed:
        raise ConfigurationError(
            f"the cluster would stop: a group of {count} needs {needed} that work, of which one has to stay, and "
            f"{len(staying)} that work would stay where they are, beside {newcomers} new ones. First mend or replace "
            "those that `quorate status` names, or add one"
        )
    return staying[0]


def changed_settings(before: Settings, after: Settings) -> dict[str, bool | int | str]:
    """Return the new value of each setting that differs and can be changed on a running cluster."""
    values = structs.asdict(after).items()
    return {name: value for name, value in values if value != getattr(before, name) and name not in NEVER_LIVE}


def refuse_extremes(present: Settings, wanted: dict[str, bool | int | str], replica_count: int) -> None:
    """Raise ConfigurationError for a new value outside `LIVE_RANGES`, or a period that becomes too short."""
    for name, value in wanted.items():
        lowest, highest = LIVE_RANGES.get(name, (0, _LARGEST))
        if isinstance(value, int) and value != getattr(present, name, None) and not lowest <= value <= highest:
            bound = f"at least {lowest:,}" if value < lowest else f"at most {highest:,}"
            raise ConfigurationError(f"{name}={value} could stop the cluster for good: choose {bound}")
    known = {name: value for name, value in wanted.items() if name in Settings.__struct_fields__}
    before = _short_periods(present, replica_count)
    for name, (period, shortest) in _short_periods(structs.replace(present, **known), replica_count).items():
        if name not in before or period != getattr(present, name):
            raise ConfigurationError(
                f"{name}={period} could stop the cluster for good: choose 0, or at least {shortest:,}"
            )


def _short_periods(settings: Settings, replica_count: int) -> dict[str, tuple[int, int]]:
    """Return the enabled intervals that are too short, each with its value and its minimum."""
    periods = {
        "key_refresh_ms": (settings.key_refresh_ms, KEY_REFRESH_MIN_MS),
        "recovery_interval_ms": (settings.recovery_interval_ms, recovery_interval_min_ms(settings, replica_count)),
    }
    return {name: (period, shortest) for name, (period, shortest) in periods.items() if 0 < period < shortest}


def check_proposed(
    configuration: ClusterConfiguration, settings: Settings, membership: Membership, working: Sequence[str]
) -> None:
    """Check a proposed configuration before approving it, as replicas may have failed since it was proposed.

    Raises ConfigurationError if it would stop the cluster, rename or reorder the remaining replicas, or give two
    replicas the same name. The proposer may not have checked this.
    """
    _first_primary(configuration, membership.replicas, membership.moved, working)
    successor = preview(configuration, membership)
    refuse_extremes(settings, changed_settings(settings, successor.settings), successor.replica_count)
    before, after = (
        [(one.public_key, one.name) for one in named_replicas(group)] for group in (configuration, successor)
    )
    staying = dict(before).keys() & dict(after).keys()
    if [one for one in before if one[0] in staying] != [one for one in after if one[0] in staying]:
        raise ConfigurationError("it renames or reorders replicas that stay: propose it again with `quorate member`")
    if len({name for _, name in after}) < len(after):
        raise ConfigurationError("two replicas would share a name: propose it again with `quorate member`")


def preview(configuration: ClusterConfiguration, membership: Membership) -> ClusterConfiguration:
    """Return the configuration that *membership* would produce. Raises ConfigurationError if it is invalid: all
    replicas would stop at once, and the change could not be undone.
    """
    settings_in(membership)
    for member in membership.replicas:
        try:
            exchange_form(bytes.fromhex(member.public_key))
        except AuthenticationFailed:
            raise ConfigurationError(f"the key of {member.name} is no public key: have its file sent again") from None
    successor = configuration.after(Transition(encode_members(membership), 0, bytes(32)))
    successor.__post_init__()
    frame_bytes_max_of(successor)
    return successor


def all_steps(
    configuration: ClusterConfiguration, settings: Settings, wish: DesiredChange, working: Sequence[str]
) -> list[Membership]:
    """Return the membership after each step, assuming that all new replicas work. Raises as `next_step` does."""
    steps: list[Membership] = []
    while (step := next_step(configuration, settings, wish, working)) is not None:
        steps.append(step)
        configuration = preview(configuration, step)
        settings = settings_in(step)
        working = [*working, *(member.public_key for member in wish.joining)]
    return steps
