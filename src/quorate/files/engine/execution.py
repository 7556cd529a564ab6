"""The execution context of one call: its caller, its time, and the inodes that it may access."""

from __future__ import annotations

from typing import Final

from quorate import features
from quorate.contract.authority import Authority
from quorate.core.ports import Context
from quorate.files.engine.inodes import INODES, Inode
from quorate.files.engine.transaction import Table, Transaction
from quorate.files.protocol.calls import Call
from quorate.files.protocol.errors import Errno, Refused
from quorate.files.protocol.operations import DEFAULT_VOLUME, FOUND, ROOT

VOLUME_NAMES: Final = Table("volume name", bytes)
"""Volume names, keyed by root inode. A removed volume has no row."""


def is_whole_name(prefix: bytes) -> bool:
    """Whether a key's prefix opens only the volume of that name, so that `user1` does not open `user10`."""
    return prefix[-1:].isalnum()


class OperationContext:
    """The context passed to every operation handler."""

    def __init__(
        self, tx: Transaction, context: Context, call: Call, authority: Authority, *, can_wait: bool = False
    ) -> None:
        self.tx: Final = tx
        self.context: Final = context
        self.authority: Final = authority
        self.caller: Final = call.caller
        self.lease: Final = call.lease
        self.can_wait: Final = can_wait
        self.found = FOUND
        """The inode last looked up or created in this call, to which the `FOUND` placeholder resolves."""

    @property
    def now(self) -> int:
        """The agreed time in nanoseconds. Reading it forces a query to be ordered."""
        return self.context.time * 1000

    def may_use(self, volume: bytes) -> bool:
        """Whether the client's prefixes allow access to the named volume."""
        prefixes = self.context.prefixes
        if not prefixes or volume in prefixes:
            return True
        if self.context.state_format >= features.WHOLE_VOLUME_NAMES:
            prefixes = tuple(prefix for prefix in prefixes if not is_whole_name(prefix))
        return volume.startswith(prefixes)

    def inode(self, number: int) -> Inode:
        """Return an inode by number. Fails with ESTALE if it is missing or outside the client's volumes."""
        inode = INODES.find(self.tx, self.found if number == FOUND else number)
        if inode is None or not self._reaches(inode.volume):
            raise Refused(Errno.ESTALE)
        return inode

    def _reaches(self, volume: int) -> bool:
        name = DEFAULT_VOLUME if volume == ROOT else VOLUME_NAMES.find(self.tx, volume)  # saves most calls a read
        return name is not None and self.may_use(name)
