"""What only Python's rules handle passes, and then the native core does the work again."""

from __future__ import annotations

from quorate.config import Settings
from quorate.core import normal_case
from quorate.core.large_requests import SENT_ALONG
from quorate.core.replica import Replica
from support.core.compiled import compiled_rules
from support.core.group import Group, total_of
from support.needs import needs_native

pytestmark = needs_native
LARGE = (b"add 1",) * 300


def has_the_state(group, number):
    """Whether the native core of a replica has it after a turn."""
    group.advance(1000)
    group.settle(number)
    return group.replicas[number].rules.last_executed() is not None


def test_after_a_checkpoint_that_failed_once():
    group = Group(4, Settings(checkpoint_interval=4), rules=compiled_rules())
    service, session = group.services[1], group.open_session()

    def fail_once(sequence_number):
        del service.checkpoint
        raise OSError

    service.checkpoint = fail_once
    for timestamp in range(1, 4):
        group.submit(group.request((b"add 1",), session, timestamp))
    assert group.replicas[1].report().service_trouble
    group.advance(1100)
    assert group.core(1).log.low_watermark == 4
    assert has_the_state(group, 1)


def test_a_client_that_a_backup_did_not_hear_concerns_only_its_own_next_large_requests(monkeypatch):
    """SEP-1."""
    in_python, propose = [], normal_case.propose
    monkeypatch.setattr(normal_case, "propose", lambda core: (core.is_primary and in_python.append(1), propose(core)))
    group = Group(4, Settings(request_authentication="mac"), rules=compiled_rules())
    session, other = group.open_session(), group.open_session(1, timestamp=2)
    group.submit(group.request(LARGE, session, 1), 0)
    group.advance(50)
    assert list(group.core(0).unreached.values()) == [SENT_ALONG]
    in_python.clear()
    group.submit(group.request((b"add 1",), session, 2))
    group.submit(group.request(LARGE, other, 1, client=1))
    assert (total_of(group.services[0]), in_python) == (601, [])
    for timestamp in range(3, 3 + SENT_ALONG):
        group.submit(group.request(LARGE, session, timestamp))
    assert group.core(0).unreached == {}


def test_a_client_that_has_to_sign_concerns_nobody_else(monkeypatch):
    """REQ-3."""
    group = Group(4, Settings(request_authentication="mac"), rules=compiled_rules())
    session, other = group.open_session(), group.open_session(1, timestamp=2)
    group.core(0).doubt(group.clients[0].client_id)
    group.submit(group.request((b"add 1",), session, 1), 0)
    monkeypatch.delattr(Replica, "receive")
    group.submit(group.request((b"add 2",), other, 1, client=1), 0)
    assert total_of(group.services[0]) == 2
