"""A primary cannot stop the agreed time (TIMER-4), whatever it proposes. Else no key and no lease would expire."""

from __future__ import annotations

import pytest

from quorate.core.log import open_batch
from quorate.messages.codec import encode_batch
from quorate.messages.protocol import Batch, PrePrepare
from support.core.compiled import BOTH_RULES
from support.core.group import Group

SECOND = 1_000_000


def propose(group, number, time, *frames):
    batch = open_batch(encode_batch(Batch(time, frames)))
    group.say(0, PrePrepare(0, number, batch.digest, 0), attachments=(batch.data,))


def one_old_time(group, turn, began, request):
    propose(group, 2 + turn, began, request)


def time_0(group, turn, began, request):
    propose(group, 2 + turn, 0, request)


def time_1(group, turn, began, request):
    propose(group, 2 + turn, 1, request)


def null_requests_in_between(group, turn, began, request):
    propose(group, 2 + 2 * turn, began, request)
    propose(group, 3 + 2 * turn, 0)


def right_times_far_ahead(group, turn, began, request):
    propose(group, 2 + turn, began, request)
    propose(group, 128 + turn, group.wall)


@BOTH_RULES
@pytest.mark.parametrize("lie", [one_old_time, time_0, time_1, null_requests_in_between, right_times_far_ahead])
def test_timer_4_a_primary_cannot_stop_the_agreed_time(rules, lie):
    """Neither by proposing time 0, nor by showing the right time only at sequence numbers far ahead."""
    group = Group(4, rules=rules)
    session, began = group.open_session(), group.wall
    group.stopped.add(0)
    for turn in range(40):
        if group.replicas[1].report().view == 0:
            lie(group, turn, began, group.request((b"add 1",), session, turn + 1))
        else:
            group.submit(group.request((b"add 1",), session, turn + 1))
        group.advance(500)
        behind = group.wall - group.replicas[1].report().agreed_time
        assert behind < 9 * SECOND, "more than the skew and a few timeouts"
    assert behind <= SECOND
