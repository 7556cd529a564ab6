"""A service of named registers: the smallest whose histories can be checked for linearizability.

An operation is text, so that traces read well: `read KEY`, `write KEY VALUE`, `append KEY VALUE`,
`add KEY NUMBER` and `swap KEY OLD NEW`. Appending and adding are there because a request that is executed twice, or not
at all, shows in the value.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from quorate.contract.budget import UNITS_PER_WORK_MS, new_budget
from quorate.core.ports import Context
from quorate.services.table import TableService
from quorate.state.tree import Shape

REGISTER_SERVICE: Final = "quorate.lab.sim.register:RegisterService"
ABSENT: Final = b"-"
"""The value of a register that nobody has written yet."""
DONE: Final = b"ok"
REFUSED: Final = b"no"
NO_NUMBER: Final = b"? no number"
SHAPE: Final = Shape(bits=2, levels=2)
"""Shape of the state tree: 16 partitions, which is enough for a simulation's few registers."""
OPERATION_WORK: Final = UNITS_PER_WORK_MS + 1
"""Work charged per operation, chosen so that `operation_work_ms` operations exhaust a request's budget."""

Value = bytes
Rule = Callable[[Value, list[bytes]], tuple[Value, bytes]]


def _add(value: Value, arguments: list[bytes]) -> tuple[Value, bytes]:
    try:
        total = b"%d" % (int(arguments[0]) + (0 if value == ABSENT else int(value)))
    except ValueError:
        return value, NO_NUMBER
    return total, total


_RULES: Final[dict[bytes, tuple[int, Rule]]] = {
    b"read": (0, lambda value, _: (value, value)),
    b"write": (1, lambda _, arguments: (arguments[0], DONE)),
    b"append": (1, lambda value, arguments: (joined := (b"" if value == ABSENT else value) + arguments[0], joined)),
    b"add": (1, _add),
    b"swap": (2, lambda value, arguments: (arguments[1], DONE) if value == arguments[0] else (value, REFUSED)),
}


def key_of(operation: bytes) -> bytes:
    """Return the name of the register that an operation accesses, or empty bytes if it names none."""
    words = operation.split(b" ")
    return words[1] if len(words) > 1 else b""


def apply_operation(value: Value, operation: bytes) -> tuple[Value, bytes]:
    """Apply an operation to a register's value. Return (new value, result)."""
    verb, *words = operation.split(b" ")
    arguments_count, rule = _RULES.get(verb, (-1, None))
    if rule is None or len(words) != arguments_count + 1:
        return value, b"? " + operation
    return rule(value, words[1:])


class RegisterService(TableService):
    """The registers, in a checkpointed table."""

    shape = SHAPE

    def __init__(self) -> None:
        self.request_budget = new_budget()

    def execute(self, operation: bytes, context: Context) -> bytes:
        """Execute one operation. The context is not needed."""
        self.request_budget[0] -= OPERATION_WORK
        key = key_of(operation)
        before = self.value(key)
        after, result = apply_operation(before, operation)
        if after != before:
            self.table.put(key, after)
        return result

    def query(self, operation: bytes, context: Context) -> bytes | None:
        """Return the result of a read, or None for any other operation, which must be ordered."""
        return self.value(key_of(operation)) if operation.startswith(b"read ") else None

    def only_reads(self, operation: bytes) -> bool:
        """Whether the operation is a read."""
        return operation.startswith(b"read ")

    def runs_on_full_disk(self, operation: bytes) -> bool:
        """Return True: every operation runs on a full disk, as in the built-in services."""
        return True

    def value(self, key: bytes) -> Value:
        """What a register holds now."""
        value = self.table.get(key)
        return ABSENT if value is None else value

    def digest_of(self, sequence_number: int) -> bytes:
        """The digest of a held checkpoint."""
        return self.table.digest(sequence_number)
