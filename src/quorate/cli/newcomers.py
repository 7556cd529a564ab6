"""The folders of replicas that join or leave a cluster whose members are all on this machine."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from itertools import count
from pathlib import Path

from quorate.auth.keyfile import is_encrypted
from quorate.cli.client import NO_KEY, certifier
from quorate.cli.monitors import copy_monitors
from quorate.cli.passphrase import choose_passphrase
from quorate.client.changes import has_left, replica_named
from quorate.config import ClusterConfiguration, Member
from quorate.errors import ConfigurationError
from quorate.folder import CLIENT_FOLDER, KEY_FILE, MEMBER_FILE, REPLICA_FILE, load_member
from quorate.local.addresses import free_ports, why_not_free
from quorate.member_folders import create_member, destroy_key, mark_left
from quorate.runtime.lifetime import is_running


def make_newcomers(directory: Path, configuration: ClusterConfiguration, wanted: int) -> tuple[Member, ...]:
    """Make the folders of so many replicas beside the others. Raises ConfigurationError if they run elsewhere."""
    host, *others = {member.host for member in configuration.replicas}
    ports = _ports(configuration, wanted)
    beside = [directory / configuration.name_of(at) for at in range(configuration.replica_count)]
    if others or not any((folder / REPLICA_FILE).exists() for folder in beside) or why_not_free(host, ports[0]):
        raise ConfigurationError(
            f"the replicas do not all run from {directory}, on this machine: make the new one's folder on its own "
            f"machine with `quorate member prepare`, start it, and name its {MEMBER_FILE} here"
        )
    passphrase = choose_passphrase() if is_encrypted(directory / CLIENT_FOLDER / KEY_FILE) else None
    made = []
    for port, name in zip(ports, _unused_names(directory, configuration), strict=False):
        certify = certifier(configuration, directory, None, name, host)
        made.append(
            create_member(directory / name, Member(host, port, NO_KEY, name), configuration, passphrase, certify)
        )
        copy_monitors(directory, directory / name)
    return tuple(made)


def _unused_names(directory: Path, configuration: ClusterConfiguration) -> Iterator[str]:
    """Names that no replica has had. A script that repeats `remove` with a name must not hit a newcomer."""
    for number in count(configuration.replica_count):
        name = f"replica-{number}"
        if not ((directory / name).exists() or replica_named(configuration, name) or has_left(configuration, name)):
            yield name


def is_made_beside(configuration: ClusterConfiguration, member: Member) -> bool:
    """Whether a newcomer is one of `make_newcomers`. These are started only once their change is accepted."""
    is_beside = all(one.host == member.host for one in configuration.replicas)
    return is_beside and member.name.removeprefix("replica-").isdecimal()


def _ports(configuration: ClusterConfiguration, wanted: int) -> list[int]:
    """Free ports. Those of replicas that have left come first: a client that has slept since then looks there."""
    used, host = {member.port for member in configuration.replicas}, configuration.replicas[0].host
    known = dict.fromkeys(member.port for member in configuration.former_replicas())
    former = [port for port in known if port not in used and why_not_free(host, port) is None]
    used.update(former)
    return [*former, *(port for port in free_ports(wanted + len(used)) if port not in used)][:wanted]


def need_free_port(directory: Path, member: Member, host: str, port: int) -> None:
    """Raise ConfigurationError if a replica of this machine could not listen at its new address."""
    is_here = (directory / member.name / REPLICA_FILE).exists() and is_running(directory / member.name)
    if is_here and host == member.host and port != member.port and (reason := why_not_free(host, port)):
        raise ConfigurationError(f"{member.name} cannot listen on {host}:{port}: {reason}; name another port")


def is_folder_of(folder: Path, member: Member) -> bool:
    """Whether a folder with a replica's name is that replica's. A newcomer may take the name of one that leaves."""
    if not (folder / MEMBER_FILE).exists():  # `quorate init` has made it
        return (folder / REPLICA_FILE).exists()
    try:
        return (folder / REPLICA_FILE).exists() and load_member(folder).public_key == member.public_key
    except ConfigurationError:
        return False


def retire(directory: Path, member: Member) -> None:
    """Destroy the key of a replica that has left and does not run. One that runs does that itself."""
    folder = directory / member.name
    if is_folder_of(folder, member) and (folder / KEY_FILE).exists() and not is_running(folder):
        with suppress(OSError, ConfigurationError):
            mark_left(folder, member)
            destroy_key(folder)
