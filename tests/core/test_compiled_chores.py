"""What a busy replica does now and then goes to Python only if there is something to do."""

from collections import Counter

import pytest

from quorate.core import retransmission, scrub
from quorate.native.replica import replica_for
from support.core.group import Group
from support.needs import needs_native

pytestmark = needs_native


@pytest.fixture
def asked(monkeypatch):
    asked = Counter()
    for rules in (retransmission, scrub):
        monkeypatch.setattr(rules, "settle", lambda core, at=rules, real=rules.settle: asked.update([at]) or real(core))
    return asked


def started(group):
    replica = replica_for(group.configuration, group.authenticators[1], replica_id=1, service=group.services[1])
    replica.settle(group.now, group.wall)
    return replica


def test_a_status_that_is_left_out_needs_no_python(asked):
    replica = started(group := Group())
    asked.clear()
    replica.core.timers.status_due = due = group.now + 1
    assert replica.settle(due, group.wall) == []
    assert replica.core.timers.status_due > due
    assert not asked[retransmission]
    assert replica.settle(replica.core.timers.status_due, group.wall)
    assert asked[retransmission] == 1


def test_scrubbing_waits_for_a_checkpoint_without_python(asked, monkeypatch):
    replica = started(group := Group())
    asked.clear()
    monkeypatch.setattr(group.services[1], "digest", lambda number: None)
    replica.core.checkpoints.hashing = (0, None)
    due = replica.core.scrub.due
    replica.settle(due, group.wall)
    assert not asked[scrub]
    replica.core.checkpoints.hashing = None
    replica.settle(due, group.wall)
    assert asked[scrub] == 1
