"""RO-9: a watch runs again when something that it has read changes, and only then."""

from functools import partial
from itertools import pairwise
from random import Random

import pytest

from quorate.config import Settings
from quorate.core import awaited, awaits, reads
from quorate.core.log import open_batch
from quorate.core.ports import Context
from quorate.core.replica import Replica
from quorate.files import tools as files
from quorate.files.engine.service import FileService
from quorate.lab.sim.rot import hashed
from quorate.messages.access import ListProposals, Mark, encode_access
from quorate.messages.codec import encode_batch
from quorate.messages.protocol import Batch, Batches, Chosen, Decided, Prepare, PrePrepare
from quorate.redis.engine import RedisService
from quorate.redis.engine.operation import Messages, Turn, encode_operation
from support.core.awaits import wait_for_another
from support.core.group import Group
from support.core.redis_group import operation
from support.core.services import Blocks, CachedNotes, Notes, PythonNotes, fastest, objects, sample_redis
from support.redis.kinds import python_service
from support.redis.random_commands import ALL_TEMPLATES


class Watchers(Group):
    def __init__(self, service, replica_count=1, rules=fastest, interval=16):
        super().__init__(replica_count, Settings(checkpoint_interval=interval), rules=rules, service=service)
        self.session, self.number, self.known = self.open_session(), 0, {}

    def write(self, operation):
        self.number += 1
        self.submit(self.request((operation,), self.session, self.number))
        self.advance(20)

    def query(self, question):
        return self.services[0].query(question, Context(self.clients[0].client_id, 0, b"", 0))

    def watch(self, nonce, question):
        if (known := self.query(question)) is not None:
            self.known[nonce] = known
            wait_for_another(self, known, nonce, question)
            self.advance(10)


def judge(service, sample, seed, steps=60, questions=()):
    """Rerun every watch after every write: exactly those with another answer have been told."""
    random, group, told = Random(seed), Watchers(service), 0
    drawn = [(sample or group.services[0].sample_operation)(random) for _ in range(4 * steps)]
    questions = [*questions, *list(dict.fromkeys(filter(group.services[0].only_reads, drawn)))[:40]]
    for write in [each for each in drawn if not group.services[0].only_reads(each)][:steps]:
        for nonce, question in enumerate(questions):
            if nonce not in group.known:
                group.watch(nonce, question)
        group.write(write)
        changed = {nonce for nonce, known in group.known.items() if group.query(questions[nonce]) != known}
        wrong = changed ^ {answer.nonce for answer in group.answers}
        assert not wrong, (write, [questions[nonce] for nonce in wrong])
        group.known = {nonce: known for nonce, known in group.known.items() if nonce not in changed}
        group.answers.clear()
        told += len(changed)
    assert told


@pytest.fixture(params=[0, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(1, 6))])
def seed(request, monkeypatch):
    monkeypatch.setattr(awaits, "KEPT", 1000 * awaits.KEPT)
    return request.param


@pytest.mark.parametrize("service", [Notes, PythonNotes, CachedNotes, Blocks, objects, FileService])
def test_no_change_is_missed(service, seed):
    judge(service, files.sample_operation if service is FileService else None, seed)


ALWAYS_WATCHED = [
    *map(operation, (b"DBSIZE", b"KEYS *", b"SCAN 0", b"INFO memory", b"INFO keyspace", b"MEMORY STATS", b"DUMP a")),
    *map(operation, (b"OBJECT FREQ b", b"CONFIG GET maxmemory", b"GETBIT z 9000000", b"EXISTS b")),
    *map(encode_operation, (Messages(0), Turn(b"line", 1, 0, False, [b"a"]))),
]


@pytest.mark.parametrize("family", ALL_TEMPLATES)
def test_no_change_is_missed_in_redis(family, seed):
    sample = partial(sample_redis, family)
    judge(python_service if (seed + len(family)) % 2 else RedisService, sample, seed, questions=ALWAYS_WATCHED)


SAMPLERS = [(service, None) for service in (Notes, PythonNotes, CachedNotes, Blocks, objects)]
SAMPLERS += [(FileService, files.sample_operation)]
SAMPLERS += [
    (RedisService if len(family) % 2 else python_service, partial(sample_redis, family)) for family in ALL_TEMPLATES
]


