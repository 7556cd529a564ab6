"""Extra connection weight (`gateways.weight`) for scripts, whose cost is not reflected in message sizes."""

from __future__ import annotations

import re
from typing import Final

from quorate.redis.gateway.tools.rules import SCRIPTS

SCRIPT_BYTES: Final = 2 << 10
_SEARCHED_BYTES: Final = 512 << 10
"""More than any pipeline has. Beyond that there is only one large value."""
_SCRIPT_NAME: Final = re.compile(f"\r\n(?i:{'|'.join(sorted(SCRIPTS))})\r\n".encode())


def script_weight(commands: bytes) -> int:
    """Return the extra bytes that the scripts in *commands* count as when a connection's load is measured.

    Scripts are found by a regex, without parsing. A false match only makes the gateway send shorter pipelines.
    """
    return SCRIPT_BYTES * len(_SCRIPT_NAME.findall(commands, 0, _SEARCHED_BYTES))
