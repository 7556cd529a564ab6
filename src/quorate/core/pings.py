"""Measures the links between replicas, and suppresses retransmission of data that is still in flight.

LINK-1  A replica sends a PING to a peer about once a second, and after each fetch and each retransmission. The PONG
        says how long the link takes (`estimates`), and that everything before the PING has arrived and was answered.
LINK-4  A peer is not asked for the same item again before that PONG. Others are asked when the answer is overdue.
LINK-5  What a STATUS lacks may be on its way. Over a long link, or if it is large, it is sent only if a STATUS still
        lacks it after a PONG, and after the time for its bytes.
LINK-7  Any peer can relay a signed message. With f > 1, relaying waits for a PONG on any link, and for a pause that
        grows with f. During a view change such a group also sends STATUS less often.
LINK-9  An answer may be larger than expected, wait behind others, or share the replica's line with them. So the bytes
        that come from its sender meanwhile earn it more time, up to a bound. Silence earns nothing.
LINK-10 A replica that returns lacks the most just when its links are not measured. So batches wait for the first PONGs,
        for at most half a timeout.

Clients measure their answers instead (LINK-6 and LINK-8, `client.pacing`; LINK-11, `client.large_answers`).

PING and PONG travel as FETCH-BATCHES for a digest that no batch has. An older version reads that and says nothing, so
its link stays unmeasured and has the fixed times alone.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from quorate.core.context import MILLISECOND, Core
from quorate.core.estimates import BLOCK_BYTES, FASTEST_KEPT
from quorate.core.links import Link, Sent, Subject, remember
from quorate.core.ports import Opened
from quorate.messages.protocol import FetchBatches

_STAMP_BYTES: Final = 8
PING: Final = b"PING".ljust(24, b"\0")
PONG: Final = b"PONG".ljust(24, b"\0")
"""Prefixes that disguise a PING or PONG as a batch digest. A timestamp fills the remaining bytes."""
PING_INTERVALS: Final = 9
"""Status intervals between periodic PINGs. An idle peer sends a STATUS every ten."""
EARNED_TIMEOUTS: Final = 20
"""Maximum extra wait for an answer while its sender's bytes keep arriving, in timeouts (LINK-9).
By default that covers three frames of maximum size at 20 Mbit/s."""
STATE: Final[Subject] = ()
"""The key of a state fetch in `Link.asked`. One key is enough, as at most one fetch is outstanding per peer."""
CERTIFICATE: Final[Subject] = b"certificate"
"""The key of all checkpoint certificates in `Link.lacked`. They share it because a busy cluster makes a new certificate
before the relay delay ends."""


def opened(core: Core, peer: int) -> None:
    """Reset a link's state on connection. Data in flight is lost, and the peer may now run another version."""
    core.links.opened[peer] = Link(core.settings.view_change_timeout_ms * MILLISECOND)
    core.links.reconsider(core.quorums.faults)


def heard(core: Core, peer: int) -> None:
    """Send a PING if one is due. Called once a peer has shown that it is up and knows this replica's keys."""
    link = core.links.opened.get(peer)
    if link is not None and (not link.pinged or core.now >= link.pinged + PING_INTERVALS * core.status_interval):
        _ping(core, peer, link)


def measure_first(core: Core, peer: int) -> None:
    """Send a link's first PING ahead of a fetch. If the PONG queued behind the response, the peer would be mistaken for
    an older version, and asked repeatedly."""
    link = core.links.opened.get(peer)
    if link is not None and not link.pinged:
        _ping(core, peer, link)


def is_network_unknown(core: Core) -> bool:
    """LINK-10: whether the replica has just started, and the PONGs for a first estimate may be on their way."""
    measured = sum(1 for link in core.links.opened.values() if link.ponged)
    return measured < core.quorums.weak and _may_be_ponged(core, core.links.first_pinged)


def answers_no_ping(core: Core, peer: int) -> bool:
    """LINK-10: whether a peer has answered no PING, although its link is not new."""
    link = core.links.opened.get(peer)
    return link is None or not (link.ponged or _may_be_ponged(core, link.first_pinged))


def _may_be_ponged(core: Core, stamp: int) -> bool:
    """Whether a PING is recent enough for its PONG to be in flight (LINK-2)."""
    return stamp > 0 and core.now < stamp + core.settings.view_change_timeout_ms * MILLISECOND // 2


def _ping(core: Core, peer: int, link: Link) -> None:
    link.pinged = link.next_stamp(core.now)
    link.first_pinged = link.first_pinged or link.pinged
    core.links.first_pinged = core.links.first_pinged or link.pinged
    core.send(peer, FetchBatches((PING + link.pinged.to_bytes(_STAMP_BYTES, "big"),), core.replica_id))


def is_ping_or_pong(message: FetchBatches) -> bool:
    """Whether this FETCH-BATCHES is really a PING or PONG."""
    return len(message.digests) == 1 and message.digests[0].startswith((PING, PONG))


