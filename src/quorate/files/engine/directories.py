"""The entries of directories: a row for each name, and pages in the order of the cookies.

The pages are the directory's contents. A cookie is never used again, so a listing neither repeats nor skips a name
that stays. An empty page becomes a hole, which costs a listing nothing.
"""

from __future__ import annotations

from collections.abc import Iterator
from stat import S_IFDIR, S_IFMT
from typing import Final

import msgspec
from msgspec.structs import replace

from quorate.files.engine import inodes, trees
from quorate.files.engine.execution import OperationContext
from quorate.files.engine.inodes import INODES, Inode
from quorate.files.engine.permissions import EXECUTE, need_rights
from quorate.files.engine.transaction import Table, Transaction
from quorate.files.protocol.errors import Errno, Refused, need
from quorate.files.protocol.limits import NAME_BYTES_MAX
from quorate.files.protocol.results import Entry

DOTS: Final = (b".", b"..")
_COOKIES_A_PAGE: Final = 64

_NAMES: Final = Table("name", tuple[int, int])
"""Maps (directory, name) to (inode, cookie)."""
_encode_page = msgspec.msgpack.Encoder().encode
_decode_page = msgspec.msgpack.Decoder(list[Entry]).decode


def searched(run: OperationContext, number: int) -> Inode:
    """Return a directory after checking that it still exists and that the caller may search it."""
    directory = run.inode(number)
    need(directory.is_directory, Errno.ENOTDIR)
    need_rights(run.caller, directory, EXECUTE)
    need(directory.links, Errno.ENOENT)
    return directory


def find(tx: Transaction, directory: Inode, name: bytes) -> Inode | None:
    """Return the inode for *name*, or None if there is none. Raises Refused for an invalid name."""
    need(name, Errno.ENOENT)
    need(len(name) <= NAME_BYTES_MAX, Errno.ENAMETOOLONG)
    need(b"/" not in name and b"\0" not in name, Errno.EINVAL)
    if name in DOTS:
        return directory if name == b"." else INODES.get(tx, directory.parent)
    row = _NAMES.find(tx, directory.number, name)
    return None if row is None else INODES.get(tx, row[0])


def get(tx: Transaction, directory: Inode, name: bytes) -> Inode:
    """Like `find`, but fail with ENOENT if the name does not exist."""
    inode = find(tx, directory, name)
    if inode is None:
        raise Refused(Errno.ENOENT)
    return inode


def entries_after(tx: Transaction, directory: Inode, cookie: int) -> Iterator[Entry]:
    """Yield the directory's entries after *cookie*, in order."""
    yield from [Entry(1, b".", directory.number, S_IFDIR), Entry(2, b"..", directory.parent, S_IFDIR)][cookie:]
    for page in trees.blocks_from(tx, directory.contents, cookie // _COOKIES_A_PAGE):
        yield from (entry for entry in _decode_page(page) if entry.cookie > cookie)


def pop_page(tx: Transaction, directory: Inode) -> list[Entry]:
    """Remove and return the first page of entries of a removed volume's directory. Link counts are not updated."""
    data = next(trees.blocks_from(tx, directory.contents, 0), None)
    if data is None:
        return []
    entries = _decode_page(data)
    for entry in entries:
        _NAMES.put(tx, None, directory.number, entry.name)
    contents = trees.write(tx, directory.contents, entries[0].cookie // _COOKIES_A_PAGE, b"")
    inodes.save(tx, replace(directory, contents=contents))
    return entries


def set_name(run: OperationContext, number: int, name: bytes, inode: Inode | None) -> Inode:
    """Point a directory entry at *inode*, or remove it if that is None.

    Return the updated directory. A replaced entry keeps its cookie.
    """
    tx = run.tx
    directory, row = INODES.get(tx, number), _NAMES.find(tx, number, name)
    cookie = directory.last_cookie + 1 if row is None else row[1]
    index = cookie // _COOKIES_A_PAGE
    data = trees.read(tx, directory.contents, index)
    page = {entry.cookie: entry for entry in _decode_page(data)} if data else {}

    was_directory = row is not None and page[cookie].kind == S_IFDIR
    if inode is None:
        del page[cookie]
    else:
        page[cookie] = Entry(cookie, name, inode.number, S_IFMT(inode.mode))
    _NAMES.put(tx, None if inode is None else (inode.number, cookie), number, name)

    directory = replace(
        directory,
        contents=trees.write(tx, directory.contents, index, _encode_page(list(page.values())) if page else b""),
        size=directory.size + (inode is not None) - (row is not None),
        links=directory.links + (inode is not None and inode.is_directory) - was_directory,
        last_cookie=max(directory.last_cookie, cookie),
    )
    return inodes.save(tx, inodes.modified(directory, run.now))
