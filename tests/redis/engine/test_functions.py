"""FUNCTION and FCALL: the answers of redis-server, and libraries that every replica has."""

from __future__ import annotations

from typing import Any

import hiredis
import pytest

from quorate.core.ports import Context
from quorate.redis.engine import Pipeline, encode_operation, libraries
from support.redis.subjects import Subject, command

PLAIN = "function() return 1 end"
LOADED = f"redis.register_function('f', {PLAIN})"
HEADS = [
    *("return 1", "", "#!lua\nreturn 1", "#!python name=x\nreturn 1", "#! name=q\nreturn 1", "#!lua name=x"),
    *(f"#!lua {options}\n{LOADED}" for options in ("name=a b=c", "name=a-b", "name=a name=b", "name=", "NAME=q")),
    "#!LUA  name=q2 \nreturn 1",
]
"""Libraries whose first lines are right or wrong."""
BODIES = """
return 1
x y
error('x')
redis.call('ping')
x = 1
local x = y
redis.foo()
redis.setresp(3)
local a = math.random()
function foo() end
redis.register_function = 1
redis.log(5)
redis.log(redis.LOG_NOTICE, 'x')
redis.register_function()
redis.register_function(1, 2, 3)
redis.register_function('f')
redis.register_function('f', 5)
redis.register_function({}, PLAIN)
redis.register_function(5, PLAIN)
redis.register_function('f-f', PLAIN)
redis.register_function('', PLAIN)
redis.register_function('f', PLAIN) redis.register_function('f', PLAIN)
redis.register_function{function_name='f'}
redis.register_function{callback=PLAIN}
redis.register_function{function_name='f', callback=PLAIN, flags={'x'}}
redis.register_function{function_name='f', callback=PLAIN, flags='x'}
redis.register_function{function_name='f', callback=PLAIN, flags={'allow-oom','no-writes','allow-oom'}}
redis.register_function{function_name='f', callback=PLAIN, other=1}
redis.register_function{function_name='f', callback=PLAIN, description=1}
redis.register_function{function_name='f', callback=PLAIN, description=PLAIN}
redis.register_function{function_name=5, callback=PLAIN}
redis.register_function{function_name=PLAIN, callback=PLAIN}
redis.register_function{function_name='f', callback=5}
redis.register_function{1}
local f = PLAIN redis.register_function('f', f) f()
""".strip().replace("PLAIN", PLAIN)
FUNCTIONS = """
return redis.call('set', keys[1], args[1])
return {keys, args}
error('boom')
error({err='My error'})
return redis.call('nosuch')
return redis.call('incr', 'text')
return redis.pcall('incr', 'text')
return KEYS
return x
x = 1
return redis.register_function('z', function() end)
return redis.breakpoint()
return cjson.encode({1,2})
redis.setresp(3) return redis.call('hgetall', 'h')
return redis.error_reply('x')
return loadstring('return 5')()
return redis.call('fcall', 'f0', 0)
return redis.call('function', 'list')
return {map={a=1}}
return redis.acl_check_cmd('get', 'x')
""".strip().splitlines()


def _sorted(reply: bytes) -> list[Any]:
    """The answer of FUNCTION LIST. Redis gives the libraries, and the functions of each, in an order of its own."""
    reader = hiredis.Reader()
    reader.feed(reply)
    found = reader.gets()
    libraries = [each if isinstance(each, dict) else dict(zip(each[::2], each[1::2], strict=True)) for each in found]
    for library in libraries:
        library[b"functions"].sort(key=lambda each: each[b"name"] if isinstance(each, dict) else each[1])
    return sorted(libraries, key=lambda library: library[b"library_name"])


def _compare(subject: Subject, oracle: Any, *words: object) -> None:
    expected, found = oracle.ask(*words), subject.ask(*words)
    if words[:2] == ("FUNCTION", "LIST") and expected.startswith(b"*"):
        assert _sorted(found) == _sorted(expected), words
    else:
        assert found == expected, words


@pytest.fixture(params=[2, 3])
def pair(request: pytest.FixtureRequest, oracle: Any) -> tuple[Subject, Any]:
    """A service and a redis-server, both without libraries."""
    oracle.start_over(request.param)
    oracle.ask("FUNCTION", "FLUSH")
    return Subject(request.param), oracle


def test_libraries_are_loaded_as_by_redis(pair: tuple[Subject, Any]) -> None:
    for code in [*HEADS, *(f"#!lua name=lib\n{body}" for body in BODIES.splitlines())]:
        _compare(*pair, "FUNCTION", "LOAD", "REPLACE", code)
        _compare(*pair, "FUNCTION", "LIST", "WITHCODE")


