"""Files as the registers of `quorate attack` and `quorate chaos`. A `swap` writes only if the ctime is unchanged."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from quorate.errors import RequestFailed
from quorate.files.protocol import operations as op
from quorate.files.protocol.calls import Call, decode_answer, encode_call
from quorate.files.protocol.errors import Errno, Refused
from quorate.files.protocol.operations import FOUND, ROOT
from quorate.files.protocol.results import Data, Result
from quorate.lab.attack.dialects import Invoke
from quorate.lab.sim.register import ABSENT, DONE, REFUSED

_EXPECTED: Final = (Errno.ENOENT, Errno.EEXIST, Errno.ECANCELED)


class FilesAsRegisters:
    """Stores each test register as a file in the default volume's root."""

    async def perform(self, invoke: Invoke, operation: bytes) -> bytes:
        """Execute a register operation (`read`, `write`, `append` or `swap`) as file calls, and return its result."""
        verb, name, *words = operation.split(b" ")
        if verb == b"swap":
            return await self._swap(invoke, name, *words)
        result = _result(await invoke(self.encode(operation)))
        return DONE if verb == b"write" else _value(result)

    def encode(self, operation: bytes) -> bytes:
        """Encode an operation as one call. An append ends with a read, which returns the new value."""
        match operation.split(b" "):
            case [b"read", name]:
                return encode_call(Call(op.Read(FOUND), after=(op.Lookup(ROOT, name),)))
            case [b"write", name, value]:
                return _replacing(op.Create(ROOT, name), value)
            case [b"append", name, text]:
                return encode_call(Call(op.Read(FOUND), after=(op.Create(ROOT, name), op.Write(FOUND, None, text))))
        raise ValueError(f"no single call does {operation!r}")

    async def forget(self, invoke: Invoke, keys: Sequence[bytes]) -> None:
        """Delete the files of the registers *keys*."""
        for name in keys:
            await invoke(encode_call(Call(op.Unlink(ROOT, name))))

    async def _swap(self, invoke: Invoke, name: bytes, old: bytes, new: bytes) -> bytes:
        while True:
            seen = _result(await invoke(self.encode(b"read " + name)))
            if _value(seen) != old:
                return REFUSED
            ctime = seen.file.ctime if isinstance(seen, Data) else None
            call = _replacing(op.Create(ROOT, name, is_exclusive=ctime is None), new, ctime)
            if _result(await invoke(call)) is not None:
                return DONE


def _replacing(create: op.Create, value: bytes, if_ctime: int | None = None) -> bytes:
    empty = op.SetAttributes(FOUND, size=0, if_ctime=if_ctime)
    return encode_call(Call(op.Write(FOUND, 0, value), after=(create, empty)))


def _result(answer: bytes) -> Result | None:
    """Decode an answer. Returns None if the file is missing, or a precondition failed."""
    try:
        return decode_answer(answer)
    except Refused as refusal:
        if refusal.errno in _EXPECTED:
            return None
        raise RequestFailed(f"the service answered {refusal}") from None


def _value(result: Result | None) -> bytes:
    return result.data if isinstance(result, Data) else ABSENT
