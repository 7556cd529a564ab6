"""`quorate.once`, and the wire format of operations with an idempotency key. Replicas keep their `outcomes`."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from datetime import timedelta
from typing import Annotated, Final

import msgspec

from quorate.contract.idempotency_key import current_key
from quorate.objects.coordination.deliveries import GIVE_BACK
from quorate.objects.coordination.lock_queues import WAIT
from quorate.objects.declaration.methods import Method
from quorate.objects.wire.calls import encode_plain

KEY_LENGTH_MAX: Final = 255
KEEP_SECONDS: Final = 86_400
"""Stands for the default retention: a day, which replicas extend from state format 7 on."""
KEEP_SECONDS_MAX: Final = 30 * KEEP_SECONDS
KEYED: Final = encode_plain([("", "", "*once", None)])[:-1]
"""The bytes before a `Keyed`. Together they are a call that older state formats refuse."""
_LEASE_METHODS: Final = frozenset({"acquire", "renew", "release", "stand", "resign", "take", "done"})


class Keyed(msgspec.Struct, array_like=True, forbid_unknown_fields=True, gc=False):
    """An operation with its idempotency key."""

    key: Annotated[str, msgspec.Meta(min_length=1, max_length=KEY_LENGTH_MAX)]
    seconds: Annotated[int, msgspec.Meta(gt=0, le=KEEP_SECONDS_MAX)]
    operation: bytes


_decode: Final = msgspec.msgpack.Decoder(Keyed).decode


@contextmanager
def once(key: str, *, keep: float | timedelta | None = None) -> Iterator[None]:
    """Give an idempotency key to the write in a `with` block, in this thread or task and the tasks that it starts.

    Repeating the call with this key and equal arguments returns the first result, or raises the first exception, and
    changes nothing. Another write raises `KeyReused`: combine several with `together`. Reads and leases ignore the key.

    *key* has up to 255 characters, and is private to the client's organisation, or else to the client. The outcome is
    kept for 30 days. While the client's outcomes exceed 64 MiB, the oldest give way once they are a day old. With
    *keep*, in seconds and at most 30 days, it lasts for that long, however many there are.

    Example: `with quorate.once("invoice-7"): book.pay("bob", 5)`
    """
    seconds = keep.total_seconds() if isinstance(keep, timedelta) else keep
    if not isinstance(key, str) or not 0 < len(key) <= KEY_LENGTH_MAX:
        raise ValueError(f"an idempotency key is text of 1 to {KEY_LENGTH_MAX} characters, such as `str(uuid4())`")
    if seconds is not None and not 0 < seconds <= KEEP_SECONDS_MAX:
        raise ValueError("`keep` must be positive, and at most 30 days")
    token = current_key.set((key, encode_retention(seconds)))
    try:
        yield
    finally:
        current_key.reset(token)


def encode_retention(seconds: float | None) -> int:
    """Return `Keyed.seconds` for a retention, or for the default.

    Older clients and replicas know the default as exactly a day. So a day that was asked for travels as a second more,
    which is far less than the replicas' rounding of the expiry."""
    if seconds is None:
        return KEEP_SECONDS
    return whole + 1 if (whole := math.ceil(seconds)) == KEEP_SECONDS else whole


def with_key(operation: bytes, key: str, seconds: int = KEEP_SECONDS) -> bytes:
    """Add an idempotency key to an operation."""
    return KEYED + encode_plain((key, seconds, operation))


def key_for(methods: Iterable[Method]) -> tuple[str, int] | None:
    """Return the `current_key` if it applies to an operation that calls these methods."""
    key = current_key.get()
    return key if key is not None and not all(map(_ignores_keys, methods)) else None


def _ignores_keys(method: Method) -> bool:
    """Clients repeat the calls of leases by themselves, and an old grant would be worthless."""
    is_of_lease = method.name in _LEASE_METHODS and method.function.__module__ == "quorate.batteries"
    return method.only_reads or is_of_lease or method in (WAIT, GIVE_BACK)


def read_keyed(operation: bytes) -> Keyed | None:
    """Decode an operation that has exactly one valid key. Return None for any other."""
    try:
        keyed = _decode(operation[len(KEYED) :]) if operation.startswith(KEYED) else None
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError):
        return None
    return None if keyed is None or keyed.operation.startswith(KEYED) else keyed


def without_key(operation: bytes) -> bytes:
    """Return the calls of an operation, whether or not it has a key."""
    keyed = read_keyed(operation)
    return operation if keyed is None else keyed.operation
