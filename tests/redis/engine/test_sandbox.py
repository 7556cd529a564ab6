"""Scripts share a Lua state, and their bytecode is guarded. None of them can tell."""

from __future__ import annotations

from hashlib import sha1
from random import Random

import msgspec
import pytest
from lupa import lua51

from quorate.redis.engine.catalogue import COMMANDS
from quorate.redis.engine.operation import Pipeline, Restricted, encode_operation
from quorate.redis.engine.script_access import EraseAccess, ScriptAccess, decode_denied
from quorate.redis.engine.scripts import lua_script
from quorate.redis.engine.scripts.script_runs import NOT_IN_SCRIPTS
from support.redis.random_scripts import pure_script
from support.redis.subjects import Subject, command

SHARED = ["_G", "string", "table", "math", "coroutine", "redis", "cjson", "getmetatable('')", "getmetatable(_G)"]
WRITES = [
    *("T.x = 1", "T.len = 1", "rawset(T, 'x', 1)", "table.insert(T, 1)", "setmetatable(T, {})", "T['guard key'] = 1"),
    *("setmetatable({}, {__newindex = T}).len = 1", "select(2, pairs(T)).x = 1", "getmetatable(T).__index = {}"),
]
LOOK = """local seen = {}
    for _, each in ipairs({_G, string, table, math, coroutine, redis, cjson, getmetatable(''), getmetatable(_G)}) do
        for name, value in pairs(each) do seen[#seen + 1] = name .. type(value) end
    end
    local function deep(n) seen.depth = n return 1 + deep(n + 1) end
    pcall(deep, 1)
    return {seen, seen.depth, tostring({}), cjson.encode(1/3), ('a'):len(), redis.call('hgetall', 'h'), #KEYS,
        math.random(9999)}"""


def test_nothing_passes_from_one_script_to_the_next():
    used, new = Subject(), Subject()
    for shared in SHARED:
        for write in WRITES:
            assert used.ask("EVAL", f"local T = {shared} {write}", 0).startswith(b"-ERR "), (shared, write)
    settings = "cjson.encode_number_precision(2) redis.setresp(3) math.randomseed(1) tostring({}) string.find('a', '.')"
    for script in (settings, LOOK, "redis.call('select', 1) KEYS[2] = 1"):
        assert not used.ask("EVAL", script, 1, "k").startswith(b"-")
    while new.asked < used.asked:
        new.ask("PING")
    assert used.ask("EVAL", LOOK, 0) == new.ask("EVAL", LOOK, 0)
    assert used.service._keyspace.work.left - new.service._keyspace.work.left in (0, 200_000)  # keeping a new script


@pytest.mark.parametrize("state_format", [2, 3, 4])
def test_a_script_that_returns_a_compile_error_is_kept_from_format_4_on(state_format):
    """The kept scripts are replicated state, so every release must agree on this."""
    subject = Subject(state_format=state_format)
    for error, exists in ((b"ERR Error compiling script", state_format >= 4), (b"ERR other", 1)):
        script = b"return redis.error_reply('%b')" % error
        assert subject.ask("EVAL", script, 0) == b"-%b\r\n" % error
        assert subject.ask("SCRIPT", "EXISTS", sha1(script).hexdigest()) == b"*1\r\n:%d\r\n" % exists
    assert subject.ask("EVAL", "return (", 0).startswith(b"-ERR Error compiling script")
    assert subject.ask("SCRIPT", "EXISTS", sha1(b"return (").hexdigest()) == b"*1\r\n:0\r\n"


def test_no_setting_of_cjson_outlasts_a_script(subject):
    each = (
        "local seen = {} for name, set in pairs(%s) do if name:find('code_') then %s end end return cjson.encode(seen)"
    )
    look = each % ("%s", "seen[name] = {set()}")
    change = "local now = set() if now == true or now == false then set(not now) else set(7) end"
    new = subject.ask("EVAL", look % "cjson.new()", 0)
    assert new.count(b"code_") == 7
    for ending in ("", "error('own')"):
        script = "cjson.encode_sparse_array(nil, 7, 7) " + each % ("cjson", change + " seen[name] = {set()}")
        changed = subject.ask("EVAL", script.replace("return", f"{ending} return"), 0)
        assert (b"own" if ending else b"[true,7,7]") in changed
        assert subject.ask("EVAL", look % "cjson", 0) == new


