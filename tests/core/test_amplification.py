"""A little that a liar or a client says makes nobody hold, send or examine much (B21)."""

from __future__ import annotations

import pytest

from quorate.config import Settings
from quorate.core import epochs, view_change
from quorate.core.context import Core
from quorate.core.log import open_batch
from quorate.core.ports import Context
from quorate.messages.codec import encode_batch
from quorate.messages.digests import NULL_DIGEST
from quorate.messages.protocol import (
    Batch,
    CheckpointClaim,
    Chosen,
    Decided,
    NewView,
    PreparedClaim,
    PrePrepare,
    PrePreparedClaim,
    StatePieces,
    ViewChange,
)
from quorate.messages.recoveries import Recovery
from support.core.group import Group


def test_pp_6_large_batches_far_ahead_are_not_held() -> None:
    """A primary leaves number 1 out, so that nothing can be executed, and fills the window with the largest batches."""
    group = Group(4, Settings(batch_bytes_max=64 << 10, request_bytes_max=32 << 10, slow_primary_factor=0))
    group.stopped.add(0)
    group.reaches = lambda sender, receiver, message: False
    core = group.core(1)
    for number in range(2, core.log.window + 1):
        frames = tuple(group.request((bytes([half]) * (31 << 10),), number, 1, client=1) for half in range(2))
        batch = open_batch(encode_batch(Batch(group.wall, frames)))
        group.say(0, PrePrepare(0, number, batch.digest, 0), 1, attachments=(batch.data,))
    held = sum(len(one.batch.data) for one in core.log.batches.values())
    assert 10 < held // (64 << 10) <= 16
    assert not core.incidents, "an honest primary may be that far ahead of a replica that lags"


@pytest.mark.parametrize("how", ["mac", "signature"])
def test_nv_4_a_new_view_that_waits_for_its_checkpoint_is_examined_once(
    monkeypatch: pytest.MonkeyPatch, how: str
) -> None:
    """Each STATUS brings it again, from every peer; with everything signed it has thousands of signatures."""
    group = Group(4, Settings(checkpoint_interval=32, replica_authentication=how))
    session = group.open_session()
    group.reaches = lambda sender, receiver, message: receiver != 3
    for timestamp in range(1, 94):
        group.submit(group.request((b"add 1",), session, timestamp), 0)
    group.stopped.add(0)
    group.reaches = lambda sender, receiver, message: not isinstance(message, StatePieces | Decided)
    group.submit(group.request((b"add 1",), session, 100), 1, 2, 3)
    core, examine = group.core(3), view_change.examine
    examined: list[NewView] = []

    def count(who: Core, message: NewView) -> object:
        if who is core:
            examined.append(message)
        return examine(who, message)

    monkeypatch.setattr(view_change, "examine", count)
    for _ in range(1000):
        group.advance(10)
        if core.views.pending_new_view is not None:
            break
    assert core.views.pending_new_view is not None
    group.advance(900)
    assert len(examined) == 1


@pytest.mark.parametrize("is_old", [False, True])
def test_nv_b_a_liar_does_not_make_a_view_begin_with_a_window_of_nulls(is_old: bool) -> None:
    """It claims that null prepared at the end of the window. A cluster that version 0.1 made goes on to believe it, as
    replicas of that version may be members, and all have to choose alike."""
    group = Group()
    for replica in group.replicas:
        replica.core.keeps_claimed_nulls = is_old  # type: ignore[misc]
    session = group.open_session()
    group.stopped.add(3)
    group.reaches = lambda sender, receiver, message: 0 not in (sender, receiver)
    top, start = group.core(1).log.high_watermark, group.core(1).checkpoints.held[0].digest
    group.submit(group.request((b"add 1",), session, 1), 0, 1, 2)
    group.advance(900)
    prepared, named = (PreparedClaim(top, NULL_DIGEST, 0, ()),), (PrePreparedClaim(top, NULL_DIGEST, 0),)
    group.say(3, ViewChange(1, 0, (CheckpointClaim(0, start),), prepared, named, 3, 0), 1, 2)
    group.reaches = lambda sender, receiver, message: True
    group.advance(3000)
    assert group.core(1).view == 1
    assert group.core(1).log.covered == (top if is_old else 1)


@pytest.mark.parametrize("how", ["mac", "signature"])
def test_dec_2_a_claim_from_before_a_recovery_does_not_outlive_it(how: str) -> None:
    """Replica 1 is broken into and lies to the laggard; it recovers, and says what is right."""
    group = Group(4, Settings(replica_authentication=how), has_entropy=True)
    session = group.open_session()
    group.reaches = lambda sender, receiver, message: receiver != 3
    group.submit(group.request((b"add 5",), session, 1), 0, 1, 2)
    right = group.core(0).log.slots[2].decided
    assert right is not None
    group.say(1, Decided((Chosen(2, b"w" * 32),), 1), 3, run=False)
    key_share = group.authenticators[1].refresh(b"n" * 32)
    row = Recovery(1, 3, group.wall, key_share, group.wall)
    for number in (0, 2, 3):
        group.core(number).tables.recoveries.rows[1] = row
        epochs.rise(group.core(number), row)
    for sender in (0, 1):  # 2 is the one that is broken into now, and silent
        group.say(sender, Decided((Chosen(2, right),), sender), 3, run=False)
    assert group.core(3).log.slots[2].decided == right


def test_req_4_what_is_asked_again_and_again_is_answered_now_and_then() -> None:
    """Whoever has seen a request can send it again, and each copy of a hundred bytes could bring 200,000. For larger
    results DIG-5 holds too."""
    group = Group(4, Settings(read_only_path=False))
    for service in group.services:
        inner = service.execute

        def execute(operation: bytes, context: Context, inner: object = inner) -> bytes:
            return bytes(200_000) if operation == b"big" else inner(operation, context)  # type: ignore[operator]

        service.execute = execute  # type: ignore[method-assign]
    session = group.open_session()
    frame = group.request((b"big",), session, 1)
    group.submit(frame)
    group.advance(100)
    group.replies.clear()
    for _ in range(50):
        group.receive(1, frame)
    assert len(group.replies) == 1
    group.advance(100)
    group.receive(1, frame)
    assert len(group.replies) == 2


def test_pp_6_requests_that_come_apart_from_their_proposals_count_too() -> None:
    """A client sends large requests to a backup, the primary sends only their digests, and nothing can be executed."""
    settings = Settings(batch_bytes_max=64 << 10, request_bytes_max=63 << 10, slow_primary_factor=0)
    group = Group(4, settings)
    group.stopped.add(0)
    group.reaches = lambda sender, receiver, message: False
    core = group.core(1)
    for number in range(2, 100):
        frame = group.request((bytes(60 << 10),), number, 1, client=1)
        group.receive(1, frame)
        whole = open_batch(encode_batch(Batch(group.wall, (frame,))))
        slim = encode_batch(Batch(group.wall, whole.digests))
        group.say(0, PrePrepare(0, number, whole.digest, 0), 1, attachments=(slim,))
    held = sum(len(one.batch.data) for one in core.log.batches.values())
    assert 10 < held // (60 << 10) <= 17
    assert not core.incidents, "an honest primary may be that far ahead of a replica that lags"
    assert not core.parked, "what is refused is forgotten, and comes again"
