"""EXEC-3: a request ends at a budget of work, which all replicas count alike."""

import logging
from functools import partial
from random import Random

import pytest

import quorate
from quorate.config import Settings
from quorate.contract.hooks import hooks_of
from quorate.core.ports import Context
from quorate.core.replica import Replica
from quorate.files import tools as files
from quorate.files.engine.service import FileService
from quorate.objects.declaration.classes import class_info
from quorate.objects.engine.service import ObjectsService
from quorate.objects.wire.calls import Call, encode
from quorate.redis.engine import RedisService
from quorate.services.conformance.plan import Plan, Step
from quorate.services.conformance.trial import Trial
from support.core.group import Group
from support.core.redis_group import operation
from support.core.services import Blocks, fastest, objects, sample_redis
from support.redis.kinds import python_service
from support.redis.random_commands import ALL_TEMPLATES

SCRIPT = operation(b"EVAL return(redis.call('INCR','n')) 0")
WORKLOADS = {
    "store": (Blocks, None),
    "files": (FileService, files.sample_operation),
    "classes": (objects, None),
    "native commands": (RedisService, lambda _: operation(b"INCR a", b"GET a")),
    "mixed commands": (RedisService, lambda _: operation(b"RPUSH a x", b"LRANGE a 0 -1")),
    "scripts": (RedisService, lambda _: SCRIPT),
}


def samples(service, sample, count):
    random, sample = Random(0), sample or service().sample_operation
    return tuple(sample(random) for _ in range(count))


def mixed_group(service):
    def rules(number, *others, **named):
        return (fastest if number % 2 else Replica)(number, *others, **named)

    return Group(4, Settings(operation_work_ms=2), rules=rules, service=service)


def results_of(group, operations, session, timestamp):
    group.submit(group.request(operations, session, timestamp))
    rows = [group.core(number).tables.session(group.clients[0].client_id, session) for number in range(4)]
    assert rows == [rows[0]] * 4
    return next(reply.results for _, reply in reversed(group.replies) if isinstance(reply.results, tuple))


@pytest.mark.parametrize("name", WORKLOADS)
def test_exec_3_both_cores_end_a_request_at_the_same_operation(name):
    group, operations = mixed_group(WORKLOADS[name][0]), samples(*WORKLOADS[name], 100)
    session = group.open_session()
    for timestamp in (1, 2):
        assert 0 < len(results_of(group, operations, session, timestamp)) < 100


def test_exec_3_what_is_left_was_not_executed():
    group, results = mixed_group(RedisService), []
    session = group.open_session()
    while len(results) < 300:
        results += results_of(group, (operation(b"INCR a"),) * (300 - len(results)), session, len(results) + 1)
    assert results == [b":%d\r\n" % number for number in range(1, 301)]


def test_exec_3_format_3_has_no_budget():
    group = mixed_group(Blocks)
    for number in range(4):
        group.core(number).tables.state_format = 3
    assert len(results_of(group, (b"PUT 1",) * 100, group.open_session(), 1)) == 100


def counts(service, execute, operations):
    for number, each in enumerate(operations):
        service.request_budget[0] = 0
        execute(each, Context(b"c" * 32, 1_800_000_000_000_000 + number, bytes(32), number))
        yield each, service.request_budget[0]


def test_classes_count_the_same_without_the_native_extension():
    one, other, operations = objects(), objects(), samples(objects, None, 300)
    assert list(counts(one, one.execute, operations)) == list(counts(other, other.slow_path, operations))


@quorate.replicated
class Verbose:
    entries: quorate.Map[int, list[int]] = quorate.Map()

    def add(self, key: int) -> None:
        self.entries[key] = [key]
        logging.getLogger(__name__).debug("now %s", self.entries)


