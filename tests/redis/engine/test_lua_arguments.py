"""Lua's functions turn numbers into text and text into numbers. The sandbox does the same, and charges for it."""

from __future__ import annotations

import re

import pytest

from support.redis.measuring import functions_of_lua, too_slow, with_budget
from support.redis.subjects import Subject, command

SLOWER_MAX = 4
SLOW_TO_CONVERT = {"number": "1.2345e308", "text": "string.rep(string.rep(' ', 1000), 300) .. 1"}
SHAPES = [
    *("X", "X, X", "X, X, X, X", "list", "unpack(list)", "{}, X", "{}, X, X", "{}, '', X, X", "false, X"),
    *("'a', X", "'a', 'a', X", "'a', 'a', 'a', X", "'echo', unpack(list)"),
]
OTHER_CONVERSIONS = [
    *(f"local _ = X {operator} X" for operator in ("+", "-", "*", "/", "%", "^", "..", ".. X .. X .. X ..")),
    *("local _ = -X", "for _ = X, X, X do break end", "ipairs({})({}, X)", "for _ in ipairs({}), {}, X do end"),
    *("string.format(string.rep('%.0s', 100), unpack(list))", "string.format(string.rep('%d', 100), unpack(list))"),
    *("struct.pack(string.rep('c1', 100), unpack(list))", "struct.pack(string.rep('d', 100), unpack(list))"),
    *("string.gsub('aaaaaaaa', '.', {a = X})", "cjson.new().encode_max_depth(X)", "cjson.encode({[X] = X})"),
]


@pytest.mark.parametrize("kind", SLOW_TO_CONVERT)
def test_every_conversion_is_charged(kind):
    budget = 5_000_000
    subject = with_budget(Subject(), budget)
    script = f"local X, list = {SLOW_TO_CONVERT[kind]}, {{}} for i = 1, 100 do list[i] = X end "
    script += "local f = %s local function run() while true do %s end end "
    # One error costs more than many numbers do, but less than a long text.
    script += "pcall(run)" if kind == "number" else "while true do pcall(run) end"
    loops = [(name, f"f({shape})") for name in functions_of_lua() for shape in SHAPES]
    loops += [("nil", code) for code in OTHER_CONVERSIONS]
    slow = {loop: too_slow(subject, command("EVAL", script % loop, 0), budget, SLOWER_MAX) for loop in loops}
    assert {loop: slower for loop, slower in slow.items() if slower} == {}


