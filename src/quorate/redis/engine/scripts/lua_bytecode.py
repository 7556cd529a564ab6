"""Inserts guards into Lua bytecode, where no trick in a script's source can bypass them.

A guard is a function of the sandbox (`lua/guards.lua`) that is called before an instruction, with its operands:

- before a key is set, since tables and functions as keys would be ordered by their addresses;
- before whatever takes longer with long strings or many values, to charge for that;
- in place of `^`, whose last digit depends on the C library.

Guards are global variables whose names no script can write. The format is that of Lua 5.1's `string.dump`.
"""

from __future__ import annotations

import struct
from array import array
from collections.abc import Callable, Iterator
from enum import IntEnum
from typing import Final


class Op(IntEnum):
    """The Lua 5.1 opcodes that the rewriter uses."""

    MOVE, LOADK, GETGLOBAL, GETTABLE, SETTABLE, NEWTABLE = 0, 1, 5, 6, 9, 10
    ADD, SUB, MUL, DIV, MOD, POW, UNM = range(12, 19)
    CONCAT, JMP, LT, LE, CALL, TAILCALL = 21, 22, 24, 25, 28, 29
    FORLOOP, FORPREP, TFORLOOP, SETLIST, CLOSURE, VARARG = 31, 32, 33, 34, 36, 37


Padding = tuple[tuple[int, int], ...]
"""(opcode, count) pairs: the number of no-ops to insert before each slow Lua instruction.

Lua counts all instructions alike, and no-ops raise an instruction's charge much more cheaply than a guard call.
"""

_JUMPS: Final = frozenset({Op.JMP, Op.FORLOOP, Op.FORPREP})
_HEADER_BYTES: Final = 12
_INT: Final = struct.Struct("=i")
_SIZE: Final = struct.Struct("N")
_BOOLEAN, _NUMBER, _STRING = 1, 3, 4
_CONSTANT: Final = 256
"""Operands from this value up refer to constants instead of registers."""
_REGISTERS_MAX: Final = 250
_WIDE_MAX: Final = (1 << 18) - 1
_NO_JUMP: Final = _WIDE_MAX >> 1
_JOINED_MAX: Final = 4
"""Maximum number of operands of a Lua concatenation (`..`) for which the faster `join` guard is used."""
_NAMED_MAX: Final = 3
"""Maximum number of named parameters before `...`.

Lua 5.1 reserves no stack for omitted arguments, and overruns its stack if they exceed its few spare slots.
"""


class Unsafe(Exception):
    """The bytecode cannot be instrumented with guards."""


def guarded(bytecode: bytes, is_trusted: bool = False, padding: Padding = ()) -> bytes:
    """Return *bytecode* with guards inserted. Trusted (built-in) code is guarded only at `..`. Raises Unsafe."""
    copier = _Copier(bytecode, _TRUSTED if is_trusted else _GUARDS, dict(padding))
    return copier.take(_HEADER_BYTES) + copier.function(is_main=True)


def _instruction(op: int, a: int, b: int = 0, c: int = 0) -> int:
    return op | a << 6 | c << 14 | b << 23


def _wide(op: int, a: int, operand: int) -> int:
    if not 0 <= operand <= _WIDE_MAX:
        raise Unsafe("control structure too long")
    return op | a << 6 | operand << 14


