"""The budget of work bounds every operation, and what it ends has changed nothing."""

from __future__ import annotations

from random import Random

import msgspec
import pytest

from quorate.config import ClusterConfiguration, Member, Settings
from quorate.folders.folder import render_configuration
from quorate.redis import rdb
from quorate.redis.engine import Pipeline, RedisService, Transaction, encode_operation
from quorate.redis.engine.catalogue import COMMANDS
from quorate.redis.engine.costs import BY_DEFAULT, COSTS
from quorate.redis.engine.limits import Limits
from quorate.redis.engine.work import POSTPONED
from quorate.redis.rdb.packed import write_listpack
from quorate.redis.rdb.payload import seal
from quorate.redis.rdb.writing import write_length, write_string
from support.redis.measuring import (
    BUDGET,
    SLOWER_MAX,
    functions_of_lua,
    measure,
    seconds_of_a_unit,
    too_slow,
    with_budget,
)
from support.redis.random_commands import TEMPLATES, random_command
from support.redis.subjects import Subject, command
from support.samples import crossed, long_except

MB = 1 << 20
AGAIN = b"-%b\r\n" % POSTPONED.encode()
ENDLESS = " while true do end"


def transact(subject, commands):
    subject.asked += 1
    return subject.service.execute(encode_operation(Transaction(0, 2, commands, [])), subject.context())


@pytest.fixture(scope="module")
def large():
    subject, count = Subject(), 10_000
    subject.ask("SETRANGE", "text", 2 * MB, "1")
    subject.ask("SET", "word", "ab" * 500)
    subject.ask("RPUSH", "list", *range(count))
    subject.ask("RPUSH", "names", *["text"] * 300)
    subject.ask("SADD", "set", *range(count))
    subject.ask("HSET", "hash", *range(2 * count))
    subject.ask("ZADD", "zset", *range(2 * count))
    subject.ask("PFADD", "hll", *range(100))
    subject.ask("MSET", *range(2 * count))
    subject.run(b"".join(command("XADD", "stream", "*", "f", number) for number in range(count)))
    subject.ask("XGROUP", "CREATE", "stream", "g", 0)
    subject.ask("XREADGROUP", "GROUP", "g", "c", "STREAMS", "stream", ">")
    subject.checkpoint(1)
    return with_budget(subject)


KEYS = {"string": "text", "bitmap": "text", "list": "list", "set": "set", "hash": "hash", "geo": "zset"}
KEYS |= {"sorted-set": "zset", "stream": "stream", "hyperloglog": "hll", "generic": "text"}
HEAVY = """
    BITCOUNT text | BITPOS text 1 | SETBIT text 1 1 | SETBIT new 500000000 1 | SETRANGE new 60000000 x | APPEND text x
    BITOP OR new *text | BITFIELD_RO text *GET,u8,0 | BITFIELD text *SET,u8,0,1 | BITFIELD new SET u8 #60000000 1
    LCS word word | LCS word text IDX | INCRBYFLOAT n 1e-4000 | HINCRBYFLOAT hash 0 1e4000 | GETRANGE text 0 1
    ZUNION 1000 *set | ZINTER 1000 *zset | ZDIFF 1000 *set | ZUNIONSTORE new 1000 *zset | ZINTERCARD 1000 *set
    SINTERCARD 1000 *set | ZUNION 1 new *WITHSCORES | SINTERCARD 1 new *LIMIT,1 | ZRANGESTORE new zset 0 -1
    SORT names BY no GET ** STORE new | SORT names BY ** ALPHA | SORT list *GET,# | SORT list LIMIT 0 1
    KEYS +[^a] | KEYS +[\0-~] | KEYS **x | SCAN 0 COUNT 9999 MATCH x | ZSCAN zset 0 | HSCAN hash 5000 | CONFIG GET *x
    LRANGE list 0 -1 | LRANGE list 5000 5000 | LINSERT list BEFORE x y | LREM list 1 1 | LPOS list x | LINDEX list 5000
    SRANDMEMBER set -100000 | HRANDFIELD hash 1 | ZRANDMEMBER zset 5000 WITHSCORES | ZRANGE zset 0 -1 WITHSCORES
    SPOP set 3000 | ZRANDMEMBER zset -3000 WITHSCORES | HRANDFIELD hash -3000 WITHVALUES
    ZADD zset +1 x | ZADD zset +1x x | ZRANGEBYSCORE zset +1x 1 | GEOPOS zset *2 | GEOHASH zset *2 | GEOADD new *1,1,x
    GEOSEARCH zset FROMLONLAT 0 0 BYRADIUS 30000 km WITHCOORD | GEOSEARCH new FROMLONLAT 0 0 BYBOX 1 1 m *ASC
    XRANGE stream - + | XPENDING stream g | XAUTOCLAIM stream g c 0 0 COUNT 1 | XINFO STREAM stream FULL
    XINFO CONSUMERS stream g | XREADGROUP GROUP g c COUNT 1 STREAMS stream 0 | XREAD COUNT 1 STREAMS *stream *0
    XREADGROUP GROUP g c STREAMS *stream *> | XCLAIM stream g c 0 *1-1 | XTRIM stream MINID ~ 9999999999999 LIMIT 1
    DUMP list | DUMP stream | DUMP text | COPY zset new REPLACE | MEMORY STATS | COMMAND DOCS
    PFADD hll +x | BLPOP new 1
"""
"""`*a,b` is a thousand times the words a and b, `+a` one word of three thousand a, and `**` a star."""


