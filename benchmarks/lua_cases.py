"""The Lua code that `benchmarks.lua_prices` measures."""

from __future__ import annotations

import re
from typing import Final, NamedTuple


class Case(NamedTuple):
    """A script that does its work `n` times, or for `n` elements."""

    name: str
    script: str
    data: str = ""
    """A script that first writes the keys. It is not measured."""


_JOB: Final = "{id = i, name = 'send-mail', data = {to = 'user' .. i .. '@example.com'}, attempts = 3, at = 1.7e12 + i}"
_JSON: Final = """'{"id":' .. i .. ',"name":"send-mail","data":{"to":"ann@example.com"},"attempts":3}'"""
_HEX: Final = "string.format('%08x', i * 2654435761 % 4294967296)"

# Each is made before the loop of a case that names it.
_VALUES: Final = {
    "text": "string.rep('some words', size)",
    "zeros": r"string.rep('\0', size)",
    "blob": "string.rep(string.rep('a', 1000), size)",
    "digits": "string.rep('1', size)",
    "numbers": "{} for i = 1, size do numbers[i] = i * 7919 % 251 end",
    "fractions": "{} for i = 1, size do fractions[i] = i / 7 end",
    "names": f"{{}} for i = 1, size do names[i] = 'queue:mail:job:' .. {_HEX} end",
    "pages": "{} for i = 1, 20 do pages[i] = string.rep('a', size) end",
    "map": "{} for i = 1, size do map['field' .. i] = i end",
    "jobs": f"{{}} for i = 1, math.ceil(size / 20) do jobs[i] = {_JOB} end",
    "json": f"{{}} for i = 1, math.ceil(size / 20) do json[i] = {_JSON} end "
    "json = '[' .. table.concat(json, ',') .. ']'",
    "quoted": """'"' .. string.rep('some words', size) .. '"'""",
    "packed": r"string.rep('\146\205\1\2\163abc', size)",
    "layout": "string.rep('I4', size)",
    "source": "string.rep('x = tonumber(x) + 1 ', math.ceil(size / 20))",
}
_SIZES: Final = {"small": 2, "large": 1000}
_FIXED: Final = "local t, f, x = {}, function() end"


def _each(call: str, names: str) -> list[str]:
    return [call.replace("NAME", name) for name in names.split()]


