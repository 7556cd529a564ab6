"""The context passed to NFS procedures: the export, and the current call."""

from __future__ import annotations

import secrets
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Final, TypeVar

from quorate.errors import PermissionDenied
from quorate.files.client import AsyncFiles
from quorate.files.nfs import rpc
from quorate.files.nfs.admission import ExportName, Handle, Handles
from quorate.files.nfs.xdr import opaque, words
from quorate.files.protocol.limits import NAME_BYTES_MAX, TRANSFER_BYTES_MAX
from quorate.files.protocol.operations import DEFAULT_VOLUME, EndLease, Operation, Query
from quorate.files.protocol.results import Result

R = TypeVar("R", bound=Result)

VERIFIER_BYTES: Final = 8
READ_BYTES_MAX: Final = 128 << 10
"""Maximum size of a read or a listing. Results above 256 KiB, including attributes, would have to be ordered."""
_HANDLE_BYTES_MAX: Final = 64
IS_HEAVY: Final = ContextVar("is_heavy", default=False)
"""Whether the current call's connection has heavy traffic (`gateways.weight`), and so uses the bulk client."""


@dataclass
class Export:
    """A volume exported by this gateway process."""

    files: AsyncFiles
    handles: Handles
    name: ExportName
    volume: bytes = DEFAULT_VOLUME
    write_bytes_max: int = TRANSFER_BYTES_MAX
    write_verifier: bytes = field(default_factory=lambda: secrets.token_bytes(VERIFIER_BYTES))
    """The NFS write verifier. It changes only when the gateway restarts, which makes clients resend their writes."""
    is_read_only: bool | None = None
    """Whether the gateway's key may only read. None: not known yet. A key's permissions never change."""

    async def learn_permission(self) -> None:
        """Set `is_read_only` by trying a no-op write. A folder from `quorate join` does not record it.

        Call this after a successful read, because a key that the cluster does not know yet is denied too."""
        if self.is_read_only is None:
            try:
                with suppress(OSError):  # there is no lease to end
                    await self.files.run(EndLease())
            except PermissionDenied:
                self.is_read_only = True
            else:
                self.is_read_only = False


class Request:
    """A call of NFS. Its first argument, a handle, has been read and checked."""

    def __init__(self, export: Export, call: rpc.Call) -> None:
        self.export: Final = export
        self.arguments: Final = call.arguments
        self._call = call
        self._handle = self._read_handle()
        self.inode: Final = self._handle.inode

    def read_inode(self) -> int:
        """Read and verify a handle argument, and return its inode."""
        return self._read_handle().inode

    def read_name(self, at_most: int = NAME_BYTES_MAX) -> bytes:
        """Read a name argument. An overlong one is cut to *at_most* + 1 bytes, so that it is still refused."""
        return self.arguments.opaque()[: at_most + 1]

    def handle_of(self, inode: int) -> bytes:
        """Encode the file handle (`nfs_fh3`) of *inode*, for the same mount as this request."""
        return opaque(self.export.handles.seal(Handle(self._handle.mount, inode)))

    async def run(self, operation: Operation[R], *after: Operation[Result]) -> R:
        """Execute the operations in *after* and then *operation*, atomically and as the caller.

        A client retransmits an unanswered call, possibly to a new gateway. The token makes that return the first
        answer.
        """
        token = b"" if isinstance(operation, Query) else self._handle.mount + words(self._call.xid)
        files = self.export.files.bulk() if IS_HEAVY.get() else self.export.files
        return await files.run(operation, self._call.caller, after=after, token=token)

    def _read_handle(self) -> Handle:
        return self.export.handles.open(self.arguments.opaque(_HANDLE_BYTES_MAX))
