"""Checks what correct replicas do about clients that were revoked (ACCESS-2)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any


class Revocations:
    """Checks that no request of a client is executed after the sequence number that revoked it."""

    def __init__(self, accuse: Callable[[str, str], None]) -> None:
        self.ordered_behind = 0
        """Number of requests that correct replicas found ordered after their client's revocation."""
        self._accuse = accuse
        self._revoked: dict[bytes, int] = {}
        self._shut_out: set[tuple[int, bytes]] = set()
        """The (replica, client) revocations executed by each replica's current process."""

    def see_start(self, replica: int) -> None:
        """Forget a restarting replica's revocations: it may resume from an earlier checkpoint."""
        self._shut_out = {(other, client) for other, client in self._shut_out if other != replica}

    def hear(self, replica: int, details: dict[str, Any]) -> None:
        """Record a revocation, and check that all replicas execute it at the same sequence number."""
        client, number = details["client"], details["sequence_number"]
        known = self._revoked.setdefault(bytes.fromhex(client), number)
        self._shut_out.add((replica, bytes.fromhex(client)))
        if known != number:
            self._accuse("equal access", f"replica {replica} revoked {client[:8]} at {number}, another at {known}")

    def see_request(self, replica: int, client: bytes, number: int, outcome: int) -> None:
        """Check that a request was not executed after its client's revocation. A negative *outcome* means not
        executed."""
        revoked = self._revoked.get(client)
        if revoked is None or number <= revoked:
            return
        self.ordered_behind += 1
        if outcome >= 0:
            text = f"replica {replica} executed a request of {client.hex()[:8]} at {number}, revoked at {revoked}"
            self._accuse("revoked", text)

    def see_answer(self, replica: int, client: bytes) -> None:
        """Check that a replica that answered a READ had not revoked its client."""
        if (replica, client) in self._shut_out:
            self._accuse("revoked", f"replica {replica} answered a READ of {client.hex()[:8]}, which it has shut out")
