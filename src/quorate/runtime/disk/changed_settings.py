"""DISK-6: checks that a replica's stored records are compatible with its current `cluster.toml`. Pure.

A changed setting is accepted if nothing stored depends on it. Otherwise the replica does not start: it would drop
votes, or execute acknowledged requests differently.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from hashlib import sha256
from typing import Final, NamedTuple

import msgspec

from quorate.core.tables import decode_snapshot
from quorate.errors import ConfigurationError, MalformedMessage
from quorate.folders.folder import CLUSTER_FILE, ReplicaFolder
from quorate.messages.records import (
    CheckpointRecord,
    DecidedRecord,
    PreparedRecord,
    PrePreparedRecord,
    Record,
    RecoveryRecord,
    StableRecord,
    ViewRecord,
)
from quorate.services.registry import describe
from quorate.settings import ABOUT, NEWER_SWITCHES, Settings

_BY_BACKUP: Final = (
    "To change it, run `quorate backup` with the old value and without clients; then stop the replicas, edit "
    "cluster.toml, and run `quorate restore FILE DIR --replace`. If the other replicas run with the new value "
    "already, `quorate recover {folder} --clean` lets this one fetch their state"
)
_TO_MEMORY: Final = (
    "To change it and keep the data, stop one replica at a time, edit its cluster.toml, run `quorate recover {folder}` "
    "and start it. To begin empty, run `quorate init DIR --renew`"
)
_ANOTHER_SERVICE: Final = "For another service, make another cluster with `quorate init`"

Numbered = PrePreparedRecord | PreparedRecord | DecidedRecord | CheckpointRecord


class Stored(NamedTuple):
    """A summary of the stored records that may depend on a setting."""

    stable: int
    """The stable checkpoint; 0: there is none."""
    log: list[Numbered]
    """The records above the stable checkpoint. Their batches are replayed."""
    has_views: bool
    """Whether a VIEW-CHANGE or NEW-VIEW is kept. It is sent again to replicas that lack it, and they check it."""
    has_recoveries: bool
    """Whether any replica has recovered in this incarnation. The sequence number at which a recovery ends depends on
    the checkpoint interval."""

    @property
    def is_empty(self) -> bool:
        """Whether the replica has never voted."""
        return not (self.stable or self.log or self.has_views)


def stored_in(records: Sequence[Record]) -> Stored:
    """Summarise a replica's records. A recovering replica uses only its stable checkpoint."""
    stable = next((record.sequence_number for record in records if isinstance(record, StableRecord)), 0)
    checkpoints = (record for record in records if isinstance(record, CheckpointRecord))
    has_recoveries = any(map(_has_recoveries, checkpoints))
    if RecoveryRecord(False) in records:
        return Stored(stable, [], False, has_recoveries)
    log = [record for record in records if isinstance(record, Numbered) and record.sequence_number > stable]
    return Stored(stable, log, any(isinstance(record, ViewRecord) for record in records), has_recoveries)


def _has_recoveries(checkpoint: CheckpointRecord) -> bool:
    try:
        return bool(decode_snapshot(checkpoint.tables).recoveries)
    except MalformedMessage:  # `core.restart` deals with that
        return False


def _has_log(stored: Stored) -> bool:
    return bool(stored.log)


def _has_votes(stored: Stored) -> bool:
    return bool(stored.log) or stored.has_views


def _begins_empty(stored: Stored) -> bool:
    """Whether the replica has votes but no checkpoint, so its access table and format come from `cluster.toml`."""
    return not stored.stable and _has_votes(stored)


_HAS_RECORDS: Final[dict[str, Callable[[Stored], bool]]] = {
    "log": _has_log,
    "votes": _has_votes,
    "recoveries": lambda stored: _has_votes(stored) or stored.has_recoveries,
}
DEPENDS_ON: Final[dict[str, Callable[[Stored], bool]]] = {
    **{name: _HAS_RECORDS[about.affects] for name, about in ABOUT.items() if about.setting_class == "fixed"},
    "state_format": _begins_empty,
    "clients": _begins_empty,
    "replicas": lambda stored: not stored.is_empty,
    "replica_id": lambda stored: not stored.is_empty,
}
"""For each fixed setting or other fixed value, a predicate that tells whether stored records depend on it."""
MAY_GROW: Final = frozenset({"batch_requests_max", "batch_bytes_max"})
"""Limits that may be raised: they do not affect execution, and stored records still fit."""


