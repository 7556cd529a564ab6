"""The procedures of MOUNT (RFC 1813, appendix I), from which a client gets its first handle."""

from __future__ import annotations

from stat import S_ISDIR
from typing import Final

from quorate.files.nfs import rpc
from quorate.files.nfs.admission import Handle
from quorate.files.nfs.request import Export
from quorate.files.nfs.status import Status, need
from quorate.files.nfs.xdr import FALSE, opaque, words
from quorate.files.protocol.operations import GetRoot, Lookup

_PATH_BYTES_MAX: Final = 1024


async def mount(export: Export, call: rpc.Call) -> bytes:
    """Handle MNT: return the handle of the export or a subdirectory. libnfs tools mount their file's directory."""
    name, _, path = call.arguments.opaque(_PATH_BYTES_MAX).lstrip(b"/").partition(b"/")
    export.name.check(name)  # before the cluster is asked, so that a stranger learns nothing and costs it nothing
    file = await export.files.run(GetRoot(export.volume), call.caller)
    for step in filter(None, path.split(b"/")):
        file = (await export.files.run(Lookup(file.inode, step), call.caller)).file
    need(S_ISDIR(file.mode), Status.NOTDIR)
    export.name.spend(name)  # last, so that a mount that has failed can be tried again
    flavours = [rpc.AUTH_SYS]
    handle = export.handles.seal(Handle.of_new_mount(file.inode))
    return words(Status.OK) + opaque(handle) + words(len(flavours), *flavours)


async def unmount(export: Export, call: rpc.Call) -> bytes:
    """Handle UMNT as a no-op, since the gateway keeps no list of mounts."""
    call.arguments.opaque(_PATH_BYTES_MAX)
    return b""


async def empty_list(export: Export, call: rpc.Call) -> bytes:
    """Answer DUMP and EXPORT with an empty list. Anyone may call them, and the export name is a secret."""
    return FALSE
