"""The replicated table of what the replicas have reported about their disks (SPACE-1, SPACE-2)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import msgspec
from msgspec import Struct

from quorate.core.quorum import quorums_of
from quorate.errors import MalformedMessage
from quorate.messages.protocol import Natural, Request

NEW_CLUSTER_BATCHES: Final = 1024
"""Capacities count up to this sequence number, so they never change the limits of an established cluster."""
OUT_OF_TURN: Final = "a disk report that is not its sender's next"


class DiskReport(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag="disk"):
    """The operation of a replica's request in session 0. The request's timestamp numbers its reports from 1."""

    is_low: bool = False
    capacity: Natural | None = None
    """The bytes available to a new cluster's state, if the service's initial limits need more."""


class DiskRow(Struct, frozen=True, array_like=True):
    """A replica's latest report."""

    number: Natural = 0
    report: DiskReport = DiskReport()


def report_in(request: Request) -> DiskReport | None:
    """The report in a request; None if it holds something else."""
    if request.session != 0 or len(request.operations) != 1:
        return None
    try:
        return msgspec.msgpack.decode(request.operations[0], type=DiskReport)
    except (msgspec.DecodeError, RecursionError, UnicodeDecodeError):
        return None


class DiskTable:
    """Rows are kept by public key, so the alarm survives a reconfiguration. Only those of present members count."""

    def __init__(self, members: Sequence[bytes]) -> None:
        self._members: Final = tuple(members)
        self._faults: Final = quorums_of(len(members)).faults if members else 0
        self._rows: dict[bytes, DiskRow] = {}
        self.alarm = False
        """Whether f + 1 members are low on space."""
        self.capacity: int | None = None
        """The (f + 1)-th smallest capacity: some correct member has no more."""

    def row(self, key: bytes) -> DiskRow:
        """A member that has never reported has enough space."""
        return self._rows.get(key, DiskRow())

    def next_request(self, key: bytes, report: DiskReport) -> Request:
        """The request with which a member replaces its row."""
        return Request(key, 0, self.row(key).number + 1, (msgspec.msgpack.encode(report),))

    def is_next(self, request: Request) -> bool:
        """Numbers have no gaps, so a compromised replica cannot use them up."""
        return request.timestamp == self.row(request.client).number + 1

    def updated(self, key: bytes, report: DiskReport, sequence_number: int) -> DiskReport:
        """What a member's row would hold after this report. Its capacity is set at most once."""
        capacity = self.row(key).report.capacity
        is_settled = capacity is not None or sequence_number > NEW_CLUSTER_BATCHES
        return DiskReport(report.is_low, capacity) if is_settled else report

    def execute(self, request: Request, report: DiskReport, sequence_number: int) -> None:
        """Record a member's report unless it is out of turn, and drop the rows of former members."""
        if self.is_next(request):
            row = DiskRow(request.timestamp, self.updated(request.client, report, sequence_number))
            self._set({key: self.row(key) for key in self._members} | {request.client: row})

    def encode(self) -> bytes:
        """The table in a checkpoint; empty until the first report."""
        return msgspec.msgpack.encode(self._rows) if self._rows else b""

    def restore(self, encoded: bytes) -> None:
        """Load what `encode` returned. Raises MalformedMessage."""
        try:
            self._set(msgspec.msgpack.decode(encoded, type=dict[bytes, DiskRow]) if encoded else {})
        except msgspec.DecodeError as error:
            raise MalformedMessage(f"not a table of disk reports: {error}") from None

    def _set(self, rows: dict[bytes, DiskRow]) -> None:
        self._rows = rows
        reports = [self.row(key).report for key in self._members]
        capacities = sorted(report.capacity for report in reports if report.capacity is not None)
        self.alarm = sum(report.is_low for report in reports) > self._faults
        self.capacity = capacities[self._faults] if len(capacities) > self._faults else None
