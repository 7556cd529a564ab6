"""The work that no replicated service can avoid, in processor seconds, from parts that are measured on their own.

The parts are those of libsodium, OpenSSL and the kernel, so that a floor does not move when Quorate does. Only
executing a command is Quorate's own.
"""

from __future__ import annotations

import os
import socket
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from hashlib import sha256
from pathlib import Path
from statistics import median
from typing import Final, NamedTuple

from nacl.bindings import crypto_scalarmult_ed25519_base
from nacl.signing import SigningKey

from benchmarks.load.operations import maker
from benchmarks.plan import DEFAULT_OPERATIONS
from benchmarks.processes import LOOPBACK
from benchmarks.results import Floors
from quorate.core.ports import Context
from quorate.redis.engine import RedisService

_PIECE_BYTES: Final = 1 << 20
_SMALL_BYTES: Final = 128
"""About a request with a small value, a vote or a reply."""
_ROUNDS: Final = 5
_PIECES: Final = 25
_CALLS: Final = 400


class ByteCosts(NamedTuple):
    """Processor seconds a byte, with pieces of 1 MiB."""

    digest: float
    link: float
    disk: float


def measure(directory: Path) -> Floors:
    """On this machine, now."""
    small, key = os.urandom(_SMALL_BYTES), SigningKey.generate()
    of_bytes = byte_costs(directory)
    return Floors(
        signature=_cost(lambda: key.sign(small), _CALLS),
        verification=_verification(),
        message=_message(small),
        sync=_sync(small, directory),
        execution=_execution(),
        byte_hashed=of_bytes.digest,
        byte_sent=of_bytes.link,
        byte_written=of_bytes.disk,
    )


def byte_costs(directory: Path) -> ByteCosts:
    """On this machine, now."""
    piece = os.urandom(_PIECE_BYTES)
    costs = _cost(lambda: sha256(piece), _PIECES), _link(piece), _sync(piece, directory)
    return ByteCosts(*(cost / _PIECE_BYTES for cost in costs))


def _cost(work: Callable[[], object], calls: int) -> float:
    """Of one call, in all threads. The median of some rounds leaves out the first, which finds the caches cold."""
    rounds = []
    for _ in range(_ROUNDS):
        began = time.process_time()
        for _ in range(calls):
            work()
        rounds.append((time.process_time() - began) / calls)
    return median(rounds)


def _verification() -> float:
    """With a known key it is two multiplications of a fixed point. libsodium's own knows no key, and takes longer."""
    scalar = os.urandom(32)
    return 2 * _cost(lambda: crypto_scalarmult_ed25519_base(scalar), _CALLS)


@contextmanager
def _connection() -> Iterator[tuple[socket.socket, socket.socket]]:
    with (
        socket.create_server((LOOPBACK, 0)) as server,
        socket.create_connection(server.getsockname()) as sender,
        server.accept()[0] as receiver,
    ):
        sender.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        yield sender, receiver


def _message(data: bytes) -> float:
    """Sent and received by one thread: waking a process is left out, as a busy one is awake."""
    with _connection() as (sender, receiver):
        return _cost(lambda: (sender.sendall(data), receiver.recv(len(data), socket.MSG_WAITALL)), _CALLS)


def _link(piece: bytes) -> float:
    with _connection() as (sender, receiver), ThreadPoolExecutor(1) as pool, sender:
        pool.submit(_drain, receiver)
        return _cost(lambda: sender.sendall(piece), _PIECES)


def _drain(receiver: socket.socket) -> None:
    buffer = bytearray(_PIECE_BYTES)
    while receiver.recv_into(buffer):
        pass


def _sync(data: bytes, directory: Path) -> float:
    with tempfile.TemporaryFile(buffering=0, dir=directory) as file:
        return _cost(lambda: (file.write(data), os.fdatasync(file)), _PIECES)


def _execution() -> float:
    service, context = RedisService(), Context(bytes(32), 1, bytes(32), 1)
    operations = list(map(maker(DEFAULT_OPERATIONS), range(DEFAULT_OPERATIONS.keys)))
    return _cost(lambda: [service.execute(each, context) for each in operations], 1) / len(operations)
