"""Callers at the HTTP and NFS gateways. Redis has its own in `quorate.redis.lab`."""

from __future__ import annotations

import asyncio
import re
from itertools import count
from pathlib import Path

import httpx

from quorate.errors import RequestFailed
from quorate.files.nfs.xdr import Reader, hypers, opaque, words
from quorate.lab.chaos.workload import PATIENCE_SECONDS, Answer

_NFS, _MOUNT = 100003, 100005
_MNT, _READ, _WRITE, _CREATE = 1, 6, 7, 8
_ROOT_USER = words(1) + opaque(words(0) + opaque(b"soak") + words(0, 0, 0))
_LAST_FRAGMENT = 1 << 31
_ATTRIBUTE_BYTES = 84
_FILE_SYNC = 2


class HttpCaller:
    """Calls `Registers` through the HTTP gateway."""

    def __init__(self, host: str, port: int) -> None:
        self._url = f"http://{host}:{port}/Registers/main"
        self._client: httpx.AsyncClient | None = None

    async def execute(self, operation: str) -> Answer:
        verb, key, *_ = operation.split(" ")
        self._client = self._client or httpx.AsyncClient(timeout=max(PATIENCE_SECONDS), trust_env=False, verify=False)
        try:
            if verb == "read":
                response = await self._client.get(f"{self._url}/read", params={"key": key})
            else:
                response = await self._client.post(f"{self._url}/execute", json={"operation": operation})
            return Answer(response.raise_for_status().json()["result"])
        except httpx.HTTPError as error:
            raise RequestFailed(f"gateway: {error!r}") from None

    async def close(self) -> None:
        if self._client is not None:
            client, self._client = self._client, None
            await client.aclose()


class NfsCounter:
    """Adds to a number in a file through the NFS gateway, which prints its export's name into *log*."""

    def __init__(self, host: str, port: int, log: Path) -> None:
        self._address, self._log = (host, port), log
        self._streams: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None
        self._root = b""
        self._xids = count(1)

    async def execute(self, operation: str) -> Answer:
        _, name, addend = operation.split(" ")
        try:
            async with asyncio.timeout(max(PATIENCE_SECONDS)):
                return Answer(await self._add(name.encode(), int(addend)))
        except (OSError, EOFError, RequestFailed) as error:
            await self.close()
            raise RequestFailed(f"gateway: {error!r}") from None

    async def close(self) -> None:
        if self._streams is not None:
            self._streams[1].close()
            self._streams = None

    async def _add(self, name: bytes, addend: int) -> str:
        if self._streams is None:
            self._streams = await asyncio.open_connection(*self._address)
            exports = re.findall(r'"export": "(.*?)"', self._log.read_text())
            self._root = opaque((await self._call(_MNT, opaque("".join(exports[-1:]).encode()), _MOUNT)).opaque())
        created = await self._call(_CREATE, self._root + opaque(name) + words(0, 0, 0, 0, 0, 0, 0))
        file = opaque(created.optional(created.opaque) or b"")
        read = await self._call(_READ, file + hypers(0) + words(100))
        read.optional(lambda: read.fixed(_ATTRIBUTE_BYTES))
        read.hyper()  # the size, and whether the file ends
        total = b"%d" % (int(read.opaque() or 0) + addend)
        await self._call(_WRITE, file + hypers(0) + words(len(total), _FILE_SYNC) + opaque(total))
        return total.decode()

    async def _call(self, procedure: int, arguments: bytes, program: int = _NFS) -> Reader:
        """Make a call of version 3 (RFC 1813), and return what follows its status."""
        assert self._streams is not None
        (reader, writer), xid = self._streams, next(self._xids)
        call = words(xid, 0, 2, program, 3, procedure) + _ROOT_USER + words(0, 0) + arguments
        writer.write(words(_LAST_FRAGMENT | len(call)) + call)
        reply = await reader.readexactly(int.from_bytes(await reader.readexactly(4)) - _LAST_FRAGMENT)
        if not reply.startswith(success := words(xid, 1, 0, 0, 0, 0, 0)):
            raise RequestFailed(f"procedure {procedure} was answered by {reply[: len(success)].hex(' ', 4)}")
        return Reader(reply[len(success) :])
