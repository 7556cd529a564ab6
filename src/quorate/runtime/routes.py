"""Reply routing: a reply uses the link that delivered its request (SESS-5).

`native/src/links/routes.rs` does the same for the links that the native extension reads.
"""

from __future__ import annotations

from typing import Final

from quorate.core.sessions import place_of
from quorate.messages.protocol import Message, Request
from quorate.messages.reads import Await, Read
from quorate.runtime.ports import Link

BROADCAST_MAX: Final = 64
"""A reply without a known route is sent on all of its client's links, if there are at most this many. Older clients
rely on that."""
SESSION_ROUTES: Final = 32_768
READ_ROUTES: Final = 8192
AWAIT_ROUTES: Final = 32_768


class _Recent:
    """A map that keeps at least the *size* keys that were used last, and at most twice as many."""

    def __init__(self, size: int) -> None:
        self._size = size
        self._new: dict[int, Link] = {}
        self._old: dict[int, Link] = {}

    def put(self, key: int, link: Link) -> None:
        if len(self._new) >= self._size:
            self._old, self._new = self._new, {}
        self._new[key] = link

    def get(self, key: int) -> Link | None:
        link = self._new.get(key)
        if link is None and (link := self._old.get(key)) is not None:
            self.put(key, link)
        return link


class Routes:
    """The routes of one client. Each kind has its own bound, so that many reads do not displace an idle session."""

    def __init__(self) -> None:
        self._sessions = _Recent(SESSION_ROUTES)
        self._reads = _Recent(READ_ROUTES)
        self._awaits = _Recent(AWAIT_ROUTES)

    def learn(self, message: Message, link: Link) -> None:
        """Record *link* as the route for replies to *message*."""
        if type(message) is Request:
            self._sessions.put(place_of(message.session, message.timestamp), link)
        elif type(message) is Read:
            self._reads.put(message.nonce, link)
        elif type(message) is Await:
            self._awaits.put(message.nonce, link)

    def find(self, is_request: bool, number: int) -> Link | None:
        """Return the link that delivered this request or nonce. It may be closed by now."""
        return self._sessions.get(number) if is_request else self._reads.get(number) or self._awaits.get(number)