_CALLS: Final = [
    *("x = i * 2 + 1", "x = {i, i}", "x = {a = i}", "x = function() return i end", "f(i)", "t[i] = i"),
    *(
        "x = 'job:' .. i",
        "x = i / 7 .. ':' .. i / 3",
        "x = text .. 'a'",
        "x = blob .. 'a'",
        "string.sub(blob, 2)",
        "x = text < text",
        "x = zeros < zeros",
        "x = digits + 1",
        "x = i ^ 2",
        "x = i ^ 0.3",
    ),
    *_each("NAME(t)", "assert type getmetatable tostring collectgarbage gcinfo"),
    *("rawequal(t, t)", "rawget(t, i)", "rawset(t, 1, i)", "setmetatable(t, t)", "next(map)"),
    *("tostring(i)", "tostring(i / 7)", "tostring({})", "tonumber(digits)", "tonumber('1700000000.25')"),
    *("tonumber('ff', 16)", "unpack(numbers)", "select('#', unpack(numbers))", "select(2, unpack(numbers))"),
    *("for _ in pairs(map) do end", "for _ in ipairs(numbers) do end", "pcall(f)", "xpcall(f, f)"),
    "loadstring(source)",
    "x = {source} load(function() return table.remove(x) end)",
    "coroutine.running()",
    "x = x or coroutine.create(f) coroutine.status(x)",
    "x = x or coroutine.create(function() while true do coroutine.yield() end end) coroutine.resume(x)",
    *_each("string.NAME(text)", "len lower upper reverse"),
    *("string.sub(text, 2, -2)", "string.byte(digits, 1, -1)", "string.char(unpack(numbers))"),
    *("string.char(i % 256, i / 256 % 256, i / 65536 % 256)", "string.rep('a', 10 * size)", "string.rep(text, 3)"),
    *("string.format('job:%d', i)", "string.format('%.3f', i / 7)", "string.format('%s.', text)"),
    *(
        "string.format('%q', text)",
        "string.format('%f', 1e300)",
        "string.find(digits, '12', 1, true)",
        "string.find(text, 'x', 1, true)",
        "string.find(text, 'sx', 1, true)",
    ),
    *("string.find(text, '%d')", "string.match(text, '^(%a+) (.*)$')", "string.gsub(text, '%s', '_')"),
    *("string.gsub(text, '%a+', f)", *_each("for _ in string.NAME(text, '[^ ]+') do end", "gmatch gfind")),
    *_each("table.concat(NAME, ',')", "names numbers fractions"),
    *("table.concat(pages)", "table.concat({blob, 'a'})", "string.format('%s.', blob)"),
    *("table.insert(t, i)", "table.insert(numbers, 1, table.remove(numbers))"),
    *("numbers[size] = table.remove(numbers, 1)", "table.getn(numbers)", "table.maxn(numbers)"),
    *("table.sort(numbers)", "table.sort(names)", "table.sort(jobs, function(a, b) return a.at < b.at end)"),
    *("table.foreach(map, f)", "table.foreachi(numbers, f)"),
    *_each("math.NAME(i / 7)", "abs ceil deg floor frexp modf rad sqrt randomseed"),
    *_each("math.NAME(i % 9 / 10 + 0.05)", "acos asin atan cos cosh exp log log10 sin sinh tan tanh"),
    *_each("math.NAME(1e300 / i)", "atan cos log sin tan"),
    *_each("math.NAME(i / 7, 3)", "atan2 fmod mod ldexp pow"),
    *_each("math.NAME(unpack(numbers))", "max min"),
    *("math.fmod(1e300, 3e-300)", "math.random()", "math.random(100)"),
    *_each("bit.NAME(i)", "tobit bnot bswap tohex"),
    *_each("bit.NAME(i, 3)", "lshift rshift arshift rol ror"),
    *_each("bit.NAME(unpack(numbers))", "band bor bxor"),
    *_each("cjson.encode(NAME)", "i jobs text numbers fractions"),
    *("cjson.decode(json)", "cjson.decode(quoted)", "cjson.new()"),
    *_each("cjson.encode_NAME()", "sparse_array max_depth number_precision keep_buffer invalid_numbers"),
    *_each("cjson.decode_NAME()", "max_depth invalid_numbers"),
    *_each("cmsgpack.pack(NAME)", "jobs text numbers fractions"),
    *("cmsgpack.unpack(packed)", "cmsgpack.unpack_one(packed)", "cmsgpack.unpack_limit(packed, size)"),
    *("struct.pack(layout, unpack(numbers))", "struct.unpack(layout, text)", "struct.size(layout)"),
    *_each("redis.NAME(text)", "sha1hex error_reply status_reply debug"),
    *_each("redis.NAME(2)", "setresp set_repl breakpoint replicate_commands"),
    *("redis.log(0, text)", "redis.acl_check_cmd('del', unpack(names))", "redis.pcall('nothing')"),
    *("redis.call('get', 'key')", "redis.call('set', 'key', 'value')", "redis.call('exists', i)"),
    *("redis.call('mget', unpack(names))", "redis.pcall('incr', 'count')"),
]


def _loops(call: str) -> list[Case]:
    words = set(re.findall(r"\w+", call))
    values = " ".join(f"local {name} = {value}" for name, value in _VALUES.items() if name in words)
    loop = f"{_FIXED} {values} for i = 1, n do {call} end"
    if not values and "size" not in words:
        return [Case(call, loop)]
    return [Case(f"{call}, {name}", f"local size = {size} {loop}") for name, size in _SIZES.items()]


def _for_all(code: str) -> str:
    return f"for i = 1, n do {code} end"


def _for_reply(command: str, code: str) -> str:
    return f"local t = {{}} for i, each in ipairs(redis.call({command})) do {code} end return t"


_WAITING: Final = "'lrange', 'wait', 0, -1"
_QUEUE: Final = _for_all(f"redis.call('rpush', 'wait', {_JSON})")
_CACHE: Final = _for_all(f"redis.call('set', 'cache:views:product:' .. {_HEX} .. ':' .. i, i)")

