"""Limits on a client's memory use at the gateway.

An oversized command is skipped and answered with an error. If its end is unknown or too far away, that is a protocol
error.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

from quorate.errors import ConfigurationError
from quorate.redis.engine.limits import AROUND_A_STRING, LONGEST_STRING

LINE_BYTES_MAX: Final = 65_536
"""Maximum length of an inline command or a length header (Redis: PROTO_INLINE_MAX_SIZE)."""
HOPELESS_BYTES: Final = 512 << 20
"""Argument length above which an oversized command is a protocol error instead of being skipped.

It is Redis's default proto-max-bulk-len.
"""
ARGUMENTS_BEFORE_AUTH: Final = 10
"""Maximum number of arguments before authentication, as in Redis."""
ARGUMENT_BYTES_BEFORE_AUTH: Final = 16_384
"""Maximum argument length before authentication, which limits an unauthenticated client to 160 KiB."""
SHORT_ARGUMENTS: Final = 8
SHORT_ARGUMENT_BYTES: Final = 255
"""Maximum argument count and argument length of a "short" command, which needs no further size checks."""
SHORT_COMMAND_BYTES: Final = 4096
"""Upper bound on the size of a short command."""


@dataclass(slots=True)
class ScanLimits:
    """Limits on command size, shared by all connections of a gateway. Raises ConfigurationError if they are too low."""

    command_bytes: int = 2 << 20
    """Maximum size of a command or a transaction."""
    argument_bytes: int = LONGEST_STRING
    """Maximum size of an argument (Redis: proto-max-bulk-len)."""
    arguments: int = 256 * 1024

    def allow(self, longest_string: int) -> None:
        """Set the size limits from the cluster's proto-max-bulk-len."""
        self.argument_bytes = longest_string
        self.command_bytes = longest_string + AROUND_A_STRING

    def __post_init__(self) -> None:
        is_too_little = self.command_bytes < SHORT_COMMAND_BYTES or self.arguments < SHORT_ARGUMENTS
        if is_too_little or self.argument_bytes < SHORT_ARGUMENT_BYTES:
            raise ConfigurationError(
                f"a gateway takes commands of up to {SHORT_COMMAND_BYTES} bytes, with {SHORT_ARGUMENTS} arguments of "
                f"{SHORT_ARGUMENT_BYTES} bytes, in any case: allow at least as many"
            )


@dataclass(frozen=True, slots=True)
class GatewayLimits:
    """The connection limit, timeouts and size limits of a gateway."""

    clients: int = 10_000
    """Maximum number of clients. It is reduced if the system allows too few file descriptors."""
    answer_seconds: float | None = 30.0
    """How long a command may wait for the cluster before its client is told that the outcome is unknown."""
    drain_seconds: float = 3.0
    """How long shutdown waits for outstanding replies."""
    scan: ScanLimits = field(default_factory=ScanLimits)
    message_bytes: int = 1 << 20
    """Maximum size of an operation sent in one message. Larger ones are sent in pieces, if the cluster supports it."""
