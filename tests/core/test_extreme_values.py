"""Python's integers have no bounds, and those of the native core have. Both cores do the same at the extremes."""

from __future__ import annotations

import pytest

from core.compiled import BOTH_RULES
from core.group import Group, total_of
from quorate.services.counter import CounterService

EDGES = [sign * (1 << bits) + step for bits in (62, 63, 64) for sign in (1, -1) for step in (-1, 0, 1)]


@BOTH_RULES
@pytest.mark.parametrize("deadline", [*EDGES, 0, 10**30, 1e30, float("inf"), float("nan"), "soon"])
def test_a_service_may_name_any_deadline(rules, deadline):
    """`SET k v EX 9999999999999` names one beyond 63 bits."""

    class Waiting(CounterService):
        ticks = 0

        def next_deadline(self):
            return deadline if total_of(self) and not self.ticks else None

        def tick(self, context):
            self.ticks += 1

    group = Group(rules=rules, service=Waiting)
    session = group.open_session()
    for timestamp in (1, 2):
        group.submit(group.request((b"add 1",), session, timestamp))
        group.advance(10)
        assert all(replica.next_deadline() > group.now for replica in group.replicas)
    is_past = isinstance(deadline, int) and deadline <= 0
    assert [(total_of(service), service.ticks) for service in group.services] == 4 * [(2, is_past)]
