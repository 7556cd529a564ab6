"""The Lua sandbox of state format 2."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from lupa import lua51

from quorate.legacy.lua.script import OldLuaScript
from quorate.legacy.lua.source import translate
from support.redis.subjects import Subject, command


def test_many_endless_scripts_end_soon_together_in_format_2() -> None:
    """Each of them ends by itself after a tenth of what all may need."""
    subject = Subject(state_format=2)
    endless, harmless = command("EVAL", "while true do end", 0), command("EVAL", "return 1", 0)
    replies = subject.run(endless * 12 + harmless).split(b"\r\n")

    assert [b"does it end?" in reply for reply in replies[:12]] == [True] * 10 + [False] * 2
    assert replies[10] == replies[12] != b":1"
    assert subject.run(harmless) == b":1\r\n"


ITEMS = [
    "a",
    "b",
    ".",
    "%a",
    "%d",
    "%W",
    "[ab]",
    "[^a]",
    "[a-c%d]",
    "(",
    ")",
    "()",
    "%1",
    "%b()",
    "%f[a]",
    "^",
    "$",
    "%",
    "[",
]
PATTERNS = st.lists(st.tuples(st.sampled_from(ITEMS), st.sampled_from(["", "", "", "*", "+", "-", "?"])), max_size=5)
COMPARED = """
return function(strings, name, text, pattern, more)
    if name == 'gmatch' then
        local all = {}
        for one, two in strings.gmatch(text, pattern) do
            all[#all + 1] = tostring(one) .. ';' .. tostring(two)
        end
        return table.concat(all, ',')
    end
    local found = { strings[name](text, pattern, more) }
    for place = 1, table.maxn(found) do
        found[place] = tostring(found[place])
    end
    return table.concat(found, ',')
end
"""


@settings(max_examples=300, deadline=None)
@given(
    st.sampled_from(["find", "match", "gmatch", "gsub"]),
    st.text("abc1()", max_size=8),
    PATTERNS,
    st.sampled_from([None, -3, 1, 2, 9]),
)
def test_patterns_match_as_in_lua(name: str, text: str, items: list[tuple[str, str]], init: int | None) -> None:
    """Quorate matches them with code of its own, whose steps count. Here Lua's own functions say what is right."""
    pattern = "".join(map("".join, items))
    more: object = "<%0>" if name == "gsub" else init
    plain = lua51.LuaRuntime(encoding=None, register_eval=False)
    compare = plain.execute(COMPARED.encode())
    words = [word.encode() for word in (name, text, pattern)]
    try:
        expected = compare(plain.globals()[b"string"], *words, more.encode() if isinstance(more, str) else more)
    except lua51.LuaError as error:
        expected = None
        if "malformed" not in str(error) and "capture" not in str(error) and "unbalanced" not in str(error):
            return  # a pattern that Lua refuses for a reason that is hard to foresee
    script = f"local compare = (function() {COMPARED} end)() return compare(string, ARGV[1], ARGV[2], ARGV[3], "
    script += ("ARGV[4]" if isinstance(more, str) else "tonumber(ARGV[4])") + ")"
    found = evaluate(script, *words, str(more or "").encode())
    if expected is None:
        assert found.startswith(b"-ERR"), (name, text, pattern)
    else:
        assert found == b"$%d\r\n%b\r\n" % (len(expected), expected), (name, text, pattern, more)


def evaluate(script: str, *arguments: bytes) -> bytes:
    """Run a script without a service, as in format 2 of the state."""
    return OldLuaScript(lambda *_: b"+OK\r\n", lambda _: True).evaluate(script.encode(), b"sha", [], list(arguments), 2)


@pytest.mark.parametrize(
    "script",
    [
        "while true do end",
        "while true do pcall(function() while true do end end) end",
        "return xpcall(function() while true do end end, function() while true do end end)",
        "local c = coroutine.wrap(function() while true do end end) while true do pcall(c) end",
        "local a = string.rep('a', 30) return string.match(a, string.rep('a?', 30) .. a)",
        "return string.find(string.rep('a', 20000), '.-.-.-.-b')",
        "return string.rep('x', 1e9)",
        "local s = 'x' while true do s = s .. s end",
        "local t = {} while true do t[#t + 1] = {} end",
        "local s = string.rep('a', 1e6) local one, two = s .. 'x', s .. 'y' while one < two do end",
        "while true do string.upper(string.rep('a', 1000)) end",
        "while true do redis.call('get', 'a') end",
        "local t = {} for i = 1, 1e5 do t[i] = i end while true do table.insert(t, 1, 1) table.remove(t, 1) end",
    ],
)
def test_no_script_goes_on_for_ever(script: str) -> None:
    """Not even one that catches the error which ends it."""
    reply = evaluate(script)
    assert reply.startswith(
        (b"-ERR the script needs more than 10000000 steps", b"-ERR the script needs too much memory")
    )


def test_computed_keys_are_guarded_and_nothing_else() -> None:
    assert translate(b"t[k] = a['b'][ 1 ] .. [[x]] --[=[ [y] ]=]") == (
        b"local key=... t[key(k)] = a['b'][ 1 ] .. [[x]] --[=[ [y] ]=]"
    )
    assert translate(b"return redis.call('a', (b))[1] , (c)").endswith(b"return (redis.call('a', (b)))[1] , (c)")
    assert translate(b"local key = t[i]").startswith(b"local keyc013e8b1ceef=... ")
    assert translate(b'return \'[a]\', "\\"[b]", t[t[i]]').endswith(b'return \'[a]\', "\\"[b]", t[key(t[key(i)])]')


LONG_STRINGS = "local s = 'x' for _ = 1, 21 do s = s .. s end local t = s .. 'y' "
COMPARE_OFTEN = " for _ = 1, 100000 do local _ = s == t end"


@pytest.mark.parametrize(
    "script",
    [
        "string.rep('', 1/0) for _ = 1, 2e7 do end",
        "table.insert({}, -1e8, 1)",
        "table.insert({}, 2^32 - 1e8, 1)",
        "string.rep('x', 1/0)",
        "table.insert({}, 0/0, 1)",
        LONG_STRINGS + "for _ = 1, 50 do coroutine.wrap(function() for _ = 1, 900 do end end)() end",
        "local s = '--' .. string.rep('x', 10000) for _ = 1, 2000 do loadstring(s) end",
        LONG_STRINGS + "redis.call('ping')" + COMPARE_OFTEN,
        LONG_STRINGS + "string.rep('x', 1)" + COMPARE_OFTEN,
        LONG_STRINGS + "table.concat({})" + COMPARE_OFTEN,
    ],
)
def test_no_work_is_hidden_from_the_count_of_steps(script: str) -> None:
    """Each of these ends by itself, so that a defect fails the test. In a loop they would stop all replicas."""
    assert b"does it end?" in evaluate(script)


def test_long_arguments_make_steps_count_more() -> None:
    script = "for _ = 1, 1e6 do end return 1"
    assert evaluate(script, b"short") == b":1\r\n"
    assert b"does it end?" in evaluate(script, bytes(2 << 20))


def test_repeating_nothing_takes_no_time() -> None:
    """Lua itself counts up to the number, which would take an hour here."""
    assert evaluate("for _ = 1, 1000 do string.rep('', 2e9) end return string.rep('x', -2^32 + 5)") == b"$0\r\n\r\n"


@pytest.mark.parametrize("opening", [b"[[", b"--[[\n", b'\\"', b"\\'"])
def test_what_is_opened_and_never_closed_is_read_once(opening: bytes) -> None:
    """Searching for the end again from each opening would take hours with a script of 2 MB."""
    source = opening * 100 + b"t[i]"
    assert translate(source).endswith(source)


@pytest.mark.parametrize("before", ["-- a comment\r", "local s = 'two\\\r\nlines' ", 'local s = "two\\\r\nlines" '])
def test_no_kind_of_line_end_hides_a_key_that_differs_from_replica_to_replica(before: str) -> None:
    """A carriage return also ends a Lua comment, so the guard must see the code after it."""
    assert b"cannot be a key here" in evaluate(before + "local t = {} t[t] = 1 return 'a' .. \"b\"")


@pytest.mark.parametrize("value", ["pcall", "cjson.null", "coroutine.create(function() end)"])
def test_an_error_shows_no_address(value: str) -> None:
    """Replicas keep a client's last reply in their state, so their checkpoints would differ too."""
    text = evaluate(f"return tostring({value})").split(b"\r\n")[1]
    assert evaluate(f"error({value})").startswith(b"-ERR %b script:" % text)


@pytest.mark.parametrize("key", ["nil) or (t", "(nil)) or ((t)", "(t])[(1"])
def test_a_script_cannot_close_the_parenthesis_of_the_guard(key: str) -> None:
    """That would get a table, whose address differs between replicas, past the check of keys."""
    assert evaluate(f"local t = {{}} t[{key}] = 1").startswith(b"-ERR Error compiling")


@pytest.mark.parametrize("places", ["0, 2^31 - 1", "-2^31, 2^31 - 1", "-2^31", "2^31, 2^32", "'0', '2147483647'"])
def test_unpack_of_a_huge_range_does_not_end_the_process(places: str) -> None:
    """Lua 5.1's own `unpack` crashes on such a range."""
    assert b"too many results to unpack" in evaluate(f"return unpack({{1, 2, 3}}, {places})")


@pytest.mark.parametrize("head", ["t.f(a, b, c, d, ...)", "t:f(a, b, c, ...)", "--[[(]] t.f(a, b, -- )\r c, d, ...)"])
def test_functions_that_would_write_behind_the_stack_are_refused(head: str) -> None:
    """Lua 5.1 overflows its stack for a function with many parameters and `...`."""
    script = f"local t = {{}} function {head} return ... end return t.f()"
    assert b"at most 3 named parameters" in evaluate(script)
    assert b"at most 3 named parameters" in evaluate("return assert(loadstring(ARGV[1]))", script.encode())


def test_other_functions_may_have_any_arguments() -> None:
    script = "local function f(a, b, c, ...) return math.max(a, b, c, a, ...) end -- function(a, b, c, d, ...)\n"
    assert evaluate(script + "return (function(a, b, c, d) return f(a, b, c, d) end)(1, 2, 3, 4)") == b":4\r\n"


@pytest.mark.parametrize("catch", ["pcall(spin)", "xpcall(spin, function() end)"])
def test_steps_count_where_calls_are_nested_too_deep_for_the_hook(catch: str) -> None:
    script = f"""
        local function spin() for _ = 1, 2000 do end end
        local function deep(n)
            if n > 0 then return select(2, pcall(deep, n - 1)) end
            if pcall(spin) or not pcall(type, 1) then return end
            for _ = 1, 20000 do {catch} end
        end
        for n = 180, 205 do deep(n) end"""
    assert b"does it end?" in evaluate(script)


def test_no_code_of_a_script_runs_after_its_steps_were_counted() -> None:
    assert b"late" not in evaluate("getmetatable('').__tostring = function() return 'late' end error('x')")


def test_ordinary_bulk_work_has_enough_steps() -> None:
    assert evaluate("for i = 1, 15000 do redis.call('set', 'k' .. i, i) end return 1") == b":1\r\n"
    assert evaluate("return redis.call('del', unpack(ARGV))", *(b"%d" % each for each in range(7000))) == b"+OK\r\n"


@pytest.mark.parametrize(
    ("body", "rounds"),
    [("", 41252), ("local t={}", 16505), ("cjson.encode({i})", 8868), ("loadstring('return '..i)()", 14246)],
)
def test_in_format_2_a_script_ends_where_older_replicas_end_it(body: str, rounds: int) -> None:
    """The numbers are those of af37676. A few bytes more that Lua allocates change them, and split a mixed cluster."""
    subject = Subject(state_format=2)
    subject.ask("EVAL", f"for i=1,1e9 do redis.call('incr','n') {body} end", 1, "k", "a")
    assert subject.ask("INCRBY", "n", 0) == b":%d\r\n" % rounds
