"""Rewrites the source of a script before Lua reads it, so that it runs safely and alike at every replica."""

from __future__ import annotations

import re
from functools import lru_cache, partial
from hashlib import sha1
from typing import Final

_TRANSLATED: Final = 256
"""So many translated scripts are kept."""
_BYTECODE: Final = b"\x1b"
_NAMED_MAX: Final = 3
"""How many named parameters may stand before `...`. Lua 5.1 reserves no room for those that a caller leaves out, and
writes beyond its stack if there are more than its few spare places."""
_FUNCTION: Final = re.compile(rb"\bfunction\b([\w\s.:]*\(?[\w\s,]*)(\.\.\.)?")
_TOKEN: Final = re.compile(
    rb"""
    --\[(=*)\[.*?(?:\]\1\]|\Z)                # a long comment
    | --[^\r\n]*
    | \[(=*)\[.*?(?:\]\2\]|\Z)                # a long string
    | "(?:\\\r\n|\\.|[^"\\\n])*"? | '(?:\\\r\n|\\.|[^'\\\n])*'?
    | \[\s*(?:\d+|"[^"\\\n]*"|'[^'\\\n]*')\s*\] # a constant key
    | \breturn\s+redis\.p?call\s*\(
    | [\[\]()]
    """,
    re.DOTALL | re.VERBOSE,
)
"""The parts of a script that `translate` has to know. An unclosed string also counts as one token, so that its
end is searched for only once. Lua refuses it later."""


@lru_cache(_TRANSLATED)
def translate(source: bytes) -> bytes:
    """Put a function call around every computed key of a table: `t[k]` becomes `t[key(k)]`.

    That function refuses tables and functions as keys. Lua puts such a key at a place that depends on its address. So
    the order of `pairs` and the result of `#t` would differ from replica to replica. The function has a name that does
    not occur in the source, so that a script cannot replace it.

    `return redis.call(...)` becomes `return (redis.call(...))`. Otherwise Lua forgets the line before the call, and an
    error could not name it."""
    if source.startswith(_BYTECODE):
        return source.replace(_BYTECODE, b"\\", 1)  # no bytecode: it could do anything. This is a syntax error
    if b"..." in source and _most_named_before_dots(source) > _NAMED_MAX:
        return b'"a function with ... may have at most %d named parameters"' % _NAMED_MAX  # the syntax error quotes it
    name = b"key"
    while name in source:  # a digest, since a script could list all numbered names
        name = b"key" + sha1(name + source).hexdigest()[:12].encode()
    return b"local " + name + b"=... " + _TOKEN.sub(partial(_translate_token, name, []), source)


def _translate_token(guard: bytes, opened: list[bytes], token: re.Match[bytes]) -> bytes:
    """What takes the place of one token. *opened* says what each open bracket or parenthesis has to end with."""
    found = token[0]
    match found:
        case b"[":
            opened.append(b")]")
            return b"[" + guard + b"("
        case b"(":
            opened.append(b")")
        case b")" | b"]" if opened:
            end = opened.pop()
            # `t[nil) or (t]` would get past the guard. It has to stay a syntax error, and `]` inside `(` is one.
            return end if end.endswith(found) else b"]"
    if found.startswith(b"return"):
        opened.append(b"))")
        return found.replace(b"redis", b"(redis", 1)
    return found


def _most_named_before_dots(source: bytes) -> int:
    """The most named parameters of a function that takes `...`. `function t:f(a, ...)` has two: `self` and `a`."""
    code = _TOKEN.sub(lambda token: token[0] if token[0] in (b"(", b")") else b" ", source)
    return max((head.count(b",") + head.count(b":") for head, dots in _FUNCTION.findall(code) if dots), default=0)
