"""Recovery epochs (docs/internals/recovery.md).

Messages about votes that a replica signed before its recovery no longer count, as it may have been compromised.
"""

from __future__ import annotations

from quorate.core import session_keys
from quorate.core.context import Core
from quorate.core.recoveries import recovery_point
from quorate.core.state import Mode
from quorate.messages.codec import decode, decode_envelope
from quorate.messages.protocol import NewView, ViewChange
from quorate.messages.recoveries import Recovery


def rise(core: Core, row: Recovery) -> None:
    """EPOCH-2: advance a recovered replica's epoch. Discard its older signed messages, and use its new session keys."""
    replica = row.replica
    if replica == core.replica_id:
        return
    view_change = core.views.view_changes.get(replica)
    if view_change is not None and view_change[0].epoch != row.epoch:
        del core.views.view_changes[replica]
    for votes in core.checkpoints.votes.values():
        vote = votes.get(replica)
        if vote is not None and vote[0].epoch != row.epoch:
            del votes[replica]
    core.checkpoints.vouchers.forget(replica)
    session_keys.take(core, replica, row.counter, row.key_share)
    core.note("replica-recovers", of=replica, sequence_number=row.epoch)


def rise_to_fetched(core: Core, before: dict[int, Recovery]) -> None:
    """After a state transfer, advance the epoch of each replica whose recovery row differs from *before* (EPOCH-2)."""
    for replica, row in sorted(core.tables.recoveries.rows.items()):
        if before.get(replica) != row:
            rise(core, row)


def epochs_of(message: NewView) -> dict[int, int]:
    """The recovery epoch of each replica whose VIEW-CHANGE is in a NEW-VIEW. The NEW-VIEW has been checked."""
    inner = [decode(decode_envelope(frame).payload) for frame in message.view_changes]
    return {one.replica: one.epoch for one in inner if isinstance(one, ViewChange)}


def are_present(core: Core, message: NewView) -> bool:
    """EPOCH-3: whether the VIEW-CHANGEs of a verified NEW-VIEW still have current recovery epochs."""
    epoch_of = core.tables.recoveries.epoch_of
    return all(epoch == epoch_of(replica) for replica, epoch in epochs_of(message).items())


def highest_proved(core: Core, message: NewView) -> int:
    """EPOCH-6: return the highest sequence number for which a past view's NEW-VIEW may refute claims in P (NV-8).

    A VIEW-CHANGE in it may be from before its sender's recovery. That sender is one of the f until its recovery point
    is executed, so up to that point the NEW-VIEW proves as much as any other. Above it the sender may vote again in
    the views that it had left. Without this rule a liar could void the proof against a claim by asking to recover."""
    epoch_of = core.tables.recoveries.epoch_of
    outdated = [replica for replica, epoch in epochs_of(message).items() if epoch < epoch_of(replica)]
    points = [recovery_point(epoch_of(replica), core.settings) for replica in outdated]
    if any(point <= core.last_executed for point in points):
        return 0
    return min(points, default=core.log.high_watermark)


def who_is_kept_out(core: Core) -> int | None:
    """EPOCH-5: return a recovered replica that cannot enter the current view, or None.

    That happens if the NEW-VIEW contains a VIEW-CHANGE from before its recovery, and so is no longer accepted.
    """
    if core.mode is not Mode.NORMAL:
        return None
    for replica, row in core.tables.recoveries.rows.items():
        is_old = core.views.epochs.get(replica, row.epoch) != row.epoch
        if is_old and recovery_point(row.epoch, core.settings) <= core.last_executed:
            return replica
    return None
