"""Records the settings and code versions that a replay will need, before the replica votes."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from pathlib import Path

from quorate.config import ClusterConfiguration
from quorate.core.ports import Service
from quorate.errors import ConfigurationError
from quorate.folders.folder import ReplicaFolder
from quorate.messages.records import BatchRecord, Record
from quorate.objects.code.archive import Archive, version_of
from quorate.objects.code.sources import whole_source
from quorate.objects.code.versions import last_used, staged
from quorate.objects.engine.service import ObjectsService
from quorate.persistence.conditions import CONDITIONS_FILE, Conditions, Period, read_conditions, write_conditions
from quorate.persistence.log_file import Owner
from quorate.persistence.votes import VOTES_FILE
from quorate.runtime.disk.changed_settings import values_of
from quorate.runtime.disk.environment import environment_of, with_period
from quorate.runtime.disk.results_file import highest_noted
from quorate.runtime.lifetime import LOCK_FILE, has_started
from quorate.services.loading import source_of


def first_version_of(service: str, place: Path, owner: Owner, records: Sequence[Record]) -> str | None:
    """Return the code version with which the execution of *records* began.

    Returns None if the current version can be used, or the service has no versions.
    """
    recorded = read_conditions(place, owner)
    path, batches = source_of(service), [record.batch for record in records if isinstance(record, BatchRecord)]
    if recorded is not None and recorded.first_version is not None:
        is_same_service = recorded.settings.get("service") == f'"{service}"'
        return recorded.first_version if batches or is_same_service else None
    folder = place.parent.parent
    if path is None or not path.is_file() or not (batches or has_started(folder, place.name)):
        return None
    lock = folder / LOCK_FILE
    started = (lock if lock.exists() else place / VOTES_FILE).stat().st_mtime_ns
    version = last_used(path, started, lambda version: any(version.encode() in batch for batch in batches))
    # Without batches it counts too: older replicas of this cluster will write that version into the state.
    return version if batches or version in staged(path) else None


def founding_version(configuration: ClusterConfiguration) -> str | None:
    """Return the founders' class version while it applies. After a reconfiguration or restore the state names one."""
    return None if configuration.chain or configuration.restored else configuration.class_version or None


def refuse_other_classes(configuration: ClusterConfiguration, replica: Path) -> None:
    """Raise ConfigurationError if this machine has the service's module, but not in the founders' version."""
    if (version := founding_version(configuration)) is None or (path := source_of(configuration.service)) is None:
        return
    if Archive(path, replica).find(version) is None:
        raise ConfigurationError(
            f"the cluster is founded on version {version} of {configuration.service}, but {path} with its imports is "
            f"version {version_of(whole_source(path))}: use the files that the founders agreed on"
        )


def keep_classes(service: Service, replica: Path) -> None:
    """Archive the service's class versions in the replica's folder. Log a warning if that fails."""
    try:
        if isinstance(service, ObjectsService) and service.versions is not None:
            service.versions.keep_in(replica)
    except OSError as error:
        why = f"{error.filename or replica}: {error.strerror}"
        logging.getLogger("quorate").warning("classes-not-kept", extra={"fields": {"why": why}})


def record_conditions(
    folder: ReplicaFolder, place: Path, owner: Owner, service: Service, records: Sequence[Record]
) -> Conditions:
    """Record the current settings, code version and environment in *place*. Raises ConfigurationError."""
    recorded, name = read_conditions(place, owner), folder.configuration.service
    first_version = None
    if isinstance(service, ObjectsService) and service.versions is not None:
        known = founding_version(folder.configuration) or first_version_of(name, place, owner, records)
        first_version = service.first_version = known or service.first_version
    keep_classes(service, folder.path)
    return _record(folder, place, owner, recorded, first_version)


def record_configuration(folder: ReplicaFolder, place: Path, owner: Owner) -> Conditions:
    """Like `record_conditions`, for a running replica after a reconfiguration, or with further libraries."""
    recorded = read_conditions(place, owner)
    return _record(folder, place, owner, recorded, None if recorded is None else recorded.first_version)


def _record(
    folder: ReplicaFolder, place: Path, owner: Owner, recorded: Conditions | None, first_version: str | None
) -> Conditions:
    present = Period(highest_noted(place) + 1, environment_of(folder))
    periods = with_period(() if recorded is None else recorded.periods, present)
    conditions = Conditions(values_of(folder), first_version, periods)
    try:
        if conditions != recorded:
            write_conditions(place, owner, conditions)
    except OSError as error:
        raise ConfigurationError(
            f"{place / CONDITIONS_FILE} cannot be written: {error.strerror}; a replica writes to its folder"
        ) from error
    return conditions
