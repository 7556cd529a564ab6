"""The operations that the gateway sends. Only this module knows how the Redis service wants them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from quorate.errors import MalformedMessage
from quorate.redis.engine import operation
from quorate.redis.engine.operation import (
    Messages,
    Pipeline,
    Tails,
    Transaction,
    Versions,
    Waiting,
    Watched,
    encode_operation,
)
from quorate.redis.gateway.session import Session, WatchedKey


def encode_pipeline(session: Session, commands: bytes) -> bytes:
    """Execute *commands* one after the other. The result is all their replies, one behind the other."""
    return encode_operation(Pipeline(session.database, session.protocol, commands))


def encode_waiting(session: Session, commands: bytes, line: bytes, since: int, following: int | None) -> bytes:
    """Execute a command that waits, if it is the turn of its client."""
    return encode_operation(Waiting(line, since, following, Pipeline(session.database, session.protocol, commands)))


def encode_transaction(session: Session, commands: bytes, watched: Mapping[WatchedKey, int]) -> bytes:
    """Execute *commands* if every watched key still has its version. The result is one array reply, or a null."""
    keys = [Watched(database, key, version) for (database, key), version in watched.items()]
    return encode_operation(Transaction(session.database, session.protocol, commands, keys))


def encode_versions(keys: Sequence[WatchedKey]) -> bytes:
    """Ask for the versions of *keys*."""
    return encode_operation(Versions(list(keys)))


def decode_versions(result: bytes, count: int) -> list[int] | None:
    """The *count* versions in the result of `encode_versions`. None: the result is something else."""
    try:
        versions = operation.decode_versions(result)
    except MalformedMessage:
        return None
    return versions if len(versions) == count else None


def encode_question_for_messages(after: int | None) -> bytes:
    """Ask for the published messages after this one. None: ask only for the number of the newest one."""
    return encode_operation(Messages(after))


def encode_question_for_tails(database: int, keys: Sequence[bytes]) -> bytes:
    """Ask for the newest ids of streams."""
    return encode_operation(Tails([(database, key) for key in keys]))
