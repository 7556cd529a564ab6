"""Random Lua scripts. As a program it runs them, and prints digests of the replies and of the state:

    python tests/support/redis/random_scripts.py FIRST_SEED COUNT SPARE_MEGABYTES

With spare megabytes other than 0, the process behaves like a troubled replica. It is short of memory now and then, goes
back to its checkpoint and tries again (GUARD-2), and often loses its Lua state, as in a restart.
"""

from __future__ import annotations

import resource
import sys
from hashlib import sha256
from random import Random

from quorate.core.ports import Context
from quorate.redis.engine import Pipeline, RedisService, encode_command, encode_operation
from quorate.redis.engine.limits import Limits

VALUES = ["a", "b", "c", "t.x", "1", "2", "7", "0.5", "'3'", "'k'", "1e15", "nil", "true", "#t", "(...)"]
NUMBERS = ["a", "b", "1", "2", "3", "0.1", "7.25", "i"]
PURE = {
    "E": [
        *(
            "V",
            "V",
            "V",
            "N + E",
            "E - N",
            "E * E",
            "(E) / 4",
            "(E) % 3",
            "- (E)",
            "(E) .. (E)",
            "N .. V .. N .. c .. N",
        ),
        *(
            "(E < E)",
            "(N <= E)",
            "(E == E)",
            "(E and E)",
            "(E or E)",
            "not E",
            "t[E]",
            "f(E, E)",
            "2 ^ 3",
            "(-3) ^ 2 ^ 2",
        ),
        *("select('#', E, ...)", "#{E, ...}", "type(E)", "string.sub('abcdef', N)", "math.floor(N)", "tonumber(c)"),
    ],
    "S": [
        *(
            "a = E",
            "b = E",
            "t[E] = E",
            "t.x, t[N] = E, E",
            "out(E)",
            "out(E)",
            "if E then S else S end",
            "do local a = E S end",
        ),
        *(
            "for i = 1, 3 do S if E then break end end",
            "for i = '1', N do if i > 9 then break end S end",
            "repeat S until true",
        ),
        *(
            "for k, v in pairs({E, x = E, [N] = E}) do out(k) S end",
            "while E do S break end",
            "S \n S",
            "table.insert(t, N)",
        ),
        *("out((function(...) S return f(E, ...) end)(E, E))",),
    ],
}
FUNCTIONS = ["sin", "cos", "tan", "asin", "acos", "atan", "exp", "log", "log10", "sinh", "cosh", "tanh", "sqrt"]
COMMANDS = [
    *("'set', K, E", "'append', K, E", "'rpush', K, E, E", "'lpop', K", "'hset', K, E, E", "'hdel', K, E", "'del', K"),
    *("'sadd', K, E, E", "'spop', K", "'zadd', K, N, E", "'zpopmin', K", "'xadd', K, '*', E, E", "'pexpire', K, 9"),
    *("'hgetall', K", "'keys', '*'", "'randomkey'", "'time'", "'incrbyfloat', K, N", "'publish', K, E", "'sort', K"),
    *("'geoadd', 'g', math.random() * 90, math.random() * 80, math.random(20)",),
    *("'geosearchstore', K, 'g', 'fromlonlat', 13, 52, 'byradius', 9000, 'km', 'storedist'",),
]
ALL = {
    "E": [
        *PURE["E"],
        *(f"string.format('%.17g', math.{name}(math.random() * N))" for name in FUNCTIONS),
        *("math.random() ^ N", "1.1 ^ 0.3", "math.atan2(N, N)", "tostring({})", "{}", "f", "collectgarbage('count')"),
        *(
            "cjson.encode({E, k = E})",
            "cmsgpack.pack(t)",
            "struct.pack('d', N)",
            "bit.bxor(N, N)",
            "next(t)",
            "cjson.null",
        ),
        *(
            "string.gsub(E, '%d', '%0.')",
            "loadstring('return ... ^ 0.7')(N)",
            "coroutine.wrap(f)(E)",
            "redis.sha1hex(E)",
        ),
    ],
    "S": [
        *PURE["S"],
        *(f"out(cjson.encode(redis.call({words})))" for words in COMMANDS),
        *("for k in pairs(t) do out(k) end", "math.randomseed(N)", "redis.setresp(3)", "string.x = E", "error(E)"),
        *(
            "cjson.encode_number_precision(3)",
            "t = setmetatable(t, {__mode = 'v'})",
            "for k in pairs(_G) do out(k) end",
        ),
    ],
}
RARE = [
    "for n = 1, 1e9 do redis.call('incr', n % 9) end",
    "out(#string.rep('x', 2e5) .. N)",
    "local s = 'x' while true do s = s .. s end",
]
FRAME = """local a, b, c, i, t, seen = 3, 4.5, '6', 2, {5, 6, x = 7}, {}
local function f(x, y) return y or x end
local function out(value) seen[#seen + 1] = tostring(value) end
%s
return table.concat(seen, ' ')"""
BATCH = 100


def _expand(random, grammar, text, depth):
    leaves = {"V": VALUES, "N": NUMBERS, "K": ["'k1'", "'k2'", "'k3'", "'k4'", "'k5'"]}
    choices = leaves | (grammar if depth else {"E": NUMBERS, "S": ["out(a)"]})
    return "".join(
        _expand(random, grammar, random.choice(choices[letter]), max(depth - 1, 0))
        if letter in choices and not text[place + 1 : place + 2].isalpha() and text[place - 1 : place] != "_"
        else letter
        for place, letter in enumerate(text)
    )


def _script(random, grammar, more=()):
    statements = [_expand(random, grammar, text, 3) for text in (*"SSSSS", *more)]
    return (
        FRAME % "\n".join(f"out(select(2, pcall(function(...) {each} end, 8, 9)) or '')" for each in statements)
    ).encode()


def pure_script(random):
    """A script that plain Lua can run too, with the same result. It returns a string."""
    return _script(random, PURE)


def any_script(random):
    """A script that uses whatever might differ between machines. Some are ended."""
    return _script(random, ALL, [random.choice(RARE)] if random.random() < 0.01 else [])


def _limit_memory(spare):
    with open("/proc/self/statm") as statm:
        used = int(statm.read().split()[0]) * resource.getpagesize()
    resource.setrlimit(resource.RLIMIT_AS, (used + spare if spare else -1, -1))


def _run_batch(service, seeds, is_troubled):
    replies = sha256()
    for seed in seeds:
        random = Random(seed)
        script = encode_command([b"EVAL", any_script(random), b"0"])
        context = Context(b"c", 10**15 + 1000 * seed, b"%032d" % seed, seed)
        service.request_budget[0] = 0
        replies.update(service.execute(encode_operation(Pipeline(0, random.choice([2, 3]), script)), context))
        replies.update(service.request_budget)
        if is_troubled and seed % 37 == 0:
            service._interpreter.sandbox(context.state_format)._state = None
    return replies.hexdigest()[:16]


def main(first, count, spare):
    service = RedisService(Limits(work=20_000_000))
    for number, start in enumerate(range(first, first + count, BATCH), 1):
        seeds = range(start, start + BATCH)
        try:
            _limit_memory(spare << 20 if number % 4 == 2 else 0)
            replies = _run_batch(service, seeds, bool(spare))
        except MemoryError:
            _limit_memory(0)
            print("again", file=sys.stderr)
            service.revert()
            replies = _run_batch(service, seeds, bool(spare))
        _limit_memory(0)
        digest = service.checkpoint(number)
        while digest is None:
            digest = service.digest(number)
        service.release(())
        print(start, replies, digest.hex()[:16], flush=True)


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
