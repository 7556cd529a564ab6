"""Tells system errors from exceptions raised by a service's own code.

Only the instruction that raised it shows this: `raise OSError(ENOSPC, os.strerror(ENOSPC))` equals the error of a write
to a full disk in type and attributes. Yet the first is a result at all replicas, and the second must never be one.
"""

from __future__ import annotations

from dis import opname
from typing import Final

_THROWN_AT: Final = frozenset({"YIELD_VALUE", "RESUME", "RETURN_GENERATOR", "POP_TOP"})
"""The opcodes at which a generator can be suspended when an exception is thrown into it."""


def raising_module(error: BaseException) -> str | None:
    """Return the name of the module whose Python code raised *error*, or None if compiled code or a signal did."""
    if (last := error.__traceback__) is None:
        return None
    while last.tb_next is not None:
        last = last.tb_next
    instruction = opname[last.tb_frame.f_code.co_code[last.tb_lasti]]
    is_thrown = instruction in _THROWN_AT and not isinstance(error, KeyboardInterrupt)  # signals arrive there too
    return str(last.tb_frame.f_globals.get("__name__")) if instruction == "RAISE_VARARGS" or is_thrown else None
