"""Encodes the operations that the gateway sends to the Redis service."""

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
    """Encode a pipeline of *commands*. Its result is the concatenation of their replies."""
    return encode_operation(Pipeline(session.database, session.protocol, commands))


def encode_waiting(session: Session, commands: bytes, line: bytes, since: int, following: int | None) -> bytes:
    """Encode one attempt at a blocking pop. The replicas run it only if earlier waiters do not take priority."""
    return encode_operation(Waiting(line, since, following, Pipeline(session.database, session.protocol, commands)))


def encode_transaction(session: Session, commands: bytes, watched: Mapping[WatchedKey, int]) -> bytes:
    """Encode a transaction that runs only if the *watched* versions are unchanged. Its result is an array or null."""
    keys = [Watched(database, key, version) for (database, key), version in watched.items()]
    return encode_operation(Transaction(session.database, session.protocol, commands, keys))


def encode_versions(keys: Sequence[WatchedKey]) -> bytes:
    """Encode a query for the versions of *keys*."""
    return encode_operation(Versions(list(keys)))


def decode_versions(result: bytes, count: int) -> list[int] | None:
    """Decode the result of a versions query. Return None unless it has exactly *count* versions."""
    try:
        versions = operation.decode_versions(result)
    except MalformedMessage:
        return None
    return versions if len(versions) == count else None


def encode_question_for_messages(after: int | None) -> bytes:
    """Encode a query for the messages after number *after*, or for just the latest number if that is None."""
    return encode_operation(Messages(after))


def encode_question_for_tails(database: int, keys: Sequence[bytes]) -> bytes:
    """Encode a query for the last ids of streams."""
    return encode_operation(Tails([(database, key) for key in keys]))
