"""The steps of a restore without a dealer, for `quorate found --backup`, `endorse` and `restore --cluster`."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Final, NamedTuple

from msgspec.structs import replace

from quorate.admin import founding
from quorate.admin.backups import warn_of_libraries
from quorate.admin.ui import UI
from quorate.auth.chain import follow
from quorate.backup.certificate import fingerprint
from quorate.backup.differences import other_results
from quorate.backup.refounding import First, first_checkpoint, read_header, refuse_loss, refuse_other_state, restore_own
from quorate.backup.revocations import describe_admitted, revocations_known_to
from quorate.backup.verification import anchor_of, configuration_at, vouches_for
from quorate.client.changes import named_replicas
from quorate.config import Beginning, ClusterConfiguration, Member
from quorate.errors import ConfigurationError
from quorate.folders.folder import (
    CLUSTER_FILE,
    KEY_FILE,
    ReplicaFolder,
    load_configuration,
    load_configuration_file,
    load_key,
    load_replica,
    load_replica_settings,
    render_configuration,
)
from quorate.host.writing import replace_file
from quorate.messages.access import decode_rows
from quorate.runtime.lifetime import hold_folder

_DAY: Final = 24 * 3600 * 1_000_000
_DAYS_MAX: Final = 30
"""Maximum age in days of a cluster file at endorsement. Its timestamp seeds fencing tokens, so it must be recent."""


class Origin(NamedTuple):
    """Command-line options for the backup from which a cluster is founded."""

    backup: Path | None
    keys: Path | None
    certified: bool
    skip: tuple[int, ...]
    adopt: bool


class OwnBackup(NamedTuple):
    """Options of `quorate endorse`: the operator's own backup, against which the restored state is verified."""

    backup: Path
    keys: Path | None
    accept_loss: bool


def read_cluster_file(path: Path, wanted: str | None, folder: Path) -> ClusterConfiguration:
    """Load a cluster file that *folder* has received. Its current or founding fingerprint must match *wanted*, which
    only a folder with a cluster file of its own may omit."""
    if not path.exists():
        raise ConfigurationError(f"{path} does not exist: name the {CLUSTER_FILE} that was sent to you")
    configuration = load_configuration_file(path / CLUSTER_FILE if path.is_dir() else path)
    if wanted is None:
        if (folder / KEY_FILE).exists() and not (folder / CLUSTER_FILE).exists():
            raise ConfigurationError(
                f"{folder} knows no cluster yet, and whoever wrote {path} could lie: add --fingerprint with what "
                "`quorate found` or `quorate client add` has printed, and compare that with the other members"
            )
        return configuration
    first = founding.as_founded(configuration) or configuration
    if wanted.strip().lower() not in (fingerprint(configuration), fingerprint(first)):
        raise ConfigurationError(
            f"{path} has the fingerprint {fingerprint(configuration)}, not {wanted}: compare both with its sender"
        )
    return configuration


def begin_with_backup(new: ClusterConfiguration, origin: Origin, near: Path, ui: UI) -> ClusterConfiguration:
    """Return *new* as a successor of the backup's cluster, with the backup's state as its first checkpoint."""
    assert origin.backup is not None
    assert origin.keys is not None
    if new.settings.durability == "memory":
        raise ConfigurationError("a restored cluster keeps its state on disk: add --set durability=sync")
    header = read_header(origin.backup, configuration_at(origin.keys).cluster_id)
    anchor, now = anchor_of(header, origin.keys, None), time.time_ns() // 1000
    source = fingerprint(header.configuration)
    beginning = Beginning(0, source, now, source, origin.certified, origin.skip, origin.adopt)
    new = replace(new, cluster_id=anchor.configuration.cluster_id, restored=True, beginning=beginning)
    with ui.progress("reading", 1) as report, first_checkpoint(origin.backup, anchor, new, near, report) as first:
        beginning = replace(beginning, sequence_number=first.state.sequence_number, digest=first.digest.hex())
    for line in first.lost_by_format:
        ui.warn(line)
    if first.summary.may_be_missing is not None:
        ui.tell(f"WARNING: {first.summary.may_be_missing}")
    if first.different:
        ui.tell(f"WARNING: {other_results(first.different)}")
    return founding.with_its_ids(replace(new, beginning=beginning))


def warn_of_other_address(old: ClusterConfiguration, member: Member, source: str, ui: UI) -> None:
    """Warn if *member*, read from the file *source*, has another address in *old*. The file may be outdated."""
    for one in named_replicas(old):
        if one.public_key == member.public_key and (one.host, one.port) != (member.host, member.port):
            ui.warn(f"{one.name} was last at {one.address}, unlike in {source}")


def _beginning_of(configuration: ClusterConfiguration, file: Path) -> Beginning:
    if configuration.beginning is None:
        raise ConfigurationError(f"{file} does not begin with a backup: `quorate found --backup` writes one that does")
    founding.refuse_unless_assembled(configuration, file)
    return configuration.beginning


