"""The compiled commands and the compiled table beside those in Python: equal replies, answers and digests, whatever
the clients send."""

from __future__ import annotations

from random import Random

import pytest

from quorate.core.ports import Context
from quorate.redis.engine import Pipeline, RedisService, encode_operation
from quorate.redis.engine.keyspace import Keyspace
from quorate.redis.engine.limits import Limits
from support.needs import needs_native
from support.redis.kinds import python_service
from support.redis.random_commands import random_command
from support.redis.subjects import command

pytestmark = needs_native

SEEDS = range(18)
OPERATIONS = 250
NOW = 1_700_000_000_000_000
HOT = [
    *("GET K", "SET K V", "SET K N", "SET K V EX 1", "SET K V px 30", "SET K V NX", "SET K V XX KEEPTTL", "SETNX K V"),
    *("SETEX K 1 V", "PSETEX K 40 V", "MSET K V K N", "MGET K K", "INCR K", "DECR K", "INCRBY K N", "DECRBY K N"),
    *(
        "EXISTS K K",
        "TOUCH K K",
        "DEL K",
        "UNLINK K K",
        "EXPIRE K 1",
        "PEXPIRE K 25",
        "STRLEN K",
        "TTL K",
        "HSET K V V",
        "get K",
    ),
    *(
        "HGET K V",
        "HSET K V V V V",
        "RPUSH K V V",
        "LPOP K",
        "RPOP K",
        "rpop K",
        "SADD K V",
        "SADD K V V",
        "LPUSH K V V",
    ),
    *("ZADD K S V", "ZADD K S V", "zadd K N V", "ZADD K S V S V", "ZRANGE K 0 -1 WITHSCORES", "XRANGE K - +"),
    *("XADD K * V V", "xadd K * V V V V", "XADD K * V", "XSETID K I", "XGROUP CREATE K V 0"),
    *("SET K V EXAT 1700000001", "SET K V NX XX", "SET K V EX 0", "EXPIRE K -1", "SET K", "LPUSH K V", "APPEND K V"),
]
WORDS = {
    "K": [b"a", b"b", b"c", b"d", b"e", b""],
    "V": [b"", b"value", b"\r\n", bytes(300), bytes(70_000)],
    "S": [b"1", b"1.0", b"-0", b"0.1", b"007.50", b"1.", b".5", b"-", b"1.2.3", b"1e3", b"inf", b"9" * 32, b"NX"],
    "I": [b"1800000000000-7", b"1800000000000-18446744073709551615", b"18446744073709551615-18446744073709551615"],
    "N": [b"0", b"7", b"-3", b"07", b"+1", b"-0", b"9223372036854775807", b"-9223372036854775808", b"1" * 19],
}


def random_words(random: Random) -> list[bytes]:
    """One of the hot commands, or any command on strings and keys."""
    if random.random() < 0.15:
        return [word.encode("latin-1") for word in random_command(random.choice, random.choice(["strings", "hashes"]))]
    return [random.choice(WORDS.get(word, [word.encode()])) for word in random.choice(HOT).split(" ")]


@pytest.mark.parametrize("seed", SEEDS)
def test_both_give_the_same(seed: int) -> None:
    compare(seed)


@pytest.mark.parametrize(
    ("seed", "policy"), list(enumerate(["noeviction", "allkeys-lru", "volatile-ttl", "allkeys-lfu"] * 2, 9))
)
def test_both_give_the_same_with_maxmemory(seed: int, policy: str) -> None:
    compare(seed, policy)


def test_production_settings_need_no_python(monkeypatch: pytest.MonkeyPatch) -> None:
    service, context = RedisService(), Context(b"c" * 32, NOW, b"", 1, (), 4)
    service.execute(encode_operation(Pipeline(0, 2, command("CONFIG", "SET", "maxmemory", "1mb"))), context)
    monkeypatch.delattr(RedisService, "_call")
    context = context._replace(prefixes=(b"app:",))
    writes = command("SET", "app:1", "v", "EX", 5) + command("INCR", "app:2")
    assert service.execute(encode_operation(Pipeline(0, 2, writes)), context) == b"+OK\r\n:1\r\n"
    assert service.query(encode_operation(Pipeline(0, 2, command("GET", "app:2"))), context) == b"$1\r\n1\r\n"