class _Function:
    """A Lua function being rewritten. Each public method returns the instructions that replace *word*."""

    def __init__(self, registers: int, constants: list[bytes], is_main: bool) -> None:
        self.constants = constants
        """The constants in their bytecode encoding."""
        self.registers = registers
        self._free = registers
        """The first register that the function itself never uses."""
        self._is_main = is_main
        self._names: dict[bytes, int] = {}
        self._raising: set[int] = set()
        """Registers that hold `error`, or a field named `call` or `pcall`, and have not been called yet."""

    def _call(self, guard: bytes, operands: list[int], at: int | None = None, results: int = 0) -> Iterator[int]:
        at = self._free if at is None else at
        yield self._load(guard, at, len(operands))
        for register, operand in enumerate(operands, at + 1):
            is_constant = operand >= _CONSTANT
            yield _wide(Op.LOADK, register, operand - _CONSTANT) if is_constant else _instruction(0, register, operand)
        yield _instruction(Op.CALL, at, len(operands) + 1, results + 1)

    def _load(self, guard: bytes, at: int, operands: int) -> int:
        self.registers = max(self.registers, at + 1 + operands)
        if self.registers > _REGISTERS_MAX:
            raise Unsafe("function or expression too complex")
        if guard not in self._names:
            self._names[guard] = len(self.constants)
            self.constants.append(_text_constant(b"guard " + guard))
        return _wide(Op.GETGLOBAL, at, self._names[guard])

    def _is_number(self, operand: int) -> bool:
        return operand >= _CONSTANT and self.constants[operand - _CONSTANT][0] == _NUMBER

    def key(self, word: int, a: int, b: int, c: int) -> list[int]:
        """Guard the key in `t[k] = v`, unless it is a constant."""
        return [word] if b >= _CONSTANT else [*self._call(b"key", [b]), word]

    def arithmetic(self, word: int, a: int, b: int, c: int) -> list[int]:
        """Guard arithmetic operands, which Lua may convert from strings."""
        operands = [b] if word & 63 == Op.UNM else [each for each in (b, c) if not self._is_number(each)]
        return [*self._call(b"numbers", operands), word]

    def loop(self, word: int, a: int, b: int, c: int) -> list[int]:
        """Guard the bounds and step of a numeric `for`, which Lua may convert from strings."""
        return [*self._call(b"numbers", [a, a + 1]), *self._call(b"numbers", [a + 2]), word]

    def comparison(self, word: int, a: int, b: int, c: int) -> list[int]:
        """Guard `a < b` and `a <= b`, unless an operand is a numeric constant."""
        return [word] if self._is_number(b) or self._is_number(c) else [*self._call(b"compare", [b, c]), word]

    def concatenation(self, word: int, a: int, b: int, c: int) -> list[int]:
        """Guard `..`. Its operands are in the highest live registers, so the guard uses those above them."""
        operands = list(range(b, c + 1))
        return [*self._call(b"join" if len(operands) <= _JOINED_MAX else b"join many", operands, c + 1), word]

    def new_string(self, word: int, a: int, b: int, c: int) -> list[int]:
        """Guard `..` in a client's script, and also charge for hash collisions when its result is interned."""
        return [*self.concatenation(word, a, b, c), *self._call(b"made", [a])]

    def power(self, word: int, a: int, b: int, c: int) -> list[int]:
        """Replace `a ^ b` with a call to the portable implementation."""
        return [*self._call(b"power", [b, c], results=1), _instruction(Op.MOVE, a, self._free)]

    def varargs(self, word: int, a: int, b: int, c: int) -> list[int]:
        """Insert a guard that charges for Lua's `...` when it expands to all its values (*b* is 0)."""
        if b:
            return [word]
        count = _instruction(Op.VARARG, self._free + 1), _instruction(Op.CALL, self._free, 0, 1)
        return [self._load(b"values", self._free, 1), *count, word]

    def field(self, word: int, a: int, b: int, c: int) -> list[int]:
        """Note if register *a* is loaded with `t.call` or `t.pcall`, so that `call` avoids a tail call to it."""
        if c >= _CONSTANT and self.constants[c - _CONSTANT] in _COMMAND_NAMES:
            self._raising.add(a)
        return [word]

    def variable(self, word: int, a: int, b: int, c: int) -> list[int]:
        """Note if register *a* is loaded with the global `error`, so that `call` avoids a tail call to it."""
        if self.constants[word >> 14] == _ERROR:
            self._raising.add(a)
        return [word]

    def call(self, word: int, a: int, b: int, c: int) -> list[int]:
        """Turn tail calls such as `return redis.call(...)` and `return error(...)` into ordinary calls.

        A tail call would lose the line number that error messages need.
        """
        keeps_line = word & 63 == Op.TAILCALL and (self._is_main or a in self._raising)
        self._raising.discard(a)
        return [_instruction(Op.CALL, a, b) if keeps_line else word]


def _text_constant(text: bytes) -> bytes:
    return bytes([_STRING]) + _SIZE.pack(len(text) + 1) + text + b"\0"