def on_ping_or_pong(core: Core, opened: Opened) -> None:
    """LINK-1: answer a PING, or update the estimate from a PONG. A peer gains no more by echoing a false timestamp than
    by delaying its PONG."""
    message = opened.message
    assert isinstance(message, FetchBatches)
    if not is_ping_or_pong(message) or message.replica == core.replica_id:
        return
    link = core.links.opened.get(message.replica)
    kind, stamp = message.digests[0][:-_STAMP_BYTES], message.digests[0][-_STAMP_BYTES:]
    if kind == PING:
        core.send(message.replica, FetchBatches((PONG + stamp,), core.replica_id))
        heard(core, message.replica)
    elif link is not None and link.ponged < (number := int.from_bytes(stamp, "big")) <= link.pinged:
        before, took = (link.estimator.estimate, link.fastest), max(0, core.now - number)
        link.estimator.note(took, link.brought, core.now)
        link.fastest = sorted([*link.fastest, took])[:FASTEST_KEPT]
        is_news = (link.estimator.estimate, link.fastest) != before
        link.ponged, link.brought = number, 0
        link.asked = {subject: sent for subject, sent in link.asked.items() if sent.stamp > number}
        if is_news:
            core.links.reconsider(core.quorums.faults)


# ----------------------------------------------------------------------------------------------- questions (LINK-4)


def asked(core: Core, peer: int, subjects: Iterable[Subject], size: int) -> None:
    """Record a fetch just sent to a peer, whose response has at most *size* bytes, and follow it with a PING."""
    link = core.links.opened.get(peer)
    if link is not None:
        _ping(core, peer, link)
        for subject in subjects:
            remember(link.asked, subject, Sent(link.pinged, size, link.received))


def answered(core: Core, peer: int, pieces: Iterable[bytes]) -> None:
    """Count received batches or nodes towards the bandwidth sample of the next PONG, which they have delayed."""
    link = core.links.opened.get(peer)
    if link is not None:
        link.brought += sum(map(len, pieces))


def note_received(core: Core, peer: int, total: int) -> None:
    """Record the total bytes received from a peer since its link opened."""
    link = core.links.opened.get(peer)
    if link is not None:
        link.received = total


def time_earned(core: Core, peer: int, subject: Subject) -> int:
    """LINK-9: return the extension of a fetch's deadline, for the bytes that the peer has sent since the request.

    Each byte earns the usual time per byte, which no faulty peer can inflate, and at least a microsecond. That is
    multiplied by the number of peers with outstanding fetches, as they may share bandwidth. Within one site it is 0.
    """
    link, block_time = core.links.measured(peer), core.links.to(core.replica_id).block_time
    sent = None if link is None else link.asked.get(subject)
    if link is None or sent is None or not block_time:
        return 0
    sharing = sum(1 for other in core.links.opened.values() if other.asked)
    earned = (link.received - sent.received) * sharing * max(block_time, BLOCK_BYTES) // BLOCK_BYTES
    return min(max(0, earned), EARNED_TIMEOUTS * core.settings.view_change_timeout_ms * MILLISECOND)


def may_still_answer(core: Core, peer: int, subject: Subject) -> bool:
    """Whether a peer's response to the fetch of *subject* may still be in flight, even if it is overdue."""
    link = core.links.measured(peer)
    return link is not None and subject in link.asked


def is_expected(core: Core, subject: Subject) -> bool:
    """Whether a fetch for *subject* is outstanding at some peer, and not overdue."""
    return any(
        subject in link.asked and not _is_overdue(core, peer, subject) for peer, link in core.links.opened.items()
    )


def is_late(core: Core, peer: int) -> bool:
    """Whether a peer's oldest outstanding fetch is overdue. Another would queue behind it."""
    link = core.links.measured(peer)
    return link is not None and bool(link.asked) and _is_overdue(core, peer, next(iter(link.asked)))


def _is_overdue(core: Core, peer: int, subject: Subject) -> bool:
    link, estimate = core.links.opened[peer], core.links.to(peer)
    sent = link.asked[subject]
    if not link.ponged:  # its first PONG may be on the way
        return not estimate.round_trip or core.now >= sent.stamp + estimate.round_trip
    return core.now >= sent.stamp + estimate.answering(sent.size) + time_earned(core, peer, subject)


# --------------------------------------------------------------------------------------------- repetitions (LINK-5)


def may_repeat(core: Core, peer: int, subject: Subject, size: int, pause: int = 0) -> bool:
    """Whether to retransmit an item that a peer's STATUS shows missing. Call `follow_repetitions` afterwards."""
    link, estimate = core.links.measured(peer), core.links.to(peer)
    if link is None or (size < BLOCK_BYTES and not estimate.round_trip and not pause):
        return True
    sent = link.lacked.get(subject)
    wait = pause + estimate.carrying(size)
    is_lost = sent is not None and sent.stamp <= link.ponged and core.now >= sent.stamp + wait
    if sent is None or is_lost:
        remember(link.lacked, subject, Sent(link.next_stamp(core.now), size))
    return is_lost


def may_pass_on(core: Core, peer: int, subject: Subject, size: int, pauses: int = 1) -> bool:
    """LINK-7: whether to forward a signed message that any other replica could also send.

    Example: 21 replicas change the view. If each answered every STATUS with all VIEW-CHANGEs, a peer that is a moment
    late would have 4,000 signatures a second to check, and fall further behind."""
    pause = pauses * passing_pause(core)
    return not pause or may_repeat(core, peer, subject, size, pause)


def passing_pause(core: Core) -> int:
    """Return the delay before relaying a signed message (LINK-7). It is at most half a base timeout."""
    return min(max(0, core.quorums.faults - 1) * core.status_interval, core.timers.base) // 2


def follow_repetitions(core: Core, peer: int) -> None:
    """Send a PING if `may_repeat` has recorded items since the last one. Its PONG shows that those items are no longer
    in flight."""
    link = core.links.measured(peer)
    if link is not None and link.lacked and next(reversed(link.lacked.values())).stamp > link.pinged:
        _ping(core, peer, link)
