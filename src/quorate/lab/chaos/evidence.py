"""Resolves operations with unknown outcomes from their observed effects, for the linearizability check.

Such an operation may have taken effect at any time, or never, and trying every case for dozens of them is infeasible.
But each write leaves a unique mark: a token, a value or an addend. If a caller saw the mark, the operation had taken
effect by then. If none did, it need not have. The exception is an unseen write that made a compare-and-set fail, so a
second pass includes those.
"""

from __future__ import annotations

from collections.abc import Sequence

from quorate.lab.chaos.history import Deed, addends_in, entries_in
from quorate.lab.sim.linearizability import Call, is_linearizable
from quorate.lab.sim.register import DONE


def can_have_happened(deeds: Sequence[Deed]) -> bool:
    """Whether the operations on one register are linearizable."""
    likely, possible = likely_calls(deeds), possible_calls(deeds)
    return is_linearizable(likely) or (len(possible) > len(likely) and is_linearizable(possible))


def likely_calls(deeds: Sequence[Deed]) -> list[Call]:
    """Return the answered calls and those whose effect was seen. If these are linearizable, the whole history is: the
    others never took effect."""
    seen = _seen(deeds)
    return [_call(deed, seen) for deed in deeds if deed.result is not None or mark_of(deed) in seen]


def possible_calls(deeds: Sequence[Deed]) -> list[Call]:
    """Return `likely_calls` plus the unseen writes, which may have made a compare-and-set fail."""
    seen = _seen(deeds)
    return [
        _call(deed, seen)
        for deed in deeds
        if deed.result is not None or mark_of(deed) in seen or deed.verb in ("write", "swap")
    ]


def mark_of(deed: Deed) -> str:
    """Return the unique value (mark) that an operation writes; empty for a read."""
    return deed.words[-1] if deed.words else ""


def marks_in(deed: Deed) -> list[str]:
    """Return the unique values (marks) of the writes that this operation's result reveals."""
    result = deed.result or ""
    kind = deed.key.partition("-")[0]
    if deed.verb == "swap":
        return deed.words[:1] if result == DONE.decode() else []
    if deed.verb == "write":
        return []
    if kind in ("log", "ledger"):
        return entries_in(result)
    return [str(one) for one in addends_in(result)] if kind == "counter" else [result]


def _seen(deeds: Sequence[Deed]) -> dict[str, Deed]:
    """Map each written value to the earliest answered operation that observed it."""
    seen: dict[str, Deed] = {}
    answered = (deed for deed in deeds if deed.returned is not None)
    for deed in sorted(answered, key=lambda one: one.call.returned):
        for mark in marks_in(deed):
            seen.setdefault(mark, deed)
    return seen


def _call(deed: Deed, seen: dict[str, Deed]) -> Call:
    """Convert an operation for the checker. If its outcome is unknown but its value was observed, it returns with that
    observation, which also gives an append's result."""
    witness = seen.get(mark_of(deed))
    if deed.result is not None or witness is None:
        return deed.call
    call = deed.call._replace(returned=witness.call.returned)
    if deed.verb != "append":
        return call
    entries = entries_in(witness.result or "")
    before = entries[: entries.index(mark_of(deed)) + 1]
    return call._replace(results=("".join(before).encode(),))
