"""The procedures that look names up, make them and remove them (RFC 1813, 3.3)."""

from __future__ import annotations

from stat import S_IFBLK, S_IFCHR, S_IFIFO, S_IFSOCK

from quorate.files.nfs.attributes import KINDS, NO_CHANGE, NewAttributes, post_op, read_wanted, wcc
from quorate.files.nfs.request import VERIFIER_BYTES, Request
from quorate.files.nfs.status import Failed, Status
from quorate.files.nfs.xdr import TRUE
from quorate.files.protocol import operations
from quorate.files.protocol.limits import TARGET_BYTES_MAX
from quorate.files.protocol.operations import FOUND, Operation
from quorate.files.protocol.results import Named

_UNCHECKED, _GUARDED, _EXCLUSIVE = range(3)
_PRIVATE_FILE, _PRIVATE_DIRECTORY = 0o600, 0o700
"""Default modes, used if the client specifies none."""


async def lookup(request: Request) -> bytes:
    """Handle LOOKUP: return the handle and attributes of a name in a directory."""
    found = await request.run(operations.Lookup(request.inode, request.read_name()))
    return request.handle_of(found.file.inode) + post_op(found.file) + post_op(found.directory)


async def create(request: Request) -> bytes:
    """Handle CREATE: create a regular file. In exclusive mode, the client sets the attributes afterwards."""
    directory, name, how = request.inode, request.read_name(), request.arguments.word(at_most=_EXCLUSIVE)
    if how == _EXCLUSIVE:
        verifier = request.arguments.fixed(VERIFIER_BYTES)
        creation = operations.Create(directory, name, _PRIVATE_FILE, is_exclusive=True, verifier=verifier)
        return await _make(request, creation, NewAttributes())
    wanted = read_wanted(request.arguments)
    mode = wanted.mode_or(_PRIVATE_FILE)
    try:
        return await _make(request, operations.Create(directory, name, mode, is_exclusive=True), wanted)
    except FileExistsError:
        if how == _GUARDED:
            raise
    # As with `open`, a file that is there already may be truncated, but keeps its owner and its mode.
    return await _make(request, operations.Create(directory, name, mode), NewAttributes(size=wanted.size))


async def make_directory(request: Request) -> bytes:
    """Handle MKDIR: create a directory."""
    name, wanted = request.read_name(), read_wanted(request.arguments)
    creation = operations.MakeDirectory(request.inode, name, wanted.mode_or(_PRIVATE_DIRECTORY))
    return await _make(request, creation, wanted._replace(size=None))


async def make_symlink(request: Request) -> bytes:
    """Handle SYMLINK: create a symbolic link."""
    name, wanted, target = request.read_name(), read_wanted(request.arguments), request.read_name(TARGET_BYTES_MAX)
    return await _make(request, operations.MakeSymlink(request.inode, name, target), wanted._replace(size=None))


async def make_special(request: Request) -> bytes:
    """Handle MKNOD: create a device, FIFO or socket."""
    arguments = request.arguments
    name, kind = request.read_name(), KINDS.get(arguments.word())
    if kind is None or kind not in (S_IFBLK, S_IFCHR, S_IFIFO, S_IFSOCK):
        raise Failed(Status.BADTYPE)
    wanted = read_wanted(arguments)
    device = (arguments.word(), arguments.word()) if kind in (S_IFBLK, S_IFCHR) else (0, 0)
    creation = operations.MakeSpecial(request.inode, name, kind, wanted.mode_or(_PRIVATE_FILE), device)
    return await _make(request, creation, wanted._replace(size=None))


async def remove(request: Request) -> bytes:
    """Handle REMOVE: unlink a file."""
    return wcc((await request.run(operations.Unlink(request.inode, request.read_name()))).directory)


async def remove_directory(request: Request) -> bytes:
    """Handle RMDIR: remove an empty directory."""
    return wcc((await request.run(operations.RemoveDirectory(request.inode, request.read_name()))).directory)


async def rename(request: Request) -> bytes:
    """Handle RENAME: move a directory entry, replacing any existing target."""
    name, new_directory, new_name = request.read_name(), request.read_inode(), request.read_name()
    renamed = await request.run(operations.Rename(request.inode, name, new_directory, new_name))
    return wcc(renamed.source) + wcc(renamed.target)


async def link(request: Request) -> bytes:
    """Handle LINK: create a hard link."""
    directory, name = request.read_inode(), request.read_name()
    named = await request.run(operations.Link(request.inode, directory, name))
    return post_op(named.file) + wcc(named.directory)


async def _make(request: Request, creation: Operation[Named], wanted: NewAttributes) -> bytes:
    """Atomically run *creation*, which sets the mode, and apply the other *wanted* attributes. Return the reply."""
    others = wanted._replace(mode=None)
    if others == NewAttributes():
        named = await request.run(creation)
        file, directory = named.file, wcc(named.directory)
    else:
        file, directory = (await request.run(others.set_on(FOUND), creation)).after, NO_CHANGE
    return TRUE + request.handle_of(file.inode) + post_op(file) + directory
