"""What scripts add to the weight of a connection (`gateways.weight`), as their work shows in no size."""

from __future__ import annotations

import re
from typing import Final

from quorate.redis.gateway.connection import PIPELINE_BYTES_MAX
from quorate.redis.gateway.tools.rules import SCRIPTS

SCRIPT_BYTES: Final = 2 << 10
_SCRIPT_NAME: Final = re.compile(f"\r\n(?i:{'|'.join(sorted(SCRIPTS))})\r\n".encode())


def script_weight(commands: bytes) -> int:
    """An estimate that needs no parsing. An argument that equals a command's name only makes pipelines shorter."""
    return SCRIPT_BYTES * len(_SCRIPT_NAME.findall(commands, 0, PIPELINE_BYTES_MAX))
