"""State format 4 changes what scripts are charged, but not what they compute. Format 3 stays as it was released."""

from hashlib import sha256
from random import Random

import pytest

from quorate.redis.engine.limits import Limits
from quorate.redis.engine.scripts import lua_script
from quorate.redis.engine.scripts.lua_compiler import own_file
from quorate.redis.engine.scripts.lua_prices import prices_in
from support.redis.subjects import Subject

# Recorded with version 0.3.0: the body of a loop, its work, and the digest of its reply.
RELEASED = [
    ("x = i * 2 ^ 0.5 + math.tan(i) + math.fmod(1e300, 3)", 4_755_251, "6a18a3b4"),
    ("x = {tostring(i), tonumber('7'), function() end}", 858_759, "7fa18b78"),
    ("x = string.format('%s%d.', long, i):upper():find('Y') or long < long .. i", 1_867_813, "6d7dbcb2"),
    ("x = long:gsub('(x)x', '%1')", 13_145_398, "6276d53b"),
    ("x = cjson.decode(cjson.new().encode({a = i}))", 1_728_846, "952a6ed8"),
    ("x = cmsgpack.unpack(cmsgpack.pack({i, long}))", 1_993_976, "9f2303c5"),
    ("x = redis.call('rpush', 'list', unpack(ARGV))", 7_306_303, "f21829d4"),
    ("x = loadstring('for _ in pairs({1}) do return 2 ^ 3 end')()", 23_488_438, "9a12f310"),
    ("x = {pcall(table.remove, ARGV, 1), pcall(string.rep)}", 1_802_487, "4a202ffc"),
]
RELEASED_BYTECODE = "a8eed809e5fa68a9"


def run(subject, script, *arguments):
    reply = subject.ask("EVAL", script, 0, *arguments)
    return Limits().work - subject.service._keyspace.work.left, reply


@pytest.mark.parametrize(("code", "work", "digest"), RELEASED)
def test_format_3_keeps_its_charges_and_both_keep_the_results(code, work, digest):
    script = f"local long, x = string.rep('x', 200) for i = 1, 50 do {code} end return x"
    similar = [f"{number:300}." for number in range(40)]
    (old_work, old), (new_work, new) = (run(Subject(state_format=each), script, *similar) for each in (3, 4))
    assert old_work == work != new_work
    assert sha256(old).hexdigest()[:8] == digest
    assert new == old


def test_format_3_keeps_the_bytecode_of_its_sandbox():
    """One more instruction would change where a script ends, and one more line what some errors say."""
    prices = prices_in(3)
    files = [own_file(name, False, prices) for name in ("sandbox", *prices.parts)]
    files += [own_file(name, True, prices) for name in lua_script._MODULES]
    assert sha256(b"".join(files)).hexdigest()[:16] == RELEASED_BYTECODE


def test_charges_depend_neither_on_earlier_scripts_nor_on_their_format():
    script = "for i = 1, 500 do local _ = {string.format('%99d.', i)} end"
    subject = Subject(state_format=3)
    run(subject, script)
    for subject.state_format in (4, 4, 3):  # a tentative upgrade can be rolled back
        fresh = Subject(state_format=subject.state_format)
        fresh.ask("SCRIPT", "LOAD", script)
        assert run(subject, script) == run(fresh, script)


@pytest.mark.parametrize(
    "script",
    [
        "local text = string.rep('x', 10000) for i = 1, 10000 do string.format('%s.', text) end",
        "local text = string.rep('x', 10000) for i = 1, 30000 do local _ = text < text end",
        "local text = string.rep('x', 10000) for i = 1, 30000 do text:find(':', 1, true) end",
        "local text = string.rep('x', 290) for i = 1, 10000 do local _ = '{id:' .. i .. text end",
    ],
    ids=["format", "compare", "find", "similar strings"],
)
def test_format_4_runs_what_format_3_overcharged(script):
    assert b"needs more work" in Subject(state_format=3).ask("EVAL", script, 0)
    assert Subject().ask("EVAL", script, 0) == b"$-1\r\n"


