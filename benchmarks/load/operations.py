"""The operations of a load. All systems get the same keys, and values of the same size."""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import Final

import msgspec

from quorate.redis.tools import redis_operation

_PREPARED_MAX: Final = 1000
"""Maximum number of keys whose requests are encoded before a turn."""
_STRIDE: Final = 2_654_435_761
"""A prime, so its multiples visit every key once. Random keys could repeat within a transaction, which etcd refuses."""


class Operations(msgspec.Struct, frozen=True, kw_only=True):
    """Writes or reads of keys, or calls of a class."""

    is_read: bool = False
    keys: int = 1000
    value_bytes: int = 32
    is_scattered: bool = False
    """Whether consecutive operations go to distant keys, from a random start."""
    class_name: str = ""
    """The class of `benchmarks.classes` to call instead."""
    is_once: bool = False
    """Whether each call has a new idempotency key."""

    @property
    def value(self) -> bytes:
        """The value of every key."""
        return b"v" * self.value_bytes


WRITES: Final = Operations()
READS: Final = Operations(is_read=True)


def key_of(number: int) -> bytes:
    """A key of 16 bytes."""
    return b"key-%012d" % number


def maker(operations: Operations, encode: Callable[[bytes], bytes]) -> Callable[[int], bytes]:
    """A function from an operation's number to its request. *encode* makes the request for a key."""
    before, _, after = encode(key_of(0)).partition(key_of(0))
    count = operations.keys
    first, stride = (random.randrange(count), _STRIDE) if operations.is_scattered else (0, 1)

    def compose(number: int) -> bytes:
        return before + key_of((first + number * stride) % count) + after

    if count > _PREPARED_MAX:
        return compose
    prepared = list(map(compose, range(count)))
    return lambda number: prepared[number % count]


def redis_maker(operations: Operations) -> Callable[[int], bytes]:
    """The `maker` of Quorate's GETs or SETs."""
    if operations.is_read:
        return maker(operations, lambda key: redis_operation([b"GET", key]))
    return maker(operations, lambda key: redis_operation([b"SET", key, operations.value]))


def answer_to(operations: Operations) -> bytes:
    """The Redis reply to each operation, once the keys are filled."""
    return b"$%d\r\n%b\r\n" % (operations.value_bytes, operations.value) if operations.is_read else b"+OK\r\n"