def endorse(
    folder: Path, successor: ClusterConfiguration, file: Path, own: OwnBackup, ui: UI
) -> tuple[ClusterConfiguration, list[str], int]:
    """Verify *successor* against the backup, and add this replica's signature to *file*.

    Returns the updated configuration, the names of its endorsers, and the number required.
    """
    beginning, stopped = _beginning_of(successor, file), load_replica(folder, ui.passphrase)
    if abs(time.time_ns() // 1000 - beginning.time) > _DAYS_MAX * _DAY:
        raise ConfigurationError(f"{file} was not written within {_DAYS_MAX} days of now: run `quorate found` again")
    header = read_header(own.backup, stopped.configuration.cluster_id)
    old = follow(stopped.configuration, header.configuration.chain)  # this replica may have missed the last changes
    replica = stopped._replace(configuration=old)
    if not replica.is_member or old.domain() == successor.domain():
        raise ConfigurationError(f"{folder} is not a replica of the old cluster, so it cannot endorse")
    founding.refuse_former_replicas(old, successor.replicas, header.configuration.replicas)
    if own.backup.is_dir() and (newest := header.description.sequence_number) > beginning.sequence_number:
        raise ConfigurationError(  # --accept-loss does not cover this, as replicas without their logs always need it
            f"{own.backup} reaches batch {newest:,}, and {file} ends before that: run `quorate found` with this "
            "folder. To lose the later writes, endorse with a copy of the assembler's backup"
        )
    for member in successor.replicas:
        warn_of_other_address(old, member, str(file), ui)
    with (
        hold_folder(folder),
        ui.progress("reading", 1) as report,
        first_checkpoint(own.backup, anchor_of(header, own.keys or folder, None), successor, folder, report) as first,
    ):
        refuse_other_state(first, beginning, str(own.backup))
        if not own.accept_loss:
            refuse_loss(first, beginning, stopped, str(own.backup))
        successor = founding.endorse(replica, successor)
    replace_file(file, render_configuration(successor), 0o644)
    return successor, founding.endorsers(old, successor), founding.endorsements_needed(old)


def restore(backup: Path, folder: Path, file: Path, wanted: str | None, ui: UI) -> tuple[ReplicaFolder, First]:
    """Restore one replica from *backup* into the cluster of *file*. Return its folder and the initial checkpoint.

    *wanted* is the expected fingerprint of *file*. `cluster.toml` is replaced last, so an interruption leaves the old
    configuration in effect.
    """
    present = read_cluster_file(file, wanted, folder)
    new = founding.first_of(present, file)
    beginning, key_pair = _beginning_of(new, file), load_key(folder / KEY_FILE, ui.passphrase)
    replica = ReplicaFolder(folder, load_replica_settings(folder), key_pair, new)
    if not replica.is_member:
        raise ConfigurationError(f"{file} does not name the key of {folder} as a replica's")
    old = load_configuration(folder) if (folder / CLUSTER_FILE).exists() else None
    if old is not None and old.domain() == new.domain():
        raise ConfigurationError(f"{folder} is restored already: start it. Restoring it again would erase its votes")
    with hold_folder(folder):
        reader = read_header(backup, new.cluster_id, beginning.source)
        warn_of_libraries(reader, ui)
        # If this folder does not know the backup's members, the endorsers vouch for them.
        knows_them = old is not None and vouches_for(old, reader.configuration)
        anchor = anchor_of(reader, folder if knows_them else None, beginning.source)
        founding.refuse_unless_successor(follow(old or anchor.configuration, reader.configuration.chain), new, file)
        try:
            with ui.progress("restoring", 1) as report, first_checkpoint(backup, anchor, new, folder, report) as first:
                refuse_other_state(first, beginning, str(backup))
                _review(first, folder, ui)
                restore_own(replica, first)
            founding.certify_self(folder, key_pair, new, replica.member.name)
            founding.install(folder, founding.with_present_addresses(new, present))
        except OSError as error:
            raise ConfigurationError(f"{folder} cannot be written: {error.strerror or error}; do it again") from error
    return replica, first


def _review(first: First, folder: Path, ui: UI) -> None:
    """Ask before a restore that loses checks or rights, or admits revoked keys again. List the keys that it admits.

    A member cannot leave a key out, as all must restore the state that was endorsed.
    """
    admitted = [row.grant for row in decode_rows(first.state.tables.access) if not row.revoked_at]
    # A lost log needs no question: the endorsers' logs show that the backup is complete, or they have accepted a loss.
    (revoked, _), harms = revocations_known_to(folder), list(first.lost_by_format)
    if names := ", ".join(one.name for one in admitted if one.public_key in revoked):
        harms.append(f"the keys of {names} were revoked since, and must be revoked again")
    ui.accept(harms)
    ui.tell(describe_admitted(admitted))
