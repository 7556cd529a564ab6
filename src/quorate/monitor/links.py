"""Diagnoses broken links between replicas, and their effect on fault tolerance. Pure.

A link is down if either end says so. A faulty replica can thus discredit only its own links, which counts as one fault.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import permutations
from typing import Final

from quorate.host.manual import MANUAL
from quorate.messages.reasons import CERTIFICATE_CODES, Code, Reason
from quorate.messages.report import CONNECTED
from quorate.monitor.answers import Replica
from quorate.monitor.certificates import fault_of
from quorate.runtime.health.agreement import name_replicas
from quorate.runtime.health.hearing import is_silent

Pair = tuple[int, int]
"""The two ends of a link, the lower id first."""
_REASON_LETTERS_MAX: Final = 200
_CONNECTING_SECONDS: Final = 10
_WHILE_CONNECTING: Final = (Code.OTHER, Code.CONNECTION_REFUSED, Code.HANDSHAKE_CLOSED, Code.HANDSHAKE_SILENT)


def dead_links(replicas: Sequence[Replica], intervals: Mapping[int, int]) -> dict[Pair, Reason]:
    """Return the broken links between reachable replicas, each with its reason.

    *intervals* has the status interval of each replica that is expected to send messages. The silence of others, such
    as one with a full disk, does not indicate a broken link.
    """
    found: dict[Pair, Reason] = {}
    answering = [replica for replica in reversed(replicas) if replica.reachable]  # the dialer knows the cause
    for one, other in permutations(answering, 2):
        own, peer = one.id, other.id
        state = one.links.get(str(peer), CONNECTED)
        heard = (one.peers or {}).get(str(peer))
        if peer in one.duplicates and own < peer:  # the higher id dials; this explains whatever the dialer has said
            found[own, peer] = Reason(f"replica {own} says: two processes connect as replica {peer}", Code.DUPLICATE)
            continue
        if state != CONNECTED:
            why = Reason(f"replica {own} says: {state[:_REASON_LETTERS_MAX]}", one.code_of(state))
            uptimes = (end.uptime_seconds for end in (one, other) if end.uptime_seconds is not None)
            if why.code in _WHILE_CONNECTING and any(seconds < _CONNECTING_SECONDS for seconds in uptimes):
                why = why._replace(code=Code.JUST_STARTED)
        elif heard and own in intervals and peer in intervals and is_silent(heard.silent_seconds, intervals[peer]):
            what = "gets bytes, but has had no STATUS, from" if heard.brings_bytes else "has heard nothing of"
            text = f"replica {own} {what} replica {peer} for {heard.silent_seconds:.0f} seconds"
            why = Reason(text, Code.OVERLOADED if heard.brings_bytes else Code.OTHER)
        else:
            continue
        found.setdefault((min(own, peer), max(own, peer)), why)
    return dict(sorted(found.items()))


def culprits(dead: Collection[Pair]) -> Iterator[tuple[int, list[Pair]]]:
    """Yield (replica id, its dead links) for a greedy vertex cover of *dead*, the replica with most links first.

    A smaller cover may exist, so the fault margin is never overestimated.
    """
    left = sorted(dead)
    while left:
        counts = Counter(end for pair in left for end in pair)
        worst = max(counts, key=lambda end: (counts[end], end))
        yield worst, [pair for pair in left if worst in pair]
        left = [pair for pair in left if worst not in pair]


def fully_linked(group: Collection[int], dead: Collection[Pair]) -> set[int]:
    """Return a subset of *group* with no broken link between its members."""
    within = [pair for pair in dead if pair[0] in group and pair[1] in group]
    return set(group) - {replica for replica, _ in culprits(within)}


def can_form_quorums(group: Collection[int], dead: Collection[Pair], quorum: int) -> bool:
    """Whether *group* has a subset in which each replica is linked to a quorum. The quorums may differ: with the links
    0-1 and 2-3 down, four replicas still make progress."""
    left = set(group)
    while lacking := {
        own for own in left if sum((min(own, peer), max(own, peer)) not in dead for peer in left) < quorum
    }:
        left -= lacking
    return bool(left)


def describe_links(dead: Mapping[Pair, Reason]) -> Iterator[str]:
    """Report each replica with dead links as a problem."""
    contested = [pair for pair, why in dead.items() if why.code is Code.DUPLICATE]
    for replica in sorted({dialer for _, dialer in contested}):
        reporters = name_replicas([listener for listener, dialer in contested if dialer == replica])
        yield (
            f"replica {replica} runs twice, according to {reporters}: two processes with its key take each other's "
            f"links. Stop the copy, such as a cloned machine, and see {MANUAL}/operations/trouble.md"
        )
    for replica, pairs in culprits(dead.keys() - contested):
        others = [end for pair in pairs for end in pair if end != replica]
        why = dead[pairs[0]]
        state, suspects = _explain(why.code)
        what = (
            f"the link between {name_replicas(pairs[0])} is {state}"
            if len(pairs) == 1
            else f"the links between replica {replica} and {name_replicas(others)} are {state}"
        )
        is_early = why.code is Code.JUST_STARTED
        advice = "one of them has just started, so wait" if is_early else f"check {suspects}, and their logs"
        yield f"{what} ({why.text}): {advice}"


def _explain(code: Code) -> tuple[str, str]:
    """Return a failed link's state in words, and what the operator should check."""
    if code in CERTIFICATE_CODES:
        return "down", "their tls.pem, authority.pem and clocks"
    if code is Code.OVERLOADED:
        return "overloaded", "whether their lines are too narrow for the load"
    return "down", "the firewalls and routes between their machines"


def _silences(replica: Replica, replicas: Sequence[Replica], interval: int) -> list[bool]:
    """Return, for each peer connected to *replica*, whether that peer reports it as silent."""
    told = (heard for other in replicas if (heard := (other.peers or {}).get(str(replica.id))))
    return [is_silent(heard.silent_seconds, interval) for heard in told]


def says_nothing(replica: Replica, replicas: Sequence[Replica], weak: int, interval: int) -> bool:
    """Whether an unreachable replica is also silent to f + 1 peers that are connected to it."""
    return not replica.reachable and sum(_silences(replica, replicas, interval)) >= weak


def seen_by_others(replicas: Sequence[Replica], weak: int, interval: int) -> Iterator[str]:
    """Report how f + 1 peers see each replica that this client cannot reach."""
    for replica in replicas:
        if replica.reachable:
            continue
        if says_nothing(replica, replicas, weak, interval):
            yield (
                f"replica {replica.id} is connected to the others and says nothing: its disk hangs, its process is "
                "suspended or very busy, or its network has just failed"
            )
        elif _silences(replica, replicas, interval).count(False) >= weak:
            advice = (
                "links that are open outlast a certificate, so mend that before any restart"
                if fault_of(replica)
                else "check the network between this client and that replica too"
            )
            yield f"the others have heard replica {replica.id} lately: {advice}"