def words_of(line):
    for word in line.split():
        if word.startswith("**"):
            yield word[1:]
        elif word.startswith("*"):
            yield from word[1:].split(",") * 1000
        else:
            yield "1" * 3000 + "x" if word == "+1x" else word[1:] * 3000 if word[0] == "+" and word != "+" else word


def test_no_command_takes_much_longer_than_it_is_charged(large):
    """Each command of the table with its largest key, once and a thousand times, and what else is known to be heavy."""
    cases = [list(words_of(line)) for line in HEAVY.replace("\n", "|").split("|") if line.strip()]
    for name, row in COMMANDS.items():
        key = KEYS.get(large.ask("COMMAND", "DOCS", name).split(b"\r\n")[-2].decode(), "text")
        cases += [
            [name, key, *["1"] * row.arity][: abs(row.arity)] if row.arity > 0 else [name, key, "1", "1"][: -row.arity]
        ]
        cases += [[name, *[key] * 1001]] if row.arity < 0 else []
    slow = {}
    for words in cases:
        if slower := too_slow(large, command(*words) * (5 if len(words) > 100 else 100)):
            slow[" ".join(words)[:50]] = slower
    assert slow == {}


@pytest.fixture(scope="module")
def lopsided():
    """Streams whose bulk is not in their entries."""
    subject, count = Subject(), 3000
    for key in ("pending", "groups", "consumers"):
        subject.ask("XGROUP", "CREATE", key, "g", 0, "MKSTREAM")
    subject.run(b"".join(command("XADD", "pending", "*", "f", number) for number in range(3 * count)))
    subject.ask("XREADGROUP", "GROUP", "g", "c", "STREAMS", "pending", ">")
    subject.ask("XTRIM", "pending", "MAXLEN", 0)
    subject.run(b"".join(command("XGROUP", "CREATE", "groups", number, 0) for number in range(count)))
    subject.run(b"".join(command("XGROUP", "CREATECONSUMER", "consumers", "g", number) for number in range(count)))
    for key in ("pending", "groups", "consumers"):
        subject.ask("XADD", key, "*", "f", 1)
    subject.checkpoint(1)
    return with_budget(subject)


