"""The questions whose answers clients wait for (RO-9), as a table with bounds."""

from __future__ import annotations

from collections import OrderedDict
from typing import Final, NamedTuple

from quorate.messages.reads import Await

AWAITS_MAX: Final = 32_768
"""All clients together may wait for so many answers: more than three gateways that are full of blocked connections.
Beyond that the client that waits for most loses its oldest, and is told so."""


class Awaited(NamedTuple):
    """An AWAIT that is not answered yet."""

    message: Await
    until: int
    """When it is forgotten. The client asks again before that."""


class _OfClient:
    """The AWAITs of one client."""

    def __init__(self) -> None:
        self.by_nonce: OrderedDict[int, Awaited] = OrderedDict()
        """The oldest first."""
        self.ring: OrderedDict[int, None] = OrderedDict()
        """Their nonces, the one that is compared next first. One that is compared goes to the end."""


class Awaits:
    """The AWAITs of all clients. They are compared with the present state one of each client in turn, so that a client
    with many does not delay the others."""

    def __init__(self) -> None:
        self._by_client: dict[bytes, _OfClient] = {}
        self._count = 0
        self._to_compare: dict[bytes, int] = {}
        """By client how many of its ring are not compared with the present state yet, the next client first."""
        self._compared_at = 0
        """The last sequence number at which all had to be compared."""
        self.due = 0
        """When the next ones may be compared."""

    def __len__(self) -> int:
        return self._count

    def add(self, awaited: Awaited) -> Awaited | None:
        """Keep an AWAIT in place of the one with its nonce, and let it be compared. Returns the one that had to make
        room for it, if any."""
        client, nonce = awaited.message.client, awaited.message.nonce
        self.remove(client, nonce)
        dropped = self._drop_one() if self._count >= AWAITS_MAX else None
        of_client = self._by_client.get(client) or self._by_client.setdefault(client, _OfClient())
        of_client.by_nonce[nonce] = awaited
        of_client.ring[nonce] = None
        of_client.ring.move_to_end(nonce, last=False)
        self._count += 1
        self._to_compare[client] = min(self._to_compare.get(client, 0) + 1, len(of_client.ring))
        return dropped

    def remove(self, client: bytes, nonce: int) -> None:
        """Forget an AWAIT, if it is there."""
        of_client = self._by_client.get(client)
        if of_client is None or of_client.by_nonce.pop(nonce, None) is None:
            return
        del of_client.ring[nonce]
        self._count -= 1
        if not of_client.ring:
            del self._by_client[client]
            self._to_compare.pop(client, None)

    def are_behind(self, changed_at: int) -> bool:
        """Whether some have to be compared, if the state changed last at this sequence number."""
        return self._count > 0 and (bool(self._to_compare) or changed_at != self._compared_at)

    def take(self, changed_at: int, now: int) -> Awaited | None:
        """The next one to be compared. It stays in the table until it is removed. None: all are compared."""
        if changed_at != self._compared_at:
            self._compared_at = changed_at
            self._to_compare |= {client: len(of_client.ring) for client, of_client in self._by_client.items()}
        while self._to_compare:
            client = next(iter(self._to_compare))
            of_client, left = self._by_client[client], self._to_compare.pop(client) - 1
            if left:
                self._to_compare[client] = left
            nonce = next(iter(of_client.ring))
            of_client.ring.move_to_end(nonce)
            awaited = of_client.by_nonce[nonce]
            if now < awaited.until:
                return awaited
            self.remove(client, nonce)
        return None

    def _drop_one(self) -> Awaited:
        """Forget the oldest AWAIT of the client that has most."""
        most = max(self._by_client.values(), key=lambda of_client: len(of_client.ring))
        oldest = next(iter(most.by_nonce.values()))
        self.remove(oldest.message.client, oldest.message.nonce)
        return oldest
