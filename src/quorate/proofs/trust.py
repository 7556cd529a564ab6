"""Checks that the configuration in a proof file belongs to the cluster that the verifier trusts.

The keys in the file prove nothing by themselves. The verifier supplies a `cluster.toml` or a fingerprint. Later
configurations are verified through the chain, and earlier ones through each configuration's reference to its
predecessor.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from quorate.auth.chain import follow
from quorate.auth.fingerprint import fingerprint
from quorate.config import NEWEST_FORMAT, ClusterConfiguration
from quorate.errors import ConfigurationError, InvalidProof
from quorate.folders.folder import CLUSTER_FILE, client_folder_of, load_configuration, load_configuration_file

Anchor = ClusterConfiguration | str
"""A trust anchor: a configuration or its fingerprint."""


class Trust(NamedTuple):
    """The result of verifying a file's configuration against a trust anchor."""

    service: str
    """The service name, taken from the anchor because no signature covers it."""
    is_same_incarnation: bool | None
    """Whether the proof is from the anchor's incarnation. False if only the keys match, as after a restore; None if a
    fingerprint cannot tell."""


def configuration_in(path: Path) -> ClusterConfiguration:
    """The configuration in a `cluster.toml`, in a member's folder, or in the cluster's. Raises ConfigurationError."""
    is_file = path.is_file() or path.suffix == ".toml"
    return load_configuration_file(path) if is_file else load_configuration(client_folder_of(path))


def anchor_of(keys: str | os.PathLike[str] | None, wanted: str | None) -> Anchor:
    """Return the trust anchor for either a folder or `cluster.toml` (*keys*), or a fingerprint (*wanted*).

    Raises ConfigurationError.
    """
    if keys is not None and wanted is None:
        return configuration_in(Path(keys))
    if wanted is None or keys is not None:
        raise ConfigurationError(
            f"say whose signatures you trust: give either the keys, which are in any member's {CLUSTER_FILE}, or the "
            "cluster's fingerprint"
        )
    if not re.fullmatch("[0-9a-f]{64}", wanted := wanted.strip().lower()):
        raise ConfigurationError("a fingerprint has 64 hexadecimal digits, as `quorate receipt fingerprint` prints it")
    return wanted


def oldest_fingerprint(present: ClusterConfiguration) -> str:
    """Return the fingerprint of the first configuration, from which all later ones can be verified.

    If the chain no longer reaches back to it, return that of *present*.
    """
    first = present.first()
    return fingerprint(first if first is not None and _leads_to(first, present) else present)


def trust(anchor: Anchor, signing: ClusterConfiguration) -> Trust:
    """Verify that the replicas of configuration *signing* belong to the cluster that *anchor* identifies. Raises
    InvalidProof."""
    return _by_fingerprint(anchor, signing) if isinstance(anchor, str) else _by_keys(anchor, signing)


def _by_keys(trusted: ClusterConfiguration, signing: ClusterConfiguration) -> Trust:
    if trusted.cluster_id != signing.cluster_id:
        raise InvalidProof(f"it is of the cluster {signing.cluster_id}, and the keys are of {trusted.cluster_id}")
    if trusted.incarnation == signing.incarnation:
        if _leads_to(trusted, signing) or any(one.previous == signing.identity() for one in trusted.memberships()):
            return Trust(trusted.service, True)
    else:
        groups = [_keys(trusted), _keys(trusted.first() or trusted), *_keys_of_chain(trusted)]
        known = next((one for one in _ancestors(signing) if _keys(one) in groups), None)
        if known is not None and _leads_to(known, signing):
            return Trust(trusted.service, False)
    raise InvalidProof(
        f"the trusted keys do not vouch for its replicas, those of configuration {signing.number}. If the cluster was "
        f"restored or changed hundreds of times since, use a {CLUSTER_FILE} of that time"
    )


def _by_fingerprint(wanted: str, signing: ClusterConfiguration) -> Trust:
    known = next((one for one in _ancestors(signing) if fingerprint(one) == wanted), None)
    if known is None or not _leads_to(known, signing):
        raise InvalidProof(
            "it is not of the cluster with this fingerprint. A restore changes the fingerprint: ask a member for what "
            f"`quorate receipt fingerprint` printed when the file was made, or for a {CLUSTER_FILE} of that time"
        )
    return Trust(known.service, True if known.chain else None)


def _leads_to(earlier: ClusterConfiguration, later: ClusterConfiguration) -> bool:
    return follow(earlier, later.chain).identity() == later.identity()


def _ancestors(signing: ClusterConfiguration) -> Iterator[ClusterConfiguration]:
    """Yield *signing* and the predecessors that it claims.

    The first change raises `format`, so the first configuration is yielded with every possible format.
    """
    yield signing
    if (present := signing.first()) is None:
        return
    yield from (replace(present, format=format_) for format_ in range(1, NEWEST_FORMAT + 1))
    for transition in signing.chain:
        if (following := follow(present, (transition,))) is present:
            return
        yield (present := following)


def _keys(configuration: ClusterConfiguration) -> list[str]:
    return [member.public_key for member in configuration.replicas]


def _keys_of_chain(configuration: ClusterConfiguration) -> list[list[str]]:
    return [[member.public_key for member in one.replicas] for one in configuration.memberships()]
