"""No result depends on the machine: on its free memory, its C library, or the version of a library."""

from __future__ import annotations

import math
import os
import random
import subprocess
import sys
from itertools import product

import pytest
from lupa import lua51

from quorate.core.ports import Context
from quorate.redis.engine import Pipeline, RedisService, encode_operation, portable_math
from quorate.redis.engine.scripts.lua_source import replace_tokens
from support.redis.subjects import Subject, command

FORMATS = pytest.mark.parametrize("state_format", [2, 3])
EDGES = [0.0, -0.0, 1.0, -1.0, 0.5, -0.5, 2.0, 3.0, -3.0, 10.0, 23.0, 710.0, -745.0, 1e22, 1e308, 5e-324, 1e-20]
EDGES += [math.pi, math.pi / 2, math.inf, -math.inf, math.nan]


@pytest.mark.parametrize(
    "name", ["sin", "cos", "tan", "asin", "acos", "atan", "sinh", "cosh", "tanh", "exp", "log", "log10", "atan2", "pow"]
)
def test_portable_functions_agree_with_the_c_library_but_for_the_last_digit(name):
    judge = lua51.LuaRuntime().eval(f"function(x, y) return string.format('%.17g', math.{name}(x, y)) end")
    function, count = getattr(portable_math, "power" if name == "pow" else name), 1 + (name in ("atan2", "pow"))
    chance = random.Random(name)
    drawn = [[chance.uniform(-1, 1) * 10 ** chance.randint(-12, 4) for _ in range(count)] for _ in range(500)]
    for numbers in (*product(EDGES, repeat=count), *drawn):
        expected, found = float(judge(*numbers)), function(*numbers)
        assert repr(found) == repr(expected) or 0 < abs(found - expected) <= 2 * math.ulp(found) < math.inf, numbers


@FORMATS
@pytest.mark.parametrize("commands", [b">1\r\n$4\r\nPING\r\n", command("PING") + b">1\r\n$4\r\nPING\r\n"])
def test_a_push_message_is_no_command(state_format, commands):
    assert Subject(state_format=state_format).run(commands).startswith(b"-ERR Protocol error")


@pytest.mark.parametrize("commands", [b"*1\r\n+PING\r\n", b"~1\r\n$4\r\nPING\r\n", b"*1\r\n$4\r\nPINGxx"])
def test_commands_are_exactly_arrays_of_bulk_strings(commands):
    assert Subject(state_format=2).run(commands) == b"+PONG\r\n"
    assert Subject().run(commands).startswith(b"-ERR Protocol error")


@pytest.mark.parametrize("operation", [b"\x91\xa1\xff", b"", b"\x91\xa1P", b"\x91\xa1g", b"\xc1"])
def test_no_text_of_the_decoder_is_in_a_result(operation):
    assert RedisService().execute(operation, Context(b"", 1, b"", 1)) == b"-ERR not a Redis operation\r\n"


def test_older_formats_have_one_text_for_what_is_no_utf_8():
    result = RedisService().execute(b"\x91\xa1\xff", Context(b"", 1, b"", 1, (), 2))
    assert result == b"-ERR not a Redis operation: Invalid UTF-8 encoded string\r\n"


@FORMATS
@pytest.mark.parametrize("hiding", [b"local x=1\0--1", b"local x=1e\0--1", b"local x='a'.\0'b'"])
def test_a_zero_byte_hides_no_key(state_format, hiding):
    reply = Subject(state_format=state_format).ask("EVAL", b"local t={} " + hiding + b" t[{}]=1\n return 1", 0)
    assert reply.startswith(b"-ERR")


PARTS = [
    *(b"--", b"--[[", b"--[=[", b"[[", b"[=[", b"]]", b"]=]", b"]", b"[", b"=", b'"', b"'", b"\\", b"\n", b"\r", b" "),
    *(b"\0", b"1", b"e", b".", b"-", b" x=", b" x=1", b" x='", b' x="', b" x=[[", b"' ", b'" ', b"]] "),
    *[b" seen(1) "] * 6,
]


def test_the_lexer_sees_code_where_lua_does():
    """Lua is the judge: it counts the calls that it runs. Sources that the zero byte spoils are refused."""
    count = lua51.LuaRuntime(encoding=None).eval(
        b"function(source) local n, chunk = 0, loadstring(source) "
        b"return chunk and pcall(setfenv(chunk, {seen = function() n = n + 1 end})) and n or nil end"
    )
    chance, compared = random.Random(1), 0
    for _ in range(60_000):
        source = b"".join(chance.choices(PARTS, k=chance.randint(2, 9)))
        expected = count(source)
        if expected is not None:
            code = replace_tokens(source, lambda token: token if token in (b"(", b")") else b" ")
            assert code.count(b"seen(1)") == expected or b"\0" in code, source
            compared += 1
    assert compared > 3000


