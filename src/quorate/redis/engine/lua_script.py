"""Runs a Lua script: one that a client sent, with the same result at every replica.

Each script has a Lua state of its own, which the file `lua/sandbox.lua` prepares. Only text and numbers pass between
Lua and Python. What a script may use is counted, never timed, so that it ends at the same instruction everywhere.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from functools import cache
from hashlib import sha1
from importlib.resources import files
from typing import Any, Final

from lupa import lua51

from quorate.redis.engine.errors import CommandError
from quorate.redis.engine.free_memory import require_free_memory
from quorate.redis.engine.lua_source import translate

STEPS_MAX: Final = 10_000_000
"""A script may need so many steps. One is an instruction of Lua, of about ten nanoseconds."""
MEMORY_MAX: Final = 64 << 20
"""Bytes of memory that a script may use in all. Nothing is given back before its end."""
_SPARE: Final = 4096
"""More than the binding allocates to start a script, besides the strings."""
_TOO_MUCH_MEMORY: Final = CommandError("ERR the script needs too much memory").reply
_MASK: Final = (1 << 48) - 1
_LONG: Final = 1 << 63

Run = Callable[[int, list[bytes]], bytes]
"""Executes a Redis command of a script, which speaks this version of the protocol. Returns the reply."""
IsAllowed = Callable[[list[bytes]], bool | None]
"""Whether the client may run a command; None: there is no such command."""


class _Full(Exception):
    """The script has used up its memory."""


class LuaScript:
    """One run of one script."""

    def __init__(self, run: Run, is_allowed: IsAllowed) -> None:
        self._run = run
        self._is_allowed = is_allowed
        self._random = _seeded(0)
        self._failure: Exception | None = None
        self.used = 0
        """How many steps it has needed."""
        self._is_full = False
        self._state = _new_state()
        self._globals = self._state.globals()

    def evaluate(self, source: bytes, sha: bytes, keys: list[bytes], arguments: list[bytes], protocol: int) -> bytes:
        """The reply to EVAL."""
        return self._start(source, sha, (keys, arguments), protocol)

    def check(self, source: bytes) -> bytes:
        """The error reply to a source that is no Lua; empty if there is nothing wrong with it."""
        return self._start(source, b"", None, 2)

    def load(self, library: bytes) -> bytes:
        """Load a library of functions. The reply is an array of them: name, description or null, flags. Or it is an
        error."""
        return self._start(library, b"", None, 2, is_library=True)

    def call(self, library: bytes, name: bytes, keys: list[bytes], arguments: list[bytes], protocol: int) -> bytes:
        """The reply to FCALL: what one of the library's functions returns."""
        return self._start(library, name, (keys, arguments), protocol, is_library=True)

    def _start(
        self,
        source: bytes,
        name: bytes,
        given: tuple[list[bytes], list[bytes]] | None,
        protocol: int,
        is_library: bool = False,
    ) -> bytes:
        try:
            source = translate(source)
            require_free_memory(2 * MEMORY_MAX + sum(len(text) for texts in given or () for text in texts))
            self._state.set_max_memory(0)
            main = self._state.execute(_compiled("sandbox"))
            keys, arguments = (None, None) if given is None else map(self._state.table_from, given)
            self._hand_over(source, name, spare=_SPARE)
            reply = main(self._answer, self._module, STEPS_MAX, source, name, keys, arguments, protocol, is_library)
        except (lua51.LuaMemoryError, _Full):
            self.used = STEPS_MAX  # it took as long as so many
            self._is_full = True
        finally:
            self._state = self._globals = None  # the state refers to this object, so nothing else would free it soon
        if self._failure is not None:
            raise self._failure
        return _TOO_MUCH_MEMORY if self._is_full else reply or b""

    def _hand_over(self, *values: object, spare: int = 0) -> None:
        """Let the limit of memory count again, which was lifted while Python worked. Raises _Full if it is reached.

        If the limit refused memory to the binding, the process would hang or end. So the strings that the binding is
        about to pass are made here. Lua keeps equal strings once, and needs no more memory for them later."""
        for value in values:
            if isinstance(value, bytes):
                if len(value) > MEMORY_MAX:
                    raise _Full
                if len(value) > _SPARE:
                    require_free_memory(2 * MEMORY_MAX)
                self._globals[value]
        if self._state.get_memory_used() + spare >= MEMORY_MAX:
            raise _Full
        self._state.set_max_memory(MEMORY_MAX)

    def _module(self, name: bytes) -> object:
        """None: calls are nested too deep. An exception would be an object of Python's that the script could catch."""
        self._state.set_max_memory(0)
        try:
            return self._state.execute(_compiled(name.decode()))
        except lua51.LuaError:
            return None
        finally:
            self._state.set_max_memory(MEMORY_MAX)

    def _answer(self, question: bytes, *values: Any) -> object:
        """What the sandbox asks. An exception ends the script, and is raised again when that has ended."""
        self._state.set_max_memory(0)
        try:
            answer = _ANSWERS[question](self, *values)
            if isinstance(answer, bytes):
                self._hand_over(answer)
            elif not self._is_full:
                self._state.set_max_memory(MEMORY_MAX)
        except _Full:
            self._is_full = True
            raise
        except Exception as error:
            self._failure = error.with_traceback(None)
            raise
        return answer

    def _call(self, protocol: float, *words: bytes) -> bytes:
        return self._run(int(protocol), list(words))

    def _allowed(self, *words: bytes) -> int:
        is_allowed = self._is_allowed(list(words))
        return 0 if is_allowed is None else 1 if is_allowed else 2

    def _note_steps(self, used: float) -> None:
        self.used = int(used)

    def _draw(self) -> int:
        self._random = self._random * 0x5DEECE66D + 0xB & _MASK
        return self._random >> 17

    def _seed(self, seed: float) -> None:
        self._random = _seeded(int(seed))


