"""Resolves operations with unknown outcomes from their observed effects, for the linearizability check.

Such an operation may have taken effect at any time, or never, and trying every case for dozens of them is infeasible.
But each write leaves a unique mark: a token, a value or an addend. If a caller saw the mark, the operation had taken
effect by then. If none did, it need not have. The exception is an unseen write that made a compare-and-set fail, so a
second pass includes those.
"""

from __future__ import annotations

from collections.abc import Sequence

from quorate.lab.chaos.history import OperationRecord, addends_in, entries_in
from quorate.lab.sim.linearizability import Call, is_linearizable
from quorate.lab.sim.register import DONE


def can_have_happened(records: Sequence[OperationRecord]) -> bool:
    """Whether the operations on one register are linearizable."""
    likely, possible = likely_calls(records), possible_calls(records)
    return is_linearizable(likely) or (len(possible) > len(likely) and is_linearizable(possible))


def likely_calls(records: Sequence[OperationRecord]) -> list[Call]:
    """Return the completed calls, and the calls with an unknown outcome whose effect was observed.

    If these are linearizable, so is the whole history: the remaining calls can be assumed to have had no effect.
    """
    seen = _seen(records)
    return [_call(record, seen) for record in records if record.result is not None or mark_of(record) in seen]


def possible_calls(records: Sequence[OperationRecord]) -> list[Call]:
    """Return `likely_calls` plus the unseen writes, which may have made a compare-and-set fail."""
    seen = _seen(records)
    return [
        _call(record, seen)
        for record in records
        if record.result is not None or mark_of(record) in seen or record.verb in ("write", "swap")
    ]


def mark_of(record: OperationRecord) -> str:
    """Return the unique value (mark) that an operation writes; empty for a read."""
    return record.words[-1] if record.words else ""


def marks_in(record: OperationRecord) -> list[str]:
    """Return the unique values (marks) of the writes that this operation's result reveals."""
    result = record.result or ""
    kind = record.key.partition("-")[0]
    if record.verb == "swap":
        return record.words[:1] if result == DONE.decode() else []
    if record.verb == "write":
        return []
    if kind in ("log", "ledger"):
        return entries_in(result)
    return [str(one) for one in addends_in(result)] if kind == "counter" else [result]


def _seen(records: Sequence[OperationRecord]) -> dict[str, OperationRecord]:
    """Map each written value to the earliest answered operation that observed it."""
    seen: dict[str, OperationRecord] = {}
    answered = (record for record in records if record.returned is not None)
    for record in sorted(answered, key=lambda one: one.call.returned):
        for mark in marks_in(record):
            seen.setdefault(mark, record)
    return seen


def _call(record: OperationRecord, seen: dict[str, OperationRecord]) -> Call:
    """Convert an operation to a `Call` for the linearizability checker.

    If its outcome is unknown but another operation observed its value, it gets that operation's return time. An append
    also gets its result from that observation.
    """
    observation = seen.get(mark_of(record))
    if record.result is not None or observation is None:
        return record.call
    call = record.call._replace(returned=observation.call.returned)
    if record.verb != "append":
        return call
    entries = entries_in(observation.result or "")
    before = entries[: entries.index(mark_of(record)) + 1]
    return call._replace(results=("".join(before).encode(),))