@pytest.mark.parametrize("table", ["redis", "cjson", "string", "_G"])
def test_libraries_are_read_only_as_in_redis(oracle, subject, table):
    assert subject.ask("EVAL", f"{table}.x = 1", 0) == oracle.ask("EVAL", f"{table}.x = 1", 0)


def test_random_numbers_differ_from_call_to_call_unless_they_are_seeded(oracle, subject):
    script = command("EVAL", "return math.random(1000000000)", 0)
    assert len(set((subject.run(script * 10) + subject.run(script * 10)).split())) == 20
    seeded = (
        "math.randomseed(7) return {math.random(1000), math.random(5, 9), math.random(2.5), tostring(math.random())}"
    )
    assert subject.ask("EVAL", seeded, 0) == oracle.ask("EVAL", seeded, 0)


def test_guarded_code_does_what_lua_does(subject):
    """Lua itself is the judge, also of error texts and their lines."""
    run = lua51.LuaRuntime(encoding=None).eval(
        b"function(source) return select(2, assert(pcall(assert(loadstring(source, '@user_script'))))) end"
    )
    for seed in range(300):
        source = pure_script(Random(seed))
        expected = run(source)
        assert subject.ask("EVAL", source, 0) == b"$%d\r\n%b\r\n" % (len(expected), expected), source


def test_a_constructor_with_very_many_elements_stays_whole(subject):
    """From element 25,551 on, a number stands between the instructions, and may look like one."""
    assert subject.ask("EVAL", "local t = {" + "1," * 28_000 + "} return #t + 0", 0) == b":28000\r\n"


@pytest.mark.parametrize(
    "script",
    [
        "local t = {} t[t] = 1",
        "return {[pcall] = 1}",
        "local t, k = {}, {} t[false or k] = 1",
        "rawset({}, cjson.null, 1)",
        "loadstring('local t = {} t[{}] = 1')()",
        "cmsgpack.unpack('\\129\\144\\1')",
    ],
)
def test_no_key_is_placed_by_its_address(subject, script):
    assert b"cannot be a key here" in subject.ask("EVAL", script, 0)


@pytest.mark.parametrize(
    ("script", "problem"),
    [
        ("local t = {} function t:f(a, b, c, ...) end", b"at most 3 named parameters"),
        ("return unpack({1}, 0, 2^31 - 1)", b"too many results to unpack"),
        ("return struct.unpack('d', '12345678', -3)", b"data string too short"),
        ("return struct.unpack('bc0d', '\\250' .. '12345678')", b"offset out of range"),
        ("error('not enough memory', 0)", b"-ERR not enough memory script:"),
        ("coroutine.yield()", b"attempt to yield across"),
        ("error(setmetatable({}, {__index = function() while true do end end}))", b"-ERR unknown error"),
    ],
)
def test_what_lua_5_1_does_badly_is_an_error_of_the_script(subject, script, problem):
    assert problem in subject.ask("EVAL", script, 0)


@pytest.mark.parametrize("kind", ["", "a", "markdown"])
def test_a_verbatim_string_has_a_format_of_three_letters(oracle, kind):
    oracle.start_over(3)
    words = ("EVAL", f"return {{verbatim_string = {{format = '{kind}', string = 'x'}}}}", 0)
    assert Subject(3).ask(*words) == oracle.ask(*words)


def test_the_limit_of_memory_does_not_depend_on_earlier_scripts(monkeypatch):
    """A script that is too large for the shared state runs again, and has its effects once."""
    monkeypatch.setattr(lua_script, "SCRIPT_MEMORY", 1 << 20)
    script = """redis.call('rpush', 'l', math.random(1e9), redis.call('spop', 's'))
        for i = 1, ARGV[1] do local _ = i .. string.rep('x', 1000) .. i end"""
    used, new, outcomes = Subject(), Subject(), set()
    for subject in (used, new):
        subject.ask("SADD", "s", *range(100))
    for count in range(250, 1500, 125):
        new.service._interpreter.sandbox(new.state_format)._state = None
        replies = {subject.ask("EVAL", script, 0, count) for subject in (used, new)}
        assert len(replies) == 1
        assert used.checkpoint(count) == new.checkpoint(count)
        outcomes |= replies
    assert {reply[:31] for reply in outcomes} == {b"$-1\r\n", b"-ERR the script needs more than"}


