"""A digest does not fix the size of a batch: it covers neither the authentication of a request nor what stands beside
it. Whatever counts bytes has to count the form that it holds."""

from __future__ import annotations

import pytest

from quorate.config import Settings
from quorate.core.log import open_batch
from quorate.errors import InvariantViolation
from quorate.messages.codec import Envelope, decode_envelope, encode_batch, encode_envelope
from quorate.messages.protocol import Batch, PrePrepare
from support.core.compiled import BOTH_RULES
from support.core.group import Group, total_of

BACKUPS = (1, 2, 3)


def propose(group, number, time, *frames):
    batch = open_batch(encode_batch(Batch(time, frames)))
    group.say(0, PrePrepare(0, number, batch.digest, 0), attachments=(batch.data,))


def with_a_lying_primary(rules):
    """A group, and a request in a short form and in a long one."""
    group = Group(4, Settings(checkpoint_interval=8), rules=rules)
    frame = group.request((b"add 1",), group.open_session(), 1)
    envelope = decode_envelope(frame)
    group.stopped.add(0)
    return group, frame, encode_envelope(Envelope(envelope.payload, envelope.authentication, (bytes(100_000),)))


@BOTH_RULES
@pytest.mark.parametrize("grows", [True, False], ids=["longer", "shorter"])
def test_a_batch_of_the_history_may_be_proposed_again_in_another_form(rules, grows):
    """A digest does not determine a batch's size, so the history must subtract exactly the bytes that it added."""
    group, short, long = with_a_lying_primary(rules)
    forms, time = {2: short, 12: long} if grows else {2: long, 12: short}, group.wall
    for number in range(2, 50):
        if number in forms:
            propose(group, number, time, forms[number])
        else:
            propose(group, number, group.wall + number)
        group.advance(10)
    for number in BACKUPS:
        log = group.core(number).log
        assert (total_of(group.services[number]), log.low_watermark) == (1, 48)
        assert log._history_bytes == sum(len(log.batch(past.digest).data) for past in log.history.values())


@BOTH_RULES
def test_a_short_form_does_not_hide_the_long_one_that_a_slot_keeps(rules):
    """Else a primary could fill the memory of backups beyond the bound of PP-6."""
    group, short, long = with_a_lying_primary(rules)
    propose(group, 3, group.wall, long)
    propose(group, 4, group.wall, short)
    log = group.core(1).log
    assert log.body_bytes(log.slots[3]) > len(long) > 10 * log.body_bytes(log.slots[4])


def test_a_wrong_count_of_bytes_breaks_an_invariant():
    group = Group()
    group.core(1).log._history_bytes -= 1
    with pytest.raises(InvariantViolation, match="INV-9"):
        group.replicas[1].check_invariants()
