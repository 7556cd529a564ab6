"""A Lua lexer, and the source transformations applied before compilation."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final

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
    return b"\0" in source and b"\0" in code_of(source).removesuffix(b"\0")


def without_constant_powers(source: bytes) -> bytes:
    """Rewrite `2^0.5` as `2^"guard power"^0.5`, so that Lua does not constant-fold it with the C library.

    The guard of `^` ignores the inserted string.
    """
    return replace_tokens(source, lambda token: b'^"guard power"^' if token == b"^" else token)


def code_of(source: bytes) -> bytes:
    """A source without its strings, comments and brackets. A zero byte stays only where Lua would accept it."""
    code = replace_tokens(source, lambda token: token if token in (b"(", b")", b"^") else b" ")
    return _REFUSED_ZERO.sub(b" ", code)
