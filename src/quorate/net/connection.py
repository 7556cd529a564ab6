"""A link: an authenticated connection that carries frames.

In one turn of the event loop all frames for a link are written together, and all frames that one read brought are
handed over together.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, NamedTuple, Protocol

from quorate.host.tcp_info import round_trip_of, tcp_info_of
from quorate.messages.reasons import Code
from quorate.net import forks
from quorate.net.cipher import Cipher, InvalidRecord, LinkKeys
from quorate.net.framing import PREFIX_BYTES, FrameBuffer, FrameTooLarge
from quorate.net.handshake import Peer
from quorate.net.limits import LinkLimits, Meter

CLOSED_HERE: Final = "closed here"
CLOSED_THERE: Final = "closed by the other side"
FRAME_TOO_LARGE: Final = "frame too large"
INVALID_RECORD: Final = "invalid record"
_CLOSE_SECONDS: Final = 1.0
"""Time allowed for flushing queued frames when a link is closed."""
_LARGE_BYTES: Final = 8 << 10
"""Minimum number of partly received or unsent bytes for which `Link.progress` reports a large frame."""
_LATELY_MILLISECONDS: Final = 3000
_WRITE_BUFFER_BYTES: Final = 256 << 10
"""Transport buffer limit. Further frames wait in the link's own queue, where they are counted."""


class LinkHandler(Protocol):
    """Callbacks for a link's events. They run in the event loop's thread, and an exception closes the link."""

    def link_opened(self, link: Link) -> None:
        """Called once the peer is authenticated and frames may be sent."""

    def frames_received(self, link: Link, frames: list[bytes]) -> None:
        """Called with the frames that one read has completed, in order."""

    def link_closed(self, link: Link, reason: str) -> None:
        """Called once when an opened link has closed."""


class FrameBytesMax(NamedTuple):
    """The largest frame that may travel in each direction of a link."""

    incoming: int
    outgoing: int


@dataclass
class LinkCounters:
    """Traffic counters of a link."""

    frames_in: int = 0
    frames_out: int = 0
    bytes_in: int = 0
    bytes_out: int = 0
    dropped: int = 0
    """Frames that were not queued, as the queue was full or the link closed."""
    refused: int = 0
    """Outgoing frames rejected for exceeding the size limit, which indicates a bug in the sender."""


class _Outbox:
    """The frames that wait to be written, bounded in bytes."""

    __slots__ = ("_bytes_max", "_counters", "_frames", "_handle", "_loop", "_size", "_write", "is_paused")

    def __init__(self, write: Callable[[bytes], None], bytes_max: int, counters: LinkCounters) -> None:
        self.is_paused = False
        self._write = write
        self._bytes_max = bytes_max
        self._counters = counters
        self._loop = asyncio.get_running_loop()
        self._frames: list[bytes] = []
        self._size = 0
        self._handle: asyncio.Handle | None = None

    def __len__(self) -> int:
        return self._size

    def put(self, frame: bytes, at_once: bool = False) -> bool:
        """Queue *frame*, to be written with all others of this event loop iteration, or *at_once*. Returns False if
        there is no room."""
        size = len(frame) + PREFIX_BYTES
        if at_once and not self._size and not self.is_paused:
            self._counters.frames_out += 1
            self._counters.bytes_out += size
            self._write(len(frame).to_bytes(PREFIX_BYTES, "big") + frame)
            return True
        if self._size and self._size + size > self._bytes_max:
            return False
        self._size += size
        self._frames.append(len(frame).to_bytes(PREFIX_BYTES, "big"))
        self._frames.append(frame)
        if self._handle is None and not self.is_paused:
            self._handle = self._loop.call_soon(self.flush)
        return True

    def flush(self) -> None:
        """Write what is queued."""
        self._handle = None
        if self._size:
            frames, self._frames = self._frames, []
            self._counters.frames_out += len(frames) // 2
            self._counters.bytes_out += self._size
            self._size = 0
            self._write(b"".join(frames))

    def discard(self) -> None:
        """Drop the queued frames after the connection is lost."""
        if self._handle is not None:
            self._handle.cancel()
        self._counters.dropped += len(self._frames) // 2
        self._frames, self._size = [], 0


