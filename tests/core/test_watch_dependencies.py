"""RO-9: a watch runs again when something that it has read changes, and only then."""

from random import Random

import pytest

import quorate
from quorate.compiled_replica import replica_for
from quorate.config import Settings
from quorate.core import awaited, awaits, reads
from quorate.core.log import open_batch
from quorate.core.ports import Context
from quorate.core.replica import Replica
from quorate.files import tools as files
from quorate.files.engine.service import FileService
from quorate.messages.access import Mark, encode_access
from quorate.messages.codec import encode_batch
from quorate.messages.protocol import Batch, Batches, Chosen, Decided, Prepare, PrePrepare
from quorate.objects.classes import kind_of
from quorate.redis.engine import RedisService
from quorate.redis.engine.operation import Messages, Turn, encode_operation
from quorate.redis.tools import redis_operation
from quorate.services.objects import ObjectsService
from quorate.state import ImmutableCodec
from quorate.state.table import Table as PythonTable
from support.core.awaits import wait_for_another
from support.core.group import Group
from support.core.redis_group import operation
from support.redis.kinds import python_service
from support.redis.random_commands import TEMPLATES, random_command


class Notes(quorate.TableService):
    def execute(self, operation, context):
        (verb, key), table = operation.split(), self.table
        actions = {
            b"PUT": lambda: table.put(key, (table.get(key) or 0) + 1),
            b"DELETE": lambda: table.delete(key),
            b"CLEAR": table.clear,
            b"get": lambda: table.get(key),
            b"has": lambda: key in table,
            b"follow": lambda: table.get(b"%d" % (table.get(key) or 0)),
            b"count": lambda: len(table),
            b"list": lambda: next(iter(table), None),
            b"scan": lambda: table.scan(0, 2),
            b"sample": lambda: table.sample(7, 2),
            b"select": lambda: table.select(key.__lt__),
            b"time": lambda: key in table and context.time,
        }
        return repr(actions[verb]()).encode()

    def only_reads(self, operation):
        return operation.islower()

    def sample_operation(self, random):
        verbs = b"PUT PUT DELETE " * 4 + b"CLEAR get has follow count list scan sample select time"
        return b"%b %d" % (random.choice(verbs.split()), random.randrange(5))


class PythonNotes(Notes):
    def __init__(self):
        self.table = PythonTable(ImmutableCodec())


class CachedNotes(Notes):
    def __init__(self):
        self.cache = {}

    def execute(self, operation, context):
        if not self.only_reads(operation):
            self.cache.clear()
        if operation not in self.cache:
            self.cache[operation] = super().execute(operation, context)
        return self.cache[operation]

    def revert(self):
        self.cache.clear()
        super().revert()


class Blocks(quorate.StoreService):
    def execute(self, operation, context):
        (verb, key), store = operation.split(), self.store
        actions = {
            b"PUT": lambda: store.put(key, context.seed),
            b"DELETE": lambda: store.delete(key),
            b"WRITE": lambda: store.write_block(int(key), context.seed),
            b"get": lambda: store.get(key),
            b"read": lambda: store.read_block(int(key)),
            b"digest": lambda: store.block_digest(int(key)),
        }
        return repr(actions[verb]()).encode()

    only_reads = Notes.only_reads

    def sample_operation(self, random):
        return b"%b %d" % (random.choice(b"PUT DELETE WRITE get read digest".split()), random.randrange(3))


@quorate.replicated
class Tally:
    count: int = 0

    def add(self) -> None:
        self.count += 1

    @quorate.reads
    def value(self) -> int:
        return self.count


@quorate.replicated
class Shelf:
    stock: quorate.Map[int, int] = quorate.Map()

    def add(self, item: int) -> None:
        self.stock[item % 3] = self.stock.get(item % 3, 0) + 1

    def clear(self) -> None:
        self.stock.clear()

    @quorate.reads
    def total(self) -> int:
        return sum(self.stock.values())

    @quorate.reads
    def has(self, item: int) -> bool:
        return item % 3 in self.stock


def objects():
    return ObjectsService({kind.name: kind for kind in map(kind_of, (Tally, Shelf))})


def fastest(number, configuration, service, authenticator, **named):
    return replica_for(configuration, authenticator, replica_id=number, service=service, **named)


class Watchers(Group):
    def __init__(self, service, replica_count=1, rules=fastest):
        super().__init__(replica_count, Settings(checkpoint_interval=16), rules=rules, service=service)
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


MANY = b" ".join(b"%d" % number for number in range(1100))
UNUSUAL = [
    *map(
        operation,
        (
            b"SWAPDB 0 1",
            b"FLUSHALL",
            b"MOVE a 1",
            b"PUBLISH news x",
            b"SET b 1 EX 9000",
            b"EXPIRE b 9000",
            b"PERSIST b",
        ),
    ),
    *map(operation, (b"CONFIG SET maxmemory 9000000", b"CONFIG SET maxmemory-policy allkeys-lfu")),
    operation(b"CONFIG SET proto-max-bulk-len 1048576"),
]
LARGE = {
    "strings": [b"SETRANGE a 9000 x"],
    "lists": [b"RPUSH a " + MANY],
    "hashes": [b"HSET a " + MANY],
    "sets": [b"SADD a " + MANY],
    "sorted sets": [b"ZADD a " + MANY],
    "streams": [*(b"XADD a 0-%d f v" % number for number in range(1, 140)), b"XGROUP CREATE a g 0"],
}
ALWAYS_WATCHED = [
    *map(operation, (b"DBSIZE", b"KEYS *", b"SCAN 0", b"INFO memory", b"INFO keyspace", b"MEMORY STATS", b"DUMP a")),
    *map(operation, (b"OBJECT FREQ b", b"CONFIG GET maxmemory", b"GETBIT z 9000000", b"EXISTS b")),
    *map(encode_operation, (Messages(0), Turn(b"line", 1, 0, False, [b"a"]))),
]


@pytest.mark.parametrize("family", TEMPLATES)
def test_no_change_is_missed_in_redis(family, seed):
    def sample(random):
        if random.random() < 0.1:
            return random.choice(UNUSUAL)
        if random.random() < 0.03:
            return operation(b"DEL a", *LARGE.get(family, ()))
        return redis_operation([word.encode("latin-1") for word in random_command(random.choice, family)])

    judge(python_service if (seed + len(family)) % 2 else RedisService, sample, seed, questions=ALWAYS_WATCHED)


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


def test_all_run_again_after_an_administrative_request(runs):
    group = Watchers(Notes)
    group.watch(0, b"get 1")
    group.submit(group.request((encode_access(Mark()),), 0, 2, is_signed=True))
    group.advance(20)
    assert runs == [b"get 1"] * 2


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
