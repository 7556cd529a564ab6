"""The handshake of a connection whose peer is not known yet, as an asyncio protocol. The rules are in
`net.handshake`."""

from __future__ import annotations

import asyncio
import secrets
import socket
from collections.abc import Callable
from contextlib import suppress
from typing import Final, cast

from quorate.host import system
from quorate.messages.reasons import Code, Reason
from quorate.net.cipher import LinkKeys
from quorate.net.connection import Link
from quorate.net.handshake import (
    EPHEMERAL_BYTES,
    Handshake,
    HandshakeRefused,
    Hello,
    Identity,
    OverLimit,
    Peer,
    Refusal,
    Role,
)
from quorate.net.tls import CHANNEL
from quorate.text.address import Address

CLOSED: Final = Reason("the connection was closed during the handshake", Code.HANDSHAKE_CLOSED)


class HandshakeProtocol(asyncio.Protocol):
    """The handshake of a connection whose peer is not known yet.

    It ends in one call: `on_peer`, which makes the link that takes over the transport; or `on_refused`, with the
    reason why the connection is closed."""

    def __init__(
        self,
        identity: Identity,
        role: Role,
        expected_public_key: bytes | None,
        timeout_seconds: float,
        on_peer: Callable[[HandshakeProtocol, Peer, asyncio.Transport], Link],
        on_refused: Callable[[HandshakeProtocol, Reason], None],
        *,
        only_asks: bool = False,
        over_limit: OverLimit | None = None,
    ) -> None:
        """With *only_asks*, probe the peer: wait for its HELLO, and send ours only if it has the expected key or is in
        another configuration. The prober may not be a member, and would otherwise be logged as an unknown key."""
        self._expected = expected_public_key
        self._number = identity.number
        self._owes_hello = only_asks
        self._only_asks = only_asks
        self._handshake = Handshake(
            identity, role, secrets.token_bytes(EPHEMERAL_BYTES), expected_public_key, over_limit
        )
        self._timeout_seconds = timeout_seconds
        self._on_peer = on_peer
        self._on_refused = on_refused
        self._transport: asyncio.Transport | None = None
        self.address = "an unknown address"
        """The address of the other end."""
        self._timer: asyncio.TimerHandle | None = None
        self._is_over = False

    @property
    def hello(self) -> Hello | None:
        """The peer's unverified HELLO, once it has been received."""
        return self._handshake.heard

    @property
    def keys(self) -> LinkKeys | None:
        """The keys of the link, once the peer has proved itself. An outdated peer has none."""
        return self._handshake.keys

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Configure the socket, start the handshake timeout, and send HELLO unless this is a probe."""
        if self._is_over:
            cast(asyncio.Transport, transport).abort()
            return
        self._transport = cast(asyncio.Transport, transport)
        peer_name = transport.get_extra_info("peername")
        if peer_name:
            self.address = str(Address(*peer_name[:2]))
        descriptor = transport.get_extra_info("socket").fileno()
        with suppress(OSError), system.borrowed_socket(descriptor) as connected:  # if it is closed, reading will tell
            connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            # By default, a peer whose machine is gone would be noticed only after a quarter of an hour.
            system.keep_alive(connected, idle=5, interval=5, timeout=20)
        self._timer = asyncio.get_running_loop().call_later(self._timeout_seconds, self.refuse, Refusal.SILENCE)
        # Otherwise uvloop 0.21 keeps our PROOF until the turn ends, and the switchboard cannot take the connection.
        self._transport.set_write_buffer_limits(0)
        if not self._only_asks:
            self._transport.write(self._handshake.hello)

    def data_received(self, data: bytes) -> None:
        """Feed received bytes to the handshake. Once it completes, create the link and pass it any remaining bytes."""
        if self._is_over or self._transport is None:
            return
        self._handshake.channel = self._transport.get_extra_info(CHANNEL, b"")
        try:
            answer = self._feed(data, self._transport)
        except HandshakeRefused as error:
            self._refuse(error)
            return
        if answer and self._only_asks:
            self._refuse(HandshakeRefused(Refusal.OTHER_KEY))
            return
        if answer:
            self._transport.write(answer)
        peer = self._handshake.peer
        if peer is not None:
            self._end()
            link = self._on_peer(self, peer, self._transport)
            rest = self._handshake.rest()
            if rest:
                link.data_received(rest)

    def _feed(self, data: bytes, transport: asyncio.Transport) -> bytes:
        try:
            return self._handshake.feed(data)
        finally:  # also before a refusal, which carries the chain
            hello = self.hello if self._owes_hello else None
            if hello is not None and (hello.number != self._number or hello.public_key == self._expected):
                self._owes_hello = False
                transport.write(self._handshake.hello)

    def close(self) -> None:
        """Abort the handshake, without invoking a callback."""
        if not self._is_over:
            self._end()
            if self._transport is not None:
                self._transport.abort()

    def refuse(self, refusal: Refusal) -> None:
        """Close the connection, and tell the other side why."""
        self._refuse(HandshakeRefused(refusal))

    def _refuse(self, error: HandshakeRefused) -> None:
        if self._is_over:
            return
        self._end()
        if self._transport is not None:
            if error.answer and (error.refusal is Refusal.MOVED or not self._only_asks):
                self._transport.write(error.answer)
            self._transport.close()
        self._on_refused(self, error.reason)

    def connection_lost(self, exc: Exception | None) -> None:
        """Report an unfinished handshake as refused, with the TLS layer's reason if it gave one."""
        if not self._is_over:
            self._end()
            self._on_refused(self, exc.reason if isinstance(exc, HandshakeRefused) else CLOSED)

    def _end(self) -> None:
        self._is_over = True
        if self._timer is not None:
            self._timer.cancel()