OF_A_STREAM = """
    DUMP KEY | COPY KEY new REPLACE | COPY KEY new REPLACE; XADD new ** f 1 | RENAME KEY new; RENAME new KEY
    MEMORY USAGE KEY | XINFO STREAM KEY | XINFO STREAM KEY FULL COUNT 1 | XINFO STREAM KEY FULL COUNT 0
    XINFO GROUPS KEY | XINFO CONSUMERS KEY g | XPENDING KEY g | XPENDING KEY g IDLE 99999999 - + 1 | XADD KEY ** f 1
    XAUTOCLAIM KEY g d 0 0 COUNT 1 | XGROUP CREATE KEY h 0; XGROUP DESTROY KEY h | XGROUP DELCONSUMER KEY g none
    XGROUP SETID KEY g 0; XREADGROUP GROUP g c COUNT 1 STREAMS KEY > | XREADGROUP GROUP g c COUNT 1 STREAMS KEY 0
    XGROUP SETID KEY g 0; XREADGROUP GROUP g c COUNT 1 STREAMS KEY KEY KEY KEY > 0 0 0 | XTRIM KEY MAXLEN 5
"""


@pytest.mark.parametrize("key", ["pending", "groups", "consumers"])
def test_each_part_of_a_stream_is_charged(lopsided, key):
    slow = {}
    for line in filter(str.strip, OF_A_STREAM.replace("KEY", key).replace("\n", "|").split("|")):
        commands = b"".join(command(*words_of(one)) for one in line.split(";"))
        if slower := too_slow(lopsided, commands * 100):
            slow[line] = slower
    assert slow == {}


@pytest.mark.parametrize(("entries", "fields", "groups"), [(100, 500, 0), (200, 500, 0), (1, 1, 3000)])
def test_counting_a_stream_against_maxmemory_is_charged(entries, fields, groups):
    subject = Subject()
    subject.ask("CONFIG", "SET", "maxmemory", "1gb")
    for _ in range(entries):
        subject.ask("XADD", "s", "*", *["f", ""] * fields)
    subject.run(b"".join(command("XGROUP", "CREATE", "s", number, 0) for number in range(groups)))
    subject.checkpoint(1)
    for line in ("XADD s * f 1", "EXPIRE s 999", "COPY s new REPLACE", "XTRIM s MAXLEN 90"):
        assert too_slow(with_budget(subject), command(*line.split()) * 20) is None, line


@pytest.mark.parametrize(
    ("count", "fields", "consumers"), [(1000, 1, 0), (20, 2000, 0), (0, 0, 20_000)], ids=["long", "wide", "shared"]
)
def test_dump_and_restore_of_a_stream_take_what_they_are_charged(count, fields, consumers):
    entries = [((1, number), [b"%d" % (number % 2), b""] * fields) for number in range(count)]
    pending = [rdb.Pending((1, number), b"%d" % number, 0, 1) for number in range(consumers)]
    group = rdb.Group(b"g", (2, 0), None, {each.consumer: 0 for each in pending}, pending)
    subject, payload = Subject(), rdb.dump(rdb.Stream(entries, (2, 0), (0, 0), count, [group]))
    assert subject.ask("RESTORE", "key", 0, payload) == b"+OK\r\n"
    subject.checkpoint(1)
    for words in (("DUMP", "key"), ("RESTORE", "new", 0, payload)):
        assert too_slow(subject, command(*words), Limits().work) is None, words[0]


def compressed(count):
    """A string that unpacks three bytes at a time."""
    data = b"\0x" + b"\x20\0" * count
    return seal(b"\0\xc3" + write_length(len(data)) + write_length(1 + 3 * count) + data)


NUMBERS = [b"%d" % number for number in range(25_000)]
PAYLOADS = {
    "list": lambda: rdb.dump(rdb.List(NUMBERS)),
    "set": lambda: rdb.dump(rdb.Set(NUMBERS)),
    "hash": lambda: rdb.dump(rdb.Hash(dict.fromkeys(NUMBERS, b""))),
    "sorted set": lambda: rdb.dump(rdb.SortedSet(dict.fromkeys(NUMBERS, 1.0))),
    "listpack": lambda: seal(b"\x14" + write_string(write_listpack(NUMBERS))),
    "damaged": lambda: seal(rdb.dump(rdb.List(NUMBERS))[:-11]),
    "long string": lambda: rdb.dump(bytes(MB)),
    "compressed": lambda: compressed(50_000),
    "shared names": lambda: rdb.dump(
        rdb.Stream([((1, n), [bytes(50_000), b""]) for n in range(50)], (2, 0), (0, 0), 50, [])
    ),
}


