"""Pure checks of a chaos run's history: correctness and availability."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Final

from quorate.lab.attack.measure import Appended, account, gaps_of
from quorate.lab.attack.verdict import unexplained
from quorate.lab.chaos.evidence import can_have_happened, likely_calls
from quorate.lab.chaos.history import OperationRecord, addends_in, balances_of, by_key

_PROBLEMS_MAX: Final = 6
"""How many problems of each kind are shown."""


def wrong_in(records: Sequence[OperationRecord], final: Mapping[str, str]) -> list[str]:
    """Return the violations in a history. *final* has the last value of every key that could be read at the end."""
    histories = by_key(records)
    impossible = {key: likely_calls(some) for key, some in histories.items() if not can_have_happened(some)}
    kinds = (_misaccounted(histories, final), _unbalanced(records), unexplained(impossible))
    return [problem for problems in kinds for problem in problems[:_PROBLEMS_MAX]]


def _misaccounted(histories: Mapping[str, Sequence[OperationRecord]], final: Mapping[str, str]) -> list[str]:
    """Report acknowledged appends, transfers and additions that were lost or duplicated."""
    values = {key: value for key, value in final.items() if key.startswith(("log", "ledger"))}
    for key in (key for key in final if key.startswith("counter")):
        values[key] = "".join(f"{addend}." for addend in addends_in(final[key]))
    return account({key: _appended(histories[key]) for key in values}, values)


def _appended(records: Sequence[OperationRecord]) -> Appended:
    texts = [(record, record.words[0].rstrip(".") + ".") for record in records if record.verb in ("append", "add")]
    acknowledged = [text for record, text in texts if record.result is not None]
    return Appended(acknowledged, [text for record, text in texts if record.result is None])


def _unbalanced(records: Sequence[OperationRecord]) -> list[str]:
    """Report atomicity violations: reads whose ledger and balances disagree."""
    return [
        f"{record.key}: the accounts hold {record.balances}, the ledger says {balances_of(record.result)}: {record}"
        for record in records
        if record.balances is not None and record.result is not None and record.balances != balances_of(record.result)
    ]


def final_values(records: Sequence[OperationRecord]) -> dict[str, str]:
    """Return each key's final value, from the reads of the caller named `the end`."""
    reads = (record for record in records if record.caller == "the end" and record.verb == "read")
    return {record.key: record.result for record in reads if record.result is not None}


def longest_gaps(
    records: Sequence[OperationRecord], since: int, until: int, outages: Sequence[tuple[int, int]]
) -> tuple[int, int]:
    """Return the longest gap between replies that overlaps a whole-cluster outage, and the longest that does not.

    Both are in microseconds.
    """
    answered = sorted(record.returned for record in records if record.returned is not None)
    during, otherwise = [0], [0]
    for first, last in gaps_of(answered, since, until):
        touched = any(begin < last and first < end for begin, end in outages)
        (during if touched else otherwise).append(last - first)
    return max(during), max(otherwise)


def failures_of(records: Sequence[OperationRecord]) -> dict[str, int]:
    """Count the operations with an unknown outcome, by cause."""
    return dict(
        Counter(record.error_type or record.failure for record in records if record.returned is None).most_common()
    )
