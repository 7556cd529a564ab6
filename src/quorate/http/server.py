"""Runs the gateway on uvicorn, with the limits on connections that uvicorn leaves to a proxy."""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Final

import httptools
import uvicorn
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol

from quorate.gateways.traffic import Traffic
from quorate.http.admission import Admission
from quorate.http.gateway import Gateway

CONNECTIONS_MAX: Final = 4096
HEAD_BYTES_MAX: Final = 64 << 10
HEADERS_MAX: Final = 200
REQUEST_SECONDS: Final = 30
"""Time within which a request must arrive completely, and after which an idle connection is closed."""
_DRAIN_SECONDS: Final = 5
_PEEKED_BYTES: Final = 8 << 10


class _Connection(HttpToolsProtocol):
    _deadline: asyncio.TimerHandle | None = None
    _is_incomplete = True
    _unparsed = 0
    """Bytes received since the last piece of a body or the end of a request."""

    def __init__(self, server: Server, accepted: socket.socket, host: str) -> None:
        super().__init__(server.config, server.server_state, {})
        self._gateway, self._admission = server.gateway, server.admission
        self._token, self._host = self._gateway.token, host
        self._opening = self.loop.create_task(self._open(accepted, server.tls))
        self._admission.restrict(self.abort, self._host)

    async def _open(self, accepted: socket.socket, tls: ssl.SSLContext | None) -> None:
        try:
            accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            await self.loop.connect_accepted_socket(lambda: self, accepted, ssl=tls)
        except OSError:  # a failed handshake
            self._admission.release(self.abort)

    def abort(self) -> None:
        """Close the connection at once, even during its handshake."""
        self._admission.release(self.abort)
        if self in self.connections:
            self.transport.abort()
        else:
            self.loop.call_soon(self._opening.cancel)  # by then it has begun, and owns the socket

    def data_received(self, data: bytes) -> None:
        self._is_incomplete = True
        self._unparsed += len(data)
        self._unset_keepalive_if_required()
        self._parse(data)
        if self._unparsed > HEAD_BYTES_MAX:
            self.transport.abort()
        elif self._is_incomplete and self._deadline is None:
            self._deadline = self.loop.call_later(REQUEST_SECONDS, self.transport.abort)

    def _parse(self, data: bytes) -> None:
        """Ignore offers of other protocols (RFC 9110, 7.8). httptools skips the body of a request that makes one, so
        its head is parsed again without the offer."""
        while data:
            try:
                self.parser.feed_data(data)
                return
            except httptools.HttpParserUpgrade as offer:
                version = self.parser.get_http_version().encode()
                lines = [b"%b %b HTTP/%b" % (self.parser.get_method(), self.url, version)]
                lines += (b"%b: %b" % header for header in self.headers if header[0] != b"upgrade")
                data = b"\r\n".join([*lines, b"", data[offer.args[0] :]])
                self.parser = httptools.HttpRequestParser(self)
            except httptools.HttpParserError:
                self.send_400_response("Invalid HTTP request received.")
                return

    # The parser turns an exception in its callbacks into a 400.

    def on_header(self, name: bytes, value: bytes) -> None:
        if len(self.headers) == HEADERS_MAX:
            raise ValueError("too many headers")
        super().on_header(name, value)

    def on_headers_complete(self) -> None:
        if self.parser.get_method() == b"CONNECT":
            raise ValueError("this is no proxy")
        if self._admission.is_restricted(self.abort) or self._token != self._gateway.token:
            self._authenticate()
        if not self.parser.should_upgrade():
            super().on_headers_complete()

    def _authenticate(self) -> None:
        self._token = self._gateway.token
        if self._gateway.admits(dict(self.scope)):
            self._admission.release(self.abort)
        elif self.cycle is not None and not self.cycle.response_complete:
            raise ValueError("each pipelined request would take memory")
        else:
            self._admission.restrict(self.abort, self._host)

    def on_response_complete(self) -> None:
        if self.cycle.response_complete:
            self.cycle.body = bytearray()  # of a refused request
            if self.cycle.more_body:  # the rest of it would fill the buffers of TLS
                self._admission.restrict(self.abort, self._host)
        super().on_response_complete()

    def on_body(self, body: bytes) -> None:
        self._unparsed = 0
        super().on_body(body)

    def on_message_complete(self) -> None:
        if self.parser.should_upgrade():
            return
        self._unparsed = 0
        if not self.cycle.response_complete:  # after an early refusal, uvicorn sets no timeout of its own
            self._cancel_deadline()
        super().on_message_complete()

    def connection_lost(self, exc: Exception | None) -> None:
        self._admission.release(self.abort)
        self._cancel_deadline()
        super().connection_lost(exc)

    def _cancel_deadline(self) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
        self._deadline, self._is_incomplete = None, False


class Server(uvicorn.Server):
    """Serves a gateway until `should_exit` is set."""

    def __init__(self, gateway: Gateway, tls: ssl.SSLContext | None) -> None:
        config = uvicorn.Config(
            gateway,
            http="httptools",
            ws="none",
            lifespan="off",
            log_config=None,
            log_level="error",
            access_log=False,
            proxy_headers=False,
            server_header=False,
            timeout_keep_alive=REQUEST_SECONDS,
            timeout_graceful_shutdown=_DRAIN_SECONDS,
        )
        config.load()
        super().__init__(config)
        self.gateway: Final = gateway
        self.tls: Final = tls

    async def startup(self, sockets: list[socket.socket] | None = None) -> None:
        """Begin to accept connections."""
        await super().startup([])
        self.admission = Admission(self._open, self._has_token)
        self._accepting = asyncio.create_task(self.admission.run(sockets or []))

    def _open(self, accepted: socket.socket, host: str) -> None:
        if len(self.server_state.connections) < CONNECTIONS_MAX:
            _Connection(self, accepted, host)
        else:
            accepted.close()

    def _has_token(self, accepted: socket.socket) -> bool:
        """Whether the first bytes of a socket, which stay unread, show that it may call. With TLS they never do."""
        try:
            head = accepted.recv(_PEEKED_BYTES, socket.MSG_PEEK | socket.MSG_DONTWAIT)
            ends = {"client": accepted.getpeername(), "server": accepted.getsockname()}
        except OSError:
            return False
        head, is_complete, _ = head.partition(b"\r\n\r\n")
        lines = (line.partition(b":") for line in head.split(b"\r\n")[1 : HEADERS_MAX + 1])
        headers = [(name.lower(), value.strip()) for name, _, value in lines]
        return bool(is_complete) and self.gateway.admits({"headers": headers, **ends})

    def traffic(self) -> Traffic:
        """Return a snapshot of the statistics."""
        traffic = self.gateway.traffic
        return replace(traffic, sizes=list(traffic.sizes), connections=len(self.server_state.connections))

    @contextmanager
    def capture_signals(self) -> Iterator[None]:
        """Leave signals to the command."""
        yield

    async def shutdown(self, sockets: list[socket.socket] | None = None) -> None:
        """End the watches, and finish the calls in progress."""
        self._accepting.cancel()
        await asyncio.wait([self._accepting])
        self.gateway.end_watches()
        await super().shutdown(sockets)
