"""Adapters that execute Redis commands for test workloads: through Quorate's client, a gateway or Lua scripts."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Sequence
from typing import Final, Protocol, TypeAlias, TypeVar

from quorate.client.aio import AsyncClient
from quorate.errors import RequestFailed
from quorate.lab.chaos.workload import Unreached
from quorate.redis.engine.operation import (
    Pipeline,
    Transaction,
    Versions,
    Watched,
    decode_versions,
    encode_command,
    encode_operation,
)

Command = Sequence[bytes]
Reply: TypeAlias = "bytes | int | list[Reply] | None"
_T = TypeVar("_T")
_END: Final = b"\r\n"


class Door(Protocol):
    """A connection that executes Redis commands. Any failure raises RequestFailed, and leaves the outcome unknown."""

    async def run(self, command: Command) -> Reply:
        """Execute one command, and return its reply."""

    async def together(self, commands: Sequence[Command]) -> list[Reply]:
        """Execute commands atomically, as MULTI and EXEC do, and return their replies."""

    async def swap(self, key: bytes, old: bytes | None, new: bytes) -> bool:
        """Set a key if its value is *old*, with WATCH, GET and SET in a transaction. Returns whether it was set."""

    async def close(self) -> None:
        """Close the connection."""


class DirectDoor:
    """Sends commands through the Quorate client. Callers may share it, as each request has its own session."""

    def __init__(self, client: AsyncClient, seconds: float) -> None:
        self._client = client
        self._seconds = seconds

    async def run(self, command: Command) -> Reply:
        """Execute one command, and return its reply."""
        return await self._invoke(encode_operation(Pipeline(0, 2, encode_command(command))))

    async def together(self, commands: Sequence[Command]) -> list[Reply]:
        """Execute commands as one transaction, and return their replies."""
        return as_list(await self._invoke(self._transaction(commands, [])))

    async def swap(self, key: bytes, old: bytes | None, new: bytes) -> bool:
        """Set *key* to *new* if its value is *old*, using the key's version like WATCH. Return whether it was set."""
        while True:
            [version] = decode_versions(
                await self._client.invoke(encode_operation(Versions([(0, key)])), self._seconds)
            )
            if await self.run([b"GET", key]) != old:
                return False
            setting = self._transaction([[b"SET", key, new]], [Watched(0, key, version)])
            if await self._invoke(setting) is not None:
                return True

    async def close(self) -> None:
        """Do nothing: the client's owner closes it."""

    @staticmethod
    def _transaction(commands: Sequence[Command], watched: list[Watched]) -> bytes:
        return encode_operation(Transaction(0, 2, b"".join(map(encode_command, commands)), watched))

    async def _invoke(self, operation: bytes) -> Reply:
        stream = asyncio.StreamReader()
        stream.feed_data(await self._client.invoke(operation, self._seconds))
        stream.feed_eof()
        return await read_reply(stream)


class GatewayDoor:
    """A connection to a gateway, for one caller. After a failure it connects again."""

    def __init__(self, host: str, port: int, seconds: float) -> None:
        self._address = (host, port)
        self._seconds = seconds
        self._streams: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None

    async def run(self, command: Command) -> Reply:
        """Execute one command, and return its reply."""
        [reply] = await self._patiently(self._exchange([command]))
        return reply

    async def together(self, commands: Sequence[Command]) -> list[Reply]:
        """Execute commands between MULTI and EXEC, and return their replies."""
        return as_list((await self._patiently(self._exchange([[b"MULTI"], *commands, [b"EXEC"]])))[-1])

    async def swap(self, key: bytes, old: bytes | None, new: bytes) -> bool:
        """Set *key* to *new* if its value is *old*, using WATCH and a transaction. Return whether it was set."""
        return await self._patiently(self._swap(key, old, new))

    async def close(self) -> None:
        """Close the connection."""
        if self._streams is not None:
            self._streams[1].close()
            self._streams = None

    async def _swap(self, key: bytes, old: bytes | None, new: bytes) -> bool:
        while True:
            _, value = await self._exchange([[b"WATCH", key], [b"GET", key]])
            if value != old:
                await self._exchange([[b"UNWATCH"]])
                return False
            *_, done = await self._exchange([[b"MULTI"], [b"SET", key, new], [b"EXEC"]])
            if done is not None:
                return True

    async def _patiently(self, work: Awaitable[_T]) -> _T:
        """Await *work* with a timeout. A failure drops the connection, since its replies may be out of step."""
        try:
            async with asyncio.timeout(self._seconds):
                return await work
        except (OSError, EOFError, TimeoutError) as error:
            await self.close()
            raise RequestFailed(f"gateway: {type(error).__name__}") from None
        except BaseException:
            await self.close()
            raise

    async def _exchange(self, commands: Sequence[Command]) -> list[Reply]:
        if self._streams is None:
            try:
                self._streams = await asyncio.open_connection(*self._address)
            except OSError as error:
                raise Unreached(str(error)) from None
        reader, writer = self._streams
        writer.write(b"".join(map(encode_command, commands)))
        return [await read_reply(reader) for _ in commands]


_SCRIPT: Final = b"""
local replies, at = {}, 1
while at <= #ARGV do
    local words = tonumber(ARGV[at])
    replies[#replies + 1] = redis.call(unpack(ARGV, at + 1, at + words))
    at = at + words + 1
end
return replies
"""
"""A Lua script that executes several commands, each preceded by its word count."""
_SWAP: Final = b"""
if redis.call('GET', KEYS[1]) ~= (ARGV[2] or false) then return 0 end
redis.call('SET', KEYS[1], ARGV[1])
return 1
"""


class ScriptDoor(GatewayDoor):
    """A connection to a gateway, for a caller that does everything in Lua scripts."""

    async def run(self, command: Command) -> Reply:
        """Execute one command inside a Lua script, and return its reply."""
        if command[0] == b"INCRBY":  # a number in Lua has 53 bits, and this sum has more
            _, total = await self.together([command, [b"GET", command[1]]])
            return int(total) if isinstance(total, bytes) else total
        return (await self.together([command]))[0]

    async def together(self, commands: Sequence[Command]) -> list[Reply]:
        """Execute commands in one Lua script, and return their replies."""
        words = [word for command in commands for word in (b"%d" % len(command), *command)]
        return as_list(await super().run([b"EVAL", _SCRIPT, b"0", *words]))

    async def swap(self, key: bytes, old: bytes | None, new: bytes) -> bool:
        """Set *key* to *new* if its value is *old*, using a Lua script. Return whether it was set."""
        expected = [] if old is None else [old]
        return await super().run([b"EVAL", _SWAP, b"1", key, new, *expected]) == 1


async def read_reply(stream: asyncio.StreamReader) -> Reply:
    """Read one reply of RESP2. Raises RequestFailed for an error, and EOFError if the stream ends."""
    line = await stream.readuntil(_END)
    kind, rest = line[:1], line[1 : -len(_END)]
    match kind:
        case b"+":
            return rest
        case b":":
            return int(rest)
        case b"$":
            return None if rest == b"-1" else (await stream.readexactly(int(rest) + len(_END)))[: -len(_END)]
        case b"*":
            return None if rest == b"-1" else [await read_reply(stream) for _ in range(int(rest))]
        case b"-":
            raise RequestFailed(rest.decode(errors="backslashreplace"))
    raise RequestFailed(f"the service answered {line[:80]!r}")


def as_list(reply: Reply) -> list[Reply]:
    """Return a transaction's replies. Raises RequestFailed if *reply* is not a list."""
    if not isinstance(reply, list):
        raise RequestFailed(f"a transaction was answered by {reply!r}")
    return reply
