"""The procedures that list a directory (RFC 1813, 3.3.16 and 3.3.17).

A cookie stays valid whatever happens to its directory. So the cookie verifier is constant, and is not checked.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

from quorate.files.nfs.attributes import post_op
from quorate.files.nfs.request import READ_BYTES_MAX, VERIFIER_BYTES, Request
from quorate.files.nfs.status import Status, need
from quorate.files.nfs.xdr import FALSE, TRUE, Reader, hypers, opaque, words
from quorate.files.protocol.operations import ReadDirectory
from quorate.files.protocol.results import Entry, Listing

_COOKIE_MAX: Final = 2**63 - 1
_ENTRIES_MAX: Final = 256
"""Maximum entries per reply. Even with the longest names and attributes, they fit in `READ_BYTES_MAX`."""
_ENTRY_BYTES_MIN: Final = 28
_ENTRY_PLUS_BYTES_MIN: Final = 156
_END_BYTES: Final = 8


async def read_directory(request: Request) -> bytes:
    """Handle READDIR: list a directory's entries from a cookie on."""
    cookie, room = _read_cookie(request.arguments), request.arguments.word()
    listing = await request.run(ReadDirectory(request.inode, cookie, _count(room // _ENTRY_BYTES_MIN)))
    return _fitted(listing, room, _entry)


async def read_directory_plus(request: Request) -> bytes:
    """Handle READDIRPLUS: list entries with attributes and handles. Only `maxcount` is a hard limit, not `dircount`."""
    cookie, room_for_names, room = _read_cookie(request.arguments), request.arguments.word(), request.arguments.word()
    count = _count(min(room_for_names // _ENTRY_BYTES_MIN, room // _ENTRY_PLUS_BYTES_MIN))
    listing = await request.run(ReadDirectory(request.inode, cookie, count, with_attributes=True))
    return _fitted(listing, room, partial(_entry_plus, request))


def _read_cookie(arguments: Reader) -> int:
    cookie, _verifier = arguments.hyper(), arguments.fixed(VERIFIER_BYTES)
    need(cookie <= _COOKIE_MAX, Status.BAD_COOKIE)
    return cookie


def _count(may_fit: int) -> int:
    return min(max(may_fit, 1), _ENTRIES_MAX)


def _entry(entry: Entry) -> bytes:
    return TRUE + hypers(entry.inode) + opaque(entry.name) + hypers(entry.cookie)


def _entry_plus(request: Request, entry: Entry) -> bytes:
    if entry.file is None:  # the caller may not search the directory, and a handle would get around that
        return _entry(entry) + FALSE + FALSE
    return _entry(entry) + post_op(entry.file) + TRUE + request.handle_of(entry.inode)


def _fitted(listing: Listing, room: int, encode: Callable[[Entry], bytes]) -> bytes:
    """A reply with as many entries as fit into *room* bytes."""
    head = post_op(listing.directory) + bytes(VERIFIER_BYTES)
    left = min(room, READ_BYTES_MAX) - len(head) - _END_BYTES
    entries: list[bytes] = []
    for entry in map(encode, listing.entries):
        if len(entry) > left:
            break
        entries.append(entry)
        left -= len(entry)
    is_at_end = listing.is_complete and len(entries) == len(listing.entries)
    need(left >= 0 and (entries or is_at_end), Status.TOOSMALL)
    return b"".join((head, *entries, FALSE, words(is_at_end)))
