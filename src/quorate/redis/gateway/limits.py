"""How much memory one client may use at the gateway. A command that is too large is read to its end without being kept,
and answered with an error. If its end cannot be known or is too far away, that is a protocol error."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

from quorate.errors import ConfigurationError
from quorate.redis.engine.limits import AROUND_A_STRING, LONGEST_STRING

LINE_BYTES_MAX: Final = 65_536
"""The longest inline command, and the longest line that announces a number (Redis: PROTO_INLINE_MAX_SIZE)."""
HOPELESS_BYTES: Final = 512 << 20
"""An argument that is said to be longer is not read to its end (Redis: the default of proto-max-bulk-len)."""
ARGUMENTS_BEFORE_AUTH: Final = 10
"""How many arguments a command may have before its client has given its password (as in Redis)."""
ARGUMENT_BYTES_BEFORE_AUTH: Final = 16_384
"""How long each of these arguments may be. So a client without a password can use 160 KiB of memory, and no more."""
SHORT_ARGUMENTS: Final = 8
SHORT_ARGUMENT_BYTES: Final = 255
"""A short command has at most so many arguments, each of at most so many bytes. It is accepted without further
checks."""
SHORT_COMMAND_BYTES: Final = 4096
"""More than any short command has."""


@dataclass(slots=True)
class ScanLimits:
    """The limits that may differ between gateways. All connections of a gateway share them."""

    command_bytes: int = 2 << 20
    """The longest command, and the longest transaction."""
    argument_bytes: int = LONGEST_STRING
    """The longest argument (Redis: proto-max-bulk-len)."""
    arguments: int = 256 * 1024
    are_pieces_known: bool = False
    """Whether the cluster takes operations, and gives replies, that are too large for one message."""

    def allow(self, longest_string: int) -> None:
        """The setting proto-max-bulk-len of the cluster has this value. It exists since format 2 of the state."""
        self.argument_bytes = longest_string
        self.command_bytes = longest_string + AROUND_A_STRING
        self.are_pieces_known = True

    def __post_init__(self) -> None:
        is_too_little = self.command_bytes < SHORT_COMMAND_BYTES or self.arguments < SHORT_ARGUMENTS
        if is_too_little or self.argument_bytes < SHORT_ARGUMENT_BYTES:
            raise ConfigurationError(
                f"a gateway takes commands of up to {SHORT_COMMAND_BYTES} bytes, with {SHORT_ARGUMENTS} arguments of "
                f"{SHORT_ARGUMENT_BYTES} bytes, in any case: allow at least as many"
            )


@dataclass(frozen=True, slots=True)
class GatewayLimits:
    """How much a gateway accepts."""

    clients: int = 10_000
    """The most clients. There are fewer if the system does not give enough file descriptors."""
    answer_seconds: float | None = 30.0
    """How long a command may wait for the cluster before its client is told that the outcome is unknown."""
    drain_seconds: float = 3.0
    """How long a stop waits for outstanding replies."""
    scan: ScanLimits = field(default_factory=ScanLimits)
    message_bytes: int = 1 << 20
    """The largest operation that travels in one message. Larger ones travel in pieces, if the cluster knows these."""
