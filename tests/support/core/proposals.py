"""Proposals that a test makes in the primary's name."""

from __future__ import annotations

from quorate.core.log import open_batch
from quorate.messages.codec import encode_batch
from quorate.messages.protocol import Batch, PrePrepare
from support.core.group import Group


def propose(group: Group, *frames: bytes, sequence_number: int | None = None, time: int | None = None) -> bytes:
    """A batch of the primary's own choosing, to all backups; its votes are cast as the real one's are."""
    core = group.core(0)
    number = core.next_sequence_number if sequence_number is None else sequence_number
    data = encode_batch(Batch(group.wall if time is None else time, frames))
    digest = open_batch(data).digest
    core.next_sequence_number = number + 1
    slot = core.log.slot(number)
    from quorate.core.normal_case import record_pre_prepare

    frame = group.authenticators[0].seal(PrePrepare(core.view, number, digest, 0), (data,))
    record_pre_prepare(core, slot, open_batch(data), frame)
    group.settle(0)
    for receiver in range(1, len(group.replicas)):
        group.receive(receiver, frame)
    group.run()
    return digest
