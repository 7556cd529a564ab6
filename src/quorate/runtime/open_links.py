"""The open links of a replica: one for each replica, and any number for each client."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import chain

from quorate.core.sessions import place_of
from quorate.messages.protocol import Message, Reply
from quorate.messages.reads import ReadReply
from quorate.runtime.ports import Link
from quorate.runtime.routes import BROADCAST_MAX, Routes


class Roster:
    """The open links, indexed by peer."""

    def __init__(self, native_route: Callable[[bytes, bool, int], Link | None] | None = None) -> None:
        self._native_route = native_route
        self._routes: dict[bytes, Routes] = {}
        """Reply routes by client, for links that Python reads."""
        self._replicas: dict[int, Link] = {}
        self._clients: dict[bytes, list[Link]] = {}
        self._users: set[Link] = set()
        """Client links that have sent more than INSPECT."""
        self._onlookers: set[Link] = set()
        """Client links that have sent only INSPECT."""
        self._backing_up: set[Link] = set()
        """The links of clients that have asked for a backup."""
        self._others: set[Link] = set()
        """The links whose I/O is handled in Python."""
        self.outdated: set[Link] = set()
        """The links to peers before release 0.7."""

    @property
    def is_compiled(self) -> bool:
        """Whether compiled code reads and writes all links."""
        return not self._others

    def add(self, link: Link) -> None:
        """Register a new link. If a replica connects again, its new link replaces the old one, which may be dead
        unnoticed."""
        peer = link.peer
        if not link.is_compiled:
            self._others.add(link)
        if peer.is_outdated:
            self.outdated.add(link)
        if peer.replica_id is not None:
            self._replicas[peer.replica_id] = link
        else:
            self._clients.setdefault(peer.public_key, []).append(link)

    def remove(self, link: Link) -> None:
        """Unregister a closed link."""
        peer = link.peer
        self._others.discard(link)
        self.outdated.discard(link)
        if peer.replica_id is not None:
            if self._replicas.get(peer.replica_id) is link:
                del self._replicas[peer.replica_id]
            return
        self._users.discard(link)
        self._onlookers.discard(link)
        self._backing_up.discard(link)
        links = [other for other in self._clients.get(peer.public_key, ()) if other is not link]
        if links:
            self._clients[peer.public_key] = links
        else:
            self._clients.pop(peer.public_key, None)
            self._routes.pop(peer.public_key, None)

    def replica(self, replica_id: int) -> Link | None:
        """The link to one replica."""
        return self._replicas.get(replica_id)

    def replicas(self) -> Iterable[Link]:
        """The links to all connected replicas."""
        return self._replicas.values()

    def client(self, public_key: bytes) -> Iterable[Link]:
        """The links of one client: one for each process that has its key."""
        return self._clients.get(public_key, ())

    def looks_on(self, link: Link) -> None:
        """Record that a client link sent INSPECT. If it has sent nothing else, it gets no broadcast replies."""
        if link not in self._users:
            self._onlookers.add(link)
            link.note(takes_part=False)

    def takes_part(self, link: Link) -> None:
        """Mark a client link as active: it has sent something other than INSPECT."""
        if link not in self._users:
            self._users.add(link)
            self._onlookers.discard(link)
            link.note(takes_part=True)

    def backs_up(self, link: Link) -> None:
        """Mark a link as fetching a backup."""
        self._backing_up.add(link)

    def backing_up(self, public_key: bytes) -> Iterable[Link]:
        """Return a client's links that are fetching a backup. A gateway sharing the key must not be sent the state."""
        return [link for link in self.client(public_key) if link in self._backing_up]

    def learn_route(self, link: Link, message: Message) -> None:
        """Record the reply route for a client message received on a Python link."""
        key = link.peer.public_key
        if key not in self._routes:
            self._routes[key] = Routes()
        self._routes[key].learn(message, link)

    def origin(self, client: bytes, is_request: bool, number: int) -> Link | None:
        """Return the open link that delivered the request, READ or AWAIT identified by *number*."""
        link = self._routes[client].find(is_request, number) if client in self._routes else None
        if link in self._others:
            return link
        return None if self._native_route is None else self._native_route(client, is_request, number)

    def receivers(self, reply: Reply | ReadReply) -> Iterable[Link]:
        """SESS-5: return the links to send a reply on: the one that delivered the request, or else the client's
        `audience` unless it has more than `BROADCAST_MAX` links."""
        number = place_of(reply.session, reply.timestamp) if isinstance(reply, Reply) else reply.nonce
        link = self.origin(reply.client, isinstance(reply, Reply), number)
        if link is not None:
            return (link,)
        return self.audience(reply.client) if len(self._clients.get(reply.client, ())) <= BROADCAST_MAX else ()

    def audience(self, public_key: bytes) -> Iterable[Link]:
        """Return the links that get a reply with no known route: all except the INSPECT-only ones.

        For example, `quorate up` monitors with the gateway's key, and should not be woken by every reply.
        """
        links = self._clients.get(public_key, ())
        return [link for link in links if link not in self._onlookers] if self._onlookers else links

    def client_links(self) -> Iterable[Link]:
        """The links of all clients."""
        return chain.from_iterable(self._clients.values())

    def clients_with(self, link_count: int) -> list[str]:
        """The names of the clients that have at least this number of links."""
        return sorted(links[0].peer.name for links in self._clients.values() if len(links) >= link_count)

    def client_link_count(self) -> int:
        """How many links lead to clients."""
        return sum(map(len, self._clients.values()))
