"""Accepts connections, and keeps those without the token to a small share.

uvicorn could not do that: it learns of a connection only after its TLS handshake.
"""

from __future__ import annotations

import asyncio
import socket
from collections import Counter
from collections.abc import Callable
from typing import Final, NamedTuple

WAITING_MAX: Final = 4096
"""Sockets that have sent nothing yet, or wait for room. They have no buffers. A further one displaces the oldest."""
UNAUTHENTICATED_MAX: Final = 256
UNAUTHENTICATED_SECONDS: Final = 10
"""Time for which a socket may wait, and then the time within which it must show the token."""
GRACE_SECONDS: Final = 3
"""Time for which an unauthenticated connection is safe from being displaced by a newer one."""

Abort = Callable[[], None]


class _Slot(NamedTuple):
    """A slot among the unauthenticated connections."""

    host: str
    since: float
    deadline: asyncio.TimerHandle


class Admission:
    """Passes each socket to *serve* once its peer has sent something, and there is room among the unauthenticated.
    A socket for which *has_token* is true needs no room. Hosts share the room, so a flood displaces only itself."""

    def __init__(
        self, serve: Callable[[socket.socket, str], object], has_token: Callable[[socket.socket], bool]
    ) -> None:
        self._serve, self._has_token, self._loop = serve, has_token, asyncio.get_running_loop()
        self._waiting: Final[dict[socket.socket, asyncio.TimerHandle]] = {}
        self._readable: Final[dict[socket.socket, str]] = {}
        """The host of each waiting socket that has sent something, oldest first."""
        self._has_readable: Final = asyncio.Event()
        self._unauthenticated: Final[dict[Abort, _Slot]] = {}
        """The place of each connection, oldest first, by the function that closes it."""

    async def run(self, listeners: list[socket.socket]) -> None:
        """Accept connections until cancelled, and then close the unauthenticated ones."""
        try:
            await asyncio.gather(self._admit(), *map(self._accept, listeners))
        finally:
            for accepted in list(self._waiting):
                self._drop(accepted)
            for abort in list(self._unauthenticated):
                abort()

    def restrict(self, abort: Abort, host: str) -> None:
        """Count a connection as unauthenticated. *abort* must close it, and call `release`."""
        if abort not in self._unauthenticated:
            deadline = self._loop.call_later(UNAUTHENTICATED_SECONDS, abort)
            self._unauthenticated[abort] = _Slot(host, self._loop.time(), deadline)

    def is_restricted(self, abort: Abort) -> bool:
        """Whether a connection counts as unauthenticated."""
        return abort in self._unauthenticated

    def release(self, abort: Abort) -> None:
        """Stop counting a connection that has shown the token, or is closed."""
        if abort in self._unauthenticated:
            self._unauthenticated.pop(abort).deadline.cancel()

    async def _accept(self, listener: socket.socket) -> None:
        listener.setblocking(False)
        listener.listen(WAITING_MAX)
        while True:
            try:
                accepted, peer = await self._loop.sock_accept(listener)
            except OSError:  # the peer has gone, or the process has too many files
                await asyncio.sleep(0.05)
                continue
            if len(self._waiting) >= WAITING_MAX:
                self._drop(next(iter(self._waiting)))
            self._waiting[accepted] = self._loop.call_later(UNAUTHENTICATED_SECONDS, self._drop, accepted)
            self._loop.add_reader(accepted.fileno(), self._note_readable, accepted, peer[0])
            await asyncio.sleep(0)

    def _note_readable(self, accepted: socket.socket, host: str) -> None:
        if len(self._unauthenticated) >= UNAUTHENTICATED_MAX and self._has_token(accepted):
            self._stop_waiting(accepted)
            self._serve(accepted, host)
            return
        self._loop.remove_reader(accepted.fileno())
        self._readable[accepted] = host
        self._has_readable.set()

    async def _admit(self) -> None:
        while await self._has_readable.wait():
            places = Counter(place.host for place in self._unauthenticated.values())
            if not self._readable:
                self._has_readable.clear()
            elif places.total() < UNAUTHENTICATED_MAX:
                # Of equals the newest goes first, so that no caller queues behind a flood from its own host.
                accepted, host = min(reversed(self._readable.items()), key=lambda waiting: places[waiting[1]])
                self._stop_waiting(accepted)
                self._serve(accepted, host)
            else:
                abort, place = max(self._unauthenticated.items(), key=lambda held: places[held[1].host])
                if self._loop.time() - place.since < GRACE_SECONDS:
                    await asyncio.sleep(0.01)
                else:
                    abort()

    def _stop_waiting(self, accepted: socket.socket) -> None:
        self._loop.remove_reader(accepted.fileno())
        self._waiting.pop(accepted).cancel()
        self._readable.pop(accepted, None)

    def _drop(self, accepted: socket.socket) -> None:
        self._stop_waiting(accepted)
        accepted.close()
