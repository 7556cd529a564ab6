"""One end of an encrypted link in the native extension, whose socket the test holds."""

import socket
from contextlib import suppress

from quorate.net.framing import frame

_BYTES_MAX = 1 << 20
_READ_BYTES = 32 << 10


class NativeEnd:
    def __init__(self, keys):
        from quorate_native import Switchboard

        here, self._socket = socket.socketpair()
        for end in here, self._socket:
            end.setblocking(False)
        self._board = Switchboard()
        self._link = self._board.admit(here.detach(), None, bytes(32), (_BYTES_MAX,) * 3, (1e12,) * 3, keys)

    def send(self, payload):
        """The records that carry this frame."""
        self._board.send(self._link, payload, True)
        assert self._board.unsent_bytes(self._link) == 0
        return self._socket.recv(_BYTES_MAX)

    def receive(self, data):
        """The whole frames that these bytes complete, with their lengths. Raises what has ended the link."""
        frames = []
        for start in range(0, len(data), _READ_BYTES):
            with suppress(ConnectionError):
                self._socket.sendall(data[start : start + _READ_BYTES])
            frames += [payload for _, payloads in self._board.receive(_BYTES_MAX) for payload in payloads]
        for _, _, error in self._board.take_news():
            raise error
        return b"".join(map(frame, frames))

    def close(self):
        self._socket.close()
