"""The folders of replicas that join or leave a cluster whose members are all on this machine."""

from __future__ import annotations

import errno
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import count
from pathlib import Path

from quorate.admin.certificates import certifier
from quorate.admin.monitors import copy_monitors
from quorate.auth.keyfile import PassphraseSource, is_encrypted
from quorate.client.changes import has_left, named_former_replicas, replica_named
from quorate.config import ClusterConfiguration, Member
from quorate.errors import ConfigurationError
from quorate.folders.folder import (
    CLIENT_FOLDER,
    KEY_FILE,
    MEMBER_FILE,
    REPLICA_FILE,
    latest_configuration,
    load_configuration,
)
from quorate.folders.member_folders import NO_KEY, create_member, destroy_key
from quorate.local.addresses import free_ports, is_elsewhere, names_no_machine, why_not_free
from quorate.runtime.lifetime import is_running
from quorate.text.address import Address


def make_newcomers(
    directory: Path, configuration: ClusterConfiguration, wanted: int, passphrase_of: PassphraseSource
) -> tuple[Member, ...]:
    """Create *wanted* new replica folders in *directory*. Raises ConfigurationError if the cluster is not local."""
    from quorate.backup import classes  # slow to import, and `quorate settings` does not need it

    host = _shared_host(configuration)
    beside = [directory / configuration.name_of(at) for at in range(configuration.replica_count)]
    if host is None or is_elsewhere(host) or not any((folder / REPLICA_FILE).exists() for folder in beside):
        raise ConfigurationError(
            f"the replicas do not all run from {directory}, on this machine: create the new folder on its own "
            f"machine with `quorate member prepare`, start it, and name its {MEMBER_FILE} here"
        )
    own_key = directory / CLIENT_FOLDER / KEY_FILE
    passphrase = passphrase_of(own_key) if is_encrypted(own_key) else None
    made = []
    for port, name in zip(_ports(configuration, host, wanted), _unused_names(directory, configuration), strict=False):
        certify = certifier(configuration, directory, None, passphrase_of, name, host)
        made.append(
            create_member(directory / name, Member(host, port, NO_KEY, name), configuration, passphrase, certify)
        )
        copy_monitors(directory, directory / name)
        classes.keep_in(directory / name, classes.sources_in(beside).values())
    return tuple(made)


def _shared_host(configuration: ClusterConfiguration) -> str | None:
    """Return the host for new replicas, or None if there is no obvious one.

    It is the host that all replicas share or, if most run on this machine, their most common name for it.
    """
    hosts = Counter(member.host for member in configuration.replicas)
    if len(hosts) > 1:
        hosts = Counter({host: replicas for host, replicas in hosts.items() if not is_elsewhere(host)})
    return hosts.most_common(1)[0][0] if 2 * hosts.total() > configuration.replica_count else None


def _unused_names(directory: Path, configuration: ClusterConfiguration) -> Iterator[str]:
    """Yield replica names that were never used, so that a repeated `member remove NAME` cannot remove a new replica."""
    for number in count(configuration.replica_count):
        name = f"replica-{number}"
        if not ((directory / name).exists() or replica_named(configuration, name) or has_left(configuration, name)):
            yield name


def is_made_beside(configuration: ClusterConfiguration, member: Member) -> bool:
    """Whether `make_newcomers` created this replica. If so, it starts only once the change is accepted."""
    return member.name.removeprefix("replica-").isdecimal() and member.host == _shared_host(configuration)


def _ports(configuration: ClusterConfiguration, host: str, wanted: int) -> list[int]:
    """Choose free ports, preferring those of former replicas, where clients with an outdated configuration look."""
    used = {member.port for member in configuration.replicas}
    known = dict.fromkeys(member.port for member in configuration.former_replicas())
    former = [port for port in known if port not in used and why_not_free(host, port) is None]
    used.update(former)
    return [*former, *(port for port in free_ports(wanted + len(used)) if port not in used)][:wanted]


def need_usable_address(directory: Path, member: Member, host: str, port: int) -> None:
    """Raise ConfigurationError if nobody could connect to a replica's new address, or if the replica stays on this
    machine and could not listen there."""
    if host != member.host and names_no_machine(host):
        raise ConfigurationError(
            f"nobody can connect to {host}: name the replica's machine. `listen_host` in its {REPLICA_FILE} says what "
            "it binds"
        )
    folder = directory / member.name
    if not (folder / REPLICA_FILE).exists() or not (is_running(folder) or is_running(directory)) or is_elsewhere(host):
        return
    reason = why_not_free(host, port)
    if reason and not (reason.errno == errno.EADDRINUSE and port == member.port):  # in use by this replica
        raise ConfigurationError(
            f"{member.name} cannot listen on {Address(host, port)}: {reason}; name another address"
        )


def retire(directory: Path, member: Member) -> bool:
    """Destroy the key of a removed, stopped replica; a running one destroys its own. Returns whether a key was
    destroyed."""
    folder = directory / member.name
    with suppress(OSError, ConfigurationError):
        if all((folder / name).exists() for name in (REPLICA_FILE, KEY_FILE)) and not is_running(folder):
            destroy_key(folder, member)
            return True
    return False


@contextmanager
def retiring_former(directory: Path) -> Iterator[None]:
    """On successful exit, destroy the keys of the removed replicas whose folders are in *directory*.

    Wrap code that starts a new incarnation in this. A new incarnation has no record of removals, so the folder of a
    replica that missed its own removal would look like a member's.
    """
    former: list[Member] = []
    with suppress(ConfigurationError):  # the caller reports the error
        former = named_former_replicas(latest_configuration(directory, load_configuration(directory / CLIENT_FOLDER)))
    yield
    for member in former:
        retire(directory, member)
