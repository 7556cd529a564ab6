"""Change the members or settings of a running cluster. `quorate member` and `quorate settings` call these functions.

Each returns the new configuration once it works, and can be repeated after an interruption. It raises
ConfigurationError for a change that would stop the cluster, RequestFailed for one that cannot be made now, and
AwaitsApproval if other administrators have to agree.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from difflib import get_close_matches
from functools import partial
from typing import Final

import msgspec

from quorate.admin import newcomers
from quorate.admin.changing import Change
from quorate.admin.refusals import another_change
from quorate.admin.standing import ClusterStatus
from quorate.admin.watching import Options
from quorate.client.changes import DesiredChange, check_size, exchange, has_left, replica_named
from quorate.config import NEVER_LIVE, ClusterConfiguration, Member, Settings
from quorate.errors import ConfigurationError
from quorate.folders.folder import APPLICATION_FOLDER, AUTHORITY_FOLDER, CLIENT_FOLDER
from quorate.host.manual import MANUAL
from quorate.host.own_command import own_name
from quorate.messages.access import NAME_RULE
from quorate.messages.members import MEMBER_NAME
from quorate.messages.protocol import REPLICAS_MAX
from quorate.runtime.lifetime import is_running
from quorate.text.address import Address
from quorate.text.units import parse_duration, parse_integer, parse_size

RESERVED_NAMES: Final = (CLIENT_FOLDER, APPLICATION_FOLDER, AUTHORITY_FOLDER)
"""Folder names that a replica may not take."""
_UNIT_HINTS: Final = {"ms": ", or a duration such as 5s or 2min", "bytes": ", or a size such as 500M or 1.5GiB"}


async def change_members(
    options: Options, leaving: Sequence[str] = (), joining: Sequence[Member] = (), count: int = 0
) -> ClusterConfiguration:
    """Add, remove or replace replicas. *leaving* has the ids or names of those to remove. To add replicas, pass either
    *joining*, which must already be running, or *count*, to create that many in the cluster's folder.
    """
    if isinstance(leaving, str) or not all(isinstance(one, str) for one in leaving):  # "12" would mean 1 and 2
        raise ConfigurationError(f"invalid leaving {leaving!r}: expected a list of strings, such as ['2']")
    if not 0 <= count <= REPLICAS_MAX:
        raise ConfigurationError(f"invalid count {count}: expected 0 to {REPLICAS_MAX}")
    if joining and count:
        raise ConfigurationError("--count is for replicas that are made here: leave it out, or the files")
    for one in joining:
        check_name(one.name)
    verb = ["add", str(count or 1)] if not leaving else ["replace" if joining or count else "remove"]
    change = Change(options, [*verb, *leaving, *(msgspec.json.encode(one).decode() for one in joining)])
    change.leavers = tuple(leaving)
    change.starts_newcomers = not joining
    change.when_left = partial(newcomers.retire, options.directory)

    def make_wish(standing: ClusterStatus) -> DesiredChange:
        present = {one.public_key for one in standing.configuration.replicas}
        adds_some = count or any(one.public_key not in present for one in joining)  # the cluster would grow instead
        gone = [] if adds_some else [name for name in leaving if has_left(standing.configuration, name)]
        for name in gone:
            options.ui.tell(f"{name} has left already")
        keys = tuple(find_replica(standing, name).public_key for name in leaving if name not in gone)
        if not count:
            return exchange(standing.configuration, keys, tuple(joining))
        if standing.change is not None:
            raise another_change()
        check_size(len(present) - len(keys) + count)  # before any folder is made
        made = newcomers.make_newcomers(options.directory, standing.configuration, count, options.ui.passphrase)
        for one in () if is_running(options.directory) else made:
            options.ui.tell(f"start it: {own_name()} replica {options.directory / one.name}")
        return DesiredChange(keys, made)

    configuration = await change.run(make_wish)
    options.ui.tell(
        "client folders that are offline or read-only still trust the former group: give them the new cluster.toml "
        f"with `{own_name()} join`"
    )
    return configuration


async def move_member(options: Options, replica: str, host: str, port: int) -> ClusterConfiguration:
    """Give the replica with this id or name another address."""
    host, port = Address.parse(f"{host}:{port}", "address")

    def make_wish(standing: ClusterStatus) -> DesiredChange:
        present = find_replica(standing, replica)
        newcomers.need_usable_address(options.directory, present, host, port)
        if present.public_key not in standing.working:
            remedy = f"if it cannot listen at its old address, run `{own_name()} join FOLDER cluster.toml` afterwards"
            options.ui.tell(f"{present.name} does not work: {remedy}")
        return DesiredChange(moving=(msgspec.structs.replace(present, host=host, port=port),))

    return await Change(options, ["move"]).run(make_wish)


async def change_settings(options: Options, settings: Mapping[str, bool | int | str]) -> ClusterConfiguration:
    """Change cluster-wide settings, and return the new configuration."""
    wanted = {name: checked_setting(name, value) for name, value in settings.items()}
    for name in wanted.keys() & NEVER_LIVE:
        raise ConfigurationError(
            f"{name} does not change while the cluster runs: {MANUAL}/reference/settings.md says how"
        )
    return await Change(options, ["settings"]).run(partial(wish_for, wanted))


def checked_setting(name: str, value: bool | int | str) -> bool | int | str:
    """The value, converted to the type of the setting. Raises ConfigurationError."""
    if name not in Settings.__struct_fields__:
        alike = get_close_matches(name, Settings.__struct_fields__, n=1)
        hint = f"did you mean {alike[0]}?" if alike else "`quorate settings DIRECTORY` lists them"
        raise ConfigurationError(f"there is no setting {name}: {hint}")
    try:
        is_number = isinstance(value, str) and type(getattr(Settings(), name)) is int
        parsed = _parse_number(name, str(value).strip()) if is_number else value
        converted: bool | int | str = getattr(msgspec.convert({name: parsed}, Settings, strict=False), name)
    except (msgspec.ValidationError, ValueError) as error:
        raise ConfigurationError(f"{name}={value}: {str(error).partition(' - at')[0]}") from None
    return converted


def _parse_number(name: str, text: str) -> int:
    """Parse the value of a numeric setting, whose name says which units it may have. Raises ValueError."""
    words = name.split("_")
    if "ms" in words and (seconds := parse_duration(text)) is not None:
        if 1000 * seconds % 1:
            raise ValueError("write a whole number of milliseconds")
        return int(1000 * seconds)
    try:
        return parse_size(text) if "bytes" in words else parse_integer(text)
    except ValueError as error:
        raise ValueError(str(error) + "".join(_UNIT_HINTS.get(word, "") for word in words)) from None


def wish_for(wanted: dict[str, bool | int | str], standing: ClusterStatus) -> DesiredChange:
    """Build the reconfiguration request for the settings *wanted*.

    A new configuration is forced if any replica reports a different value, as it may after a local edit.
    """
    differs = any(told.get(name, value) != value for told in standing.told_settings for name, value in wanted.items())
    return DesiredChange(settings=wanted, number_min=standing.configuration.number + differs)


def find_replica(standing: ClusterStatus, name: str) -> Member:
    """The replica with this id or name."""
    if (found := replica_named(standing.configuration, name)) is None:
        raise ConfigurationError(f"there is no replica {name}: `{own_name()} member list` shows them")
    return found


def check_name(name: str) -> None:
    """Raise ConfigurationError unless a new replica may have this name. A number would look like an id."""
    if not name or not re.match(MEMBER_NAME, name):
        raise ConfigurationError(f"invalid replica name {name!r}: {NAME_RULE}")
    if name in RESERVED_NAMES or name.isdecimal():
        raise ConfigurationError(f"invalid replica name {name!r}: numbers and {', '.join(RESERVED_NAMES)} are reserved")