def test_the_log_level_of_a_replica_does_not_change_the_count(caplog):
    operations, counted = [encode([Call(class_info(Verbose).name, "a", "add", [key])]) for key in range(5)], []
    for level in logging.INFO, logging.DEBUG:
        caplog.set_level(level, __name__)
        service = ObjectsService({class_info(Verbose).name: class_info(Verbose)})
        counted.append(list(counts(service, service.execute, operations)))
    assert "3: [3], 4: [4]" in caplog.text
    assert counted[0] == counted[1]


@pytest.mark.parametrize("family", ALL_TEMPLATES)
def test_redis_counts_the_same_without_the_native_extension(family):
    drawn = samples(None, partial(sample_redis, family), 400)
    operations = [each for each in drawn if b"maxmemory" not in each]  # a limit turns the native commands off
    one, other = RedisService(), python_service()
    assert list(counts(one, one.execute, operations)) == list(counts(other, other.execute, operations))


def problems(service, operations):
    plan = Plan(f"{service.__module__}:{service.__name__}", [*map(Step, operations)], 40)
    return [finding.problem for finding in Trial(plan).run().findings]


@pytest.mark.parametrize("name", [*WORKLOADS, *ALL_TEMPLATES])
def test_the_count_is_the_same_after_a_restart_or_a_rollback(name):
    service, sample = WORKLOADS.get(name, (RedisService, partial(sample_redis, name)))
    assert not problems(service, samples(service, sample, 120))


class Cached(Blocks):
    def __init__(self):
        self.by_digest = {}

    def execute(self, operation, context):
        if (digest := self.store.block_digest(0)) not in self.by_digest:
            self.by_digest[digest] = self.store.read_block(0)
        return self.by_digest[digest]


class Declared(Cached):
    deterministic_access = True


def test_the_conformance_kit_finds_a_cache_and_its_remedy_works():
    (problem,) = problems(Declared, [b"GET"] * 80)
    assert "deterministic_access" in problem
    assert not problems(Cached, [b"GET"] * 80)


class Counted(Blocks):
    deterministic_access = True


def write_and_undo(service, context):
    service.store.put(b"scratch", b"x")
    service.store.write_block(7, b"other")
    service.store.write_block(7, b"constant")
    service.store.delete(b"scratch")


CACHE_MISSES = {
    "read": lambda service, _: service.store.read_block(7),
    "rewrite a row": lambda service, _: service.store.put(b"row", b"constant"),
    "rewrite a block": lambda service, _: service.store.write_block(7, b"constant"),
    "write and undo": write_and_undo,
    "nested operation": lambda service, context: service.execute(b"read 7", context),
}


@pytest.mark.parametrize("base", [Blocks, Counted])
@pytest.mark.parametrize("miss", CACHE_MISSES)
def test_exec_3_warm_and_cold_replicas_agree(miss, base):
    class Service(base):
        def __init__(self):
            self.cached = set()
            self.store.put(b"row", b"constant")
            self.store.write_block(7, b"constant")

        def execute(self, operation, context):
            if operation.startswith(b"PUT") and operation not in self.cached:
                self.cached.add(operation)
                CACHE_MISSES[miss](self, context)
            return super().execute(operation, context)

    group, operations = mixed_group(Service), tuple(b"PUT %d" % number for number in range(100))
    for number in (0, 1):
        group.services[number].cached.update(operations)
    assert 0 < len(results_of(group, operations, group.open_session(), 1)) < 100
    assert len({group.core(number).tables.disks.grown for number in range(4)}) == 1


def test_changes_are_always_counted_and_reads_if_declared():
    operations = [b"read 1", b"WRITE 1", b"WRITE 1", b"read 1"]
    for service, expected in (Blocks(), [25_000, 50_160, 25_000, 25_000]), (Counted(), [25_000, *[25_160] * 3]):
        assert [-left for _, left in counts(service, service.execute, operations)] == expected


def test_a_subclass_of_redis_may_have_a_cache_unless_it_declares_otherwise():
    assert hooks_of(type("Subclass", (RedisService,), {})()).request_budget is None
    assert hooks_of(type("Subclass", (RedisService,), {"deterministic_access": True})()).request_budget is not None
