"""The cluster as a mount calls it: without a time limit, and with an errno for every failure."""

from __future__ import annotations

import asyncio
import errno
import logging
from typing import Final

from quorate.errors import PermissionDenied, RequestFailed
from quorate.files.calling import Calls, Steps
from quorate.files.client import AsyncFiles, R, refusal
from quorate.files.fuse.clock import Clock
from quorate.files.protocol.calls import Caller
from quorate.files.protocol.operations import Operation, RenewLease

MOUNT: Final = Caller()
"""The caller of what the mount does for itself, and of what needs no permission."""
SILENCE_SECONDS: Final = 10.0
"""After so long a wait, the log says why programs hang."""

log: Final = logging.getLogger("quorate")


class Cluster(Calls):
    """Runs the calls of one mount. They raise only OSError."""

    def __init__(self, files: AsyncFiles) -> None:
        super().__init__(files)
        self.clock: Final = Clock()
        self.answers = 0
        """How many calls the cluster has carried out, renewals of the lease apart."""
        self._is_silent = False

    async def run_at_once(self, operation: Operation[R], caller: Caller, after: Steps = (), lease: int = 0) -> R:
        timer = asyncio.get_running_loop().call_later(SILENCE_SECONDS, self._note_silence)
        asked_at = self.clock.uptime()
        try:
            result = await super().run_at_once(operation, caller, after, lease)
        except RequestFailed as error:
            log.warning("call-failed", extra={"fields": {"operation": type(operation).__name__, "reason": str(error)}})
            raise refusal(errno.EACCES if isinstance(error, PermissionDenied) else errno.EIO) from error
        finally:
            timer.cancel()
        self.answers += not isinstance(operation, RenewLease)
        self.clock.learn(operation, result, asked_at)
        if self._is_silent:
            self._is_silent = False
            log.warning("cluster-answers-again")
        return result

    def _note_silence(self) -> None:
        if not self._is_silent:
            self._is_silent = True
            remedy = "programs wait; `quorate doctor` says why. After a restore, mount again"
            log.warning("cluster-does-not-answer", extra={"fields": {"remedy": remedy}})
