"""Bounded, fair queues of pending requests and READs (facts 1.7, 3.4; C7).

The view-change timer runs for one client after the other (`places.Turn`), so a primary cannot ignore one client
while it serves the others (P7). The primary takes requests of each client in turn, so a client with many sessions
gets no more than the others.

When there is no room, a new request takes the place of an old one: of the same client, if it has as many as it may
have; else of the client that has most. So no client can keep the others out. Nor can a client fill the primary
alone, so that the primary would have to refuse what the backups pass on to it. A client that loses a place sends its
request again.
"""

from __future__ import annotations

from itertools import islice
from typing import Final, NamedTuple

from quorate.core.places import Places, Turn
from quorate.core.sessions import FIRST_OPENING, place_of
from quorate.messages.protocol import SEPARATE_BYTES, Request
from quorate.messages.reads import Read

SessionKey = tuple[bytes, int]

EARLIER_MAX: Final = 64
"""Maximum number of superseded large requests held per session. On a long link, TCP delivers a round trip's worth of
requests in one burst."""


def key_of(request: Request) -> SessionKey:
    """Return a request's queue key. Requests of one session share a key, except that each request to open a session has
    its own (SESS-2)."""
    return request.client, request.session if request.operations else place_of(request.session, request.timestamp)


class Waiting(NamedTuple):
    """An authentic request that is not executed yet."""

    request: Request
    digest: bytes
    frame: bytes


class LargeRequests:
    """Pending large requests, by digest (SEP-1, SEP-2).

    Earlier requests of a session are held too: its client may have their answers and go on, while their PRE-PREPAREs
    have not come here yet. They are bounded in number, and for each client in bytes."""

    def __init__(self, limit: int, bytes_per_client: int) -> None:
        self._limit = limit
        self._bytes_per_client = bytes_per_client
        self._by_digest: dict[bytes, Waiting] = {}
        self._earlier: dict[SessionKey, list[Waiting]] = {}
        """Each session's superseded requests, in arrival order."""
        self._bytes: dict[bytes, int] = {}
        """Total size of each client's superseded requests."""

    def __len__(self) -> int:
        return len(self._by_digest)

    def find(self, digest: bytes) -> Waiting | None:
        """The large request with this digest."""
        return self._by_digest.get(digest)

    def add(self, waiting: Waiting) -> None:
        """Index a pending request, if it is large."""
        if len(waiting.frame) > SEPARATE_BYTES:
            self._by_digest[waiting.digest] = waiting

    def remove(self, waiting: Waiting) -> None:
        """Remove a request from the index."""
        self._by_digest.pop(waiting.digest, None)

    def keep(self, key: SessionKey, waiting: Waiting) -> None:
        """Retain a superseded large request, evicting the session's oldest if necessary."""
        if len(waiting.frame) <= SEPARATE_BYTES or waiting.digest in self._by_digest:
            return
        while not self._has_room(key, len(waiting.frame)):
            if key not in self._earlier:
                return
            self.drop_until(key, self._earlier[key][0].request.timestamp)
        self._earlier.setdefault(key, []).append(waiting)
        self._by_digest[waiting.digest] = waiting
        self._bytes[key[0]] = self._bytes.get(key[0], 0) + len(waiting.frame)

    def drop_until(self, key: SessionKey, timestamp: int) -> None:
        """Drop the session's superseded requests up to and including *timestamp*."""
        if key not in self._earlier:
            return
        for earlier in self._earlier[key]:
            if earlier.request.timestamp <= timestamp:
                self.remove(earlier)
                self._bytes[key[0]] -= len(earlier.frame)
        self._earlier[key] = [earlier for earlier in self._earlier[key] if earlier.request.timestamp > timestamp]
        if not self._earlier[key]:
            del self._earlier[key]
        if not self._bytes[key[0]]:
            del self._bytes[key[0]]

    def _has_room(self, key: SessionKey, size: int) -> bool:
        return (
            len(self._by_digest) < self._limit
            and len(self._earlier.get(key, ())) < EARLIER_MAX
            and self._bytes.get(key[0], 0) + size <= self._bytes_per_client
        )


