"""Access control. NFS trusts the uid that a call claims, so anyone who can make a call on a file has full access.

There are three protections. Connections must come from a privileged port. Every call on a file needs an unguessable
handle. And the first handle is issued only for the export name, which is a single-use secret.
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
    """An NFS file handle: a mount id and an inode. Inode numbers are never reused, and survive renames."""

    mount: bytes
    """A random id per mount, inherited by every handle derived from it.

    It distinguishes the xids of different clients, even across reconnects and gateway restarts.
    """
    inode: int

    @classmethod
    def of_new_mount(cls, inode: int) -> Handle:
        """Create the root handle of a mount, with a new mount id."""
        return cls(secrets.token_bytes(_NUMBER_BYTES), inode)


class Handles:
    """Encodes and verifies MAC-protected handles. They stay valid after a restart with the same *key*."""

    def __init__(self, key: bytes) -> None:
        self._key = key

    def seal(self, handle: Handle) -> bytes:
        """Encode a handle and append its MAC."""
        text = handle.mount + handle.inode.to_bytes(_NUMBER_BYTES)
        return text + blake2b(text, key=self._key, digest_size=_MAC_BYTES).digest()

    def open(self, sealed: bytes) -> Handle:
        """Verify and decode a handle. Raises Failed.

        A wrong MAC is reported as STALE, which is the cause after the cluster was restored or started empty.
        """
        need(len(sealed) == 2 * _NUMBER_BYTES + _MAC_BYTES, Status.BADHANDLE)
        handle = Handle(sealed[:_NUMBER_BYTES], int.from_bytes(sealed[_NUMBER_BYTES:-_MAC_BYTES]))
        need(compare_digest(sealed, self.seal(handle)), Status.STALE)
        return handle


class ExportName:
    """The secret export name. It is single-use, because `/proc/mounts` then shows it to every user.

    *announce* is called with each replacement name.
    """

    def __init__(self, announce: Callable[[str], None]) -> None:
        self._announce = announce
        self.current = secrets.token_hex(_NAME_BYTES)

    def check(self, name: bytes) -> None:
        """Raise Failed unless *name* is the current export name."""
        need(compare_digest(name, self.current.encode()), Status.ACCES)

    def spend(self, name: bytes) -> None:
        """Check *name*, then replace it with a new secret."""
        self.check(name)
        self.current = secrets.token_hex(_NAME_BYTES)
        self._announce(self.current)
