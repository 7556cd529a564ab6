"""Small services of every kind, with random operations."""

import quorate
from quorate.native.replica import replica_for
from quorate.objects.declaration.classes import class_info
from quorate.objects.engine.service import ObjectsService
from quorate.redis.tools import redis_operation
from quorate.state import ImmutableCodec
from quorate.state.table import Table as PythonTable
from support.core.redis_group import operation
from support.redis.random_commands import random_command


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

    def restock(self, item: int) -> None:
        quorate.open_object(Shelf, "a").add(item)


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
    return ObjectsService({info.name: info for info in map(class_info, (Tally, Shelf))})


def fastest(number, configuration, service, authenticator, **named):
    return replica_for(configuration, authenticator, replica_id=number, service=service, **named)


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


def sample_redis(family, random):
    if random.random() < 0.1:
        return random.choice(UNUSUAL)
    if random.random() < 0.03:
        return operation(b"DEL a", *LARGE.get(family, ()))
    return redis_operation([word.encode("latin-1") for word in random_command(random.choice, family)])
