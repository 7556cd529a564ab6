"""Runs clients' Lua scripts deterministically.

Scripts share a Lua state, which `lua/sandbox.lua` prepares and which they cannot modify. Its garbage collector is
stopped, since it would change the order of `pairs`. The state is replaced when it holds too much garbage.

Resources are metered, never timed. A script's work is independent of earlier scripts, but its memory use is not,
because Lua interns strings. The memory limit is therefore enforced only in a fresh state. A script that reaches half
the limit in the shared state is rolled back and rerun in a fresh one.
"""

from __future__ import annotations

from collections.abc import Callable
from hashlib import sha1
from typing import Any, Final, Protocol

from lupa import lua51

from quorate.redis.engine import portable_math
from quorate.redis.engine.errors import CommandError
from quorate.redis.engine.limits import SCRIPT_MEMORY
from quorate.redis.engine.scripts.free_memory import require_free_memory
from quorate.redis.engine.scripts.lua_compiler import CompiledScripts, compile_script, new_state, own_file
from quorate.redis.engine.scripts.lua_numbers import Random, operate, pack, unpack
from quorate.redis.engine.scripts.lua_prices import FORMAT_3, Prices
from quorate.redis.engine.work import OutOfMemory, OutOfWork, Work

_GARBAGE_MAX: Final = 8 << 20
_LONG: Final = 64 << 10
"""String length above which free memory is checked first, as the Lua binding cannot survive a failed allocation."""
_START: Final = 20_000
_AN_ARGUMENT: Final = 200
_A_BYTE: Final = 4
"""Costs of starting a script: fixed, per argument and per byte."""
_LISTED_MAX: Final = 32
_HASHED_BYTES: Final = 32
_EARLY: Final = 64
_A_COMPARISON: Final = 8
"""The work of comparing two strings that differ in their first `_EARLY` bytes."""
_SERIES: Final = {b"acos": 2, b"asin": 2, b"atan2": 2, b"tan": 2, b"power": 3}
"""Number of power series charged for each `portable_math` function. The default is 1."""
_MODULES: Final = ("bit", "cjson", "cmsgpack", "library", "patterns", "struct")
_OUT_OF_WORK, _OUT_OF_MEMORY = 1, 2
"""Status codes with which the sandbox aborts a script."""


class ScriptContext(Protocol):
    """The host operations available to a script."""

    work: Work

    def execute(self, protocol: int, words: list[bytes]) -> bytes:
        """Execute a command for the script, and return its reply in RESP version *protocol*."""

    def is_allowed(self, words: list[bytes]) -> bool | None:
        """Whether the client may run a command, or None if the command is unknown."""

    def seed(self) -> int:
        """A random number that all replicas agree on."""


class _Host:
    """The Python callbacks of the sandbox.

    Only strings and numbers cross into Lua. An exception aborts the script, and is raised again afterwards.
    """

    def __init__(self, prices: Prices) -> None:
        self._prices = prices
        self.context: Any = None
        self.failure: BaseException | None = None
        self.random: Random | None = None

    def command(self, left: int, protocol: int, *words: Any) -> tuple[bytes, int] | None:
        """Execute a command. Return its reply and the remaining work budget. Long commands arrive as a Lua table."""
        try:
            work = self.context.work
            listed = [*words] if len(words) > 1 else _listed(words)
            work.left = left
            if len(listed) > _LISTED_MAX:
                work.left -= self._prices.listed_word * (len(listed) - _LISTED_MAX)
            reply = self.context.execute(protocol, listed)
            if len(reply) > _LONG:
                require_free_memory(2 * SCRIPT_MEMORY)
            return reply, work.left
        except BaseException as error:  # noqa: BLE001 - raised again by `Sandbox.run`
            self.failure = error
            return None

    def answer(self, left: int, question: bytes, *values: Any) -> tuple[object, int] | None:
        """Run the callback that *question* names. Return its result and the remaining work budget."""
        try:
            work = self.context.work
            work.left = left
            return _ANSWERS[question](self, *values), work.left
        except BaseException as error:  # noqa: BLE001 - as above
            self.failure = error
            return None

    def _allowed(self, *words: Any) -> int:
        is_allowed = self.context.is_allowed(_listed(words))
        return 0 if is_allowed is None else 1 if is_allowed else 2

    def _compile(self, source: bytes, name: bytes) -> bytes:
        """Compile *source*. Return bytecode, which starts with ESC, or else a space and the error message."""
        compiled = compile_script(source, name, self._prices, self.context.work.spend)
        return compiled.bytecode or b" " + compiled.problem

    def _compute(self, name: bytes, *texts: bytes) -> object:
        numbers = [*map(float, texts)]
        if _needs_series(name, numbers):
            self.context.work.spend(self._prices.math_series * _SERIES.get(name, 1))
        return getattr(portable_math, name.decode())(*numbers)

    def _draw(self) -> int:
        self.random = self.random or Random(self.context.seed())
        return self.random.draw()

    def _seed(self, seed: float) -> None:
        self.random = Random(int(seed))


def _needs_series(name: bytes, numbers: list[float]) -> bool:
    if name == b"power":
        return not portable_math.is_small_integer(numbers[1])
    return name != b"atan" or abs(numbers[0]) < 1e30  # beyond that, its series ends at once


def _listed(words: tuple[Any, ...]) -> list[bytes]:
    return list(words if type(words[0]) is bytes else words[0].values())


def _unpack(option: bytes, size: float, is_big: bool, data: bytes) -> float | None:
    return unpack(option, size, is_big, data) if len(data) == size else None


