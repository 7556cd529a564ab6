"""Compiles scripts and caches their bytecode. A cache hit is charged the same as a miss."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import cache
from importlib.resources import files
from typing import Any, Final, NamedTuple

from lupa import lua51

from quorate.redis.engine.scripts.free_memory import require_free_memory
from quorate.redis.engine.scripts.lua_bytecode import Unsafe, guarded
from quorate.redis.engine.scripts.lua_prices import FORMAT_3, Prices
from quorate.redis.engine.scripts.lua_source import ZERO_BYTE, has_misread_zero, without_constant_powers

_KEPT_BYTES_MAX: Final = 32 << 20
_AROUND_A_RESULT: Final = 300

_JUMPING: Final = (b"and", b"or", b"break", b"elseif")
"""Keywords whose compilation time is quadratic in their number within one statement."""
_DUMP: Final = b"local chunk, problem = loadstring(...) return chunk and string.dump(chunk) or '', problem or ''"


class Compiled(NamedTuple):
    """The result of compiling a script."""

    bytecode: bytes
    """The bytecode with guards inserted, or empty if compilation failed."""
    problem: bytes
    work: int


def new_state(memory_max: int | None = None) -> Any:
    """Create a Lua state that can reach Python only through the functions passed to it."""
    return lua51.LuaRuntime(
        encoding=None,
        register_eval=False,
        register_builtins=False,
        attribute_filter=_refuse,
        unpack_returned_tuples=True,
        max_memory=memory_max,
    )


def _refuse(owner: object, name: object, is_setting: bool) -> object:
    raise AttributeError("scripts have no access to this")


def _dump(source: bytes, name: bytes) -> tuple[bytes, bytes]:
    """Compile *source* to (bytecode, error message). A fresh Lua state makes the nesting limit deterministic."""
    require_free_memory((1 << 20) + 16 * len(source))
    bytecode, problem = new_state().execute(_DUMP, source, name)
    if problem == b"not enough memory":  # `loadstring` has no status code. A syntax error begins with its position
        raise MemoryError("a script cannot be compiled")
    return bytecode, problem


def _as_released(source: bytes) -> bytes:
    """Rewrite the sandbox's Lua source to the form released with state formats 2 and 3.

    Those formats count the sandbox's own instructions, so an extra lookup would change where a script is stopped.
    `PRICE.name` is inlined, and `SINCE_4 and new or old` becomes `old`. `new` must contain no `or`.
    """
    source = re.sub(rb"SINCE_4 and .*? or ", b"", source)
    return re.sub(rb"PRICE\.(\w+)", lambda found: b"%r" % getattr(FORMAT_3, found[1].decode()), source)


@cache
def own_file(name: str, pays_for_strings: bool, prices: Prices = FORMAT_3) -> bytes:
    """Return the bytecode of a bundled file from the `lua` folder."""
    bytecode = compile_own((files("quorate.redis.engine") / "lua" / f"{name}.lua").read_bytes(), prices)
    return guarded(bytecode, is_trusted=True) if pays_for_strings else bytecode


def compile_own(source: bytes, prices: Prices = FORMAT_3) -> bytes:
    """Return the bytecode of a part of the sandbox."""
    bytecode, problem = _dump(_as_released(source) if prices == FORMAT_3 else source, b"=sandbox")
    assert bytecode, problem
    return bytecode


def compile_script(source: bytes, name: bytes, prices: Prices, spend: Callable[[int], None]) -> Compiled:
    """Compile a client's script, which error messages call *name*. *spend* is charged before each phase."""
    is_lexed = b"^" in source or b"\0" in source
    work = prices.compilation + len(name) + len(source) * (prices.lexed_byte if is_lexed else prices.source_byte)
    work += 2 * sum(map(source.count, _JUMPING)) ** 2
    spend(work)
    if source.startswith(b"\x1b"):
        source = b"\\" + source[1:]  # force a syntax error, because raw bytecode could escape the sandbox
    bytecode, problem = _dump(source, name)
    if bytecode and b"^" in source:
        bytecode, problem = _dump(without_constant_powers(source), name)
    guarding = prices.bytecode_byte * len(bytecode)
    spend(guarding)
    try:
        if bytecode and has_misread_zero(source):
            raise Unsafe(ZERO_BYTE)
        return Compiled(bytecode and guarded(bytecode, padding=prices.padding), problem, work + guarding)
    except Unsafe as error:
        return Compiled(b"", str(error).encode(), work + guarding)


class CompiledScripts:
    """A size-limited cache of compiled scripts, keyed by source digest."""

    def __init__(self) -> None:
        self._kept: dict[bytes, Compiled] = {}
        self._bytes = 0
        self.get = self._kept.get

    def keep(self, digest: bytes, compiled: Compiled) -> None:
        """Add a script, evicting the oldest ones if the cache is full."""
        self._kept[digest] = compiled
        self._bytes += _size_of(compiled)
        while self._bytes > _KEPT_BYTES_MAX:
            self._bytes -= _size_of(self._kept.pop(next(iter(self._kept))))


def _size_of(compiled: Compiled) -> int:
    return len(compiled.bytecode) + len(compiled.problem) + _AROUND_A_RESULT