_COMMAND_NAMES: Final = (_text_constant(b"call"), _text_constant(b"pcall"))
_ERROR: Final = _text_constant(b"error")
_Guards = dict[int, Callable[[_Function, int, int, int, int], list[int]]]
_TRUSTED: Final[_Guards] = {Op.CONCAT: _Function.concatenation}
_GUARDS: Final[_Guards] = {
    **dict.fromkeys((Op.ADD, Op.SUB, Op.MUL, Op.DIV, Op.MOD, Op.UNM), _Function.arithmetic),
    **dict.fromkeys((Op.LT, Op.LE), _Function.comparison),
    **dict.fromkeys((Op.CALL, Op.TAILCALL), _Function.call),
    Op.CONCAT: _Function.new_string,
    Op.FORPREP: _Function.loop,
    Op.GETGLOBAL: _Function.variable,
    Op.GETTABLE: _Function.field,
    Op.POW: _Function.power,
    Op.SETTABLE: _Function.key,
    Op.VARARG: _Function.varargs,
}


def _rewritten(
    code: array[int], function: _Function, guards: _Guards, padding: dict[int, int]
) -> tuple[array[int], list[int]]:
    """Insert guards and fix up jumps. Return the new code, and the new offset of each instruction and of the end."""
    new, starts, jumps, is_data = array("I"), [], [], False
    for number, word in enumerate(code):
        starts.append(len(new))
        op = -1 if is_data else word & 63
        if op in padding:
            new.extend([_wide(Op.JMP, 0, _NO_JUMP)] * padding[op])
        if op in guards:
            new.extend(guards[op](function, word, word >> 6 & 255, word >> 23, word >> 14 & 511))
        else:
            new.append(word)
        if op in _JUMPS:
            jumps.append((len(new) - 1, number + 1 + (word >> 14) - _NO_JUMP))
        is_data = op == Op.SETLIST and not word >> 14 & 511  # the next word is an operand, not an instruction
    starts.append(len(new))
    for place, target in jumps:
        new[place] = _wide(new[place] & 63, new[place] >> 6 & 255, starts[target] - place - 1 + _NO_JUMP)
    return new, starts


class _Copier:
    """Copies bytecode while inserting guards."""

    def __init__(self, bytecode: bytes, guards: _Guards, padding: dict[int, int]) -> None:
        self._bytecode = bytecode
        self._guards = guards
        self._padding = padding
        self._place = 0

    def take(self, size: int) -> bytes:
        """Consume and return the next *size* bytes."""
        self._place += size
        return self._bytecode[self._place - size : self._place]

    def _int(self) -> int:
        number: int = _INT.unpack(self.take(_INT.size))[0]
        return number

    def _words(self) -> array[int]:
        return array("I", self.take(_INT.size * self._int()))

    def _text(self) -> bytes:
        size = self.take(_SIZE.size)
        return size + self.take(_SIZE.unpack(size)[0])

    def _constant(self) -> bytes:
        kind = self.take(1)
        return kind + (self._text() if kind[0] == _STRING else self.take({_BOOLEAN: 1, _NUMBER: 8}.get(kind[0], 0)))

    def function(self, is_main: bool = False) -> bytes:
        """Consume the next function, including nested ones, and return it with guards."""
        head = self._text() + self.take(2 * _INT.size + 1)  # its source, its lines, and how many upvalues it has
        named, has_varargs, registers = self.take(3)
        if has_varargs and named > _NAMED_MAX:
            raise Unsafe(f"a function with ... may have at most {_NAMED_MAX} named parameters")
        code = self._words()
        function = _Function(registers, [self._constant() for _ in range(self._int())], is_main)
        code, starts = _rewritten(code, function, self._guards, self._padding)
        inner = [self.function() for _ in range(self._int())]
        lines = [_INT.pack(line) * (starts[at + 1] - starts[at]) for at, line in enumerate(self._words())]
        variables = [
            self._text() + _INT.pack(starts[self._int()]) + _INT.pack(starts[self._int()]) for _ in range(self._int())
        ]
        upvalues = [self._text() for _ in range(self._int())]
        size = _INT.pack(len(code))
        parts = [head, bytes([named, has_varargs, function.registers]), size, code.tobytes()]
        parts += [_counted(function.constants), _counted(inner), size, *lines, _counted(variables), _counted(upvalues)]
        return b"".join(parts)


def _counted(parts: list[bytes]) -> bytes:
    return _INT.pack(len(parts)) + b"".join(parts)