@pytest.mark.parametrize("kind", PAYLOADS)
def test_restore_is_held_to_the_budget(kind):
    subject, words = Subject(), ("RESTORE", "key", 0, PAYLOADS[kind]())
    subject.checkpoint(1)
    assert too_slow(subject, command(*words), Limits().work) is None
    assert with_budget(subject).ask(*words).startswith(b"-ERR the command needs more work")
    assert subject.ask("EXISTS", "key") == b":0\r\n"


@pytest.mark.parametrize("part", ["a?" * 500, "a" * 1000, "[ab]" * 50, "?" * 1000])
@pytest.mark.parametrize("end", ["b", "b*"])
def test_a_pattern_that_nearly_matches_everywhere_is_charged(part, end):
    subject = Subject()
    subject.ask("SET", "a" * 20_000, 1)
    subject.checkpoint(1)
    assert too_slow(subject, command("KEYS", f"*{part}{end}"), Limits().work) is None
    assert Limits().work - subject.service._keyspace.work.left > 20_000 * len(part) // 2


@pytest.mark.parametrize(
    ("key", "write"),
    [
        ("list", "RPUSH KEY x"),
        ("set", "SADD KEY x"),
        ("hash", "HSET KEY x x"),
        ("zset", "ZADD KEY 1 x"),
        ("stream", "XADD KEY * f 1"),
    ],
)
def test_an_operation_may_split_one_key_of_any_size_and_pays_for_more(large, key, write):
    with_budget(large, Limits().work).run(b"".join(command("COPY", key, name) for name in "abc"))
    writes = [command(*write.replace("KEY", name).split()) for name in "abc"]
    try:
        assert transact(with_budget(large), b"".join(writes)).startswith(b"-EXECABORT")
        for one in writes:
            assert transact(large, one + command("PING")).endswith(b"+PONG\r\n")
        assert transact(large, b"".join(writes)).startswith(b"*3\r\n")
    finally:
        large.service.revert()


@pytest.mark.parametrize("words", ["'nosuch'", "'get'", "'multi'", "'xread', 'block', 1, 'streams', 'a', 0"])
def test_a_command_that_a_script_cannot_call_costs_as_much_as_one_that_runs(words):
    def charged(words):
        return measure(with_budget(Subject()), command("EVAL", f"for i = 1, 100 do redis.pcall({words}) end", 0))[1]

    assert charged(words) >= charged("'get', 'a'")


def test_a_dump_beyond_the_budget_is_refused_before_it_is_made(large, monkeypatch):
    monkeypatch.delattr("quorate.redis.rdb.dump")
    for key in ("stream", "list", "text"):
        assert large.ask("DUMP", key).startswith(b"-ERR the command needs more work than operation_work_ms")


@pytest.mark.parametrize("line", ["XREADGROUP GROUP h NAME STREAMS stream >", "XAUTOCLAIM stream g NAME 0 0", "XCLAIM"])
def test_a_consumers_name_is_charged_for_each_entry_that_will_hold_it(large, line):
    large.ask("XGROUP", "CREATE", "stream", "h", "$")
    ids = [large.ask("XADD", "stream", "*", "f", 1).split()[1] for _ in range(100)]
    words = [*line.split(), *(["stream", "g", "NAME", 0, *ids, "FORCE"] if line == "XCLAIM" else [])]
    reply = large.ask(*(bytes(50_000) if word == "NAME" else word for word in words))
    large.service.revert()
    assert reply.startswith(b"-ERR the command needs more work")


LIBRARY = "#!lua name=a" + " " * 500_000 + "\nredis.register_function('f', function() end)"