_ANSWERS: Final[dict[bytes, Callable[..., object]]] = {
    b"call": LuaScript._call,
    b"allowed": LuaScript._allowed,
    b"used": LuaScript._note_steps,
    b"random": LuaScript._draw,
    b"seed": LuaScript._seed,
    b"translate": lambda _, source: translate(source),
    b"sha1": lambda _, text: sha1(text).hexdigest().encode(),
    b"bit": lambda _, name, *numbers: _operate(name, [_to_32_bits(number) for number in numbers]),
    b"pack": lambda _, *values: _pack(*values),
    b"unpack": lambda _, *values: _unpack(*values),
}


def _new_state() -> Any:
    return lua51.LuaRuntime(
        encoding=None,
        register_eval=False,
        register_builtins=False,
        attribute_filter=_refuse,
        max_memory=MEMORY_MAX,
    )


@cache
def _compiled(name: str) -> bytes:
    """A file of the folder `lua`, as bytecode: each script needs it, and this loads three times as fast."""
    source = (files("quorate.redis.engine") / "lua" / f"{name}.lua").read_bytes()
    compiled: bytes = _new_state().execute(b"return string.dump(assert(loadstring(..., '=sandbox')))", source)
    return compiled


def _refuse(owner: object, name: object, is_setting: bool) -> object:
    """Scripts never get an object of Python's. If one did, it could do nothing with it."""
    raise AttributeError("scripts have no access to this")


def _seeded(seed: int) -> int:
    """The state of the generator that redis-server uses, `lrand48`."""
    return (seed & 0xFFFFFFFF) << 16 | 0x330E


def _to_32_bits(number: float) -> int:
    """The nearest integer, modulo 2**32, signed."""
    return _signed(round(number)) if abs(number) < 2**63 else 0


def _signed(number: int) -> int:
    return (number + (1 << 31) & 0xFFFFFFFF) - (1 << 31)


def _operate(name: bytes, numbers: list[int]) -> object:
    """An operation of the module `bit`."""
    first, second = numbers[0], numbers[1] if len(numbers) > 1 else 0
    bits, shift = first & 0xFFFFFFFF, second & 31
    match name:
        case b"tobit":
            return first
        case b"bnot":
            return _signed(~first)
        case b"bswap":
            return _signed(int.from_bytes(bits.to_bytes(4, "little"), "big"))
        case b"lshift":
            return _signed(bits << shift)
        case b"rshift":
            return _signed(bits >> shift)
        case b"arshift":
            return _signed(first >> shift)
        case b"rol":
            return _signed(bits << shift | bits >> (32 - shift))
        case b"ror":
            return _signed(bits >> shift | bits << (32 - shift))
        case b"tohex":
            digits = second if len(numbers) > 1 else 8
            text = f"{bits:08x}"[-min(abs(digits), 8) :] if digits else ""
            return (text.upper() if digits < 0 else text).encode()
    result = first
    for number in numbers[1:]:
        result = result & number if name == b"band" else result | number if name == b"bor" else result ^ number
    return _signed(result)


_FLOATS: Final = {b"f": "f", b"d": "d"}


def _pack(option: bytes, size: float, is_big: bool, value: float) -> bytes:
    """A number as bytes, for the modules `struct` and `cmsgpack`."""
    if option in _FLOATS:
        try:
            return struct.pack((">" if is_big else "<") + _FLOATS[option], value)
        except OverflowError:
            return struct.pack((">" if is_big else "<") + _FLOATS[option], float("inf") if value > 0 else float("-inf"))
    number = int(value) if abs(value) < 2 * _LONG else -_LONG
    return (number & (1 << 8 * int(size)) - 1).to_bytes(int(size), "big" if is_big else "little")


def _unpack(option: bytes, size: float, is_big: bool, data: bytes) -> float:
    if option in _FLOATS:
        number: float = struct.unpack((">" if is_big else "<") + _FLOATS[option], data)[0]
        return number
    is_signed = option in (b"b", b"h", b"i", b"l")
    return float(int.from_bytes(data, "big" if is_big else "little", signed=is_signed))
