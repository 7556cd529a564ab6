"""Session keys between replicas, and their refresh (facts 3.8; docs/internals/recovery.md).

The old keys end at once: for the sender when it sends NEW-KEY, for a receiver when it takes it. Messages that were
under way are lost, and sent again like everything that is lost.

How keys are made is up to the authenticator. The keys that a replica shares with clients are new with each start of
the replica. Clients learn them in the handshake (KEY-5; `auth.authenticator`, `net.handshake`).
"""

from __future__ import annotations

from typing import Final

from quorate.core import admission, allowance
from quorate.core.context import MILLISECOND, Core
from quorate.core.log import Phase, Slot
from quorate.core.ports import Opened
from quorate.errors import AuthenticationFailed, require
from quorate.messages.protocol import NewKey
from quorate.messages.records import KeyRecord

SECRET_BYTES: Final = 32


def settle(core: Core) -> None:
    """Refresh the session keys when due. They are also refreshed at startup, which makes the peers send their current
    keys, and replaces any keys of this replica whose record was lost with its votes."""
    keys = core.keys
    may_be_lost = core.succession.has_lost_votes and keys.said is None
    is_first = keys.due is None and (core.settings.key_refresh_ms > 0 or may_be_lost)
    is_due = keys.due is not None and core.now >= keys.due
    if core.entropy is not None and (is_first or is_due):
        refresh(core)


def refresh(core: Core) -> None:
    """KEY-2: generate new session keys and broadcast NEW-KEY. Its counter increases, and is at least the wall time."""
    keys = core.keys
    require(core.entropy is not None, "a replica that refreshes its keys has randomness")
    assert core.entropy is not None
    period = core.settings.key_refresh_ms * MILLISECOND
    keys.due = core.now + period if period else None
    keys.counter = max(core.wall, keys.counter + 1)
    key_share = core.auth.refresh(core.entropy(SECRET_BYTES))
    core.persist(KeyRecord(keys.counter))
    message = NewKey(keys.counter, key_share, core.replica_id)
    keys.said = (message, core.broadcast(message))
    forget_unfinished(core)
    core.note("keys-refreshed", counter=keys.counter)


def forget_unfinished(core: Core) -> None:
    """KEY-3: forget votes and claims that came under the old keys, unless they are part of a complete certificate.
    Signatures stay, as they do not depend on session keys.
    """
    if core.signs_everything:
        return
    for number, slot in core.log.slots.items():
        for sender in range(core.replica_count):
            if sender != core.replica_id:
                forget_votes(slot, sender)
        slot.parked = None
        core.parked.discard(number)
    core.reach.vouched.clear()


def forget_votes(slot: Slot, sender: int) -> None:
    """Discard a sender's votes and claims for a slot, except those of completed phases."""
    if slot.phase < Phase.PREPARED:
        slot.prepares.pop(sender, None)
    if slot.phase < Phase.COMMITTED:
        slot.commits.pop(sender, None)
    slot.early_prepares.pop(sender, None)
    slot.early_commits.pop(sender, None)
    slot.claims.pop(sender, None)


def accept(core: Core, message: NewKey) -> str | None:
    """KEY-1: return the reason to refuse a NEW-KEY, or None if its counter exceeds its sender's last one.

    A NEW-KEY from this replica itself is refused. It only reveals the counter that was reached before a restart.
    """
    if message.replica == core.replica_id:
        return admission.OWN
    known = core.keys.known.get(message.replica)
    if known is not None and message.counter <= known[0].counter:
        return admission.KNOWN if message.counter == known[0].counter else admission.OLDER
    return None


def on_new_key(core: Core, opened: Opened) -> None:
    """NEW-KEY: take another replica's keys, and answer with this replica's, which the other may not know (KEY-4)."""
    message = opened.message
    assert isinstance(message, NewKey)
    reason = accept(core, message)
    if reason is None:
        reason = learn(core, message, opened.frame)
    elif reason is admission.OLDER:
        answer(core, message.replica, core.keys.known[message.replica])
    elif reason is admission.OWN and message.counter > core.keys.counter and core.entropy is not None:
        # A previous run, whose record is lost, reached this counter. Peers ignore lower ones.
        core.keys.counter = message.counter
        refresh(core)
    if reason is not None:
        admission.refuse(core, message, reason)
    elif core.keys.said is not None:
        answer(core, message.replica, core.keys.said)


def answer(core: Core, peer: int, said: tuple[NewKey, bytes]) -> None:
    """Forward a stored NEW-KEY to a peer, subject to its rate limit (B21)."""
    message, frame = said
    if frame and allowance.may_answer(core, peer):
        allowance.charge(core, peer, 1, len(frame))
        core.forward(peer, message, frame)


def learn(core: Core, message: NewKey, frame: bytes) -> str | None:
    """Install the sender's new keys, and discard its votes of incomplete phases. Return a reason if the key is invalid.
    *frame* is empty for a key from a recovery request."""
    try:
        core.auth.learn(message.replica, message.key_share)
    except AuthenticationFailed:
        return "no key follows from it"
    core.keys.known[message.replica] = (message, frame)
    if not core.signs_everything:
        for slot in core.log.slots.values():
            forget_votes(slot, message.replica)
    return None


def take(core: Core, replica: int, counter: int, key_share: bytes) -> None:
    """Adopt the key from an executed recovery request, unless a newer one is known."""
    known = core.keys.known.get(replica)
    if known is None or known[0].counter < counter:
        learn(core, NewKey(counter, key_share, replica), b"")


def greet(core: Core, replica: int) -> None:
    """KEY-4: send the current NEW-KEY to a peer that has just connected, so that it need not wait for a STATUS."""
    if core.keys.said is not None:
        core.forward(replica, *core.keys.said)


def repeat(core: Core) -> None:
    """KEY-4: rebroadcast NEW-KEY with each STATUS. A peer that missed it or restarted needs it to verify MACs."""
    if core.keys.said is not None:
        core.broadcast_frame(*core.keys.said)