class WaitingRequests:
    """Requests pending execution: at most one per session, with limits on the total count, and on each client's count
    and bytes (C7)."""

    def __init__(self, limit: int, limit_per_client: int, bytes_per_client: int) -> None:
        self._limit = limit
        self._limit_per_client = limit_per_client
        self._bytes_per_client = bytes_per_client
        self._places = Places()
        self._bytes: dict[bytes, int] = {}
        self.total_bytes = 0
        """Total size of the pending requests."""
        self._entries: dict[SessionKey, Waiting] = {}
        self._ready: dict[bytes, dict[SessionKey, Waiting]] = {}
        self.large = LargeRequests(limit, bytes_per_client)
        self._kept_back: dict[SessionKey, int] = {}
        """Since when each session's request has been waiting to be forwarded, or forwarded again (SEP-4)."""

    def __len__(self) -> int:
        return len(self._entries)

    @property
    def has_ready(self) -> bool:
        """Whether any pending request is still unordered in this view."""
        return bool(self._ready)

    @property
    def ready_clients(self) -> int:
        """The number of clients with a request that is still unordered in this view."""
        return len(self._ready)

    def add(self, waiting: Waiting, is_ordered: bool = False) -> bool:
        """Queue a request. Return False if it or a newer one of its session is queued already, or there is no room.

        *is_ordered*: it came inside a PRE-PREPARE, so the primary need not order it again."""
        request = waiting.request
        key = key_of(request)
        present = self._entries.get(key)
        if present is not None and present.request.timestamp >= request.timestamp:
            if present.request.timestamp > request.timestamp and not is_ordered:  # a PRE-PREPARE has overtaken it
                self.large.keep(key, waiting)
            return False
        if len(waiting.frame) > self._bytes_per_client or (present is None and not self._has_place(request.client)):
            return False
        self._places.take(*key, request.timestamp)
        if present is not None:
            self.large.remove(self._drop(key))
            self.large.keep(key, present)
        self._entries[key] = waiting
        self._bytes[request.client] = self._bytes.get(request.client, 0) + len(waiting.frame)
        self.total_bytes += len(waiting.frame)
        while self._bytes[request.client] > self._bytes_per_client:
            self._remove((request.client, self._places.first(request.client)))
        self.large.add(waiting)
        if not is_ordered:
            self._ready.setdefault(request.client, {})[key] = waiting
        return True

    def _has_place(self, client: bytes) -> bool:
        """Make room for another request of this client, evicting an old one if necessary. Return whether it fits."""
        count, loser = self._places.count(client), client
        if count < self._limit_per_client:
            if len(self._entries) < self._limit:
                return True
            crowded = self._places.crowded()
            if self._places.count(crowded) > count + 1:
                loser = crowded
            elif not count:
                return False
        self._remove((loser, self._places.first(loser)))
        return True

    def get(self, client: bytes, session: int) -> Waiting | None:
        """The waiting request of a session."""
        return self._entries.get((client, session))

    def without_session(self, client: bytes) -> list[Request]:
        """The client's waiting requests of session 0."""
        places = self._places.sessions(client)
        return [self._entries[client, place].request for place in places if not 0 < place < FIRST_OPENING]

    def bytes_of(self, client: bytes) -> int:
        """Total size of a client's pending requests."""
        return self._bytes.get(client, 0)

    def turn(self) -> Turn | None:
        """The client that the view-change timer runs for; None: nothing waits."""
        return self._places.turn()

    def oldest_first(self) -> list[Waiting]:
        """Return all pending requests in arrival order."""
        return list(self._entries.values())

    def take(self, count: int, size: int) -> list[Waiting]:
        """Select the next batch round-robin by client: up to *count* requests and *size* bytes, but at least one
        request. They stay pending until they are executed."""
        taken: list[Waiting] = []
        while self._ready and len(taken) < count:
            client = next(iter(self._ready))
            sessions = self._ready[client]
            key = next(iter(sessions))
            waiting = sessions[key]
            size -= len(waiting.frame)
            if size < 0 and taken:
                break
            taken.append(waiting)
            del sessions[key]
            del self._ready[client]
            if sessions:
                self._ready[client] = sessions  # to the back: the other clients come first
        return taken

    def mark_ordered(self, request: Request) -> None:
        """Mark a request as proposed in this view, so that it is not proposed again."""
        key = key_of(request)
        present = self._entries.get(key)
        if present is not None and present.request.timestamp == request.timestamp:
            self._unready(key)

    def forget(self, client: bytes) -> None:
        """Forget all requests of a client. It has to send them again."""
        for key in [key for key in self._entries if key[0] == client]:
            self._remove(key)

    def executed(self, request: Request) -> None:
        """Remove the session's pending requests, up to and including this executed one."""
        key = key_of(request)
        present = self._entries.get(key)
        if present is not None and present.request.timestamp <= request.timestamp:
            self._remove(key)
        else:
            self._places.got_on(*key, request.timestamp)
        self.large.drop_until(key, request.timestamp)

    @property
    def kept_back_since(self) -> int | None:
        """The time at which the oldest delayed forward was scheduled, or None."""
        return next(iter(self._kept_back.values()), None)

    def keep_back(self, request: Request, now: int) -> None:
        """Schedule a request to be forwarded to the primary later (SEP-4)."""
        self._kept_back[key_of(request)] = now

    def take_kept_back(self, request: Request) -> bool:
        """Unschedule a request's delayed forward. Return True if it was scheduled and is still not proposed."""
        key = key_of(request)
        was_kept_back = self._kept_back.pop(key, None) is not None
        return was_kept_back and key in self._ready.get(request.client, ())

    def take_kept_back_until(self, then: int, count: int) -> list[Waiting]:
        """Unschedule up to *count* forwards scheduled at or before *then*. Return the requests still not proposed."""
        due = [key for key, since in islice(self._kept_back.items(), count) if since <= then]
        return [self._entries[key] for key in due if self.take_kept_back(self._entries[key].request)]

    def reorder_all(self) -> None:
        """Mark all pending requests as not proposed, at the start of a new view."""
        self._kept_back.clear()
        self._ready = {}
        for key, waiting in self._entries.items():
            self._ready.setdefault(waiting.request.client, {})[key] = waiting

    def _remove(self, key: SessionKey) -> None:
        self._places.leave(*key)
        dropped = self._drop(key)
        self.large.remove(dropped)
        self.large.drop_until(key, dropped.request.timestamp)

    def _drop(self, key: SessionKey) -> Waiting:
        dropped = self._entries.pop(key)
        self._bytes[key[0]] -= len(dropped.frame)
        self.total_bytes -= len(dropped.frame)
        if not self._bytes[key[0]]:
            del self._bytes[key[0]]
        self._kept_back.pop(key, None)
        self._unready(key)
        return dropped

    def _unready(self, key: SessionKey) -> None:
        sessions = self._ready.get(key[0])
        if sessions is not None and sessions.pop(key, None) is not None and not sessions:
            del self._ready[key[0]]


