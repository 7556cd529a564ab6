"""A TCP relay that adds latency and bandwidth limits between local processes, since many kernels lack netem.

Each member gets its own `cluster.toml`, in which the other replicas have ports of the relay. So the relay knows who
calls whom. TCP ends at the relay: a link has its full bandwidth at once, and loses no packets.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path as FilePath
from random import Random
from typing import Final

from msgspec.structs import replace

from quorate.config import ClusterConfiguration, Member
from quorate.folders.folder import CLUSTER_FILE, render_configuration
from quorate.lab.sites import Line, Path
from quorate.local.addresses import LOOPBACK

_CHUNK_BYTES: Final = 32 << 10
_CHUNKS_MAX: Final = 1024
"""Maximum number of chunks in flight in one direction of a connection. The rest waits at the sender."""
_MICROSECONDS: Final = 1_000_000

_Chunks = asyncio.Queue[tuple[float, bytes]]
"""A queue of (arrival time, data). Empty data marks the end of the stream."""


class Relay:
    """Relays and delays the connections of one cluster. Nodes are numbered as in `lab.sites`."""

    def __init__(self, lines: Mapping[Path, Line]) -> None:
        self.lines = lines
        """Latency and bandwidth by path, replaceable at any time. Paths not listed have no delay."""
        self.carried: Final[Counter[Path]] = Counter()
        """Bytes delivered on each path."""
        self._random = Random(0)
        self._busy_until: dict[Path, float] = {}
        self._held: Collection[Path] = ()
        self._changed = asyncio.Event()
        self._servers: list[asyncio.Server] = []
        self._connections: set[asyncio.Task[None]] = set()

    async def stand_between(self, configuration: ClusterConfiguration, folders: Sequence[FilePath]) -> None:
        """Open relay ports, and point the `cluster.toml` in each of *folders* at them.

        Call this before the nodes start.
        """
        for node, folder in enumerate(folders):
            members = [
                member if replica == node else await self._stand_in_for(member, (node, replica))
                for replica, member in enumerate(configuration.replicas)
            ]
            text = render_configuration(replace(configuration, replicas=tuple(members)))
            (folder / CLUSTER_FILE).write_text(text, encoding="utf-8")

    def hold(self, paths: Collection[Path]) -> None:
        """Suspend delivery on these paths, and resume it on all others."""
        self._held = paths
        self._changed.set()
        self._changed.clear()

    async def close(self) -> None:
        """End all connections."""
        for server in self._servers:
            server.close()
        for connection in self._connections:
            connection.cancel()
        await asyncio.gather(*self._connections, return_exceptions=True)

    async def _stand_in_for(self, member: Member, path: Path) -> Member:
        server = await asyncio.start_server(partial(self._accept, member, path), LOOPBACK, 0)
        self._servers.append(server)
        return replace(member, host=LOOPBACK, port=server.sockets[0].getsockname()[1])

    def _accept(self, member: Member, path: Path, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        connection = asyncio.create_task(self._join(member, path, reader, writer))
        self._connections.add(connection)
        connection.add_done_callback(self._connections.discard)

    async def _join(
        self, member: Member, path: Path, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        """Relay both directions of a connection, until either ends."""
        writers, tasks = [writer], []
        try:
            with suppress(OSError):
                far_reader, far_writer = await asyncio.open_connection(member.host, member.port)
                writers.append(far_writer)
                for way, source, sink in ((path, reader, far_writer), (path[::-1], far_reader, writer)):
                    chunks: _Chunks = asyncio.Queue(_CHUNKS_MAX)
                    tasks.append(asyncio.create_task(self._take_in(way, source, chunks)))
                    tasks.append(asyncio.create_task(self._deliver(way, chunks, sink)))
                await asyncio.wait(tasks[1::2], return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in tasks:
                task.cancel()
            for one in writers:
                one.close()

    async def _take_in(self, path: Path, reader: asyncio.StreamReader, chunks: _Chunks) -> None:
        with suppress(OSError):
            while data := await reader.read(_CHUNK_BYTES):
                await chunks.put((self._arrival(path, len(data)), data))
        await chunks.put((self._arrival(path, 0), b""))

    def _arrival(self, path: Path, size: int) -> float:
        """Return the arrival time of *size* bytes sent now. All connections of a path share its bandwidth."""
        line, now = self.lines.get(path, Line()), asyncio.get_running_loop().time()
        carrying = size / line.bytes_a_second if line.bytes_a_second else 0
        through = self._busy_until[path] = max(now, self._busy_until.get(path, now)) + carrying
        return through + (line.delay + self._random.random() * line.jitter) / _MICROSECONDS

    async def _deliver(self, path: Path, chunks: _Chunks, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError):
            while True:
                arrival, data = await chunks.get()
                if (left := arrival - asyncio.get_running_loop().time()) > 0:
                    await asyncio.sleep(left)
                while path in self._held:
                    await self._changed.wait()
                if not data or writer.is_closing():
                    return
                writer.write(data)
                self.carried[path] += len(data)
                await writer.drain()
