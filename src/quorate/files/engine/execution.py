"""One call while it is executed: who asks, when, and which inodes they can reach."""

from __future__ import annotations

from typing import Final

from quorate.core.ports import Context
from quorate.files.engine.inodes import INODES, Inode
from quorate.files.engine.transaction import Table, Transaction
from quorate.files.protocol.calls import Call
from quorate.files.protocol.errors import Errno, Refused
from quorate.files.protocol.operations import FOUND

VOLUME_NAMES: Final = Table("volume name", bytes)
"""By the volume's root."""


class Execution:
    """What every operation is given."""

    def __init__(self, tx: Transaction, context: Context, call: Call) -> None:
        self.tx: Final = tx
        self.context: Final = context
        self.caller: Final = call.caller
        self.lease: Final = call.lease
        self.found = FOUND
        """The inode that `FOUND` stands for."""

    @property
    def now(self) -> int:
        """The agreed time in nanoseconds. A query that looks at it has to be ordered."""
        return self.context.time * 1000

    def may_use(self, volume: bytes) -> bool:
        """Whether the client's key reaches the volume of this name."""
        return not self.context.prefixes or volume.startswith(self.context.prefixes)

    def inode(self, number: int) -> Inode:
        """The inode that a client names. One outside its volumes looks like one that is gone."""
        inode = INODES.find(self.tx, self.found if number == FOUND else number)
        if inode is None or (self.context.prefixes and not self.may_use(VOLUME_NAMES.get(self.tx, inode.volume))):
            raise Refused(Errno.ESTALE)
        return inode
