"""The NFS gateway's TCP server: accepts connections, reads RPC records, and limits the calls in progress."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from contextlib import asynccontextmanager
from typing import Any, Final

from quorate.errors import RequestFailed
from quorate.files.nfs import rpc
from quorate.files.nfs.request import IS_HEAVY, READ_BYTES_MAX
from quorate.files.nfs.xdr import Malformed
from quorate.gateways.weight import Weight

CONNECTIONS_MAX: Final = 256
IN_PROGRESS_BYTES_MAX: Final = 8 << 20
"""Maximum bytes of calls in progress on all connections: well below the queue (64 MiB) and reply (16 MiB) limits."""

Answer = Callable[[bytes], Awaitable[bytes]]

_log: Final = logging.getLogger("quorate")


class _ByteSemaphore:
    """A byte semaphore for calls in progress. It is FIFO, so small calls cannot starve a large one."""

    def __init__(self) -> None:
        self._free = IN_PROGRESS_BYTES_MAX
        self._turn = asyncio.Lock()
        self._has_grown = asyncio.Event()

    async def take(self, size: int) -> None:
        async with self._turn:
            while self._free < size:
                self._has_grown.clear()
                await self._has_grown.wait()
            self._free -= size

    def give_back(self, size: int) -> None:
        self._free += size
        self._has_grown.set()


class _Connections:
    """All connections and their calls. A call outlives its connection, as the cluster may execute it all the same."""

    def __init__(self, answer: Answer, source_ports: range) -> None:
        self._answer = answer
        self._source_ports = source_ports
        self._room = _ByteSemaphore()
        self._writers: set[asyncio.StreamWriter] = set()
        self._tasks: set[asyncio.Task[None]] = set()
        self._has_warned = False
        self._last_light: asyncio.StreamWriter | None = None

    def accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        peer = writer.get_extra_info("peername")
        if peer is None or peer[1] not in self._source_ports:
            self._refuse(writer, "its port is not below 1024: run the client as root, or the gateway with --any-port")
        elif len(self._writers) >= CONNECTIONS_MAX:
            self._refuse(writer, f"there are {CONNECTIONS_MAX} connections already")
        else:
            self._writers.add(writer)
            self._start(self._serve(reader, writer))

    async def close(self) -> None:
        for writer in self._writers:
            writer.transport.abort()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def _refuse(self, writer: asyncio.StreamWriter, reason: str) -> None:
        level = logging.INFO if self._has_warned else logging.WARNING  # a stranger must not fill the log
        self._has_warned = True
        _log.log(level, "nfs-connection-refused", extra={"fields": {"reason": reason}})
        writer.transport.abort()

    def _start(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Read and dispatch a connection's calls, pausing while at capacity or while replies go unread."""
        weight = Weight()
        try:
            while not writer.is_closing():
                await writer.drain()
                record = await _read_record(reader)
                size = max(len(record), READ_BYTES_MAX)  # a short call may have a long reply
                await self._room.take(size)
                if not weight.is_heavy:
                    self._last_light = writer
                IS_HEAVY.set(self._last_light is not writer)  # a mount that is alone must not compete with itself
                self._start(self._reply(record, size, writer, weight))
        except (Malformed, EOFError, OSError) as error:
            _log.debug("nfs-connection-ended", extra={"fields": {"reason": str(error)}})
        finally:
            self._writers.discard(writer)
            writer.transport.abort()

    async def _reply(self, record: bytes, size: int, writer: asyncio.StreamWriter, weight: Weight) -> None:
        """Answer one call, or drop the connection if there is no answer.

        The client then safely retransmits with the same xid. An error reply would be wrong, as the call may have been
        executed.
        """
        reply = None
        try:
            reply = await self._answer(record)
            weight.note(len(record), len(reply))
        except Malformed as error:
            _log.debug("nfs-connection-ended", extra={"fields": {"reason": str(error)}})
        except RequestFailed as error:
            _log.warning("nfs-call-unanswered", extra={"fields": {"reason": str(error)}})
        finally:
            self._room.give_back(size)
            if reply is None:
                writer.transport.abort()
            elif not writer.is_closing():
                writer.writelines((rpc.mark_of(reply), reply))


@asynccontextmanager
async def listening(answer: Answer, host: str, port: int, source_ports: range) -> AsyncIterator[None]:
    """Serve RPC clients that connect from *source_ports*. Raises OSError if the address is unavailable.

    Calls still in progress on exit get no reply, and their clients retransmit them to the next gateway.
    """
    connections = _Connections(answer, source_ports)
    server = await asyncio.start_server(connections.accept, host, port, limit=READ_BYTES_MAX)
    try:
        yield
    finally:
        server.close()
        await connections.close()
        await server.wait_closed()


async def _read_record(reader: asyncio.StreamReader) -> bytes:
    record, is_last = bytearray(), False
    while not is_last:
        size, is_last = rpc.read_mark(await reader.readexactly(rpc.MARK_BYTES), len(record))
        record += await reader.readexactly(size)
    return bytes(record)