def test_short_similar_strings_are_charged():
    script = "for i = 1, 5000 do string.format('%%-99d', %s) end"
    (many, _), (one, _) = (run(Subject(), script % number) for number in ("i", "1"))
    assert many > 2 * one


def test_a_search_needs_no_memory_for_each_position(monkeypatch):
    monkeypatch.setattr(lua_script, "SCRIPT_MEMORY", 1 << 20)
    script = "return string.rep('x', 20000):find('%d')"
    assert b"of memory" in Subject(state_format=3).ask("EVAL", script, 0)
    assert Subject().ask("EVAL", script, 0) == b"$-1\r\n"


def test_a_match_does_not_see_the_captures_of_an_earlier_one():
    script = """local seen, pattern = {}, ARGV[1]
        local function nested(part) return part .. tostring(('ba1'):match(pattern)) end
        for _, text in ipairs({'aab1', '', 'b', 'abab'}) do
            seen[#seen + 1] = {{pcall(string.find, text, pattern)}, {pcall(string.gsub, text, pattern, nested)}}
        end
        return seen"""
    items = ["a", "b?", ".-", "(", ")", "()", "(a*)", "(.)", "%1", "%2", "$"]
    random, old, new = Random(0), Subject(state_format=3), Subject()
    for _ in range(200):
        pattern = "".join(random.choices(items, k=random.randint(1, 4)))
        assert new.ask("EVAL", script, 0, pattern) == old.ask("EVAL", script, 0, pattern), pattern


def test_encoders_write_every_byte_and_size_as_in_format_3():
    script = """local values = {}
        for code = 0, 255 do values[code + 1] = {string.char(code), 2 ^ (code % 64), string.rep('a', 2 * code)} end
        return {cjson.encode(values), cmsgpack.pack(values, string.rep('a', 70000))}"""
    reply = Subject().ask("EVAL", script, 0)
    assert reply.startswith(b"*2\r\n")
    assert reply == Subject(state_format=3).ask("EVAL", script, 0)


def test_the_default_budget_covers_170_000_writes():
    script = "for i = 1, ARGV[1] do redis.call('set', 'k' .. i, 'v') end"
    (none, _), (many, _) = (run(Subject(), script, count) for count in (0, 1000))
    assert 170 * (many - none) < Limits().work


@pytest.mark.parametrize("take", ["t[next(t)] = nil", "for key in pairs(t) do t[key] = nil break end"])
def test_draining_pays_for_empty_slots_but_a_short_queue_does_not(take):
    subject, loop, add = Subject(), "for i = 1, 6000 do", "t['job' .. i] = i"
    drain = f"local t = {{}} {loop} {add} end {loop} {take} end"
    queue = f"local t = {{}} {loop} {add} {take} end"
    assert run(subject, drain)[0] > 1.5 * run(subject, queue)[0]
    assert run(subject, drain) == run(subject, drain)


@pytest.mark.parametrize("function", ["next", "pairs", "table.maxn"])
def test_surcharged_functions_keep_their_results_and_errors(function):
    old, new = Subject(state_format=3), Subject()
    for arguments in ("", "1", "{}", "{7}", "{7}, 1", "{7}, 5", "{[false] = 1}", "math", "cjson"):
        script = f"\nreturn {{select('#', {function}({arguments})), ({function}({arguments}))}}"
        assert new.ask("EVAL", script, 0) == old.ask("EVAL", script, 0), arguments


def test_a_repeated_command_is_checked_for_its_new_arguments():
    script = "for _, option in ipairs({'count', 'block'}) do redis.call('xread', option, 1, 'streams', 's', 0) end"
    assert b"not allowed with BLOCK" in Subject().ask("EVAL", script, 0)