ASKING = """
import gc, resource, sys
from quorate.core.ports import Context
from quorate.redis.engine import *
def ask(script):
    operation = encode_operation(Pipeline(0, 2, encode_command([b"EVAL", script, b"0"])))
    return service.execute(operation, Context(b"", 1, b"", 1, (), int(sys.argv[1])))
def pages(column):
    return int(open("/proc/self/statm").read().split()[column])
service = RedisService()
ask(b"return 1")
"""
SHORT_OF_MEMORY = (
    ASKING
    + """
used = pages(0) * resource.getpagesize()
resource.setrlimit(resource.RLIMIT_AS, (used + (12 << 20), -1))
grow = b"function() local s = 'x' for i = 1, 23 do s = s .. s end end"
for script in (b"(%b)()", b"pcall(%b)", b"xpcall(%b, type)", b"coroutine.resume(coroutine.create(%b))"):
    try:
        print(ask(script % grow))
    except MemoryError:
        print("again")
"""
)


@FORMATS
def test_too_little_free_memory_is_no_result(state_format):
    arguments = [sys.executable, "-c", SHORT_OF_MEMORY, str(state_format)]
    assert subprocess.run(arguments, capture_output=True, text=True, check=True).stdout.split() == ["again"] * 4


COPYING_THE_STATE = (
    ASKING
    + """
from quorate.state import PlainCodec, Table
size = 40 << 20
ask(b"redis.call('SETRANGE', 'k', %d, 'x')" % size)
table = Table(PlainCodec())
table.put(b"bytes", bytes(size))
table.put(b"text", "x" * size)
resource.setrlimit(resource.RLIMIT_AS, (pages(0) * resource.getpagesize() + size // 2, -1))
for read in (lambda: ask(b"redis.call('GETBIT', 'k', 1)"), lambda: table.get(b"bytes"), lambda: table.get(b"text")):
    try:
        read()
    except MemoryError:
        pass
"""
)


def test_a_value_that_cannot_be_copied_is_no_failure_of_the_extension():
    """The compiled table holds values outside Python. A panic would turn the extension off (GUARD-2)."""
    subprocess.run([sys.executable, "-c", COPYING_THE_STATE, "2"], check=True, timeout=120)


def test_sort_stores_no_more_than_a_replica_can_hold_without_a_budget():
    """It is the only command that multiplies data: these would be 3 GB at every replica."""
    subject = Subject(state_format=2)
    subject.ask("SETRANGE", "k", 1 << 20, "x")
    subject.ask("RPUSH", "l", *["k"] * 3000)
    assert subject.ask("SORT", "l", "BY", "no", "GET", "*", "STORE", "d").startswith(b"-ERR SORT would store more")
    assert subject.ask("EXISTS", "d") == b":0\r\n"
    assert subject.ask("SORT", "l", "BY", "no", "GET", "*", "LIMIT", 0, 9, "STORE", "d") == b":9\r\n"


AT_THE_LIMIT = (
    ASKING
    + """
gc.disable()
before = pages(1)
for size in (500_000, 700_000, 900_000, 3_000_000):
    reply = ask(b"local s = string.rep('x', %d) for i = 1, 999 do redis.call('ECHO', i .. s) end" % size)
    assert reply.startswith(b"-ERR the script needs"), (size, reply)
assert ask(b"return 1") == b":1\\r\\n"
print((pages(1) - before) * resource.getpagesize())
"""
)


@FORMATS
def test_a_script_at_its_limit_of_memory_gets_an_error_and_frees_it(state_format):
    """In a process of its own, whose allocator gives back what is freed: else the size depends on earlier tests."""
    arguments = [sys.executable, "-c", AT_THE_LIMIT, str(state_format)]
    environment = os.environ | {"MALLOC_MMAP_THRESHOLD_": "65536"}
    assert int(subprocess.check_output(arguments, env=environment, timeout=120)) < 100 << 20


@FORMATS
def test_an_argument_as_large_as_a_string_can_be_ends_no_process(state_format):
    operation = encode_operation(Pipeline(0, 2, command("EVAL", "return 1", 0, bytes(64 << 20))))
    reply = RedisService().execute(operation, Context(b"", 1, b"", 1, (), state_format))
    assert reply in (b":1\r\n", b"-ERR the script needs too much memory\r\n")


@FORMATS
def test_a_script_catches_no_object_of_python(state_format):
    script = """local seen = {}
        local function f(n)
            if n > 0 then return pcall(f, n - 1) end
            seen[#seen + 1] = type(select(2, pcall(function() return cjson end)))
        end
        for n = 199, 185, -1 do f(n) end
        return table.concat(seen, ' ')"""
    reply = Subject(state_format=state_format).ask("EVAL", script, 0)
    assert b"table" in reply
    assert b"userdata" not in reply
