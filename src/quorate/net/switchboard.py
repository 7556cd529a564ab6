"""The links whose sockets compiled code reads and writes, after the handshake.

All such links of one replica or one client are on one `Switchboard`. When anything has come, the event loop calls it
once. It reads all sockets, lets its owner work on what came, and writes what that led to. Without it, each link costs
the event loop several calls.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from quorate import native
from quorate.net.connection import FrameBytesMax, Link, LinkCounters, LinkHandler
from quorate.net.handshake import Peer
from quorate.net.limits import LinkLimits
from quorate.net.tls import RECORDS

if TYPE_CHECKING or native.is_used:
    from quorate_native import Switchboard as Sockets

FRAMES_MAX: Final = 256
"""So many frames are taken in at once, from all links alike. The rest waits, so that a flood delays the others by
milliseconds only."""


class Switchboard:
    """The compiled links of one replica or one client, in one event loop. It needs the compiled parts."""

    def __init__(self) -> None:
        self.sockets: Final = Sockets()
        """The compiled part."""
        self.receive: Callable[[int], list[tuple[int, list[bytes]]]] = self.sockets.receive
        """Takes in about so many frames. Returns, by the number of the link, those that its handler gets. Whoever owns
        all links may put something quicker in this place."""
        self.has_strays = False
        """Whether a link had to stay with its transport."""
        self._links: dict[int, CompiledLink] = {}
        self._on_readable: Callable[[], None] = self.wake
        self._is_awake = False
        self._alarm: asyncio.Handle | None = None
        """The call of `wake` for which nothing has to come."""
        self._turn: Callable[[], None] | None = None

    def admit(
        self,
        peer: Peer,
        transport: asyncio.Transport,
        handler: LinkHandler,
        limits: LinkLimits,
        sizes: FrameBytesMax,
        on_gone: Callable[[Link, str], None],
    ) -> Link | None:
        """The link that takes over a connection; None: it has to stay with its transport."""
        if transport.get_write_buffer_size():  # the end of the handshake
            self.has_strays = True
            return None
        rate = limits.client_rate if peer.replica_id is None else limits.replica_rate
        bounds = (*sizes, limits.queue_bytes_max)
        records = transport.get_extra_info(RECORDS)
        try:
            descriptor = os.dup(transport.get_extra_info("socket").fileno())
            number = self.sockets.admit(descriptor, peer.replica_id, peer.public_key, bounds, rate, records)
        except OSError:  # there are too many open files, or the connection is closed already
            self.has_strays = True
            return None
        transport.set_protocol(asyncio.Protocol())
        transport.abort()  # it closes its own descriptor only
        if not self._links:
            asyncio.get_running_loop().add_reader(self.sockets.fileno(), self._on_readable)
        link = self._links[number] = CompiledLink(peer, handler, on_gone, self, number, descriptor)
        return link

    def use(self, on_readable: Callable[[], None]) -> None:
        """Call this whenever something has come. It calls `wake` or `work` for what is not for itself."""
        self._on_readable = on_readable
        if self._links:
            asyncio.get_running_loop().add_reader(self.sockets.fileno(), on_readable)

    def disown(self) -> None:
        """Its owner has other links now. What still comes goes to the handlers of these."""
        self.receive = self.sockets.receive
        self.use(self.wake)

    def link(self, number: int) -> Link:
        """The link with this number."""
        return self._links[number]

    def route(self, client: bytes, is_request: bool, number: int) -> Link | None:
        """`Roster.origin`, for compiled links."""
        link = self.sockets.route(client, is_request, number)
        return None if link is None else self._links[link]

    def dismiss(self, number: int) -> None:
        """Forget a link, and close it if it is open."""
        self.sockets.dismiss(number)
        del self._links[number]
        if not self._links:
            asyncio.get_running_loop().remove_reader(self.sockets.fileno())

    def turn_soon(self, turn: Callable[[], None]) -> None:
        """Call *turn* after all frames that have come are handed over. What it sends leaves at once."""
        self._turn = turn
        self.wake_soon()

    def wake_soon(self) -> None:
        """There is something to do, though nothing may have come."""
        if not self._is_awake and self._alarm is None:
            self._alarm = asyncio.get_running_loop().call_soon(self.wake)

    def wake(self) -> None:
        """Read all sockets, let the owner work on what has come, and write what that has led to."""
        self.work(self.receive(FRAMES_MAX))

    def work(self, received: list[tuple[int, list[bytes]]]) -> None:
        """The same with frames that were read before, by the numbers of their links."""
        if self._alarm is not None:
            self._alarm.cancel()
            self._alarm = None
        self._is_awake = True
        try:
            for number, frames in received:
                self._links[number].hand_over(frames)
            turn, self._turn = self._turn, None
            if turn is not None:
                turn()
        finally:
            self._is_awake = False
            if self.sockets.flush():
                self.look_after_links()
            if self._turn is not None:
                self.wake_soon()

    def look_after_links(self) -> None:
        """Some links have ended, or sent too fast, or have more frames than their share."""
        loop = asyncio.get_running_loop()
        for number, pause_seconds, error in self.sockets.take_news():
            if pause_seconds is not None:
                loop.call_later(pause_seconds, self._resume, number)
            elif number in self._links:
                loop.call_soon(self._links[number].ended, error)
        self.wake_soon()

    def _resume(self, number: int) -> None:
        self.sockets.resume(number)
        self.wake_soon()


def switchboard_if_compiled() -> Switchboard | None:
    """A new switchboard; None: the compiled parts are not used."""
    return Switchboard() if native.is_used else None


class CompiledLink(Link):
    """A link on a `Switchboard`."""

    is_compiled = True

    def __init__(
        self,
        peer: Peer,
        handler: LinkHandler,
        on_gone: Callable[[Link, str], None],
        switchboard: Switchboard,
        number: int,
        descriptor: int,
    ) -> None:
        super().__init__(peer, handler, on_gone)
        self._switchboard = switchboard
        self._sockets = switchboard.sockets
        self._number = number
        self._descriptor = descriptor
        self._socket_status = os.fstat(descriptor)
        self._final_counters: LinkCounters | None = None
        """What it has counted; None: it is still counting."""

    @property
    def counters(self) -> LinkCounters:
        """What went over the link so far."""
        return self._final_counters or LinkCounters(*self._sockets.counters(self._number))

    @property
    def unsent_bytes(self) -> int:
        """The bytes that wait to be written."""
        return self._sockets.unsent_bytes(self._number)

    @property
    def pending_bytes(self) -> int:
        """How many bytes have come of a frame that is not complete yet."""
        return self._sockets.pending_bytes(self._number)

    @property
    def _open_descriptor(self) -> int:
        return -1 if self.is_closing else self._descriptor

    def send(self, frame: bytes, at_once: bool = False) -> bool:
        """Queue *frame*, or write it *at_once*."""
        if self._final_counters is not None:
            self._final_counters.dropped += 1
            return False
        is_sent = self._sockets.send(self._number, frame, at_once)
        if not (at_once and is_sent):
            self._switchboard.wake_soon()
        return is_sent

    def hand_over(self, frames: list[bytes]) -> None:
        """These frames have come. If the handler fails, it loses the link."""
        if self._close_reason is not None:
            return
        try:
            self._handler.frames_received(self, frames)
        except Exception as error:  # noqa: BLE001 - the event loop reports it, as it does for other connections
            context = {"message": f"the handler of {self} failed", "exception": error, "protocol": self}
            asyncio.get_running_loop().call_exception_handler(context)
            self.connection_lost(error)

    def ended(self, error: BaseException | None) -> None:
        """The compiled part has closed the connection. `ssl` runs the handlers of signals, so *error* may be one such
        as KeyboardInterrupt, which is meant for the program."""
        if error is None or isinstance(error, Exception):
            self.connection_lost(error)
        else:
            self.connection_lost(InterruptedError("a signal has interrupted TLS"))
            raise error

    def data_received(self, data: bytes) -> None:
        """These bytes came with the end of the handshake."""
        self._sockets.put_back(self._number, data)
        self._switchboard.wake_soon()

    def note(self, takes_part: bool) -> None:
        """Its client has asked how this replica is, or for something else."""
        self._sockets.note(self._number, takes_part)

    def let_go(self) -> None:
        """Close the copy of the connection in a process that was forked."""
        try:
            self._sockets.let_go(self._number)
        except RuntimeError:
            # `ssl` lets other threads run. One of them forked then, so here the compiled part is in use for ever. If it
            # had just closed the socket, the descriptor may be another file's by now.
            with suppress(OSError):
                if os.path.samestat(os.fstat(self._descriptor), self._socket_status):
                    os.close(self._descriptor)

    def _finish(self) -> None:
        self._sockets.close(self._number)
        self._switchboard.wake_soon()

    def _cut(self) -> None:
        self._sockets.abort(self._number)
        self._switchboard.wake_soon()

    def _forget(self) -> None:
        self._final_counters = self.counters
        self._switchboard.dismiss(self._number)