def test_functions_are_called_as_by_redis(pair: tuple[Subject, Any]) -> None:
    lines = [
        f"redis.register_function('f{number}', function(keys, args) {body} end)"
        for number, body in enumerate(FUNCTIONS)
    ]
    for name, body in {
        "reads": "return redis.call('get', 'text')",
        "lies": "return redis.call('set', 'a', 'b')",
    }.items():
        lines.append(
            f"redis.register_function{{function_name='{name}', callback=function() {body} end, flags={{'no-writes'}}}}"
        )
    _compare(*pair, "SET", "text", "x")
    _compare(*pair, "HSET", "h", "f", "v")
    _compare(*pair, "FUNCTION", "LOAD", "\n".join(["#!lua name=lib", *lines]))
    for number in range(len(FUNCTIONS)):
        _compare(*pair, "FCALL", f"f{number}", 1, "key", "argument")
    for name in ("f0", "reads", "lies", "READS", "nosuch"):
        _compare(*pair, "FCALL_RO", name, 0)
        _compare(*pair, "FCALL", name, 0)
    for arguments in (["f1", "x"], ["f1", -1], ["f1", 2, "a"], ["f1"], [], ["nosuch", "x"]):
        _compare(*pair, "FCALL", *arguments)


def test_the_other_subcommands_answer_as_those_of_redis(pair: tuple[Subject, Any]) -> None:
    one, other = (f"#!lua name={name}\nredis.register_function('{name}_f', {PLAIN})" for name in ("one", "Other"))
    taken = f"#!lua name=third\nredis.register_function('ONE_F', {PLAIN})"
    for words in (
        *(["LOAD", one], ["LOAD", one], ["LOAD", "REPLACE", one], ["LOAD", other], ["LOAD", taken], ["LOAD"]),
        *(["LOAD", "x", one], ["LOAD", "REPLACE", "x", one], ["LIST"], ["LIST", "WITHCODE"], ["LIST", "LIBRARYNAME"]),
        *(["LIST", "LIBRARYNAME", "o*"], ["LIST", "LIBRARYNAME", "o*", "LIBRARYNAME", "x"], ["LIST", "x"], ["STATS"]),
        *(["STATS", "x"], ["KILL"], ["KILL", "x"], ["DELETE"], ["DELETE", "nosuch"], ["DELETE", "one"], ["STATS"]),
        *(["LOAD", taken], ["FLUSH", "x"], ["FLUSH", "SYNC", "x"], ["FLUSH", "async"], ["LIST"], ["nosuch"], []),
    ):
        _compare(*pair, "FUNCTION", *words)


def test_libraries_are_replicated_state(subject: Subject) -> None:
    """They reach a replica that fetches the state, and outlive FLUSHALL."""
    code = "#!lua name=lib\nlocal calls = 0 redis.register_function('f', function() calls = calls + 1 return calls end)"
    assert subject.ask("FUNCTION", "LOAD", code) == b"$3\r\nlib\r\n"
    subject.ask("FLUSHALL")
    other = subject.successor()
    for each in (subject, other, other):
        assert each.ask("FCALL", "f", 0) == b":1\r\n"


def test_libraries_have_a_limit(subject: Subject, monkeypatch: pytest.MonkeyPatch) -> None:
    """Also one that registers functions without end."""
    monkeypatch.setattr(libraries, "FUNCTIONS_MAX", 20)
    head = "#!lua name=lib\n"
    endless = f"{head}local i = 0 while true do i = i + 1 redis.register_function('f' .. i, {PLAIN}) end"
    for code in (endless, endless.replace("true", "i < 21")):
        assert subject.ask("FUNCTION", "LOAD", code).startswith(b"-ERR")
    assert subject.ask("FUNCTION", "LIST") == b"*0\r\n"


def test_a_client_with_prefixes_calls_functions_and_changes_none(subject: Subject) -> None:
    subject.ask(
        "FUNCTION",
        "LOAD",
        "#!lua name=lib\nredis.register_function('f', function(keys) return redis.call('get', keys[1]) end)",
    )
    restricted = Context(b"c" * 32, 1, b"s" * 32, 1, prefixes=(b"cart:",))

    def run(*words: object) -> bytes:
        return subject.service.execute(encode_operation(Pipeline(0, 2, command(*words))), restricted)

    assert run("FCALL", "f", 1, "cart:1") == b"$-1\r\n"
    assert run("FCALL", "f", 1, "stock").startswith(b"-NOPERM")
    for words in (["FLUSH"], ["DELETE", "lib"], ["LOAD", "x"]):
        assert run("FUNCTION", *words).startswith(b"-NOPERM")


@pytest.mark.parametrize("head", ["#!lua name=a\r", "#!lua\tname=a", '#!lua name="a"', "#!lua name='a'  "])
def test_the_first_line_of_a_library_is_read_as_in_redis(oracle, subject, head):
    code = f"{head}\nredis.register_function('f', function() return 1 end)"
    oracle.ask("FUNCTION", "FLUSH")
    for words in (("FUNCTION", "LOAD", code), ("FCALL", "f", 0), ("FUNCTION", "FLUSH")):
        assert subject.ask(*words) == oracle.ask(*words)