@pytest.mark.parametrize(
    ("before", "words"),
    [
        (("FUNCTION", "LOAD", LIBRARY), ("FCALL", "f", 0)),
        (("ZADD", "z", *(word for n in range(200) for word in (n, f"{n:50000}"))), ("ZSCAN", "z", 0, "MATCH", "x")),
        (("SET", "n", "1e4000"), ("INCRBYFLOAT", "n", 1)),
        (("HSET", "h", "n", "1e4000"), ("HINCRBYFLOAT", "h", "n", 1)),
    ],
    ids=["a library", "members", "a number", "a field"],
)
def test_what_is_stored_is_charged_where_a_command_reads_all_of_it(before, words):
    subject = Subject()
    assert not subject.ask(*before).startswith(b"-")
    subject.checkpoint(1)
    assert too_slow(with_budget(subject), command(*words) * 200) is None


def test_the_table_of_costs_names_only_commands_and_the_default_pays_for_everything(large):
    names = {*COMMANDS, *(row.name for each in COMMANDS.values() for row in (each.subcommands or {}).values())}
    assert set(COSTS) <= names
    assert COSTS.get("zunion", BY_DEFAULT) is BY_DEFAULT
    assert b"operation_work_ms = 10 " in large.ask("ZUNION", 2, "set", "set")


@pytest.mark.parametrize(
    "line",
    [
        "SETRANGE new 60000000 x",
        "SETBIT new 500000000 1",
        "BITFIELD new SET u8 #60000000 1",
        "SORT names BY no GET ** STORE new",
        "BITOP NOT new text",
        "COPY text new",
        "ZRANGESTORE new zset 0 -1",
    ],
)
def test_bytes_are_charged_before_they_are_made(large, line):
    assert large.ask(*words_of(line)).startswith(b"-ERR the command needs more work than operation_work_ms")
    assert large.ask("EXISTS", "new") == b":0\r\n"


VALUES = """
    local long, zeros, list = string.rep('1', 1e5), string.rep('\\0', 1e5), {}
    for i = 1, 4000 do list[i] = i % 2 == 0 and 'x' or 1 end
    local longs, json = {long, long, long, long}, '["' .. long .. '"]'
"""
ARGUMENTS = ["long", "zeros, zeros", "long, long, long", "list", "longs", "list, 1, 1", "unpack(list)", "1e300, 1e-300"]
CODE = [
    *(
        "local x = long .. long",
        "local x = zeros < zeros",
        "local x = long + 1",
        "local x = -long",
        "local x = 0.3 ^ 0.7",
    ),
    *("for i = long, 1 do end", "local x = long .. 1 .. 2 .. 3 .. long", "cjson.decode(json)", "table.sort(longs)"),
    *("(function(...) while true do type(...) end end)(unpack(list))", "string.find(long, '.-.-x')", "error(long)"),
    *(
        "string.find(long, string.rep('1', 200) .. 'x', 1, true)",
        "string.gsub(long, '.+', '%0%0%0')",
        "redis.call('echo', long)",
    ),
    *("loadstring(string.rep('a or ', 9000))", "table.insert({}, -1e8, 1)", "string.format('%99.99f', 1e308)"),
    *("for i = 1, 1000 do math.fmod(1e308, 3e-300) end", "for i = 1, 1000 do math.mod(-1e308, '3e-300') end"),
    *(
        "coroutine.wrap(function() for i = 1, 400 do end end)()",
        "table.foreachi(list, rawequal)",
        "string.rep('', 1e9)",
    ),
]


def test_no_function_of_lua_takes_much_longer_than_it_is_charged():
    subject = with_budget(Subject())
    names = functions_of_lua()
    loops = [f"pcall(function() {code} end)" for code in CODE]
    loops += [" ".join(f"pcall({name}, {each})" for each in ARGUMENTS) for name in names]
    slow = {loop[:60]: too_slow(subject, command("EVAL", f"{VALUES} while true do {loop} end", 0)) for loop in loops}
    assert {loop: slower for loop, slower in slow.items() if slower} == {}


