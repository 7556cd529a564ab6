"""The load of etcd: gRPC puts and gets over one HTTP/2 connection, written for the purpose.

gRPC's own client for Python takes some 110 microseconds of processor time an operation, ten times this one's, and on
two cores it would take them from etcd. Each put is a stream of its own, as gRPC has it. All answers are checked: a put
that succeeded brings a message, one that failed brings none.
"""

from __future__ import annotations

import asyncio
import struct
from collections import deque
from collections.abc import Sequence
from typing import cast

import uvloop

from benchmarks.load.closed_loop import Done, Submit
from benchmarks.load.operations import WRITES, Operations, maker
from benchmarks.load.serving import serve
from benchmarks.processes import LOOPBACK

_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
_DATA, _HEADERS, _RESET, _SETTINGS, _PING, _GO_AWAY, _WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8
_END_STREAM = _ACKNOWLEDGED = 0x1
_END_HEADERS = 0x4
_FRAME_HEADER = 9
PUT, RANGE, TRANSACTION = b"/etcdserverpb.KV/Put", b"/etcdserverpb.KV/Range", b"/etcdserverpb.KV/Txn"
_WINDOW = 65_535
_LARGEST_WINDOW = (1 << 31) - 1
UNDER_WAY = 2
"""A transaction that is not full waits while so many are under way. Puts that arrive one by one would else each be a
transaction of their own, at a rate that etcd reaches only with full ones."""


def main(options: dict[str, int]) -> None:
    """`port` is the leader's, for clients; with `together` above 1, so many puts go into one transaction."""
    uvloop.run(_run(options["port"], options["together"]))


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    """A frame of HTTP/2 (RFC 9113, section 4.1)."""
    return struct.pack(">IBI", len(payload) << 8 | kind, flags, stream) + payload


def put(key: bytes, value: bytes) -> bytes:
    """A PutRequest: the key is field 1, the value field 2. Below 128 bytes each, so that a length is one byte."""
    return b"\x0a%c%b\x12%c%b" % (len(key), key, len(value), value)


def get(key: bytes) -> bytes:
    """A RangeRequest for one key, which is field 1. It is linearizable, as it does not say otherwise."""
    return b"\x0a%c%b" % (len(key), key)


def operation_of_transaction(request: bytes, method: bytes = PUT) -> bytes:
    """A request as the RequestOp of a TxnRequest: field 1 of the former for a get and 2 for a put, which is field 2 of
    the latter (`success`: what is done if all of the transaction's conditions hold, of which there are none)."""
    inner = b"%c%c%b" % (0x12 if method == PUT else 0x0A, len(request), request)
    return b"\x12%c%b" % (len(inner), inner)


def message_of(request: bytes) -> bytes:
    """A request behind gRPC's prefix: not compressed, and its length."""
    return struct.pack(">BI", 0, len(request)) + request


def _text(value: bytes) -> bytes:
    return b"%c%b" % (len(value), value)


def first_headers(method: bytes = PUT) -> bytes:
    """The header block of the first request (RFC 7541): its last four fields go into the connection's table."""
    return b"".join(
        (
            b"\x83\x86",  # :method POST, :scheme http
            b"\x44" + _text(method),  # :path
            b"\x41" + _text(LOOPBACK.encode()),  # :authority
            b"\x5f" + _text(b"application/grpc"),  # content-type
            b"\x40" + _text(b"te") + _text(b"trailers"),
        )
    )


LATER_HEADERS = bytes((0x83, 0x86, 0x80 | 65, 0x80 | 64, 0x80 | 63, 0x80 | 62))
"""The header block of all other requests: the same fields, by their places in the tables."""
RANGE_HEADERS = LATER_HEADERS[:2] + b"\x04" + _text(RANGE) + LATER_HEADERS[3:]
"""The same with another :path, which stays out of the table. So a get cannot be the first request."""


