"""Links whose sockets the native extension reads and writes after the handshake.

All such links of a replica or client share one `Switchboard`. When any is readable, one event loop callback reads all
sockets, lets the owner process the frames, and writes the output. Otherwise each link would cost several callbacks.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from quorate import native
from quorate.net import forks
from quorate.net.cipher import LinkKeys
from quorate.net.connection import FrameBytesMax, Link, LinkCounters, LinkHandler
from quorate.net.handshake import Peer
from quorate.net.limits import LinkLimits
from quorate.net.tls import RECORDS

if TYPE_CHECKING or native.is_used:
    from quorate_native import Switchboard as Sockets

FRAMES_MAX: Final = 256
"""Maximum number of frames read per event loop turn, shared evenly among links, so that a flood delays others only
briefly."""


class Switchboard:
    """Multiplexes the native links of one replica or client in one event loop. Requires the native extension."""

    def __init__(self) -> None:
        self.sockets: Final = Sockets()
        """The native set of sockets."""
        self.receive: Callable[[int], list[tuple[int, list[bytes]]]] = self.sockets.receive
        """Reads about the given number of frames, and returns those for the handlers, by link number. An owner of all
        links may replace it with a faster function."""
        self.has_strays = False
        """Whether any link remains on an asyncio transport."""
        self._links: dict[int, CompiledLink] = {}
        self._on_readable: Callable[[], None] = self.wake
        self._is_awake = False
        self._alarm: asyncio.Handle | None = None
        """The scheduled call of `wake`, if any."""
        self._turn: Callable[[], None] | None = None

    def admit(
        self,
        peer: Peer,
        transport: asyncio.Transport,
        handler: LinkHandler,
        limits: LinkLimits,
        sizes: FrameBytesMax,
        on_gone: Callable[[Link, str], None],
        keys: LinkKeys | None,
    ) -> Link | None:
        """Take over a connection's socket and return its link, or None if it must stay on its asyncio transport."""
        if transport.get_write_buffer_size():  # the handshake is not fully sent yet
            self.has_strays = True
            return None
        rate = limits.client_rate if peer.replica_id is None else limits.replica_rate
        bounds = (*sizes, limits.queue_bytes_max)
        encryption = keys or transport.get_extra_info(RECORDS)
        try:
            descriptor = os.dup(transport.get_extra_info("socket").fileno())
            number = self.sockets.admit(descriptor, peer.replica_id, peer.public_key, bounds, rate, encryption)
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
        """Set the callback for readable sockets. It must call `wake` or `work` for whatever it does not handle."""
        self._on_readable = on_readable
        if self._links:
            asyncio.get_running_loop().add_reader(self.sockets.fileno(), on_readable)

    def disown(self) -> None:
        """Remove the owner's callbacks, so that any further frames go to the links' own handlers."""
        self.receive = self.sockets.receive
        self.use(self.wake)

    def link(self, number: int) -> Link:
        """The link with this number."""
        return self._links[number]

    def route(self, client: bytes, is_request: bool, number: int) -> Link | None:
        """Return the link on which a client's request or read arrived, like `Roster.origin`."""
        link = self.sockets.route(client, is_request, number)
        return None if link is None else self._links[link]

    def dismiss(self, number: int) -> None:
        """Forget a link, and close it if it is open."""
        del self._links[number]
        if not self._links:  # the last link takes the descriptor with it
            asyncio.get_running_loop().remove_reader(self.sockets.fileno())
        self.sockets.dismiss(number)

    def turn_soon(self, turn: Callable[[], None]) -> None:
        """Call *turn* once all received frames are delivered, and flush its output at once."""
        self._turn = turn
        self.wake_soon()

    def wake_soon(self) -> None:
        """Schedule a call of `wake`, even if no socket is readable."""
        if not self._is_awake and self._alarm is None:
            self._alarm = asyncio.get_running_loop().call_soon(self.wake)

    def wake(self) -> None:
        """Read all sockets, dispatch the frames, and flush the output."""
        self.work(self.receive(FRAMES_MAX))

    def work(self, received: list[tuple[int, list[bytes]]]) -> None:
        """Dispatch frames that were already read, given by link number, then run the pending turn and flush."""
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
        """Handle links that have closed, exceeded their rate limit, or have frames left to read."""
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
    """Return a new switchboard, or None if the native extension is not in use."""
    return Switchboard() if native.is_used else None


class CompiledLink(Link):
    """A link whose socket the native extension reads and writes, through a `Switchboard`."""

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
        self._final_counters: LinkCounters | None = None
        """The counters at the time of closing; None while the link is open."""
        forks.close_on_fork(self, descriptor)

    @property
    def counters(self) -> LinkCounters:
        """The link's traffic counters."""
        return self._final_counters or LinkCounters(*self._sockets.counters(self._number))

    @property
    def unsent_bytes(self) -> int:
        """Number of bytes waiting to be written."""
        return self._sockets.unsent_bytes(self._number)

    @property
    def pending_bytes(self) -> int:
        """Number of bytes received of an incomplete frame."""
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
        """Pass received frames to the handler, and close the link if it raises."""
        if self._close_reason is not None:
            return
        try:
            self._handler.frames_received(self, frames)
        except Exception as error:  # noqa: BLE001 - the event loop reports it, as it does for other connections
            context = {"message": f"the handler of {self} failed", "exception": error, "protocol": self}
            asyncio.get_running_loop().call_exception_handler(context)
            self.connection_lost(error)

    def ended(self, error: BaseException | None) -> None:
        """Handle a connection that native code has closed. `ssl` runs signal handlers, so *error* may be meant for the
        program, like KeyboardInterrupt, and is then re-raised."""
        if error is None or isinstance(error, Exception):
            self.connection_lost(error)
        else:
            self.connection_lost(InterruptedError("a signal has interrupted TLS"))
            raise error

    def data_received(self, data: bytes) -> None:
        """Pass on the bytes that arrived together with the end of the handshake."""
        self._sockets.put_back(self._number, data)
        self._switchboard.wake_soon()

    def note(self, takes_part: bool) -> None:
        """Record whether the client on this link sent a request (*takes_part*) or only a status query."""
        self._sockets.note(self._number, takes_part)

    def _finish(self) -> None:
        self._sockets.close(self._number)
        self._switchboard.wake_soon()

    def _cut(self) -> None:
        self._sockets.abort(self._number)
        self._switchboard.wake_soon()

    def _forget(self) -> None:
        self._final_counters = self.counters
        self._switchboard.dismiss(self._number)