class WaitingRead(NamedTuple):
    """A READ that waits for a committed state (RO-2)."""

    read: Read
    size: int
    """Frame size in bytes."""
    until: int
    """The client's deadline for this READ."""
    must_reflect: int
    """The highest sequence number that clients may have been told of when the READ arrived."""


class WaitingReads:
    """The queue of pending READs, limited in total count and in count and bytes per client, like requests (C7). Clients
    are answered in turn, so one that asks much gets no more than the others (RO-8)."""

    def __init__(self, limit: int, limit_per_client: int, bytes_per_client: int) -> None:
        self._limit = limit
        self._limit_per_client = limit_per_client
        self._bytes_per_client = bytes_per_client
        self._waiting: dict[bytes, dict[int, WaitingRead]] = {}
        """Client -> nonce -> READ. Clients are in round-robin order, and READs in arrival order."""
        self._bytes: dict[bytes, int] = {}
        """Total size of each client's READs."""
        self._count = 0
        self.promised = 0
        """The highest sequence number that was ever executed here, tentatively or before a restart too. Clients may
        have been told of it, so no older state is read (RO-2)."""
        self.changed_at = 0
        """The last sequence number that has written to the service's state, perhaps tentatively."""
        self.declined_until: Final[dict[bytes, int]] = {}
        """Until when each of these keys has its reads ordered (RO-10)."""

    def __len__(self) -> int:
        return self._count

    def add(self, waiting: WaitingRead) -> bool:
        """Queue a READ. Return False if there is no room."""
        client, nonce = waiting.read.client, waiting.read.nonce
        of_client = self._waiting.get(client, {})
        count, size = len(of_client), self._bytes.get(client, 0)
        if nonce in of_client:
            return True
        if len(self) >= self._limit or count >= self._limit_per_client or size + waiting.size > self._bytes_per_client:
            return False
        of_client[nonce] = waiting
        self._waiting[client] = of_client
        self._bytes[client] = size + waiting.size
        self._count += 1
        return True

    def next_client(self, committed: int) -> bytes | None:
        """Return the first client in turn whose oldest READ needs no later batch than *committed*, or None."""
        oldest = (next(iter(of_client.values())) for of_client in self._waiting.values())
        return next((waiting.read.client for waiting in oldest if waiting.must_reflect <= committed), None)

    def take(self, client: bytes) -> Read:
        """Pop a client's oldest READ, and move that client to the back."""
        taken = self._take_oldest(client)
        if client in self._waiting:
            self._waiting[client] = self._waiting.pop(client)
        return taken

    def take_all(self) -> list[Read]:
        """Remove and return all READs."""
        return [self.take(next(iter(self._waiting))) for _ in range(len(self))]

    def take_given_up(self, now: int) -> list[Read]:
        """Remove and return the expired READs."""
        due = []
        for client, of_client in list(self._waiting.items()):
            while of_client and next(iter(of_client.values())).until <= now:
                due.append(self._take_oldest(client))
        return due

    def _take_oldest(self, client: bytes) -> Read:
        of_client = self._waiting[client]
        taken = of_client.pop(next(iter(of_client)))
        self._bytes[client] -= taken.size
        self._count -= 1
        if not of_client:
            del self._waiting[client], self._bytes[client]
        return taken.read