def compare(seed: int, policy: str = "") -> None:
    random = Random(seed)
    state_format = 1 + seed % 3 // 2 if seed < 6 else 2 + seed % 4 // 2 if seed < 10 else 3 + seed // 12
    limits = Limits(largest_reply=random.choice([600, 100_000]), work=random.choice([3000, 9000, 80_000, 10**9]))
    if policy:
        limits = limits._replace(work=max(limits.work, 15_000))  # enough for CONFIG SET
    both = [RedisService(limits), python_service(limits)]
    assert both[0].compiled is not None
    checkpoint, time = 0, NOW
    for number in range(OPERATIONS):
        time += random.choice([1, 1000, 20_000, 200_000])
        prefixes = random.choice([()] * 9 + [(b"a", b"b")])
        context = Context(b"c" * 32, time, b"%032d" % number, number, prefixes, state_format)
        commands = [random_words(random) for _ in range(random.choice([1, 1, 1, 2, 5]))]
        if policy and number % 25 < 2:
            limit = random.choice([1500, 4000, 75_000, 10**9])
            changes = [f"CONFIG SET maxmemory {limit} maxmemory-policy {policy}"] * 3 + ["SWAPDB 0 1", "FLUSHDB"]
            commands.insert(random.randrange(2), random.choice(changes).encode().split())
        operation = encode_operation(
            Pipeline(random.choice([0, 0, 1]), random.choice([2, 3]), b"".join(command(*words) for words in commands))
        )
        if random.random() < 0.3:
            assert both[0].only_reads(operation) == both[1].only_reads(operation), commands
            assert both[0].query(operation, context) == both[1].query(operation, context), commands
        both[0].request_budget[0] = both[1].request_budget[0] = 0
        results = [service.execute(operation, context) for service in both]
        assert results[0] == results[1], commands
        assert state_format < 3 or both[0].request_budget == both[1].request_budget, commands
        assert both[0]._keyspace.memory.used == both[1]._keyspace.memory.used, commands
        match random.randrange(40):
            case 0 | 1 | 2:
                checkpoint += 1
                for service in both:
                    service.checkpoint(checkpoint)
                    service.release({checkpoint - 1})
                assert digest(both[0], checkpoint) == digest(both[1], checkpoint)
            case 3 if checkpoint:
                for service in both:
                    service.revert()
        assert both[0].next_deadline() == both[1].next_deadline()
    for service in both:
        service.checkpoint(checkpoint + 1)
    assert digest(both[0], checkpoint + 1) == digest(both[1], checkpoint + 1)


def digest(service: RedisService, number: int) -> bytes:
    while (found := service.digest(number)) is None:
        pass
    return found


@pytest.mark.parametrize("name", ["execute", "query"])
def test_a_subclass_that_answers_in_its_own_way_is_asked(name: str) -> None:
    """Otherwise its replicas with and without compiled parts would come to different states."""
    own = type("OwnService", (RedisService,), {name: lambda self, operation, context: b"its own answer"})
    operation = encode_operation(Pipeline(0, 2, command(b"GET", b"a")))
    service = own()
    assert getattr(service, name)(operation, Context(b"c" * 32, NOW, bytes(32), 1)) == b"its own answer"
    assert service.compiled is None


@pytest.mark.parametrize(("error", "raised"), [(OverflowError, "PanicException"), (MemoryError, "MemoryError")])
def test_an_exception_in_the_compiled_commands_is_no_result(
    monkeypatch: pytest.MonkeyPatch, error: type[Exception], raised: str
) -> None:
    """The rules would take an ordinary exception for the service's answer. After a panic the replica goes on in Python,
    and with too little memory it tries again."""
    service, context = RedisService(), Context(b"c" * 32, NOW, b"", 1)
    operation = encode_operation(Pipeline(0, 2, command("SET", "key", "value", "EX", "5")))
    assert service.execute(operation, context) == b"+OK\r\n"

    def crash(*_: object) -> None:
        raise error

    monkeypatch.setattr(Keyspace, "purge", crash)
    with pytest.raises(BaseException) as caught:
        service.execute(operation, context._replace(time=NOW + 6_000_000))
    assert caught.typename == raised
