"""A restore executes decided batches exactly as the replicas did."""

import logging
import sys
from random import Random

import pytest

import quorate
from quorate.backup.gathering import digest_of, nodes_of
from quorate.backup.replay import Executor, State, first_tables
from quorate.backup.supplement import Ordered, Tail
from quorate.backup.tail import batches_above
from quorate.config import Settings
from quorate.core import tables
from quorate.errors import ConfigurationError
from quorate.messages.protocol import Checkpoint
from quorate.messages.records import Forget
from quorate.messages.tree import NodeKind
from quorate.objects.declaration.classes import class_info
from quorate.objects.engine.service import service_of
from quorate.objects.wire.calls import Call, encode
from quorate.redis.engine import RedisService
from support.core.group import Group
from support.core.redis_group import operation
from support.core.services import objects


def restored(group, new_service):
    """The state after all batches of the group, from an empty service."""
    empty = new_service()
    nodes = nodes_of(empty, 0, digest := digest_of(empty, 0))
    leaves = {node.path: node.data for node in nodes if node.kind is NodeKind.LEAF}
    executor = Executor(group.configuration, new_service(), State(0, first_tables(group.configuration), digest, leaves))
    batches = batches_above(0, [record for record in group.records[0] if not isinstance(record, Forget)])
    executor.execute(Tail(tuple(Ordered(batch.data) for batch in batches), (), 0), (), lambda number: None)
    return executor.state()


def assert_equal_to_replica(state, group):
    core = group.core(0)
    assert state.sequence_number == core.last_executed
    assert state.service_digest == digest_of(core.service, core.last_executed + 1)
    assert state.tables == core.tables.snapshot()


@pytest.mark.parametrize("service", [RedisService, objects])
def test_a_request_ends_where_its_budget_ended_it(service):
    group, random = Group(4, Settings(operation_work_ms=2), service=service), Random(0)
    sample = getattr(service(), "sample_operation", lambda _: operation(b"RPUSH a x", b"LRANGE a 0 -1"))
    session, waiting, requests = group.open_session(0, 1), tuple(sample(random) for _ in range(100)), 0
    while waiting:
        requests += 1
        group.submit(group.request(waiting, session, requests))
        results = next(reply.results for _, reply in reversed(group.replies) if isinstance(reply.results, tuple))
        waiting = waiting[len(results) :]
    assert requests > 1
    assert_equal_to_replica(restored(group, service), group)


@pytest.mark.skipif(not sys.flags.hash_randomization, reason="the tests run with the replicas' hash seed")
def test_a_users_service_is_refused_under_another_hash_seed():
    with pytest.raises(ConfigurationError, match="PYTHONHASHSEED=0"):
        restored(Group(4, Settings(), service=objects, service_name="bank"), objects)


@quorate.replicated
class Logged:
    """Formatting it writes, as formatting a Map with old entries does in state format 4."""

    is_formatted: bool = False

    def log(self) -> None:
        logging.getLogger(__name__).info("%s", self)

    def __str__(self) -> str:
        self.is_formatted = True
        return "formatted"


def test_messages_are_formatted_at_the_default_level_of_replicas(caplog, monkeypatch):
    service = service_of(__name__, {"Logged": class_info(Logged)})
    group = Group(4, Settings(), service=service)
    with caplog.at_level(logging.INFO):
        group.submit(group.request((encode([Call("Logged", "a", "log", [])]),), group.open_session(0, 1), 1))
    assert "formatted" in caplog.messages
    with monkeypatch.context() as patches:
        patches.setattr(logging.getLogger(), "handlers", [])
        assert_equal_to_replica(restored(group, service), group)


def test_a_checkpoint_trims_the_results_as_at_the_replicas(monkeypatch):
    monkeypatch.setattr(tables, "CLIENT_BYTES_MAX", 3000)
    group = Group(4, Settings(checkpoint_interval=4), service=RedisService)
    group.reaches = lambda sender, receiver, message: not isinstance(message, Checkpoint)  # keeps the batches
    for timestamp in (1, 2):
        session = group.open_session(0, timestamp)
        group.submit(group.request((operation(b"SET a " + b"x" * 2000, b"GET a"),), session, 1))
    state = restored(group, RedisService)
    assert b"".join(state.tables.rows.values()).count(b"x" * 2000) == 1
    assert_equal_to_replica(state, group)
