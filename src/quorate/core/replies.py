"""Sends REPLY messages to clients (OSDI'99 4.2, 5.1).

DIG-1  One replica sends large results whole. Which one follows from the client, the session and the timestamp. The
       others send the digest of the results.
DIG-2  If a client asks again, every replica sends the results whole: the replica that was to send them may have sent
       wrong ones, or none.
DIG-5  Copies of very large results would fill a narrow link. So the replicas after the designated one take turns, f per
       retransmission, and the others send the digest. Once every replica has had its turn, DIG-2 holds.

What a client makes of the replies (DIG-3, DIG-4, DIG-6) is in `client.votes` and `client.session`.
"""

from __future__ import annotations

from typing import Final

from quorate.core import allowance
from quorate.core.context import MILLISECOND, Core
from quorate.core.estimates import SAMPLE_BYTES
from quorate.core.quorum import designated_of, quorums_of
from quorate.core.tables import Results
from quorate.messages.digests import are_large, reply_digest, results_bytes
from quorate.messages.protocol import Reply, Request

_TURNS_A_TIMEOUT: Final = 8
"""Maximum retransmissions counted per timeout: twice a client's rate. Copies that arrive faster count as one, as they
were forwarded by backups or queued up during execution."""


def send_reply(core: Core, request: Request, outcome: int, results: Results | bytes, is_first: bool = False) -> None:
    """Send a REPLY. *is_first* means that the request was just executed, so a digest may replace large results."""
    said = core.large_results.whole(request, results)
    if is_first and not isinstance(said, bytes):
        said = digest_or_whole(core, request, outcome, said)
    _say(core, request, outcome, said)


def repeat_reply(core: Core, request: Request, outcome: int, results: Results | bytes) -> None:
    """Resend a reply, subject to the rate limit (REQ-4). *results* is from the client table, and may be a digest."""
    said = core.large_results.whole(request, results)
    size = 0 if isinstance(said, bytes) else results_bytes(said)
    if size >= SAMPLE_BYTES and not _has_turn(core, request):
        _say(core, request, outcome, results)
    elif allowance.may_repeat(core, request.client, size):
        _say(core, request, outcome, said)


def _has_turn(core: Core, request: Request) -> bool:
    """DIG-5: whether it is this replica's turn to answer a retransmission with very large results."""
    pause = core.settings.view_change_timeout_ms * MILLISECOND // _TURNS_A_TIMEOUT
    repeats, count = core.large_results.count_repeat(request, core.now, pause), core.replica_count
    if repeats == 0 or not core.settings.digest_replies:
        return True
    if repeats is None:
        return False
    at_once = max(1, quorums_of(count).faults)
    place = (core.replica_id - designated_of(request.client, request.session, request.timestamp, count) - 1) % count
    return repeats == 1 + place // at_once or repeats * at_once >= count


def _say(core: Core, request: Request, outcome: int, said: Results | bytes) -> None:
    """Send the REPLY. A tentative one is flagged, and names the view in which its batch prepared (TENT-4)."""
    is_tentative = any(one.has(request) for one in reversed(core.tentative))
    view = core.tentative[0].view if is_tentative else core.view
    client, session, timestamp = request.client, request.session, request.timestamp
    core.reply(Reply(view, client, session, timestamp, outcome, said, core.replica_id, is_tentative))


def digest_or_whole(core: Core, request: Request, outcome: int, results: Results) -> Results | bytes:
    """DIG-1: return the results, or only their digest if another replica sends them in full."""
    if not core.settings.digest_replies or not are_large(results):
        return results
    designated = designated_of(request.client, request.session, request.timestamp, core.replica_count)
    return results if designated == core.replica_id else reply_digest(outcome, results)
