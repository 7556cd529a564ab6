"""Pure checks of a chaos run's history: correctness and availability."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Final

from quorate.lab.attack.measure import Appended, account, gaps_of
from quorate.lab.attack.verdict import unexplained
from quorate.lab.chaos.evidence import can_have_happened, likely_calls
from quorate.lab.chaos.history import Deed, addends_in, balances_of, by_key

_PROBLEMS_MAX: Final = 6
"""How many problems of each kind are shown."""


def wrong_in(deeds: Sequence[Deed], final: Mapping[str, str]) -> list[str]:
    """Return the violations in a history. *final* has the last value of every key that could be read at the end."""
    histories = by_key(deeds)
    impossible = {key: likely_calls(some) for key, some in histories.items() if not can_have_happened(some)}
    kinds = (_misaccounted(histories, final), _unbalanced(deeds), unexplained(impossible))
    return [problem for problems in kinds for problem in problems[:_PROBLEMS_MAX]]


def _misaccounted(histories: Mapping[str, Sequence[Deed]], final: Mapping[str, str]) -> list[str]:
    """Texts, transfers and additions that were acknowledged but are missing, or are there twice."""
    values = {key: value for key, value in final.items() if key.startswith(("log", "ledger"))}
    for key in (key for key in final if key.startswith("counter")):
        values[key] = "".join(f"{addend}." for addend in addends_in(final[key]))
    return account({key: _appended(histories[key]) for key in values}, values)


def _appended(deeds: Sequence[Deed]) -> Appended:
    texts = [(deed, deed.words[0].rstrip(".") + ".") for deed in deeds if deed.verb in ("append", "add")]
    acknowledged = [text for deed, text in texts if deed.result is not None]
    return Appended(acknowledged, [text for deed, text in texts if deed.result is None])


def _unbalanced(deeds: Sequence[Deed]) -> list[str]:
    """Reads in which a ledger and its accounts did not fit together: a transaction was executed in parts."""
    return [
        f"{deed.key}: the accounts hold {deed.balances}, the ledger says {balances_of(deed.result)}: {deed}"
        for deed in deeds
        if deed.balances is not None and deed.result is not None and deed.balances != balances_of(deed.result)
    ]


def final_values(deeds: Sequence[Deed]) -> dict[str, str]:
    """Return each key's final value, from the reads of the caller named `the end`."""
    reads = (deed for deed in deeds if deed.caller == "the end" and deed.verb == "read")
    return {deed.key: deed.result for deed in reads if deed.result is not None}


def longest_gaps(deeds: Sequence[Deed], since: int, until: int, outages: Sequence[tuple[int, int]]) -> tuple[int, int]:
    """The longest times without any answer, in microseconds: one that overlaps with an *outage* (all replicas were
    killed), and one that does not."""
    answered = sorted(deed.returned for deed in deeds if deed.returned is not None)
    during, otherwise = [0], [0]
    for first, last in gaps_of(answered, since, until):
        touched = any(begin < last and first < end for begin, end in outages)
        (during if touched else otherwise).append(last - first)
    return max(during), max(otherwise)


def failures_of(deeds: Sequence[Deed]) -> dict[str, int]:
    """Count the operations with an unknown outcome, by cause."""
    return dict(Counter(deed.error_type or deed.failure for deed in deeds if deed.returned is None).most_common())
