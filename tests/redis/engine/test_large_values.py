"""Large values are stored in pages. No client can tell, all replicas have the same pages, and a write costs few."""

from __future__ import annotations

from random import Random
from unittest.mock import patch

import pytest

from quorate.redis.engine import RedisService, Transaction, encode_operation
from quorate.redis.engine.limits import Limits
from quorate.redis.engine.paged.pages import Paged
from quorate.redis.engine.splitting import MOST_WHOLE
from quorate.redis.engine.values import EntryCodec
from quorate.services.conformance import leaves_of
from support.redis.kinds import python_service
from support.redis.random_commands import TEMPLATES, random_command
from support.redis.subjects import Subject, command
from support.samples import short_and_long

LIMITS = Limits(work=20_000_000)
TOO_MUCH = command("SETRANGE", "ballast", 50_000_000, "x")
"""It ends a transaction."""

ON_ANY_KEY = """RENAME K K | COPY K K REPLACE | COPY K K DB 1 REPLACE | MOVE K 1 | SWAPDB 0 1 | PEXPIRE K 150 | DEL K
    PERSIST K | SET K v | SET K v KEEPTTL | MSET K v | TYPE K | OBJECT ENCODING K | FLUSHDB | EXISTS K | DUMP K"""
WRITES = {
    "strings": "APPEND K W | SETRANGE K N W | GETRANGE K N N | MGET K K | LCS K K | SETRANGE K 0 N | INCR K",
    "bits": "SETBIT K NN 1 | SETBIT K NN 0 | BITFIELD K SET i13 NN N INCRBY u40 NN N GET u9 NN | BITCOUNT K | GET K",
    "hashes": "HSET K W W W W W W | HSET K W W | HDEL K W W W | HINCRBY K W 1 | HGET K W | HSCAN K 0 | HGETALL K",
    "lists": """RPUSH K W W W W W | LPUSH K W W W W | RPUSH K W | LPUSH K W | LPOP K | RPOP K | LPOP K 4 | LSET K N W
        LINSERT K AFTER W W | LINSERT K BEFORE W W | LREM K 2 W | LREM K -1 W | LREM K 0 W | LTRIM K 2 -5 | LINDEX K -N
        LRANGE K N N | LINDEX K N | LMOVE K K LEFT RIGHT | LPOS K W | SORT K ALPHA STORE K""",
    "sets": "SADD K W W W W | SADD K W | SREM K W W | SPOP K | SPOP K 3 | SMOVE K K W | SMEMBERS K | SSCAN K 0",
    "sorted sets": """ZADD K N W N W N W N W | ZADD K N W | ZADD K N W | ZINCRBY K N W | ZREM K W W | ZPOPMIN K
        ZADD K 0 W 0 W 0 W 0 W | ZRANGEBYLEX K (w15 [w3 | ZLEXCOUNT K [w2 (w7 | ZREMRANGEBYLEX K (w2 [w21
        ZPOPMAX K 2 | ZCOUNT K N (N | ZRANGE K N N | ZRANGE K (N N BYSCORE REV LIMIT 1 2
        ZREMRANGEBYSCORE K N N | ZREMRANGEBYRANK K N N | ZRANK K W | ZRANGEBYSCORE K (N N | ZUNION 2 K K WITHSCORES""",
    "streams": """XADD K * f W | XADD K * f W | XADD K N-* f W | XADD K MAXLEN N * f W | XADD K MINID N N-* f W
        XDEL K N N | XTRIM K MAXLEN N | XGROUP CREATE K G 0 MKSTREAM | XREADGROUP GROUP G C COUNT 4 STREAMS K >
        XREADGROUP GROUP G C STREAMS K > | XREADGROUP GROUP G C COUNT 2 STREAMS K N | XACK K G N N N | XPENDING K G
        XAUTOCLAIM K G C 0 N COUNT 2 | XCLAIM K G C 0 N N FORCE | XGROUP DELCONSUMER K G C | XGROUP DESTROY K G
        XPENDING K G N + 3 C | XINFO CONSUMERS K G | XGROUP SETID K G 0 | XINFO STREAM K FULL | XRANGE K N + COUNT 3""",
}
WRITES |= {
    "algebra": WRITES["sets"] + "|" + WRITES["sorted sets"],
    "pops": WRITES["lists"] + "|" + WRITES["sorted sets"],
}
WRITES["fields"] = (
    WRITES["hashes"]
    + """|HSETEX K PX NN FIELDS 3 W W W W W W | HSETEX K PX 100 FIELDS 4 W W W W W W W W | HPEXPIRE K NN FIELDS 2 W W
    HPERSIST K FIELDS 3 W W W | HGETEX K PX N FIELDS 2 W W | HGETDEL K FIELDS 2 W W | HPTTL K FIELDS 3 W W W | HLEN K
    HSETEX K KEEPTTL FIELDS 1 W N | HEXISTS K W | HSETNX K W N | HSTRLEN K W | HVALS K | SETNX K v | DBSIZE | KEYS *
    HPEXPIRE K NN LT FIELDS 3 W W W | SCAN 0 COUNT 100 | SORT_RO list BY nosort GET *->w1 GET *->w2 | RPUSH list K"""
)
WRITES["sorting"] = "|".join(WRITES[each] for each in ("lists", "sets", "hashes", "strings"))
IN_THE_ORDER_OF_A_HASH = {"HGETALL", "HKEYS", "HVALS", "HSCAN"}