LOOPS: Final = [case for call in _CALLS for case in _loops(call)]
"""The library functions and operators. Those that take a string or a table have a small and a large case."""

LOOPS += [
    Case(
        f"drain {size} {kind} by {how}",
        f"for _ = 1, n do local t = {{}} for i = 1, {size} do t[{key}] = i end {loop} end",
    )
    for size in (100, 6000)
    for kind, key in (("elements", "i"), ("fields", "'job:' .. i"))
    for how, loop in (
        ("next(t)", "while next(t) do t[next(t)] = nil end"),
        ("pairs(t)", f"for i = 1, {size} do for key in pairs(t) do t[key] = nil break end end"),
    )
]

_OVERCHARGED: Final = [
    # A caught error or a coroutine can hide up to 1,000 instructions from the count, and pays for them all.
    *("pcall(function() error(text) end)", "pcall(string.rep)", "pcall(function() table.setn(t) end)"),
    *("coroutine.create(f)", "coroutine.wrap(f)()"),
    # The price of a command's bytes also bounds the data that a script can add.
    "redis.call('set', 'key', text)",
]
OVERCHARGED: Final = [case for call in _OVERCHARGED for case in _loops(call)]
"""These pay for more than their CPU time, on purpose."""

SCRIPTS: Final = [
    Case(
        "queue: add jobs",
        _for_all("redis.call('hset', 'job:' .. i, 'name', 'mail', 'at', i) redis.call('lpush', 'wait', i)"),
    ),
    Case("queue: add jobs as JSON", _for_all(f"redis.call('rpush', 'wait', cjson.encode({_JOB}))")),
    Case("queue: add jobs as MessagePack", _for_all(f"redis.call('rpush', 'wait', cmsgpack.pack({_JOB}))")),
    Case("queue: filter jobs in JSON", _for_reply(_WAITING, "t[i] = cjson.decode(each).id"), _QUEUE),
    Case("queue: filter jobs by a pattern", _for_reply(_WAITING, """t[i] = each:match('"name":"(.-)"')"""), _QUEUE),
    Case(
        "queue: list jobs of 300 bytes",
        f"return redis.call({_WAITING})",
        _for_all(f"redis.call('rpush', 'wait', redis.sha1hex(i) .. {_JSON} .. string.rep(' ', 190))"),
    ),
    Case(
        "queue: promote delayed jobs",
        _for_reply(
            "'zrangebyscore', 'delayed', 0, n", "redis.call('zrem', 'delayed', each) redis.call('lpush', 'wait', each)"
        ),
        _for_all("redis.call('zadd', 'delayed', i, 'job:' .. i)"),
    ),
    Case("queue: move jobs", _for_all("redis.call('rpoplpush', 'wait', 'active')"), _QUEUE),
    Case("queue: add events", _for_all("redis.call('xadd', 'events', '*', 'event', 'added', 'job', i)")),
    Case("queue: sort jobs", f"local t = redis.call({_WAITING}) table.sort(t) return t", _QUEUE),
    Case("cache: fill", _for_all("redis.call('set', string.format('cache:%d', i), string.rep('v', 200), 'ex', 60)")),
    Case("cache: delete by pattern", _for_reply("'keys', 'cache:*'", "redis.call('del', each)"), _CACHE),
    Case("cache: renew", _for_reply("'keys', '*'", "redis.call('expire', each, redis.call('ttl', each) + 60)"), _CACHE),
    Case("cache: parse keys", _for_reply("'keys', '*'", "t[i] = tonumber(each:match(':(%d+)$'))"), _CACHE),
    Case("cache: rewrite keys", _for_reply("'keys', '*'", "t[i] = each:gsub(':', '/')"), _CACHE),
    Case(
        "cache: read in batches",
        "local keys = redis.call('keys', '*') "
        "for i = 1, n, 1000 do redis.call('mget', unpack(keys, i, math.min(i + 999, n))) end",
        _CACHE,
    ),
    Case("cache: decay scores", _for_all("redis.call('zadd', 'scores', math.exp(-i / n), i)")),
]
"""What job queues and caches do in bulk."""
