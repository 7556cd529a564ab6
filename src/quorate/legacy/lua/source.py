"""Makes a script safe by rewriting its source. From state format 3 on, `lua_bytecode` guards the bytecode instead."""

from __future__ import annotations

import re
from functools import lru_cache, partial
from hashlib import sha1
from typing import Final

from quorate.redis.engine.scripts.lua_source import ZERO_BYTE, code_of, has_misread_zero, replace_tokens

_TRANSLATED: Final = 256
_KEPT_BYTES_MAX: Final = 64 << 10
"""Limits of the cache of translated scripts: their number, and the size of each."""
_BYTECODE: Final = b"\x1b"
_NAMED_MAX: Final = 3
"""Maximum named parameters before `...`. Lua 5.1 reserves no stack for omitted ones, and overflows its few spare slots
if there are more."""
_FUNCTION: Final = re.compile(rb"\bfunction\b([\w\s.:]*\(?[\w\s,]*)(\.\.\.)?")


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
    heads = _FUNCTION.findall(code_of(source))
    return max((head.count(b",") + head.count(b":") for head, dots in heads if dots), default=0)
