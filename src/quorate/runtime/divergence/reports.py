"""Turns a replica's checksums and call log into reports that a client can compare."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from hashlib import blake2b
from typing import Any, Final

import msgspec

from quorate.contract.call_log import OPERATION, RESULT, TIMER, WRITE, Record, decode_records
from quorate.core.replay import Replay
from quorate.messages.batch_report import TEXT_MAX, BatchReport, CallReport, Output
from quorate.messages.protocol import Request
from quorate.objects.engine.naming import UNREADABLE, Fields, Target, show_answer, targets_of
from quorate.objects.rows import Rows, encode
from quorate.runtime.disk.attempts import show_operation

TICK: Final = "a timer or `tick`"
_REPORT_BYTES_MAX: Final = 256 << 10
_OPERATIONS_MAX: Final = 100
_LATER: Final = CallReport("a later call of the batch")


def checksums_of(replay: Replay, numbers: Iterable[int]) -> dict[str, str]:
    """Return a checksum of each known batch's results and writes, by sequence number."""
    log, checksums = replay.calls, {}
    for number in numbers:
        writes = log.checksum(number) if log is not None and log.sums_writes else 0
        if writes is not None and (note := replay.noted(number)) is not None:
            seed, checksum = note
            checksums[str(number)] = _digest(seed, checksum, writes)
    return checksums


def _digest(seed: bytes, *parts: object) -> str:
    """Hash *parts* with the batch's seed as key, so that short values cannot be guessed. Reports omit the seed."""
    return blake2b(encode(parts), key=seed, digest_size=6).hexdigest()


def title_of(operation: bytes, has_classes: bool, shows_data: bool = True, size: int | None = None) -> str:
    """Describe an operation."""
    if has_classes and (targets := targets_of(operation)):
        return _clip(" + ".join(dict.fromkeys(target.title(shows_data) for target in targets)))
    return f"the operation {show_operation(operation, size)}" if shows_data else "an operation"


def report_operations(requests: Iterable[Request], has_classes: bool, shows_data: bool = True) -> BatchReport:
    """Build a batch report that lists only the operations, for a batch whose outputs were not recorded."""
    operations = [one for request in requests for one in request.operations]
    calls = [CallReport(title_of(one, has_classes, shows_data)) for one in operations[:_OPERATIONS_MAX]]
    return BatchReport([*calls, _LATER] if len(operations) > len(calls) else calls or [CallReport(TICK)])


class Reporter:
    """Builds a batch's report from its call log records. Unless *shows_data* is set, the report names only classes,
    methods and fields."""

    def __init__(self, table: Rows | None, has_classes: bool, seed: bytes, shows_data: bool) -> None:
        self._table = table
        self._has_classes = has_classes
        self._seed = seed
        self._shows_data = shows_data

    def report(self, records: bytes, is_complete: bool) -> BatchReport:
        """Build a batch's report from the output of `CallLog.records`."""
        groups = [[Record(TIMER, b"", b"")]]  # the tick comes first, and has no record of its own
        for record in decode_records(records):
            if record.kind in (OPERATION, TIMER):
                groups.append([])
            groups[-1].append(record)
        calls: list[CallReport] = []
        size = 0
        for group in groups:
            call = self._call(group[0], group[1:])
            size += len(msgspec.json.encode(call))
            if size > _REPORT_BYTES_MAX or (group is groups[-1] and not is_complete):
                return BatchReport([*calls, CallReport(call.title), _LATER])
            calls.append(call)
        return BatchReport(calls)

    def _call(self, first: Record, rest: list[Record]) -> CallReport:
        targets: list[Target] = []
        if first.kind == OPERATION:
            title = title_of(first.value, self._has_classes, self._shows_data)
            targets = targets_of(first.value)
        else:
            with suppress(*UNREADABLE):
                targets = [msgspec.msgpack.decode(first.value, type=Target)]
            title = f"the timer {targets[0].title(self._shows_data)}" if targets else TICK
        writes = {record.key: record for record in rest if record.kind == WRITE}
        writes = dict(sorted(writes.items()))
        outputs = list(self._fields(targets, writes) if self._has_classes else self._keys(writes))
        show = show_answer if self._has_classes else repr
        outputs += (self._output("", show(record.value), record) for record in rest if record.kind == RESULT)
        return CallReport(_clip(title), outputs)

    def _keys(self, writes: dict[bytes, Record]) -> Iterator[Output]:
        for key, record in writes.items():
            yield self._output(repr(key) if self._shows_data else "its keys", repr(self._value(record)), record)

    def _fields(self, targets: list[Target], writes: dict[bytes, Record]) -> Iterator[Output]:
        table, rows = self._table, {key: self._value(record) for key, record in writes.items()}
        assert table is not None
        keys = {*(target.key for target in targets), *rows}
        fields = Fields(keys, lambda key: rows[key] if key in rows and not writes[key].rest else table.get(key))
        for key, row in rows.items():
            for field, part, text in fields.split(key, row):
                yield self._output(field, text, writes[key] if part is None else (key, part))

    def _value(self, write: Record) -> Any:
        if self._table is not None:  # a store's values are plain bytes
            with suppress(*UNREADABLE):
                return msgspec.msgpack.decode(write.value)
        return write.value or None

    def _output(self, field: str, text: str, contents: object) -> Output:
        return Output(_digest(self._seed, field, contents), _clip(field), _clip(text) if self._shows_data else "")


def _clip(text: str) -> str:
    """Shorten a text in the middle, since an appended list differs at its end."""
    half = (TEXT_MAX - 3) // 2
    return text if len(text) <= TEXT_MAX else f"{text[:half]}...{text[-half:]}"
