"""Who gets in. NFS trusts the uid that a call claims, so whoever can make a call on a file may do anything to it.

Three things keep others out. A connection must come from a port that only root can use. Every call on a file needs a
handle, which cannot be guessed. And the first handle is given only for the export's name, a secret that works once.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable
from hashlib import blake2b
from hmac import compare_digest
from typing import Final, NamedTuple

from quorate.files.nfs.status import Status, need

RESERVED_PORTS: Final = range(1, 1024)
ALL_PORTS: Final = range(1, 1 << 16)

_NUMBER_BYTES: Final = 8
_MAC_BYTES: Final = 16
_NAME_BYTES: Final = 16


class Handle(NamedTuple):
    """A file, as one mount knows it. Inode numbers are never used twice, so a handle outlasts any rename."""

    mount: bytes
    """Drawn at each mount, and passed on to every handle that is reached from there. Clients choose their xids
    independently, and this tells them apart, also after a new connection or a restart of the gateway."""
    inode: int

    @classmethod
    def of_new_mount(cls, inode: int) -> Handle:
        """The first handle of a mount."""
        return cls(secrets.token_bytes(_NUMBER_BYTES), inode)


class Handles:
    """Handles as clients see them, with a MAC. A gateway with the same *key* accepts those of an earlier one."""

    def __init__(self, key: bytes) -> None:
        self._key = key

    def seal(self, handle: Handle) -> bytes:
        """The bytes for a client."""
        text = handle.mount + handle.inode.to_bytes(_NUMBER_BYTES)
        return text + blake2b(text, key=self._key, digest_size=_MAC_BYTES).digest()

    def open(self, sealed: bytes) -> Handle:
        """Raises Failed. A wrong MAC counts as stale, which it is after the cluster was restored or started empty."""
        need(len(sealed) == 2 * _NUMBER_BYTES + _MAC_BYTES, Status.BADHANDLE)
        handle = Handle(sealed[:_NUMBER_BYTES], int.from_bytes(sealed[_NUMBER_BYTES:-_MAC_BYTES]))
        need(compare_digest(sealed, self.seal(handle)), Status.STALE)
        return handle


class ExportName:
    """The secret that a client mounts. It works once, because `/proc/mounts` then shows it to every user.

    *announce* is told each name that takes the place of a spent one."""

    def __init__(self, announce: Callable[[str], None]) -> None:
        self._announce = announce
        self.current = secrets.token_hex(_NAME_BYTES)

    def check(self, name: bytes) -> None:
        """Raises Failed unless this is the name."""
        need(compare_digest(name, self.current.encode()), Status.ACCES)

    def spend(self, name: bytes) -> None:
        """The same, and then the name works no more."""
        self.check(name)
        self.current = secrets.token_hex(_NAME_BYTES)
        self._announce(self.current)
