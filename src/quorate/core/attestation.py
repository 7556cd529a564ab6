"""The conditions under which a replica signs a receipt.

PROOF-1  It signs a request's digest, sequence number, agreed time and reply, as its client table has them, once the
         batch has committed here. It signs nothing while it recovers, joins, fetches a state or doubts its own.
"""

from __future__ import annotations

from typing import NamedTuple

from quorate.core.context import Core
from quorate.core.normal_case import send_commits
from quorate.core.state import Mode
from quorate.core.tables import SessionRow
from quorate.messages.digests import reply_digest
from quorate.messages.proofs import Attest, Declined
from quorate.messages.protocol import REQUESTS_MAX


class Executed(NamedTuple):
    """A request that was executed here, perhaps tentatively."""

    request: bytes
    sequence_number: int
    time: int
    reply: bytes
    """Digest of the request's outcome and results."""


def look_up(core: Core, question: Attest) -> Executed | int:
    """Return the executed request that a client wants attested, or a `Declined` code.

    The caller signs once `last_executed` reaches its sequence number, so delayed COMMITs are sent now (COM-3).
    """
    if not _trusts_its_state(core):
        return Declined.LATER
    row = core.tables.session(question.client, question.session)
    if row is None:
        was_opened = question.session // REQUESTS_MAX <= core.last_executed  # SESS-1
        return Declined.GONE if was_opened else Declined.LATER
    if row.timestamp < question.timestamp:
        return Declined.LATER
    if row.timestamp > question.timestamp or not row.request:
        return Declined.GONE
    if row.sequence_number > core.last_executed:
        send_commits(core)
    return _executed(row)


def _executed(row: SessionRow) -> Executed:
    reply = row.results if isinstance(row.results, bytes) else reply_digest(row.outcome, row.results)
    return Executed(row.request, row.sequence_number, row.time, reply)


def stands(core: Core, question: Attest, executed: Executed) -> bool:
    """Whether the client table still matches *executed*. After a rollback the same batch may have run again at the
    same number, but behind other batches, and so with other results."""
    row = core.tables.session(question.client, question.session)
    return _trusts_its_state(core) and row is not None and _executed(row) == executed


def _trusts_its_state(core: Core) -> bool:
    is_doubtful = core.transfer is not None or core.diverged_at is not None or bool(core.scrub.damaged)
    return core.mode in (Mode.NORMAL, Mode.VIEW_CHANGE) and not is_doubtful
