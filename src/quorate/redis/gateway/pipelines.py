"""How much of a client's pipeline becomes one operation."""

from __future__ import annotations

from typing import Final

from quorate.gateways.weight import Weight
from quorate.redis.gateway.limits import GatewayLimits
from quorate.redis.gateway.scanner import Scanner

PIPELINE_BYTES_MAX: Final = 32 * 1024
"""Maximum size of the pipelined commands sent as one operation, typically a few hundred.

This keeps one client from delaying others, and an operation's replies below the cluster's `reply_bytes_max`.
"""
LONG_PIPELINE_BYTES_MAX: Final = 256 * 1024
"""The same on long links, where each operation costs a round trip."""
LONG_PIPELINE_COMMANDS: Final = 4096
"""Number of commands from which such a pipeline grows no further, so that it fits the work budget."""


def long_pipeline_bytes(weight: Weight, limits: GatewayLimits) -> int:
    """Return how many bytes to send at once on long links, so that they and their replies fit one message. Only a
    cluster that knows pieces lets the gateway make up for replies that do not."""
    fitting = weight.sent_share_of(limits.message_bytes // 2) if limits.scan.are_pieces_known else 0
    return min(max(fitting, PIPELINE_BYTES_MAX), LONG_PIPELINE_BYTES_MAX)


def take_pipeline(scanner: Scanner, bytes_max: int) -> bytes:
    """Consume about *bytes_max* bytes of plain commands, and not many more than `LONG_PIPELINE_COMMANDS`."""
    pipeline = scanner.take_run(min(bytes_max, PIPELINE_BYTES_MAX))
    # Each command begins with an asterisk. One in a value only makes the pipeline shorter.
    while PIPELINE_BYTES_MAX <= len(pipeline) < bytes_max and pipeline.count(b"\r\n*") < LONG_PIPELINE_COMMANDS:
        if not (run := scanner.take_run(min(bytes_max - len(pipeline), PIPELINE_BYTES_MAX))):
            break
        pipeline += run
    return pipeline