def lines_of(text):
    return [line.split() for line in text.replace("\n", "|").split("|")]


def random_words(random, family):
    """Mostly commands that make a few keys grow and shrink, and sometimes any of the family."""
    chance = random.random()
    if chance < 0.25 or family not in WRITES:
        return [word.encode("latin-1") for word in random_command(random.choice, family)]
    number = lambda: random.randrange(25)  # noqa: E731
    fillers = {
        "K": lambda: random.choice("aaab"),
        "W": lambda: f"w{number()}",
        "G": lambda: random.choice("ggh"),
        "C": lambda: random.choice(["alice", "bob"]),
        "NN": lambda: random.randrange(300),
        **{form: lambda form=form: form.replace("N", str(number())) for form in ("N", "-N", "(N", "N-*")},
    }
    words = random.choice(lines_of(ON_ANY_KEY if chance < 0.29 else WRITES[family]))
    return [str(fillers[word]() if word in fillers else word).encode() for word in words]


@pytest.fixture
def small_pages(monkeypatch):
    for kind in MOST_WHOLE:
        monkeypatch.setitem(MOST_WHOLE, kind, 2)
    monkeypatch.setattr("quorate.redis.engine.paged.large_records.RECORDS_A_PAGE", 2)
    monkeypatch.setattr("quorate.redis.engine.paged.pages.MOST_STEPS", 20)  # so that some reverts load values anew
    monkeypatch.setattr("quorate.redis.engine.paged.large_list.ELEMENTS_A_PAGE", 3)
    monkeypatch.setattr("quorate.redis.engine.paged.large_string.BYTES_A_PAGE", 4)


class Replica(Subject):
    def __init__(self, new_service=RedisService, state_format=3):
        super().__init__(2, state_format)
        self.service = new_service(LIMITS)
        self.newest = 0

    def transact(self, commands):
        self.asked += 1
        return self.service.execute(encode_operation(Transaction(0, 2, commands, [])), self.context())

    def digest(self):
        self.newest += 1
        self.service.release([])
        return self.checkpoint(self.newest)

    def leaves(self):
        digest = self.digest()
        return leaves_of(self.service, self.newest, digest)

    def fetch_from(self, other):
        """Install the leaves that differ, as a state transfer does."""
        own, wanted = self.leaves(), other.leaves()
        differing = {path: wanted.get(path, b"") for path in own | wanted if own.get(path) != wanted.get(path)}
        self.service.install(self.newest, differing)
        self.time, self.asked, self.state_format = other.time, other.asked, other.state_format

    def large_values(self):
        entries = (each.table.get(key) for each in self.service._keyspace.databases for key in each.table)
        return [entry.value for entry in entries if isinstance(entry.value, Paged)]

    def has_stray_rows(self):
        rows = sum(1 + len(part.page_numbers()) for value in self.large_values() for part in value.parts())
        return len(self.service._keyspace._pages.table) > rows + 1


