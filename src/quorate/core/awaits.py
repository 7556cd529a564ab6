"""Watches: notify a client when the result of a read changes, so that it need not poll.

RO-9  A client that knows the answer to an operation sends AWAIT. A replica keeps it for 20 seconds, and notifies the
      client once when its own answer differs. The client asks again when f + 1 replicas have said so: one of them is
      correct.

      Example: a client watches the length of a queue, which is 0. Nothing travels until somebody puts an item into the
      queue. Then each replica says "ask again", and the client gets 1 by a READ.

      What a replica says here proves nothing, so the state need not be committed. A replica that has no room for an
      AWAIT says that it cannot tell, and the client polls.

      An answer is compared again only when something that it has read has changed (`quorate.contract.tracking`).

      After a change at most 64 answers are compared in a turn, within the time of RO-8, so ordered requests do not wait
      for long. While the state changes all the time there is one such turn in 10 milliseconds. After a quiet second a
      hundred follow each other at once.
"""

from __future__ import annotations

from typing import Final

from quorate.core import admission, reads
from quorate.core.awaited import Awaited
from quorate.core.context import MILLISECOND, Core
from quorate.core.meter import AWAIT
from quorate.core.ports import Context, Opened
from quorate.messages.digests import answer_digest
from quorate.messages.reads import Answer, Await, ReadReply

KEPT: Final = 20_000 * MILLISECOND
COMPARED_MAX: Final = 64
PAUSE: Final = 10 * MILLISECOND
SAVED_MAX: Final = 1000 * MILLISECOND
"""Maximum idle time that can be saved up to re-evaluate watches in a burst, without `PAUSE` in between."""


def on_await(core: Core, opened: Opened) -> None:
    """Handle AWAIT: register the watch if its client is authorised."""
    message = opened.message
    assert isinstance(message, Await)
    if not core.tables.may_use(message.client):
        admission.note_refusal(core, "AWAIT", "of an unknown client", message.client.hex()[:8])
        return
    dropped = core.awaits.add(Awaited(message, core.now + KEPT))
    if dropped is not None and core.now < dropped.until and core.tables.may_use(dropped.message.client):
        tell(core, dropped.message, has_changed=False)


def are_behind(core: Core) -> bool:
    """Whether AWAITs need re-evaluation, and the state can be read."""
    has_state = core.transfer is None and core.diverged_at is None
    return has_state and core.awaits.are_behind(core.reads.changed_at, core.now)


def settle(core: Core) -> None:
    """Re-evaluate a bounded number of stale watches."""
    if core.now < core.awaits.due or not are_behind(core):
        return
    core.awaits.due = max(core.awaits.due, core.now - SAVED_MAX) + PAUSE
    size, until = 0, core.meter.now() + reads.WORK_MAX
    for _ in range(COMPARED_MAX):
        awaited = core.awaits.take(core.reads.changed_at, core.now)
        if awaited is None:
            return
        size += compare(core, awaited.message)
        if size >= reads.room(core) or core.meter.now() >= until:
            return


def compare(core: Core, message: Await) -> int:
    """Re-evaluate a watch, and notify the client if the result has changed. Return the result's size."""
    grant = core.tables.access.grant(message.client)
    if grant is None:
        core.awaits.remove(message.client, message.nonce)
        return 0
    context = Context(message.client, 0, b"", 0, grant.prefixes, core.tables.state_format)
    found = look(core, message, context)
    if found is not None and answer_digest(found.result) == message.known:
        return len(found.result)
    core.awaits.remove(message.client, message.nonce)
    tell(core, message, has_changed=found is not None)
    return 0 if found is None else len(found.result)


def look(core: Core, message: Await, context: Context) -> Answer | None:
    """Run the watched read, and record what it accesses as the AWAIT's dependencies."""
    began = core.meter.now()
    core.awaits.tracker.start()
    try:
        return reads.look(core, message.operation, context)
    finally:
        core.awaits.depend(message, core.awaits.tracker.stop())
        core.meter.charge(message.client, AWAIT, message.nonce, 1, began)


def tell(core: Core, message: Await, *, has_changed: bool) -> None:
    """Answer an AWAIT: either its result has changed, or this replica cannot tell."""
    answers = () if has_changed else (None,)
    core.reply(ReadReply(message.client, message.nonce, core.last_executed, answers, core.replica_id))