class Client(asyncio.Protocol):
    """Sends requests without waiting, within the window that the server grants: each a put, or a transaction of the
    puts that have gathered."""

    def __init__(self, together: int) -> None:
        self._together = together
        self.submit_for(WRITES)
        self._headers = first_headers(PUT if together == 1 else TRANSACTION)
        self._stream = 1
        self._window = _WINDOW
        self._submitted: list[tuple[int, Done]] = []
        self._will_compose = False
        self._held: deque[tuple[bytes, Sequence[Done]]] = deque()
        self._waiting: dict[int, Sequence[Done]] = {}
        self._with_message: set[int] = set()
        self._outgoing: list[bytes] = []
        self._received = b""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Open the HTTP/2 connection; the server may send as much as it likes."""
        self._transport = cast(asyncio.Transport, transport)
        self._loop = asyncio.get_running_loop()
        grant = struct.pack(">I", _LARGEST_WINDOW - _WINDOW)
        self._transport.write(_PREFACE + frame(_SETTINGS, 0, 0) + frame(_WINDOW_UPDATE, 0, 0, grant))

    def submit_for(self, operations: Operations) -> Submit:
        """Prepare the requests of a turn."""
        method, is_alone = RANGE if operations.is_read else PUT, self._together == 1

        def encode(key: bytes) -> bytes:
            request = get(key) if operations.is_read else put(key, operations.value)
            return request if is_alone else operation_of_transaction(request, method)

        self._make = maker(operations, encode)
        self._is_range = is_alone and operations.is_read
        return self.submit

    def submit(self, number: int, done: Done) -> None:
        """Send a put at the end of this turn, or when the server can take it."""
        self._submitted.append((number, done))
        if not self._will_compose:
            self._compose_soon()

    def _compose_soon(self) -> None:
        self._will_compose = True
        self._loop.call_soon(self._compose)

    def _compose(self) -> None:
        """Make requests of what was submitted. The puts of a transaction have different keys, as etcd demands: they
        were submitted one after the other, and go round many more keys."""
        self._will_compose = False
        submitted, self._submitted = self._submitted, []
        for chosen in (submitted[at : at + self._together] for at in range(0, len(submitted), self._together)):
            if len(chosen) < self._together and len(self._waiting) + len(self._held) >= UNDER_WAY:
                self._submitted = chosen
                break
            whole = b"".join([self._make(number) for number, _ in chosen])
            self._held.append((message_of(whole), [done for _, done in chosen]))
        self._release()

    def _release(self) -> None:
        while self._held and len(self._held[0][0]) <= self._window:
            self._request(*self._held.popleft())

    def _request(self, message: bytes, dones: Sequence[Done]) -> None:
        self._window -= len(message)
        self._waiting[self._stream] = dones
        self._queue(
            frame(_HEADERS, _END_HEADERS, self._stream, RANGE_HEADERS if self._is_range else self._headers)
            + frame(_DATA, _END_STREAM, self._stream, message)
        )
        self._stream += 2
        self._headers = LATER_HEADERS

    def _queue(self, data: bytes) -> None:
        if not self._outgoing:
            self._loop.call_soon(self._send)
        self._outgoing.append(data)

    def _send(self) -> None:
        self._transport.write(b"".join(self._outgoing))
        self._outgoing.clear()

    def data_received(self, data: bytes) -> None:
        """Frames, whole or in parts."""
        buffer = self._received + data if self._received else data
        position = 0
        while len(buffer) - position >= _FRAME_HEADER:
            size_and_kind, flags, stream = struct.unpack_from(">IBI", buffer, position)
            start = position + _FRAME_HEADER
            end = start + (size_and_kind >> 8)
            if end > len(buffer):
                break
            self._frame(size_and_kind & 0xFF, flags, stream, buffer[start:end])
            position = end
        self._received = buffer[position:]

    def _frame(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        if kind == _DATA:
            self._with_message.add(stream)
        elif kind == _HEADERS and flags & _END_STREAM:
            self._answered(stream)
        elif kind in (_SETTINGS, _PING) and not flags & _ACKNOWLEDGED:
            self._queue(frame(kind, _ACKNOWLEDGED, 0, payload if kind == _PING else b""))
        elif kind == _WINDOW_UPDATE and stream == 0:
            self._window += int.from_bytes(payload)
            self._release()
        elif kind == _RESET and stream in self._waiting:
            self._answered(stream)
        elif kind == _GO_AWAY:
            self._transport.close()

    def _answered(self, stream: int) -> None:
        succeeded = stream in self._with_message
        self._with_message.discard(stream)
        for done in self._waiting.pop(stream):
            done(succeeded)
        if self._submitted and not self._will_compose:
            self._compose_soon()


async def _run(port: int, together: int) -> None:
    loop = asyncio.get_running_loop()
    transport, client = await loop.create_connection(lambda: Client(together), LOOPBACK, port)
    await serve(client.submit_for)
    transport.close()
