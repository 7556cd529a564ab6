"""The size of a request's frame. Pure."""

from __future__ import annotations

from itertools import accumulate
from typing import Final

from quorate.auth.authenticator import authentication_bytes
from quorate.config import ClusterConfiguration
from quorate.errors import OperationTooLarge, RequestRefused
from quorate.messages.protocol import OPERATIONS_MAX

OPERATION_HEADER_BYTES: Final = 5
"""Maximum encoding overhead per operation in a request."""


def request_bytes(configuration: ClusterConfiguration, operations: tuple[bytes, ...]) -> int:
    """An upper bound of the size of a request's frame, which `request_bytes_max` limits."""
    return request_overhead_bytes(configuration) + OPERATION_HEADER_BYTES * len(operations) + sum(map(len, operations))


def check_size(configuration: ClusterConfiguration, operations: tuple[bytes, ...]) -> None:
    """Raise RequestRefused unless the operations fit into one request."""
    if not 1 <= len(operations) <= OPERATIONS_MAX:
        raise RequestRefused(f"a request has 1 to {OPERATIONS_MAX} operations, not {len(operations)}: divide them")
    size, limit = request_bytes(configuration, operations), configuration.settings.request_bytes_max
    if size > limit:
        raise RequestRefused(
            f"the request needs {size} bytes, above the cluster's request_bytes_max of {limit}: make it smaller"
        )


def check_operation(configuration: ClusterConfiguration, operation: bytes) -> None:
    """Raise OperationTooLarge unless the operation fits into a request."""
    if len(operation) > (room := largest_operation(configuration)):
        why = f"the operation has {len(operation)} bytes; request_bytes_max leaves room for {room}: divide it"
        raise OperationTooLarge(why, room)


def first_that_fit(configuration: ClusterConfiguration, operations: tuple[bytes, ...]) -> tuple[bytes, ...]:
    """Return the longest prefix of *operations* that fits into one request."""
    room = configuration.settings.request_bytes_max - request_overhead_bytes(configuration)
    sizes = accumulate(OPERATION_HEADER_BYTES + len(operation) for operation in operations)
    return operations[: sum(size <= room for size in sizes)]


def largest_operation(configuration: ClusterConfiguration) -> int:
    """Maximum operation size that fits into a request."""
    overhead = request_overhead_bytes(configuration) + OPERATION_HEADER_BYTES
    return configuration.settings.request_bytes_max - overhead


def request_overhead_bytes(configuration: ClusterConfiguration) -> int:
    """An upper bound of the size of a request's frame without its operations."""
    return 128 + authentication_bytes(configuration)
