"""Lists what a closed connection has asked of the cluster, in the form in which `abandoned` recognises a copy."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from typing import Final

from quorate.redis.engine.numbers import parse_integer
from quorate.redis.engine.operation import encode_command
from quorate.redis.gateway.blocking import BLOCKING, parse_blocking
from quorate.redis.gateway.forms import SPECIAL_NAMES
from quorate.redis.gateway.reading import first_that_writes
from quorate.redis.gateway.scanner import Command
from quorate.redis.gateway.session import Queue, WatchedKey
from quorate.redis.gateway.transaction import commands_to_ship

_MULTI: Final = b"*1\r\n$5\r\nMULTI\r\n"
_EXEC: Final = b"*1\r\n$4\r\nEXEC\r\n"


def as_transaction(commands: bytes) -> bytes:
    """Enclose *commands* in MULTI and EXEC."""
    return _MULTI + commands + _EXEC


def forms_of_transaction(commands: bytes, watched: Collection[WatchedKey]) -> Iterator[bytes]:
    """Yield what a copy of a transaction is recognised by: its commands, and the keys that it watches.

    A client that watches keys computes its commands again from what it reads, which may be the first one's result.
    """
    yield as_transaction(commands)
    if watched:
        yield encode_command([b"WATCH", *(b"%d %b" % key for key in sorted(watched))])


def resendable(
    commands: Iterable[Command], database: int, watched: Iterable[WatchedKey], queue: Queue | None
) -> list[tuple[int, bytes]]:
    """Return each command or whole transaction with its database, or nothing if none of them writes.

    The reads of a pipeline belong to it. If their copies waited, the client would give up and send its writes again.
    """
    found = list(_for_the_cluster(commands, database, set(watched), queue and Queue(list(queue.commands))))
    return found if any(first_that_writes(raw) for _, raw in found) else []


def _for_the_cluster(
    commands: Iterable[Command], database: int, watched: set[WatchedKey], queue: Queue | None
) -> Iterator[tuple[int, bytes]]:
    begun_in = database
    for command in commands:
        if command.refusal:
            continue
        if command.name == b"select" and (number := parse_integer(command.arguments()[-1])) is not None:
            database = number
        if queue is not None and command.name in (b"exec", b"discard"):
            if command.name == b"exec":
                yield from ((begun_in, form) for form in forms_of_transaction(commands_to_ship(queue), watched))
            queue, watched = None, set()
        elif queue is not None:
            queue.commands.append(command)
        elif command.name == b"multi":
            queue, begun_in = Queue(), database
        elif command.name == b"watch":
            watched.update((database, key) for key in command.arguments()[1:])
        elif command.name == b"unwatch":
            watched.clear()
        elif command.name not in SPECIAL_NAMES or (command.name in BLOCKING and parse_blocking(command) is None):
            yield database, command.raw