class Unsplit(Replica):
    """The judge. All its values stay whole."""

    def __init__(self, state_format):
        super().__init__(python_service, state_format)

    def run(self, commands, database=0):
        with patch.dict(MOST_WHOLE, dict.fromkeys(MOST_WHOLE, 1 << 60)):
            return super().run(commands, database)


def comparable(words, reply):
    """A large hash has an order of its own."""
    name = words[0].upper().decode("latin-1")
    if name == "HRANDFIELD" or (name == "DUMP" and reply.partition(b"\r\n")[2][:1] in (b"\x04", b"\x18")):
        return reply[:1]
    return sorted(reply.split(b"\r\n")) if name in IN_THE_ORDER_OF_A_HASH else reply


def contents(subject):
    """All keys with their versions, deadlines and values. Only the order in hashes does not count."""
    found, simplify = {}, EntryCodec().simplify
    for number, database in enumerate(subject.service._keyspace.databases):
        for key in database.table:
            entry = database.table.get(key)
            value = entry.value.copy() if isinstance(entry.value, Paged) else entry.value
            found[number, key] = (
                entry.version,
                entry.deadline,
                value if type(value) in (bytes, dict) else simplify(value),
            )
    return found


@pytest.mark.usefixtures("small_pages")
@pytest.mark.parametrize("family", TEMPLATES)
@pytest.mark.parametrize("seeds", short_and_long(1, 12))
def test_all_replicas_have_the_same_pages_and_no_client_can_tell(family, seeds):
    for seed in range(seeds):
        play(Random(f"{family} {seed}"), family)


def play(random, family):
    """One replica runs through. The others take checkpoints, go astray and come back, start anew and fetch state."""
    steady, judge = Replica(state_format=2), Unsplit(state_format=2)
    others = [Replica(python_service, 2), Replica(RedisService, 2)]
    for step in range(300):
        for each in (steady, judge, *others):
            each.time += 10_000
            each.state_format = 2 if step < 40 else 3
        words = random_words(random, family)
        if step == 39:
            assert steady.digest() == judge.digest()
        if step > 40 and random.random() < 0.1:
            ended = b"".join(command(*random_words(random, family)) for _ in range(6)) + TOO_MUCH
            assert all(each.transact(ended).startswith(b"-EXECABORT") for each in others)
            steady.ask("PING"), judge.ask("PING")
        reply = steady.ask(*words)
        assert comparable(words, reply) == comparable(words, judge.ask(*words)), (step, words)
        assert others[0].ask(*words) == reply, (step, words)
        assert (others[1].transact(command(*words))[4:] if step % 2 else others[1].ask(*words)) == reply, (step, words)
        if random.random() < 0.12:
            disturb(random, family, others, random.randrange(2))
        if step % 50 == 49:
            assert contents(steady) == contents(judge) == contents(others[0]) == contents(others[1]), step
        if step % 150 == 149:
            assert steady.digest() == others[0].digest() == others[1].digest(), step
            assert not steady.has_stray_rows()
    assert len(steady.service._keyspace._pages.table) or family not in WRITES, "no value was ever split"


