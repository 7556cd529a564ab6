"""Runs a Lua script as replicas do while the state has format 2. `lua_script` does it from format 3 on.

Each script has a Lua state of its own, which `sandbox.lua` prepares. A script ends after a number of
instructions, and keeps what it has changed until then. So one instruction more or less in that file, or in the modules
that it loads, changes results, and older replicas could no longer take part.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from hashlib import sha1
from importlib.resources import files
from typing import Any, Final

from lupa import lua51

from quorate.legacy.lua.source import translate
from quorate.redis.engine.errors import CommandError
from quorate.redis.engine.scripts.free_memory import require_free_memory
from quorate.redis.engine.scripts.lua_compiler import compile_own, new_state, own_file
from quorate.redis.engine.scripts.lua_numbers import Random, operate, pack, unpack

STEPS_MAX: Final = 10_000_000
"""A script may need so many steps. One is an instruction of Lua, of about ten nanoseconds."""
MEMORY_MAX: Final = 64 << 20
"""Bytes of memory that a script may use in all. Nothing is given back before its end."""
_SPARE: Final = 4096
"""More than the binding allocates to start a script, besides the strings."""
_TOO_MUCH_MEMORY: Final = CommandError("ERR the script needs too much memory").reply

Run = Callable[[int, list[bytes]], bytes]
"""Executes a Redis command of a script, which speaks this version of the protocol. Returns the reply."""
IsAllowed = Callable[[list[bytes]], bool | None]
"""Whether the client may run a command; None: there is no such command."""


@cache
def _sandbox() -> bytes:
    return compile_own((files("quorate.legacy.lua") / "sandbox.lua").read_bytes())


class _Full(Exception):
    """The script has used up its memory."""


class OldLuaScript:
    """One run of one script."""

    def __init__(self, run: Run, is_allowed: IsAllowed) -> None:
        self._run = run
        self._is_allowed = is_allowed
        self._random = Random(0)
        self._failure: Exception | None = None
        self.used = 0
        """How many steps it has needed."""
        self._is_full = False
        self._state = new_state(MEMORY_MAX)
        self._look_at: Any = None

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
            main = self._state.execute(_sandbox())
            keys, arguments = (None, None) if given is None else map(self._state.table_from, given)
            self._hand_over(source, name, spare=_SPARE)
            reply = main(self._answer, self._module, STEPS_MAX, source, name, keys, arguments, protocol, is_library)
        except (lua51.LuaMemoryError, _Full):
            self.used = STEPS_MAX  # it took as long as so many
            self._is_full = True
        finally:
            self._state = self._look_at = None  # the state refers to this object, so nothing else would free it soon
        if self._failure is not None:
            raise self._failure
        return _TOO_MUCH_MEMORY if self._is_full else reply or b""

    def _hand_over(self, *values: object, spare: int = 0) -> None:
        """Let the limit of memory count again, which was lifted while Python worked. Raises _Full if it is reached.

        If the limit refused memory to the binding, the process would hang or end. So near the limit the strings that
        the binding is about to pass are made here. Lua keeps equal strings once, and needs no more memory for them
        later. Far from it, not a byte may be allocated: where a script ends depends on how its memory grows."""
        texts = [value for value in values if isinstance(value, bytes)]
        size = sum(map(len, texts))
        if size > MEMORY_MAX:
            raise _Full
        if size > _SPARE:
            require_free_memory(2 * MEMORY_MAX)
        if 3 * self._state.get_memory_used() // 2 + size + _SPARE >= MEMORY_MAX:  # the table of strings may double
            self._look_at = self._look_at or self._state.globals()[b"rawequal"]
            self._look_at(0, *texts)
        if self._state.get_memory_used() + spare >= MEMORY_MAX:
            raise _Full
        self._state.set_max_memory(MEMORY_MAX)

    def _module(self, name: bytes) -> object:
        """None: calls are nested too deep. An exception would be an object of Python's that the script could catch."""
        self._state.set_max_memory(0)
        try:
            return self._state.execute(own_file(name.decode(), False))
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
        return self._random.draw()

    def _seed(self, seed: float) -> None:
        self._random = Random(int(seed))


_ANSWERS: Final[dict[bytes, Callable[..., object]]] = {
    b"call": OldLuaScript._call,
    b"allowed": OldLuaScript._allowed,
    b"used": OldLuaScript._note_steps,
    b"random": OldLuaScript._draw,
    b"seed": OldLuaScript._seed,
    b"translate": lambda _, source: translate(source),
    b"sha1": lambda _, text: sha1(text).hexdigest().encode(),
    b"bit": lambda _, name, *numbers: operate(name, numbers),
    b"pack": lambda _, *values: pack(*values),
    b"unpack": lambda _, *values: unpack(*values),
}