class Link:
    """An authenticated connection to one peer.

    If the queue to a slow peer is full, the newest frame is dropped and counted. The protocol retransmits as needed."""

    is_compiled = False
    """Whether native code handles the link's I/O (`net.switchboard`)."""

    def __init__(self, peer: Peer, handler: LinkHandler, on_gone: Callable[[Link, str], None]) -> None:
        self.peer: Final = peer
        self.close_code = Code.OTHER
        """The reason code passed to `link_closed`."""
        self._handler = handler
        self._on_gone = on_gone
        self._close_reason: str | None = None
        self.close_summary = ""
        self._is_gone = False
        self._abort_handle: asyncio.TimerHandle | None = None

    def __repr__(self) -> str:
        return f"Link({self.peer.name})"

    @property
    def counters(self) -> LinkCounters:
        """The link's traffic counters."""
        raise NotImplementedError

    @property
    def unsent_bytes(self) -> int:
        """Number of bytes waiting to be written."""
        raise NotImplementedError

    @property
    def pending_bytes(self) -> int:
        """Number of bytes received of an incomplete frame."""
        return 0

    @property
    def progress(self) -> int:
        """A value that changes while a large frame is moving in either direction, and is 0 if there is none."""
        tcp = tcp_info_of(self._open_descriptor)
        arrived = self.counters.bytes_in if self.pending_bytes >= _LARGE_BYTES else 0
        return arrived + (tcp.bytes_acked if tcp.notsent_bytes >= _LARGE_BYTES else 0)

    @property
    def bytes_received(self) -> int:
        """Total bytes received, including those of an incomplete frame."""
        return self.counters.bytes_in

    @property
    def brings_bytes(self) -> bool:
        """Whether data has arrived in the last three seconds; False if that is not known."""
        return tcp_info_of(self._open_descriptor).last_data_recv < _LATELY_MILLISECONDS

    @property
    def round_trip(self) -> float | None:
        """The shortest recent round trip of its TCP connection, in seconds; None: it is not known."""
        return round_trip_of(self._open_descriptor)

    @property
    def _open_descriptor(self) -> int:
        """The socket's file descriptor, or -1."""
        return -1

    @property
    def is_closing(self) -> bool:
        """Whether the link is closing or closed, and so drops frames."""
        return self._close_reason is not None

    def send(self, frame: bytes, at_once: bool = False) -> bool:
        """Queue *frame*, or write it *at_once*, which saves a turn of the event loop if no others follow. Returns
        False if it was dropped or refused."""
        raise NotImplementedError

    def note(self, takes_part: bool) -> None:
        """Record whether the client on this link sent a request (*takes_part*) or only a status query."""

    def close(self, reason: str = CLOSED_HERE) -> None:
        """Write what is queued, then close. The handler is told when the connection is gone."""
        if self._close_reason is None:
            self._close_reason = reason
            self._finish()
            self._abort_handle = asyncio.get_running_loop().call_later(_CLOSE_SECONDS, self._cut)

    def abort(self, reason: str) -> None:
        """Close at once, as the peer broke the rules of the link."""
        if self._close_reason is None:
            self._close_reason = reason
            self._cut()

    def data_received(self, data: bytes) -> None:
        """Process received bytes."""
        raise NotImplementedError

    def connection_lost(self, exc: Exception | None) -> None:
        """Clean up after the connection has ended, and notify the handler. Later calls do nothing."""
        if self._is_gone:
            return
        self._is_gone = True
        forks.forget(self)
        if self._close_reason is None:
            self._close_reason = CLOSED_THERE if exc is None else self._record_failure(exc)
        if self._abort_handle is not None:
            self._abort_handle.cancel()
        self._forget()
        self._on_gone(self, self._close_reason)
        self._handler.link_closed(self, self._close_reason)

    def _record_failure(self, error: Exception) -> str:
        """Set `close_code` and `close_summary` from *error*, and return the full close reason."""
        self.close_summary = "connection lost"
        if isinstance(error, FrameTooLarge):
            self.close_code, self.close_summary = Code.FRAME_TOO_LARGE, FRAME_TOO_LARGE
        elif isinstance(error, InvalidRecord):
            self.close_summary = INVALID_RECORD
        return f"{self.close_summary}: {error}"

    def _finish(self) -> None:
        """Write what is queued, and then end the connection."""
        raise NotImplementedError

    def _cut(self) -> None:
        """End the connection now."""
        raise NotImplementedError

    def _forget(self) -> None:
        """Release the resources of a closed connection."""
        raise NotImplementedError


