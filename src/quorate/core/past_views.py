"""Uses NEW-VIEWs of past views to refute stale claims in P, which preserves liveness with a bounded Q (NV-8, NV-9).

Why it is needed. Suppose that replica 3 of four is cut off right after batch d has prepared there for number 2, in
view 0. The others go on through many views, and each proposes another batch for number 2, of which none prepares. Q is
bounded, so they forget d. Then replica 2 dies and replica 3 comes back. Its P says "d prepared in view 0". Rule A
cannot choose d, as only replica 3 still remembers it. Rule B cannot choose null, as only two of three have nothing
prepared. No later view changes that: without this module the group would stand still for ever.

The NEW-VIEW of view 5, say, ends it. It proves that d did not commit (`new_view.is_refuted`), so replica 3 may strike d
from P. Whoever sees such a claim in a VIEW-CHANGE sends the NEW-VIEW by which it last entered a view.

Why a choice is determined then. Take a claim "d prepared in view v" of a correct replica. f + 1 correct replicas have
pre-prepared d in view v. Look at one of them, and at the view w that it entered last.

- w = v: d is the newest digest in its Q.
- The NEW-VIEW of w chose d: then d is in its Q for view w (`revise`).
- The NEW-VIEW of w has a checkpoint at or above the number: then a digest has committed there. No later view has
  pre-prepared another one, so that digest is not forgotten, and no claim has a later view.
- Otherwise this NEW-VIEW refutes the claim, and its owner strikes it (`answer`, `learn`).

So the claim with the highest view that remains has f + 1 supporters, and rule A chooses it. If none remains, rule B
chooses null. Liars change nothing: A1, A2 and B each count what the correct replicas say, and these are a quorum. Nor
does it matter how many NEW-VIEWs a primary signs for its view, as each one is a proof by itself.
"""

from __future__ import annotations

from collections.abc import Sequence

from quorate.core import allowance, epochs
from quorate.core.context import Core
from quorate.core.new_view import Choice, Undecided, compute_new_view, refuted
from quorate.messages.codec import decode, decode_envelope
from quorate.messages.protocol import NewView, ViewChange
from quorate.messages.records import PrePreparedRecord


def revise(core: Core) -> None:
    """NV-8: update P and Q from the last NEW-VIEW entered, before sending a VIEW-CHANGE.

    Claims that it refutes are removed from P. Its chosen digests are added to Q if their batches are held, which is
    always the case for a digest that was evicted from Q.
    """
    message = last_entered(core)
    if message is None:
        return
    log = core.log
    for number in refuted(log.prepared_claims.values(), message):
        del log.prepared_claims[number]
    for entry in message.chosen:
        number, digest = entry.sequence_number, entry.digest
        is_known = log.pre_prepared_claims.get(number, {}).get(digest, -1) >= message.view
        batch = log.batch(digest)
        if log.in_window(number) and not is_known and batch is not None:
            core.keep_batch(batch, number)
            log.note_pre_prepared(number, digest, message.view)
            core.persist(PrePreparedRecord(number, digest, message.view, b""))


def answer(core: Core, view_change: ViewChange) -> None:
    """NV-9: send the last NEW-VIEW entered to the sender of a VIEW-CHANGE whose claims it refutes.

    This is rate-limited (B21). If the message is lost, the next VIEW-CHANGE repeats the claim.
    """
    peer, message = view_change.replica, last_entered(core)
    if message is not None and refuted(view_change.prepared, message) and allowance.may_answer(core, peer):
        allowance.charge(core, peer, 1, len(core.views.new_view_frame))
        core.forward(peer, message, core.views.new_view_frame)


def learn(core: Core, message: NewView) -> None:
    """NV-8: remove from P the claims that a valid NEW-VIEW of a past view refutes.

    This is not persisted: after a restart the claims return, and peers refute them again.
    """
    highest = epochs.highest_proved(core, message)
    for number in refuted(core.log.prepared_claims.values(), message):
        if number <= highest:
            del core.log.prepared_claims[number]
    core.note("new-view-learnt", view=message.view)


def last_entered(core: Core) -> NewView | None:
    """The NEW-VIEW by which this replica last entered a view; None: that was view 0."""
    if not core.views.new_view_frame:
        return None
    message = decode(decode_envelope(core.views.new_view_frame).payload)
    assert isinstance(message, NewView)
    return message


def choice_of(core: Core, view_changes: Sequence[ViewChange]) -> Choice | Undecided:
    """Compute the NEW-VIEW choice from this view's VIEW-CHANGEs."""
    return compute_new_view(view_changes, core.quorums, core.log.window, core.keeps_claimed_nulls)


def view_changes_of(core: Core) -> list[tuple[ViewChange, bytes]]:
    """The VIEW-CHANGEs for this view, and their frames, in the order of their senders."""
    return [entry for _, entry in sorted(core.views.view_changes.items()) if entry[0].view == core.view]
