"""SHA-256 digests, domain-separated by a prefix for each kind of data."""

from __future__ import annotations

from hashlib import sha256
from typing import Final

import msgspec

from quorate.messages.protocol import Batch

DIGEST_BYTES: Final = 32
WHOLE_BYTES_MAX: Final = 256
"""Largest results that are always sent in full: a digest would save little."""


def request_digest(payload: bytes) -> bytes:
    """The digest of a request's bytes, without their authentication."""
    digest = sha256(b"quorate request")
    digest.update(payload)  # avoids copying a large payload
    return digest.digest()


def batch_digest(time: int, request_digests: list[bytes]) -> bytes:
    """The digest of a batch: the proposed time in microseconds and its requests' digests in order."""
    return sha256(b"quorate batch" + time.to_bytes(8, "big") + b"".join(request_digests)).digest()


def checkpoint_digest(service_digest: bytes, tables_digest: bytes) -> bytes:
    """The digest in a CHECKPOINT. It covers the service's state and the core's replicated tables."""
    return sha256(b"quorate checkpoint" + service_digest + tables_digest).digest()


def reply_digest(outcome: int, results: tuple[bytes | None, ...]) -> bytes:
    """The digest of a reply's outcome and results, in which correct replicas agree."""
    return sha256(b"quorate reply" + msgspec.msgpack.encode((outcome, results))).digest()


def answer_digest(result: bytes) -> bytes:
    """Return the digest of a read's result, with which an AWAIT names the result that its client already has."""
    return sha256(b"quorate answer" + result).digest()


def results_bytes(results: tuple[bytes | None, ...]) -> int:
    """Return the total size of a request's results."""
    return sum([len(result) for result in results if result is not None])


def encoded_bytes(results: tuple[bytes | None, ...]) -> int:
    """Return about how much room results take. Unlike `results_bytes`, it counts empty and missing ones too."""
    return results_bytes(results) + 2 * len(results)


def are_large(results: tuple[bytes | None, ...]) -> bool:
    """Whether the results are so large that a digest may be sent instead (OSDI'99 5.1)."""
    return results_bytes(results) > WHOLE_BYTES_MAX


NULL_BATCH: Final = Batch(time=0, requests=())
"""The null request. It goes through all three phases and changes nothing (OSDI'99 4.4)."""
NULL_DIGEST: Final = batch_digest(0, [])
