"""The size of a request's frame. Pure."""

from __future__ import annotations

from itertools import accumulate
from typing import Final

from quorate.auth.authenticator import authentication_bytes
from quorate.config import ClusterConfiguration

OPERATION_HEADER_BYTES: Final = 5
"""An operation adds at most so many bytes to a request, besides its own."""


def request_bytes(configuration: ClusterConfiguration, operations: tuple[bytes, ...]) -> int:
    """An upper bound of the size of a request's frame, which `request_bytes_max` limits."""
    return request_overhead_bytes(configuration) + OPERATION_HEADER_BYTES * len(operations) + sum(map(len, operations))


def first_that_fit(configuration: ClusterConfiguration, operations: tuple[bytes, ...]) -> tuple[bytes, ...]:
    """As many of the first operations as fit into one request."""
    room = configuration.settings.request_bytes_max - request_overhead_bytes(configuration)
    sizes = accumulate(OPERATION_HEADER_BYTES + len(operation) for operation in operations)
    return operations[: sum(size <= room for size in sizes)]


def largest_operation(configuration: ClusterConfiguration) -> int:
    """The most bytes of an operation that fits into a request."""
    overhead = request_overhead_bytes(configuration) + OPERATION_HEADER_BYTES
    return configuration.settings.request_bytes_max - overhead


def request_overhead_bytes(configuration: ClusterConfiguration) -> int:
    """An upper bound of the size of a request's frame without its operations."""
    return 128 + authentication_bytes(configuration)