VALUES = [
    "0",
    "-1",
    "2",
    "2.7",
    "-0.5",
    "15",
    "2^32 + 1",
    "'2'",
    "' 0x2 '",
    "'2.7'",
    "'x'",
    "'on'",
    "true",
    "{}",
    "nil",
]
SETTINGS = {
    "encode_sparse_array": "false, 2, 10",
    "encode_max_depth": "1000",
    "decode_max_depth": "1000",
    "encode_number_precision": "14",
    "encode_keep_buffer": "true",
    "encode_invalid_numbers": "false",
    "decode_invalid_numbers": "true",
}
CALLS = {
    **{f"bit.{name}": ["77"] for name in ("tobit", "bnot", "bswap")},
    **{f"bit.{name}": ["77", "3"] for name in ("lshift", "rshift", "arshift", "rol", "ror", "tohex")},
    **{f"bit.{name}": ["77", "7"] for name in ("band", "bor", "bxor")},
    **{f"cjson.{name}": usual.split(", ") for name, usual in SETTINGS.items()},
    "cjson.encode": ["1"],
    "cjson.decode": ["'1'"],
    "cjson.new": [],
    "cmsgpack.pack": ["1"],
    "cmsgpack.unpack": ["'abc'"],
    "cmsgpack.unpack_one": ["'abc'", "1"],
    "cmsgpack.unpack_limit": ["'abc'", "2", "0"],
    "struct.pack": ["'>i2c1'", "1", "'a'"],
    "struct.unpack": ["'B'", "'abc'", "1"],
    "struct.size": ["'!4 B7zi2q3c12'"],
    **{f"redis.{name}": ["'echo'", "'a'"] for name in ("call", "pcall", "acl_check_cmd")},
    **{f"redis.{name}": ["'a'"] for name in ("sha1hex", "error_reply", "status_reply")},
    **{f"redis.{name}": [] for name in ("breakpoint", "debug", "replicate_commands")},
    "redis.log": ["0", "'a'"],
    "redis.setresp": ["2"],
    "redis.set_repl": ["3"],
}
"""Arguments that each function of the modules accepts."""
OF_LUA = {
    "error": ["'a'", "1"],
    "ipairs({})": ["{5, 6, 7}", "1"],
    "string.len": ["'abc'"],
    "string.sub": ["'abcdef'", "2", "4"],
    "string.byte": ["'abcdef'", "2", "4"],
    "string.find": ["'a2c2'", "'%d'", "1"],
    "string.gsub": ["'a2a2a'", "'a'", "'b'", "2"],
    "table.remove": ["{5, 6, 7}", "1"],
    "table.concat": ["{5, 6, 7}", "','", "1", "2"],
    "unpack": ["{5, 6, 7}", "1", "2"],
}
WORDED_OTHERWISE = {
    *("cmsgpack.unpack_one('abc', 2^32 + 1)", "cmsgpack.unpack_limit('abc', 2, 2^32 + 1)", "cmsgpack.unpack_limit()"),
}
"""Both refuse these. Redis names only 32 bits of an offset, and looks at the limit before the data."""
FAILED = b"*2\r\n$-1\r\n"
SHOW = """local function show(...)
        local shown = {...}
        for place = 1, select('#', ...) do
            local value = shown[place]
            local told = type(value) == 'table' and (value.err or value.ok or '') or value
            shown[place] = type(value) .. ' ' .. tostring(told)
        end
        return shown
    end """


def variations(usual):
    """With each value in each place and behind the last, and with too few arguments."""
    for place in range(len(usual) + 1):
        yield usual[:place]
        yield from ([*usual[:place], value, *usual[place + 1 :]] for value in VALUES)


def comparable(name, reply):
    """These functions do not tell a missing argument from nil in their errors."""
    if name in (*OF_LUA, "struct.pack"):
        return re.sub(rb"\$\d+\r\n", b"", reply).replace(b"got no value", b"got nil")
    return reply


def test_all_functions_of_the_modules_are_compared():
    modules = ("bit.", "cjson.", "cmsgpack.", "struct.", "redis.")
    assert {name for name in functions_of_lua() if name.startswith(modules)} == set(CALLS)


@pytest.mark.parametrize("name", [*CALLS, *OF_LUA])
def test_arguments_are_converted_as_by_redis(oracle, subject, name):
    """The settings of cjson would outlast a script in redis-server, so each script has its own."""
    different = {}
    for arguments in variations((CALLS | OF_LUA)[name]):
        call = f"{name}({', '.join(arguments)})"
        script = f"local cjson = cjson.new() {SHOW} return {{pcall(function() return show({call}) end)}}"
        found, expected = (comparable(name, each.ask("EVAL", script, 0)) for each in (subject, oracle))
        if found != expected and (call not in WORDED_OTHERWISE or not found[:9] == expected[:9] == FAILED):
            different[call] = (found, expected)
    assert different == {}


@pytest.mark.parametrize("layout", ["!4i4", "!8d", "!2h", "!bl", "!4bi2bI4", "!16i8", "<i4"])
def test_struct_aligns_from_the_start_of_the_data(oracle, subject, layout):
    script = f"""{SHOW} local all = {{}}
    for at = 1, 70 do all[at] = show(struct.unpack('{layout}', string.rep('\\1\\0\\2\\0\\0', 30), at)) end
    return all"""
    assert subject.ask("EVAL", script, 0) == oracle.ask("EVAL", script, 0)