def test_scripts_call_no_command_whose_subcommands_have_rows_of_their_own():
    """`script_runs` does not look for these."""
    assert {name for name, row in COMMANDS.items() if row.subcommands} <= NOT_IN_SCRIPTS


@pytest.mark.parametrize("name", ["FLUSHALL", "FLUSHDB"])
def test_an_administrator_denies_erasing_to_a_client(subject, name):
    client = subject.context().client
    others = ("SWAPDB 0 1", "CONFIG SET MAXMEMORY 1", "CONFIG SET maxmemory-samples 3 maxmemory-policy allkeys-lru")

    def change(target, is_denied, **rights):
        operation = msgspec.msgpack.encode(EraseAccess(client, is_denied))
        return target.service.execute(operation, target.context()._replace(**rights))

    subject.ask("SET", "key", "value")
    assert change(subject, True).startswith(b"-NOPERM")
    assert change(subject, True, is_administrator=True, state_format=2).startswith(b"-ERR not a Redis operation")
    assert decode_denied(change(subject, True, is_administrator=True)) == [client]
    restarted = subject.successor()
    for words in ((name,), (name, "ASYNC"), ("EVAL", f"return redis.call('{name}')", 0), *map(str.split, others)):
        assert restarted.ask(*words).startswith(b"-NOPERM"), words
    assert restarted.ask("CONFIG", "SET", "notify-keyspace-events", "Ex") == b"+OK\r\n"
    assert restarted.ask("EVAL", "return redis.call('DBSIZE')", 0) == b":1\r\n"
    assert decode_denied(change(restarted, False, is_administrator=True)) == []
    assert (restarted.ask(name), restarted.ask("DBSIZE")) == (b"+OK\r\n", b":0\r\n")


def test_an_administrator_denies_scripts_to_a_client(subject):
    library = "#!lua name=%s\nredis.register_function('f', function() return 1 end)"
    subject.ask("FUNCTION", "LOAD", library % "one")
    digest, client = subject.ask("SCRIPT", "LOAD", "return 1").split()[1], subject.context().client

    def change(target, is_denied, **rights):
        operation = msgspec.msgpack.encode(ScriptAccess(client, is_denied))
        return target.service.execute(operation, target.context()._replace(**rights))

    assert change(subject, True).startswith(b"-NOPERM")
    assert change(subject, True, is_administrator=True, state_format=2).startswith(b"-ERR not a Redis operation")
    assert decode_denied(change(subject, True, is_administrator=True)) == [client]
    restarted = subject.successor()
    for words in (
        *((name, "return 1", 0) for name in ("EVAL", "EVAL_RO")),
        *((name, digest, 0) for name in ("EVALSHA", "EVALSHA_RO")),
        *(("FCALL", "f", 0), ("SCRIPT", "LOAD", "return 2"), ("FUNCTION", "LOAD", library % "two")),
    ):
        assert restarted.ask(*words).startswith(b"-NOPERM"), words
    assert decode_denied(change(restarted, False, is_administrator=True)) == []
    assert restarted.ask("FCALL", "f", 0) == b":1\r\n"


def test_redis_has_the_name_that_valkey_gives_it_too(subject):
    assert subject.ask("EVAL", "return server == redis and server.call('INCR', 'n')", 0) == b":1\r\n"
    library = "#!lua name=l\nserver.register_function('f', function() return server.call('INCR', 'n') end)"
    assert subject.ask("FUNCTION", "LOAD", library) == b"$1\r\nl\r\n"
    assert subject.ask("FCALL", "f", 0) == b":2\r\n"


@pytest.mark.parametrize("state_format", [2, 3])
def test_a_restricted_operation_writes_only_where_that_is_known(new_subject, state_format):
    """Or a client that may only read could write with it."""
    subject = new_subject(state_format=state_format)
    operation = encode_operation(Restricted(["get"], encode_operation(Pipeline(0, 2, command("INCR", "n")))))
    is_executed = subject.service.execute(operation, subject.context()) == b":1\r\n"
    assert is_executed == (not subject.service.only_reads_in(operation, state_format)) == (state_format == 3)