@pytest.mark.usefixtures("small_pages")
@pytest.mark.parametrize("is_watched", [False, True])
@pytest.mark.parametrize("seeds", short_and_long(3, 40))
def test_fields_expire_alike_everywhere_and_nobody_sees_the_backlog(seeds, is_watched, monkeypatch):
    """The judge removes all that has expired before each command. The others rarely tick, and are disturbed."""
    monkeypatch.setattr("quorate.redis.engine.service.EXPIRED_KEYS_A_STEP", 2)
    for seed in range(seeds):
        random = Random(seed)
        judge, steady, *others = (Replica(new, 6) for new in (python_service, RedisService) * 2)
        for each in (steady, *others) if is_watched else ():
            each.ask("CONFIG", "SET", "notify-keyspace-events", "KEA", "maxmemory", "1gb")
        for step in range(400):
            words, pause, ticks = random_words(random, "fields"), random.choice((0, 5, 30)), random.random() < 0.1
            for each in (judge, steady, *others):
                each.time += 1000 * pause
                while (each is judge or ticks) and each.time >= (each.service.next_deadline() or 1 << 62):
                    each.service.tick(each.context())
                    if each is not judge:
                        break
            if random.random() < 0.1:
                ended = b"".join(command(*random_words(random, "fields")) for _ in range(6)) + TOO_MUCH
                assert all(each.transact(ended).startswith(b"-EXECABORT") for each in others)
                steady.transact(command("PING") * 6 + TOO_MUCH)
            reply = steady.ask(*words)
            expected = comparable(words, judge.ask(*words))
            assert comparable(words, reply) == expected or words[0] == b"OBJECT", (seed, step, words)
            assert [each.ask(*words) for each in others] == [reply, reply], (seed, step, words)
            if random.random() < 0.12:
                disturb(random, "fields", others, random.randrange(2))
            assert len({each.service.next_deadline() for each in (steady, *others)}) == 1, (seed, step)
            if step % 100 == 99:
                assert steady.digest() == others[0].digest() == others[1].digest(), (seed, step)
                assert not steady.has_stray_rows()


def disturb(random, family, replicas, which):
    replica, event = replicas[which], random.randrange(8)
    asked = replica.asked
    replica.digest()
    if event == 0:
        replicas[which] = Replica([python_service, RedisService][which])
        replicas[which].fetch_from(replica)
    elif event < 6:
        for _ in range(10):
            replica.ask(*random_words(random, family))
        if event < 3:
            replica.fetch_from(replicas[1 - which])
        else:
            replica.service.revert()
            replica.asked = asked


def test_ranges_of_names_in_a_large_sorted_set(oracle, subject):
    for server in (oracle, subject):
        server.ask("ZADD", "k", *(part for name in names(300) for part in (0, name)))
        server.ask("ZADD", "k", 0, b"element-00000100\0")
    for low, high in (("[element-00000100", "(element-00000102"), ("(element-00000100", "[element-00000102")):
        assert subject.ask("ZRANGEBYLEX", "k", low, high) == oracle.ask("ZRANGEBYLEX", "k", low, high)


def test_a_script_can_trim_by_id_while_it_adds(subject):
    script = "return redis.call('XADD', 'k', 'MINID', 2, '2-0', 'f', 'v')"
    subject.ask("XADD", "k", 1, "f", "v")
    assert (subject.ask("EVAL", script, 0), subject.ask("XLEN", "k")) == (b"$3\r\n2-0\r\n", b":1\r\n")


@pytest.mark.usefixtures("small_pages")
@pytest.mark.parametrize("is_in_transaction", [False, True])
def test_the_reverse_changes_between_two_checkpoints_have_a_bound(is_in_transaction):
    subject = Replica()
    subject.ask("SETRANGE", "k", 0, "abcdefgh")
    digest = subject.digest()
    for number in range(100):
        (subject.transact if is_in_transaction else subject.run)(command("SETRANGE", "k", 2, number))
        assert len(subject.service._keyspace._pages.steps) < 25
    subject.service.revert()
    assert (subject.digest(), subject.ask("GET", "k")) == (digest, b"$8\r\nabcdefgh\r\n")


# What a write costs

SIZES = (1000, 10_000)


def names(count):
    return [b"element-%08d" % number for number in range(count)]


def fill(subject, kind, count):
    if kind == "bitmap":
        subject.ask("SET", "k", b"\x55" * (8 * count))
    elif kind == "stream":
        subject.run(b"".join(command("XADD", "k", number + 1, "f", name) for number, name in enumerate(names(count))))
        subject.ask("XGROUP", "CREATE", "k", "g", 0)
        subject.ask("XREADGROUP", "GROUP", "g", "c", "COUNT", count - 100, "STREAMS", "k", ">")
    else:
        paired = [part for number, name in enumerate(names(count)) for part in (number, name)]
        verb = {"list": "RPUSH", "set": "SADD", "hash": "HSET", "zset": "ZADD"}[kind]
        subject.ask(verb, "k", *(paired if kind in ("hash", "zset") else names(count)))
    subject.ask(*(("SETRANGE", "k", 0, "U") if kind == "bitmap" else ("EXPIRE", "k", 1000)))  # this splits it


