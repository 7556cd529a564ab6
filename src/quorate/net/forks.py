"""Keeps a forked child away from its parent's links.

The child has copies of their keys and counters. If it wrote to one, it would use a nonce that the parent uses too,
which reveals both records. Its copy of a socket would also keep the connection open after the parent has closed it.
"""

from __future__ import annotations

import os
from contextlib import suppress
from typing import Final
from weakref import WeakKeyDictionary

_sockets: Final[WeakKeyDictionary[object, tuple[int, os.stat_result]]] = WeakKeyDictionary()


def close_on_fork(link: object, descriptor: int) -> None:
    """Have every forked child lose its copy of the socket, until `forget` is called."""
    with suppress(OSError):  # the connection is lost already
        _sockets[link] = descriptor, os.fstat(descriptor)


def forget(link: object) -> None:
    """Note that the socket of *link* is closed."""
    _sockets.pop(link, None)


def _replace_sockets() -> None:
    """The null device takes each socket's place, as a transport or the extension will still close its descriptor."""
    while _sockets:
        _, (descriptor, status) = _sockets.popitem()
        with suppress(OSError), open(os.devnull, "rb") as null:
            if os.path.samestat(os.fstat(descriptor), status):  # another thread may just have closed it
                os.dup2(null.fileno(), descriptor, inheritable=False)


if hasattr(os, "register_at_fork"):  # receipts are verified on Windows too
    os.register_at_fork(after_in_child=_replace_sockets)
