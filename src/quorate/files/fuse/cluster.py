"""The cluster as a mount calls it: without a time limit, and with an errno for every failure."""

from __future__ import annotations

import errno
import logging
from typing import Final

from quorate.errors import PermissionDenied, RequestFailed
from quorate.files.calling import Calls, Steps
from quorate.files.client import R, refusal
from quorate.files.protocol.calls import Caller
from quorate.files.protocol.operations import Operation

MOUNT: Final = Caller()
"""The caller of what the mount does for itself, and of what needs no permission."""

log: Final = logging.getLogger("quorate")


class Cluster(Calls):
    """Runs the calls of one mount. They raise only OSError."""

    async def run_at_once(self, operation: Operation[R], caller: Caller, after: Steps = (), lease: int = 0) -> R:
        try:
            return await super().run_at_once(operation, caller, after, lease)
        except RequestFailed as error:
            log.warning("call-failed", extra={"fields": {"operation": type(operation).__name__, "reason": str(error)}})
            raise refusal(errno.EACCES if isinstance(error, PermissionDenied) else errno.EIO) from error
