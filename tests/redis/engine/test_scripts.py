"""Lua scripts: the answers of redis-server, the same at every replica, and limits that hold."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from quorate.core.ports import Context
from quorate.redis.engine import Pipeline, RedisService, Transaction, encode_operation, script_cache
from support.redis.subjects import Subject, command

SCRIPTS = [
    line
    for line in (Path(__file__).parent / "scripts.txt").read_text().splitlines()
    if line and not line.startswith("#")
]
PREPARED = (("ZADD", "z", "1.5", "m"), ("SET", "nosuch2", "x"))


@pytest.mark.parametrize("protocol", [2, 3])
def test_scripts_are_answered_as_by_redis(oracle: Any, protocol: int) -> None:
    """Errors too, with the line and the digest of the script."""
    oracle.start_over(protocol)
    subject = Subject(protocol)
    for words in PREPARED:
        assert subject.ask(*words) == oracle.ask(*words)
    different = {}
    for script in SCRIPTS:
        expected, found = oracle.ask("EVAL", script, 0), subject.ask("EVAL", script, 0)
        if found != expected:
            different[script] = (found, expected)
    assert different == {}


def test_the_commands_are_answered_as_by_redis(oracle: Any) -> None:
    oracle.start_over(2)
    oracle.ask("SCRIPT", "FLUSH")
    subject = Subject()
    one = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db"  # return 1
    for words in (
        ("EVAL", "return {KEYS[1], ARGV[2], #KEYS, #ARGV}", 1, "k", "a", "b"),
        ("EVAL", "return 1", "x"),
        ("EVAL", "return 1", -1),
        ("EVAL", "return 1", 2, "a"),
        ("EVAL", "return 1"),
        ("EVALSHA", one, 0),
        ("SCRIPT", "EXISTS", one, "nosuch"),
        ("SCRIPT", "LOAD", "return 1"),
        ("EVALSHA", one.upper(), 0),
        ("SCRIPT", "EXISTS", one, "nosuch"),
        ("SCRIPT", "LOAD", "x y"),
        ("SCRIPT", "LOAD"),
        ("SCRIPT", "EXISTS"),
        ("SCRIPT", "KILL"),
        ("SCRIPT", "nosuch"),
        ("SCRIPT", "FLUSH", "x"),
        ("SCRIPT", "FLUSH"),
        ("EVALSHA_RO", one, 0),
        ("EVAL_RO", "return redis.call('set', 'a', 1)", 0),
        ("EVAL_RO", "return redis.call('get', 'a')", 0),
        ("EVAL", "#!lua flags=no-writes\nreturn redis.call('set', 'a', 1)", 0),
        ("EVAL", "#!lua flags=allow-stale,no-writes\nreturn redis.call('get', 'a')", 0),
        ("EVAL", "#!lua flags=other\nreturn 1", 0),
        ("EVAL", "#!lua name=x\nreturn 1", 0),
        ("EVAL", "#!python\nreturn 1", 0),
        ("EVAL", "#!lua", 0),
    ):
        assert subject.ask(*words) == oracle.ask(*words), words


@pytest.mark.parametrize(
    "script",
    [
        "return tostring({}) .. tostring(pcall)",
        "local t, o = {}, {} for i = 1, 50 do t['k' .. i] = i end for k in pairs(t) do o[#o + 1] = k end return o",
        "return {math.random(1e9), math.random(1e9)}",
        "return collectgarbage('count')",
        "return redis.call('time')",
        "local ok, problem = pcall(function() local t = {} t[{}] = 1 end) return problem",
        "local ok, problem = pcall(function() return { [pcall] = 1 } end) return problem",
        "local ok, problem = pcall(rawset, {}, {}, 1) return problem",
        "local ok, problem = pcall(loadstring('local t = {} t[{}] = 1')) return problem",
        "return cjson.encode({ x = 1, y = 2, z = { 3, 4 } })",
    ],
)
def test_all_replicas_answer_alike(script: str) -> None:
    """Addresses, time and memory differ from process to process. No answer depends on them."""
    answers = {Subject().ask("EVAL", script, 0) for _ in range(5)}
    assert len(answers) == 1
    assert "pcall(" not in script or b"cannot be a key here" in answers.pop()


@pytest.mark.parametrize(
    "script",
    [
        *(f"return {name}" for name in ("debug", "os", "io", "require", "python", "getfenv", "newproxy", "dofile")),
        *("return string.dump(function() end)", "return loadstring('\\27Lua')()", "return getmetatable(redis.call).x"),
        *("return redis.call.__class__", "return redis.call('get', 'a').__class__.x"),
    ],
)
def test_nothing_leads_out_of_the_sandbox(script: str) -> None:
    assert Subject().ask("EVAL", script, 0).startswith(b"-ERR ")


def test_a_script_cannot_reach_another_one() -> None:
    subject = Subject()
    subject.ask("EVAL", "string.upper = nil math.huge = 1 getmetatable('').__index = nil return 1", 0)
    assert subject.ask("EVAL", "return ('a'):upper()", 0) == b"$1\r\nA\r\n"


def test_a_script_is_one_operation_with_a_database_of_its_own() -> None:
    subject = Subject()
    script = "redis.call('select', 3) redis.call('set', KEYS[1], 'x') return redis.call('incr', KEYS[1])"
    assert subject.ask("EVAL", script, 1, "a").startswith(b"-ERR value is not an integer")
    assert subject.ask("EXISTS", "a") == b":0\r\n"
    transaction = Transaction(0, 2, command("EVAL", "return redis.call('set', 'b', 1)", 0) + command("GET", "b"), [])
    assert subject.service.execute(encode_operation(transaction), subject.context()) == b"*2\r\n+OK\r\n$1\r\n1\r\n"


def test_what_a_client_may_not_do_its_scripts_may_not_either() -> None:
    service = RedisService()

    def ask(*words: object) -> bytes:
        return service.execute(encode_operation(Pipeline(0, 2, command(*words))), Context(b"", 1, b"", 1, (b"a:",)))

    assert ask("EVAL", "return 1", 1, "b:x").startswith(b"-NOPERM")
    assert ask("EVAL", "return redis.call('set', 'b:x', 1)", 0).startswith(b"-NOPERM")
    assert ask("EVAL", "return redis.call('set', KEYS[1], 1)", 1, "a:x") == b"+OK\r\n"
    assert ask("EVAL", "return {redis.acl_check_cmd('get', 'a:x'), redis.acl_check_cmd('get', 'b:x')}", 0) == (
        b"*2\r\n:1\r\n$-1\r\n"
    )
    assert not service.only_reads(encode_operation(Pipeline(0, 2, command("EVAL", "return 1", 0))))
    assert service.only_reads(encode_operation(Pipeline(0, 2, command("EVAL_RO", "return 1", 0))))


def test_old_scripts_are_forgotten_when_there_are_too_many(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(script_cache, "SCRIPTS_MAX", 3)
    monkeypatch.setattr(script_cache, "BYTES_MAX", 60)
    subject = Subject()
    digests = [subject.ask("SCRIPT", "LOAD", f"return {number}").split(b"\r\n")[1] for number in range(5)]
    assert subject.ask("SCRIPT", "EXISTS", *digests) == b"*5\r\n:0\r\n:0\r\n:1\r\n:1\r\n:1\r\n"
    subject.ask("EVAL", "return '" + "x" * 40 + "'", 0)
    assert subject.ask("SCRIPT", "EXISTS", *digests) == b"*5\r\n:0\r\n:0\r\n:0\r\n:0\r\n:1\r\n"
    assert subject.ask("EVALSHA", digests[0], 0) == b"-NOSCRIPT No matching script. Please use EVAL.\r\n"


def test_replicas_of_version_0_1_know_no_scripts() -> None:
    """Until a cluster has switched to format 2 of its state, its replicas answer as they did."""
    service = RedisService()
    context = Context(b"", 1, b"", 1, (), 1)
    for words in (("EVAL", "return 1", 0), ("SCRIPT", "EXISTS", "x")):
        answer = service.execute(encode_operation(Pipeline(0, 2, command(*words))), context)
        assert answer.startswith(b"-ERR unknown command")
    assert b"eval" not in service.execute(encode_operation(Pipeline(0, 2, command("COMMAND", "LIST"))), context)


@pytest.mark.parametrize(
    ("call", "problem"),
    [
        ("math.randomseed(0/0)", b"bad argument #1"),
        ("math.randomseed({})", b"bad argument #1"),
        ("redis.acl_check_cmd({})", b"arguments must be strings or integers script:"),
    ],
)
def test_a_wrong_argument_is_an_error_of_the_script(call: str, problem: bytes) -> None:
    assert problem in Subject().ask("EVAL", call, 0)


@pytest.mark.parametrize(("state_format", "reply"), [(2, b"-NOSCRIPT"), (3, b":42")])
@pytest.mark.parametrize("was_run", [False, True])
def test_a_loaded_script_outlasts_those_of_eval(monkeypatch, state_format, reply, was_run):
    monkeypatch.setattr(script_cache, "SCRIPTS_MAX", 3)
    subject = Subject(state_format=state_format)
    if was_run:
        subject.ask("EVAL", "return 42", 0)
    digest = subject.ask("SCRIPT", "LOAD", "return 42").split()[1]
    for number in range(5):
        subject.ask("EVAL", f"return {number}", 0)
    assert subject.ask("EVALSHA", digest, 0).startswith(reply)