@pytest.mark.parametrize(("service", "sample"), SAMPLERS)
def test_ro_3_a_batch_that_changes_the_digest_counts_as_a_write(service, sample, seed):
    random, group = Random(seed), Watchers(service, interval=1024)
    state = group.services[0]
    sample, seen = sample or state.sample_operation, []
    is_redis = isinstance(state, RedisService)
    for number in range(10**6, 10**6 + 60):
        group.write(sample(random))
        if is_redis:  # it counts its operations, and no read shows that
            state._keyspace.clock.version = 10**6
        state.checkpoint(number)
        answers = list(map(group.query, ALWAYS_WATCHED if is_redis else ()))
        seen.append(((hashed(state, number), answers), group.core(0).reads.changed_at))
    assert all(before[0] == after[0] or before[1] < after[1] for before, after in pairwise(seen))


@pytest.fixture
def runs(monkeypatch):
    """The operations that watches have run."""
    found, look = [], reads.look
    monkeypatch.setattr(reads, "look", lambda core, asked, context: found.append(asked) or look(core, asked, context))
    return found


@pytest.mark.parametrize("rules", [Replica, fastest])
@pytest.mark.parametrize("service", [Notes, PythonNotes, Blocks, RedisService])
def test_a_write_runs_only_the_watches_of_its_key(service, rules, runs):
    encode, put = (operation, b"INCR %d") if service is RedisService else (bytes, b"PUT %d")
    group = Watchers(service, rules=rules)
    for number in range(20):
        group.watch(number, encode(b"get %d" % number))
    runs.clear()
    for number in range(19, 40):
        group.write(encode(put % number))
    assert runs == [encode(b"get 19")]


def test_a_count_runs_again_only_when_keys_come_or_go(runs):
    group = Watchers(Notes)
    group.write(b"PUT 1")
    group.watch(0, b"count 0")
    group.write(b"PUT 1")
    assert len(runs) == 1


def test_expired_watches_leave_nothing_behind():
    group = Watchers(Notes)
    group.watch(0, b"get 1")
    group.now += awaits.KEPT
    group.advance(10)
    assert not len(group.core(0).awaits)
    assert not group.services[0].read_tracker.watched


def test_a_watch_without_room_for_its_dependencies_runs_after_every_write(monkeypatch, runs):
    monkeypatch.setattr(awaited, "DEPENDENCIES_MAX", 0)
    group, wide = Watchers(RedisService), operation(b"MGET a b c d e f g h i")
    group.watch(0, wide)
    group.watch(1, operation(b"GET a"))
    runs.clear()
    group.write(operation(b"SET z 1"))
    assert runs == [wide]


@pytest.mark.parametrize(("operation", "count"), [(ListProposals(0), 2), (Mark(), 1)])
def test_all_run_again_after_an_administrative_request_that_is_no_mark(runs, operation, count):
    group = Watchers(Notes)
    group.watch(0, b"get 1")
    group.submit(group.request((encode_access(operation),), 0, 2, is_signed=True))
    group.advance(20)
    assert runs == [b"get 1"] * count


def test_a_state_transfer_is_a_change():
    group = Watchers(Blocks, 4)
    group.watch(0, b"get 1")
    group.stopped.add(3)
    for number in range(50):
        group.write(b"PUT %d" % number)
    group.stopped.clear()
    group.advance(3000)
    assert any(trace.event == "state-fetched" for trace in group.traces[3])
    assert {answer.replica for answer in group.answers} == {0, 1, 2, 3}


@pytest.mark.parametrize("service", [Notes, CachedNotes])
def test_a_rollback_is_a_change(service):
    group = Watchers(service, 4)
    group.reaches = lambda sender, receiver, message: False
    undone, decided = (
        encode_batch(Batch(group.wall, (group.request((write,), group.session, 1),))) for write in (b"PUT 1", b"PUT 2")
    )
    group.say(0, PrePrepare(0, 2, open_batch(undone).digest, 0), 1, attachments=(undone,))
    group.say(2, Prepare(0, 2, open_batch(undone).digest, 2), 1)
    wait_for_another(group, b"1", operation=b"get 1")
    assert [answer.replica for answer in group.answers] == [0, 2, 3]
    for sender in (2, 3):
        group.say(sender, Decided((Chosen(2, open_batch(decided).digest),), sender), 1)
    group.say(3, Batches(3), 1, attachments=(decided,))
    assert [answer.replica for answer in group.answers] == [0, 2, 3, 1]


def test_new_classes_run_all_watches_again(runs):
    group = Watchers(objects)
    samples = map(group.services[0].sample_operation, map(Random, range(100)))
    group.write(next(samples))
    group.watch(0, next(filter(group.services[0].only_reads, samples)))
    group.services[0].adopt("another")
    group.advance(20)
    assert len(runs) == 2
