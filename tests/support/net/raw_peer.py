"""A peer that sends arbitrary bytes."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Any

from quorate.net.cipher import Cipher
from quorate.net.handshake import EPHEMERAL_BYTES, HELLO_BYTES, Handshake, Role
from quorate.net.links import Listener
from support.net.interception import without_offer


class RawPeer:
    """The other end of a connection, byte by byte."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer
        self.cipher: Cipher | None = None
        self._decrypted = bytearray()

    @classmethod
    async def connect(cls, listener: Listener) -> RawPeer:
        return cls(*await asyncio.open_connection("127.0.0.1", listener.port))

    def hello(self, members: Any, member: int, is_outdated: bool = False) -> Handshake:
        handshake = Handshake(members.identity(member), Role.DIALER, bytes(EPHEMERAL_BYTES))
        if is_outdated:
            handshake.hello = without_offer(handshake.hello)
        self.writer.write(handshake.hello)
        return handshake

    async def shake_hands(self, members: Any, member: int, is_outdated: bool = False) -> None:
        handshake = self.hello(members, member, is_outdated)
        self.writer.write(proof := handshake.feed(await self.reader.readexactly(HELLO_BYTES)))
        handshake.feed(await self.reader.readexactly(len(proof)))
        assert handshake.peer is not None
        self.cipher = handshake.keys and Cipher(handshake.keys)

    def send(self, data: bytes) -> None:
        """Send in records, if a handshake has made keys."""
        self.writer.write(data if self.cipher is None else self.cipher.encrypt(data))

    async def receive(self, size: int) -> bytes:
        """The next bytes that the records carry."""
        while len(self._decrypted) < size:
            data = await self.reader.read(1 << 16)
            assert data
            self._decrypted += b"".join(self.cipher.decrypt(data))
        data = bytes(self._decrypted[:size])
        del self._decrypted[:size]
        return data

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