SMALL_WRITES = {
    "list": """RPUSH k x | LPUSH k x | LPOP k | RPOP k 2 | LSET k 500 x | LINSERT k BEFORE element-00000070 x
        LREM k 1 element-00000040 | RPUSH k y z | LREM k -1 y | LTRIM k 1 -2 | LMOVE k k LEFT RIGHT | BLPOP k 0""",
    "hash": "HSET k new x | HSET k 500 x | HDEL k 400 | HINCRBY k counter 1 | HSETNX k other x",
    "set": "SADD k x | SREM k element-00000500 | SPOP k | SMOVE k other element-00000400",
    "zset": """ZADD k 0.5 x | ZINCRBY k 300 element-00000500 | ZREM k element-00000400 | ZPOPMIN k | ZPOPMAX k
        ZREMRANGEBYSCORE k 100 102 | ZREMRANGEBYRANK k 7 8 | GEOADD k 1 1 place""",
    "stream": """XADD k * f v | XDEL k 500 | XTRIM k MINID 3 | XADD k MINID 5 * f v | XACK k g 400 | XCLAIM k g d 0 300
        XREADGROUP GROUP g c COUNT 1 STREAMS k > | XREADGROUP GROUP g c COUNT 1 STREAMS k 200 | XGROUP CREATE k h $
        XAUTOCLAIM k g d 0 600 COUNT 1 | XGROUP DELCONSUMER k g d | XGROUP SETID k g 0""",
    "bitmap": "SETBIT k 0 1 | SETBIT k 20000 1 | SETRANGE k 3000 xyz | APPEND k x | BITFIELD k INCRBY u8 40000 1",
}


def costs_of_writes(kind, count, is_in_transaction):
    """For each write the bytes that the next checkpoint hashes and stores, and the work that it is charged."""
    subject, written, costs = Replica(lambda _: python_service()), {}, {}
    subject.service.record_changes(written)
    fill(subject, kind, count)
    for words in [*lines_of(SMALL_WRITES[kind]), ["EXPIRE", "k", "2000"], ["RENAME", "k", "new"]]:
        subject.digest()
        written.clear()
        reply = subject.transact(command(*words))[4:] if is_in_transaction else subject.ask(*words)
        assert not reply.startswith(b"-"), words
        work = Limits().work - subject.service._keyspace.work.left
        subject.digest()
        costs[" ".join(words)] = sum(map(len, written.values())), work
    return costs


@pytest.mark.parametrize("kind", SMALL_WRITES)
def test_a_small_write_costs_the_same_whatever_the_key_holds(kind):
    small, large = (costs_of_writes(kind, count, is_in_transaction=kind != "set") for count in SIZES)
    for line, (stored, work) in large.items():
        assert 0 < stored <= min(3 * max(small[line][0], 500), 5000), line
        assert work <= 1.5 * small[line][1], line


@pytest.mark.parametrize("kind", SMALL_WRITES)
def test_a_key_that_was_large_before_the_upgrade_is_split_at_its_first_write(kind):
    subject = Replica(state_format=2)
    fill(subject, kind, 1000)
    before = subject.ask("DUMP", "k")
    subject.digest()
    assert not subject.large_values()
    subject.state_format = 3
    subject.ask(*(("SETRANGE", "k", 0, "U") if kind == "bitmap" else ("PERSIST", "k")))
    assert len(subject.large_values()) == 1
    assert subject.ask("DUMP", "k") == subject.successor().ask("DUMP", "k") == before
    subject.service.revert()
    assert subject.ask("DUMP", "k") == before


@pytest.mark.parametrize("line", ["DEL k", "SET k v", "FLUSHALL", "PEXPIRE k 1", "CONFIG SET maxmemory 1000"])
def test_the_pages_go_with_their_key(line):
    subject = Replica()
    subject.ask("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
    fill(subject, "stream", 300)
    subject.digest()
    subject.ask(*line.split())
    subject.time += 5000
    subject.service.tick(subject.context())
    subject.digest()
    assert len(subject.service._keyspace._pages.table) == 1
