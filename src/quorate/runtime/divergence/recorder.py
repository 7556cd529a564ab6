"""Serves reports on recent batches, and saves the data for `quorate repair` at shutdown."""

from __future__ import annotations

import asyncio
import logging
from typing import TYPE_CHECKING, Final

import msgspec

from quorate import native
from quorate.contract.hooks import hooks_of, unwrapped
from quorate.core.ports import Service
from quorate.core.replica import Replica
from quorate.core.tables import encode_snapshot
from quorate.folders.folder import ReplicaFolder
from quorate.host.writing import replace_file
from quorate.messages.batch_report import BatchReport
from quorate.messages.digests import checkpoint_digest
from quorate.messages.records import CheckpointRecord
from quorate.runtime.disk.durability import storage_of
from quorate.runtime.divergence.reports import Reporter, checksums_of, report_operations
from quorate.runtime.telemetry import Telemetry
from quorate.services.registry import BUILT_IN, has_classes
from quorate.services.store import StoreService
from quorate.services.table import TableService

if TYPE_CHECKING or not native.is_used:
    from quorate.contract.call_log import CallLog
else:
    from quorate_native import CallLog

DIVERGENCE_FILE: Final = "divergence"
_LOG_BYTES: Final = 32 << 20
_SAVED_MAX: Final = 32
_SAVE_SECONDS: Final = 3.0


class Saved(msgspec.Struct):
    """The checksums, batch reports and final checkpoint that a replica saves at shutdown."""

    checksums: dict[str, str]
    batches: dict[int, BatchReport]
    checkpoint: CheckpointRecord | None


def read_saved(folder: ReplicaFolder) -> Saved | None:
    """Read what a replica saved at shutdown. Returns None if the file is missing or damaged."""
    try:
        return msgspec.json.decode((storage_of(folder) / DIVERGENCE_FILE).read_bytes(), type=Saved)
    except (OSError, ValueError, msgspec.DecodeError):
        return None


def attach_call_log(service: Service, name: str, window: int) -> CallLog | None:
    """Create a call log, attach it to the service's table or store, and return it. Return None for a built-in service,
    which runs no user code and is spared the cost."""
    if name in BUILT_IN:
        return None
    service = unwrapped(service)
    log = CallLog(window, _LOG_BYTES // window, hooks_of(service).stored_checksums is None)
    if isinstance(service, TableService):
        service.table.call_log = log
    elif isinstance(service, StoreService):
        service.store.call_log = log
    return log


class Recorder:
    """Reports on a replica's batches since its stable checkpoint, and saves them at shutdown."""

    def __init__(self, folder: ReplicaFolder, replica: Replica, service: Service) -> None:
        self._folder = folder
        self._replica = replica
        self._service = unwrapped(service)
        self._disputed: set[int] = set()
        """Sequence numbers of the batches on which clients have requested reports. That is the only sign of a dispute,
        as replicas do not compare batches themselves."""
        self._checksums: dict[str, str] = {}
        self._checksum_inputs: object = None

    def numbers(self) -> range:
        """Return the sequence numbers of the batches executed since the stable checkpoint, including one whose replay
        stopped the replica."""
        core = self._replica.core
        return range(core.log.low_watermark + 1, max(core.last_executed, core.replay.differs_at) + 1)

    def checksums(self) -> dict[str, str]:
        """Return the batch checksums for the status report, cached until they change."""
        replay, numbers = self._replica.core.replay, self.numbers()
        writes = None if replay.calls is None else list(map(replay.calls.checksum, numbers))
        inputs = numbers, bytes(replay.ring or b""), writes
        if inputs != self._checksum_inputs:
            self._checksums, self._checksum_inputs = checksums_of(replay, numbers), inputs
        return self._checksums

    def report(self, number: int, shows_data: bool) -> BatchReport | None:
        """Describe a batch's calls and their outputs. Returns None if the batch is unknown."""
        core, classes = self._replica.core, has_classes(self._folder.configuration.service)
        self._disputed = {number, *self._disputed}.intersection(self.numbers())
        saved = read_saved(self._folder) if shows_data and number == core.replay.differs_at else None
        if saved is not None and number in saved.batches:  # the call log has the values of the replay
            return saved.batches[number]
        if core.replay.calls is not None and (note := core.replay.noted(number)) is not None:
            table = self._service.table if isinstance(self._service, TableService) else None
            return Reporter(table, classes, note[0], shows_data).report(*core.replay.calls.records(number))
        digest = core.log.decided_digest(number)
        batch = None if digest is None else core.log.batch(digest)
        return None if batch is None else report_operations(batch.requests, classes, shows_data)

    async def save(self, telemetry: Telemetry) -> None:
        """Save the final state and the disputed batches at shutdown.

        A replay may not reproduce this state even if all replicas agree: user code may have read a coarse clock.
        """
        replay = self._replica.core.replay
        disputed = sorted(self._disputed.intersection(self.numbers()))[:_SAVED_MAX]
        path = storage_of(self._folder) / DIVERGENCE_FILE
        if replay.calls is None and not disputed:  # a built-in service
            return
        if self._replica.last_executed < replay.until:  # the replay is unfinished: keep the previously saved state
            return
        try:
            batches = {number: report for number in disputed if (report := self.report(number, shows_data=True))}
            saved = Saved(self.checksums(), batches, await asyncio.wait_for(self._checkpoint(), _SAVE_SECONDS))
            replace_file(path, msgspec.json.encode(saved).decode(), 0o600)
        except Exception as error:  # noqa: BLE001 - whatever the service or the disk raises, the replica has to stop
            telemetry.say(logging.WARNING, "state-not-saved", {"why": repr(error)})

    async def _checkpoint(self) -> CheckpointRecord | None:
        """Checkpoint the current state to disk and return its record, or None if that is not possible now. A restart
        ignores it, like any checkpoint that is not stable."""
        core = self._replica.core
        if (newest := self._replica.newest_checkpoint()) is None:
            return None
        number, tables = newest
        digest = await self._digest(number)
        # Undoing tentative batches would replay the disputed ones. They are prepared, so a backup includes them anyway.
        if core.last_run > number:
            number, tables = core.last_run, core.tables.snapshot()
            digest = core.service.checkpoint(number) or await self._digest(number)
        return CheckpointRecord(number, checkpoint_digest(digest, tables.digest()), digest, encode_snapshot(tables))

    async def _digest(self, number: int) -> bytes:
        while (digest := self._replica.core.service.digest(number)) is None:
            await asyncio.sleep(0)
        return digest
