"""The Redis-specific parts of `quorate up`, `invoke`, `bench` and `verify`."""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Sequence
from typing import Final

from quorate import features
from quorate.messages.tree import Path
from quorate.redis.engine.operation import (
    DATABASES,
    Pipeline,
    Transaction,
    Waiting,
    decode_operation,
    encode_command,
    encode_operation,
    unwrap_restricted,
)
from quorate.redis.engine.parser import CommandParser
from quorate.redis.engine.pieces import Generous, decode_part, is_part
from quorate.redis.text import format_command
from quorate.services.table import keys_in_leaf

KEYS: Final = 10_000
VALUE_BYTES: Final = 32


def redis_operation(words: Sequence[bytes]) -> bytes:
    """Encode one Redis command as an operation on database 0."""
    return encode_operation(Pipeline(0, 2, encode_command(words)))


def show_operation(operation: bytes) -> str:
    """The commands of an operation, as one would type them."""
    if is_part(operation):
        if not isinstance(part := decode_part(operation), Generous):
            return repr(part)
        operation = part.operation
    decoded = decode_operation(unwrap_restricted(operation, features.SCRIPT_PERMISSIONS)[1])
    if isinstance(decoded, Waiting):
        decoded = decoded.pipeline
    if not isinstance(decoded, Pipeline | Transaction):
        return repr(decoded)
    return "; ".join(map(format_command, _commands_of(decoded)))


def _commands_of(operation: Pipeline | Transaction) -> Iterator[list[bytes]]:
    commands, selected = CommandParser().parse(operation.commands, features.STRICT_PARSING), 0
    if isinstance(operation, Transaction):
        commands = [[b"MULTI"], *commands, [b"EXEC"]]
        for watched in operation.watched:
            if watched.database != selected:
                selected = watched.database
                yield [b"SELECT", b"%d" % selected]
            yield [b"WATCH", watched.key]
    if operation.database != selected:
        yield [b"SELECT", b"%d" % operation.database]
    yield from commands


def load(only_reads: bool) -> Iterator[bytes]:
    """Return an endless benchmark workload that cycles through `KEYS` keys with SET, or GET if *only_reads*."""
    verb, *value = [b"GET"] if only_reads else [b"SET", b"x" * VALUE_BYTES]
    return itertools.cycle([redis_operation([verb, b"quorate-bench:%04d" % number, *value]) for number in range(KEYS)])


def count_keys(path: Path, leaf: bytes) -> int:
    """Count the Redis keys in a leaf of the state tree. Leaves of the service's internal tables count as 0."""
    return keys_in_leaf(path, leaf) if path and path[0] < DATABASES else 0


def examples(host: str, port: int, invoke: str) -> list[str]:
    """Return example shell commands: a write through the gateway, and a direct read."""
    at = "" if (host, port) == ("127.0.0.1", 6379) else f" -h {host} -p {port}"
    return [
        f"redis-cli{at} set greeting hello    # of Debian's redis-tools, or any other Redis client",
        f"{invoke} GET greeting    # without the gateway: no single replica is trusted",
    ]
