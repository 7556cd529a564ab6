"""A Lua lexer, and the source transformations applied before compilation.

While the state has format 2, `translate` makes a script safe. From format 3 on, `lua_bytecode` does.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import lru_cache, partial
from hashlib import sha1
from typing import Final

_TRANSLATED: Final = 256
_KEPT_BYTES_MAX: Final = 64 << 10
"""Limits of the cache of translated scripts: their number, and the size of each."""
_BYTECODE: Final = b"\x1b"
_NAMED_MAX: Final = 3
"""Maximum named parameters before `...`. Lua 5.1 reserves no stack for omitted ones, and overflows its few spare slots
if there are more."""
_FUNCTION: Final = re.compile(rb"\bfunction\b([\w\s.:]*\(?[\w\s,]*)(\.\.\.)?")
ZERO_BYTE: Final = "a zero byte may stand only in a string or a comment"
_REFUSED_ZERO: Final = re.compile(rb"(?<![0-9.eE])\0")
"""Matches a zero byte that Lua rejects. In a number or after a dot, Lua treats it as any expected character:
`1<zero>--1` is a subtraction, not a comment."""
_next_token: Final = re.compile(
    rb"""
    --\[(=*)\[.*?(?:\]\1\]|\Z)                # a long comment
    | --[^\r\n]*
    | \[(=*)\[.*?(?:\]\2\]|\Z)                # a long string
    | \[\s*(?:\d+|"[^"\\\n]*"|'[^'\\\n]*')\s*\] # a constant key
    | \breturn\s+redis\.p?call\s*\(
    | [\[\]()^"']
    """,
    re.DOTALL | re.VERBOSE,
).search
_next_in_string: Final = {
    quote: re.compile(rb"\\\r\n|\\.|[\\\n%b]" % quote, re.DOTALL).search for quote in (b'"', b"'")
}


def replace_tokens(source: bytes, replace: Callable[[bytes], bytes]) -> bytes:
    """Return *source* with each token of interest passed through *replace*.

    These are comments, strings, brackets, parentheses, `^`, whole constant keys, and `return redis.call(`. An
    unterminated string or comment is one token, which Lua rejects later.
    """
    result, place = bytearray(), 0
    while token := _next_token(source, place):
        end = _end_of_string(source, token[0], token.end()) if token[0] in _next_in_string else token.end()
        result += source[place : token.start()]
        result += replace(source[token.start() : end])
        place = end
    return bytes(result) + source[place:]


def _end_of_string(source: bytes, quote: bytes, place: int) -> int:
    """Return the end offset of a quoted string. A single regex would need 100 bytes of memory per byte matched."""
    while found := _next_in_string[quote](source, place):
        if len(found[0]) == 1:
            return found.end() if found[0] == quote else found.start()
        place = found.end()
    return len(source)


def has_misread_zero(source: bytes) -> bool:
    """Whether *source* has a NUL byte that Lua would misparse. A trailing one is harmless."""
    return b"\0" in source and b"\0" in _code_of(source).removesuffix(b"\0")


def without_constant_powers(source: bytes) -> bytes:
    """Rewrite `2^0.5` as `2^"guard power"^0.5`, so that Lua does not constant-fold it with the C library.

    The guard of `^` ignores the inserted string.
    """
    return replace_tokens(source, lambda token: b'^"guard power"^' if token == b"^" else token)


def translate(source: bytes) -> bytes:
    """Put a function call around every computed key of a table: `t[k]` becomes `t[key(k)]`.

    That function refuses tables and functions as keys. Lua puts such a key at a place that depends on its address. So
    the order of `pairs` and the result of `#t` would differ from replica to replica. The function has a name that does
    not occur in the source, so that a script cannot replace it.

    `return redis.call(...)` becomes `return (redis.call(...))`. Otherwise Lua forgets the line before the call, and an
    error could not name it."""
    return _translate_once(source) if len(source) <= _KEPT_BYTES_MAX else _translate(source)


def _translate(source: bytes) -> bytes:
    if source.startswith(_BYTECODE):
        return source.replace(_BYTECODE, b"\\", 1)  # bytecode is unsafe: force a syntax error
    if b"..." in source and _most_named_before_dots(source) > _NAMED_MAX:
        return b'"a function with ... may have at most %d named parameters"' % _NAMED_MAX  # the syntax error quotes it
    if has_misread_zero(source):
        return b'"%b"' % ZERO_BYTE.encode()
    name = b"key"
    while name in source:  # a digest, since a script could list all numbered names
        name = b"key" + sha1(name + source).hexdigest()[:12].encode()
    return b"local " + name + b"=... " + replace_tokens(source, partial(_translate_token, name, []))


_translate_once: Final = lru_cache(_TRANSLATED)(_translate)


def _translate_token(guard: bytes, opened: list[bytes], found: bytes) -> bytes:
    """Return the replacement for one Lua token. *opened* is the stack of closing texts for the open brackets."""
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
    """Return the most named parameters of any vararg function. `function t:f(a, ...)` has two: `self` and `a`."""
    heads = _FUNCTION.findall(_code_of(source))
    return max((head.count(b",") + head.count(b":") for head, dots in heads if dots), default=0)


def _code_of(source: bytes) -> bytes:
    """A source without its strings, comments and brackets. A zero byte stays only where Lua would accept it."""
    code = replace_tokens(source, lambda token: token if token in (b"(", b")", b"^") else b" ")
    return _REFUSED_ZERO.sub(b" ", code)
