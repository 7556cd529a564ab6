"""The load of CometBFT: JSON-RPC over WebSockets. A write counts when a committed block has executed it."""

from __future__ import annotations

import asyncio
import os
import struct
from base64 import b64encode
from itertools import count
from typing import Any, Final

import msgspec
import uvloop

from benchmarks.load.closed_loop import Done, Submit
from benchmarks.load.operations import Operations, key_of
from benchmarks.load.serving import serve
from benchmarks.measurement import MeasurementFailed
from benchmarks.processes import LOOPBACK

_FINAL, _TEXT, _PING, _PONG = 0x80, 0x1, 0x9, 0xA
_MASKED: Final = 0x80
_LENGTH_BYTES: Final = {126: 2, 127: 8}


class Connection:
    """The part of a WebSocket client (RFC 6455) that the load needs."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self._writer = reader, writer

    @classmethod
    async def open(cls, port: int) -> Connection:
        """Connect to a validator."""
        reader, writer = await asyncio.open_connection(LOOPBACK, port)
        writer.write(
            b"GET /websocket HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
            b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: %b\r\n\r\n" % b64encode(os.urandom(16))
        )
        if not (head := await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 101"):
            raise MeasurementFailed(f"CometBFT refused the WebSocket: {head!r}")
        return cls(reader, writer)

    def call(self, method: str, **parameters: str) -> None:
        """Send a request."""
        self._send(_TEXT, msgspec.json.encode({"jsonrpc": "2.0", "id": 1, "method": method, "params": parameters}))

    def _send(self, kind: int, payload: bytes) -> None:
        size = len(payload)
        length = bytes([_MASKED | size]) if size < 126 else struct.pack(">BH", _MASKED | 126, size)
        self._writer.write(bytes([_FINAL | kind]) + length + bytes(4) + payload)  # a mask of zeros costs nothing

    async def result(self) -> Any:
        """The next result or event. Raises MeasurementFailed if it is an error."""
        fragments = []
        while True:
            flags, size = await self._reader.readexactly(2)
            if size in _LENGTH_BYTES:
                size = int.from_bytes(await self._reader.readexactly(_LENGTH_BYTES[size]))
            payload = await self._reader.readexactly(size)
            if flags == _FINAL | _PING:
                self._send(_PONG, payload)
                continue
            fragments.append(payload)
            if flags & _FINAL:
                break
        answer = msgspec.json.decode(b"".join(fragments))
        if "error" in answer:
            raise MeasurementFailed(f"CometBFT answered {answer['error']}")
        return answer["result"]


class Subscriber:
    """Many writes on one connection: asynchronous broadcasts, and a subscription to blocks."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._waiting: dict[str, Done] = {}
        connection.call("subscribe", query="tm.event='NewBlock'")

    def write(self, transaction: str, done: Done) -> None:
        """Broadcast a transaction."""
        self._waiting[transaction] = done
        self._connection.call("broadcast_tx_async", tx=transaction)

    async def listen(self, connection: Connection) -> None:
        """Report the transactions of each block."""
        while True:
            if event := (await connection.result()).get("data"):
                transactions = event["value"]["block"]["data"]["txs"] or ()
                results = event["value"]["result_finalize_block"].get("tx_results") or ()
                for transaction, result in zip(transactions, results, strict=True):
                    if done := self._waiting.pop(transaction, None):
                        done(not result.get("code"))


class Pool:
    """One write per connection, which waits for its commit."""

    def __init__(self, connections: list[Connection]) -> None:
        self._idle = list(connections)
        self._waiting: dict[Connection, Done] = {}

    def write(self, transaction: str, done: Done) -> None:
        """Broadcast a transaction on an idle connection."""
        connection = self._idle.pop()
        self._waiting[connection] = done
        connection.call("broadcast_tx_commit", tx=transaction)

    async def listen(self, connection: Connection) -> None:
        """Report the answers of one connection."""
        while True:
            result = await connection.result()
            self._idle.append(connection)
            self._waiting.pop(connection)(not result["check_tx"].get("code") and not result["tx_result"].get("code"))


async def _run(ports: list[int]) -> None:
    connections = [await Connection.open(port) for port in ports]
    client = Subscriber(*connections) if len(connections) == 1 else Pool(connections)
    values = count()  # the mempool drops a transaction that it has seen

    def submit_for(operations: Operations) -> Submit:
        def submit(number: int, done: Done) -> None:
            pair = b"%b=%0*d" % (key_of(number % operations.keys), operations.value_bytes, next(values))
            client.write(b64encode(pair).decode(), done)

        return submit

    tasks = [asyncio.create_task(work) for work in (serve(submit_for), *map(client.listen, connections))]
    await next(asyncio.as_completed(tasks))


def main(options: dict[str, list[int]]) -> None:
    """`ports` has a validator's RPC port for each connection."""
    uvloop.run(_run(options["ports"]))
