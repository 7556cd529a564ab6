"""How much of a client's pipeline becomes one operation."""

from __future__ import annotations

from typing import Final

from quorate.gateways.weight import Weight
from quorate.redis.gateway.limits import GatewayLimits
from quorate.redis.gateway.scanner import Scanner
from quorate.redis.gateway.script_weight import script_weight

PIPELINE_BYTES_MAX: Final = 32 * 1024
"""Maximum size of the pipelined commands sent as one operation, typically a few hundred.

This keeps one client from delaying others, and an operation's replies below the cluster's `reply_bytes_max`.
"""
LONG_PIPELINE_BYTES_MAX: Final = 256 * 1024
"""The same on long links, where each operation costs a round trip."""
LONG_PIPELINE_COMMANDS: Final = 4096
"""Number of commands from which such a pipeline grows no further, so that it fits the work budget."""


def long_pipeline_bytes(weight: Weight, limits: GatewayLimits) -> int:
    """Return how many bytes to send at once on long links, so that they and their replies fit one message."""
    fitting = weight.sent_share_of(limits.message_bytes // 2)
    return min(max(fitting, PIPELINE_BYTES_MAX), LONG_PIPELINE_BYTES_MAX)


def take_pipeline(scanner: Scanner, bytes_max: int) -> bytes:
    """Consume about *bytes_max* bytes of plain commands. Beyond `PIPELINE_BYTES_MAX`, many commands or scripts end the
    pipeline sooner."""
    pipeline = run = scanner.take_run(min(bytes_max, PIPELINE_BYTES_MAX))
    room, commands = bytes_max, 0
    while len(run) >= PIPELINE_BYTES_MAX and len(pipeline) < bytes_max:
        room -= len(run) + script_weight(run)
        commands += run.count(b"\r\n*")  # an asterisk begins each; one in a value only shortens the pipeline
        if room <= 0 or commands >= LONG_PIPELINE_COMMANDS:
            break
        pipeline += (run := scanner.take_run(min(room, PIPELINE_BYTES_MAX)))
    return pipeline