_ANSWERS: Final[dict[bytes, Callable[..., object]]] = {
    b"allowed": _Host._allowed,
    b"compile": _Host._compile,
    b"random": _Host._draw,
    b"seed": _Host._seed,
    b"free memory": lambda _: require_free_memory(2 * SCRIPT_MEMORY),
    b"sha1": lambda _, text: sha1(text).hexdigest().encode(),
    b"bit": lambda _, name, *numbers: operate(name, numbers),
    b"pack": lambda _, *values: pack(*values),
    b"unpack": lambda _, *values: _unpack(*values),
    b"math": _Host._compute,
}


def _work_of_equal_hashes(texts: set[bytes], prices: Prices) -> int:
    """Return the cost of hash collisions when Lua interns these strings. Lua hashes at most 32 bytes, and compares a
    string with all earlier ones of that hash: briefly if they differ early, else perhaps in full. Strings that a script
    creates are charged separately by `guard made` (lua/guards.lua)."""
    by_hash: dict[tuple[int, bytes], list[bytes]] = {}
    for text in texts:
        if (step := len(text) // _HASHED_BYTES + 1) > 1:
            by_hash.setdefault((len(text), text[: step - 2 : -step]), []).append(text)
    work = 0
    for (size, _), alike in by_hash.items():
        if len(alike) > 1:
            differ_early = len({text[:_EARLY] for text in alike}) == len(alike)
            work += (
                len(alike) ** 2 // 2 * (_A_COMPARISON + (0 if differ_early else size // prices.compared_bytes_per_unit))
            )
    return work


class Sandbox:
    """Runs the scripts of one service, one at a time."""

    def __init__(self, prices: Prices) -> None:
        self.prices = prices
        self._host = _Host(prices)
        self._compiled = CompiledScripts()
        self._state: Any = None
        self._main: Any = None
        self._loaded: set[bytes] = set()
        """Digests of the scripts loaded into the current Lua state."""

    def compile(self, source: bytes, digest: bytes, is_library: bool, work: Work) -> tuple[bytes, bytes]:
        """Compile a script to (bytecode, error reply), one of them empty. A script is charged once per operation."""
        compiled = self._compiled.get(digest)
        is_paid = digest in work.paid_for
        if compiled is None:
            name = b"@user_function" if is_library else b"@user_script"
            compiled = compile_script(source, name, self.prices, (lambda _: None) if is_paid else work.spend)
            self._compiled.keep(digest, compiled)
        elif not is_paid:
            work.spend(compiled.work)
        work.paid_for.add(digest)
        if compiled.bytecode:
            return compiled.bytecode, b""
        what = b"function" if is_library else b"script (new function)"
        return b"", CommandError(b"ERR Error compiling %b: %b" % (what, compiled.problem)).reply

    def run(
        self,
        context: ScriptContext,
        script: tuple[bytes, bytes, bytes | None],
        given: tuple[list[bytes], list[bytes]] | None,
        protocol: int,
        is_alone: bool,
    ) -> bytes:
        """Run a script and return its reply. Raises OutOfWork and OutOfMemory.

        *script* is the digest, the bytecode and, for a library, the function name. *given* is the keys and arguments;
        if it is None, the library is only loaded and the reply lists its functions. *is_alone* selects a fresh Lua
        state and the full memory limit.
        """
        host, work, (digest, bytecode, function) = self._host, context.work, script
        keys, arguments = given or ((), ())
        size = sum(map(len, keys)) + sum(map(len, arguments))
        work.spend(_START + _AN_ARGUMENT * (len(keys) + len(arguments)) + _A_BYTE * size)
        if len(keys) + len(arguments) > _LISTED_MAX:
            work.spend(_work_of_equal_hashes({*keys, *arguments}, self.prices))
        if is_alone or self._state is None:
            self._reset()
        if size + len(bytecode) > _LONG:
            require_free_memory(2 * SCRIPT_MEMORY + size)
        host.context, memory, garbage = context, SCRIPT_MEMORY // (1 if is_alone else 2), _GARBAGE_MAX + 1
        try:
            words = () if given is None else self._words(*given)
            new = None if digest in self._loaded else bytecode
            reply, work.left, garbage = self._main(digest, new, function, protocol, work.left, memory, *words)
            self._loaded.add(digest)
            if host.failure is not None:
                garbage = _GARBAGE_MAX + 1
                raise host.failure
            if type(reply) is int:
                raise OutOfWork if reply == _OUT_OF_WORK else OutOfMemory
            return reply if type(reply) is bytes else b"".join(reply.values())
        except lua51.LuaMemoryError as error:  # a script's own errors never get here
            raise MemoryError("a script cannot be run") from error
        finally:
            host.context = host.failure = host.random = None
            if garbage > _GARBAGE_MAX:
                self._state = self._main = None

    def _words(self, keys: list[bytes], arguments: list[bytes]) -> tuple[object, ...]:
        if len(keys) + len(arguments) <= _LISTED_MAX:  # quicker than two tables
            return len(keys), *keys, *arguments
        return self._state.table_from(keys), self._state.table_from(arguments)

    def _reset(self) -> None:
        self._state = self._main = None
        self._loaded.clear()
        require_free_memory(2 * SCRIPT_MEMORY)
        state = new_state()
        if self.prices != FORMAT_3:  # format 3 has its prices inlined in the bytecode
            numbers = {
                name.encode(): price for name, price in self.prices._asdict().items() if type(price) is not tuple
            }
            state.globals()[b"PRICE"], state.globals()[b"SINCE_4"] = state.table_from(numbers), True
        parts = state.table_from([own_file(name, False, self.prices) for name in self.prices.parts])
        modules = state.table_from({name.encode(): own_file(name, True, self.prices) for name in _MODULES})
        sandbox = own_file("sandbox", False, self.prices)
        self._main = state.execute(sandbox, self._host.command, self._host.answer, parts, modules)
        self._state = state