MAKERS = [
    *("long .. n .. '.'", "string.format('%s%d.', long, n)", "table.concat({long, n, '.'})", "cjson.encode({n, long})"),
    *("cmsgpack.pack(long, n % 256, n > 1255, n > 1511, 1)", "struct.pack('>c0I2B', long, n, 1)"),
    *("string.gsub(n, '.+', long .. '%0.')", "string.rep(string.format('%-95d', n), 30)"),
]


@pytest.mark.parametrize("maker", MAKERS)
@pytest.mark.parametrize(("state_format", "extra"), [(3, 10_000_000), (4, 2_000_000)])
def test_long_strings_with_equal_hashes_are_charged(maker, state_format, extra):
    """Lua does not hash the bytes before the last. Without a charge these take time with the square of their number."""
    script = "local long = string.rep('x', 1000) for i = 1000, 1999 do local n = " + "{} local _ = {} end return 1"
    subject, budget = Subject(state_format=state_format), Limits().work
    many, few = (measure(subject, command("EVAL", script.format(n, maker), 0), budget) for n in ("i", "1000"))
    assert many[2] == few[2] == b":1\r\n"
    assert many[1] - few[1] > extra
    small = with_budget(Subject(state_format=state_format), (many[1] + few[1]) // 2)
    assert b"needs more work" in small.ask("EVAL", script.format("i", maker), 0)
    assert small.ask("EVAL", script.format("i % 9", maker), 0) == b":1\r\n"


@pytest.mark.parametrize("reader", ["cjson.decode(ARGV[1])", "for _ in string.gmatch(ARGV[1], '[^,]+') do end"])
@pytest.mark.parametrize(("state_format", "extra"), [(3, 10_000_000), (4, 2_000_000)])
def test_such_strings_are_charged_when_they_are_parts_of_another(reader, state_format, extra):
    subject, budget = Subject(state_format=state_format), Limits().work
    texts = [b"[%b]" % b",".join(b'"%b%d."' % (b"x" * 200, 1000 + i % n) for i in range(1000)) for n in (1000, 1)]
    many, few = (measure(subject, command("EVAL", f"{reader} return 1", 0, text), budget) for text in texts)
    assert many[2] == few[2] == b":1\r\n"
    assert many[1] - few[1] > extra


@pytest.mark.parametrize("size", [60, 500])
@pytest.mark.parametrize("differs_late", [False, True])
def test_such_strings_are_charged_as_arguments(size, differs_late):
    digits = [b"x".join(b"%c" % digit for digit in b"%05d" % number) for number in range(60_000)]
    alike = [(b"x" * (size - 10) + one + b"x") if differs_late else (one + b"x" * (size - 9)) for one in digits]
    subject = with_budget(Subject(), 300_000_000)
    assert b"needs more work" in subject.ask("EVAL", "return #ARGV", 0, *alike)
    assert subject.ask("EVAL", "return #ARGV", 0, *alike[:1000]) == b":1000\r\n"


@crossed(left=[0, 1], words=["'scan', 0", "'randomkey'", "'keys', '*'", "'keys', 'x*'"])
def test_keys_that_are_gone_cost_no_time(words, left):
    subject, count = Subject(), 40_000
    subject.ask("MSET", *range(2 * count))
    subject.ask("RANDOMKEY")
    subject.ask("DEL", *range(2 * left, 2 * count, 2))
    subject.ask("KEYS", "*")
    assert is_as_quick_as_charged(subject, words)


def is_as_quick_as_charged(subject, words):
    script, budget = command("EVAL", f"while true do redis.call({words}) end", 0), 5 * BUDGET
    seconds = min(measure(with_budget(subject, budget), script, budget)[0] for _ in range(3))
    return seconds / seconds_of_a_unit() / budget < SLOWER_MAX


@pytest.mark.parametrize(("add", "remove"), [("ZADD", "ZREM"), ("HSET", "HDEL"), ("SADD", "SREM")])
def test_elements_that_are_gone_cost_no_time(add, remove):
    subject, count = Subject(), 100_000
    subject.ask(add, "k", *(word for number in range(count) for word in (number, number)))
    subject.ask(remove, "k", *range(3, count))
    assert is_as_quick_as_charged(subject, "'copy', 'k', 'other', 'replace'")


def test_keys_that_have_expired_are_charged_where_they_are_passed_over():
    subject, count = Subject(), 20_000
    subject.run(b"".join(command("SET", number, 1, "PX", 100_000) for number in range(count)))
    subject.time += 200_000_000
    assert measure(subject, command("RANDOMKEY"), Limits().work)[1] > 300 * count


def random_commands(random, count):
    """Of all families, with what changes more than keys."""
    others = [["PUBLISH", "c", "m"], ["SWAPDB", "0", "1"], ["FLUSHDB"], ["SELECT", "1"], ["PEXPIRE", "a", "1"]]
    family = random.choice(sorted(TEMPLATES))
    return [
        random.choice(others) if random.random() < 0.04 else random_command(random.choice, family) for _ in range(count)
    ]


@pytest.mark.parametrize("seed", long_except(range(6), range(2)))
def test_a_script_or_transaction_that_is_ended_changes_nothing(seed):
    """The judge is a service that gets only a PING instead."""
    random, both = Random(seed), [with_budget(Subject(), 5_000_000), with_budget(Subject(), 5_000_000)]
    settings = [("maxmemory", "1gb", "maxmemory-policy", "allkeys-lfu"), ("notify-keyspace-events", "KEA")]
    for subject in both if seed < 2 else ():
        subject.ask("CONFIG", "SET", *settings[seed])
    for number in range(1, 100):
        commands = random_commands(random, 30)
        for subject in both:
            subject.run(b"".join(command(*words) for words in commands[:15]))
            subject.time += 2000
            if number % 3 == 0:
                subject.checkpoint(2 * number)
        if number % 2:
            script = "local at = 1 while ARGV[at] do redis.pcall(unpack(ARGV, at + 1, at + ARGV[at])) "
            script += "at = at + 1 + ARGV[at] end string.rep('x', 1e7)"
            reply = both[0].ask("EVAL", script, 0, *(word for words in commands[15:] for word in (len(words), *words)))
            both[1].ask("PING")
            assert reply.startswith(b"-ERR the script needs more work than operation_work_ms = 5 "), reply
        else:
            commands += [["CONFIG", "SET", "maxmemory", "2gb"], ["EVAL", "redis.call('incr', 'n')", "0"]]
            reply = transact(
                both[0], b"".join(command(*words) for words in [*commands[15:], ["SETBIT", "b", 9 * MB, 1]])
            )
            transact(both[1], command("PING") * len(commands[14:]))
            assert reply.startswith(b"-EXECABORT Transaction discarded because the transaction needs more work"), reply
        assert both[0].checkpoint(2 * number + 1) == both[1].checkpoint(2 * number + 1), commands[15:]
        assert both[0].service.next_deadline() == both[1].service.next_deadline()


@pytest.mark.parametrize("seed", range(3))
def test_commands_do_the_same_while_they_can_be_undone(seed):
    random, both = Random(seed), [Subject(), Subject()]
    for _ in range(150):
        commands = b"".join(command(*words) for words in random_commands(random, 20))
        assert transact(both[0], commands) == b"*20\r\n" + both[1].run(commands)
    assert both[0].checkpoint(1) == both[1].checkpoint(1)


def test_a_script_that_fails_by_itself_keeps_its_changes_as_in_redis(oracle, subject):
    for words in (("EVAL", "redis.call('set', 'a', 1) error('own')", 0), ("GET", "a")):
        assert subject.ask(*words) == oracle.ask(*words)


def test_the_rest_of_a_pipeline_is_postponed_and_only_its_first_command_is_refused():
    subject = with_budget(Subject())
    endless, count = command("EVAL", "redis.call('incr', 'n')" + ENDLESS, 0), command("INCR", "n")
    assert subject.run(count + endless + count) == b":1\r\n" + AGAIN * 2
    refusal, rest = subject.run(endless + count).split(b"\r\n", 1)
    assert (refusal[:31], rest) == (b"-ERR the script needs more work", AGAIN)
    assert subject.run(count) == b":2\r\n"


def test_the_budget_is_a_setting_and_older_formats_have_none():
    for state_format, reply in (
        (2, b":1000001\r\n"),
        (3, b"-ERR the command needs more work than operation_work_ms = 1 "),
    ):
        subject = Subject(state_format=state_format)
        subject.service = RedisService.for_settings(Settings(operation_work_ms=1))
        assert subject.ask("SETRANGE", "a", 1_000_000, "x").startswith(reply)


@pytest.mark.parametrize("count", [10_000, pytest.param(100_000, marks=pytest.mark.long)])
def test_the_default_budget_lets_everyday_scripts_through(subject, count):
    def run(script, *arguments):
        return subject.ask("EVAL", script, 0, *arguments)

    assert run("for i = 1, ARGV[1] do redis.call('SET', 'c:' .. i, i) end return 1", count) == b":1\r\n"
    delete = "local all = redis.call('KEYS', 'c:*') for _, key in ipairs(all) do redis.call('DEL', key) end return #all"
    assert run(delete) == b":%d\r\n" % count
    subject.ask("RPUSH", "l", *range(count))
    move = """local all = redis.call('LRANGE', 'l', 0, -1) redis.call('DEL', 'l')
        for _, job in ipairs(all) do redis.call('RPUSH', 'to', job) end return #all"""
    assert run(move) == subject.ask("LLEN", "to") == b":%d\r\n" % count
    subject.ask("SET", "large", bytes(2 * MB))
    assert (
        run("local v = redis.call('GET', 'large') for i = 1, 1000 do redis.call('INCR', 'n') end return #v")
        == b":2097152\r\n"
    )
    assert run("return #cjson.decode(ARGV[1])", str(list(range(30_000)))) == b":30000\r\n"
    assert run("return redis.call('RPUSH', 'u', unpack(ARGV))", *range(7999)) == b":7999\r\n"


@pytest.mark.parametrize(("state_format", "work", "is_stated"), [(2, 1000, False), (2, 500, True), (3, 1000, True)])
def test_the_files_of_an_older_cluster_name_the_setting_only_if_it_was_changed(state_format, work, is_stated):
    """Older versions refuse a setting that they do not know, and a cluster's fingerprint has to stay."""
    members, settings = (Member("127.0.0.1", 1, "0" * 64),), Settings(operation_work_ms=work)
    configuration = ClusterConfiguration("0" * 32, "0" * 32, "redis", members, (), settings, state_format=state_format)
    assert ("operation_work_ms" in render_configuration(configuration)) == is_stated
    older = msgspec.json.encode(configuration).partition(b',"chain":')[0] + b"}"
    names = Settings.__struct_fields__
    for name in names[names.index("operation_work_ms") :]:
        older = older.replace(b"," + msgspec.json.encode({name: getattr(Settings(), name)})[1:-1], b"")
    assert configuration.as_json() == older


def test_a_query_that_needs_much_work_is_ordered(subject):
    subject.ask("SADD", "set", *range(1000))
    few, many = (command("ZUNION", count, *["set"] * count) for count in (2, 100))
    for commands, is_answered in ((few, True), (many, False), (few + many, False)):
        answer = subject.service.query(encode_operation(Pipeline(0, 2, commands)), subject.context())
        assert answer == (subject.run(commands) if is_answered else None)
    assert subject.run(many).startswith(b"*1000\r\n")


def test_a_script_pays_more_for_each_string_once_it_has_made_very_many():
    """Their hashes collide more and more. The next script begins anew."""
    subject, budget = Subject(), Limits().work
    scripts = [
        command("EVAL", "for i = 1, ARGV[1] do local s = 'k:' .. i end", 0, n) for n in (1, 150_000, 300_000, 150_000)
    ]
    _, few, many, again = (measure(subject, script, budget)[1] for script in scripts)
    assert again == few < many / 2.5
