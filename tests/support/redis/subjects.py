"""The Redis service and a real redis-server, with one interface."""

from __future__ import annotations

import socket

import hiredis

from quorate import features
from quorate.core.ports import Context
from quorate.messages.access import STATE_FORMAT
from quorate.redis.engine import Pipeline, RedisService, encode_operation
from quorate.redis.engine.catalogue import COMMANDS
from quorate.services.conformance import leaves_of

AGREED_TIME = 1_700_000_000_000_000

SINCE_7_4 = frozenset(name.encode() for name, row in COMMANDS.items() if row.state_format == features.REDIS_7_4)


def command(*arguments: object) -> bytes:
    """A command as it travels."""
    parts = [part if isinstance(part, bytes) else str(part).encode() for part in arguments]
    return b"*%d\r\n" % len(parts) + b"".join(b"$%d\r\n%b\r\n" % (len(part), part) for part in parts)


class Oracle:
    """One connection to the real server."""

    def __init__(self, port: int) -> None:
        self.port = port
        self._socket = socket.create_connection(("127.0.0.1", port))
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def ask(self, *arguments: object) -> bytes:
        """The raw reply to one command."""
        self._socket.sendall(command(*arguments))
        reader = hiredis.Reader(notEnoughData=self)
        reply = b""
        while True:
            received = self._socket.recv(1 << 16)
            assert received, f"redis-server closed the connection at {arguments}"
            reply += received
            reader.feed(received)
            if reader.gets() is not self:
                return reply

    def start_over(self, protocol: int) -> None:
        """An empty server, spoken to in a version of the protocol."""
        self.ask("HELLO", protocol)
        self.ask("SELECT", 0)
        self.ask("FLUSHALL")
        self.ask("FUNCTION", "FLUSH")

    def close(self) -> None:
        self._socket.close()


class Subject:
    """A Redis service of one's own, asked like a server. Time stands still until it is moved."""

    def __init__(self, protocol: int = 2, state_format: int = STATE_FORMAT) -> None:
        self.service = RedisService()
        self.state_format = state_format
        self.protocol = protocol
        self.time = AGREED_TIME
        self.asked = 0

    def context(self) -> Context:
        return Context(b"c" * 32, self.time, b"%032d" % self.asked, self.asked, (), self.state_format)

    def ask(self, *arguments: object, database: int = 0) -> bytes:
        """The raw reply to one command."""
        return self.run(command(*arguments), database)

    def run(self, commands: bytes, database: int = 0) -> bytes:
        """The raw replies to a pipeline."""
        self.asked += 1
        return self.service.execute(encode_operation(Pipeline(database, self.protocol, commands)), self.context())

    def checkpoint(self, number: int) -> bytes:
        """Take a checkpoint and wait for its digest."""
        digest = self.service.checkpoint(number)
        while digest is None:
            digest = self.service.digest(number)
        return digest

    def successor(self) -> Subject:
        """A service that has fetched the state of this one and goes on from there."""
        digest = self.checkpoint(1)
        other = Subject(self.protocol, self.state_format)
        other.service.install(1, leaves_of(self.service, 1, digest))
        other.time, other.asked = self.time, self.asked
        return other


def create_consumer(oracle: Oracle, words: list[str]) -> None:
    """Redis 7.0 creates no consumer that gets no entry. Later versions do."""
    if words[0].upper() == "XREADGROUP":
        oracle.ask("XGROUP", "CREATECONSUMER", words[-2], *words[2:4])
    elif words[0].upper() in ("XCLAIM", "XAUTOCLAIM"):
        oracle.ask("XGROUP", "CREATECONSUMER", *words[1:4])
