"""Maps the read/write register operations of `quorate attack` to Redis string commands.

`swap` is the usual Redis compare-and-set: WATCH, GET, and SET in a transaction.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from quorate.errors import RequestFailed
from quorate.lab.attack.dialects import Invoke
from quorate.lab.sim.register import ABSENT, DONE, REFUSED
from quorate.redis.engine.operation import (
    Pipeline,
    Transaction,
    Versions,
    Watched,
    decode_versions,
    encode_command,
    encode_operation,
)

_NULL_ARRAY: Final = b"*-1\r\n"
_END: Final = b"\r\n"


class RedisStrings:
    """Registers as Redis strings: GET, SET, APPEND, and a transaction on a watched key."""

    async def perform(self, invoke: Invoke, operation: bytes) -> bytes:
        """Send the Redis commands for the operation, and translate the reply."""
        verb, key, *words = operation.split(b" ")
        if verb == b"swap":
            return await self._swap(invoke, key, *words)
        result = await invoke(self.encode(operation))
        if verb == b"write":
            _expect(result == b"+OK\r\n", result)
            return DONE
        return _bulk(result.partition(_END)[2] if verb == b"append" else result)

    def encode(self, operation: bytes) -> bytes:
        """Encode an operation as a pipeline. An append is followed by a read of the new value."""
        verb, key, *words = operation.split(b" ")
        commands = {
            b"read": ([b"GET", key],),
            b"write": ([b"SET", key, *words],),
            b"append": ([b"APPEND", key, *words], [b"GET", key]),
        }[verb]
        return encode_operation(Pipeline(0, 2, b"".join(map(encode_command, commands))))

    async def forget(self, invoke: Invoke, keys: Sequence[bytes]) -> None:
        """Delete the keys."""
        await invoke(encode_operation(Pipeline(0, 2, encode_command([b"DEL", *keys]))))

    async def _swap(self, invoke: Invoke, key: bytes, old: bytes, new: bytes) -> bytes:
        while True:
            [version] = decode_versions(await invoke(encode_operation(Versions([(0, key)]))))
            if await self.perform(invoke, b"read " + key) != old:
                return REFUSED
            setting = Transaction(0, 2, encode_command([b"SET", key, new]), [Watched(0, key, version)])
            result = await invoke(encode_operation(setting))
            if result != _NULL_ARRAY:
                _expect(result == b"*1\r\n+OK\r\n", result)
                return DONE


def _bulk(reply: bytes) -> bytes:
    """Return the string in a bulk reply, or ABSENT for nil."""
    head, _, rest = reply.partition(_END)
    if head == b"$-1":
        return ABSENT
    _expect(head.startswith(b"$") and rest.endswith(_END), reply)
    return rest.removesuffix(_END)


def _expect(holds: bool, reply: bytes) -> None:
    if not holds:
        raise RequestFailed(f"the service answered {reply[:80]!r}")
