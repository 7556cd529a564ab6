"""A peer that sends arbitrary bytes."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Any

from quorate.net.handshake import HELLO_BYTES, NONCE_BYTES, PROOF_BYTES, Handshake, Role
from quorate.net.links import Listener


class RawPeer:
    """The other end of a connection, byte by byte."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer

    @classmethod
    async def connect(cls, listener: Listener) -> RawPeer:
        return cls(*await asyncio.open_connection("127.0.0.1", listener.port))

    def hello(self, members: Any, member: int) -> Handshake:
        handshake = Handshake(members.identity(member), Role.DIALER, bytes(NONCE_BYTES))
        self.writer.write(handshake.hello)
        return handshake

    async def shake_hands(self, members: Any, member: int) -> None:
        handshake = self.hello(members, member)
        self.writer.write(handshake.feed(await self.reader.readexactly(HELLO_BYTES)))
        handshake.feed(await self.reader.readexactly(PROOF_BYTES))
        assert handshake.peer is not None

    async def read_to_end(self) -> bytes:
        """What comes until the other side closes; closing in the midst of our bytes resets the connection."""
        data = b""
        with suppress(ConnectionError):
            while chunk := await self.reader.read(65536):
                data += chunk
        return data

    async def close(self) -> None:
        self.writer.close()
        with suppress(ConnectionError):
            await self.writer.wait_closed()