class StreamLink(Link, asyncio.Protocol):
    """A link on an asyncio transport, used where the native extension does not take over the socket."""

    def __init__(
        self,
        peer: Peer,
        transport: asyncio.Transport,
        handler: LinkHandler,
        limits: LinkLimits,
        frame_bytes_max: FrameBytesMax,
        on_gone: Callable[[Link, str], None],
        meter: Meter,
        keys: LinkKeys | None,
    ) -> None:
        super().__init__(peer, handler, on_gone)
        cipher = self._cipher = None if keys is None else Cipher(keys)
        self._counters = LinkCounters()
        self._transport = transport
        self._frame_bytes_out_max = frame_bytes_max.outgoing
        self._buffer = FrameBuffer(frame_bytes_max.incoming)
        write = transport.write if cipher is None else lambda data: transport.write(cipher.encrypt(data))
        self._outbox = _Outbox(write, limits.queue_bytes_max, self._counters)
        self._reading = _Reading(transport, meter)
        transport.set_write_buffer_limits(_WRITE_BUFFER_BYTES)
        forks.close_on_fork(self, self._open_descriptor)

    @property
    def counters(self) -> LinkCounters:
        """The link's traffic counters."""
        return self._counters

    @property
    def unsent_bytes(self) -> int:
        """Number of bytes waiting to be written."""
        return len(self._outbox) + self._transport.get_write_buffer_size()

    @property
    def pending_bytes(self) -> int:
        """Number of bytes received of an incomplete frame."""
        return self._buffer.pending_bytes

    @property
    def _open_descriptor(self) -> int:
        end = None if self.is_closing else self._transport.get_extra_info("socket")
        return -1 if end is None else int(end.fileno())

    def send(self, frame: bytes, at_once: bool = False) -> bool:
        """Queue *frame*, or write it *at_once*."""
        if len(frame) > self._frame_bytes_out_max:
            self._counters.refused += 1
            return False
        if self._close_reason is not None or not self._outbox.put(frame, at_once):
            self._counters.dropped += 1
            return False
        return True

    def _finish(self) -> None:
        self._outbox.flush()
        self._reading.stop()
        self._transport.close()

    def _cut(self) -> None:
        self._forget()
        self._transport.abort()

    def _forget(self) -> None:
        self._outbox.discard()
        self._reading.stop()

    # ------------------------------------------------------------------------------- called by the event loop

    def data_received(self, data: bytes) -> None:
        """Hand over the frames that this read completed. Stop reading for a while if the peer sends too fast."""
        if self._close_reason is not None:
            return
        try:
            records = [data] if self._cipher is None else self._cipher.decrypt(data)
            frames = self._buffer.feed(data := b"".join(records))
        except (FrameTooLarge, InvalidRecord) as error:
            self.abort(self._record_failure(error))
            return
        counters = self._counters
        counters.bytes_in += len(data)
        counters.frames_in += len(frames)
        # A record costs about as much as a frame, and a peer may send a large frame in records of one byte.
        self._reading.charge(len(data), max(len(frames), len(records)))
        if frames:
            self._handler.frames_received(self, frames)

    def pause_writing(self) -> None:
        """Hold frames in the link's queue while the transport's buffer is full."""
        self._outbox.is_paused = True

    def resume_writing(self) -> None:
        """Flush the queue, now that the transport's buffer has drained."""
        self._outbox.is_paused = False
        if self._close_reason is None:
            self._outbox.flush()


class _Reading:
    """Stops reading from a peer that sends too fast. TCP then slows the peer down."""

    __slots__ = ("_handle", "_loop", "_meter", "_transport")

    def __init__(self, transport: asyncio.Transport, meter: Meter) -> None:
        self._transport = transport
        self._meter = meter
        self._loop = asyncio.get_running_loop()
        self._handle: asyncio.TimerHandle | None = None

    def charge(self, size: int, frames: int) -> None:
        """Account for received data, and pause reading if it exceeds the rate limit."""
        delay = self._meter.charge(size, frames, self._loop.time())
        if delay > 0 and self._handle is None:
            self._transport.pause_reading()
            self._handle = self._loop.call_later(delay, self._resume)

    def _resume(self) -> None:
        self._handle = None
        self._transport.resume_reading()

    def stop(self) -> None:
        """Cancel the timer that would resume reading."""
        if self._handle is not None:
            self._handle.cancel()
            self._handle = None
