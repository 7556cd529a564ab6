"""Checks a recorded history for lost, duplicated or reordered queue elements and published messages. Pure.

Each `history.OperationRecord` holds one of these operations:

    push queue 1.7          put 1.7 at the end of the queue
    pop queue               wait for the first element and take it; the result is the element
    rest queue              what is left at the end; the result is all elements, with spaces between them
    publish news 1.7        send 1.7 to all subscribers
    hear news               a message has arrived; the result is its text

Every element and every message has a unique text.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from graphlib import CycleError, TopologicalSorter
from itertools import pairwise
from math import inf
from typing import Final

from quorate.lab.chaos.history import OperationRecord

_PROBLEMS_MAX: Final = 6
"""How many problems of each kind are shown."""


def wrong_with_queue(records: Sequence[OperationRecord]) -> list[str]:
    """Check a queue's history, and return the violations. Each element must reach exactly one caller, in push order."""
    pushed = _sent(records, "push")
    takers = _received(records, "pop")
    taken = Counter(text for texts in takers.values() for text in texts)
    taken.update(text for record in records if record.verb == "rest" for text in (record.result or "").split())
    lost = [text for text, record in pushed.items() if record.returned is not None and text not in taken]
    unknown = sum(1 for record in records if record.verb == "pop" and record.returned is None)
    problems = [f"{text} was never pushed, and somebody got it" for text in taken if text not in pushed]
    problems += [f"{text} was delivered {count} times" for text, count in taken.items() if count > 1]
    if len(lost) > unknown:  # each pop of unknown outcome may explain one loss
        problems.append(
            f"{len(lost)} elements were pushed and reached nobody, and only {unknown} callers do not know what they "
            f"got: {' '.join(lost[:_PROBLEMS_MAX])}"
        )
    put_back = _maybe_put_back(records, pushed)
    ordered = ([text for text in texts if text not in put_back] for texts in takers.values())
    return [f"queue: {one}" for one in (*problems[:_PROBLEMS_MAX], *_disorder(pushed, ordered))]


def wrong_with_messages(records: Sequence[OperationRecord]) -> list[str]:
    """Check a channel's history, and return the violations. Subscribers must receive only published messages, once
    each, in one common order and without gaps."""
    published = _sent(records, "publish")
    problems = []
    audience = _received(records, "hear")
    for subscriber, texts in audience.items():
        counts = Counter(texts)
        problems += [f"{subscriber} heard {text}, which was not published" for text in counts if text not in published]
        problems += [f"{subscriber} heard {text} {count} times" for text, count in counts.items() if count > 1]
        problems += [f"{subscriber} did not hear {text}" for text in _left_out(published, texts)]
    return [f"messages: {one}" for one in (*problems[:_PROBLEMS_MAX], *_disorder(published, audience.values()))]


def _sent(records: Sequence[OperationRecord], verb: str) -> dict[str, OperationRecord]:
    return {record.words[0]: record for record in records if record.verb == verb}


def _received(records: Sequence[OperationRecord], verb: str) -> dict[str, list[str]]:
    """Return the values that each caller received, in order."""
    received: defaultdict[str, list[str]] = defaultdict(list)
    for record in records:
        if record.verb == verb and record.result is not None:
            received[record.caller].append(record.result)
    return received


def _maybe_put_back(records: Sequence[OperationRecord], pushed: dict[str, OperationRecord]) -> set[str]:
    """Return the elements that a pop of unknown outcome may have taken. Its gateway puts such an element back, and
    later ones may pass it meanwhile. The pop can take effect until its caller is answered again."""
    pops = sorted((record for record in records if record.verb == "pop"), key=lambda record: record.invoked)
    unknown_since: dict[str, int] = {}
    spans: list[tuple[int, float]] = []
    for pop in pops:
        if pop.returned is None:
            unknown_since.setdefault(pop.caller, pop.invoked)
        elif pop.caller in unknown_since:
            spans.append((unknown_since.pop(pop.caller), pop.returned))
    spans += [(since, inf) for since in unknown_since.values()]
    return {
        pop.result
        for pop in pops
        if pop.result in pushed and pop.returned is not None
        if any(since < pop.returned and pushed[pop.result].invoked < until for since, until in spans)
    }


def _left_out(published: dict[str, OperationRecord], texts: Sequence[str]) -> list[str]:
    """Return the messages missing from *texts* that were certainly published between its first and last message."""
    first, last = (published.get(text) for text in (texts[0], texts[-1]))
    if first is None or last is None or first.returned is None:
        return []
    heard = set(texts)
    return [
        text
        for text, record in published.items()
        if text not in heard and record.returned is not None and first.returned < record.invoked
        if record.returned < last.invoked
    ]


def _disorder(sent: dict[str, OperationRecord], received: Iterable[Sequence[str]]) -> list[str]:
    """Return a violation if no total order is consistent with every sender's and every receiver's sequence."""
    senders: defaultdict[str, list[str]] = defaultdict(list)
    for text, record in sent.items():
        if record.returned is not None:
            senders[record.caller].append(text)
    order: TopologicalSorter[str] = TopologicalSorter()
    for texts in (*senders.values(), *received):
        for earlier, later in pairwise(dict.fromkeys(texts)):
            order.add(later, earlier)
    try:
        order.prepare()
    except CycleError as error:
        return [f"no order explains what callers saw: {' before '.join(error.args[1])}"]
    return []
