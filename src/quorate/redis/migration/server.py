"""A Redis-compatible server as a migration source or target."""

from __future__ import annotations

import asyncio
import os
import ssl
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.parse import unquote, urlsplit

import hiredis

from quorate.errors import ConfigurationError
from quorate.redis.engine.operation import encode_command
from quorate.redis.migration.endpoint import Command, MovingFailed
from quorate.text.address import Address

SCHEMES: Final = ("redis://", "rediss://", "unix://")
PASSWORD_VARIABLE: Final = "REDISCLI_AUTH"
"""The environment variable for the password, as in `redis-cli`."""
_CONNECT_SECONDS: Final = 10.0
_ANSWER_SECONDS: Final = 120.0
_BLOCK: Final = 1 << 20
_NOTHING: Final = object()


class ServerUrl(NamedTuple):
    """A server's address and credentials."""

    name: str
    host: str
    port: int
    path: str
    """The Unix socket path, or empty for TCP."""
    user: bytes
    password: bytes
    is_encrypted: bool


def parse_url(url: str) -> ServerUrl:
    """Parse a URL such as `redis://user:password@host:6379`. Raises ConfigurationError."""
    try:
        parts = urlsplit(url)
        port = parts.port or 6379
    except ValueError as error:
        raise ConfigurationError(f"{url.partition('://')[0]}://...: {error}") from None
    if parts.path not in ("", "/", "/0") and parts.scheme != "unix":
        raise ConfigurationError(f"all databases are moved: leave out {parts.path} behind the address")
    path = unquote(parts.path) if parts.scheme == "unix" else ""
    if parts.scheme == "unix" and not path:
        raise ConfigurationError("a socket's address has a path: unix:///run/redis/redis.sock")
    host = parts.hostname or "127.0.0.1"
    password = os.fsencode(unquote(parts.password)) if parts.password else os.environb.get(PASSWORD_VARIABLE.encode())
    user = os.fsencode(unquote(parts.username or ""))
    name = f"the Redis server at {path or Address(host, port)}"
    return ServerUrl(name, host, port, path, user, password or b"", parts.scheme == "rediss")


class TlsFiles(NamedTuple):
    """Paths of the trusted CA certificates, and of the client certificate and key."""

    authorities: Path | None = None
    certificate: Path | None = None
    key: Path | None = None

    def context(self) -> ssl.SSLContext:
        """Create the client's TLS context. Raises ConfigurationError if a file cannot be used."""
        try:
            context = ssl.create_default_context(cafile=self.authorities)
            if self.certificate is not None:
                context.load_cert_chain(self.certificate, self.key)
        except (OSError, ssl.SSLError) as error:
            raise ConfigurationError(f"the certificates for TLS cannot be used: {error}") from None
        return context


class ServerEndpoint:
    """A connection to a server. Satisfies `Endpoint`."""

    def __init__(self, address: ServerUrl, tls: TlsFiles) -> None:
        self._address = address
        self._tls = tls.context() if address.is_encrypted else None
        self.name = address.name
        self._database = 0
        self._turn = asyncio.Lock()
        self._replies = hiredis.Reader(notEnoughData=_NOTHING)
        self._reader: asyncio.StreamReader
        self._writer: asyncio.StreamWriter

    async def __aenter__(self) -> ServerEndpoint:
        address = self._address
        try:
            async with asyncio.timeout(_CONNECT_SECONDS):
                if address.path:
                    self._reader, self._writer = await asyncio.open_unix_connection(address.path, limit=_BLOCK)
                else:
                    self._reader, self._writer = await asyncio.open_connection(
                        address.host, address.port, ssl=self._tls, limit=_BLOCK
                    )
        except TimeoutError:
            question = "; does it speak TLS?" if self._tls else ""
            raise ConfigurationError(
                f"{self.name} does not answer within {_CONNECT_SECONDS:.0f} seconds{question}"
            ) from None
        except OSError as error:
            raise ConfigurationError(f"{self.name} cannot be reached: {error.strerror or error}") from None
        try:
            await self._greet()
        except BaseException:
            self._writer.close()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        self._writer.close()

    async def _greet(self) -> None:
        user, password = self._address.user, self._address.password
        login = [[b"AUTH", *([user] if user else []), password]] if password else []
        for reply in await self._exchange([*login, [b"PING"]]):
            if isinstance(reply, hiredis.ReplyError):
                raise ConfigurationError(
                    f"{self.name} refuses: {str(reply).rstrip('.')}. The address may have a user and a password, as in "
                    f"redis://USER:PASSWORD@HOST. A password may also stand in the environment, as {PASSWORD_VARIABLE}"
                )

    async def run(self, database: int, commands: Sequence[Command], *, only_reads: bool = False) -> list[Any]:
        """Execute *commands* in *database*, and return their decoded replies, with errors as `ReplyError` values."""
        async with self._turn:
            if database != self._database:
                reply = (await self._exchange([[b"SELECT", b"%d" % database]]))[0]
                if isinstance(reply, hiredis.ReplyError):
                    raise MovingFailed(f"{self.name} has no database {database}: {reply}")
                self._database = database
            return await self._exchange(commands)

    async def _exchange(self, commands: Sequence[Command]) -> list[Any]:
        try:
            async with asyncio.timeout(_ANSWER_SECONDS):
                self._writer.write(b"".join(map(encode_command, commands)))
                sending = asyncio.ensure_future(self._writer.drain())
                replies = [await self._reply() for _ in commands]
                await sending
                return replies
        except TimeoutError:
            raise MovingFailed(f"{self.name} has not answered for {_ANSWER_SECONDS:.0f} seconds") from None
        except OSError as error:
            raise MovingFailed(f"the connection to {self.name} was lost: {error}") from None
        except hiredis.ProtocolError:
            raise MovingFailed(f"{self.name} does not speak the Redis protocol. Does it want rediss://?") from None

    async def _reply(self) -> Any:
        while (reply := self._replies.gets()) is _NOTHING:
            data = await self._reader.read(_BLOCK)
            if not data:
                raise MovingFailed(f"{self.name} has closed the connection")
            self._replies.feed(data)
        return reply
