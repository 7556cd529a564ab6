"""Whether elements of a queue and published messages have reached those who waited for them. Without side effects.

Callers write down what they do in these words, as `history.Deed`:

    push queue 1.7          put 1.7 at the end of the queue
    pop queue               wait for the first element and take it; the result is the element
    rest queue              what is left at the end; the result is all elements, with spaces between them
    publish news 1.7        send 1.7 to all subscribers
    hear news               a message has arrived; the result is its text

Every element and every message has a text of its own.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from graphlib import CycleError, TopologicalSorter
from itertools import pairwise
from typing import Final

from quorate.lab.chaos.history import Deed

_PROBLEMS_MAX: Final = 6
"""How many problems of each kind are shown."""


def wrong_with_queue(deeds: Sequence[Deed]) -> list[str]:
    """What is wrong with the elements of one queue: each has to reach exactly one caller, in the order in which they
    were pushed."""
    pushed = _sent(deeds, "push")
    takers = _received(deeds, "pop")
    taken = Counter(text for texts in takers.values() for text in texts)
    taken.update(text for deed in deeds if deed.verb == "rest" for text in (deed.result or "").split())
    lost = [text for text, deed in pushed.items() if deed.returned is not None and text not in taken]
    unknown = sum(1 for deed in deeds if deed.verb == "pop" and deed.returned is None)
    problems = [f"{text} was never pushed, and somebody got it" for text in taken if text not in pushed]
    problems += [f"{text} was delivered {count} times" for text, count in taken.items() if count > 1]
    if len(lost) > unknown:  # whoever never learnt what it got may have got one
        problems.append(
            f"{len(lost)} elements were pushed and reached nobody, and only {unknown} callers do not know what they "
            f"got: {' '.join(lost[:_PROBLEMS_MAX])}"
        )
    return [f"queue: {one}" for one in (*problems[:_PROBLEMS_MAX], *_disorder(pushed, takers.values()))]


def wrong_with_messages(deeds: Sequence[Deed]) -> list[str]:
    """What is wrong with the messages of one channel: what a subscriber hears was published, comes once and in one
    order for everybody, and nothing is left out."""
    published = _sent(deeds, "publish")
    problems = []
    audience = _received(deeds, "hear")
    for subscriber, texts in audience.items():
        counts = Counter(texts)
        problems += [f"{subscriber} heard {text}, which was not published" for text in counts if text not in published]
        problems += [f"{subscriber} heard {text} {count} times" for text, count in counts.items() if count > 1]
        problems += [f"{subscriber} did not hear {text}" for text in _left_out(published, texts)]
    return [f"messages: {one}" for one in (*problems[:_PROBLEMS_MAX], *_disorder(published, audience.values()))]


def _sent(deeds: Sequence[Deed], verb: str) -> dict[str, Deed]:
    return {deed.words[0]: deed for deed in deeds if deed.verb == verb}


def _received(deeds: Sequence[Deed], verb: str) -> dict[str, list[str]]:
    """What each caller got, in its order."""
    received: defaultdict[str, list[str]] = defaultdict(list)
    for deed in deeds:
        if deed.verb == verb and deed.result is not None:
            received[deed.caller].append(deed.result)
    return received


def _left_out(published: dict[str, Deed], texts: Sequence[str]) -> list[str]:
    """Messages that were surely published between the first and the last one that a subscriber heard."""
    first, last = (published.get(text) for text in (texts[0], texts[-1]))
    if first is None or last is None or first.returned is None:
        return []
    heard = set(texts)
    return [
        text
        for text, deed in published.items()
        if text not in heard and deed.returned is not None and first.returned < deed.invoked
        if deed.returned < last.invoked
    ]


def _disorder(sent: dict[str, Deed], received: Iterable[Sequence[str]]) -> list[str]:
    """Whether no single order explains what everybody has sent and received. One caller sends one text after the
    other."""
    senders: defaultdict[str, list[str]] = defaultdict(list)
    for text, deed in sent.items():
        if deed.returned is not None:
            senders[deed.caller].append(text)
    order: TopologicalSorter[str] = TopologicalSorter()
    for texts in (*senders.values(), *received):
        for earlier, later in pairwise(dict.fromkeys(texts)):
            order.add(later, earlier)
    try:
        order.prepare()
    except CycleError as error:
        return [f"no order explains what callers saw: {' before '.join(error.args[1])}"]
    return []
