"""The replicated table of disk space reports (SPACE-1, SPACE-2, SPACE-6)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Annotated, Final

import msgspec
from msgspec import Meta, Struct

from quorate.contract.headroom import NO_LIMIT, Headroom, new_headroom
from quorate.core.quorum import quorums_of
from quorate.messages.codec import DECODE_ERRORS, decode_as
from quorate.messages.protocol import Natural, Request

NEW_CLUSTER_BATCHES: Final = 1024
"""Last sequence number at which reported disk capacities are accepted. They size a new cluster's limits, and must not
change an established one's."""
OUT_OF_TURN: Final = "a disk report that is not its sender's next"


class DiskReport(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, tag="disk"):
    """A replica's disk space report, ordered in session 0. The request's timestamp numbers the reports from 1."""

    is_low: bool = False
    capacity: Natural | None = None
    """Disk bytes available to a new cluster's state. Reported only if that is less than the service's initial limits
    need."""
    limit: Annotated[int, Meta(ge=-NO_LIMIT)] | None = None
    """The value of `DiskTable.grown` up to which this disk can hold the state."""


class DiskRow(Struct, frozen=True, array_like=True):
    """A replica's latest report."""

    number: Natural = 0
    report: DiskReport = DiskReport()


_decode_table: Final = msgspec.msgpack.Decoder(tuple[dict[bytes, DiskRow], int]).decode


def report_in(request: Request) -> DiskReport | None:
    """The report in a request; None if it holds something else."""
    if request.session != 0 or len(request.operations) != 1:
        return None
    try:
        return msgspec.msgpack.decode(request.operations[0], type=DiskReport)
    except DECODE_ERRORS:
        return None


def decode_table(encoded: bytes) -> tuple[dict[bytes, DiskRow], int]:
    """The rows of an encoded table, and its `grown`. Raises MalformedMessage."""
    return decode_as(_decode_table, encoded, "a table of disk reports") if encoded else ({}, 0)


class DiskTable:
    """The latest disk report of each replica. Only current members count.

    Rows are keyed by public key, so the alarm survives a reconfiguration.
    """

    def __init__(self, members: Sequence[bytes], headroom: Headroom | None = None) -> None:
        self._members: Final = tuple(members)
        self._faults: Final = quorums_of(len(members)).faults if members else 0
        self._rows: dict[bytes, DiskRow] = {}
        self.headroom = headroom or new_headroom()
        self._is_low = False
        self._limit = NO_LIMIT
        self.capacity: int | None = None
        """The (f + 1)-th smallest reported disk capacity, so at least one correct member has this much or less."""

    @property
    def alarm(self) -> bool:
        """Whether f + 1 members are low on space, or the state has outgrown their limits."""
        return self._is_low or self.headroom[0] < 0

    @property
    def is_empty(self) -> bool:
        """Whether no member has reported yet."""
        return not self._rows

    @property
    def grown(self) -> int:
        """Bytes by which the service's state has grown since the first disk report; may be negative. Until that report,
        the value is local to this replica."""
        return self._limit - self.headroom[0]

    def row(self, key: bytes) -> DiskRow:
        """Return a member's row. One that has never reported is assumed to have enough space."""
        return self._rows.get(key, DiskRow())

    def next_request(self, key: bytes, report: DiskReport) -> Request:
        """Build the request for a member's next disk report."""
        return Request(key, 0, self.row(key).number + 1, (msgspec.msgpack.encode(report),))

    def is_next(self, request: Request) -> bool:
        """Whether this is its sender's next report. Gaps are refused, so a faulty replica cannot exhaust the
        numbers."""
        return request.timestamp == self.row(request.client).number + 1

    def updated(self, key: bytes, report: DiskReport, sequence_number: int) -> DiskReport:
        """Return a member's row as updated by this report. Its capacity is set at most once."""
        capacity = self.row(key).report.capacity
        is_settled = capacity is not None or sequence_number > NEW_CLUSTER_BATCHES
        return DiskReport(report.is_low, capacity, report.limit) if is_settled else report

    def execute(self, request: Request, report: DiskReport, sequence_number: int) -> None:
        """Record a member's report unless it is out of turn, and drop the rows of former members."""
        if self.is_next(request):
            row = DiskRow(request.timestamp, self.updated(request.client, report, sequence_number))
            rows = {key: self.row(key) for key in self._members} | {request.client: row}
            self._set(rows, 0 if self.is_empty else self.grown)

    def encode(self) -> bytes:
        """The table in a checkpoint; empty until the first report."""
        return msgspec.msgpack.encode((self._rows, self.grown)) if self._rows else b""

    def restore(self, encoded: bytes) -> None:
        """Load what `encode` returned. Raises MalformedMessage."""
        self._set(*decode_table(encoded))

    def detach(self) -> None:
        """Stop sharing the service's headroom counter and keep a copy, so that another table can take the counter
        over."""
        self.headroom = self.headroom[:]

    def _set(self, rows: dict[bytes, DiskRow], grown: int) -> None:
        self._rows = rows
        reports = [self.row(key).report for key in self._members]
        self._is_low = sum(report.is_low for report in reports) > self._faults
        self.capacity = self._agreed([report.capacity for report in reports])
        limit = self._agreed([report.limit for report in reports])
        self._limit = NO_LIMIT if limit is None else min(limit, NO_LIMIT)
        self.headroom[0] = self._limit - grown

    def _agreed(self, values: list[int | None]) -> int | None:
        """The (f + 1)-th smallest value, which lies between two correct members' values. None counts as infinite."""
        known = sorted(value for value in values if value is not None)
        return known[self._faults] if len(known) > self._faults else None