def values_of(folder: ReplicaFolder) -> dict[str, str]:
    """Return the replica's configuration values by name, formatted for display."""
    configuration = folder.configuration
    values = msgspec.structs.asdict(configuration.settings) | {
        "service": configuration.service,
        "state_format": configuration.state_format,
        "replicas": configuration.replica_count,
        "replica_id": folder.replica_id,
        **({"configuration": configuration.number} if configuration.chain else {}),
    }
    clients = sorted(configuration.clients, key=lambda client: client.public_key)
    names = ", ".join(client.name for client in clients[:8])
    digest = sha256(msgspec.json.encode([client.stated() for client in clients])).hexdigest()[:16]
    shown = {name: msgspec.json.encode(value).decode() for name, value in values.items()}
    return shown | {"clients": f"[{names}] (digest of their keys and rights: {digest})"}


def refuse_unsafe_changes(folder: ReplicaFolder, before: Mapping[str, str], stored: Stored) -> None:
    """DISK-6: raise ConfigurationError if the records depend on a value that has changed. *before* has the values that
    they were written under. It is empty if these were not recorded."""
    now = values_of(folder)
    stored_number, number = int(before.get("configuration", 0)), folder.configuration.number
    if stored_number > number:
        raise ConfigurationError(
            f"{folder.path / CLUSTER_FILE} is of configuration {number}, but this replica has been in {stored_number}. "
            "Nothing was changed: copy that file from another replica"
        )
    transition = folder.configuration.transition
    if transition is not None and (stored.stable < transition.border or (before and stored_number < number)):
        return  # it has cast no vote in this configuration
    if before:  # versions that did not record these settings had no other values
        newer = ("operation_work_ms", *NEWER_SWITCHES)
        before = {**{name: msgspec.json.encode(getattr(Settings(), name)).decode() for name in newer}, **before}
    if folder.configuration.settings.durability == "memory" and not stored.is_empty:
        old = before.get("durability", '"sync" or "async"')
        raise _refusal(folder, "durability", old, "and what it holds would be lost", _TO_MEMORY)
    old = before.get("service", now["service"])
    if not stored.is_empty and len({_state_of(old), _state_of(now["service"])} - {None}) > 1:
        raise _refusal(folder, "service", old, "whose state the other service cannot read", _ANOTHER_SERVICE)
    for name, depends in DEPENDS_ON.items():
        old = before.get(name, now[name])
        if old != now[name] and depends(stored) and not (name in MAY_GROW and int(now[name]) > int(old)):
            raise _refusal(folder, name, old, "and what it holds depends on that", _BY_BACKUP)
    for name, evidence in _mismatches(folder.configuration.settings, stored):
        old = before.get(name, now[name])
        raise _refusal(folder, name, "another value" if old == now[name] else old, f"as {evidence}", _BY_BACKUP)


def _state_of(shown: str) -> str | None:
    """Return the kind of state that a service stores, or None for a user's class, which may derive from any service.

    All modules of replicated classes have the same kind, so one may be renamed.
    """
    service = shown.strip('"')
    if ":" in service:
        return None
    return service if ":" in describe(service).service else "objects"


def _mismatches(settings: Settings, stored: Stored) -> Iterator[tuple[str, str]]:
    """Find the settings that contradict the stored records, each with an explanation."""
    taken = [record.sequence_number for record in stored.log if isinstance(record, CheckpointRecord)]
    for number in (stored.stable, *taken):
        if number % settings.checkpoint_interval:
            yield "checkpoint_interval", f"it holds the checkpoint {number}"
    highest = max((record.sequence_number for record in stored.log), default=0)
    if highest > stored.stable + settings.window:
        yield "checkpoint_interval", f"it holds votes up to {highest}, beyond the window above {stored.stable}"
    are_signed = {bool(record.certificate) for record in stored.log if isinstance(record, PreparedRecord)}
    if are_signed == {settings.replica_authentication != "signature"}:
        yield "replica_authentication", f"its votes are {'signed' if True in are_signed else 'not signed'}"


def _refusal(folder: ReplicaFolder, name: str, old: str, why: str, remedy: str) -> ConfigurationError:
    return ConfigurationError(
        f"{folder.path / CLUSTER_FILE}: {name} is {values_of(folder)[name]}, but this replica's storage was written "
        f"with {old}, {why}. Nothing was changed: set it back. {remedy.format(folder=folder.path)}"
    )
