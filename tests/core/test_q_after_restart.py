"""After a restart the set Q is what it was (DISK-2).

Q keeps the newest digests of a sequence number. A journal may hand back its records in another order than that of their
views, so the restart may not rely on it."""

from __future__ import annotations

from quorate.core import normal_case
from quorate.core.log import OpenBatch, open_batch
from quorate.core.new_view import Choice, compute_new_view
from quorate.messages.codec import encode_batch
from quorate.messages.protocol import Batch, CheckpointClaim, PreparedClaim, PrePreparedClaim, ViewChange
from quorate.messages.records import PrePreparedRecord, Record
from support.core.group import Group


def batch_at(time: int) -> OpenBatch:
    return open_batch(encode_batch(Batch(time, ())))


A, B, C, D, E = map(batch_at, range(1, 6))
PROPOSED = ((0, A), (1, B), (2, C), (3, D), (4, A), (5, E))
"""What each view proposes for number 1. View 4 chose A again, as A had prepared at some replica."""


def live(group: Group, number: int) -> dict[bytes, int]:
    """One replica pre-prepares all of these; returns its Q for number 1."""
    core = group.core(number)
    for view, batch in PROPOSED:
        core.views.view = view
        core.log.slots.pop(1, None)
        normal_case.record_pre_prepare(core, core.log.slot(1), batch, b"")
    group.perform(number, core.outbox)
    return dict(core.log.pre_prepared_claims[1])


def test_disk_2_q_is_the_same_after_a_restart() -> None:
    group = Group()
    before = live(group, 3)
    assert before == {C.digest: 2, D.digest: 3, A.digest: 4, E.digest: 5}
    assert group.restart(3).core.log.pre_prepared_claims[1] == before


def test_disk_2_q_is_the_same_whatever_the_order_of_the_records() -> None:
    """A folder of an older version has the record of A where A was written first, in view 0."""
    group = Group()
    before = live(group, 3)

    def is_first(record: Record) -> bool:
        return isinstance(record, PrePreparedRecord) and record.digest == A.digest

    records = sorted(group.records[3], key=lambda record: not is_first(record))
    assert group.restart(3, records).core.log.pre_prepared_claims[1] == before


def test_what_prepared_can_still_be_chosen_after_restarts() -> None:
    """Nobody lies. A prepared at replica 3 in view 4. Replicas 0 and 1 restart, and 2 is dead: three of four are there,
    and their VIEW-CHANGEs have to determine a choice."""
    group = Group()
    zero = CheckpointClaim(0, b"0" * 32)
    said = []
    for replica in (0, 1):
        live(group, replica)
        claims = group.restart(replica).core.log.pre_prepared_claims[1]
        named = tuple(PrePreparedClaim(1, digest, view) for digest, view in claims.items())
        said.append(ViewChange(6, 0, (zero,), (), named, replica, 0))
    prepared, named = PreparedClaim(1, A.digest, 4, ()), PrePreparedClaim(1, A.digest, 4)
    said.append(ViewChange(6, 0, (zero,), (prepared,), (named,), 3, 0))
    choice = compute_new_view(said, group.core(3).quorums, group.core(3).log.window)
    assert isinstance(choice, Choice), choice
    assert choice.chosen[0].digest == A.digest
