"""The work that no replicated file system can avoid, in processor seconds a byte, with pieces of 1 MiB."""

from __future__ import annotations

import os
import socket
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from hashlib import sha256
from pathlib import Path
from typing import Final, NamedTuple

from benchmarks.processes import LOOPBACK

_PIECE_BYTES: Final = 1 << 20
_PIECES: Final = 128


class Floors(NamedTuple):
    """Of all processes together."""

    write: float
    """The client hashes. Each of four replicas receives, and hashes and syncs twice: as a vote, and as state."""
    read: float
    """One replica checks its disk and sends, and the client checks again."""


def measure(directory: Path) -> Floors:
    """On this machine, now."""
    piece = os.urandom(_PIECE_BYTES)
    digest, link, disk = _cost(lambda: sha256(piece)), _link(piece), _disk(piece, directory)
    return Floors(digest + 4 * (link + 2 * digest + 2 * disk), link + 2 * digest)


def _cost(work: Callable[[], object]) -> float:
    began = time.process_time()
    for _ in range(_PIECES):
        work()
    return (time.process_time() - began) / (_PIECES * _PIECE_BYTES)


def _link(piece: bytes) -> float:
    with (
        socket.create_server((LOOPBACK, 0)) as server,
        ThreadPoolExecutor(1) as pool,
        socket.create_connection(server.getsockname()) as sender,
    ):
        pool.submit(_drain, server.accept()[0])
        return _cost(lambda: sender.sendall(piece))


def _drain(receiver: socket.socket) -> None:
    buffer = bytearray(_PIECE_BYTES)
    with receiver:
        while receiver.recv_into(buffer):
            pass


def _disk(piece: bytes, directory: Path) -> float:
    with tempfile.TemporaryFile(buffering=0, dir=directory) as file:

        def write() -> None:
            file.write(piece)
            os.fdatasync(file)

        return _cost(write)
